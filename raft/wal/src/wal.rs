//! The handle through which a server uses its log: [`Wal`].
//!
//! The server's thread waits for disk I/O only while the log is opened or closed.

#![allow(
    clippy::disallowed_methods,
    reason = "the starter's lints against files and threads apply only to student \
    code"
)]

use crate::error::io_context;
use crate::files::{Folder, RealFolder, create_folder};
use crate::housekeeper::Housekeeper;
use crate::lock::DirectoryLock;
use crate::open::{OpenLog, Options, open};
use crate::pool::{MIN_SEGMENT_BYTES, Pool};
use crate::space::SpaceGauge;
use crate::tasks::Tasks;
use crate::thread::{LogThread, Request};
use crate::write_buffer::WriteBuffer;
use crate::{DiskReader, Entries, Identity, OpenError, Snapshots, Space};
use labrpc::{Host, LocalBoxFuture};
use raft::core::{Durable, Index, Saved, Write};
use raft::storage::Store;
use std::cell::RefCell;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use tokio::sync::oneshot;

/// A Raft server's on-disk storage: a data directory for its exclusive use.
///
/// Clones refer to the same storage, so one can be passed to
/// [`Raft::start_from`](raft::Raft::start_from) while the caller keeps another. The directory is
/// closed when the last clone is dropped.
#[derive(Clone)]
pub struct Wal {
    inner: Rc<Inner>,
}

struct Inner {
    write_buffer: RefCell<WriteBuffer>,
    /// The recovered state, until it is loaded.
    saved: RefCell<Option<(Saved, Entries)>>,
    space_gauge: Arc<SpaceGauge>,
    incarnation: u32,
    committed_at_open: Index,
    first_segment: String,
    reader: DiskReader,
    workers: Workers,
}

/// What runs the log and its housekeeper.
enum Workers {
    Threads(Threads),
    Tasks(Rc<Tasks>),
}

struct Threads {
    pool: Arc<Pool>,
    /// `None` only during drop.
    requests: Option<mpsc::Sender<Request>>,
    threads: Vec<JoinHandle<()>>,
    /// Keeps the directory locked until the threads have exited.
    _lock: DirectoryLock,
}

impl Wal {
    /// Opens or creates a server's data directory. Blocks while reading the log.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be used; see [`OpenError`]. In that case, the
    /// directory is left unchanged.
    pub fn open(
        folder: impl AsRef<Path>,
        identity: &Identity,
        options: Options,
    ) -> Result<Wal, OpenError> {
        let path = folder.as_ref();
        identity.check()?;
        if options.segment_bytes < MIN_SEGMENT_BYTES {
            return Err(OpenError::Settings(format!(
                "the segment size must be at least {MIN_SEGMENT_BYTES} bytes"
            )));
        }
        if path.join("journal").is_file() {
            return Err(OpenError::Journal(path.to_owned()));
        }

        create_folder(path).map_err(io_context("make", path))?;
        let lock = DirectoryLock::acquire(path)?;
        let folder: Arc<dyn Folder> = Arc::new(RealFolder::new(path));
        let opened = open(&folder, identity, &options)?;

        let start = |log: LogThread, housekeeper: Housekeeper| {
            let pool = housekeeper.pool.clone();
            let (requests, log_requests) = mpsc::channel();
            let thread = |name: &str| std::thread::Builder::new().name(name.to_owned());
            let threads = vec![
                thread("log").spawn(move || log.run(&log_requests))?,
                thread("log-keeper").spawn(move || housekeeper.run())?,
            ];
            Ok(Workers::Threads(Threads { pool, requests: Some(requests), threads, _lock: lock }))
        };
        Wal::start(opened, start).map_err(io_context("start threads for", path))
    }

    /// Like [`open`](Wal::open), on a simulated disk. The work of the threads is done by tasks of
    /// this host.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be read or written, or its log is rejected.
    pub fn open_simulated(
        folder: Arc<dyn Folder>,
        identity: &Identity,
        options: &Options,
        host: &Rc<dyn Host>,
    ) -> Result<Wal, OpenError> {
        let opened = open(&folder, identity, options)?;
        let path = folder.path("");
        let start = |log, housekeeper: Housekeeper| {
            housekeeper.pool.stop_throttling();
            Ok(Workers::Tasks(Tasks::start(host, log, housekeeper)))
        };
        Wal::start(opened, start).map_err(io_context("use", &path))
    }

    fn start(
        opened: OpenLog,
        start_workers: impl FnOnce(LogThread, Housekeeper) -> io::Result<Workers>,
    ) -> io::Result<Wal> {
        let OpenLog { write_buffer, log, housekeeper, saved, entries, incarnation } = opened;
        // Measure once now, so that `space` is accurate before the housekeeper's first run.
        housekeeper.measure_space()?;

        let reader = DiskReader {
            snapshots: log.snapshots.clone(),
            committed: log.shared_committed.clone(),
        };
        let inner = Rc::new(Inner {
            write_buffer: RefCell::new(write_buffer),
            saved: RefCell::new(Some((saved, entries))),
            space_gauge: housekeeper.space_gauge.clone(),
            incarnation,
            committed_at_open: log.committed,
            first_segment: log.writer.file_name(),
            reader,
            workers: start_workers(log, housekeeper)?,
        });
        Ok(Wal { inner })
    }

