//! An in-memory disk that can crash before or after any change. The log's tests, lab 5 and the
//! simulated server all use it.
//!
//! Unsynced data is randomly lost, kept, or torn at sector boundaries. Unsynced file names may
//! revert to their previous state. After a failed sync, the simulated operating system considers
//! the data written although it is not on the disk.

use crate::files::{Blob, FileId, Folder};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const SECTOR: usize = 512;

#[derive(Clone, Default)]
struct Content {
    /// The contents that a reader sees.
    cached: Vec<u8>,
    /// The contents that survive a crash.
    durable: Vec<u8>,
    /// The sectors that the next sync writes.
    dirty: BTreeSet<usize>,
}

/// A change to the file names. Numbers identify files: they are indexes into `State::files`.
#[derive(Clone)]
enum NameChange {
    Create { name: String, file: usize },
    Rename { from: String, to: String, file: usize },
    Remove(String),
}

/// A change to the disk, with what is needed to undo it.
pub(crate) enum Change {
    /// The previous contents of the file from offset `at` to its end.
    Written { file: usize, at: usize, old_bytes: Vec<u8> },
    /// The previous file names.
    Names(BTreeMap<String, usize>),
    /// The file with this number was synced.
    Synced(usize),
}

/// What a disk records so that it can be rewound to any moment.
#[derive(Default)]
pub(crate) struct Journal {
    pub(crate) changes: Vec<Change>,
    /// The most recent salt. Salts come from a counter, so that a resumed log cannot repeat one.
    pub(crate) last_random: u64,
}

/// The contents of a disk, and the faults that it is set to have.
pub struct State {
    files: Vec<Content>,
    /// The directory as readers see it: each name with its index into `files`.
    pub(crate) names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    unsynced_names: Vec<NameChange>,
    random: Pcg64Mcg,
    pub(crate) journal: Option<Journal>,
    /// The number of changes so far.
    pub changes: u64,
    /// The number of the change at which the power fails.
    pub crash_at: u64,
    /// Whether the next sync of a file fails.
    pub fail_sync: bool,
    /// The maximum total size of all files in bytes.
    pub capacity: u64,
    /// Whether the limit is a quota, which cannot be detected until it is exceeded.
    pub quota: bool,
    /// The birth time of all files, which distinguishes them from their copies.
    pub birth_time: u128,
}

/// The simulated disk. Clones share the same contents.
#[derive(Clone)]
pub struct MemoryDisk(Arc<Mutex<State>>);

impl MemoryDisk {
    /// Creates an empty disk. The seed decides what survives each crash.
    pub fn new(seed: u64) -> MemoryDisk {
        MemoryDisk(Arc::new(Mutex::new(State {
            files: Vec::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            unsynced_names: Vec::new(),
            random: Pcg64Mcg::seed_from_u64(seed),
            journal: None,
            changes: 0,
            crash_at: u64::MAX,
            fail_sync: false,
            capacity: u64::MAX,
            quota: false,
            birth_time: seed.into(),
        })))
    }

    /// Locks the disk's state.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the power has failed.
    pub fn has_crashed(&self) -> bool {
        let state = self.state();
        state.changes >= state.crash_at
    }

