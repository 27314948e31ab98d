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
use std::sync::Arc;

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

/// What is kept of an `io::Error`, which cannot be cloned.
#[derive(Debug)]
struct Failure {
    kind: io::ErrorKind,
    message: String,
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
    /// The first failure, which every later sync and read reports.
    error: Option<Failure>,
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
        if !dir.exists() {
            crate::private::create_dir_all(&dir).map_err(io_context("create", &dir))?;
            let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
            sync_directory(parent.unwrap_or(Path::new(".")))
                .map_err(io_context("sync the parent of", &dir))?;
        }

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
        Ok(FileDisk {
            inner: Rc::new(Inner { dir, incarnation, state: RefCell::new(state), _lock: lock }),
        })
    }

    /// Returns the node's current incarnation: 1 on the first start, incremented on every restart.
    pub fn incarnation(&self) -> u32 {
        self.inner.incarnation
    }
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
        error: None,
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

    /// Stores the first failure.
    fn fail(&mut self, error: &io::Error) {
        if self.error.is_none() {
            self.error = Some(Failure { kind: error.kind(), message: error.to_string() });
        }
    }

    /// Returns a copy of the first failure, if there was one.
    fn check_healthy(&self) -> io::Result<()> {
        match &self.error {
            Some(Failure { kind, message }) => Err(io::Error::new(*kind, message.clone())),
            None => Ok(()),
        }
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
        if state.error.is_none()
            && let Err(error) = state.append(record)
        {
            state.fail(&error);
        }
        state.last_written
    }

    /// Requires a tokio runtime, because it runs on a blocking thread.
    fn sync(&self) -> LocalBoxFuture<'static, io::Result<()>> {
        let inner = self.inner.clone();
        let up_to = inner.state.borrow().last_written;
        let file = inner.state.borrow().file.clone();
        Box::pin(async move {
            inner.state.borrow().check_healthy()?;
            let sync_result = tokio::task::spawn_blocking(move || file.sync_data()).await;
            let state = &mut *inner.state.borrow_mut();
            // A write or another sync may have failed in the meantime. Do not compact after that.
            state.check_healthy()?;
            let mut result = sync_result.unwrap_or_else(|error| Err(io::Error::other(error)));
            if result.is_ok() {
                state.last_durable = state.last_durable.max(up_to);
                result = state.compact(&inner.dir);
            }
            if let Err(error) = &result {
                state.fail(error);
            }
            state.check_healthy()
        })
    }

    fn read(&self) -> io::Result<Vec<(u64, Vec<u8>)>> {
        let state = self.inner.state.borrow();
        state.check_healthy()?;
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
