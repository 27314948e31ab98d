//! The result of a check, and the linearizability check that applies to every history.

use crate::missed_writes::missed_writes;
use std::collections::{BTreeMap, BTreeSet};
use tracecheck::linear::{Budget, History, Verdict, check};
use tracecheck::schema::{KvCall, KvOutcome};

/// Width of an operation table.
const WIDTH: usize = 100;

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The check passed.
    Passed {
        /// What was checked.
        message: String,
    },
    /// The check failed.
    Failed {
        /// What happened.
        message: String,
        /// The events that prove it.
        proof: String,
    },
    /// Something took longer than allowed. On a busy machine, this can happen even to correct
    /// servers.
    TimedOut {
        /// What took too long.
        message: String,
    },
    /// The check was inconclusive.
    Inconclusive {
        /// The reason.
        message: String,
    },
}

impl Finding {
    pub(crate) fn passed(message: impl Into<String>) -> Finding {
        Finding::Passed { message: message.into() }
    }

    pub(crate) fn failed(message: impl Into<String>, proof: impl Into<String>) -> Finding {
        Finding::Failed { message: message.into(), proof: proof.into() }
    }

    pub(crate) fn inconclusive(message: impl Into<String>) -> Finding {
        Finding::Inconclusive { message: message.into() }
    }
}

/// Checks that the history observed by a cluster's clients is linearizable, including the final
/// read of every key if available.
pub(crate) fn check_linearizable(
    observed: &History,
    final_data: Option<&BTreeMap<String, String>>,
    qualifier: &str,
) -> Vec<Finding> {
    let mut history = observed.clone();
    if let Some(final_data) = final_data {
        append_final_reads(&mut history, final_data);
    }
    // Only a final read shows that a write that no client has read still exists.
    let (conclusion, suffix) = match final_data {
        Some(_) => ("no acknowledged write was lost: ", ", including the final read of every key"),
        None => ("", ""),
    };
    match check(&history, Budget::default()) {
        _ if !history.has_success() => {
            vec![Finding::inconclusive("no operation succeeded, so nothing was tested")]
        }
        Verdict::Linearizable { operations, keys, .. } => vec![Finding::passed(format!(
            "{conclusion}the history of all clients{qualifier} is linearizable{suffix} \
             ({operations} operations on {keys} keys)"
        ))],
        Verdict::Violation(explanation) => {
            let missed_writes_finding = missed_writes(&history).map(|(count, first)| {
                Finding::failed(format!("{count} reads missed acknowledged writes: {first}"), "")
            });
            let message = format!("not linearizable: {}", explanation.sentence);
            let proof = explanation.picture(WIDTH) + "\n" + &explanation.nearest(WIDTH);
            missed_writes_finding.into_iter().chain([Finding::failed(message, proof)]).collect()
        }
        Verdict::Unknown(explanation) => vec![Finding::inconclusive(format!(
            "cannot determine whether the history is linearizable: {explanation}"
        ))],
    }
}

/// Appends a final read of every key, issued after all other operations.
pub(crate) fn append_final_reads(history: &mut History, state: &BTreeMap<String, String>) {
    let operations = (0..history.len()).filter_map(|index| history.get(index));
    let keys: BTreeSet<String> =
        operations.map(|operation| operation.call.key().to_owned()).collect();
    for (number, key) in (0..).zip(keys) {
        let value = state.get(&key).cloned().unwrap_or_default();
        let read = history.invoke(u64::MAX, number, &KvCall::Get { key }, 0);
        let read =
            read.and_then(|()| history.complete(u64::MAX, number, &KvOutcome::Value { value }, 0));
        read.expect("this client number is unique");
    }
}
