//! The size of the history and the limits for a request, which the memory quota must be able to hold.

use super::{Origin, Settings, values};
use bytesize::ByteSize;
use kv_cluster::protocol::HIGHEST_REQUEST_LIMIT;
use kv_node::RequestLimits;
use std::ops::RangeInclusive;

const HISTORY_SIZE: &str = "history.max-size";
const REQUEST_BYTES: &str = "limits.max-request-bytes";
const TXN_OPS: &str = "limits.max-txn-ops";

/// What one of the settings may be.
struct Bounds {
    name: &'static str,
    range: RangeInclusive<u64>,
    /// The quota that each unit of the value needs, in bytes.
    quota_per_unit: u64,
    /// Up to this value, a server works with any quota.
    always_fits: u64,
    format: fn(u64) -> String,
}

fn all_bounds() -> [Bounds; 3] {
    let defaults = RequestLimits::default();
    [
        // Small changes take more memory than they count for, and the keys need room too.
        Bounds {
            name: HISTORY_SIZE,
            range: 1 << 20..=1 << 40,
            quota_per_unit: 2,
            always_fits: 0,
            format: format_size,
        },
        // The labs' protocol has a fixed limit of 1 MiB. A write exists in many copies.
        Bounds {
            name: REQUEST_BYTES,
            range: 1 << 20..=HIGHEST_REQUEST_LIMIT as u64,
            quota_per_unit: 16,
            always_fits: defaults.max_bytes as u64,
            format: format_size,
        },
        // Locks need a few operations. The most must fit into the limit for a gRPC request's fields.
        Bounds {
            name: TXN_OPS,
            range: 8..=10_240,
            quota_per_unit: 16 << 10,
            always_fits: defaults.max_txn_ops as u64,
            format: |count| count.to_string(),
        },
    ]
}

fn format_size(bytes: u64) -> String {
    ByteSize(bytes).display().iec().to_string()
}

impl Settings {
    /// Returns the value of a size or a number.
    fn amount(&self, name: &str) -> u64 {
        self.value(name, |text| text.parse().ok().or_else(|| values::parse_size(text)))
    }

    pub(super) fn apply_limits(&self, server: &mut kv_node::Settings) {
        server.max_history_bytes = self.amount(HISTORY_SIZE);
        server.request_limits = RequestLimits {
            max_bytes: self.amount(REQUEST_BYTES) as usize,
            max_txn_ops: self.amount(TXN_OPS) as usize,
        };
    }

    /// Returns a message for each limit that is out of range, or that this quota cannot hold.
    pub(crate) fn check_limits(&self, quota: Option<u64>) -> Vec<String> {
        let quota = quota.unwrap_or(u64::MAX);
        all_bounds().iter().filter_map(|bounds| self.check_bounds(bounds, quota).err()).collect()
    }

    /// Warns if a few concurrent requests could overrun the history before a watch has read them.
    pub(super) fn history_warning(&self) -> Option<String> {
        const MIN_REQUESTS: u64 = 8;

        let needed = self.amount(REQUEST_BYTES).saturating_mul(MIN_REQUESTS);
        (self.amount(HISTORY_SIZE) < needed).then(|| {
            format!(
                "{HISTORY_SIZE} is less than {MIN_REQUESTS} times {REQUEST_BYTES}, so a few large \
                 writes can cancel a watch that keeps up. Raise it to {}",
                format_size(needed)
            )
        })
    }

    fn check_bounds(&self, bounds: &Bounds, quota: u64) -> Result<(), String> {
        let Bounds { name, range, quota_per_unit, always_fits, format } = bounds;
        let origin = self.origin(name);
        // A server with a small quota has always started with the defaults.
        if matches!(origin, Origin::Default) {
            return Ok(());
        }

        let value = self.amount(name);
        let setting = format!("{name} ({}, {origin})", self.text(name));
        if !range.contains(&value) {
            let (min, max) = (format(*range.start()), format(*range.end()));
            return Err(format!("{setting} is out of range. Use a value from {min} to {max}"));
        }
        if value > *always_fits && value * quota_per_unit > quota {
            return Err(format!(
                "{setting} needs a memory quota of {}, but the quota is {}. Lower it, or raise \
                 storage.memory-quota or the process's memory limit",
                format_size(value * quota_per_unit),
                format_size(quota)
            ));
        }
        Ok(())
    }
}
