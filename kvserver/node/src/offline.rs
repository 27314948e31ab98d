//! The commands that work on the real data directory of a server that is not running.

use crate::error::{StartError, failed_to};
use crate::lifecycle;
use crate::lifecycle::recover::{RecoveryReport, open};
use crate::peers::address_book::ADDRESSES_FILE;
use crate::peers::disks;
use crate::settings::Settings;
use crate::storage::cluster_files::{read_cluster, write_cluster};
use crate::storage::directory::{DataDir, access_error};
use crate::storage::member_file::MemberFile;
use crate::storage::origin;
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

/// Checks that the data directory, if there is one, fits the settings. Changes nothing.
///
/// # Errors
/// Returns an error if it has the data of another cluster, server or service.
pub fn check_data(settings: &Settings) -> Result<(), StartError> {
    let dir = DataDir::real(&settings.data);
    // The start reports a damaged file, with its remedy.
    let Ok(Some(cluster)) = read_cluster(&dir) else { return Ok(()) };
    cluster.service.check(settings.service)?;
    Ok(raft_wal::check_owner(&*dir.folder, &settings.identity()?)?)
}

/// If the server would create a cluster when it starts, does that now.
///
/// # Errors
/// Returns an error if the data directory cannot be read or written.
pub fn create_cluster_early(settings: &Settings) -> Result<(), StartError> {
    let dir = DataDir::real(&settings.data);
    if !would_create_cluster(settings)? || matches!(read_cluster(&dir), Ok(Some(_))) {
        return Ok(());
    }
    labrpc::private::create_dir_all(&settings.data)
        .map_err(failed_to("create the data directory"))?;
    let service = settings.service.unwrap_or_default();
    dir.write(lifecycle::open::CREATING_FILE, "\n")
        .and_then(|()| write_cluster(&dir, &[settings.me], service, None))
        .map_err(failed_to("store the new cluster's information"))
}

/// Whether the data directory has a record of other servers. A damaged file counts as one.
pub fn knows_other_servers(settings: &Settings) -> bool {
    let dir = DataDir::real(&settings.data);
    // A server that has always been alone has stored its own address, but no other disk's ID.
    [(ADDRESSES_FILE, 1), (disks::FILE, 0)].into_iter().any(|(name, lines_if_alone)| {
        match dir.read_lines(name) {
            Ok(text) => text.is_some_and(|text| text.trim().lines().count() != lines_if_alone),
            Err(_) => dir.exists(name),
        }
    })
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
        // Recovery does not need that file, so its damage must not stop this.
        let _ = origin::record_inspection(dir, wal.incarnation());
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
    make_folder(&settings.data, 0o700).map_err(|error| access_error(&settings.data, &error))?;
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
    dir.check_access()?;
    let mut work = pin!(work(&dir));
    // Poll the work once without a runtime. It needs one only if it waits for the log's thread.
    let result = match (&mut work).now_or_never() {
        Some(result) => result,
        None => labrpc::real::run(work).map_err(failed_to("write the log"))?,
    };

    // Work that has failed may have left files too.
    let chowned = fs::read_dir(&settings.data)
        .and_then(|mut files| files.try_for_each(|file| copy_owner(&settings.data, &file?.path())));
    let result = result?;
    chowned.map_err(failed_to("change the files' owner to match the data directory"))?;
    Ok(result)
}

/// Gives what root has created to the folder's owner, so that the server's user can write it. Other
/// users cannot give files away, and may well work in a folder that belongs to root.
#[cfg(unix)]
fn copy_owner(folder: &Path, path: &Path) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, lchown};
    let owner = folder.metadata()?;
    if path.symlink_metadata()?.uid() != 0 || owner.uid() == 0 {
        return Ok(());
    }
    match lchown(path, Some(owner.uid()), Some(owner.gid())) {
        // Another user has come across a file of root, such as `lost+found`.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        result => result,
    }
}

/// Creates a directory and any missing parents, for the owner of the nearest existing ancestor.
#[cfg(unix)]
fn make_folder(data: &Path, mode: u32) -> io::Result<()> {
    use std::os::unix::fs::DirBuilderExt;

    if data.try_exists()? {
        return Ok(());
    }

    let parent =
        data.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if parent != data {
        make_folder(parent, 0o777)?;
    }
    // The restore of another server may have just created the same parent.
    fs::DirBuilder::new().recursive(true).mode(mode).create(data)?;
    copy_owner(parent, data)
}

#[cfg(not(unix))]
fn make_folder(data: &Path, _mode: u32) -> io::Result<()> {
    fs::create_dir_all(data)
}

#[cfg(not(unix))]
fn copy_owner(_: &Path, _: &Path) -> io::Result<()> {
    Ok(())
}
