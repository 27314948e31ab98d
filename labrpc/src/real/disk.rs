//! A node's disk, stored in a directory with the files `journal`, `incarnation` and `lock`.
//!
//! To replace a file, a new one is written under a temporary name, synced and renamed, and then the
//! directory is synced. The journal is the only file that is also appended to.
//!
//! Invariants
//! - The journal is synced when the disk is opened, so that everything read at that time is
//!   durable.
//! - After the first failure, nothing is written and every later sync fails, because the state of
//!   the file is unknown after a failed sync.
//! - If the `incarnation` file exists, so does the journal.
//! - Two processes never use the directory at the same time.
//!
//! Writing and dropping old records block the thread; a sync does not.

use super::journal::{self, Damage, RecordPosition};
use crate::atomic::{Options, Replacement, sync_directory};
use crate::{Disk, LocalBoxFuture};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex, OnceLock};

/// Why a directory cannot be used as a node's disk.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process is using the directory.
    #[error(
        "{} is in use by another process, but every server needs its own data directory: stop the \
         other process, or choose another directory", .0.display()
    )]
    Locked(PathBuf),
    /// The files are damaged in a way that a crash cannot cause.
    #[error(
        "{}, byte {offset}: {what}. A crash cannot cause this damage, and continuing after losing \
         durable data could break promises that the server made. Replace the server with a new one \
         that has an empty directory", file.display()
    )]
    Damaged {
        /// The file.
        file: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// The problem.
        what: String,
    },
    /// An I/O error occurred.
    #[error("cannot {doing} {}: {why}", path.display())]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        #[source]
        why: io::Error,
    },
}

/// Adds the failed operation to an I/O error: `.map_err(io_context("read", path))`.
fn io_context<'a>(
    operation: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> OpenError + use<'a> {
    move |error| OpenError::Io { doing: operation, path: path.to_owned(), why: error }
}

/// A node's disk outside a simulation. Clones refer to the same disk.
#[derive(Clone, Debug)]
pub struct FileDisk {
    inner: Rc<Inner>,
}

#[derive(Debug)]
struct Inner {
    dir: PathBuf,
    incarnation: u32,
    state: RefCell<State>,
    health: Arc<Health>,
    /// Keeps the directory locked.
    _lock: File,
}

/// A request to drop old records, which waits until the later ones are durable.
#[derive(Clone, Copy, Debug)]
struct Truncation {
    /// The records with lower numbers are dropped.
    first_kept: u64,
    /// The last record that must be durable first.
    after_durable: u64,
}

/// Whether the disk has failed. Shared with the threads that sync.
#[derive(Debug, Default)]
struct Health {
    /// The first failure, which every later sync and read reports.
    failure: OnceLock<io::Error>,
    sync_lock: Mutex<()>,
}

impl Health {
    fn check(&self) -> io::Result<()> {
        match self.failure.get() {
            Some(error) => Err(io::Error::new(error.kind(), error.to_string())),
            None => Ok(()),
        }
    }

    /// Performs an operation unless an earlier one has failed, and stores its failure.
    fn attempt(&self, operation: impl FnOnce() -> io::Result<()>) {
        if self.failure.get().is_none()
            && let Err(error) = operation()
        {
            self.failure.get_or_init(|| error);
        }
    }

    /// Linux reports a lost write to only one sync, whose caller may be gone. So each sync stores
    /// its failure before the next one starts.
    fn sync(&self, file: &File) {
        let _guard = self.sync_lock.lock();
        self.attempt(|| file.sync_data());
    }
}

#[derive(Debug)]
struct State {
    file: Arc<File>,
    /// The records in the file.
    positions: VecDeque<RecordPosition>,
    /// The number of the last record.
    last_written: u64,
    /// The highest record number that a completed sync covers.
    last_durable: u64,
    /// The length of the file.
    end: u64,
    /// Total size of the records without their frames.
    size: u64,
    pending_truncation: Option<Truncation>,
    /// The frame that is being written. It is reused to avoid an allocation per record.
    buffer: Vec<u8>,
}

impl FileDisk {
    /// Locks the directory and starts the node's next incarnation. Creates the directory if it does
    /// not exist.
    ///
    /// If a crash left an incomplete record at the end of the journal, it is truncated.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(dir: impl Into<PathBuf>) -> Result<FileDisk, OpenError> {
        let dir = dir.into();
        create_durably(&dir).map_err(io_context("create", &dir))?;
        let lock = acquire_lock(&dir)?;
        let counter_path = dir.join("incarnation");
        let previous_incarnation = read_counter(&counter_path)?;
        let state = open_journal(&dir, previous_incarnation.is_some())?;
        if previous_incarnation.is_none() && state.last_written > 0 {
            let problem = "it does not exist, but the journal is not empty".to_owned();
            return Err(OpenError::Damaged { file: counter_path, offset: 0, what: problem });
        }

