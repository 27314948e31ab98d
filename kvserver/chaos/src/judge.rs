//! Checks a run, and reports what passed, what failed, and what was inconclusive.
//!
//! Invariants
//! - A server bug is proven only by events, never by timing.
//! - An inconclusive check does not count as passed.

use crate::fault::Kind;
use crate::finding::{Finding, check_linearizable};
use crate::recording::OperationTiming;
use crate::run::{FinalState, InjectedFault, Plan, RunData};
use crate::settle::Mismatch;
use crate::ticker::RECOVERY_TIMEOUT;
use crate::traces;
use std::collections::BTreeMap;
use std::time::Duration;

/// If this process went unscheduled for this long, the machine was too busy for reliable timing
/// verdicts.
const MAX_STALL: Duration = Duration::from_secs(2);

/// The impact of one kind of fault on the clients.
#[derive(Clone, Debug, PartialEq)]
pub struct FaultImpact {
    /// How many faults of this kind happened.
    pub times: usize,
    /// The longest time without a successful operation, in milliseconds.
    pub longest_outage_ms: u64,
}

/// The results of a run.
#[derive(Debug)]
pub struct Report {
    /// The faults that happened.
    pub faults: Vec<InjectedFault>,
    /// Number of faults that were skipped, because no server was eligible.
    pub skipped: usize,
    /// The start and end of each operation, in nanoseconds since the clients started, and whether
    /// its result is known.
    pub timings: Vec<(u64, u64, bool)>,
    /// Number of operations with an unknown outcome.
    pub unknown: usize,
    /// The impact on the clients, by fault kind.
    pub impact: BTreeMap<String, FaultImpact>,
    /// For each slot: the current server's name, and the memory use in bytes at the start and at
    /// the end.
    pub memory: Vec<(String, u64, u64)>,
    /// The results of all checks.
    pub findings: Vec<Finding>,
}

/// Checks that all servers hold the same data, and became ready again in time.
fn check_final_state(final_state: &FinalState, longest_stall: Duration) -> Vec<Finding> {
    let FinalState { final_reads, recovery_time } = final_state;
    let mut findings = Vec::new();
    if let Some(error) = &final_reads.read_error {
        findings.push(Finding::inconclusive(format!(
            "some keys could not be read at the end: {error}"
        )));
    }
    findings.extend(final_reads.store.clone());
    findings.push(match &final_reads.state {
        Ok((index, state)) => Finding::passed(format!(
            "every server holds the same {} keys as of entry {index}",
            state.len()
        )),
        Err(Mismatch::State(details)) => {
            Finding::failed(format!("the servers' states differ: {details}"), "")
        }
        Err(Mismatch::Lagging(details)) => Finding::inconclusive(format!(
            "the servers did not converge on the same log entry in time: {details}"
        )),
    });
    findings.push(match recovery_time {
        Some(time) => Finding::passed(format!(
            "every server was ready again {:.1} s after the last fault (limit: {} s)",
            time.as_secs_f64(),
            RECOVERY_TIMEOUT.as_secs()
        )),
        None if longest_stall > MAX_STALL => Finding::inconclusive(format!(
            "the cluster had not recovered {} s after the last fault, but the machine was too busy \
             for a verdict: this program itself was not scheduled for {:.1} s",
            RECOVERY_TIMEOUT.as_secs(),
            longest_stall.as_secs_f64()
        )),
        None => Finding::TimedOut {
            message: format!(
                "the cluster had not recovered {} s after the last fault",
                RECOVERY_TIMEOUT.as_secs()
            ),
        },
    });
    findings
}

pub(crate) fn judge(plan: &Plan, data: RunData) -> Report {
    let RunData { recorded, final_state, disaster, injected_faults, failures, .. } = data;
    let state = final_state
        .as_ref()
        .ok()
        .and_then(|final_state| final_state.final_reads.state.as_ref().ok())
        .map(|(_, state)| state);
    let mut findings = match &disaster {
        None => check_linearizable(&recorded.history, state, ""),
        Some(disaster) => disaster.judge(&recorded, state),
    };
    match &final_state {
        Ok(final_state) => findings.extend(check_final_state(final_state, data.longest_stall)),
        Err(error) => {
            findings.push(Finding::failed(format!("cannot recover the cluster: {error:#}"), ""))
        }
    }
    if disaster.is_none() && plan.faults.contains(&Kind::LostMajority) {
        findings.push(Finding::inconclusive(
            "the lost-majority fault was skipped because a server had not yet recovered from an \
             earlier fault",
        ));
    }
    findings.push(match failures.first() {
        None => Finding::passed("no server failed"),
        Some(first) => {
            Finding::failed(format!("a server failed: {first}"), failures[1..].join("\n"))
        }
    });
    findings.extend(data.slow_shutdowns.into_iter().map(|message| Finding::TimedOut { message }));
    if plan.traced {
        findings.extend(check_rules(plan, &data.header, &injected_faults));
    }
    let recovered_log = disaster.as_ref().and_then(|disaster| disaster.log_after.as_ref());
    let logs = [Some(&recorded), recovered_log].into_iter().flatten();
    let unknown = logs.clone().map(|recorded| recorded.unknown).sum();
    let timings: Vec<(u64, u64, bool)> = logs
        .flat_map(|recorded| &recorded.timings)
        .map(|OperationTiming { from, to, succeeded }| (*from, *to, *succeeded))
        .collect();
    let impact = measure_impact(&injected_faults, &timings);
    Report {
        faults: injected_faults,
        skipped: data.skipped,
        timings,
        unknown,
        impact,
        memory: data.memory,
        findings,
    }
}

