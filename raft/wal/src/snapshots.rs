//! Snapshots stored in separate files. All operations block, so do not call them on the server's
//! thread.
//!
//! Invariants
//! - A file gets its final name only once it is complete, checked and durable.
//! - A reader receives exactly the bytes that were written, or an error.
//!
//! This module does not decide which snapshots are in use. The log records that, and the
//! housekeeper deletes the others.

use crate::Descriptor;
use crate::chunks::{CHUNK_BYTES, ChunkedFile, check_header, corruption_error, read_chunk};
use crate::files::{Blob, Folder};
use raft::core::{Index, Term};
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The file name suffix of a snapshot that is being written.
const NEW_SUFFIX: &str = ".new";
/// The file name suffix of a snapshot that is being received.
pub(crate) const PART_SUFFIX: &str = ".part";

/// Whether a file is a snapshot that is being written.
pub(crate) fn is_temporary(name: &str) -> bool {
    name.strip_suffix(NEW_SUFFIX).is_some_and(|number| number.parse::<u64>().is_ok())
}

/// The snapshots in a server's data directory. Clones refer to the same directory.
#[derive(Clone)]
pub struct Snapshots {
    inner: Arc<Inner>,
}

struct Inner {
    folder: Arc<dyn Folder>,
    disk: u64,
    /// The number of the next temporary file.
    next: AtomicU64,
}

impl Snapshots {
    /// Returns the disk ID: a random number that was generated when the directory was created and
    /// is stored in each of its files.
    pub fn disk(&self) -> u64 {
        self.inner.disk
    }

    pub(crate) fn folder(&self) -> &Arc<dyn Folder> {
        &self.inner.folder
    }

    pub(crate) fn new(folder: Arc<dyn Folder>, disk: u64) -> Snapshots {
        Snapshots { inner: Arc::new(Inner { folder, disk, next: AtomicU64::new(1) }) }
    }

