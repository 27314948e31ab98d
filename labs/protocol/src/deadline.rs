//! The deadlines of calls.
//!
//! A deadline that the caller has chosen works as in tarpc. Without one, each call gets
//! [`CALL_TIMEOUT`], however old its context is, because projects reuse contexts for retries. Such a
//! context is recognised by its trace ID, which repeats the deadline. Tracing does not use it.
//!
//! - Choice: its deadline is [a nanosecond early](DEFAULT_OFFSET), so that setting one changes it.
//! - Reason: `deadline` is a public field of a `Copy` type, so assigning the same value leaves no
//!   trace, and simulated time stands still between creating a context and setting its deadline.
//! - Rejected: a context type of our own, which tarpc's generated methods would not accept.
//!
//! On macOS and Windows, `Instant` is the real clock, which runs on while the machine pauses a
//! thread between setting a deadline and calling. The two IDs of a context therefore also tell when
//! it was created, in real and in virtual time. This reveals a limit that is a multiple of
//! [`USUAL_STEP`] and was set right away, until virtual time advances. A pause still shortens others.

use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};
use tarpc::context::Context;
use tarpc::trace::{SpanId, TraceId};

/// A call fails after this time, unless its context has a deadline of its own.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Small enough to vanish when an extended deadline is rounded up to milliseconds.
const DEFAULT_OFFSET: Duration = Duration::from_nanos(1);

/// Limits are usually multiples of this. With a smaller step, the real time before a deadline is set
/// would more often be mistaken for a part of the limit.
const USUAL_STEP: Duration = Duration::from_millis(10);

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
        if context.trace_context.trace_id == Timeout::Default.trace_id(context.deadline) {
            return Timeout::Default;
        }
        // Round up to milliseconds. This hides the real time that has passed on platforms where the
        // simulation cannot replace the clock, unless the thread was paused.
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
        context.trace_context.trace_id = self.trace_id(default_deadline);
        context.deadline = match self {
            Timeout::Default => default_deadline,
            Timeout::Millis(_) => now + self.duration(),
        };
        context
    }

    /// Encodes a default deadline, and in the lowest bit whether it applies. `labrpc::context`
    /// hard-codes the 1 that this gives for its deadline.
    fn trace_id(self, default_deadline: Instant) -> TraceId {
        let is_default = matches!(self, Timeout::Default);
        (to_nanos(default_deadline) << 1 | i128::from(is_default)).cast_unsigned().into()
    }
}

/// Returns the time from the creation of a context to its deadline, if that is a multiple of
/// [`USUAL_STEP`] and the node's clock has not advanced since.
fn millis_chosen_just_now(context: &Context) -> Option<u64> {
    if context.trace_context.span_id != span_id_of_now() {
        return None;
    }
    let default_deadline = u128::from(context.trace_context.trace_id).cast_signed() >> 1;
    let creation = default_deadline - (CALL_TIMEOUT - DEFAULT_OFFSET).as_nanos().cast_signed();
    let limit = Duration::from_nanos(u64::try_from(to_nanos(context.deadline) - creation).ok()?);
    let upper_bound = limit + MAX_SETUP_TIME;
    if upper_bound.as_nanos() % USUAL_STEP.as_nanos() > 2 * MAX_SETUP_TIME.as_nanos() {
        return None;
    }
    u64::try_from(upper_bound.as_millis()).ok()
}

/// Encodes the time on the node's clock. It is odd, so it is never the 0 of other contexts.
fn span_id_of_now() -> SpanId {
    let now = to_nanos(tokio::time::Instant::now().into_std());
    ((now << 1 | 1) as u64).into()
}

/// An `Instant` has no numeric value, so this returns its distance from a fixed one.
fn to_nanos(instant: Instant) -> i128 {
    let base = labrpc::context().deadline;
    let later = instant.saturating_duration_since(base).as_nanos();
    let earlier = base.saturating_duration_since(instant).as_nanos();
    later.cast_signed() - earlier.cast_signed()
}
