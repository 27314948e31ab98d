//! A cached measurement of the free disk space, readable without a system call.
//!
//! Invariant: reading never blocks. The housekeeper updates the values in the background.

use std::sync::atomic::{AtomicU64, Ordering};

/// The disk space available to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The number of bytes that the server can still store.
    pub free_bytes: u64,
    /// Whether free space has dropped below the reserve. If so, the server should reject client
    /// writes until space is freed.
    pub low: bool,
}

/// The housekeeper's latest measurement, shared between threads.
#[derive(Debug)]
pub(crate) struct SpaceGauge {
    free_bytes: AtomicU64,
    reserve: AtomicU64,
}

impl Default for SpaceGauge {
    fn default() -> Self {
        // Assume that there is enough space until the first measurement.
        SpaceGauge { free_bytes: u64::MAX.into(), reserve: 0.into() }
    }
}

impl SpaceGauge {
    pub(crate) fn space(&self) -> Space {
        let free_bytes = self.free_bytes.load(Ordering::Relaxed);
        Space { free_bytes, low: free_bytes < self.reserve.load(Ordering::Relaxed) }
    }

    /// Whether less than twice the reserve is free.
    pub(crate) fn is_short(&self) -> bool {
        self.free_bytes.load(Ordering::Relaxed) / 2 < self.reserve.load(Ordering::Relaxed)
    }

    /// Returns the number of bytes that must be freed before clients may write again.
    pub(crate) fn shortfall(&self) -> u64 {
        self.reserve.load(Ordering::Relaxed).saturating_sub(self.free_bytes.load(Ordering::Relaxed))
    }

    pub(crate) fn set(&self, free_bytes: u64, reserve: u64) {
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
        self.reserve.store(reserve, Ordering::Relaxed);
    }
}
