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
    if plan.purpose == Purpose::Build {
        command.args(["--proc", "/proc"]);
    }
    // Since version 0.7, bubblewrap can limit the size of a tmpfs.
    if supports_size_option(&bubblewrap) {
        command.args(["--size", &plan.limits.disk.to_string()]);
    }
    command.args(["--tmpfs", "/tmp"]);
    let tools = if plan.purpose == Purpose::Build { TOOLS } else { &[] };
    // Bubblewrap would otherwise create the parent folders with restrictive permissions.
    let parent_arguments_for = |path: &Path| {
        let folders: Vec<&Path> =
            path.ancestors().skip(1).filter(|folder| folder.parent().is_some()).collect();
        folders
            .iter()
            .rev()
            .map(|folder| [OsString::from("--dir"), folder.into()])
            .collect::<Vec<_>>()
            .concat()
    };
    for device in DEVICES {
        command.args(parent_arguments_for(device.as_ref())).args(["--dev-bind", device, device]);
    }
    for path in LIBRARIES.iter().chain(tools).map(Path::new).filter(|path| path.exists()) {
        command.args(parent_arguments_for(path));
        match path.read_link() {
            // On most machines `/lib` is a link to `/usr/lib`.
            Ok(target) => command.arg("--symlink").arg(target).arg(path),
            Err(_) => command.arg("--ro-bind").arg(path).arg(path),
        };
    }
    let program = PathBuf::from(&program[0]);
    let readable =
        [&program, &plan.helper].into_iter().chain(&plan.readable).map(|path| (path, "--ro-bind"));
    let mut mounts: Vec<(&PathBuf, &str)> =
        readable.chain(plan.writable.iter().map(|path| (path, "--bind"))).collect();
    // Parents are mounted before their contents, which may have different permissions.
    mounts.sort_by_key(|(path, _)| path.components().count());
    for (path, option) in mounts {
        command.args(parent_arguments_for(path));
        command.arg(option).arg(path).arg(path);
    }
    command.args(["--remount-ro", "/", "--chdir", "/", "--"]);
    Ok(command)
}

fn supports_size_option(bubblewrap: &Path) -> bool {
    let help = Command::new(bubblewrap).arg("--help").output();
    help.is_ok_and(|help| String::from_utf8_lossy(&help.stdout).contains("--size"))
}
