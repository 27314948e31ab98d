//! An in-memory disk that can crash before or after any change.
//!
//! Unsynced data is randomly lost, kept, or torn at sector boundaries. Unsynced file names may
//! revert to their previous state. After a failed sync, the simulated operating system considers
//! the data written although it is not on the disk.

use raft_wal::{Blob, FileId, Folder};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

const SECTOR: usize = 512;

#[derive(Default)]
struct Content {
    /// The contents that a reader sees.
    cached: Vec<u8>,
    /// The contents that survive a crash.
    durable: Vec<u8>,
    /// The sectors that the next sync writes.
    dirty: BTreeSet<usize>,
}

/// A change to the file names.
#[derive(Clone)]
enum NameChange {
    Create(String, usize),
    Rename { from: String, to: String, file: usize },
    Remove(String),
}

pub(crate) struct State {
    files: Vec<Content>,
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    unsynced: Vec<NameChange>,
    random: Pcg64Mcg,
    /// The number of changes so far.
    pub(crate) changes: u64,
    /// The number of the change at which the power fails.
    pub(crate) crash_at: u64,
    /// Whether the next sync of a file fails.
    pub(crate) fail_sync: bool,
    /// The maximum total size of all files in bytes.
    pub(crate) capacity: u64,
    /// Whether the limit is a quota, which cannot be detected until it is exceeded.
    pub(crate) quota: bool,
    /// The birth time of all files, which distinguishes them from their copies.
    pub(crate) birth_time: u128,
}

/// The simulated disk. Clones share the same contents.
#[derive(Clone)]
pub(crate) struct TestDisk(Arc<Mutex<State>>);

impl TestDisk {
    pub(crate) fn new(seed: u64) -> TestDisk {
        TestDisk(Arc::new(Mutex::new(State {
            files: Vec::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            unsynced: Vec::new(),
            random: Pcg64Mcg::seed_from_u64(seed),
            changes: 0,
            crash_at: u64::MAX,
            fail_sync: false,
            capacity: u64::MAX,
            quota: false,
            birth_time: seed.into(),
        })))
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no test panics while it holds the lock")
    }

    pub(crate) fn has_crashed(&self) -> bool {
        let state = self.state();
        state.changes >= state.crash_at
    }

    /// Restores the power. The fate of unsynced data is decided at random.
    pub(crate) fn restart(&self) {
        let state = &mut *self.state();
        let keep = state.random.random_bool(0.5);
        let torn = state.random.random_bool(0.5);
        let survives = |random: &mut Pcg64Mcg| if torn { random.random_bool(0.5) } else { keep };
        for name_change in std::mem::take(&mut state.unsynced) {
            if survives(&mut state.random) {
                name_change.apply(&mut state.durable_names);
            }
        }
        state.names = state.durable_names.clone();
        for file in &mut state.files {
            for sector in std::mem::take(&mut file.dirty) {
                if survives(&mut state.random) {
                    file.persist_sector(sector);
                }
            }
            file.cached = file.durable.clone();
        }
        state.crash_at = u64::MAX;
    }

    /// Flips one bit of a file, in both its durable and its cached contents.
    pub(crate) fn flip(&self, name: &str, offset: usize, bit: u8) {
        let state = &mut *self.state();
        let file = &mut state.files[state.names[name]];
        file.cached[offset] ^= 1 << bit;
        file.durable = file.cached.clone();
    }

    /// Returns the contents of a file.
    pub(crate) fn bytes(&self, name: &str) -> Vec<u8> {
        let state = self.state();
        state.files[state.names[name]].cached.clone()
    }

    /// Returns a copy in the same state with a different random seed.
    pub(crate) fn copy(&self, seed: u64) -> TestDisk {
        let copy = TestDisk::new(seed);
        let state = self.state();
        let file = |file: &Content| Content {
            cached: file.cached.clone(),
            durable: file.durable.clone(),
            dirty: file.dirty.clone(),
        };
        let mut new = copy.state();
        new.files = state.files.iter().map(file).collect();
        new.names = state.names.clone();
        new.durable_names = state.durable_names.clone();
        new.unsynced = state.unsynced.clone();
        drop(new);
        copy
    }
}

impl Content {
    /// Makes one sector durable.
    fn persist_sector(&mut self, sector: usize) {
        let start = sector * SECTOR;
        let end = self.cached.len().min((sector + 1) * SECTOR);
        if self.durable.len() < end {
            self.durable.resize(end, 0);
        }
        self.durable[start..end].copy_from_slice(&self.cached[start..end]);
    }
}

