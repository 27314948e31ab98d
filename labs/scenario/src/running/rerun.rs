//! Runs a scenario again with the same seed and compares the traces.
//!
//! Failing runs are always repeated, passing runs only for the first seed. Rejected: repeating
//! every run, which doubles the time; repeating only failures, which misses code that passes but is
//! not reproducible.

use crate::reporting::inspection::Inspection;
use crate::running::guard::GuardError;
use crate::running::output;
use crate::running::run::run_inspected;
use crate::scenario::{Run, Scenario};
use crate::text::seconds;
use tracecheck::answers::{Difference, first_difference};
use tracecheck_schema::Record;

/// Why the same seed can produce a different run, even though it controls clocks, randomness and
/// hash order.
pub(crate) const NONDETERMINISM_CAUSES: &str = "Some state outlives a run or is not controlled by \
    the seed. Look for a static or a lazily initialized global, an address used as a number, a \
    file, an environment variable, or futures::select! instead of tokio::select!. Keep each \
    server's state inside the server.";

/// Like [`NONDETERMINISM_CAUSES`], for a core that is written in another language.
pub(crate) const EXTERNAL_CAUSES: &str = "A server's answers should depend only on the lines about \
    it. Look for memory that servers share or that outlives a run, a clock, random numbers, or a \
    loop whose order depends on hashes or addresses. `--apart` replays each server alone.";

/// Reruns the scenario. Returns a description of the first difference between the traces, if any.
/// An error means that the machine or the kit failed, which says nothing about the code.
pub(crate) fn find_difference(
    scenario: &Scenario,
    seed: u64,
    first: &Run,
    inspection: Option<&Inspection>,
) -> Result<Option<String>, GuardError> {
    output::set_repeating(true);
    let second = run_inspected(scenario, seed, inspection);
    output::set_repeating(false);
    match second {
        Ok(second) => Ok(compare(first, &second)),
        Err(GuardError::Stuck(stuck)) => {
            Ok(Some(format!("The second run with this seed did not finish: {}", stuck.message())))
        }
        Err(error) => Err(error),
    }
}

fn compare(first: &Run, second: &Run) -> Option<String> {
    if first.header != second.header {
        return Some("The headers of the two traces differ.".to_owned());
    }
    // Identical records produce identical files, and comparing records is much faster than writing
    // both files.
    if first.records == second.records {
        return None;
    }
    let Difference { common, positions, .. } = first_difference(&first.records, &second.records)?;
    Some(format!(
        "The first {common} records are the same. Then the first run has {}, and the second has {}.",
        describe(positions[0].map(|position| &first.records[position])),
        describe(positions[1].map(|position| &second.records[position]))
    ))
}

fn describe(record: Option<&Record>) -> String {
    record.map_or("no further records".to_owned(), |record| {
        format!("{} at {}: \"{}\"", record.at, seconds(record.t_ns), tracecheck::phrase(record))
    })
}
