//! The file system operations that this crate needs, and their implementation on the real file
//! system. Tests substitute a simulated disk that can crash.
//!
//! Invariants
//! - A file's bytes are durable after [`Blob::sync`], and its name after [`Folder::sync`].
//! - Each file handle is used by only one thread at a time, because it has a single position.
//!
//! No operation is retried after an error.

#![allow(
    clippy::disallowed_methods,
    reason = "the starter's file and thread lints apply only to student code"
)]

use labrpc::private;
use rand::TryRng;
use rand::rngs::SysRng;
use std::cell::Cell;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// A directory that contains only files.
pub trait Folder: Send + Sync {
    /// Returns the file names, sorted.
    fn names(&self) -> io::Result<Vec<String>>;
    /// Opens an existing file.
    fn open(&self, name: &str) -> io::Result<Box<dyn Blob>>;
    /// Creates an empty file, replacing an existing one.
    fn create(&self, name: &str) -> io::Result<Box<dyn Blob>>;
    /// Renames a file, replacing an existing one.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Deletes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Syncs the directory, making all file names durable.
    fn sync(&self) -> io::Result<()>;
    /// Returns the disk space available to this user, in bytes.
    fn free_bytes(&self) -> io::Result<u64>;
    /// Returns a random number, used as a disk ID or a segment salt.
    fn random_u64(&self) -> io::Result<u64>;
    /// Returns a file's full path for use in messages, or the directory's path if `name` is empty.
    fn path(&self, name: &str) -> PathBuf;
    /// Returns what distinguishes a file from its copies, or `None` if the file system guarantees
    /// nothing.
    fn identity(&self, _name: &str) -> io::Result<Option<FileId>> {
        Ok(None)
    }
}

/// The identity of a file. It survives renaming the file and moving its disk, but not copying it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileId {
    /// The inode number.
    pub inode: u64,
    /// The birth time in nanoseconds since 1970.
    pub born: u128,
}

/// An open file.
pub trait Blob: Send {
    /// Returns the length in bytes.
    fn length(&self) -> io::Result<u64>;
    /// Reads `limit` bytes at `offset`, or fewer if the file ends first.
    fn read_at(&self, offset: u64, limit: u64) -> io::Result<Vec<u8>>;
    /// Writes all bytes at `offset`.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes the contents and length of the file durable.
    fn sync(&self) -> io::Result<()>;
    /// Announces small writes, each followed by a sync. This is only a hint.
    fn expect_small_writes(&self) {}
}

/// A directory on the real file system.
pub struct RealFolder {
    path: PathBuf,
    /// Whether files are opened for writing as well as reading.
    writable: bool,
}

impl RealFolder {
    /// Refers to a directory, which need not exist yet.
    pub fn new(path: &Path) -> RealFolder {
        RealFolder { path: path.to_owned(), writable: true }
    }

    pub(crate) fn read_only(path: &Path) -> RealFolder {
        RealFolder { path: path.to_owned(), writable: false }
    }
}

impl Folder for RealFolder {
    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            // Skip names that are not valid UTF-8, because this crate creates no such files.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Blob>> {
        let file = OpenOptions::new().read(true).write(self.writable).open(self.path(name))?;
        Ok(Box::new(SyncedOnce::new(Box::new(file))))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn Blob>> {
        let options =
            private::options().read(true).write(true).create(true).truncate(true).to_owned();
        Ok(Box::new(options.open(self.path(name))?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path(name))
    }

    fn sync(&self) -> io::Result<()> {
        sync_directory(&self.path)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        fs4::available_space(&self.path)
    }

    fn random_u64(&self) -> io::Result<u64> {
        SysRng.try_next_u64().map_err(io::Error::other)
    }

    fn path(&self, name: &str) -> PathBuf {
        // Joining an empty name would add a trailing slash.
        if name.is_empty() { self.path.clone() } else { self.path.join(name) }
    }

    #[cfg(target_os = "linux")]
    fn identity(&self, name: &str) -> io::Result<Option<FileId>> {
        use std::os::unix::fs::MetadataExt;

        /// The file systems that store inode numbers and birth times on disk: btrfs, ext2 to ext4,
        /// f2fs, tmpfs, xfs, zfs.
        const STABLE_FILE_SYSTEMS: [u64; 6] =
            [0x9123_683e, 0xef53, 0xf2f5_2010, 0x0102_1994, 0x5846_5342, 0x2fc1_2fc1];

        let kind = rustix::fs::statfs(self.path(name))?.f_type;
        let metadata = self.path(name).metadata()?;
        // The size and signedness of this field vary by architecture.
        if !STABLE_FILE_SYSTEMS.contains(&(kind as u64 & 0xffff_ffff)) {
            return Ok(None);
        }

        let Ok(birth_time) = metadata.created() else { return Ok(None) };
        let Ok(born) = birth_time.duration_since(std::time::UNIX_EPOCH) else { return Ok(None) };
        Ok(Some(FileId { inode: metadata.ino(), born: born.as_nanos() }))
    }
}

impl Blob for File {
    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
        let mut file = self;
        file.seek(SeekFrom::Start(offset))?;
        let mut bytes =
            Vec::with_capacity(limit.min(self.length()?.saturating_sub(offset)) as usize);
        file.take(limit).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    #[cfg(unix)]
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        std::os::unix::fs::FileExt::write_all_at(self, bytes, offset)
    }

