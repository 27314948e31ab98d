//! Finds the memory limits of this process, and adapts the allocators to them.

use std::ops::Range;
use std::path::{Path, PathBuf};

/// The limit divided by this number is the default quota. A server holds its data twice while it
/// receives a snapshot, and also needs memory for its log, its queues and its clients.
const LIMIT_PER_QUOTA: u64 = 3;
/// cgroup v1 reports the absence of a limit as a number just below 2^63.
const UNLIMITED: u64 = 1 << 62;
/// mimalloc takes address space in arenas of at least this size. What is left over is of little
/// use: allocations outside the arenas grow its page map, which never shrinks.
const ARENA_BYTES: u64 = 128 << 20;
/// The address space for the code and the stacks, which varies with the number of threads.
const CODE_AND_STACK_BYTES: Range<u64> = (32 << 20)..(64 << 20);

/// The memory limits of this process, in bytes.
#[derive(Default)]
pub(crate) struct MemoryLimits {
    cgroup: Option<u64>,
    /// `ulimit -d`.
    data: Option<u64>,
    /// `ulimit -v`.
    address_space: Option<u64>,
}

impl MemoryLimits {
    pub(crate) fn read() -> MemoryLimits {
        let limits = cgroup_limits(|path| std::fs::read_to_string(path).ok());
        let cgroup = limits.into_iter().filter(|limit| *limit < UNLIMITED).min();
        MemoryLimits { cgroup, ..resource_limits() }
    }

    /// Returns the default memory quota, or `None` if there is no limit.
    pub(crate) fn default_quota(&self) -> Option<u64> {
        let lowest = [self.cgroup, self.data, self.address_space].into_iter().flatten().min()?;
        Some(lowest / LIMIT_PER_QUOTA)
    }

    /// Returns how much memory the process can use, or `None` if there is no limit.
    pub(crate) fn usable_bytes(&self) -> Option<u64> {
        let address_space = self.address_space.map(usable_address_space);
        [self.cgroup, self.data, address_space].into_iter().flatten().min()
    }
}

/// Returns the address space of the code, the stacks, and the arenas that are sure to fit too.
fn usable_address_space(limit: u64) -> u64 {
    let arena_count = limit.saturating_sub(CODE_AND_STACK_BYTES.end) / ARENA_BYTES;
    CODE_AND_STACK_BYTES.start + arena_count * ARENA_BYTES
}

/// Under `ulimit -v` or `ulimit -d`, starts this program again with settings that the allocators
/// read only at startup. Those that the user has set are kept.
pub(crate) fn configure_allocators() {
    #[cfg(target_os = "linux")]
    {
        use std::{env, os::unix::process::CommandExt, process::Command};
        let limits = resource_limits();
        let mut variables = Vec::new();
        // glibc would reserve 64 MiB of address space for each thread, which the server never uses.
        if cfg!(target_env = "gnu") && limits.address_space.is_some() {
            variables.push(("MALLOC_ARENA_MAX", "1"));
        }
        // `ulimit -d` counts writable memory, and mimalloc would make whole arenas writable.
        if limits.data.is_some() {
            variables.push(("MIMALLOC_ARENA_EAGER_COMMIT", "0"));
        }

        variables.retain(|(name, _)| env::var_os(name).is_none());
        if !variables.is_empty()
            && let Ok(program) = env::current_exe()
        {
            // If this fails, the server runs as it is.
            let _ = Command::new(program).args(env::args_os().skip(1)).envs(variables).exec();
        }
    }
}

#[cfg(target_os = "linux")]
fn resource_limits() -> MemoryLimits {
    use nix::sys::resource::{Resource, getrlimit};
    let limit = |resource| {
        let (soft_limit, _) = getrlimit(resource).ok()?;
        (soft_limit < UNLIMITED).then_some(soft_limit)
    };
    MemoryLimits {
        cgroup: None,
        data: limit(Resource::RLIMIT_DATA),
        address_space: limit(Resource::RLIMIT_AS),
    }
}

#[cfg(not(target_os = "linux"))]
fn resource_limits() -> MemoryLimits {
    MemoryLimits::default()
}

