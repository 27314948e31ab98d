//! Checks a run, and reports what passed, what failed, and what was inconclusive.
//!
//! Invariants
//! - A server bug is proven only by events, never by timing.
//! - An inconclusive check does not count as passed.

use crate::fault::{Kind, schedule};
use crate::finding::{Finding, check_linearizable};
use crate::recording::OperationTiming;
use crate::report::{FaultImpact, Report};
use crate::run::{FinalState, InjectedFault, Plan, RunData};
use crate::settle::Mismatch;
use crate::ticker::RECOVERY_TIMEOUT;
use crate::traces;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// If this process went unscheduled for this long, the machine was too busy for reliable timing
/// verdicts.
const MAX_STALL: Duration = Duration::from_secs(2);

/// Checks that all servers hold the same data, and became ready again in time after `event`.
fn check_final_state(final_state: &FinalState, event: &str) -> Vec<Finding> {
    let FinalState { final_reads, recovery_time, longest_stall } = final_state;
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
    findings.push(match recovery_time.filter(|time| *time <= RECOVERY_TIMEOUT) {
        Some(time) => Finding::passed(format!(
            "every server was ready again {:.1} s after {event} (limit: {} s)",
            time.as_secs_f64(),
            RECOVERY_TIMEOUT.as_secs()
        )),
        None if *longest_stall > MAX_STALL => Finding::inconclusive(format!(
            "the cluster had not recovered {} s after {event}, but the machine was too busy for a \
             verdict: this program itself was not scheduled for {:.1} s",
            RECOVERY_TIMEOUT.as_secs(),
            longest_stall.as_secs_f64()
        )),
        None => Finding::TimedOut {
            message: format!(
                "the cluster had not recovered {} s after {event}",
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
    let last_event =
        if disaster.is_some() { "the restart from a survivor" } else { "the last fault" };
    match &final_state {
        Ok(final_state) => findings.extend(check_final_state(final_state, last_event)),
        Err(error) => {
            findings.push(Finding::failed(format!("cannot recover the cluster: {error:#}"), ""))
        }
    }
    findings.extend(check_faults(plan, &injected_faults));
    findings.push(match failures.first() {
        None => Finding::passed("no server stopped unexpectedly"),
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

/// Returns a finding for each fault that the run needs, but that has not happened.
fn check_faults(plan: &Plan, injected_faults: &[InjectedFault]) -> Vec<Finding> {
    if !plan.needs_every_fault && !injected_faults.is_empty() {
        return Vec::new();
    }
    let mut missing: BTreeSet<Kind> = plan.faults.iter().copied().collect();
    missing.retain(|kind| injected_faults.iter().all(|fault| fault.kind != *kind));

    let is_planned = |kind: Kind, time: Duration| {
        schedule(plan.seed, time, plan.servers, &plan.faults).iter().any(|fault| fault.kind == kind)
    };
    let explain = |kind: Kind| {
        if is_planned(kind, plan.time) {
            return "the cluster was not ready for it when it was due. Try another --seed, or fewer \
                    kinds of faults".to_owned();
        }
        // Every schedule begins with one fault of each kind, so some duration has them all.
        let mut seconds = plan.time.as_secs();
        while !plan.faults.iter().all(|kind| is_planned(*kind, Duration::from_secs(seconds))) {
            seconds += 1;
        }
        format!("the run is too short for it. Use --for {seconds}s")
    };
    let to_finding = |kind| {
        Finding::inconclusive(format!("the fault `{kind}` did not happen: {}", explain(kind)))
    };
    missing.into_iter().map(to_finding).collect()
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
    let end_of_run = timings.iter().map(|(_, to, _)| *to).max().unwrap_or(0);

    let mut impact: BTreeMap<String, FaultImpact> = BTreeMap::new();
    for (index, fault) in injected_faults.iter().enumerate() {
        let next = injected_faults.get(index + 1).map_or(Duration::MAX, |next| next.from);
        let [from, to] = [fault.from, fault.to].map(|time| time.as_nanos() as u64);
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

        // So does one that no success has ended.
        let end = end_of_run.max(to);
        let is_unfinished = last_success < until && last_success < end;
        if is_unfinished {
            longest_outage = longest_outage.max(end - last_success);
        }

        let impact = impact.entry(fault.kind.to_string()).or_default();
        impact.times += 1;
        impact.longest_outage_ms = impact.longest_outage_ms.max(longest_outage / 1_000_000);
        impact.is_unfinished |= is_unfinished;
    }
    impact
}

#[cfg(test)]
mod tests;