    #[cfg(not(unix))]
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut file = self;
        file.seek(SeekFrom::Start(offset))?;
        io::Write::write_all(&mut file, bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    /// Large reads and writes leave large folios in the page cache, and ext4 visits every block of
    /// a folio for each write and each sync. Without them, a sync takes a third less CPU time
    /// (Linux 6.18).
    #[cfg(target_os = "linux")]
    fn expect_small_writes(&self) {
        use rustix::fs::{Advice, fadvise};
        let _ = fadvise(self, 0, None, Advice::DontNeed)
            .and_then(|()| fadvise(self, 0, None, Advice::Random));
    }
}

/// A file that skips a sync if nothing has been written through it since the last one. The log syncs
/// its markers and summaries twice, and on a slow disk, clients' writes would wait for both.
///
/// Rejected: removing the second sync from the writer, because lab 5 draws its crash points from
/// the writer's steps, and every seed would give another run.
pub(crate) struct SyncedOnce {
    file: Box<dyn Blob>,
    is_synced: Cell<bool>,
}

impl SyncedOnce {
    pub(crate) fn new(file: Box<dyn Blob>) -> SyncedOnce {
        SyncedOnce { file, is_synced: Cell::new(false) }
    }
}

impl Blob for SyncedOnce {
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }

    fn read_at(&self, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
        self.file.read_at(offset, limit)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.is_synced.set(false);
        self.file.write_at(offset, bytes)
    }

    fn sync(&self) -> io::Result<()> {
        if !self.is_synced.get() {
            self.file.sync()?;
            self.is_synced.set(true);
        }
        Ok(())
    }

    fn expect_small_writes(&self) {
        self.file.expect_small_writes();
    }
}

/// Returns whether the error means that the disk is full or the user's quota is exhausted.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Syncs a directory to make its entries durable, on systems that support this.
pub(crate) fn sync_directory(folder: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(folder)?.sync_all() } else { Ok(()) }
}

/// Creates a directory for its owner only, and its missing parents. Makes their names durable.
pub(crate) fn create_folder(path: &Path) -> io::Result<()> {
    create_durably(path, private::create_dir_all)
}

fn create_durably(path: &Path, create: fn(&Path) -> io::Result<()>) -> io::Result<()> {
    let parent =
        path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if path.is_dir() {
        // Sync the parent anyway, because a crash may have come between creating the directory and
        // syncing its name. Ignore errors: an operator may have made the parent unreadable.
        let _ = sync_directory(parent);
        return Ok(());
    }

    // An inaccessible working directory looks missing, and is its own parent.
    if parent != path {
        create_durably(parent, |parent| fs::create_dir_all(parent))?;
    }
    create(path)?;
    sync_directory(path)?;
    sync_directory(parent)
}

/// Atomically creates or replaces a file in a folder, and makes it durable. `text` returns the
/// contents, given the temporary name of the new file.
pub fn replace(
    folder: &dyn Folder,
    name: &str,
    text: impl FnOnce(&str) -> io::Result<String>,
) -> io::Result<()> {
    let new = format!("{name}.new");
    let file = folder.create(&new)?;
    file.write_at(0, text(&new)?.as_bytes())?;
    file.sync()?;
    folder.rename(&new, name)?;
    folder.sync()
}
