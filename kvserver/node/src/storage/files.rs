//! The small text files in a server's data directory.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

/// Returns the text of a file, or `None` if it does not exist.
pub(crate) fn read(file: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(file) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Replaces a file atomically.
pub(crate) fn write(path: &Path, text: &str) -> io::Result<()> {
    write_with(path, |file, _| file.write_all(text.as_bytes()))
}

/// Replaces a file atomically. `fill` receives the new file and its temporary path.
pub(crate) fn write_with(
    path: &Path,
    fill: impl FnOnce(&mut File, &Path) -> io::Result<()>,
) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = labrpc::private::create(&new)?;
    fill(&mut file, &new)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    let folder = path.parent().unwrap_or(Path::new("."));
    if cfg!(unix) { File::open(folder)?.sync_all() } else { Ok(()) }
}

/// Warns if other accounts can look into the data directory. Earlier versions created its files for everybody.
pub(crate) fn warn_if_shared(folder: &Path) {
    #[cfg(unix)]
    if folder.metadata().is_ok_and(|found| std::os::unix::fs::MetadataExt::mode(&found) & 0o055 != 0) {
        tracing::warn!(
            "other accounts can open the data directory, which holds all values and password hashes. Run `chmod 700 {}`",
            folder.display()
        );
    }
    #[cfg(not(unix))]
    let _ = folder;
}

pub(crate) fn bad_line(file: &Path, line: &str) -> io::Error {
    let what = format!("{} contains an invalid line: `{}`", file.display(), line.trim());
    io::Error::new(ErrorKind::InvalidData, what)
}
