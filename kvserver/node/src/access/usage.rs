//! Records what a client does with its connection, which decides whether it may be closed.

use std::cell::Cell;
use std::rc::Rc;

/// The calls on one connection. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Usage(Rc<State>);

#[derive(Default)]
struct State {
    is_used: Cell<bool>,
    /// Each [`OpenCall`] holds a reference.
    calls: Rc<()>,
}

/// A request or a stream, which is in progress until all clones of this have been dropped.
#[derive(Clone)]
pub(crate) struct OpenCall {
    _reference: Rc<()>,
}

impl Usage {
    /// Records that the client has sent a request or completed a handshake.
    pub(crate) fn mark_used(&self) {
        self.0.is_used.set(true);
    }

    pub(crate) fn begin_call(&self) -> OpenCall {
        self.mark_used();
        OpenCall { _reference: self.0.calls.clone() }
    }

    pub(crate) fn is_used(&self) -> bool {
        self.0.is_used.get()
    }

    pub(crate) fn is_idle(&self) -> bool {
        Rc::strong_count(&self.0.calls) == 1
    }
}
