//! Makes the servers' disks slow or full, using real mechanisms: cgroup I/O throttling, and a small
//! file system.
//!
//! Invariants
//! - Only this run's servers are throttled: the cgroup contains no other process.
//! - A small file system is mounted in a mount namespace that is private to this process and its
//!   children, so it disappears with them, even if this process is killed.
//! - Disks and mounts that other processes see are never changed.

use nix::sched::{CloneFlags, unshare};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The root of the cgroup hierarchy that throttles block I/O.
const CGROUP_ROOT: &str = "/sys/fs/cgroup/blkio";
/// Prefix of a cgroup's name. It is followed by the ID of the process that created the cgroup.
const CGROUP_PREFIX: &str = "raftlab-chaos-";
const WRITE_IOPS_FILE: &str = "blkio.throttle.write_iops_device";
/// A server needs about 200 MiB: three log segments, plus snapshots.
const SMALL_DISK_SIZE: &str = "320m";

/// A cgroup that throttles disk writes.
pub(crate) struct DiskThrottle {
    group: PathBuf,
    /// The disk's device numbers, as the kernel expects them.
    disk: String,
}

impl DiskThrottle {
    /// Creates a cgroup for the disk that contains this folder.
    pub(crate) fn new(folder: &Path) -> io::Result<DiskThrottle> {
        let device_id = folder.metadata()?.dev();
        // Extract the device numbers the same way the C library does.
        let major = device_id >> 8 & 0xfff | device_id >> 32 & !0xfff;
        let minor = device_id & 0xff | device_id >> 12 & !0xff;
        let device = Path::new("/sys/dev/block").join(format!("{major}:{minor}")).canonicalize()?;
        // Only whole disks can be throttled, not partitions.
        let whole_disk = if device.join("partition").exists() {
            device.parent().unwrap_or(&device)
        } else {
            &device
        };
        let disk = fs::read_to_string(whole_disk.join("dev"))?.trim().to_owned();
        remove_old_groups();
        let group = Path::new(CGROUP_ROOT).join(format!("{CGROUP_PREFIX}{}", std::process::id()));
        match fs::create_dir(&group) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let throttle = DiskThrottle { group, disk };
        throttle.limit(0).map(|()| throttle)
    }

    fn limit(&self, writes_per_second: u64) -> io::Result<()> {
        fs::write(self.group.join(WRITE_IOPS_FILE), format!("{} {writes_per_second}", self.disk))
    }

    /// Limits `process` to the given number of writes per second.
    pub(crate) fn throttle(&self, process: u32, writes_per_second: u64) -> io::Result<()> {
        self.limit(writes_per_second)?;
        fs::write(self.group.join("cgroup.procs"), process.to_string())
    }

    /// Lifts the limit for all processes in the cgroup.
    pub(crate) fn release(&self) -> io::Result<()> {
        self.limit(0)
    }
}

impl Drop for DiskThrottle {
    fn drop(&mut self) {
        // A server that could not be killed may still be in the cgroup, which is then left behind
        // without a limit.
        let _ = (self.release(), fs::remove_dir(&self.group));
    }
}

/// Removes cgroups left behind by runs that were killed before they could clean up.
fn remove_old_groups() {
    for entry in fs::read_dir(CGROUP_ROOT).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let creator = name.to_str().and_then(|name| name.strip_prefix(CGROUP_PREFIX));
        if creator.is_some_and(|process| !Path::new("/proc").join(process).exists()) {
            // An empty cgroup is harmless.
            let _ = fs::remove_dir(entry.path());
        }
    }
}

/// Creates a private mount namespace for this thread and everything it starts.
///
/// # Errors
/// Returns an error if the user is not root, or if mounts would be visible to other processes. In
/// that case, the caller must not mount anything.
pub fn unshare_mounts() -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(&["--make-rprivate", "/"])
}

fn mount(arguments: &[&str]) -> io::Result<()> {
    raftlab_cargo::output(Command::new("mount").args(arguments)).map_err(io::Error::other)?;
    Ok(())
}

/// A small file system.
pub struct SmallDisk {
    folder: PathBuf,
}

impl SmallDisk {
    /// Mounts a small file system on this folder. [`unshare_mounts`] must have been called first.
    pub fn new(folder: &Path) -> io::Result<SmallDisk> {
        fs::create_dir_all(folder)?;
        let path = folder
            .to_str()
            .ok_or_else(|| io::Error::other("the folder's name is not valid UTF-8"))?;
        mount(&["-t", "tmpfs", "-o", &format!("size={SMALL_DISK_SIZE}"), "raftlab-chaos", path])?;
        Ok(SmallDisk { folder: folder.to_owned() })
    }

    fn ballast(&self) -> PathBuf {
        self.folder.join("ballast")
    }

    /// Uses up all remaining space.
    pub fn fill(&self) -> io::Result<()> {
        let mut ballast = File::create(self.ballast())?;
        let chunk = vec![0; 64 << 10];
        loop {
            match ballast.write(&chunk) {
                Ok(1..) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
                Err(error) => return Err(error),
                Ok(0) => return Ok(()),
            }
        }
    }

    /// Frees the space again.
    pub fn clear(&self) -> io::Result<()> {
        match fs::remove_file(self.ballast()) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Keep a copy, because the contents may still be needed. The copy is sparse, so zeros take
        // no space.
        let copy = self.folder.with_extension("kept");
        let _ = self.clear();
        let _ = Command::new("cp")
            .args(["-r", "--sparse=always"])
            .arg(&self.folder)
            .arg(&copy)
            .status();
        if Command::new("umount").arg(&self.folder).status().is_ok_and(|status| status.success()) {
            let _ = fs::remove_dir(&self.folder).and_then(|()| fs::rename(&copy, &self.folder));
        }
    }
}
