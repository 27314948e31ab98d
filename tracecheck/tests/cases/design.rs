//! Cases for the design's sentences (DS1 to DS6), and for contradictions (DS7 to DS9).

use super::Cases;
use crate::script::{Entry, INITIAL_STATE, Script, c, s};
use tracecheck::schema::{Action, EntryId, Event, Kind, RejectReason, Role};

const FIRST: [Entry; 1] = [(1, 1, 11)];

pub(super) fn cases() -> Vec<Cases> {
    vec![
        timeouts(),
        own_votes(),
        outcomes(),
        answers(),
        coordinators(),
        confirmations(),
        nodes(),
        states(),
        contradictions(),
    ]
}

/// A candidacy without a timeout, up to its Proposal.
fn proposes(script: &mut Script, number: u8, term: u64) -> &mut Script {
    script.vote(number, term, number).stands(number).proposal(number, term)
}

fn gives_up(script: &mut Script, number: u8, term: u64) -> &mut Script {
    script.record(number, Event::ProposalRejected { server_id: s(number), term })
}

fn rejects(script: &mut Script, follower: u8, leader: u8, term: u64) -> &mut Script {
    script.record(follower, Event::AppendReject { to: s(leader), term })
}

/// The entry has arrived at s2, which has written it but not answered yet.
fn delivered() -> Script {
    let mut script = Script::with_leader();
    script.write(1, &FIRST).append(1, 2, 1, (0, 0), &FIRST);
    script.log(2, 1, 1).appended(1, 2, 1).write(2, &FIRST).clone()
}

fn timeouts() -> Cases {
    let started = || Script::started(3);
    Cases::of("DS1")
        .fail(
            "two candidacies after one timeout",
            proposes(started().campaign(1, 1), 1, 2).end(),
            "s1 became a candidate in term 2, but had not had an election timeout since its \
             previous candidacy.",
            &["s1#3 the previous candidacy", "s1#6 becomes a candidate"],
        )
        .fail(
            "a timeout of an earlier incarnation",
            proposes(started().timeout(1).restart(1, INITIAL_STATE), 1, 1).end(),
            "s1 became a candidate in term 1, but had not had an election timeout since it started.",
            &["s1.2#2 becomes a candidate"],
        )
        .pass("one timeout for each candidacy", started().campaign(1, 1).campaign(1, 2).end(), 2)
        .pass(
            "a leadership transfer",
            Script::with_leader().send(1, Kind::TimeoutNowRequest, 2, 1).campaign_after(2, 1, 2).end(),
            2,
        )
        .pass("the only voter", proposes(&mut Script::started(1), 1, 1).end(), 1)
        .unknown("a missing record", proposes(started().skip(s(1), 1), 1, 1).end(), "a CoordFail")
}

fn own_votes() -> Cases {
    let timed_out = || Script::started(3).timeout(1).clone();
    Cases::of("DS2")
        .fail(
            "two votes",
            Script::started(3).campaign(1, 1).confirm(1, 1, 1).end(),
            "s1 recorded its vote for itself twice in term 1.",
            &["s1#4 the first vote", "s1#6 votes for itself"],
        )
        .fail(
            "no vote",
            proposes(&mut timed_out(), 1, 1).timeout(1).end(),
            "s1 became a candidate in term 1, but did not vote for itself.",
            &["s1#3 becomes a candidate", "s1#4 continues without its own vote"],
        )
        .fail(
            "a vote without a Proposal",
            Script::started(3).vote(1, 1, 1).confirm(1, 1, 1).end(),
            "s1 voted for itself in term 1 without a Proposal for that term.",
            &["s1#2 votes for itself"],
        )
        .pass("one vote in each term", Script::started(3).campaign(1, 1).campaign(1, 2).end(), 2)
        .vacuous("crashes before its vote", {
            let mut script = timed_out().with_real_disks();
            proposes(&mut script, 1, 1).restart(1, INITIAL_STATE).timeout(1).end()
        })
        .unknown(
            "a missing record",
            proposes(&mut timed_out(), 1, 1).skip(s(1), 1).timeout(1).end(),
            "a VoteConfirm",
        )
}

