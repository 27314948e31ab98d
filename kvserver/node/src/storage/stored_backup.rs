//! The backup that a server keeps in its data directory until the cluster has been created from it.

use crate::storage::directory::DataDir;
use std::io;

/// The file name prefix of a stored backup. It is followed by the content digest as 16 hexadecimal
/// digits.
pub(crate) const PREFIX: &str = "restored-backup-";
/// The name of the file while it is being written. The file is left behind if the write is
/// interrupted.
pub(crate) const INCOMPLETE_FILE: &str = "restored-backup-incomplete";
/// Contains the revision increment for the stored backup, if the operator has chosen one.
const INCREMENT_FILE: &str = "revision-increment";

/// Separates the cluster name from the digest of the backup in the name of a restored cluster.
pub(crate) const NAME_SEPARATOR: &str = ", restored from backup ";

/// Returns the digest of the stored backup, if there is one.
pub(crate) fn stored_backup(dir: &DataDir) -> io::Result<Option<String>> {
    // Operators may have stored other files there.
    let is_digest =
        |text: &&str| text.len() == 16 && text.chars().all(|digit| digit.is_ascii_hexdigit());
    Ok(dir
        .names()?
        .iter()
        .find_map(|name| name.strip_prefix(PREFIX).filter(is_digest))
        .map(str::to_owned))
}

/// Deletes a stored backup once its cluster has been created.
pub(crate) fn remove_backup(dir: &DataDir) -> io::Result<()> {
    let Some(digest) = stored_backup(dir)? else { return Ok(()) };
    dir.remove(&format!("{PREFIX}{digest}"))?;
    dir.remove(INCREMENT_FILE)
}

/// Keeps the revision increment until the cluster is created, which may be at a later start.
pub(crate) fn write_increment(dir: &DataDir, increment: Option<u64>) -> io::Result<()> {
    match increment {
        Some(increment) => dir.write(INCREMENT_FILE, &format!("{increment}\n")),
        None => dir.remove(INCREMENT_FILE),
    }
}

pub(crate) fn read_increment(dir: &DataDir) -> io::Result<Option<u64>> {
    let Some(text) = dir.read_lines(INCREMENT_FILE)? else { return Ok(None) };
    text.trim().parse().map(Some).map_err(|_| dir.invalid_line_error(INCREMENT_FILE, &text))
}
