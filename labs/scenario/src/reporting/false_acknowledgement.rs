//! Finds a write that was reported as done although no server had executed it.
//!
//! - Choice: the records decide, after a run has failed.
//! - Reason: a run stops at the first rule or expectation that notices anything, and most of those
//!   also fail for harmless reasons.
//! - Rejected: a new rule, which would fail runs that have passed until now.

use std::collections::BTreeMap;
use tracecheck_schema::{Event, KvCall, KvOutcome, Record};

/// Returns whether a client has acknowledged a write that had not taken effect. A server's
/// `PutResult` proves nothing, because students may record it before they execute the write.
pub(crate) fn is_in(records: &[Record]) -> bool {
    // On top of Raft, the kit records each execution. The server of lab 1 can bypass the helper
    // that does so, and then a missing record proves nothing.
    let shows_executions = records
        .iter()
        .any(|record| record.state.is_some() || matches!(record.event, Event::Executed { .. }));
    if !shows_executions {
        return false;
    }

    // The outcome that would acknowledge each write that a client waits for, until it takes effect.
    let mut pending = BTreeMap::new();
    for record in records {
        match &record.event {
            Event::Invoke { op, call } if !call.is_get() => {
                pending.insert(op, acknowledgement(call));
            }
            Event::Executed { op, outcome, .. } if has_effect(outcome) => {
                pending.remove(op);
            }
            Event::Return { op, outcome } if pending.get(op) == Some(outcome) => return true,
            Event::Return { op, .. } => {
                pending.remove(op);
            }
            _ => {}
        }
    }
    false
}

/// Returns the outcome which tells a client that its write has taken effect.
fn acknowledgement(write: &KvCall) -> KvOutcome {
    match write {
        KvCall::Cas { .. } => KvOutcome::Swapped { swapped: true },
        _ => KvOutcome::Done {},
    }
}

fn has_effect(outcome: &KvOutcome) -> bool {
    outcome.is_ok() && *outcome != (KvOutcome::Swapped { swapped: false })
}
