//! The operations of a history, grouped by key.
//!
//! Linearizability is checked for each key separately. The *zone algorithm* is the fast check,
//! which handles only gets and puts of unique values, so each operation is classified for it here.

use super::history::{EMPTY, History, InternedOperation, Kind, NIL, OutcomeKind};

/// The parts of an operation that the zone algorithm needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyOperation {
    pub(super) invoked: u64,
    pub(super) returned: u64,
    /// The value that was written or read.
    pub(super) value: u32,
    /// Its index in the history.
    pub(super) index: u32,
    pub(super) action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Get,
    Put,
    /// The operation had no effect and no meaningful result.
    Nothing,
    /// Anything else, such as an append or a cas. The key then needs the general search.
    Other,
}

impl KeyOperation {
    fn new(index: u32, operation: &InternedOperation, initial: u32) -> KeyOperation {
        let (action, value) = match (operation.kind, operation.outcome_kind) {
            (_, OutcomeKind::Failed) | (Kind::Get, OutcomeKind::Unknown) => {
                (Action::Nothing, EMPTY)
            }
            _ if operation.observed == NIL || operation.written == NIL => (Action::Other, EMPTY),
            (Kind::Get, _) => (Action::Get, operation.observed),
            // The zone algorithm needs a single writer per value, and the initial value counts as
            // already written.
            (Kind::Put, _) if operation.written != initial => (Action::Put, operation.written),
            _ => (Action::Other, EMPTY),
        };

        KeyOperation {
            invoked: operation.invoked,
            returned: operation.returned,
            value,
            index,
            action,
        }
    }
}

/// All operations, grouped by key, so that a check has better memory locality.
pub(super) struct Keys {
    operations: Vec<KeyOperation>,
    /// The end of each key's operations.
    end_offsets: Vec<usize>,
}

impl Keys {
    pub(super) fn new(history: &History) -> Keys {
        // This is a counting sort. First, count the operations on each key.
        let mut end_offsets = vec![0; history.key_count()];
        for operation in &history.operations {
            end_offsets[operation.key as usize] += 1;
        }

        // Turn each count into the start of the key's range.
        let mut start = 0;
        for offset in &mut end_offsets {
            let count = *offset;
            *offset = start;
            start += count;
        }

        // Place the operations, which moves each offset to the end of its range.
        let placeholder = KeyOperation {
            invoked: 0,
            returned: 0,
            value: EMPTY,
            index: 0,
            action: Action::Nothing,
        };
        let mut operations = vec![placeholder; history.len()];
        for (index, operation) in (0_u32..).zip(&history.operations) {
            let next = &mut end_offsets[operation.key as usize];
            operations[*next] = KeyOperation::new(index, operation, history.initial);
            *next += 1;
        }

        Keys { operations, end_offsets }
    }

    pub(super) fn len(&self) -> usize {
        self.end_offsets.len()
    }

    /// Iterates over each key's operations, ordered by key number.
    pub(super) fn iter(&self) -> impl Iterator<Item = &[KeyOperation]> {
        let starts = std::iter::once(0).chain(self.end_offsets.iter().copied());
        starts.zip(&self.end_offsets).map(|(start, end)| &self.operations[start..*end])
    }
}