/// Checks the traces against the rules.
fn check_rules(
    plan: &Plan,
    header: &labrpc::schema::Header,
    injected_faults: &[InjectedFault],
) -> Vec<Finding> {
    let is_damaged = injected_faults.iter().any(|fault| fault.kind == Kind::DamagedSnapshot);
    let results = match traces::judge(&plan.folder, header) {
        Ok(results) => results,
        Err(error) => {
            return vec![Finding::inconclusive(format!("cannot check the traces: {error:#}"))];
        }
    };
    let mut findings: Vec<Finding> = results
        .broken
        .into_iter()
        .map(|(message, proof)| Finding::failed(message, proof))
        .collect();
    // Rule L9 expects a disk to keep its data.
    let inconclusive = results
        .inconclusive
        .into_iter()
        .filter(|reason| !(is_damaged && reason.starts_with("L9:")));
    findings.extend(
        inconclusive.map(|reason| Finding::inconclusive(format!("inconclusive rule {reason}"))),
    );
    if findings.is_empty() {
        let (rules, checks) = results.held;
        findings.push(Finding::passed(format!(
            "the traces satisfy all {rules} rules that this run exercised ({checks} checks in \
             total)"
        )));
    }
    findings
}

/// Returns the longest time without a successful operation during each kind of fault, or shortly
/// after it.
fn measure_impact(
    injected_faults: &[InjectedFault],
    timings: &[(u64, u64, bool)],
) -> BTreeMap<String, FaultImpact> {
    const GRACE_PERIOD: Duration = Duration::from_secs(2);
    let mut successes: Vec<u64> =
        timings.iter().filter(|(_, _, succeeded)| *succeeded).map(|(_, to, _)| *to).collect();
    successes.sort_unstable();
    let mut impact: BTreeMap<String, FaultImpact> = BTreeMap::new();
    for (index, fault) in injected_faults.iter().enumerate() {
        let next = injected_faults.get(index + 1).map_or(Duration::MAX, |next| next.from);
        let from = fault.from.as_nanos() as u64;
        let until = (fault.to + GRACE_PERIOD).min(next.max(fault.to)).as_nanos() as u64;
        let first = successes.partition_point(|at| *at <= from);
        let mut last_success = from;
        let mut longest_outage = 0;
        for at in &successes[first..] {
            longest_outage = longest_outage.max(at - last_success);
            last_success = *at;
            // An outage that started in this period counts in full.
            if last_success >= until {
                break;
            }
        }
        let impact = impact
            .entry(fault.kind.to_string())
            .or_insert(FaultImpact { times: 0, longest_outage_ms: 0 });
        impact.times += 1;
        impact.longest_outage_ms = impact.longest_outage_ms.max(longest_outage / 1_000_000);
    }
    impact
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recording::ClientLog;
    use crate::settle::FinalReads;
    use tracecheck::linear::History;
    use tracecheck::schema::{KvCall, KvOutcome};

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
            }),
            disaster: None,
            injected_faults: vec![],
            skipped: 0,
            failures: vec![],
            slow_shutdowns: vec![],
            longest_stall: Duration::ZERO,
            memory: vec![],
            header: traces::header("test", 3, 3),
        }
    }

    #[test]
    fn lost_acknowledged_writes_are_reported() {
        let plan = Plan {
            seed: 0,
            time: Duration::ZERO,
            servers: 3,
            clients: 1,
            rate: 1,
            faults: vec![],
            hosts: false,
            folder: "nowhere".into(),
            program: "nothing".into(),
            traced: false,
        };
        let intact_report = judge(&plan, sample_run("a"));
        assert!(
            intact_report.findings.iter().all(|finding| matches!(finding, Finding::Passed { .. })),
            "{intact_report:?}"
        );
        let lossy_report = judge(&plan, sample_run(""));
        let [
            Finding::Failed { message: missed_message, .. },
            Finding::Failed { message, proof },
            ..,
        ] = &lossy_report.findings[..]
        else {
            panic!("{lossy_report:?}")
        };
        assert!(missed_message.contains("missed acknowledged writes"), "{missed_message}");
        assert!(
            message.contains("not linearizable") && proof.contains("put"),
            "{message}\n{proof}"
        );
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
}
