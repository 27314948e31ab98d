//! Safe designs pass or get a warning, and the bug next to each fails.

use super::input::check;
use super::{Run, entries};
use serde_json::json;

/// Continues a run in which entry 1 is committed, and returns its objections.
fn after_commit(durability: &'static str, go_on: impl FnOnce(&mut Run)) -> String {
    let mut run = Run::with_commit(durability);
    go_on(&mut run);
    run.objections()
}

/// Server 1 is elected in term 2, and server 0 steps down.
fn depose(run: &mut Run) {
    let heartbeat = run.elect(1, 2, 2).append(1, 0, (1, 1), &[]);
    run.receive(0, heartbeat, json!({ "term": 2, "role": "follower", "votedFor": null })).sync(0);
    run.reply(heartbeat, true);
}

#[test]
fn the_papers_raft_passes_without_warnings() {
    assert_eq!(after_commit("assumed", depose), "");
    assert_eq!(after_commit("real", depose), "");
}

#[test]
fn a_former_leader_may_send_only_what_it_had_as_the_leader() {
    let late = |prev: (u64, u64), terms: &'static [u64]| {
        after_commit("assumed", |run| {
            depose(run);
            run.write(1, 2, &[2]).replicate(1, 0, (1, 1), &[2]).idle(0);
            run.send(json!({ "type": "AppendEntries", "to": 2, "term": 1, "prevLogIndex": prev.0,
                "prevLogTerm": prev.1, "entries": entries(prev.0 + 1, terms), "leaderCommit": 1 }));
        })
    };
    assert_eq!(late((0, 0), &[1]), "(DS5)");
    assert_eq!(late((1, 1), &[2]), "DS5");
    assert_eq!(late((2, 2), &[]), "DS5");
}

#[test]
fn a_reply_may_wait_for_a_sync_but_not_precede_it() {
    let reply = |syncs: bool, match_index: u64| {
        after_commit("real", |run| {
            let first = run.write(0, 2, &[1, 1]).append(0, 1, (1, 1), &[1]);
            let second = run.append(0, 1, (2, 1), &[1]);
            let heartbeat = run.append(0, 1, (0, 0), &[]);
            run.store(1, first, 2, &[1]).store(1, second, 3, &[1]);
            run.receive(1, heartbeat, json!({})).reply(heartbeat, true);
            if syncs {
                run.sync(1);
            }
            run.send(
                json!({ "type": "Reply", "request": first, "ok": true, "matchIndex": match_index }),
            );
        })
    };
    assert_eq!(reply(true, 2), "");
    assert_eq!(reply(true, 3), "(L2)");
    assert_eq!(reply(false, 2), "D1");
}

#[test]
fn an_acknowledgement_counts_only_for_the_leader_whose_entries_it_has() {
    let acknowledge = |to_new_leader: bool| {
        after_commit("real", |run| {
            let request = run.write(0, 2, &[1]).append(0, 1, (1, 1), &[1]);
            run.store(1, request, 2, &[1]);
            let vote = run.stand(2, 1, 2);
            run.receive(1, vote, json!({ "term": 2, "votedFor": null })).sync(1).reply(vote, false);
            let (to, term) = if to_new_leader { (2, 2) } else { (0, 1) };
            run.send(
                json!({ "type": "Reply", "request": request, "ok": true, "to": to, "term": term }),
            );
        })
    };
    assert_eq!(acknowledge(false), "");
    assert_eq!(acknowledge(true), "L2 (DS4)");
}

#[test]
fn a_reply_may_have_the_term_from_before_its_request() {
    let objections = after_commit("assumed", |run| {
        let request = run.stand(1, 2, 2);
        run.receive(2, request, json!({ "term": 2, "votedFor": 1 }));
        let vote = run.send(json!({ "type": "Reply", "request": request, "ok": true, "term": 0 }));
        run.receive(1, vote, json!({ "role": "leader" }));
    });
    assert_eq!(objections, "");
}

