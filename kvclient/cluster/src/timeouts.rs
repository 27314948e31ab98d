//! The limits on time that all kinds of requests share.

use portable_tokio::time::Instant;
use std::time::Duration;

/// How long a request waits for one server at most, before it also tries the next.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer timeouts, such as `Duration::MAX`, could overflow a deadline.
pub(crate) const MAX_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);
/// Delay before a server is tried again.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Returns when a request that has a usable response stops waiting for the other servers. This
/// leaves at least half of the time for its next steps.
pub(crate) fn cutoff(deadline: Instant, max_wait: Duration) -> Instant {
    let now = Instant::now();
    now + max_wait.min(deadline.saturating_duration_since(now) / 2)
}
