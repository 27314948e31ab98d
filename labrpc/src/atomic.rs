//! Replaces files atomically: a reader sees the old contents or the new ones, never a part.

use crate::private;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// How to create a [`Replacement`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Whether only the owner may read the file. If not, an existing file keeps its permissions.
    pub is_private: bool,
    /// Whether others may replace the file at the same time. The temporary file then gets a unique
    /// name, which is not the default because nothing deletes such a file after a crash.
    pub is_shared: bool,
}

/// The next contents of a file. They are discarded on drop, unless they have been committed.
#[derive(Debug)]
pub struct Replacement {
    file: File,
    /// `None` once the file has been renamed.
    temp_path: Option<PathBuf>,
    path: PathBuf,
}

impl Replacement {
    /// Creates an empty temporary file next to `path`, whose name ends in `.part`.
    pub fn create(path: &Path, options: Options) -> io::Result<Replacement> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let mut temp_path = path.as_os_str().to_owned();
        if options.is_shared {
            let count = COUNT.fetch_add(1, Ordering::Relaxed);
            temp_path.push(format!(".{}-{count}", std::process::id()));
        }
        temp_path.push(".part");

        // A file that a crash has left behind may be readable by others.
        let _ = fs::remove_file(&temp_path);
        let mut open = if options.is_private { private::options() } else { File::options() };
        let file = open.write(true).create_new(true).open(&temp_path)?;
        if !options.is_private
            && let Ok(old) = fs::symlink_metadata(path)
            && old.is_file()
        {
            // The permissions alone could lock out those who had access.
            #[cfg(unix)]
            copy_owner(&old, &file);
            let _ = file.set_permissions(old.permissions());
        }
        Ok(Replacement { file, temp_path: Some(temp_path.into()), path: path.to_owned() })
    }

    /// Returns the temporary file, to write to it.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Replaces the file. After a power failure it may be incomplete, unless it was synced first.
    pub fn commit(mut self) -> io::Result<()> {
        if let Some(temp_path) = &self.temp_path {
            fs::rename(temp_path, &self.path)?;
        }
        self.temp_path = None;
        Ok(())
    }

    /// Replaces the file so that the change survives a power failure.
    pub fn commit_durably(self) -> io::Result<()> {
        let parent = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let directory = parent.unwrap_or(Path::new(".")).to_owned();
        self.file.sync_all()?;
        self.commit()?;
        sync_directory(&directory)
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if let Some(temp_path) = &self.temp_path {
            let _ = fs::remove_file(temp_path);
        }
    }
}

/// Gives `file` the old file's owner and group, as far as this user can. Returns whether it now has
/// both.
///
/// The systemd unit of 0.5.0 and earlier kills a server that calls `fchown`, so this makes no call
/// that is unnecessary or bound to fail.
#[cfg(unix)]
pub fn copy_owner(old: &fs::Metadata, file: &File) -> bool {
    use rustix::process::{getegid, geteuid, getgroups};
    use std::os::unix::fs::{MetadataExt, fchown};

    let Ok(new) = file.metadata() else { return false };
    let is_root = geteuid().is_root();
    let mut groups = getgroups().unwrap_or_default();
    groups.push(getegid());
    let is_member = groups.iter().any(|group| group.as_raw() == old.gid());

    if new.gid() != old.gid() && (is_root || is_member) {
        let _ = fchown(file, None, Some(old.gid()));
    }
    if new.uid() != old.uid() && is_root {
        let _ = fchown(file, Some(old.uid()), None);
    }
    file.metadata().is_ok_and(|new| new.uid() == old.uid() && new.gid() == old.gid())
}

/// Like [`fs::write`], but atomic. Nothing is synced, and a symbolic link is replaced.
pub fn write(path: &Path, bytes: &[u8], options: Options) -> io::Result<()> {
    let replacement = Replacement::create(path, options)?;
    replacement.file().write_all(bytes)?;
    replacement.commit()
}

/// Makes a directory's entries durable, where that is possible. It is not in a directory that this
/// user may write but not read, nor on some network file systems. The entries exist nevertheless.
pub(crate) fn sync_directory(directory: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};

    if !cfg!(unix) {
        return Ok(());
    }
    match File::open(directory).and_then(|directory| directory.sync_all()) {
        Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput | Unsupported) => {
            Ok(())
        }
        result => result,
    }
}
