//! Detects copied data directories.
//!
//! Two servers with the same data can lose acknowledged writes, because each votes and acknowledges
//! independently. A copied file has a different inode or birth time, so the `origin` file stores
//! its own inode and birth time, and those of the log segment that was in use at the last start.
//! Neither changes when a disk is moved to another machine. The file also lists the server's
//! starts, which lets peers detect disks that were cloned at the block level and have since
//! diverged.
//!
//! Invariants
//! - A copy is refused before anything in it changes, and before a socket is opened.
//! - Data directories from earlier versions, and file systems without stable inodes, are accepted.
//!
//! Decision: `adopt` accepts only copies made while the server was stopped. Rejected: accepting all
//! copies; a copy made while the server was running lacks later acknowledged writes.

use crate::error::{StartError, failed_to};
use crate::settings::Settings;
use crate::storage::directory::{DataDir, ignore_not_found};
use raft_wal::FileId;
use raft_wal::replace;
use serde::{Deserialize, Serialize};
use std::io;

/// The maximum number of starts stored in the file.
const MAX_STARTS: usize = 100;
const FILE: &str = "origin";

/// One start of a server. Two clones of a disk count the same starts, but draw different nonces.
///
/// Invariant: the order of the fields never changes, because handshakes contain them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Start {
    /// How many times the server had started from this disk, including this time.
    pub(crate) number: u32,
    /// A random number drawn at this start.
    pub(crate) nonce: u64,
}

/// The history of a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    /// Files whose inodes must not have changed, if they still exist.
    files: Vec<(String, FileId)>,
    /// The server's most recent starts, oldest first.
    pub(crate) starts: Vec<Start>,
    /// The last start that ended in a clean shutdown. Everything that the server had acknowledged
    /// by then is in this directory.
    last_clean_shutdown: Option<u32>,
}

impl Origin {
    /// Parses the file. The error is the first invalid line.
    fn parse(text: &str) -> Result<Origin, &str> {
        let mut origin = Origin::default();
        for line in text.lines() {
            origin.add_line(line).ok_or(line)?;
        }
        Ok(origin)
    }