    /// Writes a snapshot of the service's state at `index`. `term` is the term of the entry at that
    /// index, and `fill` writes the state.
    ///
    /// The snapshot is used only after its descriptor has been passed to Raft:
    /// `raft.snapshot(index, descriptor.encode())`.
    ///
    /// # Errors
    /// Returns an error if `fill` or the disk fails. The incomplete file is then deleted.
    pub fn write(
        &self,
        index: Index,
        term: Term,
        fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<Descriptor> {
        let mut writer = self.begin()?;
        fill(&mut writer)?;
        writer.finish(index, term)
    }

    /// Starts a snapshot that is written in several steps.
    ///
    /// # Errors
    /// Returns an error if the disk fails.
    pub fn begin(&self) -> io::Result<SnapshotWriter> {
        let name = format!("{}{NEW_SUFFIX}", self.inner.next.fetch_add(1, Ordering::Relaxed));
        let temporary = TemporaryFile { snapshots: self.clone(), name };
        Ok(SnapshotWriter {
            chunks: ChunkedFile::begin(self.inner.folder.create(&temporary.name)?),
            temporary,
        })
    }

    /// Completes a file and gives it its final name.
    fn finalize(&self, name: &str, chunks: ChunkedFile, descriptor: &Descriptor) -> io::Result<()> {
        chunks.finish(self.inner.disk, descriptor)?;
        self.inner.folder.rename(name, &descriptor.file_name())?;
        self.inner.folder.sync()
    }

    /// Reads the complete state.
    ///
    /// # Errors
    /// Returns an error if the snapshot is missing, damaged or unreadable.
    pub fn read(&self, descriptor: &Descriptor) -> io::Result<Vec<u8>> {
        let mut state = Vec::new();
        self.open(descriptor)?.read_to_end(&mut state)?;
        Ok(state)
    }

    /// Opens the state for streaming. Each chunk is verified before any of its bytes are returned.
    /// The checksum of the whole state is verified at the end, so the data is known to be valid
    /// only once `read` has returned 0.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`read`](Snapshots::read).
    pub fn open(&self, descriptor: &Descriptor) -> io::Result<SnapshotReader> {
        let file = self.open_file(descriptor)?;
        let chunk = io::Cursor::default();
        let hasher = crc32fast::Hasher::new();
        Ok(SnapshotReader {
            snapshots: self.clone(),
            file,
            descriptor: descriptor.clone(),
            chunk,
            next: 0,
            hasher,
        })
    }

    fn open_file(&self, descriptor: &Descriptor) -> io::Result<Box<dyn Blob>> {
        let add_path = |error| self.add_path(descriptor, error);
        let file = self.inner.folder.open(&descriptor.file_name()).map_err(add_path)?;
        check_header(&*file, self.inner.disk, descriptor).map_err(add_path)?;
        Ok(file)
    }

    /// Adds the path of the snapshot's file to an error.
    fn add_path(&self, descriptor: &Descriptor, error: io::Error) -> io::Error {
        let path = self.inner.folder.path(&descriptor.file_name());
        let message = match error.kind() {
            io::ErrorKind::NotFound => format!("the snapshot {} is missing", path.display()),
            _ => format!("snapshot {}: {error}", path.display()),
        };
        io::Error::new(error.kind(), message)
    }

    /// Returns up to `limit` bytes of the state, starting at `offset`, to send to a server that is
    /// receiving the snapshot. The result is empty only at the end of the state.
    ///
    /// # Errors
    /// Returns an error in the same cases as [`read`](Snapshots::read).
    pub fn chunk(&self, descriptor: &Descriptor, offset: u64, limit: usize) -> io::Result<Vec<u8>> {
        let file = self.open_file(descriptor)?;
        let end = descriptor.length.min(offset.saturating_add(limit as u64));

        let mut part = Vec::new();
        let mut position = offset;
        while position < end {
            let chunk = position / CHUNK_BYTES;
            let bytes = load_chunk(&*file, descriptor, chunk)
                .map_err(|error| self.add_path(descriptor, error))?;
            let chunk_start = chunk * CHUNK_BYTES;
            let from = (position - chunk_start) as usize;
            let to = bytes.len().min((end - chunk_start) as usize);
            part.extend_from_slice(&bytes[from..to]);
            position = chunk_start + bytes.len() as u64;
        }
        Ok(part)
    }

    /// Starts receiving a snapshot, or resumes an interrupted transfer of the same one. Incomplete
    /// transfers of other snapshots are deleted.
    ///
    /// # Errors
    /// Returns an error if the disk fails.
    pub fn receive(&self, descriptor: &Descriptor) -> io::Result<SnapshotReceiver> {
        let name = format!("{}{PART_SUFFIX}", descriptor.file_name());
        let folder = self.folder();
        let names = folder.names()?;
        for other in &names {
            let is_part = other.strip_suffix(PART_SUFFIX).and_then(Descriptor::index_in).is_some();
            if is_part && *other != name {
                folder.remove(other)?;
            }
        }

        let chunks = if names.contains(&name) {
            ChunkedFile::resume(folder.open(&name)?)
        } else {
            ChunkedFile::begin(folder.create(&name)?)
        };

        Ok(SnapshotReceiver {
            snapshots: self.clone(),
            descriptor: descriptor.clone(),
            name,
            chunks,
        })
    }

    /// Reads the complete snapshot to check it for damage.
    pub(crate) fn check(&self, descriptor: &Descriptor) -> io::Result<()> {
        io::copy(&mut self.open(descriptor)?, &mut io::sink()).map(drop)
    }

    /// Checks that a snapshot exists and has a valid header.
    pub(crate) fn check_exists(&self, descriptor: &Descriptor) -> io::Result<()> {
        let hint = "the file must be written or received before Raft uses the snapshot";
        self.open_file(descriptor).map(drop).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => io::Error::new(error.kind(), format!("{error}; {hint}")),
            _ => error,
        })
    }
}

fn load_chunk(file: &dyn Blob, descriptor: &Descriptor, chunk: u64) -> io::Result<Vec<u8>> {
    read_chunk(file, chunk, CHUNK_BYTES.min(descriptor.length - chunk * CHUNK_BYTES))
}

/// A snapshot that is being written. Its file is deleted unless it is
/// [finished](SnapshotWriter::finish).
pub struct SnapshotWriter {
    chunks: ChunkedFile,
    temporary: TemporaryFile,
}

