//! What servers and clients outside the labs may do, and what they may not.

use crate::recorders::{foreign, judge, stateless};
use crate::script::{INITIAL_STATE, Script, c, done, get, op, put, s, value};
use tracecheck::Verdict;
use tracecheck::schema::{Event, Kind, KvOutcome, Node, Role, State};

/// Ends the run, and returns the verdict on a rule for another recorder.
fn verdict(rule: &str, script: &mut Script) -> &'static str {
    judge(&foreign(&script.end()).text()).get(rule).map_or("not checked", Verdict::word)
}

fn resigned() -> Script {
    Script::with_leader().set(1, |state| state.role = Role::Follower).clone()
}

#[test]
fn a_compaction_or_an_empty_restart_hides_no_violation() {
    let run = || Script::committed(&[(1, 1, 11)]).apply(1, 1, 11).clone();
    for script in [
        run().take_snapshot(1, 1, 1, 7).snapshot(1, 1, 1, 7).compact(1, 1),
        run().compact(1, 1),
        run().restored(3, (1, None), (1, 1), &[]).installed(3, 1, 1, 7),
        run().restart(3, INITIAL_STATE),
        run().restart(3, State { term: 1, ..INITIAL_STATE }),
    ] {
        assert_eq!(verdict("L8", script.write(1, &[(2, 1, 12)]).apply(1, 2, 12)), "FAIL");
    }
}

#[test]
fn a_server_may_print_or_begin_a_span_before_it_starts() {
    let printed = Event::Printed { by: s(1).into(), line: String::new() };
    let span = Event::SpanStart { name: "main".to_owned(), fields: [].into(), parent: None };
    for event in [printed, span] {
        assert_eq!(verdict("S1", Script::of(1).emit(s(1), event.clone()).start(1)), "pass");
        assert_eq!(verdict("S1", Script::of(1).emit(s(1), event).timeout(1)), "FAIL");
    }
}

#[test]
fn a_leader_acts_only_up_to_the_step_in_which_it_resigns() {
    let gives_up = || Event::ServerFail { server_id: s(2) };
    assert_eq!(verdict("C2", resigned().record(1, gives_up())), "pass");
    assert_eq!(verdict("C2", resigned().term(1, 2).record(1, gives_up())), "FAIL");

    for (followers, expected) in [([2, 3], "pass"), ([2, 2], "FAIL")] {
        let mut script = resigned();
        script.each(followers, |run, to| run.append(1, to, 1, (0, 0), &[]));
        assert_eq!(verdict("DS5", &mut script), expected);
    }

    let mut script = resigned();
    script.record(1, Event::CoordStepDown { server_id: s(1), term: 1 });
    let own = Event::Logged { name: "resigned".to_owned(), fields: [].into(), span: None };
    script.emit(s(1), own).append(1, 3, 1, (0, 0), &[]);
    assert_eq!(verdict("DS5", &mut stateless(&script)), "pass");
    script.send(2, Kind::AppendReply, 1, 1).recv(1, 2).append(1, 2, 1, (0, 0), &[]);
    assert_eq!(verdict("DS5", &mut stateless(&script)), "FAIL");
}

#[test]
fn an_outdated_event_excuses_nothing() {
    let mut old_vote = Script::started(3);
    old_vote.campaign(1, 1).grant(1, 2, 1).campaign(1, 2).recv(1, 2).wins(1, 1);
    assert_eq!(verdict("DS3", &mut stateless(&old_vote)), "FAIL");

    let mut old_timeout = Script::with_leader();
    old_timeout.timeout(2).record(2, Event::PreVoteRequest { server_id: s(2), term: 2 });
    old_timeout.pre_vote(2, 3, 2).heartbeat(1, 2, 1);
    assert_eq!(verdict("DS1", old_timeout.clone().campaign_after(2, 3, 2)), "pass");
    assert_eq!(verdict("DS1", old_timeout.proposal(2, 2)), "FAIL");

    let mut old_request = Script::with_leader();
    old_request.send(3, Kind::AppendRequest, 2, 0).recv(2, 3);
    old_request.append(1, 2, 1, (0, 0), &[]).appended(1, 2, 1).agree(2, 1, 1, 0);
    assert_eq!(verdict("DS4", old_request.agree(2, 1, 1, 0)), "FAIL");
}

