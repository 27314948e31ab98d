//! Copies of a data directory in memory, and what operators do to its files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

/// A file's content. Log segments are mostly zeros, which are not kept.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Content {
    pub(super) start: Vec<u8>,
    length: u64,
}

impl Content {
    fn read(path: &Path) -> Content {
        let bytes = fs::read(path).expect("the file is readable");
        let mut start = &bytes[..];
        for zeros in [&[0; 4096][..], &[0]] {
            while let Some(rest) = start.strip_suffix(zeros) {
                start = rest;
            }
        }
        Content { start: start.to_vec(), length: bytes.len() as u64 }
    }

    pub(super) fn zeroed(&self) -> Content {
        Content { start: Vec::new(), length: self.length }
    }

    /// Returns the first bytes of the file.
    pub(super) fn truncated(&self, length: usize) -> Content {
        let start = self.start[..length.min(self.start.len())].to_vec();
        Content { start, length: self.length.min(length as u64) }
    }

    /// Keeps the inode, like `cp` or a disk image, so that the server cannot tell from that.
    fn write(&self, path: &Path) {
        let mut file = File::create(path).expect("the file is writable");
        file.write_all(&self.start).expect("the disk has space");
        file.set_len(self.length).expect("the disk has space");
    }
}

/// Files by their paths, relative to the working directory of a server.
pub(super) type Files = BTreeMap<PathBuf, Content>;

/// Reads all files of a stopped server.
pub(super) fn read(home: &Path) -> Files {
    let mut files = Files::new();
    let mut folders = vec![home.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("the directory exists") {
            let path = entry.expect("the directory is readable").path();
            if path.is_dir() {
                folders.push(path);
            } else {
                let name = path.strip_prefix(home).expect("the file is inside");
                files.insert(name.to_owned(), Content::read(&path));
            }
        }
    }
    files
}

/// Returns a name for a path that is the same on every server, and in every run.
pub(super) fn pattern(path: &Path) -> String {
    let mut path = path.to_owned();
    if path.extension().is_some_and(|extension| extension == "snapshot") {
        path.set_file_name("*.snapshot");
    }
    path.display().to_string().replace("s1", "ID").replace("s2", "ID").replace("s3", "ID")
}

/// Returns the last file or directory with this pattern.
pub(super) fn find<'a>(files: &'a Files, wanted: &str) -> Option<&'a Path> {
    files.keys().rev().flat_map(|path| path.ancestors()).find(|path| pattern(path) == wanted)
}

/// Returns what `source` has in place of `target`, which is a file or a directory.
pub(super) fn counterpart(source: &Files, target: &Path) -> Files {
    let mut files = Files::new();
    let Some(root) = find(source, &pattern(target)) else { return files };
    for (path, content) in source {
        if let Ok(rest) = path.strip_prefix(root) {
            files.insert(target.iter().chain(rest).collect(), content.clone());
        }
    }
    files
}

/// Leaves exactly these files in `target`, which is a file or a directory.
pub(super) fn replace(home: &Path, target: &Path, files: &Files) {
    prune(home, target, files);
    for (path, content) in files {
        let path = home.join(path);
        fs::create_dir_all(path.parent().expect("a file has a parent")).expect("a directory");
        content.write(&path);
    }
}

fn prune(home: &Path, target: &Path, kept: &Files) {
    let path = home.join(target);
    if path.is_dir() {
        for entry in fs::read_dir(&path).expect("the directory exists") {
            prune(home, &target.join(entry.expect("the directory is readable").file_name()), kept);
        }
        if !kept.keys().any(|file| file.starts_with(target)) {
            fs::remove_dir(path).expect("the directory is empty");
        }
    } else if !kept.contains_key(target) {
        fs::remove_file(path).expect("the file exists");
    }
}
