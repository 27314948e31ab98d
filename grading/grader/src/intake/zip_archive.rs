//! Reads zip archives. Only the required entries are decompressed.

use super::collect::{Anomaly, Collector, Handling};
use super::input::Input;
use super::names;
use zip::ZipArchive;
use zip::result::ZipError;

/// Reads the archive at `path`. `inside` is the number of enclosing archives.
pub(super) fn read_archive(seen: &mut Collector, path: &str, input: Input, inside: usize) {
    let mut archive = match input.unzip(false) {
        Ok(archive) => archive,
        Err(ZipError::Io(why)) => return seen.record_io_error(path, &why),
        Err(_) => return seen.record_damage(path),
    };
    for index in 0..archive.len() {
        if seen.is_full() {
            break;
        }
        let Some(name) = archive.name_for_index(index) else { continue };
        let name = names::join_path(path, name);
        read_entry(seen, &mut archive, index, &name, inside + 1);
    }
}

/// Reads an entry, if it is needed.
pub(super) fn read_entry(
    seen: &mut Collector,
    archive: &mut ZipArchive<Input>,
    index: usize,
    path: &str,
    inside: usize,
) {
    let want = seen.classify(path, inside);
    if want == Handling::Nothing {
        return;
    }
    match archive.by_index(index) {
        Ok(entry) if entry.is_symlink() => seen.record_anomaly(Anomaly::Link, path),
        Ok(mut entry) => seen.read(want, path, &mut entry, inside),
        Err(ZipError::UnsupportedArchive(ZipError::PASSWORD_REQUIRED)) => {
            seen.record_read_error(
                "The archive is encrypted. Submit it again without a password.".to_owned(),
            );
        }
        Err(ZipError::UnsupportedArchive(_)) => seen.reject(
            path,
            "uses an unsupported compression method. Submit it again as an ordinary zip archive.",
        ),
        Err(ZipError::Io(why)) => seen.record_io_error(path, &why),
        Err(_) => seen.record_damage(path),
    }
}
