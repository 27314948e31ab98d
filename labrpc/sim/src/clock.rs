//! Virtual time: the clock, scheduled actions, and sleeping.

use std::cell::{Cell, RefCell};
use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Weak;
use std::task::{Context, Poll, Waker};
use tokio::world::Alarm;

/// An action scheduled for a given instant.
pub(crate) enum Action {
    /// Wakes a sleeper.
    Wake(Rc<Sleeper>),
    /// Completes a `tokio::time::Sleep`.
    Ring(Weak<Alarm>),
    /// Changes the world, for example by delivering a message.
    Callback(Box<dyn FnOnce()>),
}

struct ScheduledAction {
    due_ns: u64,
    sequence: u64,
    action: Action,
}

impl PartialEq for ScheduledAction {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}
impl Eq for ScheduledAction {}
impl PartialOrd for ScheduledAction {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for ScheduledAction {
    fn cmp(&self, other: &Self) -> Ordering {
        // Order by time, then by sequence number. Both are packed into one number, because that
        // is compared without a branch.
        let key_of = |scheduled: &ScheduledAction| {
            u128::from(scheduled.due_ns) << 64 | u128::from(scheduled.sequence)
        };
        key_of(self).cmp(&key_of(other))
    }
}

/// The virtual clock in nanoseconds, and the scheduled actions.
#[derive(Default)]
pub(crate) struct Clock {
    now: Cell<u64>,
    /// The sequence number of the next action, which orders actions that are due at the same time.
    sequence: Cell<u64>,
    heap: RefCell<BinaryHeap<Reverse<ScheduledAction>>>,
}

impl Clock {
    pub(crate) fn now(&self) -> u64 {
        self.now.get()
    }

    /// Schedules an action for `due_ns`, after everything already scheduled for that instant.
    pub(crate) fn schedule(&self, due_ns: u64, action: Action) {
        let sequence = self.sequence.get();
        self.sequence.set(sequence + 1);
        let due_ns = due_ns.max(self.now());
        self.heap.borrow_mut().push(Reverse(ScheduledAction { due_ns, sequence, action }));
    }

    /// Advances to the next action and returns it. Sleeps that have been dropped are skipped
    /// without advancing the clock; otherwise they would delay or hide a deadlock.
    pub(crate) fn next(&self) -> Option<Action> {
        loop {
            let Reverse(next) = self.heap.borrow_mut().pop()?;
            let abandoned = match &next.action {
                // The `Sleep` holds the only other reference.
                Action::Wake(sleeper) => Rc::strong_count(sleeper) == 1,
                Action::Ring(alarm) => alarm.strong_count() == 0,
                Action::Callback(_) => false,
            };
            if !abandoned {
                self.now.set(next.due_ns);
                labrpc_interpose::set_now(next.due_ns);
                return Some(next.action);
            }
        }
    }

    /// Moves the clock forward, although nothing is scheduled.
    pub(crate) fn skip(&self, ns: u64) {
        assert!(self.heap.borrow().is_empty(), "the clock must not pass a scheduled action");
        self.now.set(self.now() + ns);
        labrpc_interpose::set_now(self.now());
    }

    /// Removes all scheduled actions.
    pub(crate) fn clear(&self) {
        // Drop the actions after releasing the heap, because a destructor may schedule another.
        let scheduled = std::mem::take(&mut *self.heap.borrow_mut());
        drop(scheduled);
    }

    pub(crate) fn sleep_until(&self, due_ns: u64) -> Sleep {
        let sleeper = Rc::new(Sleeper::default());
        if due_ns <= self.now() {
            sleeper.fired.set(true);
        } else {
            self.schedule(due_ns, Action::Wake(sleeper.clone()));
        }
        Sleep(sleeper)
    }
}

#[derive(Default)]
pub(crate) struct Sleeper {
    fired: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

impl Sleeper {
    pub(crate) fn fire(&self) {
        self.fired.set(true);
        if let Some(waker) = self.waker.borrow_mut().take() {
            waker.wake();
        }
    }
}

/// A future that completes at its deadline.
pub(crate) struct Sleep(Rc<Sleeper>);

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.0.fired.get() {
            return Poll::Ready(());
        }
        register(&self.0.waker, cx);
        Poll::Pending
    }
}

/// Stores the task's waker, unless it is already there.
pub(crate) fn register(waker: &RefCell<Option<Waker>>, cx: &Context<'_>) {
    match &mut *waker.borrow_mut() {
        Some(stored) => stored.clone_from(cx.waker()),
        empty => *empty = Some(cx.waker().clone()),
    }
}
