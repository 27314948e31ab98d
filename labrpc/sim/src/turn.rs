//! Tracks which node's code is running on this thread, and at what virtual time. A *turn* is one
//! poll of one task.

use labrpc::schema::Node;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The node whose code is running, and the virtual time in nanoseconds.
pub type Turn = (Node, u64);

thread_local! {
    static TURN: Cell<Option<Turn>> = const { Cell::new(None) };
    static IS_DOWN: Cell<bool> = const { Cell::new(false) };
    static COUNTER: RefCell<Option<Arc<AtomicU64>>> = const { RefCell::new(None) };
    static ON_PROGRESS: Cell<Option<fn()>> = const { Cell::new(None) };
}

/// Lets another thread monitor this one: `counter` is incremented whenever a turn starts or ends,
/// so it is odd during a turn.
pub fn count_turns(counter: Option<Arc<AtomicU64>>) {
    COUNTER.set(counter);
}

/// Makes [`report_progress`] call `listener` on this thread, which can then monitor itself.
pub fn on_progress(listener: fn()) {
    ON_PROGRESS.set(Some(listener));
}

/// Signals to the monitoring thread that long-running work is making progress.
pub fn report_progress() {
    // Add two, because the lowest bit says whether a turn is running.
    count(2);
    if let Some(listener) = ON_PROGRESS.get() {
        listener();
    }
}

fn count(increment: u64) {
    COUNTER.with_borrow(|counter| {
        if let Some(counter) = counter {
            // Only this thread writes to the counter.
            counter.store(counter.load(Ordering::Relaxed) + increment, Ordering::Relaxed);
        }
    });
}

/// Returns the current turn on this thread, or `None` outside a simulation.
pub fn current_turn() -> Option<Turn> {
    TURN.get()
}

pub(crate) fn current_node() -> Option<Node> {
    current_turn().map(|(node, _)| node)
}

/// Returns whether the running code belongs to a node that has crashed: a destructor, or the rest
/// of the turn in which it crashed. Such code must leave no trace.
pub(crate) fn is_down() -> bool {
    IS_DOWN.get()
}

/// Sets [`is_down`] until the turn ends, and returns the previous value.
pub(crate) fn set_down(is_down: bool) -> bool {
    IS_DOWN.replace(is_down)
}

pub(crate) fn begin(node: Node, now_ns: u64) {
    TURN.set(Some((node, now_ns)));
    count(1);
}

/// Starts a turn outside a simulation, which belongs to no node.
pub(crate) fn begin_isolated() {
    count(1);
}

pub(crate) fn end() {
    TURN.set(None);
    IS_DOWN.set(false);
    count(1);
}

/// Assigns the rest of this turn to another node. Returns the previous node, or `None` if there is
/// no turn.
pub(crate) fn switch_node(node: Node) -> Option<Node> {
    let (previous, ns) = TURN.get()?;
    TURN.set(Some((node, ns)));
    Some(previous)
}
