//! Identifies and copies a download. Links inside it are never followed.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use xxhash_rust::xxh3::Xxh3;

/// Calls `visit` for a file, or for a folder and then its contents. Cargo's build output is left out.
fn walk(
    path: &Path,
    visit: &mut dyn FnMut(&Path, &fs::Metadata) -> io::Result<()>,
) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    visit(path, &metadata)?;
    let is_build_output = path.ends_with("target") && path.join("CACHEDIR.TAG").exists();
    if !metadata.is_dir() || is_build_output {
        return Ok(());
    }
    let mut entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    entries.iter().try_for_each(|entry| walk(&entry.path(), visit))
}

/// Returns a hash of a download's contents, which does not depend on its own name.
pub(super) fn fingerprint(download: &Path) -> io::Result<String> {
    let mut hash = Xxh3::new();
    let mut buffer = vec![0; 64 * 1024];
    walk(download, &mut |path, metadata| {
        hash.update(path.strip_prefix(download).unwrap_or(path).as_os_str().as_encoded_bytes());
        if metadata.is_file() {
            let mut file = File::open(path)?;
            while let count @ 1.. = file.read(&mut buffer)? {
                hash.update(&buffer[..count]);
            }
        }
        Ok(())
    })?;
    Ok(format!("{:08x}", hash.digest() >> 32))
}

/// Copies a download, unless `destination` exists. It appears there only when it is complete.
pub(super) fn store(download: &Path, destination: &Path) -> io::Result<()> {
    let Some(folder) = destination.parent().filter(|_| !destination.exists()) else {
        return Ok(());
    };
    fs::create_dir_all(folder)?;
    let temporary = tempfile::tempdir_in(folder)?;
    let root = temporary.path().join("copy");
    walk(download, &mut |path, metadata| {
        let mut copy = root.clone();
        copy.extend(path.strip_prefix(download).unwrap_or(path));
        if metadata.is_dir() {
            fs::create_dir(&copy)?;
        } else if metadata.is_file() {
            io::copy(&mut File::open(path)?, &mut File::create(&copy)?)?;
        } else if metadata.is_symlink() {
            // Staff are asked about a link that has a lab file's name.
            #[cfg(unix)]
            std::os::unix::fs::symlink(fs::read_link(path)?, &copy)?;
        }
        Ok(())
    })?;
    fs::rename(root, destination)
}