fn outcomes() -> Cases {
    let follows = |script: &mut Script| {
        script.set(1, |state| state.role = Role::Follower);
    };
    let granted = || Script::started(3).campaign(1, 1).grant(1, 2, 1).clone();
    let pre_vote = Event::PreVoteRequest { server_id: s(1), term: 2 };
    Cases::of("DS3")
        .fail(
            "a winner gives up",
            gives_up(Script::with_leader().then(follows), 1, 1).end(),
            "s1 recorded ProposalRejected for term 1, but had already won that election.",
            &["s1#9 has won", "s1#10 the outcome"],
        )
        .fail(
            "no Proposal",
            gives_up(Script::started(3).term(1, 1), 1, 1).end(),
            "s1 recorded ProposalRejected for term 1 without a Proposal for it.",
            &["s1#2 the outcome"],
        )
        .fail(
            "wins after giving up",
            gives_up(granted().then(follows), 1, 1).recv(1, 2).wins(1, 1).end(),
            "s1 recorded ProposalAccepted for term 1, but had already given up that election.",
            &["s1#7 has given up", "s1#9 the outcome"],
        )
        .pass(
            "wins with a late vote while it asks for pre-votes",
            gives_up(granted().then(follows), 1, 1).record(1, pre_vote).recv(1, 2).wins(1, 1).end(),
            3,
        )
        .pass(
            "loses, then wins",
            gives_up(granted().then(follows), 1, 1).election(1, 2, 2).end(),
            3,
        )
        .unknown(
            "a missing record",
            gives_up(Script::started(3).skip(s(1), 1).term(1, 1), 1, 1).end(),
            "a Proposal",
        )
}

fn answers() -> Cases {
    Cases::of("DS4")
        .fail(
            "both answers",
            rejects(&mut delivered(), 2, 1, 1).agree(2, 1, 1, 1).end(),
            "s2 answered one AppendEntries RPC twice: with AppendReject and then with AppendConfirm.",
            &["s2#7 the first answer", "s2#8 the answer"],
        )
        .fail(
            "no request",
            rejects(&mut Script::with_leader(), 2, 1, 1).end(),
            "s2 recorded AppendReject for term 1, but no AppendEntry of that term had arrived from \
             s1.",
            &["s2#5 the answer"],
        )
        .fail(
            "a request that has not arrived",
            rejects(Script::with_leader().append(1, 2, 1, (0, 0), &[]), 2, 1, 1).end(),
            "s2 recorded AppendReject for term 1, but no AppendEntry of that term had arrived from \
             s1.",
            &["s2#5 the answer"],
        )
        .pass(
            "a request that is delivered twice",
            rejects(&mut delivered(), 2, 1, 1).appended(1, 2, 1).agree(2, 1, 1, 1).end(),
            2,
        )
        .unknown(
            "a missing record",
            rejects(Script::with_leader().skip(s(2), 1), 2, 1, 1).end(),
            "the request",
        )
}

fn coordinators() -> Cases {
    let declare = || Event::ServerFail { server_id: s(3) };
    let replicated = || delivered().agree(2, 1, 1, 1).reply(2, 1, 1, 1).recv(1, 2).clone();
    Cases::of("DS5")
        .fail(
            "leads without an election",
            Script::started(3).campaign(1, 1).leads(1).append(1, 2, 1, (0, 0), &[]).end(),
            "s1 recorded AppendEntry for term 1, but had not been elected.",
            &["s1#6 acts as the coordinator"],
        )
        .fail(
            "a follower commits",
            replicated().commit(1, 1, &FIRST).copy(1, 2, 1, (1, 1), &[]).commit(2, 1, &FIRST).end(),
            "s2 recorded CoordCommit for term 1, but had not been elected.",
            &["s2#12 acts as the coordinator"],
        )
        .fail(
            "commits after stepping down",
            {
                let mut script = replicated();
                script.set(1, |state| state.role = Role::Follower).recv(1, 2).recv(1, 2);
                script.commit(1, 1, &FIRST).end()
            },
            "s1 recorded CoordCommit for term 1, but was no longer the coordinator.",
            &["s1#9 elected", "s1#16 acts as the coordinator"],
        )
        .fail(
            "leads again after a restart",
            {
                let mut script = Script::with_leader();
                let state = script.state(1);
                script.restart(1, state).record(1, declare()).end()
            },
            "s1 recorded ServerFail, but had restarted since its election.",
            &["s1#9 elected", "s1.2#2 acts as the coordinator"],
        )
        .pass(
            "sends in the step in which it votes for its successor",
            {
                let mut script = Script::with_leader();
                script.campaign(2, 2).grant(2, 1, 2).append(1, 3, 1, (0, 0), &[]).end()
            },
            1,
        )
        .pass("the coordinator", replicated().commit(1, 1, &FIRST).record(1, declare()).end(), 3)
        .unknown(
            "a missing record",
            Script::started(3).skip(s(1), 1).leads(1).record(1, declare()).end(),
            "a CoordElected",
        )
}