#[test]
fn a_warning_does_not_hide_a_later_violation_of_its_rule() {
    let objections = after_commit("assumed", |run| {
        let heartbeat = run.append(0, 2, (0, 0), &[]);
        run.stand(2, 1, 2);
        let refusal = run.receive(2, heartbeat, json!({})).reply(heartbeat, false);
        run.receive(0, refusal, json!({}));
        assert_eq!(run.objections(), "(E8)");
        run.receive(0, refusal, json!({ "term": 2, "votedFor": null }));
    });
    assert_eq!(objections, "E4 E8 (E1) (E8) (DS2)");
}

#[test]
fn a_candidate_may_change_its_role_its_term_and_its_vote_in_separate_steps() {
    let objections = after_commit("assumed", |run| {
        for change in [
            json!({ "role": "candidate" }),
            json!({ "term": 2, "votedFor": null }),
            json!({ "votedFor": 1 }),
        ] {
            run.step(1, change, json!({}));
        }
        let request = run.send(json!({ "type": "RequestVote", "to": 2 }));
        let vote =
            run.receive(2, request, json!({ "term": 2, "votedFor": 1 })).reply(request, true);
        run.receive(1, vote, json!({ "role": "leader" }));
    });
    assert_eq!(objections, "");
}

#[test]
fn a_restart_may_lose_only_what_no_other_server_has_seen() {
    let restart = |is_seen: bool, terms: &'static [u64]| {
        after_commit("assumed", |run| {
            let request = run.write(0, 2, &[1]).append(0, 1, (1, 1), &[1]);
            let reply = run.store(1, request, 2, &[1]).reply(request, true);
            if is_seen {
                run.receive(0, reply, json!({}));
            }
            run.restart(1, json!({}), terms);
        })
    };
    assert_eq!(restart(true, &[1, 1]), "");
    assert_eq!(restart(false, &[1]), "");
    assert_eq!(restart(true, &[1]), "L9");
    assert_eq!(restart(false, &[]), "L9");
}

#[test]
fn a_restart_may_have_a_write_whose_step_was_not_recorded() {
    let objections = after_commit("assumed", |run| {
        run.write(0, 2, &[1]).append(0, 1, (1, 1), &[1]);
        run.restart(1, json!({}), &[1, 1]);
    });
    assert_eq!(objections, "(L9)");
}

#[test]
fn state_and_log_are_compared_after_each_step() {
    for change in [json!({ "lastIndex": 2 }), json!({ "lastTerm": 0 })] {
        let last_step = after_commit("assumed", |run| _ = run.step(1, change.clone(), json!({})));
        assert_eq!(last_step, "DS8");
        let repaired = after_commit("assumed", |run| {
            run.step(1, change.clone(), json!({}));
            run.step(1, json!({ "lastIndex": 1, "lastTerm": 1 }), json!({}));
        });
        assert_eq!(repaired, "DS8");
    }
}

#[test]
fn a_log_may_be_rewritten_in_one_write_but_not_truncated_first() {
    let rewrite = |truncates: bool| {
        after_commit("assumed", |run| {
            let request = run.append(0, 1, (0, 0), &[1]);
            let write = json!({ "from": 1, "entries": entries(1, &[1]) });
            let writes = if truncates { json!([{ "from": 1 }, write]) } else { json!([write]) };
            run.receive(1, request, json!({})).and("writes", writes).reply(request, true);
        })
    };
    assert_eq!(rewrite(false), "");
    assert_eq!(rewrite(true), "L11");
}