/// Returns the limits of the process's control groups and of their parents. See cgroups(7) and
/// `proc_pid_mountinfo(5)`.
fn cgroup_limits(try_read: impl Fn(&Path) -> Option<String>) -> Vec<u64> {
    let read = |path: &Path| try_read(path).unwrap_or_default();
    let groups = read(Path::new("/proc/self/cgroup"));
    let mounts = read(Path::new("/proc/self/mountinfo"));

    let mut limits = Vec::new();
    for mount in mounts.lines() {
        let Some(ControlGroup { mount_point, path }) = find_group(mount, &groups) else { continue };
        for group in path.ancestors() {
            // A file that is missing or says `max` sets no limit.
            let folder = mount_point.join(group);
            for file in ["memory.max", "memory.high", "memory.limit_in_bytes"] {
                if let Ok(limit) = read(&folder.join(file)).trim().parse() {
                    limits.push(limit);
                }
            }
            if let Some(limit) = inherited_limit(&read(&folder.join("memory.stat"))) {
                limits.push(limit);
            }
        }
    }
    limits
}

/// Returns the limit in the `memory.stat` of cgroup v1. It includes the parents that a container
/// cannot see.
fn inherited_limit(statistics: &str) -> Option<u64> {
    statistics
        .lines()
        .find_map(|line| line.strip_prefix("hierarchical_memory_limit ")?.parse().ok())
}

/// A control group of this process.
struct ControlGroup {
    mount_point: PathBuf,
    /// The group's directory, relative to the mount point.
    path: PathBuf,
}

/// Returns the process's group within a mount, if that mount can limit memory. `mount` is a line of
/// `/proc/self/mountinfo`, and `groups` is `/proc/self/cgroup`.
fn find_group(mount: &str, groups: &str) -> Option<ControlGroup> {
    // The line ends with ` - TYPE SOURCE OPTIONS`. In v2, the controller has no name.
    let (mount_fields, file_system) = mount.split_once(" - ")?;
    let controller = match file_system.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => "",
        ["cgroup", _, options] if options.split(',').any(|option| option == "memory") => "memory",
        _ => return None,
    };
    let group = group_of(controller, groups)?;

    // The line starts with `ID PARENT DEVICE ROOT MOUNT_POINT`. The mount shows the groups below
    // ROOT.
    let mut fields = mount_fields.split(' ').skip(3);
    let root = unescape(fields.next()?);
    let mount_point = unescape(fields.next()?);
    let path = Path::new(group).strip_prefix(root).ok()?.to_owned();
    Some(ControlGroup { mount_point, path })
}

/// Finds the group for a controller among lines of the form `ID:CONTROLLERS:GROUP`.
fn group_of<'a>(controller: &str, groups: &'a str) -> Option<&'a str> {
    for line in groups.lines() {
        if let Some((_id, rest)) = line.split_once(':')
            && let Some((controllers, group)) = rest.split_once(':')
            && controllers.split(',').any(|name| name == controller)
        {
            return Some(group);
        }
    }
    None
}

/// Decodes the octal escapes with which the kernel writes a space and a backslash in a path.
fn unescape(path: &str) -> PathBuf {
    path.replace("\\040", " ").replace("\\134", "\\").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usable_address_space_grows_by_whole_arenas() {
        for (limit, usable) in [(48, 32), (416, 288), (448, 416), (512, 416), (1024, 500)] {
            let address_space = Some(limit << 20);
            let limits = MemoryLimits { cgroup: None, data: Some(500 << 20), address_space };
            assert_eq!(limits.usable_bytes(), Some(usable << 20), "{limit} MiB");
        }
        assert_eq!(MemoryLimits::default().usable_bytes(), None);
    }

    #[test]
    fn the_limits_of_both_versions_and_of_parent_groups_are_found() {
        let mounts = "1 0 0:1 / /v2 rw shared:4 - cgroup2 cgroup2 rw\n\
                      2 0 0:2 /pod\\134x2d1 /v1 ro - cgroup cgroup rw,cpu,memory\n\
                      3 0 0:3 / /other rw - cgroup cgroup rw,pids";
        let files = [
            ("/proc/self/mountinfo", mounts),
            ("/proc/self/cgroup", "5:pids:/\n4:cpu,memory:/pod\\x2d1/kv\n0::/slice/kv:1\n"),
            ("/v2/slice/kv:1/memory.max", "max\n"),
            ("/v2/slice/kv:1/memory.high", "1\n"),
            ("/v2/slice/memory.max", "2\n"),
            ("/v1/kv/memory.limit_in_bytes", "3\n"),
            ("/v1/memory.stat", "rss 9\nhierarchical_memory_limit 4\n"),
            ("/other/memory.max", "9\n"),
        ];
        let read = |path: &Path| {
            files.iter().find(|file| Path::new(file.0) == path).map(|file| file.1.to_owned())
        };
        assert_eq!(cgroup_limits(read), [1, 2, 3, 4]);
        assert!(cgroup_limits(|_| None).is_empty());
    }
}