fn confirmations() -> Cases {
    let refuses = |script: &mut Script| {
        script.send(2, Kind::AppendReply, 1, 1).recv(1, 2).commit(1, 1, &FIRST);
    };
    Cases::of("DS6")
        .fail(
            "the only reply is a rejection",
            rejects(&mut delivered(), 2, 1, 1).then(refuses).end(),
            "s1 committed entry 1 in term 1 when 1 of 3 servers had confirmed it (s1); a quorum is 2.",
            &["s2#7 a rejection, which does not count", "s1#14 committed"],
        )
        .fail(
            "only an earlier entry is confirmed",
            {
                let second = [(2, 1, 12)];
                let mut script = Script::committed(&FIRST);
                script.write(1, &second).append(1, 2, 1, (1, 1), &second);
                script.log(2, 2, 1).appended(1, 2, 1).write(2, &second).agree(2, 1, 1, 1);
                script.reply(2, 1, 1, 1).recv(1, 2).commit(1, 1, &second).end()
            },
            "s1 committed entry 2 in term 1 when 1 of 3 servers had confirmed it (s1); a quorum is 2.",
            &["s2#7 confirms entries up to 1, but entry 2 is needed", "s1#19 committed"],
        )
        .pass("one confirmation covers two entries", Script::committed(&[FIRST[0], (2, 1, 12)]).end(), 2)
        .pass("an installed snapshot", {
            let mut script = Script::started(3).scripted(3);
            script.election(1, 2, 1).write(1, &FIRST).append(1, 2, 1, (0, 0), &FIRST);
            script.log(2, 1, 1).appended(1, 2, 1).write(2, &FIRST).set(2, |state| state.commit_index = 1);
            script.snapshot(2, 1, 1, 7).installed(2, 1, 1, 7).then(refuses).end()
        }, 1)
        .unknown("a missing record", delivered().skip(s(2), 1).then(refuses).end(), "an AppendConfirm")
}

fn nodes() -> Cases {
    let declare =
        |number| Script::with_leader().record(1, Event::ServerFail { server_id: s(number) }).end();
    Cases::of("DS7")
        .fail(
            "another server's ID",
            Script::started(3).record(1, Event::ServerJoining { server_id: s(2) }).end(),
            "s1 recorded ServerJoining with the serverId s2.",
            &["s1#2 names the wrong server"],
        )
        .fail(
            "a coordinator reports itself",
            declare(1),
            "s1 recorded ServerFail for itself.",
            &["s1#10 names the wrong server"],
        )
        .fail(
            "a coordinator reports a stranger",
            declare(9),
            "s1 recorded ServerFail for s9, which is not a server of this cluster.",
            &["s1#10 names the wrong server"],
        )
        .fail(
            "a client is elected",
            Script::started(3).emit(c(1), Event::CoordElected { server_id: s(1), term: 1 }).end(),
            "c1 recorded CoordElected without being a server.",
            &["c1#1 names the wrong server"],
        )
        .pass("a coordinator reports a member", declare(3), 11)
        .unknown(
            "a missing record",
            Script::with_leader().lose(Action::Proposal).end(),
            "incomplete",
        )
}