#[test]
fn a_snapshot_may_be_installed_after_its_reply() {
    let install = |term: u64| {
        after_commit("assumed", |run| {
            run.idle(0)
                .and("snapshot", json!({ "index": 1, "term": 1 }))
                .and("compacted", json!(1));
            let request =
                run.send(json!({ "type": "InstallSnapshot", "to": 2, "lastIncludedIndex": 1 }));
            run.receive(2, request, json!({ "term": 1 })).reply(request, false);
            let snapshot = json!({ "index": 1, "term": term });
            let facts = json!({ "snapshot": snapshot, "applied": [{ "snapshot": snapshot }] });
            run.step(2, json!({ "lastIndex": 1, "lastTerm": term, "commitIndex": 1 }), facts);
        })
    };
    assert_eq!(install(1), "");
    assert_eq!(install(2), "L12");
}

#[test]
fn a_leader_that_stays_after_its_removal_gets_a_warning() {
    let objections = after_commit("assumed", |run| {
        let writes =
            json!([{ "from": 2, "entries": [{ "term": 1, "config": { "voters": [1, 2] } }] }]);
        let change = &writes[0]["entries"];
        run.step(0, json!({ "lastIndex": 2 }), json!({ "writes": writes }));
        run.step(2, json!({ "term": 1 }), json!({})).replicate(0, 2, (0, 0), &[1]);
        for follower in [1, 2] {
            let request = run.idle(0).send(json!({ "type": "AppendEntries", "to": follower,
                "prevLogIndex": 1, "prevLogTerm": 1, "entries": change, "leaderCommit": 1 }));
            run.receive(follower, request, json!({ "lastIndex": 2 })).and("writes", writes.clone());
            let reply = run.reply(request, true);
            run.receive(0, reply, json!({}));
        }
        run.step(0, json!({ "commitIndex": 2 }), json!({}));
        assert_eq!(run.objections(), "");

        run.write(0, 3, &[1]).replicate(0, 1, (2, 1), &[1]).replicate(0, 2, (2, 1), &[1]);
        run.step(0, json!({ "commitIndex": 3 }), json!({}));
    });
    assert_eq!(objections, "(E11)");
}

#[test]
fn steps_that_a_restart_undoes_are_still_judged() {
    let undone = |role: &'static str| {
        after_commit("assumed", |run| {
            run.step(1, json!({ "term": 2, "role": role, "votedFor": 1 }), json!({}));
            run.restart(1, json!({ "term": 1, "votedFor": 0 }), &[1]).elect(0, 1, 2);
        })
    };
    assert_eq!(undone("candidate"), "");
    assert_eq!(undone("leader"), "E4 E6");
}

#[test]
fn a_commit_index_beyond_the_log_fails_in_every_role() {
    for server in 0..3 {
        let commit = |run: &mut Run| _ = run.step(server, json!({ "commitIndex": 5 }), json!({}));
        assert!(after_commit("assumed", commit).contains("DS8"), "s{server}");
    }
}

#[test]
fn only_the_leader_of_a_term_provides_entries_and_snapshots() {
    let write_later = |is_deposed: bool| {
        after_commit("assumed", |run| {
            let request = run.write(0, 2, &[1]).append(0, 1, (1, 1), &[1]);
            if is_deposed {
                run.stand(1, 2, 2);
            }
            run.receive(1, request, json!({})).write(1, 2, &[1]);
        })
    };
    assert_eq!(write_later(false), "");
    assert_eq!(write_later(true), "L11");
    assert_eq!(after_commit("assumed", |run| _ = run.write(1, 2, &[1])), "L11");

    let snapshot = json!({ "type": "InstallSnapshot", "to": 2, "lastIncludedIndex": 1 });
    assert_eq!(after_commit("assumed", |run| _ = run.idle(1).send(snapshot)), "E6");
}

