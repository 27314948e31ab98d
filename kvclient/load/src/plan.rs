//! Describes what a run does and for how long.

use crate::work::Workload;
use std::path::PathBuf;
use std::time::Duration;

/// The length of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// Keep starting operations for this long, after a warm-up.
    Time(Duration),
    /// Run this many operations, without a warm-up.
    Operations(u64),
}

/// The configuration of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// Number of clients. Each runs one operation at a time.
    pub clients: usize,
    /// Number of threads for the clients.
    pub threads: usize,
    /// How long all clients together may take to connect. None for no limit beyond the store's own.
    pub connect_timeout: Option<Duration>,
    /// Operations per second. None for an unlimited rate: each client starts the next operation as
    /// soon as it can.
    pub rate: Option<f64>,
    /// Duration of the warm-up. Operations that start during the warm-up are executed but not
    /// measured.
    pub warm_up: Duration,
    /// The length of the run.
    pub length: Length,
    /// The workload.
    pub work: Workload,
    /// The file for a history that `cargo tracecheck linearizable` can check. The keys must not
    /// have been used before.
    pub history: Option<PathBuf>,
}

impl Default for Plan {
    /// 64 clients on one thread at an unlimited rate, for 10 s after a one-second warm-up.
    fn default() -> Self {
        Plan {
            clients: 64,
            threads: 1,
            connect_timeout: None,
            rate: None,
            warm_up: Duration::from_secs(1),
            length: Length::Time(Duration::from_secs(10)),
            work: Workload::default(),
            history: None,
        }
    }
}
