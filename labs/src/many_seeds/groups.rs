//! Groups failing runs by their cause, across scenarios, because one bug often makes many scenarios
//! fail.

use super::totals::Failures;
use scenario::line::ShrunkLine;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Runs that failed for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The cause, as in [`scenario::line::RunLine::key`].
    pub cause: String,
    /// Whether these runs could not be judged because the program crashed or the kit failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_judged: bool,
    /// The number of runs.
    pub runs: u64,
    /// The failing seeds for each scenario, in ascending order.
    pub seeds: BTreeMap<String, Vec<u64>>,
    /// The scenario of the representative run: the one with the fewest events.
    pub test: String,
    /// The seed of the representative run.
    pub seed: u64,
    /// The number of events in the representative run, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<u64>,
    /// What happened in one of the runs, in one sentence.
    pub sentence: String,
    /// The result of shrinking the representative run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrunk: Option<ShrunkLine>,
    /// The path to the shrunk-run file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Why the run could not be shrunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_shrunk: Option<String>,
}

impl Group {
    /// Returns the command that replays the representative run.
    pub fn replay(&self) -> String {
        format!("cargo labs replay {} {}{}", self.test, self.seed, scenario::external::option())
    }
}

/// Groups the failing runs by cause. Larger groups come first, and runs that could not be judged
/// last.
pub fn group_by_cause(all_failures: impl IntoIterator<Item = Failures>) -> Vec<Group> {
    let mut by_cause: BTreeMap<(bool, String), Vec<Failures>> = BTreeMap::new();
    for failures in all_failures {
        by_cause.entry((failures.not_judged, failures.cause.clone())).or_default().push(failures);
    }
    let mut groups: Vec<Group> = by_cause
        .into_iter()
        .filter_map(|((not_judged, cause), members)| group(cause, not_judged, &members))
        .collect();
    groups.sort_by_key(|group| (group.not_judged, Reverse(group.runs)));
    groups
}

/// Builds a group from all failures with the same cause.
fn group(cause: String, not_judged: bool, members: &[Failures]) -> Option<Group> {
    // A run with an unknown event count is chosen as the representative only as a last resort.
    let representative =
        members.iter().min_by_key(|member| (member.smallest.is_none(), member.smallest))?;
    let seed = match representative.smallest {
        Some(smallest) => smallest.seed,
        None => *representative.seeds.first()?,
    };
    Some(Group {
        cause,
        not_judged,
        runs: members.iter().map(|member| member.seeds.len() as u64).sum(),
        test: representative.scenario.clone(),
        seed,
        events: representative.smallest.map(|smallest| smallest.events),
        sentence: representative.sentence.clone(),
        seeds: members
            .iter()
            .map(|member| (member.scenario.clone(), member.seeds.clone()))
            .collect(),
        shrunk: None,
        file: None,
        not_shrunk: None,
    })
}