#[test]
fn a_follower_may_append_a_queued_request_in_the_step_that_ends_its_term() {
    let append = |role: &'static str, vote: Option<u64>, terms: &'static [u64]| {
        after_commit("assumed", |run| {
            let request = run.write(0, 2, &[1]).append(0, 1, (1, 1), &[1]);
            run.receive(1, request, json!({}));
            let state = json!({ "term": 2, "role": role, "votedFor": vote,
                "lastIndex": 1 + terms.len(), "lastTerm": terms.last() });
            run.step(1, state, json!({ "writes": [{ "from": 2, "entries": entries(2, terms) }] }));
        })
    };
    for (role, vote) in [("candidate", Some(1)), ("follower", None)] {
        assert_eq!(append(role, vote, &[1]), "", "{role}");
        assert_eq!(append(role, vote, &[1, 1]), "L11", "{role}");
        assert_eq!(append(role, vote, &[2]), "L11", "{role}");
    }
}

#[test]
fn a_queued_request_may_replace_entries_in_the_step_that_ends_its_term() {
    let replace = |sent: &'static [u64]| {
        after_commit("assumed", |run| {
            run.write(0, 2, &[1]).elect(1, 2, 2).write(1, 2, &[2]);
            let request = run.append(1, 0, (1, 1), sent);
            run.receive(0, request, json!({ "term": 2, "role": "follower", "votedFor": null }));
            let state = json!({ "term": 3, "role": "candidate", "votedFor": 0, "lastTerm": 2 });
            run.step(0, state, json!({ "writes": [{ "from": 2, "entries": entries(2, &[2]) }] }));
        })
    };
    assert_eq!(replace(&[2]), "");
    assert_eq!(replace(&[]), "L11");
}

/// Server 0 writes entries with these `terms` in the step in which a request deposes it.
fn write_when_deposed(sent: &[u64], terms: &[u64]) -> Run {
    let mut run = Run::with_commit("assumed");
    let request = run.elect(1, 2, 2).write(1, 2, &[2]).append(1, 0, (1, 1), sent);
    let state = json!({ "term": 2, "role": "follower", "votedFor": null,
        "lastIndex": 1 + terms.len(), "lastTerm": terms.last() });
    run.receive(0, request, state)
        .and("writes", json!([{ "from": 2, "entries": entries(2, terms) }]));
    run
}

#[test]
fn a_deposed_leader_may_write_only_its_own_entries_and_those_of_the_request() {
    assert_eq!(write_when_deposed(&[], &[1]).objections(), "");
    assert_eq!(write_when_deposed(&[], &[1, 1]).objections(), "");
    assert_eq!(write_when_deposed(&[2], &[2]).objections(), "");
    assert_eq!(write_when_deposed(&[], &[2]).objections(), "L11");
    // An entry of its own term at the end does not excuse the ones before it.
    assert_eq!(write_when_deposed(&[], &[2, 1]).objections(), "L11");
    assert_eq!(write_when_deposed(&[2], &[2, 1]).objections(), "L11");
}

#[test]
fn the_report_names_the_first_entry_that_no_leader_sent() {
    let assert_names = |sent: &[u64], terms: &[u64], entry: &str| {
        let out = check(&write_when_deposed(sent, terms).text(), &[]).out;
        assert!(out.contains(&format!("s0 appended {entry},")), "{out}");
    };
    assert_names(&[], &[2, 1], "entry 2 of term 2");
    assert_names(&[], &[1, 2, 2], "entry 3 of term 2");
    assert_names(&[2], &[2, 2, 2], "entry 3 of term 2");
}

#[test]
fn a_decreasing_commit_index_does_not_make_a_change_early() {
    for (term, role) in [(1, "leader"), (2, "follower")] {
        let objections = after_commit("assumed", |run| {
            let change = json!({ "term": 1, "config": { "voters": [0, 1] } });
            let state = json!({ "term": term, "role": role, "commitIndex": 0, "lastIndex": 2 });
            run.step(0, state, json!({ "writes": [{ "from": 2, "entries": [change] }] }));
        });
        assert!(objections.contains("L8") && !objections.contains("M2"), "{role}: {objections}");
    }
}