fn states() -> Cases {
    let requested = || Script::started(3).campaign(1, 1).recv_vote(1, 2, 1).clone();
    Cases::of("DS8")
        .fail(
            "a vote for another candidate",
            requested().vote(2, 1, 3).confirm(2, 1, 1).end(),
            "s2 recorded VoteConfirm for s1, but its votedFor was s3.",
            &["s2#3 contradicts its state"],
        )
        .fail(
            "a commit that the state does not show",
            Script::committed(&FIRST).set(1, |state| state.commit_index = 0).then(|script| {
                let state = script.state(1);
                script.last().state = Some(state);
            }).end(),
            "s1 recorded CoordCommit with entry 1 as committed, but its commit index was 0.",
            &["s1#14 contradicts its state"],
        )
        .fail(
            "a winner that is a follower",
            {
                let mut script = requested();
                script.vote(2, 1, 1).confirm(2, 1, 1).send_vote(2, 1, 1).recv(1, 2);
                script.set(1, |state| state.role = Role::Follower).accepted(1, 1).end()
            },
            "s1 recorded ProposalAccepted for term 1, but was a follower in it.",
            &["s1#8 contradicts its state"],
        )
        .fail(
            "a voter understates its log",
            delivered().campaign(3, 2).log(2, 0, 0).grant(3, 2, 2).end(),
            "s2 recorded VoteConfirm with a log that ends with entry 0 of term 0, but its writes end \
             with entry 1 of term 1.",
            &["s2#8 contradicts its state"],
        )
        .pass("an election and a commit", Script::committed(&FIRST).end(), 9)
        .unknown("a missing record", Script::with_leader().lose(Action::Proposal).end(), "incomplete")
}

fn contradictions() -> Cases {
    let change_last = |script: &mut Script, change: fn(&mut Event)| {
        change(&mut script.last().event);
        script.end()
    };
    Cases::of("DS9")
        .fail(
            "a message changes on its way",
            change_last(Script::with_leader().heartbeat(1, 2, 1), |event| {
                if let Event::Recv { kind, .. } = event {
                    *kind = Kind::PreVoteRequest;
                }
            }),
            "s2 received a PreVote request of term 1 from s1, but s1 had sent an AppendEntries RPC \
             of term 1 to s2.",
            &["s1#10 the message as it was sent", "s2#5 the contradiction"],
        )
        .fail(
            "a message from a third server",
            change_last(Script::with_leader().heartbeat(1, 2, 1), |event| {
                if let Event::Recv { from, .. } = event {
                    *from = s(3);
                }
            }),
            "s2 received a message from s3, but names s1#10 as its cause.",
            &["s2#5 the contradiction"],
        )
        .fail(
            "a vote is granted and refused",
            {
                let mut script = Script::started(3).with_voters(3);
                script.campaign(1, 1).recv_vote(1, 2, 1).vote(2, 1, 1).confirm(2, 1, 1);
                script.term(2, 2).refuse(2, 1, 1, Some(RejectReason::HigherTerm)).end()
            },
            "s2 both granted and refused one request of s1 in term 1.",
            &["s2#3 the first answer", "s2#4 the contradiction"],
        )
        .fail(
            "an entry with the wrong index",
            change_last(Script::with_leader().write(1, &FIRST), |event| {
                if let Event::LogWrite { entries, .. } = event {
                    entries[0] = EntryId(0, 1, 11);
                }
            }),
            "s1 recorded LogWrite with an entry 0 where entry 1 belongs.",
            &["s1#10 the contradiction"],
        )
        .fail(
            "another operation is committed",
            change_last(&mut Script::committed(&FIRST), |event| {
                if let Event::CoordCommit { operation, .. } = event {
                    *operation = 12;
                }
            }),
            "s1 committed entry 1 of term 1, but entry 1 in its log has a different operation.",
            &["s1#14 the contradiction"],
        )
        .fail(
            "an entry is durable without a write",
            Script::started(3).with_real_disks().write(2, &FIRST).log(2, 2, 1).sync(2).end(),
            "s2 recorded entry 2 as durable, but had not written it.",
            &["s2#3 the contradiction"],
        )
        .fail(
            "a vote is durable without a write",
            Script::started(3)
                .with_real_disks()
                .term(2, 1)
                .write_vote(2)
                .vote(2, 1, 3)
                .sync(2)
                .end(),
            "s2 recorded a vote for s3 in term 1 as durable, but had not written it.",
            &["s2#3 the contradiction"],
        )
        .pass("an election and a commit", Script::committed(&FIRST).end(), 10)
        .unknown(
            "a missing record",
            Script::with_leader().lose(Action::Proposal).end(),
            "incomplete",
        )
}