    /// Adds one line of the file. Returns `None` if it is invalid.
    fn add_line(&mut self, line: &str) -> Option<()> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        match fields[..] {
            ["file", name, inode, birth_time] => {
                let id = FileId { inode: inode.parse().ok()?, born: birth_time.parse().ok()? };
                self.files.push((name.to_owned(), id));
            }
            ["start", number, nonce] => {
                let number = number.parse().ok()?;
                self.starts.push(Start { number, nonce: u64::from_str_radix(nonce, 16).ok()? });
            }
            ["stopped", start] => self.last_clean_shutdown = Some(start.parse().ok()?),
            _ => return None,
        }
        Some(())
    }

    fn encode(&self) -> String {
        let mut text = String::new();
        for (name, FileId { inode, born }) in &self.files {
            text += &format!("file {name} {inode} {born}\n");
        }
        for Start { number, nonce } in &self.starts {
            text += &format!("start {number} {nonce:016x}\n");
        }
        if let Some(start) = self.last_clean_shutdown {
            text += &format!("stopped {start}\n");
        }
        text
    }

    /// Reads the file. The result is empty if this version has never run in the directory.
    fn read(dir: &DataDir) -> io::Result<Origin> {
        let text = dir.read_lines(FILE)?.unwrap_or_default();
        Origin::parse(&text).map_err(|line| dir.invalid_line_error(FILE, line))
    }

    /// Replaces the file with a new one that contains its own identity.
    fn write(&mut self, dir: &DataDir) -> io::Result<()> {
        self.files.retain(|(name, _)| name != FILE);
        replace(&*dir.folder, FILE, |temporary_name| {
            // The new file keeps its identity when it is renamed.
            if let Some(id) = dir.folder.identity(temporary_name)? {
                self.files.push((FILE.to_owned(), id));
            }
            Ok(self.encode())
        })
    }

    /// Whether the identity of any file in the directory has changed.
    fn is_copied(&self, dir: &DataDir) -> io::Result<bool> {
        for (name, recorded_id) in &self.files {
            // Old segments are deleted. On a file system without stable inodes, only the other
            // servers can detect a copy.
            if ignore_not_found(dir.folder.identity(name))?
                .flatten()
                .is_some_and(|current| current != *recorded_id)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Refuses a copied data directory.
pub(crate) fn check(dir: &DataDir, settings: &Settings) -> Result<(), StartError> {
    let folder = &settings.data;
    let me = settings.me;
    let origin = Origin::read(dir).map_err(failed_to("read the origin of the data directory"))?;
    if !origin.is_copied(dir).map_err(failed_to("check whether the data directory is a copy"))? {
        return Ok(());
    }
    let options = directory_options(settings);
    Err(StartError::Other(format!(
        "{} is a copy of {me}'s data. If the original is still running, two servers with the same \
         data would lose acknowledged writes. To create a separate cluster from the copy, run \
         `kvserver recover {options}`. If the original is gone for good, run `kvserver adopt \
         {options}`",
        folder.display()
    )))
}

/// Returns the options that select this data directory. Without them, a command may work on the
/// original.
fn directory_options(settings: &Settings) -> String {
    let id = settings.me.to_string();
    let address = settings.members.get(&settings.me).unwrap_or(&settings.listen);
    let node = format!("{id}={address}");
    let root = settings.data.parent().unwrap_or(&settings.data);
    let data = root.to_string_lossy();
    let mut options = vec![
        ["--id", id.as_str()],
        ["--cluster-name", settings.cluster.as_str()],
        ["--storage-data", &*data],
    ];
    // A server that manages its certificates has stored its address with them.
    if !settings.tls.as_ref().is_some_and(|tls| tls.certificate.starts_with(root.join("tls"))) {
        options.push(["--cluster-nodes", node.as_str()]);
    }
    // This fails only for a null character, which no path contains.
    shlex::try_join(options.concat()).unwrap_or_default()
}

/// Records a start, and the segment to which the log is written. Returns the earlier starts.
pub(crate) fn record_start(dir: &DataDir, start: Start, segment: &str) -> io::Result<Vec<Start>> {
    let mut origin = Origin::read(dir)?;
    origin.last_clean_shutdown = None;
    origin.files.clear();
    if let Some(id) = dir.folder.identity(segment)? {
        origin.files.push((segment.to_owned(), id));
    }

    let earlier_starts = origin.starts.clone();
    origin.starts.push(start);
    origin.starts.drain(..origin.starts.len().saturating_sub(MAX_STARTS));
    origin.write(dir)?;
    Ok(earlier_starts)
}

/// Records that the server has shut down cleanly.
pub(crate) fn record_clean_shutdown(dir: &DataDir) -> io::Result<()> {
    let mut origin = Origin::read(dir)?;
    origin.last_clean_shutdown = origin.starts.last().map(|start| start.number);
    origin.write(dir)
}

/// Records that the log was opened only to read it. The log counts that as a start, which would
/// otherwise look like one that crashed.
pub(crate) fn record_inspection(dir: &DataDir, incarnation: u32) -> io::Result<()> {
    let mut origin = Origin::read(dir)?;
    if origin.last_clean_shutdown != Some(incarnation - 1) {
        return Ok(());
    }
    origin.last_clean_shutdown = Some(incarnation);
    // A copy keeps the original's identities, and so remains a copy.
    if origin.is_copied(dir)? { dir.write(FILE, &origin.encode()) } else { origin.write(dir) }
}

/// See [`adopt`](crate::adopt).
pub(crate) fn adopt(dir: &DataDir, settings: &Settings) -> Result<(), StartError> {
    let folder = settings.data.display();
    let me = settings.me;
    // Starting the server there could create an empty cluster.
    if dir.names().map_err(failed_to("read the data directory"))?.is_empty() {
        return Err(StartError::Other(format!(
            "{folder} contains no data. Check `--id` and `--storage-data`"
        )));
    }

    let mut origin =
        Origin::read(dir).map_err(failed_to("read the origin of the data directory"))?;
    if !origin.is_copied(dir).map_err(failed_to("check whether the data directory is a copy"))? {
        return Err(StartError::Other(format!(
            "{folder} is not a copy; start {me} with `kvserver run` and its usual settings"
        )));
    }

    // An earlier version, which does not update this file, may have run since then.
    let last_incarnation = raft_wal::incarnation(&*dir.folder)?;
    if origin.last_clean_shutdown != Some(last_incarnation) {
        return Err(StartError::Other(format!(
            "{folder} was copied while {me} was running or after it had crashed, so acknowledged \
             writes may be missing. If the original can still be started, start it, stop it, and \
             copy it again. If a majority of the cluster is running, replace {me} with a new \
             server, which needs a new ID, an empty data directory, `--cluster-join` and \
             `--cluster-replace {me}`. Otherwise run `kvserver recover {}`",
            directory_options(settings)
        )));
    }

    // Record the identities that the files have in this copy.
    let files = std::mem::take(&mut origin.files);
    for (name, _) in files.into_iter().filter(|(name, _)| name != FILE) {
        let current_id =
            ignore_not_found(dir.folder.identity(&name)).map_err(failed_to("read the log file"))?;
        if let Some(current_id) = current_id.flatten() {
            origin.files.push((name, current_id));
        }
    }
    origin.write(dir).map_err(failed_to("write to the data directory"))
}
