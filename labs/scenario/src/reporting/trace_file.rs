//! Trace files: their location, content and hash.
//!
//! Unless one of the kit's rules was violated, the trace file of a failed run also records why it
//! failed, so that readers see the report's summary first. Rejected: storing the reason in a
//! separate file, because trace files are shared on their own.

use crate::line::CauseKind;
use crate::reporting::judge::Failure;
use crate::scenario::Run;
use labrpc::JsonLines;
use std::fs::File;
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use tracecheck_schema::{Event, Failed, Node, Record, Stamp};
use xxhash_rust::xxh3::xxh3_128;

/// The space to reserve for each line of a trace.
const ESTIMATED_LINE_BYTES: usize = 256;

/// Returns the hash of a run's trace. Identical runs have identical hashes.
pub(crate) fn hash(run: &Run) -> u128 {
    let mut bytes = Vec::with_capacity(ESTIMATED_LINE_BYTES * (run.records.len() + 1));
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
    let relative_path = path.strip_prefix(raftlab_cargo::workspace_root()).ok();
    let relative_path = relative_path.filter(|relative| relative.starts_with("target"));
    relative_path.unwrap_or(path).display().to_string()
}

/// Writes the run's trace as JSON lines, through the same layer as real servers. Creates the
/// directory if necessary.
pub(crate) fn write(path: &Path, run: &Run, failure: Option<&Failure>) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
    }
    let writer = JsonLines::new(BufWriter::new(File::create(path)?), &run.header)?;

    // Copy the records. If the reason for a failure is added, it replaces the original `RunEnd`.
    let (copied, appended) = match failure.and_then(failure_reason) {
        Some(reason) => (without_run_end(&run.records), closing_records(&run.records, reason)),
        None => (&run.records[..], Vec::new()),
    };
    writer.listen(|| {
        for record in copied.iter().chain(&appended) {
            labrpc::emit(record);
        }
    });
    writer.finish()
}

/// Returns why the run failed. Returns `None` if one of the kit's own rules was violated, because
/// judging the trace finds that violation again.
fn failure_reason(failure: &Failure) -> Option<Failed> {
    let is_kit_rule = failure.rule.and_then(tracecheck::rule).is_some();
    if failure.kind == CauseKind::Rule && is_kit_rule {
        return None;
    }

    // A panic has a location instead of an expectation.
    let mut sentence = failure.message().to_owned();
    let mut expected = None;
    if failure.kind != CauseKind::Panic {
        // The report of a protocol error has quotes before its `should` row.
        expected = failure.row("should").or(failure.explanation()).map(str::to_owned);
    } else if let Some(location) = failure.location() {
        sentence.push_str(&format!(" ({location})"));
    }

    let witnesses = failure.witnesses().unwrap_or_default();
    let witnesses = witnesses.iter().map(|witness| (witness.at, witness.note.clone())).collect();
    Some(Failed { sentence, expected, witnesses })
}

/// Returns the records without their final `RunEnd`, if they have one.
fn without_run_end(records: &[Record]) -> &[Record] {
    match records {
        [earlier @ .., Record { event: Event::RunEnd { .. }, .. }] => earlier,
        _ => records,
    }
}

/// Returns the records that end a failed trace: the reason for the failure, and a new `RunEnd`.
fn closing_records(records: &[Record], reason: Failed) -> Vec<Record> {
    // Both have the time of the last record, and continue the numbering of the run's own records.
    let t_ns = records.last().map_or(0, |record| record.t_ns);
    let copied = without_run_end(records);
    let last_of_run = copied.iter().rfind(|record| record.at.node == Node::Run);
    let last_seq = last_of_run.map_or(0, |record| record.at.seq);

    // `RunEnd` counts the records before it, which include `RunFailed`.
    let failed = Event::RunFailed { why: Box::new(reason) };
    let end = Event::RunEnd { records: copied.len() as u64 + 1, completed: false };
    vec![run_record(last_seq + 1, t_ns, failed), run_record(last_seq + 2, t_ns, end)]
}

/// Returns a record about the run as a whole, as opposed to one of its servers or clients.
fn run_record(seq: u64, t_ns: u64, event: Event) -> Record {
    let at = Stamp { node: Node::Run, inc: 1, seq };
    Record { at, t_ns, event, state: None, cause: None, clock: None }
}
