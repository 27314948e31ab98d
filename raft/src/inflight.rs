//! Timeouts for replication messages: how long a leader waits for a reply before it considers the
//! message lost.
//!
//! A message queues behind the bytes that were sent before it, which on a slow connection can take
//! longer than any fixed timeout. If the leader then sent the message again, the copy would queue
//! behind the original, and the connection would never recover.
//!
//! Decision: the timeout grows with the number of bytes in flight, based on the last measured
//! throughput. Rejected: waiting until the connection breaks, because a hung follower would receive
//! nothing for seconds; a congestion window, because TCP already has one.

use std::cell::Cell;
use std::time::Duration;

/// The minimum timeout for a message of any size.
const MIN_TIMEOUT: Duration = Duration::from_millis(100);
/// With fewer bytes in flight than this, the transmission time is negligible.
const NEGLIGIBLE_BYTES: u64 = 16 * 1024;
/// The throughput that is assumed before the first measurement, in bytes per second.
const INITIAL_BYTES_PER_S: u64 = 1_000_000;

/// The bytes in flight to one follower. Calls that timed out are included until they end.
#[derive(Debug)]
pub(crate) struct Inflight {
    /// The number of unacknowledged bytes.
    in_flight: Cell<u64>,
    /// The estimated throughput; greater than 0.
    bytes_per_s: Cell<u64>,
}

/// A message in flight.
#[derive(Debug)]
pub(crate) struct InFlightMessage {
    bytes: u64,
    /// The size of this message plus the bytes that were in flight ahead of it.
    queued_bytes: u64,
    /// The time after which it counts as lost.
    pub(crate) timeout: Duration,
}

impl Default for Inflight {
    fn default() -> Self {
        Inflight { in_flight: Cell::new(0), bytes_per_s: Cell::new(INITIAL_BYTES_PER_S) }
    }
}

impl Inflight {
    /// Records an outgoing message, and computes its timeout.
    pub(crate) fn record_send(&self, bytes: usize) -> InFlightMessage {
        let bytes = bytes as u64;
        let queued_bytes = self.in_flight.get() + bytes;
        self.in_flight.set(queued_bytes);

        let transmission_micros = if queued_bytes < NEGLIGIBLE_BYTES {
            0
        } else {
            queued_bytes.saturating_mul(1_000_000) / self.bytes_per_s.get()
        };
        let timeout = MIN_TIMEOUT + Duration::from_micros(transmission_micros);
        InFlightMessage { bytes, queued_bytes, timeout }
    }

    /// Records that a call has finished. `round_trip` is its round-trip time, or `None` if the call
    /// failed.
    pub(crate) fn record_completion(
        &self,
        message: &InFlightMessage,
        round_trip: Option<Duration>,
    ) {
        self.in_flight.set(self.in_flight.get() - message.bytes);

        if let Some(time) = round_trip
            && message.queued_bytes >= NEGLIGIBLE_BYTES
        {
            let measured =
                message.queued_bytes.saturating_mul(1_000_000) / (time.as_micros() as u64).max(1);
            // Let a single slow reply halve the estimate at most.
            self.bytes_per_s.set(measured.max(self.bytes_per_s.get() / 2).max(1));
        }
    }
}
