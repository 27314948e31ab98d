//! Merges the traces from all servers, incarnations and clients into one run, and checks it against
//! the rules.

use anyhow::{Context, Result, anyhow};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use tracecheck::read::Reader;
use tracecheck::schema::{Durability, Event, Header, Node, Record, RunId, SCHEMA, Server, Stamp};
use tracecheck::{Offline, Verdict, explain_violation};

/// The results of checking the rules.
#[derive(Debug, Default)]
pub(crate) struct RuleResults {
    /// How many rules were exercised and held, and how often they were checked in total.
    pub(crate) held: (usize, u64),
    /// The violated rules, each with a one-sentence description and the events that prove the
    /// violation.
    pub(crate) broken: Vec<(String, String)>,
    /// The inconclusive rules, with the reason.
    pub(crate) inconclusive: Vec<String>,
}

/// Returns the header of a cluster's traces. The first `voters` of its `servers` are the initial
/// members.
pub(crate) fn header(cluster: &str, voters: u8, servers: u8) -> Header {
    Header {
        schema: SCHEMA,
        run: RunId { name: cluster.to_owned(), seed: 0 },
        kit: env!("CARGO_PKG_VERSION").to_owned(),
        voters: (1..=voters).map(Server).collect(),
        servers: (1..=servers).map(Server).collect(),
        scripted: Vec::new(),
        durability: Durability::Real,
    }
}

/// Checks the traces in a folder.
///
/// # Errors
/// Returns an error naming the file if a trace cannot be read.
pub(crate) fn judge(folder: &Path, header: &Header) -> Result<RuleResults> {
    let mut records = Vec::new();
    for path in files(folder)? {
        read(&path, header, &mut records)?;
    }
    // Sorting minimizes the number of records that have to wait for their causes. Records with
    // equal times keep their per-process order.
    records.sort_by_key(|record| (record.t_ns, record.at));
    let t_ns = records.last().map_or(0, |record| record.t_ns);
    let at = Stamp { node: Node::Run, inc: 1, seq: 1 };
    let event = Event::RunEnd { records: records.len() as u64, completed: true };
    records.push(Record { at, t_ns, event, state: None, cause: None, clock: None });
    let mut offline_judge = Offline::merging(header);
    for (line, record) in (1..).zip(&records) {
        offline_judge.push(line, record.clone());
    }
    let (verdicts, _) = offline_judge.finish(false);
    let mut results = RuleResults::default();
    let witness_stamps: Vec<Stamp> = verdicts
        .failed()
        .flat_map(|violation| &violation.witnesses)
        .map(|witness| witness.at)
        .collect();
    let witnesses: BTreeMap<Stamp, &Record> = records
        .iter()
        .filter(|record| witness_stamps.contains(&record.at))
        .map(|record| (record.at, record))
        .collect();
    for (rule, verdict) in verdicts.iter() {
        match verdict {
            Verdict::Pass(checks) => results.held = (results.held.0 + 1, results.held.1 + checks),
            Verdict::Vacuous => {}
            // K6 is linearizability. All clients of a run belong to one process, and their history
            // is checked separately.
            Verdict::Unknown(_) if rule.id == "K6" => {}
            Verdict::Unknown(reason) => results.inconclusive.push(format!("{}: {reason}", rule.id)),
            Verdict::Fail(violation) => {
                let proof = explain_violation(violation, |at| witnesses.get(&at).copied());
                results.broken.push((violation.to_string(), proof));
            }
        }
    }
    Ok(results)
}

fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = folder.read_dir().with_context(|| format!("cannot read {}", folder.display()))?;
    let paths = entries.flatten().map(|entry| entry.path());
    let mut paths: Vec<PathBuf> = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "jsonl"))
        .collect();
    paths.sort();
    Ok(paths)
}

/// The trace that a server's next process will write. Its name contains an incarnation that only
/// the server knows.
pub(crate) struct NextTrace {
    folder: PathBuf,
    prefix: String,
    existing_files: Vec<PathBuf>,
}

impl NextTrace {
    pub(crate) fn new(folder: &Path, server: &str) -> NextTrace {
        let existing = files(folder).unwrap_or_default();
        NextTrace {
            folder: folder.to_owned(),
            prefix: format!("{server}-"),
            existing_files: existing,
        }
    }

    /// Returns whether the trace exists, and has a complete record after its header.
    pub(crate) fn has_records(&self) -> bool {
        files(&self.folder).unwrap_or_default().iter().any(|path| {
            !self.existing_files.contains(path)
                && path
                    .file_name()
                    .is_some_and(|name| name.to_string_lossy().starts_with(&self.prefix))
                && File::open(path).is_ok_and(|file| BufReader::new(file).lines().nth(2).is_some())
        })
    }
}

/// Adds the records of a file. The last line may be incomplete if the process was killed.
fn read(path: &Path, expected: &Header, records: &mut Vec<Record>) -> Result<()> {
    let file_error = |error: &dyn std::fmt::Display| anyhow!("{}: {error}", path.display());
    let file = File::open(path).map_err(|error| file_error(&error))?;
    let (header, mut reader) = match Reader::open(BufReader::new(file)) {
        Ok(opened) => opened,
        Err(error) if error.is_cut() || error.line == 0 => return Ok(()),
        Err(error) => return Err(file_error(&error)),
    };
    // Servers that joined later appear in only some of the traces, and only servers know the ID.
    let run = RunId { seed: expected.run.seed, ..header.run };
    if (Header { servers: expected.servers.clone(), run, ..header }) != *expected {
        return Err(file_error(
            &"its header differs from the clients' trace; it may be left over from an earlier \
            run",
        ));
    }
    while let Some(next) = reader.next_record() {
        match next {
            // The merged run gets its own `RunEnd` event.
            Ok((_, record)) if matches!(record.event, Event::RunEnd { .. }) => {}
            Ok((_, record)) => records.push(record),
            Err(error) if error.is_cut() => break,
            Err(error) => return Err(file_error(&error)),
        }
    }
    Ok(())
}
