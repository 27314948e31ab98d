//! Test cases for rules G1 to G6.

use super::Cases;
use crate::script::{Script, absent, append, cas, done, frozen, op, s, served, swapped};
use tracecheck::schema::{Event, KvCall, KvOutcome, Node};

const INCOMPLETE: &str = "the trace is incomplete";
const NO_LAYOUT: &str = "does not show the configuration";

pub(super) fn cases() -> Vec<Cases> {
    vec![single_owner(), data(), deletion(), layouts(), replicas(), availability()]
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

fn settled(script: &mut Script) -> Script {
    script.tell(Node::Run, Event::ShardsSettled {}).end()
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
            Script::sharded().layout((1, 1), Some((2, 2))).command(21, 1, ("Install", 2), served("")).end(),
            "",
            &[],
        )
        .fail(
            "a group serves from the start",
            Script::groups().layout((1, 1), None).loads(21, 0, served("")).end(),
            "",
            &[],
        )
        .fail(
            "a frozen shard accepts a write",
            invoked(&call).freezes("").operation((11, 3), write, done(), frozen("a")).closed(),
            "",
            &[],
        )
        .unknown("no layout", Script::groups().loads(11, 0, served("")).end(), NO_LAYOUT)
}

fn data() -> Cases {
    let (call, swap) = (append("k3", "a"), cas("k3", "", "a"));
    let write = (op(1, 1), &call);
    let lost = |script: &mut Script| script.freezes("a").command(21, 1, ("Install", 2), served("")).closed();
    Cases::of("G2")
        .pass(
            "a retry at the new owner",
            appended().moves("a").operation((21, 2), write, done(), served("a")).closed(),
            6,
        )
        .fail(
            "the sessions stay behind",
            appended().moves("a").operation((21, 2), write, done(), served("aa")).closed(),
            "",
            &[],
        )
        .fail(
            "a swap is executed again",
            invoked(&swap)
                .operation((11, 1), (op(1, 1), &swap), swapped(true), served("a"))
                .moves("a")
                .operation((21, 2), (op(1, 1), &swap), swapped(false), served("a"))
                .closed(),
            "",
            &[],
        )
        .fail("the copy is too old", lost(&mut appended()), "", &[])
        .fail(
            "a repeated install overwrites a write",
            invoked(&call)
                .moves("")
                .operation((21, 2), write, done(), served("a"))
                .command(21, 3, ("Install", 2), served(""))
                .closed(),
            "",
            &[],
        )
        .fail(
            "the only copy is deleted",
            Script::sharded().freezes("").command(11, 3, ("Delete", 2), absent()).end(),
            "",
            &[],
        )
        .unknown("records are missing", lost(appended().skip(s(11), 2)), INCOMPLETE)
}

fn deletion() -> Cases {
    let kept = || {
        Script::sharded().freezes("").command(21, 1, ("Install", 2), served("")).layout((2, 2), None).clone()
    };
    Cases::of("G3")
        .pass("the old copy is deleted", settled(Script::sharded().moves("")), 1)
        .vacuous("there is still time", kept().end())
        .fail("the old copy is kept", settled(&mut kept()), "", &[])
        .fail(
            "the old copy comes back",
            Script::sharded().moves("").command(11, 4, ("Freeze", 2), frozen("")).end(),
            "",
            &[],
        )
        .unknown("no layout", settled(&mut Script::groups()), NO_LAYOUT)
}

fn layouts() -> Cases {
    let begun = || Script::sharded().layout((1, 1), Some((2, 2))).clone();
    Cases::of("G4")
        .pass("a change", Script::sharded().moves("").end(), 2)
        .pass("the same layout twice", begun().layout((1, 1), Some((2, 2))).end(), 2)
        .fail("a change in progress is replaced", begun().layout((1, 1), Some((2, 1))).end(), "", &[])
        .fail("a number is skipped", Script::sharded().layout((1, 1), Some((3, 2))).end(), "", &[])
        .fail(
            "an old layout comes back",
            Script::sharded().moves("").layout((1, 1), Some((2, 2))).end(),
            "",
            &[],
        )
        .fail("a change is withdrawn", begun().layout((1, 1), None).end(), "", &[])
        .fail("a change is not announced", Script::sharded().layout((2, 1), None).end(), "", &[])
        .fail("a shard has not arrived", Script::sharded().freezes("").layout((2, 2), None).end(), "", &[])
        .unknown("records are missing", begun().skip(s(1), 1).layout((1, 1), Some((2, 1))).end(), INCOMPLETE)
}

fn replicas() -> Cases {
    let moved = || Script::sharded().moves("").clone();
    Cases::of("G5")
        .pass(
            "a slow replica and an old snapshot",
            moved().command(12, 2, ("Freeze", 2), frozen("")).saves(12, 2, frozen("")).end(),
            2,
        )
        .fail("a deleted shard is in a snapshot", moved().saves(11, 3, served("")).end(), "", &[])
        .fail("a snapshot has other values", appended().loads(12, 1, served("b")).closed(), "", &[])
        .fail(
            "a replica forgets the configuration",
            moved()
                .command(11, 4, ("Install", 1), absent())
                .loads(12, 3, absent())
                .command(12, 4, ("Install", 1), served(""))
                .end(),
            "",
            &[],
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
            "",
            &[],
        )
        .fail(
            "a move without a configuration",
            Script::sharded().command(11, 1, ("Freeze", 2), frozen("")).end(),
            "",
            &[],
        )
        .fail(
            "a write is refused",
            invoked(&call).operation((11, 1), (op(1, 1), &call), KvOutcome::Failed {}, served("")).closed(),
            "",
            &[],
        )
        .unknown("no layout", Script::groups().loads(11, 0, served("")).end(), NO_LAYOUT)
}
