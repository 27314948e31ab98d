//! The environment in which code runs: the simulated node whose task is being polled, or the real
//! system.
//!
//! Each thread has its own current node, so simulations on several threads do not affect each
//! other. Timers and tasks never store a node, but look up the current one each time.

use futures::task::AtomicWaker;
use std::cell::{OnceCell, RefCell};
use std::fmt;
use std::future::Future;
use std::panic::Location;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

/// A boxed future that stays on its thread.
pub type LocalBoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// What tokio's functions require from a simulated node.
pub trait Node {
    /// Returns the virtual time since the start of the run.
    fn now(&self) -> Duration;

    /// Completes when [`now`](Node::now) has reached `at`.
    fn sleep_until(&self, at: Duration) -> LocalBoxFuture<'static, ()>;

    /// Rings `alarm` at `at`, which is in the future, unless it has been dropped by then.
    fn set_alarm(&self, at: Duration, alarm: Weak<Alarm>) {
        let sleep = self.sleep_until(at);
        self.spawn(Box::pin(async move {
            sleep.await;
            Alarm::ring(&alarm);
        }));
    }

    /// Runs `task` concurrently until it ends or the node crashes, which drops it.
    fn spawn(&self, task: LocalBoxFuture<'static, ()>);

    /// Returns a seed-determined number below `count`. `count` is at least 1.
    fn choose(&self, count: u32) -> u32;

    /// Records that the code called a function that cannot be simulated, and where. The run ends
    /// after this poll.
    fn refuse(&self, call: Refused, location: &'static Location<'static>);
}

/// What a simulated sleep waits for. Unlike a node's futures, it is `Send`, as tokio's sleep is.
#[derive(Debug, Default)]
pub struct Alarm {
    pub(crate) has_rung: AtomicBool,
    pub(crate) waker: AtomicWaker,
}

impl Alarm {
    /// Completes the sleep, if it still exists.
    pub fn ring(alarm: &Weak<Alarm>) {
        if let Some(alarm) = alarm.upgrade() {
            alarm.has_rung.store(true, Ordering::Relaxed);
            alarm.waker.wake();
        }
    }
}

/// A function that cannot be simulated. [`Display`](fmt::Display) prints its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// Requires a thread for its closure.
    SpawnBlocking,
    /// Requires a thread for the other tasks.
    BlockInPlace,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Refused::SpawnBlocking => "tokio::task::spawn_blocking",
            Refused::BlockInPlace => "tokio::task::block_in_place",
        })
    }
}

thread_local! {
    static CURRENT_NODE: RefCell<Option<Rc<dyn Node>>> = const { RefCell::new(None) };
}

real::task_local! {
    /// What the running code works for, such as a request. A spawned task inherits it.
    pub static ORIGIN: Option<Rc<dyn std::any::Any>>;
}

/// Sets this thread's current node (`None` for the real system), and returns the previous one. A
/// simulation calls it before each poll of a task, and again afterwards to restore the previous
/// node.
pub fn enter(node: Option<Rc<dyn Node>>) -> Option<Rc<dyn Node>> {
    CURRENT_NODE.with(|current| current.replace(node))
}

/// Returns the current node, or `None` on the real system.
pub(crate) fn current_node() -> Option<Rc<dyn Node>> {
    CURRENT_NODE.with(|current| current.borrow().clone())
}

/// Gives a thread's tasks the cooperative budget that tokio assigns to each poll: after 128
/// immediately ready results, all tokio functions return pending, so that other tasks can run. Only
/// a runtime can assign a budget, so this type holds an otherwise idle runtime.
#[derive(Debug)]
pub struct Budget(real::runtime::Runtime);

thread_local! {
    static BUDGET: OnceCell<Budget> = const { OnceCell::new() };
}

impl Budget {
    /// Creates a budget. Creating a runtime draws random bytes, which changes the order of later
    /// hash maps on this thread. On threads where that order is determined by a seed,
    /// [use](Budget::use_here) one that another thread created.
    ///
    /// # Panics
    /// Never panics: a runtime without drivers and threads needs nothing from the system.
    #[expect(clippy::new_without_default, reason = "the thread that creates a budget matters")]
    pub fn new() -> Budget {
        let runtime = real::runtime::Builder::new_current_thread().build();
        Budget(runtime.expect("a runtime without drivers needs nothing from the system"))
    }

    /// Installs this budget on the current thread, unless the thread already has one.
    pub fn use_here(self) {
        // An existing budget works just as well.
        let _ = BUDGET.with(|budget| budget.set(self));
    }
}

/// Polls a task once with a new budget.
pub fn with_budget<T>(poll: impl FnOnce() -> T) -> T {
    // The first call returns a result, so there is no second one that would find `poll` gone.
    let mut poll = Some(poll);
    with_budgets(|| poll.take().map(|poll| poll()))
}

/// Calls `poll` with a new budget each time, until it returns a result. This enters the runtime
/// only once.
pub fn with_budgets<T>(mut poll: impl FnMut() -> Option<T>) -> T {
    let poll_future = std::future::poll_fn(|cx| match poll() {
        Some(result) => Poll::Ready(result),
        None => {
            cx.waker().wake_by_ref();
            Poll::Pending
        }
    });
    BUDGET.with(|budget| budget.get_or_init(Budget::new).0.handle().block_on(poll_future))
}

/// Returns the branch that `select!` polls first.
#[doc(hidden)]
pub fn first_branch(branches: u32) -> u32 {
    match current_node() {
        Some(node) => node.choose(branches),
        None => real::macros::support::thread_rng_n(branches),
    }
}
