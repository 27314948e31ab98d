//! The destination of a command's results: a file, a pipe, a device or standard output.
//!
//! Invariants
//! - An existing file is left intact until its replacement is complete.
//! - Anything other than a regular file is written to directly and never replaced.
//! - Only its owner can read a new file.
//! - An incomplete write is always an error, even if the reader of a pipe has exited.

use crate::Failure;
use labrpc::atomic::{Options, Replacement};
use labrpc::private;
use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::Path;

/// An open destination.
pub(crate) struct Output {
    /// The name to show in messages.
    pub(crate) name: String,
    out: BufWriter<Box<dyn Write>>,
    /// What `out` writes to, if the destination is a regular file.
    replacement: Option<Replacement>,
}

/// Returns whether the path means standard output.
pub(crate) fn is_stdout(path: &Path) -> bool {
    path == Path::new("-") || path == Path::new("/dev/stdout")
}

impl Output {
    /// Opens a destination. `-` means standard output.
    pub(crate) fn create(path: &Path) -> Result<Output, Failure> {
        if is_stdout(path) {
            let out = BufWriter::new(Box::new(io::stdout()) as Box<dyn Write>);
            return Ok(Output { name: "standard output".to_owned(), out, replacement: None });
        }
        open(path).map_err(|error| write_error(&path.display().to_string(), &error))
    }

    /// Returns whether writing can start over from the beginning.
    pub(crate) fn is_file(&self) -> bool {
        self.replacement.is_some()
    }

    pub(crate) fn write_error(&self, error: &io::Error) -> Failure {
        write_error(&self.name, error)
    }

    /// Completes the output. An existing file is not replaced until this is called.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        let Output { name, mut out, replacement } = self;
        let flushed = out.flush();
        drop(out);
        flushed.map_err(|error| write_error(&name, &error))?;

        if let Some(replacement) = replacement {
            replacement.commit_durably().map_err(|error| write_error(&name, &error))?;
        }
        Ok(())
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn write_error(name: &str, error: &io::Error) -> Failure {
    Failure::Usage(format!("cannot write {name}: {error}"))
}

fn open(path: &Path) -> io::Result<Output> {
    let name = path.display().to_string();
    // Follow a symbolic link and replace its target.
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let is_special = fs::symlink_metadata(&target).is_ok_and(|metadata| !metadata.is_file());
    if is_special {
        let file = private::options().write(true).create(true).truncate(false).open(&target)?;
        return Ok(Output { name, out: BufWriter::new(Box::new(file)), replacement: None });
    }

    // A scheduled backup may start while the previous one is still running.
    let replacement = Replacement::create(&target, Options { is_private: true, is_shared: true })?;
    let file = replacement.file().try_clone()?;
    #[cfg(unix)]
    if let Ok(old_metadata) = fs::metadata(&target) {
        use std::os::unix::fs::PermissionsExt;
        const READABLE_BY_OTHERS: u32 = 0o004;

        // Keep the old file's mode, unless everybody can read it: that was most likely the default,
        // whereas any other mode was chosen.
        if old_metadata.permissions().mode() & READABLE_BY_OTHERS == 0 {
            file.set_permissions(old_metadata.permissions())?;
        }
    }
    Ok(Output { name, out: BufWriter::new(Box::new(file)), replacement: Some(replacement) })
}
