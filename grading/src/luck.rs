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
        findings.iter().find(|finding| finding.scenario == scenario.name && costs_points(finding))
    };
    let mut scenarios: Vec<(&Binary, &Listed)> = suites
        .iter()
        .flat_map(|suite| suite.scenarios.iter().map(|scenario| (&suite.binary, scenario)))
        .collect();
    let mut seedless = scenarios.iter().filter(|(_, scenario)| !scenario.seeded);
    if let Some((_, scenario)) = seedless.find(|(_, scenario)| finding_in(scenario).is_some()) {
        return Ok(Luck::Seedless(scenario.name.clone()));
    }

    // The first set may have stopped early, so the scenarios that it passed or skipped must have
    // their turn before a set counts as missed.
    scenarios.retain(|(_, scenario)| scenario.seeded || attempt::is_slow(scenario));
    scenarios.sort_by_key(|(_, scenario)| {
        (finding_in(scenario).map_or(u64::MAX, |finding| finding.seeds), scenario.seeded)
    });

    for first in (1..sets).map(|set| set * seeds) {
        let Some(index) = first_failure(&scenarios, first..first + seeds, limits)? else {
            let loses_data = findings.iter().any(|finding| {
                matches!(&finding.observation, Observation::Failed(cause) if cause.loses_data)
            });
            return Ok(Luck::Missed { first, last: first + seeds - 1, loses_data });
        };
        if !scenarios[index].1.seeded {
            return Ok(Luck::Seedless(scenarios[index].1.name.clone()));
        }
        let catcher = scenarios.remove(index);
        // A scenario without seeds that has passed would pass again.
        let tried: Vec<_> = scenarios.drain(..index).filter(|(_, other)| other.seeded).collect();
        scenarios.splice(..0, [catcher].into_iter().chain(tried));
    }
    Ok(Luck::EverySet { sets, seeds })
}

/// Returns the index of the first scenario that costs points with these seeds.
fn first_failure(
    scenarios: &[(&Binary, &Listed)],
    seeds: std::ops::Range<u64>,
    limits: Limits,
) -> Result<Option<usize>, CliError> {
    for (index, (binary, scenario)) in scenarios.iter().enumerate() {
        let (finding, _) = attempt::run_one(binary, scenario, seeds.clone(), limits.per_run)?;
        if finding.as_ref().is_some_and(costs_points) {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Every test in which the judge finds a bug costs points.
fn costs_points(finding: &Finding) -> bool {
    finding.kills() && matches!(finding.observation, Observation::Failed(_))
}

/// Returns a sentence that counts the outcomes, or `None` if there are none.
pub(crate) fn totals<'a>(outcomes: impl Iterator<Item = &'a Luck>) -> Option<String> {
    let (mut seedless, mut missed, mut sizes) = (0, 0, Vec::new());
    for outcome in outcomes {
        match outcome {
            Luck::Seedless(_) => seedless += 1,
            Luck::EverySet { sets, seeds } => sizes.push((*sets, *seeds)),
            Luck::Missed { .. } => missed += 1,
        }
    }
    let total = seedless + missed + sizes.len();
    let mut text = format!("Of {total} caught bugs, a test without seeds catches {seedless}");
    sizes.sort_unstable();
    for same in sizes.chunk_by(|left, right| left == right) {
        let (sets, seeds) = same[0];
        let _ =
            write!(text, ", each of {sets} disjoint sets of {seeds} seeds catches {}", same.len());
    }
    (total > 0).then(|| format!("{text}, and luck decides for {missed}."))
}