    /// Restores the power. The fate of unsynced data is decided at random.
    pub fn restart(&self) {
        let state = &mut *self.state();

        // Either each unsynced change survives with even odds, or all of them share one fate.
        let all_survive = state.random.random_bool(0.5);
        let is_torn = state.random.random_bool(0.5);
        let survives =
            |random: &mut Pcg64Mcg| if is_torn { random.random_bool(0.5) } else { all_survive };

        for name_change in std::mem::take(&mut state.unsynced_names) {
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
    pub fn flip(&self, name: &str, offset: usize, bit: u8) {
        let state = &mut *self.state();
        let file = &mut state.files[state.names[name]];
        file.cached[offset] ^= 1 << bit;
        file.durable = file.cached.clone();
    }

    /// Returns the contents of a file.
    pub fn bytes(&self, name: &str) -> Vec<u8> {
        let state = self.state();
        state.files[state.names[name]].cached.clone()
    }

    /// Returns a copy in the same state with a different random seed.
    pub fn copy(&self, seed: u64) -> MemoryDisk {
        let copy = MemoryDisk::new(seed);
        let state = self.state();
        let mut copied = copy.state();
        copied.files = state.files.clone();
        copied.names = state.names.clone();
        copied.durable_names = state.durable_names.clone();
        copied.unsynced_names = state.unsynced_names.clone();
        drop(copied);
        copy
    }

    /// Returns a copy of every block, whose files cannot be told from the originals.
    pub fn image(&self, seed: u64) -> MemoryDisk {
        let image = self.copy(seed);
        image.state().birth_time = self.state().birth_time;
        image
    }

    /// Lets another program use all but this many bytes. `None` frees the space again.
    pub fn set_free_space(&self, bytes: Option<u64>) {
        let mut state = self.state();
        state.capacity = bytes.map_or(u64::MAX, |bytes| state.used_bytes() + bytes);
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
            NameChange::Create { name, file } => {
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
    fn used_bytes(&self) -> u64 {
        self.names.values().map(|file| self.files[*file].cached.len() as u64).sum()
    }

    fn free_bytes(&self) -> u64 {
        self.capacity.saturating_sub(self.used_bytes())
    }

    /// Returns what readers see of every file that was ever created.
    pub(crate) fn contents(&self) -> Vec<Vec<u8>> {
        self.files.iter().map(|file| file.cached.clone()).collect()
    }

    /// Counts a change. Returns an error if the power has failed before it, so that it has no
    /// effect.
    fn count_change(&mut self) -> io::Result<()> {
        self.changes += 1;
        if self.changes > self.crash_at { Err(power_failure_error()) } else { Ok(()) }
    }

    /// Returns an error if the power fails during the change that was counted last. A write or a
    /// rename still takes effect in that case, but a sync does not.
    fn check_power(&self) -> io::Result<()> {
        if self.changes < self.crash_at { Ok(()) } else { Err(power_failure_error()) }
    }

    fn change_name(&mut self, name_change: NameChange) -> io::Result<()> {
        self.count_change()?;
        if let Some(journal) = &mut self.journal {
            journal.changes.push(Change::Names(self.names.clone()));
        }
        name_change.clone().apply(&mut self.names);
        self.unsynced_names.push(name_change);
        self.check_power()
    }
}

impl Folder for MemoryDisk {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.state().names.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Blob>> {
        let file = *self.state().names.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(MemoryFile { disk: self.clone(), file }))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn Blob>> {
        let state = &mut *self.state();
        state.files.push(Content::default());
        let file = state.files.len() - 1;
        state.change_name(NameChange::Create { name: name.to_owned(), file })?;
        Ok(Box::new(MemoryFile { disk: self.clone(), file }))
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
        state.count_change()?;
        state.check_power()?;
        state.unsynced_names.clear();
        state.durable_names = state.names.clone();
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let state = self.state();
        Ok(if state.quota { u64::MAX } else { state.free_bytes() })
    }

    fn random_u64(&self) -> io::Result<u64> {
        let state = &mut *self.state();
        let Some(journal) = &mut state.journal else { return Ok(state.random.random()) };
        // The step is odd, so the counter takes every value before it repeats one.
        journal.last_random = journal.last_random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        Ok(journal.last_random)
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

struct MemoryFile {
    disk: MemoryDisk,
    file: usize,
}

impl Blob for MemoryFile {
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
        let state = &mut *self.disk.state();
        let free = state.free_bytes();
        state.count_change()?;

        let file = &mut state.files[self.file];
        let start = offset as usize;
        let end = offset as usize + bytes.len();
        if end.saturating_sub(file.cached.len()) as u64 > free {
            let full =
                if state.quota { io::ErrorKind::QuotaExceeded } else { io::ErrorKind::StorageFull };
            return Err(full.into());
        }

        if let Some(journal) = &mut state.journal {
            // Save everything to the end of the file, so that undoing also restores its length.
            let old_bytes = file.cached.get(start..).unwrap_or_default().to_vec();
            journal.changes.push(Change::Written { file: self.file, at: start, old_bytes });
        }

        if file.cached.len() < end {
            file.cached.resize(end, 0);
        }
        file.cached[start..end].copy_from_slice(bytes);
        file.dirty.extend(start / SECTOR..end.div_ceil(SECTOR));
        state.check_power()
    }

    fn sync(&self) -> io::Result<()> {
        let state = &mut *self.disk.state();
        state.count_change()?;
        state.check_power()?;
        if let Some(journal) = &mut state.journal {
            journal.changes.push(Change::Synced(self.file));
        }

        let failed = std::mem::take(&mut state.fail_sync);
        let file = &mut state.files[self.file];
        // A failed sync also clears the dirty sectors, so a second sync does not write them.
        for sector in std::mem::take(&mut file.dirty) {
            if !failed {
                file.persist_sector(sector);
            }
        }
        if failed { Err(io::Error::other("input/output error")) } else { Ok(()) }
    }
}

#[test]
fn a_sync_is_skipped_only_if_it_repeats_the_last_one() -> io::Result<()> {
    let disk = MemoryDisk::new(0);
    let file = crate::files::SyncedOnce::new(disk.create("a")?);
    for _ in 0..2 {
        for expected_syncs in [1, 0] {
            let before = disk.state().changes;
            file.sync()?;
            assert_eq!(disk.state().changes - before, expected_syncs);
        }
        file.write_at(0, b"x")?;
    }
    Ok(())
}
