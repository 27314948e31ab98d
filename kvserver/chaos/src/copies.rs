//! Copies data directories, either to start them alongside their originals or to restore them once
//! they are stale. Also corrupts snapshots.
//!
//! A block-level clone has the same inodes as its original, so its server cannot detect it. Here, a
//! clone is simulated by a copy whose `origin` file contains no inodes.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Copies a folder while its server may be running, so the copy can be inconsistent.
pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    remove(to)?;
    let result =
        raftlab_cargo::output(Command::new("cp").args(["-r", "--sparse=always"]).args([from, to]));
    match result {
        // It is not an error if files are deleted during the copy.
        Err(error) if !to.is_dir() => Err(io::Error::other(error)),
        _ => Ok(()),
    }
}

/// Makes a copy look like a clone of the disk.
pub(crate) fn disguise_as_clone(folder: &Path) -> io::Result<()> {
    let origin = folder.join("origin");
    let text = match fs::read_to_string(&origin) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        text => text?,
    };
    let kept_lines =
        text.lines().filter(|line| !line.starts_with("file ")).map(|line| format!("{line}\n"));
    fs::write(origin, kept_lines.collect::<String>())
}

/// Removes the files and folders in a folder.
pub(crate) fn empty(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
    }
    Ok(())
}

/// Removes a folder if it exists.
pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Returns the newest snapshot in a folder, if there is one.
pub(crate) fn newest_snapshot(folder: &Path) -> io::Result<Option<PathBuf>> {
    let files = fs::read_dir(folder)?
        .map(|file| file.map(|file| file.path()))
        .collect::<io::Result<Vec<_>>>()?;
    Ok(files
        .into_iter()
        .filter(|file| file.extension().is_some_and(|extension| extension == "snapshot"))
        .max())
}

/// Corrupts the last byte of the newest snapshot in a folder.
pub(crate) fn damage_snapshot(folder: &Path) -> io::Result<()> {
    let newest_snapshot = newest_snapshot(folder)?
        .ok_or_else(|| io::Error::other(format!("{} has no snapshot", folder.display())))?;
    let mut bytes = fs::read(&newest_snapshot)?;
    if let Some(last) = bytes.last_mut() {
        *last ^= 0x5a;
    }
    fs::write(newest_snapshot, bytes)
}

#[test]
fn a_lost_disk_also_loses_the_files_next_to_the_data_directory() -> io::Result<()> {
    let disk = tempfile::tempdir()?;
    fs::create_dir(disk.path().join("s4"))?;
    for file in ["s4/members", "member-s4"] {
        fs::write(disk.path().join(file), "")?;
    }
    empty(disk.path())?;
    assert_eq!(fs::read_dir(disk.path())?.count(), 0);
    Ok(())
}
