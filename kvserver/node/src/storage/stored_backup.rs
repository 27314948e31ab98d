//! The backup that a server keeps in its data directory until the cluster has been created from it.

use crate::storage::directory::DataDir;
use std::io;

/// The file name prefix of a stored backup. It is followed by the content digest as 16 hexadecimal
/// digits.
pub(crate) const PREFIX: &str = "restored-backup-";
/// The name of the file while it is being written. The file is left behind if the write is
/// interrupted.
pub(crate) const INCOMPLETE_FILE: &str = "restored-backup-incomplete";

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
    dir.remove(&format!("{PREFIX}{digest}"))
}