        let incarnation = previous_incarnation.unwrap_or(0) + 1;
        replace(&dir, "incarnation", &[format!("{incarnation}\n").as_bytes()])
            .map_err(io_context("write", &counter_path))?;
        let state = RefCell::new(state);
        let inner = Inner { dir, incarnation, state, health: Arc::default(), _lock: lock };
        Ok(FileDisk { inner: Rc::new(inner) })
    }

    /// Returns the node's current incarnation: 1 on the first start, incremented on every restart.
    pub fn incarnation(&self) -> u32 {
        self.inner.incarnation
    }
}

/// Creates the directory and its parents if they are missing, so that all survive a power failure.
fn create_durably(dir: &Path) -> io::Result<()> {
    let dir = Path::new(".").join(dir);
    let missing_count = dir.ancestors().take_while(|path| !path.exists()).count();
    crate::private::create_dir_all(&dir)?;
    dir.ancestors().skip(1).take(missing_count).try_for_each(sync_directory)
}

fn acquire_lock(dir: &Path) -> Result<File, OpenError> {
    let path = dir.join("lock");
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(io_context("open", &path))?;
    // Use the fully qualified name, because newer standard libraries also have a `try_lock` method.
    match fs4::FileExt::try_lock(&file) {
        Ok(()) => Ok(file),
        Err(fs4::TryLockError::WouldBlock) => Err(OpenError::Locked(dir.to_owned())),
        Err(fs4::TryLockError::Error(error)) => {
            Err(OpenError::Io { doing: "lock", path, why: error })
        }
    }
}

fn read_counter(path: &Path) -> Result<Option<u32>, OpenError> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io_context("read", path)(error)),
    };
    match text.trim_end().parse() {
        Ok(number) if number > 0 && number < u32::MAX => Ok(Some(number)),
        _ => {
            let problem = format!("`{}` is not a valid incarnation number", text.trim_end());
            Err(OpenError::Damaged { file: path.to_owned(), offset: 0, what: problem })
        }
    }
}

/// Opens the journal, or creates an empty one. Truncates a torn tail, and makes the rest durable.
fn open_journal(dir: &Path, must_exist: bool) -> Result<State, OpenError> {
    let path = dir.join("journal");
    let damage_error =
        |offset, problem| OpenError::Damaged { file: path.clone(), offset, what: problem };
    if !path.exists() {
        if must_exist {
            return Err(damage_error(
                0,
                "it does not exist, but the server has run before".to_owned(),
            ));
        }
        replace(dir, "journal", &[&journal::encode_header(1)])
            .map_err(io_context("write", &path))?;
    }

    let bytes = fs::read(&path).map_err(io_context("read", &path))?;
    let scan = journal::scan(&bytes)
        .map_err(|Damage { offset, problem }| damage_error(offset, problem))?;
    let file = open_for_append(&path).map_err(io_context("open", &path))?;
    if scan.end < bytes.len() as u64 {
        // Windows cannot truncate a file that was opened for appending.
        let truncated =
            OpenOptions::new().write(true).open(&path).and_then(|file| file.set_len(scan.end));
        truncated.map_err(io_context("truncate", &path))?;
    }
    file.sync_all().map_err(io_context("sync", &path))?;

    let last = scan.first - 1 + scan.positions.len() as u64;
    Ok(State {
        file: Arc::new(file),
        size: scan.positions.iter().map(|position| u64::from(position.length)).sum(),
        positions: scan.positions.into(),
        last_written: last,
        last_durable: last,
        end: scan.end,
        pending_truncation: None,
        buffer: Vec::new(),
    })
}

fn open_for_append(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).append(true).open(path)
}

/// Atomically and durably replaces the file with this name.
fn replace(dir: &Path, name: &str, parts: &[&[u8]]) -> io::Result<()> {
    let options = Options { is_private: true, is_shared: false };
    let replacement = Replacement::create(&dir.join(name), options)?;
    for part in parts {
        replacement.file().write_all(part)?;
    }
    replacement.commit_durably()
}

impl State {
    fn append(&mut self, record: &[u8]) -> io::Result<()> {
        self.buffer.clear();
        journal::encode_frame(self.last_written, self.last_durable, record, &mut self.buffer);
        // One call per record, so that killing the process leaves only the last record incomplete.
        self.file.as_ref().write_all(&self.buffer)?;
        let length =
            u32::try_from(record.len()).expect("the length was checked when the frame was created");
        self.positions.push_back(RecordPosition {
            number: self.last_written,
            offset: self.end,
            length,
        });
        self.end += self.buffer.len() as u64;
        self.size += u64::from(length);
        Ok(())
    }

