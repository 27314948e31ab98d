//! Runs code on a dedicated thread, isolated from all sources of nondeterminism, and abandons the
//! thread if it gets stuck.
//!
//! A *turn* is one uninterrupted execution of a node's code. The [`watchdog`] counts turns to see
//! whether a thread makes progress. A stuck thread *rescues* its run: it saves the records so far,
//! so that the report can show what led up to the problem.
//!
//! Invariants: every run gets a new thread, so no state can leak in from an earlier run. Infinite
//! loops are detected by CPU time, never by real time. Waiting for a lock counts as a deadlock only
//! if there are no concurrent runs that could be holding it.
//!
//! This module never kills a thread and never joins a stuck one.

use crate::running::endless_loops;
use crate::running::panics::{self, Panic, RUN_THREAD_PREFIX};
use crate::running::thread_errors::StuckThread;
use crate::running::watchdog;
use crate::scenario::{Ending, Run};
use labrpc_interpose::{Limits, Stuck, ThreadMonitor};
use std::backtrace::Backtrace;
use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, OnceLock};

/// Memory limit per run in bytes. The kit's own scenarios need only a few percent of it.
pub(crate) const MAX_MEMORY: usize = 1 << 30;
/// No new runs are started once stuck runs hold this many bytes, because their memory is never
/// freed.
const MAX_STUCK_MEMORY: usize = 2 << 30;
/// Minimum number of bytes charged to a stuck run, because its stack is never freed.
const MIN_STUCK_MEMORY: usize = 8 << 20;

/// Total bytes held by stuck runs in this process.
static STUCK_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Why a run produced no result to judge.
#[derive(Clone, Debug)]
pub(crate) enum GuardError {
    /// The kit itself panicked with this message.
    KitPanic(String),
    /// The code is stuck, and its records could not be saved.
    Stuck(StuckThread),
    /// The run was not started because stuck runs hold too much memory.
    NotStarted,
    /// The run neither used CPU time nor advanced: the machine was too busy, or the code is waiting
    /// for something outside the simulation. A retry may succeed.
    NoProgress(String),
}

/// Saves the records of a stuck run.
type Rescue = Box<dyn FnOnce() -> Option<Run>>;
/// Sends the result of a stuck run to the thread that waits for it.
type StuckReporter = Box<dyn FnOnce(Result<Run, GuardError>)>;

thread_local! {
    static RESCUE: RefCell<Option<Rescue>> = const { RefCell::new(None) };
    static FULL_LIMITS: Cell<bool> = const { Cell::new(true) };
    static STUCK_REPORTER: RefCell<Option<StuckReporter>> = const { RefCell::new(None) };
    /// Why this thread's run must not be judged.
    static GIVE_UP_REASON: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Sets the function that saves the records of this thread's run if the thread gets stuck. Call
/// [`clear_rescue`] before the run ends.
pub(crate) fn set_rescue(rescue: impl FnOnce() -> Option<Run> + 'static) {
    RESCUE.set(Some(Box::new(rescue)));
}

pub(crate) fn clear_rescue() {
    RESCUE.set(None);
}

/// Returns whether this thread's run has the full timeouts. See
/// [`watchdog::WatchedRun::full_limits`].
pub(crate) fn has_full_limits() -> bool {
    FULL_LIMITS.get()
}

/// Marks this thread's run as having made no progress, regardless of how it ends.
pub(crate) fn give_up(reason: String) {
    GIVE_UP_REASON.set(Some(reason));
}

/// Returns whether runs are protected from nondeterminism. `RAFTLAB_UNPROTECTED` disables the
/// protection, to demonstrate what happens without it.
pub(crate) fn is_protection_enabled() -> bool {
    static ENABLED: OnceLock<bool> = OnceLock::new();
    *ENABLED.get_or_init(|| {
        std::env::var_os("RAFTLAB_UNPROTECTED").is_none_or(|value| value.is_empty())
    })
}

/// The settings for a guarded thread.
#[derive(Clone, Copy)]
pub(crate) struct GuardOptions {
    pub(crate) name: &'static str,
    /// `None` if the thread does not run a scenario.
    pub(crate) seed: Option<u64>,
    /// Memory limit in bytes.
    pub(crate) memory: usize,
    /// See [`watchdog::WatchedRun::full_limits`].
    pub(crate) full_limits: bool,
}

struct ThreadResult<T> {
    result: Result<T, GuardError>,
    thread_is_stuck: bool,
}

/// Runs a scenario once on a dedicated thread.
pub(crate) fn guard_run(
    name: &'static str,
    seed: u64,
    full_limits: bool,
    run: impl FnOnce() -> Run + Send + 'static,
) -> Result<Run, GuardError> {
    if STUCK_BYTES.load(Ordering::Relaxed) >= MAX_STUCK_MEMORY {
        return Err(GuardError::NotStarted);
    }
    guard(GuardOptions { name, seed: Some(seed), memory: MAX_MEMORY, full_limits }, run, |run| run)
}

/// Calls `action` on a dedicated thread. If the thread gets stuck and its run was saved,
/// `from_saved` converts that run into the result.
pub(crate) fn guard<T: Send + 'static>(
    options: GuardOptions,
    action: impl FnOnce() -> T + Send + 'static,
    from_saved: fn(Run) -> T,
) -> Result<T, GuardError> {
    let GuardOptions { name, seed, full_limits, .. } = options;
    let (sender, receiver) = mpsc::channel();
    let turns = Arc::new(AtomicU64::new(0));
    let (handle, monitor) = start(options, sender.clone(), turns.clone(), action, from_saved)
        .map_err(|error| GuardError::KitPanic(format!("cannot start a thread: {error}")))?;

    // Wait for the result. It comes from the thread, or from the watchdog if that abandons it.
    let give_up = Box::new(move |reason| {
        // If the receiver is gone, the result arrived at the same moment.
        let _ = sender.send(ThreadResult {
            result: Err(GuardError::NoProgress(reason)),
            thread_is_stuck: true,
        });
    });
    let watch_guard =
        watchdog::watch(watchdog::WatchedRun { name, seed, full_limits, turns, monitor, give_up });
    let ThreadResult { result, thread_is_stuck } =
        receiver.recv().unwrap_or_else(|_| ThreadResult {
            result: Err(GuardError::KitPanic("the run's thread ended without a result".to_owned())),
            thread_is_stuck: false,
        });
    drop(watch_guard);

    if !thread_is_stuck {
        // The run's destructors must finish before the next run starts.
        let _ = handle.join();
    }
    result
}

