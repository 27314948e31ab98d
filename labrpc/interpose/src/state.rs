//! The state that this crate keeps for each thread. Because the allocator reads it, it has a
//! constant initial value and no destructor.

use std::backtrace::Backtrace;
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// A call that would block a node's thread or start a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misuse {
    /// Blocks the thread for this duration.
    Sleep(Duration),
    /// Starts a thread.
    Thread,
    /// Blocks the thread until another thread wakes it or a timeout expires.
    Wait,
}

/// Why a thread cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stuck {
    /// The thread is in an infinite loop.
    Loop,
    /// The thread is waiting for a lock or message that no other thread can provide.
    Lock,
    /// The thread has exceeded its memory limit.
    Memory,
    /// The thread has overflowed its stack.
    Stack,
    /// The thread tried to terminate the whole program.
    Exit,
    /// The thread raised a fatal signal, for example by aborting or by executing an invalid
    /// instruction.
    Signal(&'static str),
}

/// Called on a stuck thread, at the point where it is stuck, before the thread is parked forever.
pub type OnStuck = fn(Stuck, Backtrace);

pub(crate) struct State {
    /// Whether this thread is protected.
    pub(crate) enabled: Cell<bool>,
    /// Whether blocking the thread or starting another one counts as misuse.
    pub(crate) blocking_forbidden: Cell<bool>,
    /// The time that the thread's clocks report, in virtual nanoseconds.
    pub(crate) now: Cell<u64>,
    /// How many seconds the wall clock is ahead.
    pub(crate) clock_offset: Cell<i64>,
    /// The state of the thread's random number generator, and how many numbers it has drawn.
    pub(crate) rng_state: Cell<u64>,
    pub(crate) draws: Cell<u64>,
    /// The amount to subtract from the next random number; see [`hide_first_hash`].
    pub(crate) next_random_offset: Cell<u64>,
    /// Bytes allocated and not yet freed, and the limit.
    pub(crate) allocated: Cell<isize>,
    pub(crate) memory_limit: Cell<isize>,
    /// Bytes allocated, including those that have been freed.
    pub(crate) total_allocated: Cell<u64>,
    /// Maximum time to wait for a lock.
    pub(crate) lock_wait: Cell<Duration>,
    /// Whether the thread is inside the system allocator.
    pub(crate) in_allocator: Cell<bool>,
    pub(crate) on_stuck: Cell<Option<OnStuck>>,
    /// The lowest address of the thread's stack.
    pub(crate) stack_bottom: Cell<usize>,
}

thread_local! {
    pub(crate) static STATE: State = const { State {
        enabled: Cell::new(false),
        blocking_forbidden: Cell::new(false),
        now: Cell::new(0),
        clock_offset: Cell::new(0),
        rng_state: Cell::new(0),
        draws: Cell::new(0),
        next_random_offset: Cell::new(0),
        allocated: Cell::new(0),
        memory_limit: Cell::new(isize::MAX),
        total_allocated: Cell::new(0),
        lock_wait: Cell::new(Duration::MAX),
        in_allocator: Cell::new(false),
        on_stuck: Cell::new(None),
        stack_bottom: Cell::new(0),
    } };
    /// The first misuse since the last call to `take_misuse`.
    static FIRST_MISUSE: RefCell<Option<(Misuse, Backtrace)>> = const { RefCell::new(None) };
}

/// Returns how many bytes this protected thread has allocated and not yet freed.
pub fn allocated() -> usize {
    STATE.with(|state| usize::try_from(state.allocated.get()).unwrap_or(0))
}

/// Returns how many bytes this protected thread has allocated, including those that it has freed.
pub fn total_allocated() -> u64 {
    STATE.with(|state| state.total_allocated.get())
}

/// Sets the time that this thread's clocks report, in virtual nanoseconds.
pub fn set_now(ns: u64) {
    STATE.with(|state| state.now.set(ns));
}

/// Sets how many seconds this thread's wall clock is ahead.
pub fn set_clock_offset(seconds: i64) {
    STATE.with(|state| state.clock_offset.set(seconds));
}

/// Returns how many seconds this thread's wall clock is ahead.
pub fn clock_offset() -> i64 {
    STATE.with(|state| state.clock_offset.get())
}

/// Sets whether blocking this thread or starting another one counts as misuse, as it does in node
/// code.
pub fn forbid_blocking(forbidden: bool) {
    STATE.with(|state| state.blocking_forbidden.set(forbidden));
}

/// Returns the first misuse since the last call, and where it happened.
pub fn take_misuse() -> Option<(Misuse, Backtrace)> {
    FIRST_MISUSE.take()
}

pub(crate) fn note_misuse(misuse: Misuse) {
    FIRST_MISUSE.with_borrow_mut(|first| {
        first.get_or_insert_with(|| (misuse, with_blocking_allowed(Backtrace::force_capture)));
    });
}

/// Runs this crate's own code in the middle of a node's code. Backtraces need a lock that all
/// threads share, and waiting for it is not misuse.
pub(crate) fn with_blocking_allowed<T>(action: impl FnOnce() -> T) -> T {
    let forbidden = STATE.with(|state| state.blocking_forbidden.replace(false));
    let result = action();
    STATE.with(|state| state.blocking_forbidden.set(forbidden));
    result
}

/// Reports that this thread is stuck, and parks it forever.
pub(crate) fn park_forever(reason: Stuck) -> ! {
    let on_stuck = STATE.with(|state| {
        // Turn protection off, because the reporting code needs memory and locks.
        state.enabled.set(false);
        state.on_stuck.take()
    });
    if let Some(on_stuck) = on_stuck {
        on_stuck(reason, Backtrace::force_capture());
    }
    loop {
        std::thread::park();
    }
}

/// Returns this thread's next random number, using SplitMix64.
pub(crate) fn draw(state: &State) -> u64 {
    let next = state.rng_state.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
    state.rng_state.set(next);
    state.draws.set(state.draws.get() + 1);
    let mixed = (next ^ (next >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    let offset = state.next_random_offset.take();
    (mixed ^ (mixed >> 31)).wrapping_sub(offset)
}

/// Calls `action`, which creates this thread's first `RandomState`, without affecting the code
/// under test: the next `RandomState` gets the keys that the first one would have had, and the
/// random byte stream is reset.
///
/// The standard library draws two keys per thread, and increments the first key for each subsequent
/// `RandomState`. So the first key is drawn one too low, and the increment makes up for that.
pub fn hide_first_hash(action: impl FnOnce()) {
    let saved_rng_state = STATE.with(|state| {
        state.next_random_offset.set(1);
        state.rng_state.get()
    });
    action();
    STATE.with(|state| {
        state.next_random_offset.set(0);
        state.rng_state.set(saved_rng_state);
    });
}
