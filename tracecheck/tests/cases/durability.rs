//! Test cases for D1.

use super::Cases;
use crate::script::{INITIAL_STATE, Script, s};
use tracecheck::schema::{Action, Event, Kind, Role, Says, State};

/// s1 requests s2's vote in term 4, and then s2 syncs its disk.
fn vote_requested() -> Script {
    Script::started(3).with_real_disks().campaign(1, 4).recv_vote(1, 2, 4).clone()
}

/// s2 acknowledges entries up to 7, and its disk has entries up to `on_disk`.
fn acknowledge_entries(on_disk: u64) -> Script {
    Script::started(3)
        .with_real_disks()
        .log(2, on_disk, 1)
        .sync(2)
        .log(2, 7, 1)
        .reply(2, 1, 0, 7)
        .end()
}

/// s2 has three entries from term 1 on disk, replaces the third, and acknowledges the new entry.
fn replace_entry(synced: bool) -> Script {
    let mut script = Script::of(3).with_real_disks();
    script.start(1).start_with(2, 3, &[(1, 1, 11), (2, 1, 12), (3, 1, 13)]).start(3);
    script.election(1, 3, 3).log(1, 3, 3);
    script.append(1, 2, 3, (2, 1), &[(3, 3, 33)]).log(2, 3, 3).appended(1, 2, 3);
    script.write(2, &[(3, 3, 33)]).agree(2, 1, 3, 3);
    if synced {
        script.sync(2);
    }
    script.reply(2, 1, 3, 3).end()
}

/// s1 sends s2 a snapshot up to entry 5 in two chunks. s2 writes and acknowledges it.
fn install_snapshot(synced: bool) -> Script {
    let mut script = Script::started(3).with_real_disks().scripted(1);
    script
        .set(1, |state| (state.term, state.role) = (1, Role::Leader))
        .sync(1)
        .term(2, 1)
        .write_vote(2)
        .sync(2);
    for (done, details) in [(false, Says::Received(3)), (true, Says::Installed)] {
        if done {
            script.log(2, 5, 1);
        }
        let chunk = Some(Says::Chunk { upto: 5, offset: 0, done });
        let kind = Kind::InstallRequest;
        let from = s(1);
        let to = s(2);
        script.emit(
            from,
            Event::Send { kind, to, term: 1, votes_for: None, match_index: None, says: chunk },
        );
        script.recv(2, 1);
        if let Event::Recv { says, .. } = &mut script.last().event {
            *says = chunk;
        }
        if done {
            script.snapshot(2, 5, 1, 7);
        }
        if done && synced {
            let snap_index = 5;
            script.emit(
                to,
                Event::Durable {
                    term: 1,
                    voted_for: None,
                    last_index: 5,
                    last_term: 1,
                    snap_index,
                },
            );
        }
        let kind = Kind::InstallReply;
        let details = Some(details);
        script.emit(
            to,
            Event::Send {
                kind,
                to: from,
                term: 1,
                votes_for: None,
                match_index: None,
                says: details,
            },
        );
    }
    script.end()
}

/// s2 acknowledges two entries before it writes them.
fn acknowledge_before_write() -> Script {
    let entries = [(1, 1, 11), (2, 1, 12)];
    let mut script = Script::started(3).with_real_disks();
    script
        .set(1, |state| (state.term, state.role) = (1, Role::Leader))
        .sync(1)
        .term(2, 1)
        .write_vote(2)
        .sync(2);
    script.append(1, 2, 1, (0, 0), &entries).log(2, 2, 1).appended(1, 2, 1).agree(2, 1, 1, 2);
    script.write(2, &entries).reply(2, 1, 1, 2).end()
}

#[rustfmt::skip]
pub(super) fn cases() -> Vec<Cases> {
    let with_real_disks = || Script::started(3).with_real_disks();
    let after_vote = || vote_requested().vote(2, 4, 1).sync(2).send_vote(2, 1, 4).clone();
    let restored = State { term: 4, voted_for: Some(s(1)), ..INITIAL_STATE };
    let cases = Cases::of("D1")
        .fail("a vote before its sync", vote_requested().sync(2).vote(2, 4, 1).send_vote(2, 1, 4).end(),
            "s2 sent its vote for s1 in term 4 before that vote was on disk.",
            &["s2#3 the last known state of its disk", "s2#4 the message to s1 is sent"])
        .fail("a term before its sync", vote_requested().send(2, Kind::VoteReply, 1, 4).end(),
            "s2 sent a RequestVote reply in term 4 while its disk still had term 0.",
            &["s2#1 the last known state of its disk", "s2#3 the message to s1 is sent"])
        .fail("a vote request before the candidate's own vote is synced",
            with_real_disks().term(1, 4).sync(1).vote(1, 4, 1).send(1, Kind::VoteRequest, 2, 4).end(),
            "s1 requested votes in term 4 before its vote for itself was on disk.",
            &["s1#2 the last known state of its disk", "s1#3 the message to s2 is sent"])
        .fail("entries before their sync", acknowledge_entries(5),
            "s2 acknowledged entries up to 7 while its disk had entries only up to 5.",
            &["s2#2 the last known state of its disk", "s2#3 the message to s1 is sent"])
        .fail("the disk still has the replaced entry", replace_entry(false),
            "s2 acknowledged entries up to 3 while entry 3 on its disk had term 1.",
            &["s2#2 the last known state of its disk", "s2#6 the message to s1 is sent"])
        .fail("a snapshot before its sync", install_snapshot(false),
            "s2 acknowledged the snapshot up to entry 5 while its disk had entries only up to 0.",
            &["s2#3 the last known state of its disk", "s2#8 the message to s1 is sent"])
        .fail("a reply before its write", acknowledge_before_write(),
            "s2 acknowledged entries up to 2 while its disk had entries only up to 0.",
            &["s2#3 the last known state of its disk", "s2#5 the core emits its reply",
              "s2#6 the core emits this write after the reply", "s2#7 the message to s1 is sent"])
        .pass("a snapshot after its sync", install_snapshot(true), 2)
        .pass("a replaced entry after its sync", replace_entry(true), 4)
        .pass("a vote after its sync", after_vote().end(), 2)
        .pass("entries after their sync", acknowledge_entries(7), 1)
        .pass("a leader sends entries before they are synced",
            with_real_disks().term(1, 4).sync(1).log(1, 9, 4).send(1, Kind::AppendRequest, 2, 4).end(), 1)
        .pass("a pre-vote before a sync",
            with_real_disks().send(1, Kind::PreVoteRequest, 2, 1).send(2, Kind::PreVoteReply, 1, 1).end(), 1)
        .pass("a granted pre-vote whose voter is in a later term when it replies",
            with_real_disks().term(2, 7).send(2, Kind::PreVoteReply, 1, 5).end(), 1)
        .pass("restored state counts as synced",
            with_real_disks().campaign(1, 4).vote(2, 4, 1).sync(2).restart(2, restored).send_vote(2, 1, 4).end(), 1)
        // A single sync covers both the entries acknowledged in term 1 and the entries from the
        // leader of term 2 that replaced them.
        .pass("entries that were replaced in a later term",
            with_real_disks().log(2, 3, 1).term(2, 2).sync(2).reply(2, 1, 1, 7).end(), 1)
        .vacuous("assumed durability", Script::started(3).send(1, Kind::AppendReply, 2, 0).end())
        .unknown("no restored state",
            after_vote().then(|script| script.records[1].state = None).lose(Action::Durable).end(),
            "does not show what s2 had on its disk")
        .unknown("the sync is missing", after_vote().lose(Action::Durable).end(), "may include a Durable");
    vec![cases]
}
