//! Lets one command at a time change a grades folder. Commands read a file, change it and write it
//! back, so two at once would lose a change.

use fs4::{FileExt, TryLockError};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

const FILE: &str = ".lock";

/// The lock files that this process holds. A command that calls another must not wait for itself.
static HELD: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

fn held() -> MutexGuard<'static, BTreeSet<PathBuf>> {
    HELD.lock().expect("no thread panics while it holds the lock")
}

/// The right to change a grades folder. It ends when it is dropped, or with the process.
#[derive(Debug)]
pub struct Lock {
    path: PathBuf,
    /// `None` if this process already had the lock, or the folder cannot be locked.
    file: Option<File>,
}

impl Lock {
    /// Locks the folder, after waiting for any other command that uses it.
    pub fn acquire(folder: &Path) -> Lock {
        if let Some(lock) = Lock::try_acquire(folder) {
            return lock;
        }
        note!("waiting for another command that uses {}", folder.display());
        loop {
            std::thread::sleep(std::time::Duration::from_millis(100));
            if let Some(lock) = Lock::try_acquire(folder) {
                return lock;
            }
        }
    }

    /// Locks the folder; `None` if another command uses it.
    pub(crate) fn try_acquire(folder: &Path) -> Option<Lock> {
        let path = folder.canonicalize().unwrap_or_else(|_| folder.to_owned()).join(FILE);
        let mut lock = Lock { path, file: None };
        if held().contains(&lock.path) {
            return Some(lock);
        }

        // The file may be a colleague's. If it cannot be created either, the folder is read-only,
        // which a command that writes reports itself.
        let file = File::options().append(true).create(true).open(&lock.path);
        let Ok(file) = file.or_else(|_| File::open(&lock.path)) else { return Some(lock) };
        match FileExt::try_lock(&file) {
            Ok(()) => {
                held().insert(lock.path.clone());
                lock.file = Some(file);
            }
            Err(TryLockError::WouldBlock) => return None,
            Err(TryLockError::Error(error)) => {
                note!("cannot lock {}: {error}. Run one command at a time", folder.display());
            }
        }
        Some(lock)
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if self.file.is_some() {
            held().remove(&self.path);
        }
    }
}
