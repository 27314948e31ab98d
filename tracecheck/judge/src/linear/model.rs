//! The operations on one key, prepared for a search.
//!
//! Irrelevant operations are removed: gets without a result, failed operations, and writes with an
//! unknown outcome whose value cannot have been observed.
//!
//! Each remaining operation becomes a `Step`: its values are replaced by *symbols*, which are
//! equal for values that no operation can tell apart, and its times by their ranks.

use super::history::{EMPTY, History, InternedOperation, Kind, NEVER_RETURNED, NIL, OutcomeKind};
use super::step::{Effect, NEVER, Step, UNOBSERVABLE};
use super::values::Values;

/// How an operation in the history is treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    AsRecorded,
    /// Treated as if its outcome were unknown.
    OutcomeForgotten,
}

/// All operations of one key.
#[derive(Debug)]
pub(crate) struct Problem<'a> {
    /// Sorted by invocation.
    pub(crate) steps: Vec<Step>,
    pub(crate) values: Values<'a>,
    /// Whether any cas failed its comparison. If so, it can matter that the key does *not* have a
    /// value.
    pub(crate) has_failed_cas: bool,
}

impl<'a> Problem<'a> {
    /// Creates a problem. `indexes` yields the history index of each of the key's operations, and
    /// how to treat it.
    pub(crate) fn new(
        history: &'a History,
        indexes: impl Iterator<Item = (u32, Mode)>,
    ) -> Problem<'a> {
        Problem::with_initial_value(history, Some(history.initial), indexes)
    }

    /// Creates a problem from a subset of the operations. `initial_value` is the key's initial
    /// value, or `None` for a value that no operation observes.
    pub(crate) fn with_initial_value(
        history: &'a History,
        initial_value: Option<u32>,
        indexes: impl Iterator<Item = (u32, Mode)>,
    ) -> Problem<'a> {
        // Collect the relevant operations.
        let mut operations: Vec<(u32, InternedOperation)> = Vec::new();
        for (index, mode) in indexes {
            let mut operation = history.operations[index as usize];
            if mode == Mode::OutcomeForgotten && operation.outcome_kind != OutcomeKind::Failed {
                operation.returned = NEVER_RETURNED;
                operation.outcome_kind = OutcomeKind::Unknown;
            }
            if is_relevant(&operation) {
                operations.push((index, operation));
            }
        }

        let missing = resolve_missing(&mut operations);
        let initial_value =
            initial_value.map(|value| if matches!(value, EMPTY | NIL) { missing } else { value });

        // Assign symbols to the values that they observe or write.
        let has_appends = operations.iter().any(|(_, operation)| operation.kind == Kind::Append);
        let has_failed_cas = operations
            .iter()
            .any(|(_, operation)| operation.outcome_kind == OutcomeKind::NotSwapped);
        let observes =
            |operation: &InternedOperation| matches!(operation.kind, Kind::Get | Kind::Cas);
        let observed = operations.iter().filter(|(_, operation)| observes(operation));
        let mut values = Values::new(
            history,
            initial_value,
            observed.map(|(_, operation)| operation.observed),
            has_appends,
        );
        for (_, operation) in &operations {
            values.add_written(operation.written);
        }
        if let Some(initial_value) = initial_value {
            values.add_written(initial_value);
        }

        // A write that need not take effect is irrelevant if its value cannot be observed. A failed
        // cas is the exception: any other value can explain it.
        operations.retain(|(_, operation)| {
            let is_useless = operation.kind != Kind::Append
                && !has_failed_cas
                && operation.returned == NEVER_RETURNED
                && values.symbol(operation.written) == UNOBSERVABLE;
            !is_useless
        });

        let mut steps = steps(&operations, &values);
        values.prepare(&steps);

        // A write with an unknown outcome is also irrelevant if its value was only observed before
        // the write was invoked.
        steps.retain(|step| match step.effect {
            Effect::Write(to) | Effect::Swap { to, .. } if !step.returns() && !has_failed_cas => {
                values.observed_until(to) > step.invoked
            }
            _ => true,
        });

        Problem { steps, values, has_failed_cas }
    }
}

/// Returns the value of a missing key, and makes deletes and writes of nil write it. It differs
/// from `""` only if an operation observes nil.
fn resolve_missing(operations: &mut Vec<(u32, InternedOperation)>) -> u32 {
    let has_nil = operations.iter().any(|(_, operation)| operation.observed == NIL);
    let missing = if has_nil { NIL } else { EMPTY };
    operations.retain_mut(|(_, operation)| {
        if operation.kind == Kind::Delete || operation.written == NIL {
            operation.written = missing;
        }
        is_relevant(operation) && (operation.kind != Kind::Append || operation.written != missing)
    });
    missing
}

/// Whether an operation could have had an effect, or has a result that depends on the key's value.
fn is_relevant(operation: &InternedOperation) -> bool {
    match (operation.kind, operation.outcome_kind) {
        (_, OutcomeKind::Failed) | (Kind::Get, OutcomeKind::Unknown) => false,
        (Kind::Cas, OutcomeKind::Unknown) => operation.observed != operation.written,
        (Kind::Append, _) => operation.written != NIL,
        _ => true,
    }
}

fn effect(operation: &InternedOperation, values: &Values<'_>) -> Effect {
    let observed_symbol = || values.symbol(operation.observed);
    let written_symbol = || values.symbol(operation.written);
    match (operation.kind, operation.outcome_kind) {
        (Kind::Get, _) => Effect::Read(observed_symbol()),
        (Kind::Put | Kind::Delete, _) => Effect::Write(written_symbol()),
        (Kind::Append, _) => Effect::Append(operation.written),
        (Kind::Cas, OutcomeKind::NotSwapped) => Effect::ReadOther(observed_symbol()),
        // A cas from "" to "" creates a missing key.
        (Kind::Cas, _)
            if operation.observed == operation.written
                && !values.matches_nil(observed_symbol()) =>
        {
            Effect::Read(observed_symbol())
        }
        (Kind::Cas, _) => Effect::Swap { from: observed_symbol(), to: written_symbol() },
    }
}

/// The two ends of an operation. If an invocation and a return have the same time, the two
/// operations are concurrent, so the invocation sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    Invocation,
    Return,
}

/// Converts operations to steps, and their times to ranks.
fn steps(operations: &[(u32, InternedOperation)], values: &Values<'_>) -> Vec<Step> {
    let mut steps = Vec::with_capacity(operations.len());
    let mut edges = Vec::with_capacity(operations.len() * 2);
    for (position, (index, operation)) in operations.iter().enumerate() {
        let effect = effect(operation, values);
        steps.push(Step { effect, invoked: 0, returned: NEVER, index: *index });
        edges.push((operation.invoked, Edge::Invocation, position));
        if operation.returned != NEVER_RETURNED {
            edges.push((operation.returned, Edge::Return, position));
        }
    }

    edges.sort_unstable();
    for (rank, (_, edge, position)) in (1_u32..).zip(edges) {
        match edge {
            Edge::Invocation => steps[position].invoked = rank,
            Edge::Return => steps[position].returned = rank,
        }
    }

    steps.sort_unstable_by_key(|step| step.invoked);
    steps
}
