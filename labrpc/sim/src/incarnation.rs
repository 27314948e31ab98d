//! One incarnation of a node, from startup to the next crash.

use crate::random::Stream;
use labrpc::schema::Node;
use std::cell::Cell;
use std::rc::Rc;

/// Identifies an incarnation. Everything that acts on a node's behalf holds a clone: its tasks,
/// disk and calls. Once the incarnation has ended, none of them has any effect.
#[derive(Clone)]
pub(crate) struct Incarnation {
    pub(crate) node: Node,
    /// Starts at 1 and increases with each restart.
    pub(crate) number: u32,
    alive: Rc<Cell<bool>>,
    /// Whether its sockets are closed when it ends, as when only the process dies. Decided when it
    /// first matters.
    pub(crate) closes_sockets: Rc<Cell<Option<bool>>>,
}

impl Incarnation {
    pub(crate) fn new(node: Node, number: u32) -> Self {
        Incarnation { node, number, alive: Rc::new(Cell::new(true)), closes_sockets: Rc::default() }
    }

    /// Creates a placeholder that counts as ended, so that nothing done in its name has an effect.
    pub(crate) fn never_started(node: Node) -> Self {
        let incarnation = Incarnation::new(node, 0);
        incarnation.end();
        incarnation
    }

    /// Returns the keys of the random streams for the host and for `select!`.
    pub(crate) fn stream_keys(&self, seed: u64) -> [u64; 2] {
        let label = format!("{} incarnation {}", self.node, self.number);
        [Stream::key(seed, &label), Stream::key(seed, &format!("{label} chooses"))]
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.alive.get()
    }

    pub(crate) fn end(&self) {
        self.alive.set(false);
    }
}
