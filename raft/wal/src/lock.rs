//! Keeps other processes out of a data directory.
//!
//! The directory itself is locked, because an operator may delete a lock file that seems stale. The
//! `lock` file is locked too, for earlier versions and for systems that cannot lock a directory.

#![allow(clippy::disallowed_methods, reason = "the lint against files is for student code")]

use crate::error::{OpenError, io_context};
use fs4::{FileExt, TryLockError};
use std::fs::{File, OpenOptions};
use std::path::Path;

/// Holds the locks until it is dropped.
pub(crate) struct DirectoryLock(Vec<File>);

impl DirectoryLock {
    pub(crate) fn acquire(folder: &Path) -> Result<DirectoryLock, OpenError> {
        let path = folder.join("lock");
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
        let file = file.map_err(io_context("open", &path))?;
        // Name the trait, because newer versions of the standard library have `File::try_lock`.
        let mut lock = match FileExt::try_lock(&file) {
            Ok(()) => DirectoryLock(vec![file]),
            Err(TryLockError::WouldBlock) => return Err(OpenError::InUse(folder.to_owned())),
            Err(TryLockError::Error(error)) => return Err(io_context("lock", &path)(error)),
        };

        if let Ok(directory) = File::open(folder) {
            if let Err(TryLockError::WouldBlock) = FileExt::try_lock(&directory) {
                return Err(OpenError::InUse(folder.to_owned()));
            }
            lock.0.push(directory);
        }
        Ok(lock)
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing a file is not sufficient, because a child process that is being spawned may
        // briefly hold a copy of its descriptor.
        for file in self.0.iter().rev() {
            let _ = FileExt::unlock(file);
        }
    }
}