/// Spawns the thread. Also returns its monitor, on platforms that have one.
fn start<T: Send + 'static>(
    GuardOptions { name, seed, memory, full_limits }: GuardOptions,
    sender: Sender<ThreadResult<T>>,
    turns: Arc<AtomicU64>,
    action: impl FnOnce() -> T + Send + 'static,
    from_saved: fn(Run) -> T,
) -> std::io::Result<(std::thread::JoinHandle<()>, Option<ThreadMonitor>)> {
    let (monitor_sender, monitor) = mpsc::channel();
    let limits = Limits { memory, lock_wait: watchdog::lock_wait() };
    let seed = seed.unwrap_or(0);
    let thread = std::thread::Builder::new().name(format!("{RUN_THREAD_PREFIX}{name} {seed}"));
    let budget = labrpc_sim::Budget::new();

    // The receiver may have abandoned this thread, so failed sends are ignored.
    let handle = thread.spawn(move || {
        // Set up the thread, so that it can be monitored and can report if it gets stuck.
        let _ = monitor_sender.send(ThreadMonitor::for_current_thread());
        labrpc_sim::count_turns(Some(turns));
        budget.use_here();
        FULL_LIMITS.set(full_limits);
        let stuck_sender = sender.clone();
        STUCK_REPORTER.set(Some(Box::new(move |saved| {
            let _ = stuck_sender
                .send(ThreadResult { result: saved.map(from_saved), thread_is_stuck: true });
        })));

        // Run the action with clocks, randomness and threads intercepted.
        let protection =
            is_protection_enabled().then(|| labrpc_interpose::protect(seed, limits, on_stuck));
        // The first use of the budget generates hash map keys, so keep it from affecting the run's.
        labrpc_interpose::hide_first_hash(|| labrpc_sim::with_budget(|| ()));
        let mut result =
            panics::catch(action).map_err(|Panic(message)| GuardError::KitPanic(message));
        if let Some(reason) = GIVE_UP_REASON.take() {
            result = Err(GuardError::NoProgress(reason));
        }
        drop(protection);

        labrpc_sim::count_turns(None);
        clear_rescue();
        STUCK_REPORTER.set(None);
        let _ = sender.send(ThreadResult { result, thread_is_stuck: false });
    })?;
    Ok((handle, monitor.recv().ok().flatten()))
}

/// Called on a stuck thread before it is parked forever.
fn on_stuck(reason: Stuck, backtrace: Backtrace) {
    STUCK_BYTES.fetch_add(labrpc_interpose::allocated().max(MIN_STUCK_MEMORY), Ordering::Relaxed);

    // A loop that has exceeded only the reduced CPU limit may still end, so it is not judged.
    if reason == Stuck::Loop
        && !endless_loops::is_endless(labrpc_sim::find_functions(&backtrace), FULL_LIMITS.get())
    {
        if let Some(report) = STUCK_REPORTER.take() {
            report(Err(GuardError::NoProgress("A single turn used too much CPU time".to_owned())));
        }
        return;
    }

    let location = labrpc_sim::find_location(&backtrace);
    let stuck = StuckThread { reason, turn: labrpc_sim::current_turn(), location };
    // The thread may be stuck inside the kit's own code, in which case any data borrowed there
    // cannot be saved.
    let rescued_run = panics::catch(|| RESCUE.take().and_then(|rescue| rescue())).ok().flatten();
    let result = match rescued_run {
        Some(run) => Ok(Run { ending: Ending::Stuck(stuck), ..run }),
        None => Err(GuardError::Stuck(stuck)),
    };
    if let Some(report) = STUCK_REPORTER.take() {
        report(result);
    }
}