    /// Drops old records, if that is due, by rewriting the journal without them.
    fn compact(&mut self, dir: &Path) -> io::Result<()> {
        let Some(Truncation { first_kept, after_durable }) = self.pending_truncation else {
            return Ok(());
        };
        if self.last_durable < after_durable {
            return Ok(());
        }
        self.pending_truncation = None;
        let drop_count = self.positions.partition_point(|position| position.number < first_kept);
        if drop_count == 0 {
            return Ok(());
        }

        // Copy the remaining frames to a new journal.
        let (first_number, first_offset) = match self.positions.get(drop_count) {
            Some(position) => (position.number, position.offset),
            None => (self.last_written + 1, self.end),
        };
        let mut file = self.file.as_ref();
        let mut rest = Vec::new();
        file.seek(SeekFrom::Start(first_offset))?;
        file.read_to_end(&mut rest)?;
        replace(dir, "journal", &[&journal::encode_header(first_number), &rest])?;
        self.file = Arc::new(open_for_append(&dir.join("journal"))?);

        // Update the positions, because the frames have moved to the front.
        for position in self.positions.drain(..drop_count) {
            self.size -= u64::from(position.length);
        }
        let shift = first_offset - journal::HEADER_BYTES as u64;
        for position in &mut self.positions {
            position.offset -= shift;
        }
        self.end -= shift;
        // `replace` has synced the whole file.
        self.last_durable = self.last_written;
        Ok(())
    }
}

impl Disk for FileDisk {
    fn write(&self, record: &[u8]) -> u64 {
        let state = &mut *self.inner.state.borrow_mut();
        state.last_written += 1;
        self.inner.health.attempt(|| state.append(record));
        state.last_written
    }

    /// Requires a tokio runtime, because it runs on a blocking thread.
    fn sync(&self) -> LocalBoxFuture<'static, io::Result<()>> {
        let inner = self.inner.clone();
        let up_to = inner.state.borrow().last_written;
        let file = inner.state.borrow().file.clone();
        Box::pin(async move {
            let health = inner.health.clone();
            tokio::task::spawn_blocking(move || health.sync(&file)).await?;
            inner.health.attempt(|| {
                let mut state = inner.state.borrow_mut();
                state.last_durable = state.last_durable.max(up_to);
                state.compact(&inner.dir)
            });
            inner.health.check()
        })
    }

    fn read(&self) -> io::Result<Vec<(u64, Vec<u8>)>> {
        let state = self.inner.state.borrow();
        self.inner.health.check()?;
        let bytes = fs::read(self.inner.dir.join("journal"))?;
        let mut records = Vec::new();
        for position in &state.positions {
            let start = position.offset as usize + journal::FRAME_HEADER_BYTES;
            let record = bytes.get(start..start + position.length as usize);
            records.push((position.number, record.ok_or(io::ErrorKind::UnexpectedEof)?.to_vec()));
        }
        Ok(records)
    }

    fn forget_before(&self, number: u64) {
        let mut state = self.inner.state.borrow_mut();
        state.pending_truncation =
            Some(Truncation { first_kept: number, after_durable: state.last_written });
    }

    fn size(&self) -> u64 {
        self.inner.state.borrow().size
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::{Arc, Disk, File, FileDisk, fs};
    use futures::FutureExt;

    /// Linux reports a lost write to only one sync.
    #[test]
    fn a_failed_sync_counts_even_if_its_caller_has_not_seen_it() {
        for is_dropped in [true, false] {
            let dir = std::env::temp_dir().join(format!("labrpc-sync-{}", std::process::id()));
            let disk = FileDisk::open(&dir).expect("the directory is new");
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.max_blocking_threads(1).build().expect("the runtime starts");

            // Only the first sync gets a file that cannot be synced.
            let device = Arc::new(File::open("/dev/null").expect("Linux has it"));
            let journal = std::mem::replace(&mut disk.inner.state.borrow_mut().file, device);
            let mut first = disk.sync();
            disk.inner.state.borrow_mut().file = journal;

            let second = runtime.block_on(async {
                // Occupy the only thread, so that the first sync cannot finish at once.
                let (release, released) = std::sync::mpsc::channel::<()>();
                tokio::task::spawn_blocking(move || released.recv());
                assert!(first.as_mut().now_or_never().is_none());
                drop(release);
                if is_dropped {
                    drop(first);
                }
                disk.sync().await
            });
            fs::remove_dir_all(dir).expect("the directory exists");
            assert!(second.is_err());
        }
    }
}
