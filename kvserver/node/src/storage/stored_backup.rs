//! The backup that a server keeps in its data directory until the cluster has been created from it.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The file name prefix of a stored backup. It is followed by the content digest as 16 hexadecimal digits.
pub(crate) const PREFIX: &str = "restored-backup-";
/// The name of the file while it is being written. The file is left behind if the write is interrupted.
pub(crate) const INCOMPLETE: &str = "restored-backup-incomplete";

/// Separates the cluster name from the digest of the backup in the name of a restored cluster.
pub(crate) const NAME_SEPARATOR: &str = ", restored from backup ";

/// Returns the digest and the path of the stored backup, if there is one.
pub(crate) fn stored_backup(folder: &Path) -> io::Result<Option<(String, PathBuf)>> {
    let files = match fs::read_dir(folder) {
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(None),
        files => files?,
    };
    for file in files {
        let file = file?;
        // Operators may have stored other files there.
        let is_digest = |text: &&str| text.len() == 16 && text.chars().all(|digit| digit.is_ascii_hexdigit());
        let name = file.file_name();
        if let Some(digest) = name.to_str().and_then(|name| name.strip_prefix(PREFIX)).filter(is_digest) {
            return Ok(Some((digest.to_owned(), file.path())));
        }
    }
    Ok(None)
}

/// Deletes a stored backup once its cluster has been created.
pub(crate) fn remove_backup(folder: &Path) -> io::Result<()> {
    stored_backup(folder)?.map_or(Ok(()), |(_, file)| fs::remove_file(file))
}
