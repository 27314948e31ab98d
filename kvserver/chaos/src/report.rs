//! The results of a run, as text and as an exit code.

use crate::finding::Finding;
use crate::run::{InjectedFault, MemoryUse};
use std::collections::BTreeMap;
use std::fmt;

/// The impact of one kind of fault on the clients.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FaultImpact {
    /// How many faults of this kind happened.
    pub times: usize,
    /// The longest time without a successful operation, in milliseconds.
    pub longest_outage_ms: u64,
    /// Whether an outage lasted until the end of the run.
    pub is_unfinished: bool,
}

/// The results of a run.
#[derive(Debug)]
pub struct Report {
    /// The faults that happened.
    pub faults: Vec<InjectedFault>,
    /// Number of planned faults that did not happen.
    pub skipped: usize,
    /// The start and end of each operation, in nanoseconds since the clients started, and whether
    /// it succeeded.
    pub timings: Vec<(u64, u64, bool)>,
    /// Number of operations with an unknown outcome.
    pub unknown: usize,
    /// The impact on the clients, by fault kind.
    pub impact: BTreeMap<String, FaultImpact>,
    /// The memory use in each slot.
    pub memory: Vec<MemoryUse>,
    /// The results of all checks.
    pub findings: Vec<Finding>,
}

impl Report {
    /// Returns 1 if a check failed or timed out, or else 3 if one was inconclusive, or else 0.
    pub fn exit_code(&self) -> u8 {
        let any_finding = |predicate: fn(&Finding) -> bool| self.findings.iter().any(predicate);
        if any_finding(|finding| {
            matches!(finding, Finding::Failed { .. } | Finding::TimedOut { .. })
        }) {
            1
        } else if any_finding(|finding| matches!(finding, Finding::Inconclusive { .. })) {
            3
        } else {
            0
        }
    }

    fn write_figures(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let succeeded = self.timings.iter().filter(|(_, _, succeeded)| *succeeded).count();
        writeln!(
            f,
            "{succeeded} operations succeeded, {} had an unknown outcome, {} failed.",
            self.unknown,
            self.timings.len() - succeeded - self.unknown
        )?;
        for (kind, FaultImpact { times, longest_outage_ms, is_unfinished }) in &self.impact {
            let bound = if *is_unfinished { "at least" } else { "at most" };
            writeln!(
                f,
                "  {kind:<13} {times:>3} times, {bound} {longest_outage_ms:>5} ms without a \
                 successful operation"
            )?;
        }
        if self.skipped > 0 {
            let skipped = self.skipped;
            writeln!(
                f,
                "  {skipped} faults were skipped because the cluster was not ready for them"
            )?;
        }

        let size = |bytes: Option<u64>| {
            bytes.map_or("unknown".to_owned(), |bytes| format!("{} MB", bytes >> 20))
        };
        let memory = self.memory.iter().map(|MemoryUse { server, initial, at_end }| {
            format!("{server} {}, initially {}", size(*at_end), size(*initial))
        });
        writeln!(f, "Memory use at the end: {}.", memory.collect::<Vec<_>>().join("; "))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_figures(f)?;
        writeln!(f)?;
        for finding in &self.findings {
            match finding {
                Finding::Passed { message } => writeln!(f, "ok            {message}")?,
                Finding::Inconclusive { message } => writeln!(f, "INCONCLUSIVE  {message}")?,
                Finding::TimedOut { message } => writeln!(f, "TOO LATE      {message}")?,
                Finding::Failed { message, proof } => {
                    writeln!(f, "FAILED        {message}")?;
                    for line in proof.lines() {
                        writeln!(f, "              {line}")?;
                    }
                }
            }
        }
        Ok(())
    }
}
