//! A server's data directory, on a real or a simulated disk.

use crate::error::StartError;
use crate::settings::Settings;
use labrpc::Host;
use raft_wal::{Blob, Folder, RealFolder, Wal, replace};
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

/// A server's data directory. Clones refer to the same one.
#[derive(Clone)]
pub struct DataDir {
    pub(crate) folder: Arc<dyn Folder>,
    /// Does the work of the log's threads in a simulation.
    host: Option<Rc<dyn Host>>,
}

impl DataDir {
    pub(crate) fn real(path: &Path) -> DataDir {
        DataDir { folder: Arc::new(RealFolder::new(path)), host: None }
    }

    /// Returns the directory of a simulated node.
    pub fn simulated(folder: Arc<dyn Folder>, host: Rc<dyn Host>) -> DataDir {
        DataDir { folder, host: Some(host) }
    }

    pub(crate) fn open_log(&self, settings: &Settings) -> Result<Wal, StartError> {
        let identity = settings.identity()?;
        let options = settings.wal_options();
        Ok(match &self.host {
            Some(host) => Wal::open_simulated(self.folder.clone(), &identity, &options, host)?,
            None => Wal::open(self.folder.path(""), &identity, options)?,
        })
    }

    /// Returns the names of the files; none if the directory does not exist.
    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        Ok(ignore_not_found(self.folder.names())?.unwrap_or_default())
    }

    /// Fails unless the directory is readable or does not exist.
    pub(crate) fn check_access(&self) -> Result<(), StartError> {
        self.names().map(drop).map_err(|error| access_error(&self.folder.path(""), &error))
    }

    pub(crate) fn exists(&self, name: &str) -> bool {
        self.names().is_ok_and(|names| names.iter().any(|existing| existing == name))
    }

    /// Returns the text of a small file, or `None` if it does not exist.
    pub(crate) fn read(&self, name: &str) -> io::Result<Option<String>> {
        let Some(file) = ignore_not_found(self.folder.open(name))? else { return Ok(None) };
        match String::from_utf8(file.read_at(0, u64::MAX)?) {
            Ok(text) if !text.contains('\0') => Ok(Some(text)),
            _ => Err(self.damage_error(name, "is not text")),
        }
    }

    /// Like [`read`](Self::read), for a file that consists of whole lines. The beginning of a name
    /// or a number would otherwise pass for another one.
    pub(crate) fn read_lines(&self, name: &str) -> io::Result<Option<String>> {
        match self.read(name)? {
            Some(text) if !text.is_empty() && !text.ends_with('\n') => {
                Err(self.damage_error(name, "is truncated: its last line has no line break"))
            }
            text => Ok(text),
        }
    }

    /// Replaces a small file atomically.
    pub(crate) fn write(&self, name: &str, text: &str) -> io::Result<()> {
        replace(&*self.folder, name, |_| Ok(text.to_owned()))
    }

    /// Deletes a file if it exists.
    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        ignore_not_found(self.folder.remove(name)).map(drop)
    }

    pub(crate) fn invalid_line_error(&self, name: &str, line: &str) -> io::Error {
        match line.trim() {
            "" => self.damage_error(name, "is empty, or has an empty line"),
            line => self.damage_error(name, &format!("contains an invalid line: `{line}`")),
        }
    }

    fn damage_error(&self, name: &str, problem: &str) -> io::Error {
        let message = format!(
            "{} {problem}. If you cannot repair the file, replace this server: start one with a \
             new ID, an empty data directory, `--cluster-join` and `--cluster-replace`",
            self.folder.path(name).display()
        );
        io::Error::new(ErrorKind::InvalidData, message)
    }
}

/// Names the full path, because after `sudo -u` a relative one may lead into another user's home.
pub(crate) fn access_error(data: &Path, error: &io::Error) -> StartError {
    let path = std::path::absolute(data).unwrap_or_else(|_| data.to_owned());
    StartError::Other(format!(
        "cannot use the data directory {}: {error}. Set `--storage-data` to the full path of a \
         directory that this user can write",
        path.display()
    ))
}

/// Turns the error for a missing file into `None`.
pub(crate) fn ignore_not_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Reads or writes a file from its beginning.
pub(crate) struct FileCursor<'a> {
    file: &'a dyn Blob,
    offset: u64,
}

impl FileCursor<'_> {
    pub(crate) fn new(file: &dyn Blob) -> FileCursor<'_> {
        FileCursor { file, offset: 0 }
    }
}

impl Read for FileCursor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.file.read_at(self.offset, buffer.len() as u64)?;
        self.offset += bytes.len() as u64;
        bytes.as_slice().read(buffer)
    }
}

impl Write for FileCursor<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(self.offset, bytes)?;
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
