//! Makes sure that a client's `Invoke` and `Return` events are true, if it runs in another process.
//!
//! Linearizability is judged from these events. The scenario knows what it asked for and what it
//! got, so the process decides only when, between those two moments, they are recorded.

use crate::programs::OperationResult;
use kvclient::KvError;
use kvclient::protocol::{KvCall, KvOutcome, Op};
use labrpc::schema::Event;

/// How far a client's current operation has come.
#[derive(Default)]
pub(crate) enum Progress {
    #[default]
    Idle,
    Requested(KvCall),
    Invoked(Op),
    Returned(KvOutcome),
}

#[derive(Default)]
pub(crate) struct History {
    pub(crate) progress: Progress,
    last_op_id: u64,
}

impl History {
    /// Returns whether the client may record this event now.
    pub(crate) fn admit(&mut self, event: &Event) -> bool {
        self.progress = match (event, &self.progress) {
            (Event::Invoke { op, call }, Progress::Requested(requested))
                if **call == *requested && op.op_id == self.last_op_id + 1 =>
            {
                self.last_op_id = op.op_id;
                Progress::Invoked(*op)
            }
            (Event::Return { op, outcome }, Progress::Invoked(invoked)) if op == invoked => {
                Progress::Returned(outcome.clone())
            }
            (Event::Invoke { .. } | Event::Return { .. }, _) => return false,
            _ => return true,
        };
        true
    }

    /// Ends the operation. Returns whether the trace has this result.
    pub(crate) fn finish(&mut self, result: &OperationResult) -> bool {
        let progress = std::mem::take(&mut self.progress);
        let outcome = match result {
            Ok(outcome) => outcome,
            // The operation was never sent.
            Err(KvError::NoQuorum { .. } | KvError::TooLarge(_))
                if matches!(progress, Progress::Requested(_)) =>
            {
                return true;
            }
            Err(KvError::NoQuorum { .. } | KvError::TooLarge(_)) => &KvOutcome::Failed {},
            Err(KvError::Unknown { .. } | KvError::Nonsense { .. }) => &KvOutcome::Unknown {},
        };
        matches!(progress, Progress::Returned(recorded) if recorded == *outcome)
    }
}
