//! `cargo kit mutants --seed-sets`: checks that a mutant costs points in its own part, whatever the
//! seeds.
//!
//! A mutant that a scenario without seeds catches needs no further run. Otherwise each set of seeds
//! runs until its first failure, starting with the scenario that caught the mutant last.
//!
//! Choice: all mutants are checked. Reason: a run cannot tell whether a bug breaks safety, because
//! a stale read may only miss an expectation. Rejected: a mark in each mutant's file.

use crate::attempt::{self, Limits};
use crate::json_lines::{Finding, Luck, Observation};
use labs::error::CliError;
use labs::run::Suite;
use labs::targets::Binary;
use scenario::line::Listed;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Checks a mutant with `sets` sets of `seeds` seeds. `findings` are those of the first set.
///
/// # Errors
/// Returns an error if a test program cannot be started.
pub fn check(
    suites: &[Suite],
    findings: &[Finding],
    sets: u64,
    seeds: u64,
    limits: Limits,
) -> Result<Luck, CliError> {
    let finding_in = |scenario: &Listed| {
        findings.iter().find(|finding| finding.scenario == scenario.name && finding.costs_points())
    };
    let mut scenarios = attempt::all_scenarios(suites);
    for (_, scenario) in &scenarios {
        if !scenario.seeded && finding_in(scenario).is_some() {
            return Ok(Luck::Seedless(scenario.name.clone()));
        }
    }

    // Try first the scenarios that needed the fewest seeds. Keep the other seeded ones and the slow
    // ones too, because the first set may have stopped before they ran in full.
    scenarios.retain(|(_, scenario)| scenario.seeded || attempt::is_slow(scenario));
    scenarios.sort_by_key(|(_, scenario)| {
        (finding_in(scenario).map_or(u64::MAX, |finding| finding.seeds), scenario.seeded)
    });

    for set in 1..sets {
        let set_seeds = set * seeds..(set + 1) * seeds;
        let Some(index) = first_failure(&scenarios, set_seeds.clone(), limits)? else {
            let loses_data = findings.iter().any(shows_data_loss);
            return Ok(Luck::Missed {
                first: set_seeds.start,
                last: set_seeds.end - 1,
                loses_data,
            });
        };
        let (binary, catcher) = scenarios.remove(index);
        if !catcher.seeded {
            return Ok(Luck::Seedless(catcher.name.clone()));
        }

        // Move the scenario that caught the mutant to the front. Of those that passed before it,
        // drop the ones without seeds, which would pass again.
        let untried = scenarios.split_off(index);
        scenarios.retain(|(_, scenario)| scenario.seeded);
        scenarios.insert(0, (binary, catcher));
        scenarios.extend(untried);
    }
    Ok(Luck::EverySet { sets, seeds })
}

fn shows_data_loss(finding: &Finding) -> bool {
    matches!(&finding.observation, Observation::Failed(cause) if cause.loses_data)
}

/// Returns the index of the first scenario that costs points with these seeds.
fn first_failure(
    scenarios: &[(&Binary, &Listed)],
    seeds: std::ops::Range<u64>,
    limits: Limits,
) -> Result<Option<usize>, CliError> {
    for (index, (binary, scenario)) in scenarios.iter().enumerate() {
        let finding = attempt::run_one(binary, scenario, seeds.clone(), limits.per_run)?.finding;
        if finding.as_ref().is_some_and(Finding::costs_points) {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Returns a sentence that counts the outcomes, or `None` if there are none.
pub(crate) fn totals<'a>(outcomes: impl Iterator<Item = &'a Luck>) -> Option<String> {
    let mut total = 0;
    let mut seedless = 0;
    let mut missed = 0;
    let mut by_sets_and_seeds: BTreeMap<(u64, u64), usize> = BTreeMap::new();
    for outcome in outcomes {
        total += 1;
        match outcome {
            Luck::Seedless(_) => seedless += 1,
            Luck::EverySet { sets, seeds } => {
                *by_sets_and_seeds.entry((*sets, *seeds)).or_default() += 1
            }
            Luck::Missed { .. } => missed += 1,
        }
    }
    if total == 0 {
        return None;
    }

    let mut text = format!("Of {total} caught bugs, a test without seeds catches {seedless}");
    for ((sets, seeds), count) in by_sets_and_seeds {
        let _ = write!(text, ", each of {sets} disjoint sets of {seeds} seeds catches {count}");
    }
    Some(format!("{text}, and luck decides for {missed}."))
}
