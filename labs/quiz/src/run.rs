//! A run of a test, with its trace.

use anyhow::Context;
use labs::error::CliError;
use labs::targets::{Binary, Request, Seeds, Traces};
use scenario::line::{RunLine, RunVerdict};
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;
use tracecheck::schema::{Line, Node, Record, read_line};

/// The file name of the trace in its directory.
const TRACE_FILE: &str = "trace.jsonl";
/// The wall-clock timeout for a run. Runs normally stop at a virtual time that depends only on the
/// seed. The timeout is generous so that the questions are the same on slow machines.
pub(crate) const RUN_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum number of records to read from a changed run after it diverges from the original. No
/// step is longer than this.
const MAX_STEP_RECORDS: usize = 200;

/// A trace, with one record per line.
#[derive(Clone, Debug)]
pub struct Trace {
    text: String,
    /// The result of the run.
    pub line: RunLine,
}

impl Trace {
    /// Runs a test once. Returns `None` if it did not finish in time, or has no verdict.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started.
    pub fn from_test(program: &Binary, test: &str, seed: u64) -> Result<Option<Trace>, CliError> {
        let (dir, program) = with_temp_dir(program)?;
        let file = dir.path().join(TRACE_FILE);
        let traces = Traces::File(file.clone());
        let request =
            Request { names: vec![test.to_owned()], seeds: Seeds::Only(seed), jobs: 1, traces };
        let mut line = None;
        program.run_while(&request, Some(RUN_TIMEOUT), |result| {
            line = result;
            line.is_some()
        })?;
        Ok(line.map(|line| Trace { text: std::fs::read_to_string(file).unwrap_or_default(), line }))
    }

    /// Plays a script once.
    ///
    /// # Errors
    /// Returns an error if the program cannot be started, or the script cannot be played.
    pub fn from_script(program: &Binary, script: &Path) -> Result<Trace, CliError> {
        let (dir, program) = with_temp_dir(program)?;
        let file = dir.path().join(TRACE_FILE);
        let line = program.play(script, Some(&file))?;
        Ok(Trace { text: std::fs::read_to_string(file).unwrap_or_default(), line })
    }

    /// Whether the run passed.
    pub fn passed(&self) -> bool {
        self.line.verdict == RunVerdict::Pass
    }

    /// Returns the time limit for a mutated run, in seconds of virtual time. Most effects of a
    /// change are visible by then, and the limit keeps a server that waits forever from blocking
    /// the quiz.
    pub(crate) fn time_limit(&self) -> String {
        // Twice the length of the original run, plus 20 s.
        (self.line.virtual_ns * 2 / 1_000_000_000 + 20).to_string()
    }

    /// Whether both runs have the same records.
    pub fn is_same_as(&self, other: &Trace) -> bool {
        self.text == other.text
    }

    /// Returns the trace's record lines, without the header.
    fn lines(&self) -> impl Iterator<Item = &str> {
        self.text.lines().skip(1)
    }

    /// Returns all records.
    pub fn records(&self) -> Vec<Record> {
        self.lines().map_while(parse_record).collect()
    }

    /// Returns the position of the first record at which the other run differs, and that run's
    /// records from there on.
    pub fn diverges_from(&self, other: &Trace) -> Option<(usize, Vec<Record>)> {
        let first_difference =
            self.lines().zip(other.lines()).position(|(line, other)| line != other);
        let own_len = self.lines().count();
        let other_len = other.lines().count();
        let index = match first_difference {
            Some(index) => index,
            // One run is a prefix of the other.
            None if own_len != other_len => own_len.min(other_len),
            None => return None,
        };
        let records = other.lines().skip(index).take(MAX_STEP_RECORDS).map_while(parse_record);
        Some((index, records.collect()))
    }
}

/// Gives the program its own temporary directory, which is deleted when the returned `TempDir` is
/// dropped. In the grader's sandbox, a program owns the directory that it writes to, so two
/// programs cannot share one.
///
/// # Errors
/// Returns an error if the directory cannot be created.
pub(crate) fn with_temp_dir(program: &Binary) -> Result<(TempDir, Binary), CliError> {
    let dir =
        TempDir::with_prefix("raftlab-quiz-").context("cannot create a temporary directory")?;
    let program = program.with_results(dir.path());
    Ok((dir, program))
}

fn parse_record(line: &str) -> Option<Record> {
    match read_line(line, false) {
        Ok(Line::Record(record)) => Some(record),
        _ => None,
    }
}

/// Everything that a node does at one point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Step {
    /// The node.
    pub node: Node,
    /// The time, in virtual nanoseconds.
    pub t_ns: u64,
}

impl Step {
    /// Returns the step to which a record belongs.
    pub fn from_record(record: &Record) -> Step {
        Step { node: record.at.node, t_ns: record.t_ns }
    }

    /// Returns the remaining records of this step. `records` must start in the step or after it.
    pub fn remaining_records(self, records: &[Record]) -> impl Iterator<Item = &Record> {
        let same_time_records = records.iter().take_while(move |record| record.t_ns == self.t_ns);
        same_time_records.filter(move |record| record.at.node == self.node)
    }
}
