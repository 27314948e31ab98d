//! The directory where `soak` and `stress` save their progress, so that it survives if the process
//! is killed.
//!
//! The first line of `progress.jsonl` identifies the build and the first seed. Each subsequent line
//! is a completed batch, synced to disk before the next batch starts. `lock` keeps other commands
//! out, and the `program-…` files are copies of the test programs.
//!
//! A scenario's completed seeds are contiguous, and every batch starts where the previous one
//! ended, so no run is counted twice. An incomplete last line is discarded.
//!
//! Progress from a different build or version is never resumed, and only files created by `soak`
//! and `stress` are ever deleted.

use super::totals::{Failures, TimeSpent, Totals};
use crate::error::CliError;
use anyhow::Context;
use labrpc::atomic;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

const PROGRESS_FILE: &str = "progress.jsonl";
const LOCK_FILE: &str = "lock";
const REPORT_FILE: &str = "report.json";
const TRACES_DIR: &str = "traces";
const SHRUNK_DIR: &str = "shrunk";
/// The prefix of the copied programs' names.
const PROGRAM_PREFIX: &str = "program-";

/// The version of `progress.jsonl`. Other versions are rejected.
const VERSION: u32 = 2;

/// The first line of `progress.jsonl`, which identifies the runs that it covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    version: u32,
    /// The hash of the test programs.
    pub fingerprint: String,
    /// The first seed.
    pub from: u64,
}

impl Identity {
    /// Creates the identity of runs of these programs, starting with seed `from`.
    pub fn new(fingerprint: String, from: u64) -> Identity {
        Identity { version: VERSION, fingerprint, from }
    }
}

/// A completed batch: a range of seeds for one scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The name of the scenario.
    pub scenario: String,
    /// The first seed.
    pub from: u64,
    /// The end of the range (exclusive).
    pub to: u64,
    /// The totals over the runs.
    pub totals: Totals,
    /// How long the batch took.
    pub spent: TimeSpent,
    /// The failures, by cause. The report for a cause is stored only in the first batch where it
    /// occurs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<Failures>,
}

/// The combined results of one scenario's completed batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScenarioProgress {
    /// The next seed to run; `None` if none has been run.
    pub next_seed: Option<u64>,
    /// The totals over the runs.
    pub totals: Totals,
    /// How long the runs took.
    pub time_spent: TimeSpent,
    /// The failures, by cause.
    pub failures: Vec<Failures>,
}

impl ScenarioProgress {
    fn add(&mut self, batch: Batch) {
        self.next_seed = Some(batch.to);
        self.totals.add(&batch.totals);
        self.time_spent.add(batch.spent);
        for failures in batch.failures {
            Failures::merge(&mut self.failures, failures);
        }
    }
}

/// An open and locked progress directory.
#[derive(Debug)]
pub struct Progress {
    directory: PathBuf,
    identity: Identity,
    file: File,
    scenarios: BTreeMap<String, ScenarioProgress>,
    /// Holds the lock until this value is dropped.
    _lock: File,
}

impl Progress {
    /// Opens the directory, creating it if necessary, and reads the completed batches. With
    /// `fresh`, deletes them first.
    ///
    /// # Errors
    /// Returns an error if another command is using the directory; if its progress is from a
    /// different build, version or first seed; if it contains other files; or if it cannot be read
    /// or written.
    pub fn open(directory: &Path, identity: Identity, fresh: bool) -> Result<Progress, CliError> {
        let to_cli_error = |error: io::Error| unusable_dir_error(directory, &error);
        check_directory(directory)?;
        let lock = lock(directory).map_err(to_cli_error)?.ok_or_else(|| {
            CliError::usage(format!(
                "{} is in use by another `soak` or `stress` command: wait for it to finish, or \
                 choose another directory with --dir",
                directory.display()
            ))
        })?;
        if fresh {
            clear(directory).map_err(to_cli_error)?;
        }

        let path = directory.join(PROGRESS_FILE);
        let mut file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(to_cli_error)?;
        let text = fs::read(&path).map_err(to_cli_error)?;

        // Read the complete lines, and cut off an incomplete last one, which means that the command
        // was killed mid-write. A new file starts with the identity.
        let end = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
        let scenarios = read(&text[..end], &identity, directory)?;
        file.set_len(end as u64)
            .and_then(|()| file.seek(SeekFrom::End(0)))
            .map_err(to_cli_error)?;
        if end == 0 {
            append(&mut file, &identity).map_err(to_cli_error)?;
        }
        Ok(Progress { directory: directory.to_owned(), identity, file, scenarios, _lock: lock })
    }

