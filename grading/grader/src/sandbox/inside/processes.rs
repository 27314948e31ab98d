//! Reads information about running processes and their resource usage from `/proc` and the file
//! system.
//!
//! The sandbox's *watcher* uses this to enforce limits on a program's processes as a whole, which
//! the kernel's per-process limits cannot. A *task* is a process or a thread.

use nix::sys::resource::{Resource, getrlimit};
use nix::unistd::{Pid, getpgid};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// User IDs that no system assigns by default. Containers often support no IDs above 65535.
const SPARE_UIDS: std::ops::Range<u32> = 20_000..60_000;
/// The disk overhead per file, in addition to its contents.
const FILE_OVERHEAD_BYTES: u64 = 512;
/// The number of processes and threads that the user's other programs may start while a program
/// runs. It is also the most that a fork bomb can start before the watcher kills it.
const MAX_NEW_TASKS: u64 = 4096;

struct Process {
    id: i32,
    parent: i32,
    group: i32,
    threads: u64,
    user: u32,
}

fn process_ids() -> impl Iterator<Item = i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Reads a file about a process. Its name, which the process chooses, need not be UTF-8.
fn read_text(id: i32, file: &str) -> Option<String> {
    let bytes = fs::read(format!("/proc/{id}/{file}")).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn read_process(id: i32) -> Option<Process> {
    let user = fs::metadata(format!("/proc/{id}")).ok()?.uid();
    let text = read_text(id, "stat")?;
    // Skip the name in parentheses, which may contain any character. The fields after it are those
    // of proc_pid_stat(5) from `state` on: `ppid`, `pgrp` and `num_threads` are at 1, 2 and 17.
    let (_, after_name) = text.rsplit_once(')')?;
    let fields: Vec<&str> = after_name.split_ascii_whitespace().take(18).collect();
    let parse_field = |index: usize| fields.get(index)?.parse::<i32>().ok();
    Some(Process {
        id,
        parent: parse_field(1)?,
        group: parse_field(2)?,
        threads: parse_field(17)?.try_into().ok()?,
        user,
    })
}

/// Lists all processes. Processes that exit in the meantime are skipped.
fn list_processes() -> Vec<Process> {
    process_ids().filter_map(read_process).collect()
}

/// Returns whether this process runs as root.
pub(super) fn is_root() -> bool {
    current_uid() == Some(0)
}

fn current_uid() -> Option<u32> {
    fs::metadata("/proc/self").ok().map(|metadata| metadata.uid())
}

/// Returns a user ID with no running processes. Concurrent watchers start their search at different
/// IDs.
pub(super) fn unused_uid() -> u32 {
    let used_uids: BTreeSet<u32> = list_processes().iter().map(|process| process.user).collect();
    let first = std::process::id() % (SPARE_UIDS.end - SPARE_UIDS.start);
    let mut candidates = SPARE_UIDS.cycle().skip(first as usize).take(SPARE_UIDS.len());
    candidates.find(|user| !used_uids.contains(user)).unwrap_or(SPARE_UIDS.start)
}

/// Returns whether the kernel counts processes per user namespace, as Linux has done since 5.14.
pub(super) fn counts_by_namespace() -> bool {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let mut numbers = release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok());
    (numbers.next(), numbers.next()) >= (Some(5), Some(14))
}

/// Returns how many processes and threads to allow for the current user's other programs: those
/// that they have now, and those that they may start.
pub(super) fn other_tasks() -> u64 {
    let user = current_uid();
    let processes = list_processes().into_iter().filter(|process| Some(process.user) == user);
    let existing: u64 = processes.map(|process| process.threads).sum();
    // Allow at most half of the user's free tasks, so that even a fork bomb leaves the other half.
    let user_limit = getrlimit(Resource::RLIMIT_NPROC).map_or(u64::MAX, |(soft, _)| soft);
    existing + MAX_NEW_TASKS.min(user_limit.saturating_sub(existing) / 2)
}

/// Returns whether a group, without its leader, has more than `limit` processes and threads.
/// This reads as little as possible, because it competes with a fork bomb for the processors.
pub(super) fn group_exceeds(group: Pid, limit: u64) -> bool {
    let is_member = |id: &i32| getpgid(Some(Pid::from_raw(*id))) == Ok(group);
    let members = process_ids().filter(|id| *id != group.as_raw()).filter(is_member);
    let mut tasks = 0;
    for process in members.filter_map(read_process) {
        tasks += process.threads;
        if tasks > limit {
            return true;
        }
    }
    false
}

/// What a process group and all its descendants use.
pub(super) struct Usage {
    /// In bytes.
    pub(super) memory: u64,
    /// The processes and threads, without the group's leader.
    pub(super) tasks: u64,
}

pub(super) fn group_usage(group: i32) -> Usage {
    let processes = list_processes();
    let mut members: BTreeSet<i32> = processes
        .iter()
        .filter(|process| process.group == group)
        .map(|process| process.id)
        .collect();

    // Add the descendants, because bubblewrap's processes are in separate process groups.
    loop {
        let previous_count = members.len();
        for process in &processes {
            if members.contains(&process.parent) {
                members.insert(process.id);
            }
        }
        if members.len() == previous_count {
            break;
        }
    }
    let counted =
        processes.iter().filter(|process| process.id != group && members.contains(&process.id));
    Usage {
        memory: members.iter().map(|process| process_memory(*process)).sum(),
        tasks: counted.map(|process| process.threads).sum(),
    }
}

/// Returns a process's memory usage. Shared pages are counted proportionally, except on gVisor,
/// which cannot tell.
fn process_memory(pid: i32) -> u64 {
    let read_kib = |file: &str, label: &str| {
        let text = read_text(pid, file)?;
        text.lines().find_map(|line| {
            line.strip_prefix(label)?.split_whitespace().next()?.parse::<u64>().ok()
        })
    };
    read_kib("smaps_rollup", "Pss:").or_else(|| read_kib("status", "VmRSS:")).unwrap_or(0) * 1024
}

/// Returns the disk space used by these folders.
pub(super) fn disk_usage(folders: &[PathBuf]) -> u64 {
    folders.iter().map(|folder| size_on_disk(folder)).sum()
}

/// Returns the disk space of a file, or of a folder with its contents. Even an empty file takes a
/// directory entry.
fn size_on_disk(path: &Path) -> u64 {
    /// The unit of `st_blocks`, whatever the file system's block size.
    const BLOCK_BYTES: u64 = 512;

    let Ok(metadata) = path.symlink_metadata() else { return 0 };
    let mut size = FILE_OVERHEAD_BYTES + metadata.blocks() * BLOCK_BYTES;
    if metadata.is_dir()
        && let Ok(entries) = fs::read_dir(path)
    {
        size += entries.flatten().map(|entry| size_on_disk(&entry.path())).sum::<u64>();
    }
    size
}
