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
    out: Option<BufWriter<Box<dyn Write>>>,
    /// What `out` writes to, if the destination is a regular file.
    new: Option<Replacement>,
}

/// Returns whether the path means standard output.
pub(crate) fn is_stdout(path: &Path) -> bool {
    path == Path::new("-") || path == Path::new("/dev/stdout")
}

impl Output {
    /// Opens a destination. `-` means standard output.
    pub(crate) fn create(path: &Path) -> Result<Output, Failure> {
        if is_stdout(path) {
            let out = Some(BufWriter::new(Box::new(io::stdout()) as Box<dyn Write>));
            return Ok(Output { name: "standard output".to_owned(), out, new: None });
        }
        let name = path.display().to_string();
        let (out, new) = open(path).map_err(|error| write_error(&name, &error))?;
        Ok(Output { name, out: Some(BufWriter::new(out)), new })
    }

    /// Returns whether writing can start over from the beginning.
    pub(crate) fn is_file(&self) -> bool {
        self.new.is_some()
    }

    pub(crate) fn write_error(&self, error: &io::Error) -> Failure {
        write_error(&self.name, error)
    }

    /// Completes the output. An existing file is not replaced until this is called.
    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        let result = (|| {
            self.out.take().map_or(Ok(()), |mut out| out.flush())?;
            if let Some(replacement) = self.new.take() {
                replacement.file().sync_all()?;
                replacement.commit()?;
            }
            Ok(())
        })();
        result.map_err(|error| self.write_error(&error))
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.as_mut().map_or(Ok(0), |out| out.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.as_mut().map_or(Ok(()), Write::flush)
    }
}

fn write_error(name: &str, error: &io::Error) -> Failure {
    Failure::Usage(format!("cannot write {name}: {error}"))
}

type Destination = (Box<dyn Write>, Option<Replacement>);

fn open(path: &Path) -> io::Result<Destination> {
    // Follow a symbolic link and replace its target.
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let is_special = fs::symlink_metadata(&target).is_ok_and(|metadata| !metadata.is_file());
    if is_special {
        return Ok((
            Box::new(private::options().write(true).create(true).truncate(false).open(&target)?),
            None,
        ));
    }
    let replacement = Replacement::create(&target, Options { is_private: true, is_shared: false })?;
    let file = replacement.file();
    #[cfg(unix)]
    if let Ok(old_metadata) = fs::metadata(&target) {
        use std::os::unix::fs::PermissionsExt;
        // A file that everybody can read was most likely created that way by default. Any other
        // mode was chosen.
        if old_metadata.permissions().mode() & 0o004 == 0 {
            file.set_permissions(old_metadata.permissions())?;
        }
    }
    Ok((Box::new(file.try_clone()?), Some(replacement)))
}
