//! The verdicts and figures of made-up runs.

use super::*;
use crate::recording::ClientLog;
use crate::run::MemoryUse;
use crate::settle::FinalReads;
use clap::ValueEnum;
use tracecheck::linear::History;
use tracecheck::schema::{KvCall, KvOutcome};

fn plan(faults: &[Kind], seconds: u64) -> Plan {
    Plan {
        seed: 0,
        time: Duration::from_secs(seconds),
        servers: 3,
        clients: 1,
        rate: 1,
        faults: faults.to_vec(),
        needs_every_fault: true,
        hosts: false,
        folder: "nowhere".into(),
        program: "nothing".into(),
        traced: false,
    }
}

/// Returns a run in which a client writes `a` to key `k`, and every server ends up holding
/// `value`.
fn sample_run(value: &str) -> RunData {
    let mut history = History::new();
    let put = KvCall::Put { key: "k".to_owned(), value: "a".to_owned() };
    history
        .invoke(1, 1, &put, 2)
        .and_then(|()| history.complete(1, 1, &KvOutcome::Done {}, 3))
        .expect("a history");
    RunData {
        recorded: ClientLog { history, timings: vec![], unknown: 0 },
        final_state: Ok(FinalState {
            final_reads: FinalReads {
                store: None,
                read_error: None,
                state: Ok((7, BTreeMap::from([("k".to_owned(), value.to_owned())]))),
            },
            recovery_time: Some(Duration::ZERO),
            longest_stall: Duration::ZERO,
        }),
        disaster: None,
        injected_faults: vec![],
        skipped: 0,
        failures: vec![],
        slow_shutdowns: vec![],
        memory: vec![],
        header: traces::header("test", 3, 3),
    }
}

#[test]
fn lost_acknowledged_writes_are_reported() {
    let plan = plan(&[], 10);
    let intact_report = judge(&plan, sample_run("a"));
    assert!(
        intact_report.findings.iter().all(|finding| matches!(finding, Finding::Passed { .. })),
        "{intact_report:?}"
    );
    let lossy_report = judge(&plan, sample_run(""));
    let [Finding::Failed { message: missed_message, .. }, Finding::Failed { message, proof }, ..] =
        &lossy_report.findings[..]
    else {
        panic!("{lossy_report:?}")
    };
    assert!(missed_message.contains("missed acknowledged writes"), "{missed_message}");
    assert!(message.contains("not linearizable") && proof.contains("put"), "{message}\n{proof}");
}

#[test]
fn outages_are_attributed_to_the_active_fault() {
    let seconds = |at: f64| Duration::from_secs_f64(at);
    let fault = |kind, from, to| InjectedFault {
        kind,
        text: String::new(),
        from: seconds(from),
        to: seconds(to),
    };
    let injected_faults = [fault(Kind::Kill, 1.0, 2.0), fault(Kind::Cut, 5.0, 6.0)];
    let success = |at: f64| (0, seconds(at).as_nanos() as u64, true);
    let timings =
        [success(0.5), success(1.2), success(1.9), success(2.1), success(5.1), success(6.9)];
    let impact = measure_impact(&injected_faults, &timings);
    assert_eq!(impact["kill"].longest_outage_ms, 3000);
    assert_eq!(impact["cut"].longest_outage_ms, 1800);
}

/// Returns a run in which every fault of the schedule has happened.
fn complete_run(plan: &Plan) -> RunData {
    let planned = schedule(plan.seed, plan.time, plan.servers, &plan.faults);
    let faults = planned.iter().map(|fault| InjectedFault {
        kind: fault.kind,
        text: String::new(),
        from: Duration::from_millis(fault.at_ms),
        to: Duration::from_millis(fault.ends_ms()),
    });
    RunData { injected_faults: faults.collect(), ..sample_run("a") }
}

#[test]
fn a_run_passes_only_if_each_requested_fault_has_happened() {
    let all_kinds = Kind::value_variants();
    for &kind in all_kinds {
        // The fault is planned, but skipped.
        let mut long_plan = plan(all_kinds, 200);
        assert_eq!(judge(&long_plan, complete_run(&long_plan)).exit_code(), 0);
        let run_without = |plan: &Plan| {
            let mut run = complete_run(plan);
            run.injected_faults.retain(|fault| fault.kind != kind);
            judge(plan, run)
        };
        let report = run_without(&long_plan);
        assert_eq!(report.exit_code(), 3, "{report}");
        assert!(report.to_string().contains(&format!("`{kind}` did not happen")), "{report}");

        // Without `--faults`, the others are enough, but a run without any fault never passes.
        long_plan.needs_every_fault = false;
        assert_eq!(run_without(&long_plan).exit_code(), 0);
        assert_eq!(run_without(&Plan { faults: vec![kind], ..long_plan }).exit_code(), 3);
    }
}

