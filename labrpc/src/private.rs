//! Creates files and directories that only their owner can access, whatever the umask. On Windows,
//! they inherit the permissions of their parent.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::path::Path;

/// Like [`File::options`].
pub fn options() -> OpenOptions {
    #[allow(unused_mut, reason = "only Unix has modes")]
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Like [`File::create`]. An existing file keeps its permissions.
///
/// # Errors
/// Returns an error if the file cannot be opened for writing.
pub fn create(path: &Path) -> io::Result<File> {
    options().write(true).create(true).truncate(true).open(path)
}

/// Like [`std::fs::create_dir_all`]. Missing parents get the usual permissions.
///
/// # Errors
/// Returns an error if a directory cannot be created.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)?;
    }
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)
}
