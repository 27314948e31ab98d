//! The commands that work on the real data directory of a server that is not running.

use crate::error::{StartError, failed_to};
use crate::lifecycle;
use crate::lifecycle::recover::{RecoveryReport, open};
use crate::settings::Settings;
use crate::storage::cluster_files::write_cluster;
use crate::storage::directory::DataDir;
use crate::storage::member_file::MemberFile;
use futures::FutureExt;
use raft::core::{Index, Term};
use raft::storage::Store;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::pin::pin;

/// Whether the server would create an empty cluster when it starts, without asking any other.
///
/// # Errors
/// Returns an error if the data directory cannot be read.
pub fn would_create_cluster(settings: &Settings) -> Result<bool, StartError> {
    lifecycle::open::would_create_cluster(&DataDir::real(&settings.data), settings)
}

/// If the server would create a cluster when it starts, does that now.
///
/// # Errors
/// Returns an error if the data directory cannot be read or written.
pub fn create_cluster_early(settings: &Settings) -> Result<(), StartError> {
    if !would_create_cluster(settings)? {
        return Ok(());
    }
    labrpc::private::create_dir_all(&settings.data)
        .map_err(failed_to("create the data directory"))?;
    let service = settings.service.unwrap_or_default();
    write_cluster(&DataDir::real(&settings.data), &[settings.me], service, None)
        .map_err(failed_to("store the new cluster's information"))
}

/// Returns the files in [`Settings::member_file_folders`] that show this server as a member.
pub fn member_files(settings: &Settings) -> Vec<PathBuf> {
    MemberFile::all(settings).iter().filter(|file| file.exists()).map(MemberFile::path).collect()
}

/// Returns the term and index of a server's last log entry. In any majority, the server with the
/// most up-to-date log (by term, then by index) has every committed entry.
///
/// # Errors
/// Returns an error in the same cases as [`recover`].
pub fn last_entry(settings: &Settings) -> Result<(Term, Index), StartError> {
    let log = in_directory(settings, async |dir| {
        let (mut wal, _) = open(dir, settings)?;
        Ok(wal.load().log)
    })?;
    Ok((log.last_term(), log.last_index()))
}

/// Creates a cluster with this server as its only member. The server must not be running.
///
/// # Errors
/// Returns an error if the directory has never been used, is in use by a running server, or the
/// disk fails.
pub fn recover(settings: &Settings) -> Result<RecoveryReport, StartError> {
    in_directory(settings, async |dir| dir.recover(settings).await)
}

/// Prepares a new cluster from a backup, in an empty data directory. Returns the number of keys.
///
/// If the server is the only one in its list, this creates the cluster. Otherwise the listed
/// servers create it when they start.
///
/// # Errors
/// Returns an error if the directory already has data, the backup cannot be read, or the disk
/// fails.
pub fn restore(settings: &Settings, backup: impl Read) -> Result<u64, StartError> {
    make_folder(&settings.data).map_err(failed_to("create the data directory"))?;
    in_directory(settings, async |dir| dir.restore(settings, backup).await)
}

/// Accepts a copied data directory as the replacement for the original, which must never be used
/// again.
///
/// # Errors
/// Returns an error if the directory has no data, is not a copy, or was copied while its server was
/// running. In the last case, acknowledged writes may be missing.
pub fn adopt(settings: &Settings) -> Result<(), StartError> {
    in_directory(settings, async |dir| dir.adopt(settings))
}

/// Runs `work` in the data directory, and then gives all files to the directory's owner.
fn in_directory<T>(
    settings: &Settings,
    work: impl AsyncFnOnce(&DataDir) -> Result<T, StartError>,
) -> Result<T, StartError> {
    let dir = DataDir::real(&settings.data);
    let mut work = pin!(work(&dir));
    // Poll the work once without a runtime. It needs one only if it waits for the log's thread.
    let result = match (&mut work).now_or_never() {
        Some(result) => result?,
        None => labrpc::real::run(work).map_err(failed_to("write the log"))??,
    };
    chown_to_dir_owner(&settings.data)
        .map_err(failed_to("change the files' owner to match the data directory"))?;
    Ok(result)
}

/// Chowns the files to the owner of the data directory. Otherwise, files created as root would not
/// be writable by the server's user.
#[cfg(unix)]
fn chown_to_dir_owner(data: &Path) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, chown};
    let owner = data.metadata()?;
    for file in fs::read_dir(data)? {
        let file = file?;
        if file.metadata()?.uid() != owner.uid() {
            chown(file.path(), Some(owner.uid()), Some(owner.gid()))?;
        }
    }
    Ok(())
}

/// Creates a directory and any missing parents, with the same owner as the nearest existing
/// ancestor.
#[cfg(unix)]
fn make_folder(data: &Path) -> io::Result<()> {
    make_folder_with_mode(data, 0o700)
}

#[cfg(unix)]
fn make_folder_with_mode(data: &Path, mode: u32) -> io::Result<()> {
    use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};

    if data.exists() {
        return Ok(());
    }

    let parent =
        data.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    make_folder_with_mode(parent, 0o777)?;
    fs::DirBuilder::new().mode(mode).create(data)?;

    let owner = parent.metadata()?;
    if data.metadata()?.uid() == owner.uid() {
        Ok(())
    } else {
        chown(data, Some(owner.uid()), Some(owner.gid()))
    }
}

#[cfg(not(unix))]
fn make_folder(data: &Path) -> io::Result<()> {
    fs::create_dir_all(data)
}

#[cfg(not(unix))]
fn chown_to_dir_owner(_: &Path) -> io::Result<()> {
    Ok(())
}