    /// Returns the combined results for this scenario.
    pub fn scenario(&self, name: &str) -> ScenarioProgress {
        self.scenarios.get(name).cloned().unwrap_or_default()
    }

    /// Returns the next seed for this scenario; `None` if no seed has been run.
    pub(super) fn next_seed(&self, scenario: &str) -> Option<u64> {
        self.scenarios.get(scenario)?.next_seed
    }

    /// Returns whether this scenario has already failed with this cause.
    pub(super) fn has_failed(&self, scenario: &str, cause: &str) -> bool {
        self.scenarios.get(scenario).is_some_and(|progress| {
            progress.failures.iter().any(|failures| failures.cause == cause)
        })
    }

    /// Saves a completed batch and syncs it to disk.
    ///
    /// # Errors
    /// Returns an error if the batch cannot be written.
    pub fn record(&mut self, mut batch: Batch) -> Result<(), CliError> {
        // Store the report and the trace of each cause only once.
        for failures in &mut batch.failures {
            if self.has_failed(&batch.scenario, &failures.cause) {
                failures.report.clear();
                failures.trace = None;
            }
        }
        append(&mut self.file, &batch).map_err(|error| {
            CliError::failed(format!(
                "cannot save progress to {}: {error}. Earlier progress is intact: free up some \
                 disk space, then run the command again",
                self.directory.join(PROGRESS_FILE).display()
            ))
        })?;
        self.scenarios.entry(batch.scenario.clone()).or_default().add(batch);
        Ok(())
    }

    /// Deletes the report, because it does not cover the new runs.
    pub(super) fn delete_report(&self) -> anyhow::Result<()> {
        let path = self.report_path();
        ignore_missing(fs::remove_file(&path))
            .with_context(|| format!("cannot delete {}", path.display()))
    }

    /// Writes the report atomically.
    pub(super) fn write_report(&self, report: &str) -> anyhow::Result<()> {
        let path = self.report_path();
        atomic::write(&path, report.as_bytes(), atomic::Options::default())
            .with_context(|| format!("cannot write the report to {}", path.display()))
    }

    /// Returns the path of the report.
    pub fn report_path(&self) -> PathBuf {
        self.directory.join(REPORT_FILE)
    }

    /// Returns the directory for the traces of failing runs.
    pub(super) fn traces_dir(&self) -> PathBuf {
        self.directory.join(TRACES_DIR)
    }

    /// Returns the directory for shrunk runs.
    pub(super) fn shrunk_dir(&self) -> PathBuf {
        self.directory.join(SHRUNK_DIR)
    }

    /// Returns the path of a copied program.
    pub(super) fn program_path(&self, number: usize) -> PathBuf {
        self.directory.join(format!("{PROGRAM_PREFIX}{number}"))
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the build and first seed that the progress belongs to.
    pub(super) fn identity(&self) -> &Identity {
        &self.identity
    }
}

fn append(file: &mut File, line: &impl Serialize) -> io::Result<()> {
    let text = serde_json::to_string(line)?;
    file.write_all(format!("{text}\n").as_bytes())?;
    file.sync_data()
}

/// Creates the directory, and rejects one that is not writable or contains other files, because
/// `--fresh` must never delete a user's files.
pub(super) fn check_directory(directory: &Path) -> Result<(), CliError> {
    let is_known = |name: &str| {
        [PROGRESS_FILE, LOCK_FILE, REPORT_FILE, TRACES_DIR, SHRUNK_DIR].contains(&name)
            || name.starts_with(PROGRAM_PREFIX)
            || (name.starts_with("report.") && name.ends_with(".part"))
    };
    // Other commands also write `traces` and `report.json`.
    let is_ours = [PROGRESS_FILE, LOCK_FILE].iter().any(|name| directory.join(name).is_file());
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !is_ours || !is_known(&name) {
            return Err(CliError::usage(format!(
                "{} contains {name}, which `soak` and `stress` did not create: choose an empty or \
                 new directory with --dir",
                directory.display()
            )));
        }
    }