#[test]
fn entries_are_sent_only_to_servers_of_the_cluster() {
    assert_eq!(verdict("DS7", Script::with_leader().append(1, 9, 1, (0, 0), &[])), "FAIL");
}

#[test]
fn a_simulation_orders_readiness_by_its_lines() {
    let mut joined = Script::with_leader();
    joined.each(1..=3, |run, server| run.joining(server).joined(server));
    let ready = |script: &mut Script| verdict("C1", script.emit(Node::Run, Event::SystemReady {}));
    assert_eq!(ready(&mut joined.clone()), "pass");
    assert_eq!(ready(&mut Script::with_leader()), "FAIL");
    assert_eq!(ready(joined.invoke(op(1, 1), &get("x"))), "FAIL");
}

/// s1 executes the entry at `index`, whose digest is the same number.
fn executed(index: u64, op_id: u64, outcome: KvOutcome) -> Event {
    let call = Box::new(if outcome == done() { put("x", "a") } else { get("x") });
    Event::Executed { index, operation: index, op: op(1, op_id), call, outcome }
}

#[test]
fn a_write_may_be_answered_between_its_commit_and_its_execution() {
    for (executed_id, expected) in [(1, "pass"), (2, "FAIL")] {
        let mut script = Script::coordinated();
        script.restored(3, (0, None), (0, 0), &[]).commits((2, 1, 2));
        script.emit(s(1), Event::PutResult { op: op(1, 1), outcome: done() });
        assert_eq!(verdict("K4", script.emit(s(1), executed(2, executed_id, done()))), expected);
    }
}

#[test]
fn a_service_may_skip_an_overtaken_write_and_an_entry_of_its_own() {
    for (write_id, expected) in [(1, "pass"), (3, "FAIL")] {
        let mut script = Script::coordinated();
        script.each(2..=5, |run, index| run.commits((index, 1, index)));
        script.emit(s(1), executed(3, 2, value(""))).emit(s(1), executed(4, write_id, done()));
        assert_eq!(verdict("K5", script.emit(s(1), executed(5, 4, value("")))), expected);
    }
}

#[test]
fn a_client_may_have_several_operations_in_flight() {
    let mut script = Script::clerk();
    script.each(1..=2, |run, id| run.invoke(op(1, id), &get("x")));
    script.each(1..=2, |run, id| run.returns(op(1, id), value("")));
    assert_eq!(verdict("K7", &mut script.clone()), "pass");
    assert_eq!(verdict("K7", script.returns(op(1, 1), value(""))), "FAIL");
}

#[test]
fn a_file_that_is_grouped_by_client_is_ordered_by_time() {
    for (read, expected) in [("a", "pass"), ("", "FAIL")] {
        let mut script = Script::clerk();
        script.invoke(op(1, 1), &put("x", "a")).returns(op(1, 1), done());
        script.invoke(op(2, 1), &get("x")).returns(op(2, 1), value(read));
        script.records.sort_by_key(|record| record.at.node == c(1));
        assert_eq!(verdict("K6", &mut script), expected);
    }
}

#[test]
fn a_value_may_come_from_a_disk_that_is_older_than_the_trace() {
    let mut script = Script::committed(&[(1, 1, 11)]);
    script.restored(3, (1, None), (0, 0), &[(1, 1, 11)]);
    script.invoke(op(1, 1), &get("x")).returns(op(1, 1), value("old"));
    assert_eq!(crate::real::verdict(&script.end().on_real_clocks(), "K6").word(), "unknown");
}
