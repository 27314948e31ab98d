//! A machine's disk: an in-memory disk that is connected to the machine's power supply.

use labrpc::schema::Node;
use labrpc_sim::Sim;
use raft_wal::memory::MemoryDisk;
use raft_wal::{Blob, FileId, Folder};
use std::cell::RefCell;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

thread_local! {
    /// A folder must be `Send`, so it cannot hold the simulation itself.
    pub(crate) static SIM: RefCell<Option<Sim>> = const { RefCell::new(None) };
}

/// A disk as one incarnation of a node sees it. It stops with the node, and the node stops when its
/// power fails.
#[derive(Clone)]
pub(crate) struct MountedDisk {
    pub(crate) disk: MemoryDisk,
    pub(crate) node: Node,
    /// Set when the program exits, so that its destructors can still write.
    pub(crate) is_exiting: Arc<AtomicBool>,
}

struct File {
    folder: MountedDisk,
    blob: Box<dyn Blob>,
}

impl MountedDisk {
    fn change<T>(&self, change: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let sim = SIM.with_borrow(Option::clone);
        let sim = sim.filter(|sim| sim.is_up(self.node) || self.is_exiting.load(Ordering::Relaxed));
        let sim = sim.ok_or_else(|| io::Error::other("the machine is down"))?;
        let result = change();
        if self.disk.has_crashed() {
            sim.halt(self.node);
        }
        result
    }
}

impl Folder for MountedDisk {
    fn names(&self) -> io::Result<Vec<String>> {
        self.disk.names()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Blob>> {
        Ok(Box::new(File { folder: self.clone(), blob: self.disk.open(name)? }))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn Blob>> {
        Ok(Box::new(File { folder: self.clone(), blob: self.change(|| self.disk.create(name))? }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.change(|| self.disk.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.change(|| self.disk.remove(name))
    }

    fn sync(&self) -> io::Result<()> {
        self.change(|| self.disk.sync())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.disk.free_bytes()
    }

    fn random_u64(&self) -> io::Result<u64> {
        self.disk.random_u64()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.disk.path(name)
    }

    fn identity(&self, name: &str) -> io::Result<Option<FileId>> {
        self.disk.identity(name)
    }
}

impl Blob for File {
    fn length(&self) -> io::Result<u64> {
        self.blob.length()
    }

    fn read_at(&self, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
        self.blob.read_at(offset, limit)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.folder.change(|| self.blob.write_at(offset, bytes))
    }

    fn sync(&self) -> io::Result<()> {
        self.folder.change(|| self.blob.sync())
    }
}
