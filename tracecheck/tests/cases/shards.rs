//! Test cases for rules G1 to G6.

use super::Cases;
use crate::script::{Script, absent, append, c, cas, done, frozen, op, s, served, swapped};
use tracecheck::schema::{Event, KvCall, KvOutcome, Node};

const INCOMPLETE: &str = "the trace is incomplete";
const NO_LAYOUT: &str = "does not show the configuration";

pub(super) fn cases() -> Vec<Cases> {
    vec![single_owner(), data_cases(), deletion(), layout_cases(), replica_cases(), availability()]
}

/// Returns a sharded store in which c1 has invoked an operation.
fn invoked(call: &KvCall) -> Script {
    Script::sharded().begin(1).invoke(op(1, 1), call).clone()
}

/// Like `invoked`, for an append that g1 has executed as entry 1.
fn appended() -> Script {
    let call = append("k3", "a");
    invoked(&call).operation((11, 1), (op(1, 1), &call), done(), served("a")).clone()
}

fn end_settled(script: &mut Script) -> Script {
    script.emit(Node::Run, Event::ShardsSettled {}).end()
}

fn single_owner() -> Cases {
    let call = append("k3", "a");
    let write = (op(1, 1), &call);
    Cases::of("G1")
        .pass("a shard moves", Script::sharded().moves("").end(), 3)
        .pass(
            "a frozen shard repeats a result",
            appended().freezes("a").operation((11, 3), write, done(), frozen("a")).closed(),
            2,
        )
        .vacuous("no groups", Script::started(3).end())
        .fail(
            "the old owner still answers gets",
            Script::sharded()
                .layout((1, 1), Some((2, 2)))
                .command(21, 1, ("Install", 2), served(""))
                .end(),
            "g2 began to serve shard 3 when it executed c9's `Install` for configuration 2, but g1 \
             is still serving it.",
            &["s11#2 g1 serves it from here on", "s21#4 g2 serves it"],
        )
        .fail(
            "a group serves from the start",
            Script::groups().layout((1, 1), None).loads(21, 0, served("")).end(),
            "g2 began to serve shard 3 when it started, but configuration 1 assigns the shard to \
             g1.",
            &["s21#2 g2 serves it"],
        )
        .fail(
            "a frozen shard accepts a write",
            invoked(&call).freezes("").operation((11, 3), write, done(), frozen("a")).closed(),
            "g1 executed c1/1 (`append k3 += \"a\"`), although it had frozen shard 3.",
            &["s11#4 not served from here on", "s11#6 executed"],
        )
        .unknown("no layout", Script::groups().loads(11, 0, served("")).end(), NO_LAYOUT)
}

fn data_cases() -> Cases {
    let call = append("k3", "a");
    let swap = cas("k3", "", "a");
    let write = (op(1, 1), &call);
    let install_empty = |script: &mut Script| {
        script.freezes("a").command(21, 1, ("Install", 2), served("")).closed()
    };
    Cases::of("G2")
        .pass(
            "a retry at the new owner",
            appended().moves("a").operation((21, 2), write, done(), served("a")).closed(),
            6,
        )
        .fail(
            "the sessions stay behind",
            appended().moves("a").operation((21, 2), write, done(), served("aa")).closed(),
            "g2 executed c1/1 (`append k3 += \"a\"`) again; g1 had executed it before shard 3 \
             moved.",
            &["s11#3 the first execution", "s21#6 the second execution"],
        )
        .fail(
            "a swap is executed again",
            invoked(&swap)
                .operation((11, 1), (op(1, 1), &swap), swapped(true), served("a"))
                .moves("a")
                .operation((21, 2), (op(1, 1), &swap), swapped(false), served("a"))
                .closed(),
            "g2 executed c1/1 (`cas k3 \"\" -> \"a\"`) again and returned not swapped instead of \
             swapped; g1 had executed it before shard 3 moved.",
            &["s11#3 the first execution", "s21#6 the second execution"],
        )
        .fail(
            "the copy is too old",
            install_empty(&mut appended()),
            "g2 began to serve shard 3 when it executed c9's `Install` for configuration 2, with \
             data that lacks c1/1 (`append k3 += \"a\"`), which g1 had executed.",
            &["s11#4 this write is lost", "s21#4 the wrong data"],
        )
        .fail(
            "a repeated install overwrites a write",
            invoked(&call)
                .moves("")
                .operation((21, 2), write, done(), served("a"))
                .command(21, 3, ("Install", 2), served(""))
                .closed(),
            "g2 overwrote shard 3 when it executed c9's `Install` for configuration 2, with data \
             that lacks c1/1 (`append k3 += \"a\"`), which g2 had executed.",
            &["s21#6 this write is lost", "s21#8 the wrong data"],
        )
        .fail(
            "the only copy is deleted",
            Script::sharded().freezes("").command(11, 3, ("Delete", 2), absent()).end(),
            "g1 deleted the only copy of shard 3 when it executed c9's `Delete` for configuration \
             2.",
            &["s11#6 no group holds the shard"],
        )
        .unknown("records are missing", install_empty(appended().skip(s(11), 2)), INCOMPLETE)
}

