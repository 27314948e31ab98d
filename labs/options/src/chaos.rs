//! The options of `cargo labs chaos`.

use clap::{Parser, ValueEnum};
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

/// Run real servers under process, disk and network faults, and check that no data is lost.
#[derive(Debug, Parser)]
#[command(
    name = "cargo labs chaos",
    bin_name = "cargo labs chaos",
    version,
    after_help = "Examples:\n  cargo labs chaos\n  cargo labs chaos --seed 7 --for 2m --faults \
                  kill,cut\n  cargo labs chaos --faults lost-disk,lost-majority\n\nExit codes: 0 \
                  all checks passed; 1 a check failed; 2 the command could not run; 3 a check was \
                  inconclusive."
)]
pub struct Arguments {
    /// Seed that determines the faults, their times and the affected servers.
    #[arg(long, value_name = "S", default_value_t = 1)]
    pub seed: u64,
    /// How long the clients run.
    #[arg(long = "for", value_name = "TIME", default_value = "30s", value_parser = parse_run_time)]
    pub time: Duration,
    /// Number of servers, from 3 to 9.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=9))]
    pub servers: u8,
    /// Number of clients.
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub clients: u32,
    /// Total operations per second across all clients.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=10000))]
    pub rate: u32,
    /// Comma-separated fault kinds [default: all that this machine supports, except lost-majority]
    #[arg(long, value_name = "FAULTS", value_delimiter = ',')]
    pub faults: Vec<Kind>,
    /// Network between the servers [default: hosts, if this machine supports it]
    #[arg(long, value_name = "NETWORK")]
    pub network: Option<NetworkMode>,
    /// New directory for the run's files [default: target/raftlab/chaos/SEED, emptied for each
    /// run].
    #[arg(long, value_name = "FOLDER")]
    pub out: Option<PathBuf>,
    /// Keep traces, logs and data directories even if all checks passed.
    #[arg(long)]
    pub keep: bool,
    /// Server binary to run instead of this workspace's `kvserver`.
    #[arg(long, value_name = "FILE", hide = true)]
    pub program: Option<PathBuf>,
}

/// The network between the servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NetworkMode {
    /// Each server runs in its own network namespace, where packets can be lost
    Hosts,
    /// All servers run on this machine, and this program relays their traffic
    Proxies,
}

/// A kind of fault. These descriptions appear in `--help`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum)]
pub enum Kind {
    /// Kill a server's process and restart it; sometimes all of them at once.
    Kill,
    /// Remove a server's host from the network without closing its connections, and bring it back
    /// later.
    Vanish,
    /// Pause a server's process, and resume it later.
    Pause,
    /// Partition servers from the rest of the cluster, or two servers from each other.
    Cut,
    /// Drop all messages from one server while it can still receive, or the reverse.
    OneWay,
    /// Delay messages, with some jitter.
    Delay,
    /// Drop packets, which TCP retransmits with backoff.
    Loss,
    /// Limit a server's network bandwidth.
    SlowLine,
    /// Limit a server's disk writes per second.
    SlowDisk,
    /// Fill a server's disk.
    FullDisk,
    /// Restart a server with a skewed clock.
    Clock,
    /// Restart the servers one at a time, as in a rolling upgrade.
    Rolling,
    /// Remove a server from the cluster, and add it again.
    Members,
    /// Erase the disks of a minority of the servers. Those servers restart with empty disks, and
    /// are then replaced by new ones.
    LostDisk,
    /// Start a copy of a server's data directory while the original is running. Half of the time,
    /// use a disk clone, which cannot detect that it is a copy.
    CopiedFolder,
    /// Roll a server's disk back to an older state, and then replace the server.
    OutdatedCopy,
    /// Damage a server's newest snapshot, and replace the server if it cannot start without it.
    DamagedSnapshot,
    /// As the last fault, erase the disks of a majority of the servers. The cluster is unavailable
    /// until it is recovered from a surviving server's data. Not enabled by default.
    LostMajority,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no kind is hidden").get_name())
    }
}

fn parse_run_time(text: &str) -> Result<Duration, &'static str> {
    let time =
        humantime::parse_duration(text).ok().filter(|time| (5..=86_400).contains(&time.as_secs()));
    time.ok_or("invalid duration; expected 5s to 24h, for example 30s or 10m")
}