#[test]
fn a_log_may_keep_the_last_entry_of_a_snapshot() {
    let install = |server: usize, follower: usize, terms: &'static [u64]| {
        after_commit("assumed", |run| {
            run.step(2, json!({ "term": 1 }), json!({})).replicate(0, 2, (0, 0), &[1]);
            run.elect(1, follower, 2).write(1, 2, &[2]).replicate(1, follower, (1, 1), &[2]);
            let snapshot = json!({ "index": 2, "term": 2 });
            run.step(1, json!({ "commitIndex": 2 }), json!({ "snapshot": snapshot }));
            let request = run
                .send(json!({ "type": "InstallSnapshot", "to": server, "lastIncludedIndex": 2 }));
            let state = json!({ "term": 2, "role": "follower", "votedFor": null, "commitIndex": 2,
                "lastIndex": 1 + terms.len(), "lastTerm": 2 });
            run.receive(server, request, state).and("snapshot", snapshot);
            run.and("writes", json!([{ "from": 2, "entries": entries(2, terms) }]));
        })
    };
    // Server 0 is the leader until the snapshot arrives.
    for (server, follower) in [(2, 0), (0, 2)] {
        assert_eq!(install(server, follower, &[2]), "", "s{server}");
        assert_eq!(install(server, follower, &[2, 2]), "L11", "s{server}");
    }
}

#[test]
fn replies_that_promise_nothing_new_only_warn() {
    let early_heartbeat_reply = after_commit("real", |run| {
        let heartbeat = run.append(0, 2, (0, 0), &[]);
        run.receive(2, heartbeat, json!({ "term": 1 })).reply(heartbeat, true);
    });
    assert_eq!(early_heartbeat_reply, "(D1)");

    let unstored_snapshot = after_commit("assumed", |run| {
        let request =
            run.idle(0).send(json!({ "type": "InstallSnapshot", "to": 2, "lastIncludedIndex": 1 }));
        run.receive(2, request, json!({ "term": 1 })).reply(request, true);
    });
    assert_eq!(unstored_snapshot, "(L2)");
}

#[test]
fn a_server_may_store_the_leader_of_its_term_in_place_of_its_vote() {
    let store = |vote: usize| {
        after_commit("real", |run| {
            run.stand(2, 1, 1);
            let heartbeat = run.append(0, 2, (0, 0), &[]);
            run.receive(2, heartbeat, json!({ "role": "follower", "votedFor": vote })).sync(2);
        })
    };
    assert_eq!(store(0), "(E3)");
    assert_eq!(store(1), "E3");
}

#[test]
fn joint_configurations_may_follow_each_other_if_they_share_a_set_of_voters() {
    let change = |outgoing: &[usize]| {
        after_commit("assumed", |run| {
            run.propose(json!({ "voters": [0, 1], "outgoing": [0, 1, 2] })).catch_up(1).commit(2);
            run.propose(json!({ "voters": [0], "outgoing": outgoing }));
        })
    };
    assert_eq!(change(&[0, 1]), "");
    assert_eq!(change(&[1]), "M1");
}

#[test]
fn the_only_voter_may_ask_learners_in_the_step_in_which_it_wins() {
    let mut run = Run::start("assumed");
    for start in &mut run.lines {
        start["voters"] = json!([0]);
    }
    let state = json!({ "term": 1, "role": "leader", "votedFor": 0 });
    let request = run.step(0, state, json!({})).send(json!({ "type": "RequestVote", "to": 1 }));
    run.receive(1, request, json!({ "term": 1, "votedFor": 0 })).reply(request, true);
    assert_eq!(run.objections(), "");
}

#[test]
fn each_timeout_may_ask_other_servers_for_pre_votes() {
    let mut run = Run::start("assumed");
    for voter in [1, 2, 1] {
        run.step(0, json!({ "role": "preCandidate" }), json!({ "timeout": true }));
        run.send(json!({ "type": "PreVote", "to": voter, "term": 1 }));
    }
    assert_eq!(run.objections(), "");
}