#[test]
fn the_advised_duration_has_room_for_each_requested_fault() {
    let mut short_runs = 0;
    for &kind in Kind::value_variants() {
        for (seed, servers) in (0..7).zip(3..) {
            let mut plan = Plan { seed, servers, ..plan(&[Kind::Cut, kind], 5) };
            let report = judge(&plan, complete_run(&plan));
            if let Some((_, advice)) = report.to_string().split_once("Use --for ") {
                assert_eq!(report.exit_code(), 3, "{report}");
                let time =
                    advice.lines().next().and_then(|time| humantime::parse_duration(time).ok());
                plan.time = time.expect("the advice has a duration");
                short_runs += 1;
            }
            let report = judge(&plan, complete_run(&plan));
            assert_eq!(report.exit_code(), 0, "{report}");
            assert!(report.impact.contains_key(&kind.to_string()), "{report}");
        }
    }
    assert!(short_runs > 0);
}

/// Returns a run with a fault from 2 s to 3 s, and an operation per second for 10 s. The operations
/// after the fault's start succeed only if the cluster `recovers`, and the first of them never does.
fn timed_run(kind: Kind, recovers: bool) -> RunData {
    let mut run = sample_run("a");
    let [from, to] = [2, 3].map(Duration::from_secs);
    run.injected_faults = vec![InjectedFault { kind, text: String::new(), from, to }];
    run.skipped = 2;
    for second in 1..=10 {
        let to = second * 1_000_000_000;
        let succeeded = second <= 2 || (recovers && second > 3);
        run.recorded.timings.push(OperationTiming { from: to - 1, to, succeeded });
    }
    run.recorded.unknown = 1;
    let at_end = recovers.then_some(7 << 20);
    run.memory = vec![MemoryUse { server: "s1".to_owned(), initial: Some(5 << 20), at_end }];

    let end = run.final_state.as_mut().expect("the sample has a final state");
    end.recovery_time = recovers.then_some(Duration::from_secs(1));
    if !recovers {
        end.final_reads.state = Err(Mismatch::Lagging("s1 is silent".to_owned()));
    }
    run
}

#[test]
fn each_figure_is_true_whether_or_not_the_cluster_recovers() {
    // Each part of the report has a row: its text if the cluster recovers, and if it never does.
    macro_rules! rows {
        ($($field:ident: $texts:expr,)*) => {{
            let _is_complete = |Report { $($field: _,)* }: Report| ();
            [$($texts,)*]
        }};
    }
    let rows = rows! {
        faults: ["  1 times", "  1 times"],
        skipped: ["2 faults were skipped", "2 faults were skipped"],
        timings: ["9 operations succeeded", "2 operations succeeded"],
        unknown: ["1 had an unknown outcome, 0 failed", "1 had an unknown outcome, 7 failed"],
        impact: ["at most  2000 ms", "at least  8000 ms"],
        memory: ["s1 7 MB, initially 5 MB", "s1 unknown, initially 5 MB"],
        findings: ["ready again 1.0 s after", "TOO LATE      the cluster had not recovered 30 s"],
    };

    for &kind in Kind::value_variants() {
        let [healthy, hung] =
            [true, false].map(|recovers| judge(&plan(&[kind], 10), timed_run(kind, recovers)));
        assert_eq!((healthy.exit_code(), hung.exit_code()), (0, 1), "{healthy}{hung}");
        let [healthy, hung] = [healthy.to_string(), hung.to_string()];
        for [if_healthy, if_hung] in rows {
            assert!(healthy.contains(if_healthy) && hung.contains(if_hung), "{healthy}{hung}");
        }
        let claim = "no acknowledged write was lost";
        assert!(healthy.contains(claim) && !hung.contains(claim), "{healthy}{hung}");
    }
}

#[test]
fn only_a_measured_stall_excuses_a_late_recovery() {
    for (recovery_seconds, stall_seconds, code) in
        [(None, 0, 1), (Some(31), 0, 1), (None, 3, 3), (Some(31), 3, 3), (Some(29), 3, 0)]
    {
        let mut run = timed_run(Kind::Kill, true);
        let end = run.final_state.as_mut().expect("the sample has a final state");
        end.recovery_time = recovery_seconds.map(Duration::from_secs);
        end.longest_stall = Duration::from_secs(stall_seconds);
        let report = judge(&plan(&[Kind::Kill], 10), run);
        assert_eq!(report.exit_code(), code, "{report}");
    }
}