impl NameChange {
    fn apply(self, names: &mut BTreeMap<String, usize>) {
        match self {
            NameChange::Create(name, file) => {
                names.insert(name, file);
            }
            // A rename moves a file, not whatever has that name: if the file's creation was lost,
            // so is the rename.
            NameChange::Rename { from, to, file } => {
                if names.get(&from) == Some(&file) {
                    names.remove(&from);
                    names.insert(to, file);
                }
            }
            NameChange::Remove(name) => {
                names.remove(&name);
            }
        }
    }
}

fn power_failure_error() -> io::Error {
    io::Error::other("the power failed")
}

impl State {
    fn free_bytes(&self) -> u64 {
        let used: usize = self.names.values().map(|file| self.files[*file].cached.len()).sum();
        self.capacity.saturating_sub(used as u64)
    }

    /// Counts a change. Returns `false` for the change at which the power fails: it may still take
    /// effect, but the caller receives an error.
    fn count_change(&mut self) -> io::Result<bool> {
        self.changes += 1;
        if self.changes > self.crash_at {
            Err(power_failure_error())
        } else {
            Ok(self.changes < self.crash_at)
        }
    }

    fn change_name(&mut self, name_change: NameChange) -> io::Result<()> {
        let completes = self.count_change()?;
        name_change.clone().apply(&mut self.names);
        self.unsynced.push(name_change);
        if completes { Ok(()) } else { Err(power_failure_error()) }
    }
}

impl Folder for TestDisk {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.state().names.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Blob>> {
        let file = *self.state().names.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(TestFile { disk: self.clone(), file }))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn Blob>> {
        let state = &mut *self.state();
        state.files.push(Content::default());
        let file = state.files.len() - 1;
        state.change_name(NameChange::Create(name.to_owned(), file))?;
        Ok(Box::new(TestFile { disk: self.clone(), file }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state();
        let file = *state.names.get(from).ok_or(io::ErrorKind::NotFound)?;
        state.change_name(NameChange::Rename { from: from.to_owned(), to: to.to_owned(), file })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.state();
        state.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        state.change_name(NameChange::Remove(name.to_owned()))
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.state();
        if !state.count_change()? {
            return Err(power_failure_error());
        }
        state.unsynced.clear();
        state.durable_names = state.names.clone();
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let state = self.state();
        Ok(if state.quota { u64::MAX } else { state.free_bytes() })
    }

    fn random_u64(&self) -> io::Result<u64> {
        Ok(self.state().random.random())
    }

    fn path(&self, name: &str) -> PathBuf {
        PathBuf::from("disk").join(name)
    }

    fn identity(&self, name: &str) -> io::Result<Option<FileId>> {
        let state = self.state();
        Ok(Some(FileId {
            inode: *state.names.get(name).ok_or(io::ErrorKind::NotFound)? as u64,
            born: state.birth_time,
        }))
    }
}

struct TestFile {
    disk: TestDisk,
    file: usize,
}

impl Blob for TestFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.disk.state().files[self.file].cached.len() as u64)
    }

    fn read_at(&self, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
        let state = self.disk.state();
        let bytes = &state.files[self.file].cached;
        let start = bytes.len().min(offset as usize);
        let end = bytes.len().min(offset.saturating_add(limit) as usize);
        Ok(bytes[start..end].to_vec())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.disk.state();
        let free = state.free_bytes();
        let completes = state.count_change()?;
        let file = &mut state.files[self.file];
        let start = offset as usize;
        let end = offset as usize + bytes.len();
        if end.saturating_sub(file.cached.len()) as u64 > free {
            let full =
                if state.quota { io::ErrorKind::QuotaExceeded } else { io::ErrorKind::StorageFull };
            return Err(full.into());
        }
        if file.cached.len() < end {
            file.cached.resize(end, 0);
        }
        file.cached[start..end].copy_from_slice(bytes);
        file.dirty.extend(start / SECTOR..end.div_ceil(SECTOR));
        if completes { Ok(()) } else { Err(power_failure_error()) }
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        if !state.count_change()? {
            return Err(power_failure_error());
        }
        let failed = std::mem::take(&mut state.fail_sync);
        let file = &mut state.files[self.file];
        for sector in std::mem::take(&mut file.dirty) {
            if !failed {
                file.persist_sector(sector);
            }
        }
        if failed { Err(io::Error::other("input/output error")) } else { Ok(()) }
    }
}