fn deletion() -> Cases {
    let after_install = || {
        Script::sharded()
            .freezes("")
            .command(21, 1, ("Install", 2), served(""))
            .layout((2, 2), None)
            .clone()
    };
    Cases::of("G3")
        .pass("the old copy is deleted", end_settled(Script::sharded().moves("")), 1)
        .vacuous("there is still time", after_install().end())
        .fail(
            "the old copy is kept",
            end_settled(&mut after_install()),
            "g1 still holds shard 3, which belongs to g2 in the completed configuration 2.",
            &["s11#4 never deleted", "run#3 the time is up"],
        )
        .fail(
            "the command to delete it is sent only once",
            end_settled(after_install().emit(
                c(9),
                Event::ShardSend { to: s(11).into(), shard: 3, what: "Delete".to_owned() },
            )),
            "c9 got no reply to its `Delete` for shard 3 and did not send it again, so g1 still \
             holds the shard.",
            &["c9#1 never answered", "run#3 the time is up"],
        )
        .fail(
            "the old copy comes back",
            Script::sharded().moves("").command(11, 4, ("Freeze", 2), frozen("")).end(),
            "g1 stored shard 3 when it executed c9's `Freeze` for configuration 2, but \
             configuration 2 assigns the shard to g2.",
            &["s11#8 stored"],
        )
        .unknown("no layout", end_settled(&mut Script::groups()), NO_LAYOUT)
}

fn layout_cases() -> Cases {
    let move_in_progress = || Script::sharded().layout((1, 1), Some((2, 2))).clone();
    Cases::of("G4")
        .pass("a change", Script::sharded().moves("").end(), 2)
        .pass("the same layout twice", move_in_progress().layout((1, 1), Some((2, 2))).end(), 2)
        .fail(
            "a change in progress is replaced",
            move_in_progress().layout((1, 1), Some((2, 1))).end(),
            "c9 replaced configuration 2, which c9 had stored, while its change was in progress.",
            &["s1#3 the earlier layout", "s1#4 replaces it"],
        )
        .fail(
            "a number is skipped",
            Script::sharded().layout((1, 1), Some((3, 2))).end(),
            "c9 stored configuration 3 as the successor of configuration 1.",
            &["s1#2 the earlier layout", "s1#3 replaces it"],
        )
        .fail(
            "an old layout comes back",
            Script::sharded().moves("").layout((1, 1), Some((2, 2))).end(),
            "c9 overwrote the layout, and made configuration 1 the current one again, after 2 had \
             replaced it.",
            &["s1#4 the earlier layout", "s1#5 replaces it"],
        )
        .fail(
            "a change is withdrawn",
            move_in_progress().layout((1, 1), None).end(),
            "c9 overwrote the layout, and withdrew configuration 2 while its change was in \
             progress.",
            &["s1#3 the earlier layout", "s1#4 replaces it"],
        )
        .fail(
            "a change is not announced",
            Script::sharded().layout((2, 1), None).end(),
            "c9 made configuration 2 the current one without storing it as the next one first.",
            &["s1#2 the earlier layout", "s1#3 replaces it"],
        )
        .fail(
            "a shard has not arrived",
            Script::sharded().freezes("").layout((2, 2), None).end(),
            "c9 declared the change to configuration 2 complete, but g2 does not serve shard 3 \
             yet.",
            &["s11#4 g1 holds it", "s1#4 declared complete"],
        )
        .unknown(
            "records are missing",
            move_in_progress().skip(s(1), 1).layout((1, 1), Some((2, 1))).end(),
            INCOMPLETE,
        )
}

fn replica_cases() -> Cases {
    let after_move = || Script::sharded().moves("").clone();
    Cases::of("G5")
        .pass(
            "a slow replica and an old snapshot",
            after_move().command(12, 2, ("Freeze", 2), frozen("")).saves(12, 2, frozen("")).end(),
            2,
        )
        .fail(
            "a deleted shard is in a snapshot",
            after_move().saves(11, 3, served("")).end(),
            "s11 created a snapshot up to entry 3 in which shard 3 is served with 0 keys.",
            &["s11#6 the group's state", "s11#7 the snapshot"],
        )
        .fail(
            "a snapshot has other values",
            appended().loads(12, 1, served("b")).closed(),
            "s12 restored a snapshot up to entry 1 in which shard 3 is served with 1 key, but \
             other values.",
            &["s11#4 the group's state", "s12#2 the snapshot"],
        )
        .fail(
            "a replica forgets the configuration",
            after_move()
                .command(11, 4, ("Install", 1), absent())
                .loads(12, 3, absent())
                .command(12, 4, ("Install", 1), served(""))
                .end(),
            "s12 diverged from its group when it executed c9's `Install` for configuration 1: \
             after entry 4, shard 3 is served with 0 keys instead of absent.",
            &["s11#6 the group's state", "s12#2 the snapshot", "s12#4 a different state"],
        )
        .unknown(
            "the start is missing",
            Script::groups().saves(11, 3, served("")).end(),
            "which shards g1 started with",
        )
}

fn availability() -> Cases {
    let call = append("k3", "a");
    Cases::of("G6")
        .pass("a shard moves", Script::sharded().moves("").end(), 2)
        .fail(
            "a late freeze",
            Script::sharded().moves("").command(21, 2, ("Freeze", 1), frozen("")).end(),
            "g2 stopped serving shard 3 when it executed c9's `Freeze` for configuration 1, \
             although configuration 2 assigns the shard to g2.",
            &["s21#6 unavailable"],
        )
        .fail(
            "a move without a configuration",
            Script::sharded().command(11, 1, ("Freeze", 2), frozen("")).end(),
            "g1 stopped serving shard 3 when it executed c9's `Freeze` for configuration 2, \
             although configuration 1 assigns the shard to g1.",
            &["s11#4 unavailable"],
        )
        .fail(
            "a write is refused",
            invoked(&call)
                .operation((11, 1), (op(1, 1), &call), KvOutcome::Failed {}, served(""))
                .closed(),
            "g1 refused c1/1 (`append k3 += \"a\"`) on shard 3, although configuration 1 assigns \
             the shard to g1.",
            &["s11#4 unavailable"],
        )
        .unknown("no layout", Script::groups().loads(11, 0, served("")).end(), NO_LAYOUT)
}
