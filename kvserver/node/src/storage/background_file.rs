//! A small file that changes while the server runs. Another thread writes it, because a server
//! that waits for a slow disk sends no heartbeats.

use crate::storage::directory::DataDir;
use crate::storage::sync_monitor::STALL_TIMEOUT;
use labrpc::system::run_blocking;
use raft_wal::replace;
use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone)]
enum Status {
    Written,
    Pending {
        since: Instant,
    },
    /// The last attempt has failed. Another one follows.
    Failed(Rc<io::Error>),
}

pub(crate) struct BackgroundFile {
    dir: DataDir,
    name: &'static str,
    text: RefCell<String>,
    /// Incremented with each change of `text`.
    version: Cell<u64>,
    /// The version on the disk. The lock is held during a write.
    written_version: Arc<Mutex<u64>>,
    status: watch::Sender<Status>,
}

impl BackgroundFile {
    pub(crate) fn new(dir: &DataDir, name: &'static str) -> Rc<BackgroundFile> {
        Rc::new(BackgroundFile {
            dir: dir.clone(),
            name,
            text: RefCell::default(),
            version: Cell::new(0),
            written_version: Arc::default(),
            status: watch::Sender::new(Status::Written),
        })
    }

    /// Sets the text that [`write_changes`](Self::write_changes) writes next.
    pub(crate) fn set(&self, text: String) {
        self.text.replace(text);
        self.version.set(self.version.get() + 1);
        if matches!(*self.status.borrow(), Status::Written) {
            self.status.send_replace(Status::Pending { since: Instant::now() });
        }
    }

    /// Writes the text on this thread, for a server that is starting or stopping.
    pub(crate) fn write_now(&self) -> io::Result<()> {
        let write = self.prepare_write();
        write()?;
        self.status.send_replace(Status::Written);
        Ok(())
    }

    /// Waits until the text is durable, or cannot be written. Does not wait for a disk that has
    /// stalled: its server must stay reachable to report that, and to hand over.
    pub(crate) async fn wait(&self) {
        let mut status = self.status.subscribe();
        // The write in progress may have an older text, but the one after it cannot.
        for _ in 0..2 {
            let Status::Pending { since } = *status.borrow() else { return };
            if timeout_at(since + STALL_TIMEOUT, status.changed()).await.is_err() {
                return;
            }
        }
    }

    /// Returns the error of the last attempt, which names the file.
    pub(crate) fn error(&self) -> Option<Rc<io::Error>> {
        match &*self.status.borrow() {
            Status::Failed(error) => Some(error.clone()),
            Status::Written | Status::Pending { .. } => None,
        }
    }

    /// Writes the file after each change. Never returns.
    pub(crate) async fn write_changes(self: Rc<Self>) {
        let mut status = self.status.subscribe();
        loop {
            // Cannot fail, because `self` owns the sender.
            let _ = status.wait_for(|status| !matches!(status, Status::Written)).await;

            let version = self.version.get();
            let result = run_blocking(self.prepare_write()).await.and_then(|result| result);
            if let Err(error) = result {
                self.record_failure(&error);
                sleep(RETRY_DELAY).await;
            } else if version == self.version.get() {
                self.status.send_replace(Status::Written);
            } else {
                self.status.send_replace(Status::Pending { since: Instant::now() });
            }
        }
    }

    fn record_failure(&self, error: &io::Error) {
        let message =
            format!("cannot write {}: {error}", self.dir.folder.path(self.name).display());
        if self.error().is_none() {
            tracing::warn!("{message}");
        }
        self.status.send_replace(Status::Failed(Rc::new(io::Error::new(error.kind(), message))));
    }

    /// Returns a function that writes the current text, unless that or a later one is on the disk.
    fn prepare_write(&self) -> impl FnOnce() -> io::Result<()> + Send + 'static {
        let folder = self.dir.folder.clone();
        let name = self.name;
        let text = self.text.borrow().clone();
        let version = self.version.get();
        let written = self.written_version.clone();
        move || {
            // A thread that panicked has not written anything.
            let mut written = written.lock().unwrap_or_else(PoisonError::into_inner);
            if version > *written {
                replace(&*folder, name, |_| Ok(text))?;
                *written = version;
            }
            Ok(())
        }
    }
}