struct TemporaryFile {
    snapshots: Snapshots,
    name: String,
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        // The file may have been renamed. If it remains, it is deleted at the next startup.
        let _ = self.snapshots.inner.folder.remove(&self.name);
    }
}

impl SnapshotWriter {
    /// Completes the snapshot of the state at `index`. `term` is the term of the entry at that
    /// index.
    ///
    /// # Errors
    /// Returns an error if the disk fails.
    pub fn finish(self, index: Index, term: Term) -> io::Result<Descriptor> {
        let SnapshotWriter { chunks, temporary } = self;
        let descriptor = Descriptor {
            index,
            term,
            length: chunks.length(),
            checksum: chunks.checksum(),
            members: None,
        };
        temporary.snapshots.finalize(&temporary.name, chunks, &descriptor)?;
        Ok(descriptor)
    }
}

impl Write for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.chunks.push(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A stream of a snapshot's state, with checksums verified.
pub struct SnapshotReader {
    snapshots: Snapshots,
    file: Box<dyn Blob>,
    descriptor: Descriptor,
    /// The current chunk and the position in it.
    chunk: io::Cursor<Vec<u8>>,
    /// The number of the next chunk.
    next: u64,
    hasher: crc32fast::Hasher,
}

impl Read for SnapshotReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let is_chunk_used_up = self.chunk.position() == self.chunk.get_ref().len() as u64;
        if is_chunk_used_up {
            // After the last chunk, verify the checksum of the whole state.
            if self.next * CHUNK_BYTES >= self.descriptor.length {
                if self.hasher.clone().finalize() == self.descriptor.checksum {
                    return Ok(0);
                }
                let error = corruption_error("checksum mismatch in the snapshot data");
                return Err(self.snapshots.add_path(&self.descriptor, error));
            }

            let chunk = load_chunk(&*self.file, &self.descriptor, self.next);
            let chunk = chunk.map_err(|error| self.snapshots.add_path(&self.descriptor, error))?;
            self.hasher.update(&chunk);
            self.chunk = io::Cursor::new(chunk);
            self.next += 1;
        }

        self.chunk.read(out)
    }
}

/// Receives a snapshot from another server. After an interruption, [`Snapshots::receive`] resumes
/// the transfer.
pub struct SnapshotReceiver {
    snapshots: Snapshots,
    descriptor: Descriptor,
    name: String,
    chunks: ChunkedFile,
}

impl SnapshotReceiver {
    /// Returns the number of bytes received so far, which is the offset to resume from.
    pub fn offset(&self) -> u64 {
        self.chunks.length()
    }

    /// Appends the next bytes.
    ///
    /// # Errors
    /// Returns an error if the snapshot would become longer than its descriptor specifies, or if
    /// the disk fails.
    pub fn append(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        if bytes.len() as u64 > self.descriptor.length.saturating_sub(self.offset()) {
            return Err(corruption_error(
                "received more bytes than the snapshot contains; restart the transfer",
            ));
        }
        while !bytes.is_empty() {
            bytes = &bytes[self.chunks.push(bytes)?..];
        }
        Ok(())
    }

    /// Verifies the complete snapshot and renames its file into place. Do not pass the snapshot to
    /// Raft until this has succeeded.
    ///
    /// # Errors
    /// - If bytes are missing, the transfer can be resumed.
    /// - If the checksum is wrong or the disk fails, the file is deleted and the transfer must
    ///   start again.
    pub fn finish(self) -> io::Result<()> {
        let SnapshotReceiver { snapshots, descriptor, name, chunks } = self;
        if chunks.length() < descriptor.length {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the snapshot is incomplete; resume the transfer",
            ));
        }

        if chunks.checksum() != descriptor.checksum {
            snapshots.inner.folder.remove(&name)?;
            return Err(corruption_error(
                "checksum mismatch in the received snapshot; restart the transfer",
            ));
        }

        let finalized = snapshots.finalize(&name, chunks, &descriptor);
        if finalized.is_err() {
            // After a failed sync, the file may look complete without being on disk, so the
            // transfer must not resume from it.
            let _ = snapshots.inner.folder.remove(&name);
        }
        finalized
    }
}
