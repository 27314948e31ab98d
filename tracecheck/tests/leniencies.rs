//! Every leniency of the judge: where it accepts what a strict reading of a rule would refuse.
//!
//! A leniency is also a place for a bug to hide, so each one has a trace just inside it and a trace
//! just beyond it. Missing records are not a leniency: they make a verdict unknown.
//! [`LENIENCIES`] lists the pairs that are among the rules' cases, and [`pairs`] has the others.
//! Those that apply only to other recorders are in [`crate::designs`].

mod pairs;

use crate::cases::{Case, Expect, all};
use crate::script::{Entry, Script};
use tracecheck::{Verdict, judge_text};

/// For each leniency: why correct code needs it, a case that passes, and a case that fails.
#[rustfmt::skip]
const LENIENCIES: &[(&str, &str)] = &[
    // A server that the test simulates is not judged, because a script may make it misbehave.
    ("E3: a voter simulated by the test", "E3: two candidates"),
    // It records only what it sends, so its word counts as a pre-vote, a write or a commit.
    ("E11: pre-votes of servers simulated by the test",
     "E11: too few servers simulated by the test"),
    ("L3: a copy on a server simulated by the test",
     "L3: an entry of an earlier term, acknowledged by a server simulated by the test"),
    ("L4: up to the leaderCommit of a simulated leader",
     "L4: beyond the leaderCommit of a simulated leader"),
    ("L11: a conflict with a simulated leader",
     "L11: truncated after a message of a simulated leader"),
    // What depends on its other actions is not checked.
    ("L2: a leader simulated by the test", "L2: more entries than in the request"),
    ("L10: from a leader simulated by the test", "L10: of an entry that was never committed"),
    ("K4: a coordinator simulated by the test", "K4: a write is answered before it is committed"),
    ("K7: a simulated server forwards an unknown operation",
     "K7: an operation that was never invoked"),
    ("L12: from a leader simulated by the test", "L12: changed before it is written"),
    // A crash or an early end cancels what a server still had to do.
    ("S3: crashes, and the run ends", "S3: no election follows"),
    ("E5: crashes", "E5: has an election timeout instead"),
    ("E8: stopped before the refusal", "E8: a vote request ignored in the last step"),
    ("K2: the run is stopped early", "K2: one of two clients never stops"),
    // The disks may be older than the trace.
    ("L4: committed before the trace began", "L4: never committed"),
    ("L12: two encodings from before the trace", "L12: changed on the disk"),

    // Campaigning. An election is not needed if there is a leader or another candidate, and is not
    // possible for a server that is not a voter.
    ("S3: receives a message from a coordinator",
     "S3: a message from the coordinator of an older term"),
    ("S3: grants a vote", "S3: no election follows"),
    ("S3: not a voter", "S3: no election follows"),
    // A term that a crash erased was never promised to another server.
    ("E1: a term that never reached the disk", "E1: a restart forgets the term"),
    // A pre-vote may carry a term that no server has entered.
    ("E1: a candidacy after pre-votes", "E1: a candidacy in the term of a received message"),
    ("E8: a pre-vote", "E8: a reply with a higher term"),
    ("E9: a granted pre-vote", "E9: resets a timer because of an old pre-vote"),
    // The paper has no pre-votes, and a successor skips them. Lab 2A's scenarios require them.
    ("E11: a timeout, without pre-votes", "E11: too few pre-votes"),
    // The requests of two attempts for the same term are identical.
    ("E11: pre-votes of two attempts for the same term", "E11: a pre-vote for an earlier term"),
    ("DS1: a leadership transfer", "DS1: two candidacies after one timeout"),
    // No other server can have a working leader.
    ("DS1: the only voter", "DS1: a timeout of an earlier incarnation"),
    // The votes for its current term remain valid.
    ("DS3: wins with a late vote while it asks for pre-votes", "DS3: wins after giving up"),
    // A server may be the only one with the entry that removes it (thesis §4.2.2).
    ("E11: a server whose removal is not committed", "E11: a server whose removal is committed"),
    ("E4: a removed candidate with the votes of the others", "E4: the vote of a removed candidate"),

    // Voting. A candidate does not ask for its own vote.
    ("E4: one of one", "E2: a vote that was never requested"),
    // The first reply may have been lost.
    ("E3: the same candidate again, also after a restart", "E3: two candidates"),
    ("E7: the same vote again, regardless of the logs",
     "E7: a vote that is granted again after a crash"),
    // No other server has seen a vote that a crash erased before it was sent.
    ("E3: a vote that was neither sent nor stored", "E3: a restart that forgot the vote"),
    // A pre-vote promises nothing, and the thesis does not list the reasons to refuse one.
    ("E7: a pre-vote for a shorter log", "E7: a shorter log"),
    ("D1: a pre-vote before a sync", "D1: a term before its sync"),
    ("E10: a pre-vote, without a reason",
     "E10: a pre-vote of a voter in the candidate's configuration"),
    // These rules read no clock, so a leader may count as failed at any time, and as alive until
    // the election timer fires (thesis §4.2.3).
    ("E7: a vote while the leader is alive", "E7: a shorter log"),
    ("E8: ignored because of a live leader", "E8: a vote request ignored without a live leader"),
    ("E10: a live leader", "E10: a leader that has been silent for too long"),
    // TimeoutNow starts an election without a timeout.
    ("E10: a successor that has not had a timeout since it heard from its leader",
     "E10: a follower whose leader is from an earlier term"),
    // A vote that the candidate would not count may be refused.
    ("E10: not a voter", "E10: a voter in the candidate's configuration"),
    // A voter with a live leader answers a current request with its own, lower term.
    ("E9: gives up because the current request was refused",
     "E9: gives up because an old request was refused"),

    // Leading. A server knows its causal past, whichever message it learned it from.
    ("E4: a vote whose reply was overtaken", "E4: a vote that has not arrived"),
    ("E4: a vote whose reply was overtaken",
     "E4: a vote that was lost in a crash before it was sent"),
    // The candidate's own vote reaches the disk before any other server hears of the election.
    ("E4: the only voter's vote is not on disk yet",
     "D1: a vote request before the candidate's own vote is synced"),
    // A step's records all carry its final state.
    ("E6: a leader sends in the step in which it steps down", "E6: a former leader keeps sending"),
    ("DS5: sends in the step in which it votes for its successor", "DS5: commits after stepping down"),
    // Votes may arrive after a later term has begun elsewhere.
    ("L6: elected late, without an entry of a later term", "L6: elected without a committed entry"),
    // The judge keeps only a server's current log.
    ("L6: committed after the election, when the leader has written the entry again",
     "L6: committed after the election"),
    // A leader's own progress may first show in the step that handles a stale message.
    ("E9: a commit after the leader's own write", "E9: a leader commits without a write"),
    ("E9: a leader appends its own entry in the same step", "E9: a leader accepts an old entry"),

    // Replicating. Writing an entry again changes nothing.
    ("L1: the same entries are written again", "L1: an entry is replaced"),
    ("L11: all entries of the message are written again", "L11: an old message truncates the log"),
    ("M1: the leader rewrites its whole log, including configurations",
     "M2: the previous change is overwritten"),
    // The network may deliver a request twice.
    ("DS4: a request that is delivered twice", "DS4: both answers"),
    // A conflict may be removed before, or without, the entries that replace it.
    ("L11: truncated first, appended later", "L11: truncated beyond the entries of the message"),
    ("L11: a conflict at the previous entry", "L11: truncated without a message"),
    // A snapshot replaces a log that conflicts with it, and the entries that it covers match.
    ("L10: installed over a different log", "L10: the whole log is cleared first"),
    ("L2: an entry covered by the snapshot", "L2: an entry of another leader"),
    // Services may encode a state differently, and an entry may leave the state unchanged.
    ("L12: two encodings, and a copy of the second", "L12: a mixture of two encodings"),
    ("L12: the same snapshot on all servers", "L12: old data with a new index"),
    // Only the moment at which a reply is sent matters.
    ("L2: entries that are written after the acknowledgement, but before it is sent",
     "D1: a reply before its write"),
    // A leader promises nothing about its own disk (thesis §10.2.1).
    ("D1: a leader sends entries before they are synced", "D1: entries before their sync"),
    // One sync may cover both the acknowledged entries and a later leader's.
    ("D1: entries that were replaced in a later term", "D1: the disk still has the replaced entry"),
    // A write may reach the disk without a sync.
    ("L9: the synced state and one later write", "L9: a later write without an earlier one"),

    // Committing. As with votes, the causal past counts.
    ("L3: an acknowledgement that was overtaken", "L3: an acknowledgement that has not arrived"),
    // The quorum need not include the leader (thesis §10.2.1).
    ("L3: a quorum without the leader's own copy", "L3: the leader's own copy is not on disk"),
    // An entry commits all earlier ones (§5.4.2).
    ("L3: entries of earlier terms with one of the current term",
     "L3: Figure 8: an entry of an earlier term is committed by counting"),
    ("DS6: one confirmation covers two entries", "DS6: only an earlier entry is confirmed"),
    ("L4: only a later commit is recorded", "L4: before the follower could know"),
    // A step may commit and change the configuration, in either order.
    ("L3: an entry, before the step appends a configuration",
     "L3: a joint configuration, with the one before it"),
    ("L3: an entry, after the step appends a configuration",
     "L3: a joint configuration, with the one that follows it"),
    ("M2: the leader's first entry is committed in the step of the change",
     "M2: the leader's first entry is committed by the change"),
    // The trace of a real server that applies its log at startup does not show its disk.
    ("M2: the leader's first entry is committed by the change, with real disks",
     "M2: the leader's first entry is committed by the change"),
    // A new leader passes on a commit index that it learned as a follower.
    ("L4: from a later leader", "L4: a leftover entry of another leader"),
    // AppendEntries is not the only proof that two logs match.
    ("L4: not verified, but the log ends in the leader's term",
     "L4: the right entry, but not verified"),
    ("L4: verified by a snapshot", "L4: the right entry, but not verified"),

    // Applying. The service never sees Raft's own entries.
    ("L8: in order, without the no-op", "L8: an entry is skipped"),
    ("L8: past a configuration that a snapshot compacts in the same step",
     "L8: past an operation that a snapshot compacts in the same step"),
    // The paper sets no deadline.
    ("L8: the last committed entry is applied late",
     "L8: the last committed entry is never applied"),
    // A leader that pipelines sends many messages during one sync.
    ("L8: applied after a burst of messages", "L8: the last committed entry is never applied"),
    ("K5: two entries applied in one step, and one not executed before the end",
     "K5: an entry is skipped"),
    ("K5: a snapshot of the state before the last entry",
     "K5: a snapshot whose index is one too low"),
    // A restarted service has lost its state.
    ("L8: again after a restart", "L8: an entry is applied twice"),

    // Changing the membership. The majorities of these configurations overlap (thesis §4.1).
    ("M1: one voter at a time", "M1: from three voters to one in a single step"),
    ("M1: a change is rolled back", "M1: a joint configuration followed by a third set of voters"),
    // The configuration in use is recorded once, after the step's writes.
    ("M3: used immediately, and until the entry is truncated",
     "M3: a follower waits for the commit"),
    // Under load, a learner never has the whole log (thesis §4.2.1).
    ("M4: missing entries were not committed when it became a learner",
     "M4: a learner for the second time, without the entries in between"),
    // It does not matter when a server received the entries, or from which leader.
    ("M4: an earlier leader started to make it a voter",
     "M4: the learner's entries are not the leader's"),
    ("M4: a server that is not a learner has all entries",
     "M4: a server that is not a learner has no entries"),
    // An old voter of a joint configuration has never stopped voting.
    ("M4: a voter's demotion is undone", "M4: the learner has no entries"),
    // A waiting change may be carried out before the previous one is answered.
    ("M5: the configuration was superseded after the request",
     "M5: the configuration was superseded before the request"),

    // Reading. A trace does not link a reply to its request, but a reply that was sent after the
    // read arrived proves as much.
    ("K4: a reply to an older message that was sent after the read arrived",
     "K4: a reply that was sent before the read arrived"),
    // A read may take effect at any moment between its arrival and its answer.
    ("K4: an index that is as old as the read", "K4: an index that is older than the read"),
    ("K4: the old voters confirm a read that arrived before the change",
     "K4: only the old voters confirm a read"),
    ("K4: the server that confirmed is removed before the response",
     "K4: a confirmation older than the get"),
    // In traces of earlier kits, only the response is judged, and a read precedes the commits of
    // its step.
    ("K4: a trace that does not show when the read arrived", "K4: a read without a round"),
    ("K4: a get in the step that commits the no-op",
     "K4: a new coordinator without an entry of its own term"),
    // Another server may relay the coordinator's response, or use its confirmation (thesis §6.4).
    ("K4: a put and a get through another server",
     "K4: a follower answers a get without a confirmation"),
    ("K4: a follower that has applied all entries",
     "K4: a follower that has not applied all entries"),
    // A committed get needs no confirmation.
    ("K4: a get through the log", "K4: a coordinator answers a get without a confirmation"),
    // An unknown outcome promises nothing, and a service without Raft commits nothing.
    ("K4: a response with an unknown outcome", "K4: a write is answered before it is committed"),
    ("K4: a service without Raft", "K4: a write is answered before it is committed"),

    // Serving clients. A server that is added later cannot have joined.
    ("C1: a server that starts later does not delay the system", "C1: one server did not report"),
    // Some tests start their clients without a controller.
    ("C1: SystemReady is not recorded", "C1: a client started before the system was ready"),
    // Requests and responses are lost, repeated and delayed.
    ("K3: only an arrival", "K3: the arrival is not recorded"),
    ("K3: repeated requests, forwarded twice and answered three times",
     "K3: the result was recorded in an earlier incarnation"),
    ("K2: a late response after the stop", "K2: a message after the stop"),
    ("K3: repeated requests, forwarded twice and answered three times",
     "K3: one message is recorded twice"),
    ("K3: two different responses, the second one returned",
     "K3: the recorded response differs from the client's result"),
    ("K3: the client gave up, regardless of the recorded response",
     "K3: the recorded response differs from the client's result"),
    // Operation numbers only have to increase.
    ("K7: a retry through another server, then a get", "K7: one number for two operations"),
    // The programs that use a real cluster need not write a trace.
    ("K3: a real server is the client", "K3: an arrival without a message"),
    // A write whose client gave up may take effect later, or never.
    ("K5: an abandoned write is executed after a later get", "K5: a retry is executed again"),
    ("K5: an abandoned write is skipped after a later get",
     "K5: an older write is executed again, another one has no effect"),
    ("K6: sequential operations, one with an unknown outcome",
     "K6: a get returns an overwritten value"),
    ("K6: a put in progress", "K6: a get returns an overwritten value"),
    // An operation without an effect may be reported as failed.
    ("K6: a failed compare-and-swap had no effect", "K6: a coordinator had proposed it"),

    // Moving shards. Repeating a result changes nothing.
    ("G1: a frozen shard repeats a result", "G1: a frozen shard accepts a write"),
    ("G2: a retry at the new owner", "G2: a swap is executed again"),
    // During a change, either owner may serve a shard, or neither.
    ("G1: a shard moves", "G1: the old owner still answers gets"),
    ("G6: a shard moves", "G6: a move without a configuration"),
    // Deleting a shard takes messages, and replicas apply the log at their own pace.
    ("G3: there is still time", "G3: the old copy is kept"),
    ("G5: a slow replica and an old snapshot", "G5: a deleted shard is in a snapshot"),
    // A controller repeats a write whose reply was lost.
    ("G4: the same layout twice", "G4: an old layout comes back"),
];

