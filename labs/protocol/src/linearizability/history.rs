//! Keeps a simulated run's operations in memory, for models whose calls cannot be serialized.

use super::recorded::{describe_call, describe_outcome};
use super::verdict::{Completion, Instant, Operation, judge};
use super::{Model, Outcome};
use labrpc::Recorder;
use labrpc::schema::{Event, Fields};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use tracecheck_rules::Violation;

/// The clients' operations on one object. Clones refer to the same history.
///
/// Prefer [`Node::record`](crate::Node::record), which also works over TCP.
#[derive(Clone)]
pub struct History<M: Model> {
    initial: M,
    operations: Rc<RefCell<Vec<Operation<M>>>>,
    /// The number of invocations and responses so far, which orders them.
    clock: Rc<Cell<usize>>,
    recorder: Rc<dyn Fn() -> Recorder>,
}

impl<M: Model> History<M> {
    #[doc(hidden)]
    pub fn new(initial: M, recorder: Rc<dyn Fn() -> Recorder>) -> History<M> {
        History { initial, operations: Rc::default(), clock: Rc::default(), recorder }
    }

    /// Runs `operation`, which performs `call`. If it never returns, its outcome is unknown.
    pub async fn record(
        &self,
        call: M::Call,
        operation: impl Future<Output = Outcome<M::Output>>,
    ) -> Outcome<M::Output> {
        let recorder = (self.recorder)();
        let index = self.operations.borrow().len();
        let text = format!("{call:?}");
        let invoked = self.log(&recorder, describe_call(&text));
        self.operations.borrow_mut().push(Operation { call, invoked, completion: None });

        let outcome = operation.await;
        let returned = self.log(&recorder, describe_outcome(&text, &outcome));
        self.operations.borrow_mut()[index].completion =
            Some(Completion { returned, outcome: outcome.clone() });
        outcome
    }

    /// Writes an invocation or a response to the trace, and advances the clock.
    fn log(&self, recorder: &Recorder, name: String) -> Instant {
        let rank = self.clock.get();
        self.clock.set(rank + 1);
        let event = Event::Logged { name, fields: Fields::new(), span: None };
        Instant { rank, stamp: recorder.record(event, None, None) }
    }

    #[doc(hidden)]
    pub fn judge(&self) -> Result<usize, Violation> {
        judge(&self.initial, &self.operations.borrow())
    }
}
