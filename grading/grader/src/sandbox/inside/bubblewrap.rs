//! Builds the bubblewrap command line: namespaces, and a file system that contains only what the
//! plan specifies.
//!
//! The root of this file system is a tmpfs. It is remounted read-only after setup, so that a
//! program cannot use it to exhaust memory.

use super::super::Purpose;
use super::super::plan::Plan;
use super::apply::{DEVICES, LIBRARIES, TOOLS};
use anyhow::Context;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Finds the bubblewrap executable. `PATH` is not used, because it is part of the sandboxed
/// program's environment.
pub(super) fn find() -> anyhow::Result<PathBuf> {
    let candidates = [
        "/usr/bin/bwrap",
        "/usr/local/bin/bwrap",
        "/bin/bwrap",
        "/run/current-system/sw/bin/bwrap",
    ];
    candidates.iter().map(PathBuf::from).find(|path| path.is_file()).context(
        "bubblewrap is not installed. Install it (Debian, Ubuntu: apt-get install bubblewrap)",
    )
}

/// Returns the command that starts `program` under bubblewrap.
pub(super) fn command(plan: &Plan, program: &[OsString]) -> anyhow::Result<Command> {
    let bubblewrap = find()?;
    let mut command = Command::new(&bubblewrap);

    // Create the namespaces, and drop all privileges except those needed to switch the user.
    command.args([
        "--unshare-ipc",
        "--unshare-pid",
        "--unshare-net",
        "--unshare-uts",
        "--unshare-cgroup-try",
    ]);
    command.args([
        "--die-with-parent",
        "--new-session",
        "--cap-drop",
        "ALL",
        "--hostname",
        "grader",
    ]);
    if super::processes::is_root() {
        // Root can switch users directly and does not need a user namespace, which is often
        // forbidden.
        if plan.user.is_some() {
            command.args(["--cap-add", "CAP_SETUID", "--cap-add", "CAP_SETGID"]);
        }
    } else {
        command.arg("--unshare-user");
    }

    // Build the file system, starting with `/proc` and a private `/tmp`.
    if plan.purpose == Purpose::Build {
        command.args(["--proc", "/proc"]);
    }
    // Since version 0.7, bubblewrap can limit the size of a tmpfs.
    if supports_size_option(&bubblewrap) {
        command.args(["--size", &plan.limits.disk.to_string()]);
    }
    command.args(["--tmpfs", "/tmp"]);
    mount_system_files(&mut command, plan.purpose);
    mount_job_files(&mut command, plan, Path::new(&program[0]));
    command.args(["--remount-ro", "/", "--chdir", "/", "--"]);
    Ok(command)
}

/// Mounts the devices and libraries and, for a build, the machine's tools.
fn mount_system_files(command: &mut Command, purpose: Purpose) {
    for device in DEVICES {
        create_parents(command, device.as_ref());
        command.args(["--dev-bind", device, device]);
    }

    let tools = if purpose == Purpose::Build { TOOLS } else { &[] };
    for path in LIBRARIES.iter().chain(tools).map(Path::new).filter(|path| path.exists()) {
        create_parents(command, path);
        match path.read_link() {
            // On most machines `/lib` is a link to `/usr/lib`.
            Ok(target) => command.arg("--symlink").arg(target).arg(path),
            Err(_) => command.arg("--ro-bind").arg(path).arg(path),
        };
    }
}

/// Mounts the program, the grader's executable, and the readable and writable paths in the plan.
fn mount_job_files(command: &mut Command, plan: &Plan, program: &Path) {
    let mut mounts = vec![(program, "--ro-bind"), (plan.helper.as_path(), "--ro-bind")];
    mounts.extend(plan.readable.iter().map(|path| (path.as_path(), "--ro-bind")));
    mounts.extend(plan.writable.iter().map(|path| (path.as_path(), "--bind")));

    // Mount parents before their contents, which may have different permissions.
    mounts.sort_by_key(|(path, _)| path.components().count());
    for (path, option) in mounts {
        create_parents(command, path);
        command.arg(option).arg(path).arg(path);
    }
}

/// Creates the folders above a path. Bubblewrap would give them restrictive permissions otherwise.
fn create_parents(command: &mut Command, path: &Path) {
    let folders: Vec<&Path> =
        path.ancestors().skip(1).filter(|folder| folder.parent().is_some()).collect();
    for folder in folders.into_iter().rev() {
        command.arg("--dir").arg(folder);
    }
}

fn supports_size_option(bubblewrap: &Path) -> bool {
    let help = Command::new(bubblewrap).arg("--help").output();
    help.is_ok_and(|help| String::from_utf8_lossy(&help.stdout).contains("--size"))
}
