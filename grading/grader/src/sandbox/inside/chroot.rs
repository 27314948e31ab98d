//! Builds the root directory for the `chroot` level, without mounting anything.
//!
//! - Choice: the program, its libraries and its readable files are copied. A writable folder is
//!   itself the root, and contains a link to `/` at its own path, so that its files have the same
//!   paths inside and outside.
//! - Reason: containers without Landlock do not allow mounts either.
//! - Rejected: hard links, which would hand the machine's own files to the program's user along
//!   with the folder.

use super::super::plan::Plan;
use raftlab_cargo::Failure;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const TEMPORARY_PREFIX: &str = "raftlab-root-";
/// Parts of the C library that a program may need even if the grader does not.
const OPTIONAL_LIBRARIES: [&str; 5] =
    ["libm.so.6", "libdl.so.2", "libpthread.so.0", "librt.so.1", "libutil.so.1"];
/// Large folders in Python's library that a core cannot use.
const UNUSED_FOLDERS: [&str; 3] = ["site-packages", "dist-packages", "test"];
/// An ordinary file replaces this device, because creating devices needs another privilege.
const DEV_NULL: &str = "/dev/null";

/// Creates the root and records it in the plan. Returns it if it is a temporary folder.
pub(super) fn create(plan: &mut Plan, program: &Path) -> io::Result<Option<TempDir>> {
    let (root, temp_dir) = match &plan.writable[..] {
        [] => {
            let folder = tempfile::Builder::new().prefix(TEMPORARY_PREFIX).tempdir()?;
            fs::set_permissions(folder.path(), Permissions::from_mode(0o755))?;
            (folder.path().to_owned(), Some(folder))
        }
        [writable] => (writable.clone(), None),
        _ => return Err(io::Error::other("this level supports only one writable folder")),
    };

    // List what the program needs and does not have in the root yet.
    let mut paths_to_copy = libraries(&plan.helper)?;
    paths_to_copy.extend(plan.readable.iter().cloned().chain([program.to_owned()]));
    paths_to_copy.retain(|path| !path.starts_with(&root) && path.exists());
    let path_in_root = |path: &Path| root.join(path.strip_prefix("/").unwrap_or(path));

    // Remove the top-level entries that are about to be written. An earlier program may have left
    // links there, which root must not write through.
    let paths =
        paths_to_copy.iter().chain(&plan.writable).map(PathBuf::as_path).chain([DEV_NULL.as_ref()]);
    for top in paths.filter_map(|path| path.iter().nth(1)) {
        remove(&root.join(top))?;
    }

    for path in &paths_to_copy {
        copy(path, &path_in_root(path))?;
    }
    create_parents(&path_in_root(DEV_NULL.as_ref()))?;
    fs::File::create(path_in_root(DEV_NULL.as_ref()))?
        .set_permissions(Permissions::from_mode(0o666))?;

    // Link the writable folder's own path to the root.
    if temp_dir.is_none() {
        create_parents(&path_in_root(&root))?;
        // gVisor cannot create files through a link to plain `/`.
        symlink("/.", path_in_root(&root))?;
    }
    plan.root = Some(root);
    Ok(temp_dir)
}

/// Creates a root in `folder` that many starts of a trusted interpreter share, and that none of them
/// can write to.
pub(in crate::sandbox) fn create_for_interpreter(
    plan: &mut Plan,
    interpreter: &Path,
    folder: &Path,
) -> io::Result<()> {
    let mut setup = plan.clone();
    setup.readable.extend(libraries(interpreter)?);
    setup.writable = vec![folder.to_owned()];
    fs::set_permissions(folder, Permissions::from_mode(0o755))?;
    create(&mut setup, interpreter)?;

    // Make `/dev/null` read-only. As an ordinary file, it would carry state between starts.
    fs::set_permissions(folder.join(&DEV_NULL[1..]), Permissions::from_mode(0o444))?;
    plan.root = setup.root;
    Ok(())
}

/// Removes a temporary root whose watcher was killed.
pub(super) fn remove_temporary_root(root: &Path) {
    if root.file_name().is_some_and(|name| name.to_string_lossy().starts_with(TEMPORARY_PREFIX)) {
        // The watcher is gone, so an error cannot be reported.
        let _ = fs::remove_dir_all(root);
    }
}

/// Returns the dynamic loader and the libraries. The loader is asked about the grader or an
/// interpreter, never about a student's program.
fn libraries(helper: &Path) -> io::Result<Vec<PathBuf>> {
    let mut loader = Command::new(helper);
    let output = loader.env_clear().env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
    if !output.status.success() {
        let failure = Failure::new(&loader, output.status, &output.stderr);
        return Err(io::Error::other(format!("cannot list the libraries: {failure}")));
    }
    let output = String::from_utf8_lossy(&output.stdout);
    let mut paths: Vec<PathBuf> =
        output.split_whitespace().filter(|word| word.starts_with('/')).map(PathBuf::from).collect();
    if let Some(libc) = paths.iter().find(|path| path.ends_with("libc.so.6")).cloned() {
        paths.extend(OPTIONAL_LIBRARIES.map(|name| libc.with_file_name(name)));
    }
    Ok(paths)
}

fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}

/// Copies a file or a folder, except for [`UNUSED_FOLDERS`] and broken links in it.
fn copy(from: &Path, destination: &Path) -> io::Result<()> {
    if destination.is_file() {
        return Ok(());
    }
    create_parents(destination)?;
    if !from.is_dir() {
        // Keep the modification time, because Python ignores its compiled library if the times of
        // the sources have changed.
        fs::copy(from, destination)?;
        return fs::File::open(destination)?.set_modified(from.metadata()?.modified()?);
    }
    create_folder(destination)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let is_unused = UNUSED_FOLDERS.iter().any(|unused| name == *unused);
        if !is_unused && from.join(&name).exists() {
            copy(&from.join(&name), &destination.join(&name))?;
        }
    }
    Ok(())
}

fn create_parents(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), create_folder)
}

/// Creates a folder that the program's user can enter, whatever the umask.
fn create_folder(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    create_parents(path)?;
    fs::create_dir(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o755))
}
