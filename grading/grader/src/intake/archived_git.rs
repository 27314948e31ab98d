//! Copies what git needs out of the first `.git` folder in an archive.
//!
//! Invariant: only objects are written to disk, under names that consist of hexadecimal digits.
//! Branches stay in memory.

use super::names;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use tempfile::TempDir;

/// The most that is copied. A repository that is larger has no history here.
const MAX_BYTES: u64 = 256 * 1024 * 1024;

#[derive(Default)]
pub(super) struct ArchivedGit {
    /// The path up to and including `.git`.
    root: Vec<String>,
    /// `HEAD`, `packed-refs`, `shallow` and the branches.
    texts: BTreeMap<String, String>,
    folder: Option<TempDir>,
    bytes: u64,
}

fn is_object(path: &[String]) -> bool {
    let is_hex = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let [objects, folder, name] = path else { return false };
    let pack = name.strip_prefix("pack-").and_then(|name| name.split_once('.'));
    let is_pack = folder == "pack"
        && pack.is_some_and(|(id, kind)| is_hex(id) && ["pack", "idx"].contains(&kind));
    objects == "objects" && (is_pack || (is_hex(folder) && is_hex(name)))
}

impl ArchivedGit {
    /// Whether this file is needed.
    pub(super) fn needs_file(&mut self, path: &[String]) -> bool {
        let Some(index) = path.iter().position(|name| name == ".git") else { return false };
        let (root, git_path) = path.split_at(index + 1);
        let name = git_path.join("/");
        let is_text = ["HEAD", "packed-refs", "shallow"].contains(&name.as_str())
            || name.starts_with("refs/heads/");
        if self.root.is_empty() && (is_text || is_object(git_path)) {
            self.root = root.to_vec();
        }
        self.root == root && (is_text || is_object(git_path)) && self.bytes <= MAX_BYTES
    }

    /// Copies a file that is [needed](Self::needs_file).
    pub(super) fn copy(&mut self, path: &str, reader: &mut dyn Read) -> io::Result<()> {
        const MAX_TEXT_BYTES: u64 = 1024 * 1024;
        let path = names::split_path(path).0.split_off(self.root.len());
        if !is_object(&path) {
            let text = io::read_to_string(reader.take(MAX_TEXT_BYTES))?;
            self.bytes += text.len() as u64;
            self.texts.insert(path.join("/"), text);
            return Ok(());
        }
        let folder = match &self.folder {
            Some(folder) => folder,
            None => self.folder.insert(tempfile::tempdir()?),
        };
        let parent = folder.path().join("objects").join(&path[1]);
        fs::create_dir_all(&parent)?;
        let mut limited_reader = reader.take(MAX_BYTES + 1 - self.bytes);
        self.bytes += io::copy(&mut limited_reader, &mut File::create(parent.join(&path[2]))?)?;
        Ok(())
    }

    /// Completes the copy at the commit that is checked out, and returns its git directory.
    pub(super) fn finish(&self) -> Option<&Path> {
        let folder = self.folder.as_ref()?.path();
        let head = self.texts.get("HEAD")?.trim();
        let commit = match head.strip_prefix("ref: ") {
            Some(branch) => self.texts.get(branch).map(String::as_str).or_else(|| {
                self.texts
                    .get("packed-refs")?
                    .lines()
                    .find_map(|line| line.strip_suffix(branch)?.strip_suffix(' '))
            })?,
            None => head,
        };
        fs::write(folder.join("HEAD"), commit).ok()?;
        fs::write(folder.join("shallow"), self.texts.get("shallow").map_or("", String::as_str))
            .ok()?;
        (self.bytes <= MAX_BYTES).then_some(folder)
    }
}
