//! Checks which faults this machine supports. Most need nothing special; some need permissions or
//! programs that not every machine has.

use crate::conditions::Conditions;
use crate::disks::{DiskThrottle, unshare_mounts};
use crate::fault::Kind;
use crate::network::Network;
use anyhow::{Result, anyhow, bail};
use std::io;
use std::path::Path;
use std::process::Command;
use std::thread;

/// Checks whether each server can have its own network here.
///
/// # Errors
/// Returns an error that says what is missing.
pub fn check_hosts_supported() -> Result<()> {
    // Try every kind of rule that a fault may need.
    let fault_conditions =
        Conditions { cut: true, lost: 1, bytes_per_second: 1, ..Conditions::default() };
    Network::open(1, true, 0)
        .and_then(|network| network.begin(0, vec![(0, 1)], fault_conditions))
        .map_err(|error| anyhow!("requires root, and the programs `ip` and `nft` ({error})"))
}

/// Checks whether this machine supports a kind of fault, given the servers' data folder and whether
/// they run on separate hosts.
///
/// # Errors
/// Returns an error that says what is missing.
pub fn check_fault_supported(kind: Kind, folder: &Path, use_hosts: bool) -> Result<()> {
    match kind {
        Kind::Vanish if !use_hosts => bail!("requires separate hosts (`--network hosts`)"),
        Kind::Delay if use_hosts => bail!("requires proxies (`--network proxies`)"),
        Kind::Clock => {
            let mut unshare = Command::new("unshare");
            unshare.args(["--time", "--monotonic", "1", "--boottime", "1", "true"]);
            if let Err(error) = raftlab_cargo::output(&mut unshare) {
                bail!(
                    "requires root and `unshare`, to give processes their own clock in a time \
                     namespace ({error})"
                );
            }
            Ok(())
        }
        Kind::SlowDisk => DiskThrottle::new(folder).map(drop).map_err(|error| {
            anyhow!(
                "requires root, cgroups v1 and a real disk under {} ({error})",
                folder.display()
            )
        }),
        // Mount namespaces are per thread, so probe on a new thread to leave the current one
        // unaffected.
        Kind::FullDisk => thread::spawn(unshare_mounts)
            .join()
            .unwrap_or_else(|_| Err(io::Error::other("it panicked")))
            .map_err(|error| anyhow!("requires root, to mount a small disk ({error})")),
        _ => Ok(()),
    }
}
