//! Trace files: their location, content and hash.
//!
//! Unless a rule was violated, the trace file of a failed run also records why it failed, so that
//! readers see the report's summary first. Rejected: storing the reason in a separate file, because
//! trace files are shared on their own.

use crate::judge::Failure;
use crate::line::CauseKind;
use crate::scenario::Run;
use labrpc::JsonLines;
use std::fs::File;
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use tracecheck_schema::{Event, Failed, Node, Record, Stamp};
use xxhash_rust::xxh3::xxh3_128;

/// Returns the hash of a run's trace. Identical runs have identical hashes.
pub(crate) fn hash(run: &Run) -> u128 {
    let mut bytes = Vec::with_capacity(256 * (run.records.len() + 1));
    tracecheck_schema::write_header(&run.header, &mut bytes);
    for record in &run.records {
        tracecheck_schema::write_record(record, &mut bytes);
    }
    xxh3_128(&bytes)
}

/// Returns the directory for traces of failing runs: `RAFTLAB_TRACE_DIR`, or `raftlab` in cargo's
/// target directory.
pub(crate) fn directory() -> PathBuf {
    if let Some(directory) = std::env::var_os("RAFTLAB_TRACE_DIR").filter(|value| !value.is_empty())
    {
        return PathBuf::from(directory);
    }
    static DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| {
        // A test program also runs where there is no Cargo, for example on a grader's platform.
        let root = raftlab_cargo::workspace_root();
        raftlab_cargo::target_dir(root).unwrap_or_else(|_| root.join("target")).join("raftlab")
    });
    DIRECTORY.clone()
}

/// Returns the path as students would type it: relative to the workspace root if it is in the
/// workspace's target directory.
pub(crate) fn display(path: &Path) -> String {
    let workspace = path
        .ancestors()
        .find(|path| path.file_name().is_some_and(|name| name == "target"))
        .and_then(Path::parent);
    let relative_path = workspace
        .filter(|root| root.join("Cargo.toml").is_file())
        .and_then(|root| path.strip_prefix(root).ok());
    relative_path.unwrap_or(path).display().to_string()
}

/// Writes the run's trace as JSON lines, through the same layer as real servers. Creates the
/// directory if necessary.
pub(crate) fn write(path: &Path, run: &Run, failure: Option<&Failure>) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
    }
    let lines = JsonLines::new(BufWriter::new(File::create(path)?), &run.header)?;
    let (kept_count, ending) = match failure.and_then(failure_reason) {
        Some(reason) => closing_records(&run.records, reason),
        None => (run.records.len(), Vec::new()),
    };
    lines.listen(|| {
        for record in run.records[..kept_count].iter().chain(&ending) {
            labrpc::emit(record);
        }
    });
    lines.finish()
}

/// Returns why the run failed, or `None` if judging the trace finds that again, as it does for the
/// kit's own rules.
fn failure_reason(failure: &Failure) -> Option<Failed> {
    let message = failure.message();
    let rest = failure.lines.get(1..)?;
    let witnesses = failure.witnesses().unwrap_or_default();
    let (sentence, expected) = match failure.kind {
        CauseKind::Rule if failure.rule.and_then(tracecheck::rule).is_some() => return None,
        // The location of a panic is more useful than the second sentence.
        CauseKind::Panic => match failure.location() {
            Some(location) => (format!("{message} ({location})"), None),
            None => (message.to_owned(), None),
        },
        _ => (message.to_owned(), rest.first().map(|(_, text)| text.clone())),
    };
    let witnesses = witnesses.iter().map(|witness| (witness.at, witness.note.clone())).collect();
    Some(Failed { sentence, expected, witnesses })
}

/// Returns how many records of a failed trace to keep, and the records to append to them: one with
/// the reason for the failure, and a `RunEnd` that replaces the original one.
fn closing_records(records: &[Record], reason: Failed) -> (usize, Vec<Record>) {
    let is_end = |record: &Record| matches!(record.event, Event::RunEnd { .. });
    let kept_count = records.len() - usize::from(records.last().is_some_and(is_end));
    let last = records[..kept_count].iter().rev().find(|record| record.at.node == Node::Run);
    let seq = last.map_or(0, |record| record.at.seq);
    let t_ns = records.last().map_or(0, |record| record.t_ns);
    let record = |seq, event| {
        let at = Stamp { node: Node::Run, inc: 1, seq };
        Record { at, t_ns, event, state: None, cause: None, clock: None }
    };
    let failed = record(seq + 1, Event::RunFailed { why: Box::new(reason) });
    let end = record(seq + 2, Event::RunEnd { records: kept_count as u64 + 1, completed: false });
    (kept_count, vec![failed, end])
}