    /// Like [`load`](Store::load), but leaves the entries on disk, so that the log need not fit in
    /// memory. Read them before the first write.
    ///
    /// # Panics
    /// Panics if the state has already been loaded.
    pub fn load_lazily(&mut self) -> (Saved, Entries) {
        self.inner.saved.take().expect("a server loads its log only once")
    }

    /// Returns the index of the last entry, durable or not.
    pub fn last_index(&self) -> Index {
        self.inner.write_buffer.borrow().metadata.last_index()
    }

    /// Returns the size in bytes of the entries after `index`, in linear time.
    pub fn bytes_after(&self, index: Index) -> u64 {
        self.inner.write_buffer.borrow().metadata.bytes_after(index)
    }

    /// Returns the lowest index after which the entries total at most `bytes`, but at least the
    /// snapshot's. The time is linear in the number of those entries.
    pub fn tail_start(&self, bytes: u64) -> Index {
        self.inner.write_buffer.borrow().metadata.tail_start(bytes)
    }

    /// Returns the number of times the directory has been opened: 1 on the first start.
    pub fn incarnation(&self) -> u32 {
        self.inner.incarnation
    }

    /// Returns the snapshots in the directory, for use on other threads.
    pub fn snapshots(&self) -> Snapshots {
        self.inner.reader.snapshots.clone()
    }

    /// Returns a reader for the committed state that a restart would find. It can be used on any
    /// thread while the server continues to write. A concurrent change can make a read fail, in
    /// which case a retry succeeds.
    pub fn reader(&self) -> DiskReader {
        self.inner.reader.clone()
    }

    /// Records that the log is committed up to `index`. This needs no extra sync, because the next
    /// batch carries the index. The entries up to `index` must already have been written to this
    /// log, which is always true of entries that Raft reports as committed.
    pub fn committed(&self, index: Index) {
        let can_notify_log = self.inner.write_buffer.borrow_mut().commit(index);
        if can_notify_log {
            self.inner.send(Request::Committed(index));
        }
    }

    /// Returns the commit index found in the log when the directory was opened. More entries may be
    /// committed, but only the cluster can determine that.
    pub fn committed_at_open(&self) -> Index {
        self.inner.committed_at_open
    }

    /// Returns the highest index known to be both committed and durable on this server. The entries
    /// up to that index survive any restart.
    pub fn durably_committed(&self) -> Index {
        self.inner.reader.committed.load(Ordering::Acquire)
    }

    /// Returns the name of the segment that contained the end of the log when the directory was
    /// opened. The name is never reused for a different segment.
    pub fn first_segment(&self) -> &str {
        &self.inner.first_segment
    }

    /// Returns the number of bytes that must be freed before clients may write again.
    pub fn missing_bytes(&self) -> u64 {
        self.inner.space_gauge.shortfall()
    }

    /// Returns the disk space, as measured within the last second.
    pub fn space(&self) -> Space {
        self.inner.space_gauge.space()
    }

    /// Whether the free space is approaching the reserve. The log then keeps only one snapshot, and
    /// the server should take snapshots more often.
    pub fn is_space_short(&self) -> bool {
        self.inner.space_gauge.is_short()
    }
}

impl Store for Wal {
    /// # Panics
    /// Panics if called twice, because the first call moves the log out, or if the disk has failed
    /// since the directory was opened.
    fn load(&mut self) -> Saved {
        let (saved, entries) = self.load_lazily();
        entries.add_to(saved).unwrap_or_else(|error| panic!("cannot load the log: {error}"))
    }

    fn write(&mut self, write: Write) -> Durable {
        self.inner.write_buffer.borrow_mut().write(&write)
    }

    fn sync(&mut self) -> LocalBoxFuture<'static, io::Result<()>> {
        let (done, reply) = oneshot::channel();
        let job = self.inner.write_buffer.borrow_mut().take();
        self.inner.send(Request::Sync(job, done));
        Box::pin(async {
            reply.await.unwrap_or_else(|_| Err(io::Error::other("the log thread has stopped")))
        })
    }

    fn live_bytes(&self) -> u64 {
        self.inner.write_buffer.borrow().metadata.bytes()
    }

    fn snapshot_bytes(&self) -> u64 {
        let write_buffer = self.inner.write_buffer.borrow();
        write_buffer.metadata.kept.newest.as_ref().map_or(0, |newest| newest.length)
    }
}

impl Inner {
    fn send(&self, request: Request) {
        match &self.workers {
            // If the thread has stopped, the reply channel is closed as well, which the waiting
            // caller detects.
            Workers::Threads(threads) => {
                if let Some(requests) = &threads.requests {
                    let _ = requests.send(request);
                }
            }
            Workers::Tasks(tasks) => tasks.send(request),
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // Dropping the sender stops the log thread, which in turn stops the housekeeper.
        self.requests = None;
        self.pool.stop_throttling();
        for thread in self.threads.drain(..) {
            // A panic has already been reported.
            let _ = thread.join();
        }
    }
}
