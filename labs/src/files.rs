//! Reads and writes whole sets of workspace files.
//!
//! Never touches build artifacts or repository history.

use crate::git::{Git, in_checkout};
use anyhow::{Context, bail};
use raftlab_cargo::Layout;
use std::collections::BTreeMap;
use std::path::Path;

/// File contents, keyed by path relative to the workspace root, with `/` as the separator.
pub type Files = BTreeMap<String, Vec<u8>>;

/// The folder that holds copies of the course, used to build modified versions.
pub const COPIES_DIR: &str = ".copies";

/// The extensions of files that affect the test build. Cargo.lock is excluded, because cargo itself
/// writes it.
const SOURCE_EXTENSIONS: [&str; 4] = ["rs", "py", "toml", "script"];

/// Returns whether a file can affect the tests, unlike an editor's backups and hidden files.
pub(crate) fn is_source(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let extension = path.extension().unwrap_or_default();
    !name.starts_with('.') && SOURCE_EXTENSIONS.iter().any(|known| extension == *known)
}

/// Returns whether a path goes up from a folder that does not exist, as in `new/..`. It cannot be
/// read, but leads to existing files once that folder has been created.
pub fn leaves_missing_folder(path: &Path) -> bool {
    path.ancestors().any(|path| path.ends_with("..") && !path.exists())
}

/// Returns every file of a published starter, including those that the instructor has added: in a
/// checkout, the files that git would commit; otherwise, everything except build output. For a
/// course, use [`crate::kit_files::read`].
///
/// # Errors
/// Returns an error if git refuses to read the checkout or a file cannot be read. There is no
/// fallback to listing all files, because ignored files may be private.
pub fn read_published(root: &Path) -> anyhow::Result<Files> {
    let paths = match not_ignored(root)? {
        Some(paths) => paths,
        None => paths_below(root)?,
    };
    read(root, paths)
}

/// Reads the files at these paths, skipping any that do not exist.
///
/// # Errors
/// Returns an error if a file cannot be read.
pub fn read(root: &Path, paths: impl IntoIterator<Item = String>) -> anyhow::Result<Files> {
    let mut files = Files::new();
    for path in paths {
        match std::fs::read(root.join(&path)) {
            Ok(bytes) => {
                files.insert(path, bytes);
            }
            // Git still lists deleted files until the deletion is staged.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => bail!("cannot read {path}: {error}"),
        }
    }
    Ok(files)
}

/// Returns the tracked files and the new files that are not ignored; `None` outside a checkout, and
/// in a directory that the surrounding checkout ignores.
pub(crate) fn not_ignored(root: &Path) -> anyhow::Result<Option<Vec<String>>> {
    if !in_checkout(root) {
        return Ok(None);
    }
    let paths =
        Git::at(root).paths(&["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
    let paths = paths.with_context(|| format!("cannot list the files of {}", root.display()))?;

    // Every tree has one of these files. If git lists neither, it ignores the whole directory.
    let has_manifest =
        paths.iter().any(|path| path == "Cargo.toml" || path == Layout::REQUIREMENTS);
    if has_manifest { Ok(Some(paths)) } else { Ok(None) }
}

/// Returns the paths of all files below `root`, ignored or not, except build output and git's own
/// files.
///
/// # Errors
/// Returns an error if a directory cannot be read.
pub fn paths_below(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut paths = Vec::new();
    walk(root, "", &mut paths).with_context(|| format!("cannot read {}", root.display()))?;
    Ok(paths)
}

/// Makes `directory` contain exactly these files. Does not rewrite unchanged files, so that cargo
/// does not rebuild them.
///
/// # Errors
/// Returns an error if a file cannot be deleted or written.
pub fn mirror(files: &Files, directory: &Path) -> anyhow::Result<()> {
    if directory.exists() {
        for path in paths_below(directory)?.iter().filter(|path| !files.contains_key(*path)) {
            std::fs::remove_file(directory.join(path))
                .with_context(|| format!("cannot delete {path} in {}", directory.display()))?;
            remove_empty_parents(&directory.join(path), directory);
        }
    }
    write(files, directory)
}

/// Removes the empty folders between a deleted file and `root`. Cargo would take one in
/// `labs/projects` for a crate without a manifest.
pub(crate) fn remove_empty_parents(file: &Path, root: &Path) {
    for folder in file.ancestors().skip(1) {
        if folder == root || std::fs::remove_dir(folder).is_err() {
            break;
        }
    }
}

/// Adds the files below `subdirectory` to `paths`. All paths are relative to `root`.
fn walk(root: &Path, subdirectory: &str, paths: &mut Vec<String>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(root.join(subdirectory))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let path =
            if subdirectory.is_empty() { name.clone() } else { format!("{subdirectory}/{name}") };
        let kind = entry.file_type()?;
        if kind.is_dir() && path != "target" && path != COPIES_DIR && name != ".git" {
            walk(root, &path, paths)?;
        } else if kind.is_file() {
            paths.push(path);
        }
    }
    Ok(())
}

/// Writes the files to `directory`. Does not rewrite unchanged files, so that cargo does not
/// rebuild them.
///
/// # Errors
/// Returns an error if a file cannot be written.
pub fn write(files: &Files, directory: &Path) -> anyhow::Result<()> {
    for (path, bytes) in files {
        let target = directory.join(path);
        if std::fs::read(&target).is_ok_and(|existing| existing == *bytes) {
            continue;
        }
        let parent = target.parent().unwrap_or(directory);
        let write_result =
            std::fs::create_dir_all(parent).and_then(|()| std::fs::write(&target, bytes));
        write_result.with_context(|| format!("cannot write {}", target.display()))?;
    }
    Ok(())
}
