//! Rafts that differ from the labs': correct designs pass, and the nearest bugs still fail.

use crate::script::{Entry, INITIAL_STATE, Script, s};
use tracecheck::schema::{Action, Event, Index, Kind, Role, Says, State};
use tracecheck::{Offline, Verdict, judge_text};

const ENTRIES: [Entry; 3] = [(1, 1, 11), (2, 1, 12), (3, 1, 13)];
const FIRST: &[Entry] = &[ENTRIES[0]];

/// Lists the rules that fail, and with a question mark those that are unknown.
fn objections(text: &str) -> String {
    let (_, verdicts) = judge_text(text).expect("the script is a valid trace");
    let ids = verdicts.iter().filter_map(|(rule, verdict)| match verdict {
        Verdict::Fail(_) => Some(rule.id.to_owned()),
        Verdict::Unknown(_) => Some(format!("{}?", rule.id)),
        Verdict::Pass(_) | Verdict::Vacuous => None,
    });
    ids.collect::<Vec<_>>().join(" ")
}

/// Judges each script as another recorder's, and compares the objections.
fn check(cases: &[(&str, &str, Script)]) {
    let mut problems = Vec::new();
    for (name, expected, script) in cases {
        let mut script = script.clone();
        script.header.kit = "my-recorder".to_owned();
        let actual = objections(&script.text());
        if actual != *expected {
            problems.push(format!("{name}: expected `{expected}`, got `{actual}`"));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

fn stateless(mut script: Script) -> Script {
    for record in &mut script.records {
        record.state = None;
    }
    script
}

/// s1 has committed and applied [`ENTRIES`], on real disks. s3 has heard nothing.
fn on_disks() -> Script {
    let mut script = Script::started(3).with_real_disks();
    script.election(1, 2, 1).write(1, &ENTRIES).sync(1).replicate(1, 2, 1, (0, 0), &ENTRIES);
    script.commit(1, 1, &ENTRIES).each(ENTRIES, |run, (index, _, op)| run.apply(1, index, op));
    script
}

impl Script {
    /// A sync completes, and covers this much of a log of term 1.
    fn synced(&mut self, number: u8, last_index: Index, snap_index: Index) -> &mut Script {
        let State { term, voted_for, .. } = self.state(number);
        self.emit(
            s(number),
            Event::Durable { term, voted_for, last_index, last_term: 1, snap_index },
        )
    }

    /// s3 receives a snapshot of term 1 from s1, and adopts it.
    fn transfer(&mut self, index: Index) -> &mut Script {
        let term = self.state(1).term;
        self.send(1, Kind::InstallRequest, 3, term).log(3, index, 1);
        self.set(3, |state| state.commit_index = index).appended(1, 3, term);
        self.snapshot(3, index, 1, index).installed(3, index, 1, index)
    }

    /// A server restarts with its current vote, and this snapshot and entries of term 1.
    fn reopens(&mut self, number: u8, snapshot: Index, entries: &[Entry]) -> &mut Script {
        let State { term, voted_for, .. } = self.state(number);
        let last_index = entries.last().map_or(snapshot, |(index, ..)| *index);
        let state = State { term, voted_for, last_index, last_term: 1, ..INITIAL_STATE };
        self.restart_without_disk_record(number, state);
        self.restored(number, (term, voted_for), (snapshot, snapshot.min(1)), entries)
    }
}

#[test]
#[rustfmt::skip]
fn answers_to_entries() {
    // s2 knows that two of its three entries are committed. The new leader starts from the beginning.
    let answer = |index| {
        let mut run = Script::with_leader();
        run.write(1, &ENTRIES).replicate(1, 2, 1, (0, 0), &ENTRIES).commit(1, 1, &ENTRIES[..2]);
        run.copy(1, 2, 1, (3, 1), &[]).learn_commit(2, 1, &ENTRIES[..2]).election(1, 2, 2);
        run.append(1, 2, 2, (0, 0), &[]).appended(1, 2, 2).agree(2, 1, 2, index).end()
    };
    assert_eq!(objections(&answer(2).text()), "L2 DS4", "the labs do not allow it");
    let written = || Script::with_leader().write(1, &ENTRIES).clone();
    let compacted = || Script::committed(&ENTRIES).append(1, 2, 1, (0, 0), &ENTRIES).step(2, |run| {
        run.appended(1, 2, 1).learn_commit(2, 1, FIRST).take_snapshot(2, 1, 1, 1).snapshot(2, 1, 1, 1)
            .compact(2, 1)
    }).transfer(1).clone();
    let unstored = written().append(1, 2, 1, (0, 0), FIRST).appended(1, 2, 1).agree(2, 1, 1, 1)
        .reply(2, 1, 1, 1).recv(1, 2).commit(1, 1, FIRST).clone();
    // s1 has three entries, of which the next leader has only the first.
    let pops = |entries: &[Entry]| Script::committed(FIRST).write(1, &ENTRIES[1..]).election(2, 3, 2)
        .write(2, &[(2, 2, 22)]).append(2, 1, 2, (1, 1), entries)
        .step(1, |run| run.appended(2, 1, 2).write_from(1, 3, &[]).write(1, &[(2, 2, 22)])).end();
    check(&[
        ("entries are removed one by one", "", pops(&[(2, 2, 22)])),
        ("the same without a conflict", "L11", pops(&[])),
        ("the commit index", "", answer(2)),
        ("beyond the commit index", "L2 DS4", answer(3)),
        ("the commit index, without states", "", stateless(answer(2))),
        ("beyond it, without states", "DS4", stateless(answer(3))),
        ("a snapshot before the answer", "", compacted().agree(2, 1, 1, 3).end()),
        ("compacted entries are written again", "", compacted().copy(1, 2, 1, (0, 0), &ENTRIES).end()),
        ("an old request truncates a compacted log", "L11", compacted().copy(1, 2, 1, (0, 0), &ENTRIES[..2]).end()),
        ("a request without a Send", "L2?",
            written().append_record(1, 2, 1, (0, 0), FIRST).copy(1, 2, 1, (0, 0), &ENTRIES).end()),
        ("a hole in the log", "L5", written().copy(1, 2, 1, (2, 1), &ENTRIES[2..]).end()),
        ("a commit without a copy or states", "L3", stateless(unstored.clone().end())),
    ]);
}

#[test]
#[rustfmt::skip]
fn elections() {
    let appointed = || Script::of(3).start(2).start(3).leads(1).start_with(1, 1, FIRST).elected(1, 1).clone();
    let leads = appointed().replicate(1, 2, 1, (0, 0), FIRST).commit(1, 1, FIRST).end();
    assert_eq!(objections(&leads.text()), "E4 DS3", "the labs do not allow it");
    let bootstrapped = Script::of(3).set(1, |state| state.commit_index = 1).start_with(1, 1, FIRST)
        .start(2).start(3).election(1, 2, 2).copy(1, 2, 2, (0, 0), &[]).append(1, 2, 2, (0, 0), FIRST)
        .step(2, |run| run.appended(1, 2, 2).write(2, FIRST).learn_commit(2, 2, FIRST).agree(2, 1, 2, 1)).end();
    let asked = |run: &mut Script| run.campaign(3, 2).send(3, Kind::VoteRequest, 2, 2).recv(2, 3).clone();
    let gives_up = Event::ProposalRejected { server_id: s(1), term: 1 };
    // The old leader's commit falls between the two records of the new leader's restart.
    let late_commit = Script::with_leader().write(1, FIRST).replicate(1, 2, 1, (0, 0), FIRST).election(2, 3, 2)
        .restart(2, INITIAL_STATE).commit(1, 1, FIRST).restored(2, (2, Some(s(2))), (0, 0), FIRST).end();
    check(&[
        ("a commit while the next leader restarts", "", stateless(late_commit)),
        ("one Proposal has no state", "E11?", Script::with_leader().strip_state(Action::Proposal).end()),
        ("a bootstrapped leader", "", leads.clone()),
        ("a bootstrapped leader, without states", "", stateless(leads)),
        ("one with a snapshot", "",
            Script::of(3).leads(1).term(1, 1).log(1, 1, 1).set(1, |state| state.commit_index = 1).start(1)
                .restored(1, (1, None), (1, 1), &[]).installed(1, 1, 1, 1).elected(1, 1).end()),
        ("a vote survives a restart", "", Script::committed(FIRST).reopens(2, 0, FIRST).end()),
        ("it does not", "E3",
            Script::committed(FIRST).set(2, |state| state.voted_for = None).reopens(2, 0, FIRST).end()),
        ("a leader by restart", "E4 DS3", appointed().reopens(1, 0, FIRST).term(1, 2).elected(1, 2).end()),
        ("a bootstrapped log", "", bootstrapped.clone()),
        ("a bootstrapped log, without states", "", stateless(bootstrapped)),
        ("gives up before it records the timeout", "",
            Script::started(3).campaign(1, 1).step(1, |run| run.record(1, gives_up).campaign(1, 2)).end()),
        ("a request is dropped for a live leader", "", asked(Script::with_leader().heartbeat(1, 2, 1)).end()),
        ("a term is ignored without one", "E8",
            asked(Script::of(3).start(3).start_with(2, 1, FIRST)).refuse(2, 3, 2, None).end()),
        ("a leader steps down without a record", "E9?",
            Script::with_leader().grant(1, 3, 1).election(1, 2, 2)
                .set(1, |state| (state.role, state.leader_id) = (Role::Follower, None)).recv(1, 3).end()),
        ("a log that changed without LogWrite", "",
            Script::of(3).term(1, 2).log(1, 1, 1).start(1).start(2).log(1, 1, 2).election(1, 2, 3)
                .append(1, 2, 3, (1, 2), &[]).end()),
    ]);
}

#[test]
#[rustfmt::skip]
fn disks() {
    // s3 writes its new term together with the entries.
    let unsynced = || on_disks().write_vote(3).append(1, 3, 1, (0, 0), &ENTRIES).log(3, 3, 1)
        .appended(1, 3, 1).write(3, &ENTRIES).clone();
    let next = [(4, 1, 14), (5, 1, 15)];
    let slow_snapshot = || on_disks().take_snapshot(1, 1, 1, 1).snapshot(1, 1, 1, 1).transfer(1).write(1, &next).clone();
    let commits = |run: &mut Script| run.replicate(1, 2, 1, (3, 1), &next).commit(1, 1, &next).end();
    check(&[
        ("a term and entries in one write", "", unsynced().sync(3).end()),
        ("the write survives a crash", "", unsynced().reopens(3, 0, &ENTRIES).end()),
        ("its first entry survives", "", unsynced().reopens(3, 0, FIRST).end()),
        ("a synced entry is lost", "L9", unsynced().synced(3, 2, 0).reopens(3, 0, FIRST).end()),
        ("a vote that was never written", "L9", unsynced().vote(3, 1, 2).reopens(3, 0, FIRST).end()),
        ("entries overtake a snapshot", "", commits(slow_snapshot().synced(1, 5, 0))),
        ("a write takes two syncs", "", commits(slow_snapshot().synced(1, 4, 0).synced(1, 5, 1))),
        ("a commit after the first of them", "L3", commits(slow_snapshot().synced(1, 4, 0))),
        ("a crash loses only the snapshot", "", slow_snapshot().reopens(1, 0, &[&ENTRIES[..], &next].concat()).end()),
        ("the first entry is not restored", "DS9", Script::committed(&ENTRIES).reopens(2, 0, &ENTRIES[1..]).end()),
    ]);
}

#[test]
fn a_kill_does_not_excuse_the_loss_of_a_committed_entry() {
    for (kept, is_proven) in [(2, true), (3, false)] {
        let script =
            on_disks().write(1, &[(4, 1, 14)]).sync(1).reopens(1, 0, &ENTRIES[..kept]).end();
        let mut judge = Offline::merging(&script.header).for_other_recorder(None);
        for (line, record) in (2..).zip(script.records) {
            judge.push(line, record);
        }
        let (verdicts, _) = judge.finish(false);
        assert_eq!(matches!(verdicts.get("L9"), Some(Verdict::Fail(_))), is_proven, "{kept}");
    }
}

#[test]
#[rustfmt::skip]
fn snapshots() {
    let taken = || on_disks().copy(1, 3, 1, (0, 0), FIRST).take_snapshot(1, 2, 1, 2).take_snapshot(1, 3, 1, 3).clone();
    let reply = |run: &mut Script, match_index, says| {
        let term = run.state(3).term;
        run.emit(s(3), Event::Send { kind: Kind::InstallReply, to: s(1), term, votes_for: None, match_index, says }).clone()
    };
    let ignored = || taken().send(1, Kind::InstallRequest, 3, 1).recv(3, 1).transfer(3).clone();
    // The snapshot replaces a log of the same length.
    let conflict = Script::of(3).with_real_disks().scripted(1).term(1, 3).start(1)
        .start_with(3, 3, &[(1, 2, 21), (2, 2, 22)]).write_vote(3).sync(3).append(1, 3, 3, (2, 2), &[])
        .appended(1, 3, 3).agree(3, 1, 3, 2).reply(3, 1, 3, 2).transfer(2).clone();
    let installed = || taken().transfer(3).synced(3, 3, 3).clone();
    let late = || Script::committed(&ENTRIES).apply(1, 1, 11).each(1..=30, |run, second| {
        run.then(|run| run.later(second, |run| _ = run.append(1, 2, 1, (3, 1), &[])))
    }).clone();
    // s3 keeps its own entry 2 instead of the committed one.
    let newer = [(2, 2, 22)];
    let refused = Script::of(3).with_real_disks().start_with(1, 1, FIRST).start_with(2, 1, FIRST)
        .start_with(3, 2, &ENTRIES).election(1, 2, 2).write(1, &newer).sync(1).replicate(1, 2, 2, (1, 1), &newer)
        .commit(1, 2, &[FIRST[0], newer[0]]).take_snapshot(1, 2, 2, 2).snapshot(1, 2, 2, 2)
        .send(1, Kind::InstallRequest, 3, 2).appended(1, 3, 2).clone();
    check(&[
        ("a refused snapshot is acknowledged", "D1", reply(&mut refused.clone(), Some(2), None).end()),
        ("only its matching entry is", "", reply(&mut refused.clone(), Some(1), None).end()),
        ("a synced snapshot", "", reply(&mut installed(), Some(3), None).end()),
        ("an unsynced snapshot", "D1", reply(taken().transfer(3), None, None).end()),
        ("one that replaces a conflicting log", "D1", reply(&mut conflict.clone(), Some(2), None).end()),
        ("the same after its sync", "", reply(conflict.clone().synced(3, 2, 2), Some(2), None).end()),
        ("a reply that only counts bytes", "", reply(taken().transfer(3), None, Some(Says::Received(9))).end()),
        ("one reply to two requests", "D1?", reply(&mut ignored(), None, None).end()),
        ("a reply to each", "", reply(reply(&mut ignored(), None, None).synced(3, 3, 3), None, None).end()),
        ("a restart from a snapshot", "", installed().reopens(3, 3, &[]).installed(3, 3, 1, 3).end()),
        ("a matching log is discarded before a restart", "L10",
            taken().copy(1, 3, 1, (1, 1), &ENTRIES[1..]).transfer(2).synced(3, 2, 2).reopens(3, 2, &[]).end()),
        ("a rollback after a restart", "L10", installed().reopens(3, 3, &[]).installed(3, 2, 1, 2).end()),
        ("an older snapshot is stored", "L10",
            installed().send(1, Kind::InstallRequest, 3, 1).recv(3, 1).snapshot(3, 2, 1, 2).end()),
        ("it also becomes the end of the log", "L10",
            installed().send(1, Kind::InstallRequest, 3, 1).log(3, 2, 1).recv(3, 1).snapshot(3, 2, 1, 2).end()),
        ("a snapshot that no server took", "L12", on_disks().take_snapshot(1, 2, 1, 2).transfer(3).end()),
        ("a snapshot of unapplied entries", "L10",
            Script::committed(&ENTRIES).apply(1, 1, 11).take_snapshot(1, 3, 1, 3).transfer(3).end()),
        ("a snapshot is stored after a truncation", "",
            Script::committed(FIRST).take_snapshot(1, 1, 1, 1).write(1, &ENTRIES[1..]).election(2, 3, 2)
                .write(2, &[(2, 2, 22)]).copy(2, 1, 2, (1, 1), &[(2, 2, 22)]).snapshot(1, 1, 1, 1)
                .installed(1, 1, 1, 1).end()),
        ("a slow service", "", late().apply(1, 2, 12).end()),
        ("an entry that is never applied", "L8", late().end()),
    ]);
}

#[test]
#[rustfmt::skip]
fn configurations() {
    let entry = |index, other| Event::ConfigEntry {
        index, entry_term: 1, voters: vec![s(1), s(other)], voters_outgoing: vec![], learners: vec![],
    };
    let joint = [(2, 1, 0)];
    // These reports have no cause.
    let report = |run: &mut Script| run.record(1, Event::change_done(&[s(1), s(2)], &[])).end();
    let appended = || Script::committed(FIRST).copy(1, 3, 1, (0, 0), FIRST).configure(1, joint[0], &[1, 2], &[], &[]).clone();
    let next = [(3, 1, 0)];
    let committed = || appended().replicate_configuration(1, 2, (1, 1), &joint).commit(1, 1, &joint)
        .write(1, &next).replicate(1, 2, 1, (2, 1), &next).commit(1, 1, &next).clone();
    let others = [(2, 2, 0), (3, 2, 0)];
    let initial = Event::ConfigChange { voters: vec![s(1), s(2), s(3)], voters_outgoing: vec![], learners: vec![] };
    let mut lost = appended().election(2, 3, 2).write(2, &others)
        .replicate(2, 3, 2, (1, 1), &others).commit(2, 2, &[FIRST[0], others[0], others[1]])
        .take_snapshot(2, 3, 2, 3).send(2, Kind::InstallRequest, 1, 2).log(1, 3, 2)
        .set(1, |state| state.commit_index = 3).appended(2, 1, 2).snapshot(1, 3, 2, 3).record(1, initial)
        .installed(1, 3, 2, 3).clone();
    check(&[
        ("a committed one is reported", "", report(&mut committed())),
        ("an appended one is", "M5", report(&mut appended())),
        ("a compacted one is", "", report(committed().take_snapshot(1, 3, 1, 3).snapshot(1, 3, 1, 3).compact(1, 3))),
        ("one that a snapshot has replaced is", "M5", report(&mut lost)),
        ("an unchanged one begins a term", "", Script::with_leader().configure(1, (1, 1, 0), &[1, 2, 3], &[], &[]).end()),
        ("a changed one does", "M2", Script::with_leader().configure(1, (1, 1, 0), &[1, 2], &[], &[]).end()),
        ("two in one write", "M2",
            Script::committed(FIRST).record(1, entry(2, 2)).record(1, entry(3, 1)).write(1, &[(2, 1, 0), (3, 1, 0)])
                .record(1, Event::ConfigChange { voters: vec![s(1)], voters_outgoing: vec![], learners: vec![] }).end()),
        ("a learner joins a joint one", "",
            Script::committed(FIRST).configure(1, joint[0], &[1, 2], &[1, 2, 3], &[])
                .replicate_configuration(1, 2, (1, 1), &joint).commit(1, 1, &joint)
                .configure(1, (3, 1, 0), &[1, 2], &[1, 2, 3], &[4]).end()),
    ]);
}

#[test]
#[rustfmt::skip]
fn answers_in_later_steps() {
    // s2 has two requests, for the entries 1 and 2, and has answered neither.
    let waiting = || {
        let mut run = Script::with_leader();
        run.write(1, &ENTRIES).append(1, 2, 1, (0, 0), FIRST).log(2, 1, 1).appended(1, 2, 1).write(2, FIRST);
        let request = run.records.iter().rfind(|it| it.event.action() == Action::Send).map(|it| it.at);
        run.append(1, 2, 1, (1, 1), &ENTRIES[1..2]).log(2, 2, 1).appended(1, 2, 1).write(2, &ENTRIES[1..2]);
        (run, request)
    };
    let naming_first = |index| {
        let (mut run, request) = waiting();
        run.agree(2, 1, 1, index).last().cause = request;
        run.reply(2, 1, 1, index).end()
    };
    let after_heartbeat = |confirmed, sent| {
        let (mut run, _) = waiting();
        run.copy(1, 2, 1, (0, 0), &[]).agree(2, 1, 1, confirmed).reply(2, 1, 1, sent).end()
    };
    let mut reply_first = Script::with_leader();
    reply_first.write(1, FIRST).append(1, 2, 1, (0, 0), FIRST).log(2, 1, 1).appended(1, 2, 1).write(2, FIRST);
    let mut batched = Script::with_leader();
    batched.write(1, &ENTRIES).append(1, 2, 1, (0, 0), FIRST).log(2, 1, 1).appended(1, 2, 1);
    batched.append(1, 2, 1, (1, 1), &ENTRIES[1..]).log(2, 3, 1).appended(1, 2, 1).write(2, &ENTRIES);
    check(&[
        ("the reply is recorded before its decision", "", reply_first.reply(2, 1, 1, 1).agree(2, 1, 1, 1).end()),
        ("two requests share a write", "", batched.agree(2, 1, 1, 3).reply(2, 1, 1, 3).end()),
        ("it names its request", "", naming_first(1)),
        ("it confirms more than the request that it names", "L2", naming_first(2)),
        ("only one request fits", "", after_heartbeat(1, 1)),
        ("no request fits, and two are open", "L2? DS4 DS8", after_heartbeat(3, 1)),
        ("the message claims more than any request", "L2", after_heartbeat(2, 3)),
    ]);
}

#[test]
#[rustfmt::skip]
fn commits_and_logs_after_a_new_leaders_message() {
    // s2 leads term 2, and has committed entry 1 of term 1, which s1 has too.
    let new_leader = || {
        let mut run = Script::with_leader();
        run.write(1, &ENTRIES).replicate(1, 2, 1, (0, 0), FIRST).election(2, 3, 2).write(2, &[(2, 2, 22)]);
        run.replicate(2, 3, 2, (0, 0), &[ENTRIES[0], (2, 2, 22)]).commit(2, 2, &[ENTRIES[0], (2, 2, 22)]);
        run
    };
    // The commit is recorded before the confirmation.
    let commit = |prev: (Index, u64)| {
        let mut run = new_leader();
        run.append(2, 1, 2, prev, &[]).set(1, |state| state.commit_index = 1).appended(2, 1, 2);
        run.learn_commit(1, 2, FIRST).agree(1, 2, 2, prev.0).end()
    };
    let install = |last_index, last_term| {
        let mut run = new_leader();
        run.take_snapshot(2, 2, 2, 7).send(2, Kind::InstallRequest, 1, 2).log(1, last_index, last_term);
        run.set(1, |state| state.commit_index = 2).appended(2, 1, 2).snapshot(1, 2, 2, 7);
        run.copy(2, 1, 2, (0, 0), &[]).end()
    };
    check(&[
        ("the request covers the entry", "", commit((1, 1))),
        ("it covers nothing", "L4", commit((0, 0))),
        ("the conflicting log is discarded", "", install(2, 2)),
        ("it is kept", "L10 DS8", install(3, 1)),
    ]);
}

#[test]
fn joiners_and_late_heartbeats() {
    let uses_no_voters = |server| {
        let mut run = Script::started(4).with_voters(3);
        let [voters, voters_outgoing, learners] = Default::default();
        run.election(1, 2, 1).configure(1, (1, 1, 0), &[1, 2, 3], &[], &[]);
        run.record(server, Event::ConfigChange { voters, voters_outgoing, learners }).end()
    };
    let sends_as_follower = |server| {
        let mut run = Script::with_leader();
        run.copy(1, 2, 1, (0, 0), &[]).set(1, |state| state.role = Role::Follower);
        run.record(1, Event::CoordStepDown { server_id: s(1), term: 1 }).recv(1, 2);
        run.append(server, 3, 1, (0, 0), &[]).end()
    };
    check(&[
        ("a joiner knows no voters", "", uses_no_voters(4)),
        ("a voter knows none", "M3", uses_no_voters(3)),
        ("the former leader sends", "DS5", sends_as_follower(1)),
        ("another server sends", "E6 DS5", sends_as_follower(2)),
    ]);
}