    // Prove that the directory is writable, by creating a temporary file in it.
    let result = fs::create_dir_all(directory).and_then(|()| tempfile::tempfile_in(directory));
    result.map(drop).map_err(|error| unusable_dir_error(directory, &error))
}

fn unusable_dir_error(directory: &Path, error: &io::Error) -> CliError {
    CliError::usage(format!(
        "cannot save progress in {}: {error}. Choose another directory with --dir",
        directory.display()
    ))
}

/// Acquires the lock; returns `None` if another process holds it.
fn lock(directory: &Path) -> io::Result<Option<File>> {
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(directory.join(LOCK_FILE))?;
    // Fully qualified because newer standard libraries have a method with the same name.
    match fs4::FileExt::try_lock(&file) {
        Ok(()) => Ok(Some(file)),
        Err(fs4::TryLockError::WouldBlock) => Ok(None),
        Err(fs4::TryLockError::Error(error)) => Err(error),
    }
}

/// Deletes all saved files except the lock.
fn clear(directory: &Path) -> io::Result<()> {
    for file in [PROGRESS_FILE, REPORT_FILE] {
        ignore_missing(fs::remove_file(directory.join(file)))?;
    }
    [SHRUNK_DIR, TRACES_DIR]
        .iter()
        .try_for_each(|folder| ignore_missing(fs::remove_dir_all(directory.join(folder))))
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Parses `progress.jsonl` and checks that it has this identity.
fn read(
    text: &[u8],
    identity: &Identity,
    directory: &Path,
) -> Result<BTreeMap<String, ScenarioProgress>, CliError> {
    let mut scenarios: BTreeMap<String, ScenarioProgress> = BTreeMap::new();
    let mut lines =
        (1..).zip(text.split(|byte| *byte == b'\n')).filter(|(_, line)| !line.is_empty());
    let Some((_, first)) = lines.next() else { return Ok(scenarios) };
    check_identity(first, identity, directory)?;

    for (number, line) in lines {
        let batch = match serde_json::from_slice(line) {
            Ok(batch) if is_next(&batch, &scenarios) => batch,
            _ => {
                return Err(CliError::usage(format!(
                    "line {number} of {} is corrupt, so there is no way to tell which seeds were \
                     run: start over with --fresh",
                    directory.join(PROGRESS_FILE).display()
                )));
            }
        };
        scenarios.entry(batch.scenario.clone()).or_default().add(batch);
    }
    Ok(scenarios)
}

/// Returns whether a batch has seeds, and starts where its scenario's previous batch ended.
fn is_next(batch: &Batch, scenarios: &BTreeMap<String, ScenarioProgress>) -> bool {
    let next_seed = scenarios.get(&batch.scenario).and_then(|progress| progress.next_seed);
    batch.to > batch.from && next_seed.is_none_or(|seed| seed == batch.from)
}

/// Rejects progress that has a different identity.
fn check_identity(line: &[u8], identity: &Identity, directory: &Path) -> Result<(), CliError> {
    let stored: Option<Identity> = serde_json::from_slice(line).ok();
    let problem = match stored.filter(|stored| stored.version == identity.version) {
        Some(stored) if stored == *identity => return Ok(()),
        Some(stored) if stored.fingerprint != identity.fingerprint => {
            "belongs to a different build".to_owned()
        }
        Some(stored) => format!("starts with seed {}, not {}", stored.from, identity.from),
        None => "was written by another version of raftlab".to_owned(),
    };
    Err(CliError::usage(format!(
        "the progress in {} {problem}: choose another directory with --dir, or discard the \
         progress with --fresh",
        directory.display()
    )))
}
