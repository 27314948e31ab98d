//! The deadlines of calls.
//!
//! A deadline that the caller has chosen works as in tarpc. Without one, each call gets
//! [`CALL_TIMEOUT`], however old its context is, because projects reuse contexts for retries. Such a
//! context is recognised by its trace ID, which repeats the default deadline. Its span ID holds the
//! time of its creation on the node's clock. Both IDs are otherwise unused.
//!
//! - Choice: its deadline is [a nanosecond early](DEFAULT_OFFSET), so that setting one changes it.
//! - Reason: `deadline` is a public field of a `Copy` type, so assigning the same value leaves no
//!   trace, and simulated time stands still between creating a context and setting its deadline.
//! - Rejected: a context type of our own, which tarpc's generated methods would not accept.

use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};
use tarpc::context::Context;
use tarpc::trace::{SpanId, TraceId};

/// A call fails after this time, unless its context has a deadline of its own.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Small enough to vanish when an extended deadline is rounded up to milliseconds.
const DEFAULT_OFFSET: Duration = Duration::from_nanos(1);

/// Far more than the real time from creating a context to setting its deadline in the next statement.
const MAX_SETUP_TIME: Duration = Duration::from_micros(50);

/// Longer than a round trip on a reliable link.
const MAX_GRACE: Duration = Duration::from_millis(10);

/// Returns the context that tarpc's generated methods require. Set its `deadline` to change the
/// time limit, also for the calls to which a handler passes it on.
pub fn context() -> Context {
    Timeout::Default.context()
}

/// The time limit of a call. As in tarpc, it travels as a duration, because clocks differ.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Timeout {
    Default,
    Millis(u64),
}

impl Timeout {
    /// Returns the time limit for a call with this context.
    pub(crate) fn of(context: &Context) -> Timeout {
        if context.trace_context.trace_id == trace_id(context.deadline) {
            return Timeout::Default;
        }
        // Where the simulation cannot replace the clock, real time has passed since the deadline was
        // set. Rounding up hides the usual microseconds, and the chosen limit hides a longer pause.
        let remaining = context.deadline.saturating_duration_since(Instant::now());
        let millis = u64::try_from(remaining.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        Timeout::Millis(millis.max(millis_chosen_just_now(context).unwrap_or(0)))
    }

    pub(crate) fn duration(self) -> Duration {
        match self {
            Timeout::Default => CALL_TIMEOUT,
            Timeout::Millis(millis) => Duration::from_millis(millis),
        }
    }

    /// Returns the extra time in which a reply from a handler's last moment can arrive. Simulated
    /// timers do not drift, so without it, a server's timer could hit that moment in call after call.
    pub(crate) fn grace(self) -> Duration {
        MAX_GRACE.min(self.duration() / 100)
    }

    /// Returns a context with this time limit, starting now.
    pub(crate) fn context(self) -> Context {
        let mut context = labrpc::context();
        context.trace_context.span_id = span_id_of_now();
        let now = Instant::now();
        let default_deadline = now + CALL_TIMEOUT - DEFAULT_OFFSET;
        context.trace_context.trace_id = trace_id(default_deadline);
        context.deadline = match self {
            Timeout::Default => default_deadline,
            Timeout::Millis(_) => now + self.duration(),
        };
        context
    }
}

/// Returns the time from the creation of a context to its deadline, if that is a whole number of
/// milliseconds and the node's clock has not advanced since.
fn millis_chosen_just_now(context: &Context) -> Option<u64> {
    if context.trace_context.span_id != span_id_of_now() {
        return None;
    }
    let default_deadline = u128::from(context.trace_context.trace_id).cast_signed() >> 1;
    let creation = default_deadline - (CALL_TIMEOUT - DEFAULT_OFFSET).as_nanos().cast_signed();
    let limit = Duration::from_nanos(u64::try_from(to_nanos(context.deadline) - creation).ok()?);
    let millis = u64::try_from((limit + MAX_SETUP_TIME).as_millis()).ok()?;
    (limit.abs_diff(Duration::from_millis(millis)) <= MAX_SETUP_TIME).then_some(millis)
}

/// Returns the trace ID of a context with this default deadline. It is 1 for `labrpc::context`.
fn trace_id(default_deadline: Instant) -> TraceId {
    to_id(default_deadline).cast_unsigned().into()
}

/// Returns the span ID of a context that is created now. In a simulation, this is virtual time.
fn span_id_of_now() -> SpanId {
    (to_id(tokio::time::Instant::now().into_std()) as u64).into()
}

/// An ID is odd, so it is never the 0 of tarpc's own contexts.
fn to_id(instant: Instant) -> i128 {
    to_nanos(instant) << 1 | 1
}

/// An `Instant` has no numeric value, so this returns its distance from a fixed one.
fn to_nanos(instant: Instant) -> i128 {
    let base = labrpc::context().deadline;
    let later = instant.saturating_duration_since(base).as_nanos();
    let earlier = base.saturating_duration_since(instant).as_nanos();
    later.cast_signed() - earlier.cast_signed()
}