#[test]
fn each_leniency_has_a_trace_inside_it_and_one_beyond_it() {
    let cases = all();
    let verdict_of = |wanted: &str| {
        let is_wanted = |case: &&Case| wanted.split_once(": ") == Some((case.rule, case.name));
        &cases.iter().find(is_wanted).unwrap_or_else(|| panic!("unknown case `{wanted}`")).expect
    };
    // The tests in `rules` compare these verdicts with the judge's.
    for (inside, beyond) in LENIENCIES {
        assert!(matches!(verdict_of(inside), Expect::Pass(_) | Expect::Vacuous), "{inside}");
        assert!(matches!(verdict_of(beyond), Expect::Fail(..)), "{beyond}");
    }
}

/// To bound its memory, the judge keeps this many acknowledgements per server, and accepts a
/// decision that depends on an older one. The traces are too long to be cases.
const KEPT_ACKNOWLEDGEMENTS: u64 = 1024;

fn violates(rule: &str, script: &Script) -> bool {
    let (_, verdicts) = judge_text(&script.text()).expect("the script is a valid trace");
    matches!(verdicts.get(rule), Some(Verdict::Fail(_)))
}

#[test]
fn a_promotion_is_accepted_only_after_too_many_acknowledgements_in_flight() {
    let promote_after = |count: u64| {
        let entries: Vec<Entry> = (1..=count).map(|index| (index, 1, 0)).collect();
        let mut script = Script::started(4).with_voters(3);
        script.election(1, 2, 1).write(1, &entries).replicate(1, 2, 1, (0, 0), &entries);
        script.commit(1, 1, &entries).each(entries, |script, entry @ (index, ..)| {
            script.copy(1, 4, 1, (index - 1, u64::from(index > 1)), &[entry])
        });
        script.configure(1, (count + 1, 1, 0), &[1, 2, 3, 4], &[], &[]).end()
    };
    assert!(!violates("M4", &promote_after(KEPT_ACKNOWLEDGEMENTS)));
    assert!(violates("M4", &promote_after(KEPT_ACKNOWLEDGEMENTS - 1)));
}

#[test]
fn a_replaced_entry_on_disk_is_accepted_only_after_too_many_unsent_acknowledgements() {
    let reply_after = |count: u64| {
        let mut script = Script::of(3).with_real_disks().scripted(1);
        script.start_with(2, 2, &[(1, 1, 11), (2, 1, 12)]).term(1, 2);
        script.append(1, 2, 2, (1, 1), &[(2, 2, 22)]).log(2, 2, 2).appended(1, 2, 2);
        script.write(2, &[(2, 2, 22)]).agree(2, 1, 2, 2);
        script.each(0..count, |script, _| script.agree(2, 1, 2, 1)).reply(2, 1, 2, 2).end()
    };
    const KEPT_REQUESTS: u64 = 32_768;
    assert!(!violates("D1", &reply_after(KEPT_REQUESTS)));
    assert!(violates("D1", &reply_after(KEPT_REQUESTS - 1)));
}
