//! Describes which operations contradict each other, in one sentence for students.
//!
//! Each function from [`impossible_result`] to [`double_swap`] recognizes one kind of
//! contradiction, and the first match is used.

use super::history::Operation;
use crate::wording::{join_or, pluralize};
use tracecheck_schema::{KvCall, KvOutcome};

/// The input for the sentence.
pub(super) struct Case<'a> {
    pub(super) key: &'a str,
    /// The key's initial value.
    pub(super) initial: &'a str,
    /// The operations in invocation order, and whether each belongs to the smallest set.
    pub(super) operations: Vec<(&'a Operation, bool)>,
    /// Writes that are not shown.
    pub(super) hidden: &'a [Operation],
    /// The operation that must be left out for the others to have a valid order, as an index into
    /// `operations`.
    pub(super) left_out: Option<usize>,
    /// The values that the left-out operation could have observed.
    pub(super) possible_values: &'a [String],
}

/// The maximum number of characters shown for a value.
const MAX_VALUE_CHARS: usize = 24;

/// Quotes a value, eliding the middle if it is long.
pub(super) fn quote(value: &str) -> String {
    let chars: Vec<char> = value.chars().collect();
    if chars.len() <= MAX_VALUE_CHARS {
        return format!("{value:?}");
    }
    let to_text = |chars: &[char]| chars.iter().collect::<String>();
    let head = to_text(&chars[..MAX_VALUE_CHARS / 2]);
    let tail = to_text(&chars[chars.len() - MAX_VALUE_CHARS / 2..]);
    format!("{:?}", format!("{head}…{tail}"))
}

/// Formats a call without its key: `get`, `put "a"`, `append "a"`, `cas "a" → "b"` or `delete`.
pub(super) fn format_call(call: &KvCall) -> String {
    match call {
        KvCall::Get { .. } => "get".to_owned(),
        KvCall::Put { value, .. } => format!("put {}", quote(value)),
        KvCall::Append { value, .. } => format!("append {}", quote(value)),
        KvCall::Cas { from, to, .. } => format!("cas {} → {}", quote(from), quote(to)),
        KvCall::Delete { .. } => "delete".to_owned(),
    }
}

/// Names an operation, for example `c1's put of "a"`.
pub(super) fn operation_name(operation: &Operation) -> String {
    let client = operation.client;
    match &operation.call {
        KvCall::Get { .. } => format!("c{client}'s get"),
        KvCall::Put { value, .. } => format!("c{client}'s put of {}", quote(value)),
        KvCall::Append { value, .. } => format!("c{client}'s append of {}", quote(value)),
        KvCall::Cas { from, to, .. } => {
            format!("c{client}'s cas from {} to {}", quote(from), quote(to))
        }
        KvCall::Delete { .. } => format!("c{client}'s delete"),
    }
}

impl Case<'_> {
    /// Iterates over the operations in the smallest conflicting set.
    fn needed(&self) -> impl Iterator<Item = &Operation> {
        self.operations.iter().filter(|(_, needed)| *needed).map(|(operation, _)| *operation)
    }

    fn all(&self) -> impl Iterator<Item = &Operation> {
        self.operations.iter().map(|(operation, _)| *operation).chain(self.hidden)
    }
}

pub(super) fn summarize(case: &Case<'_>) -> String {
    let general_message = format!(
        "There is no order of {} on {} that is consistent with both their timing and their \
         results.",
        pluralize(case.needed().count() as u64, "operation"),
        case.key
    );

    let Some(left_out) = case.left_out.map(|index| case.operations[index].0) else {
        return general_message;
    };

    let observed = describe_result(case, left_out);
    let reason = impossible_result(case, left_out)
        .or_else(|| diverging_appends(case))
        .or_else(|| stale_read(case, left_out))
        .or_else(|| lost_append(case, left_out))
        .or_else(|| double_swap(case, left_out));
    match (reason, case.possible_values) {
        (Some(reason), _) => reason,
        (None, []) => general_message,
        (None, values) => {
            let values: Vec<String> = values.iter().take(4).map(|value| quote(value)).collect();
            let possible_text = if case.possible_values.len() > 4 {
                "another value".to_owned()
            } else {
                join_or(&values)
            };
            format!(
                "{observed}, but in every valid order of the other operations, the value of {} was \
                 {possible_text} at that point.",
                case.key
            )
        }
    }
}

/// Describes the result of an operation, for example `c2's get of x returned "a"`.
fn describe_result(case: &Case<'_>, operation: &Operation) -> String {
    let key = case.key;
    let client = operation.client;

    match (&operation.call, &operation.outcome) {
        (KvCall::Get { .. }, KvOutcome::Value { value }) if value.is_empty() => {
            format!("c{client}'s get of {key} found no value")
        }
        (KvCall::Get { .. }, KvOutcome::Value { value }) => {
            format!("c{client}'s get of {key} returned {}", quote(value))
        }
        (KvCall::Cas { from, .. }, KvOutcome::Swapped { swapped: true }) => {
            format!("c{client}'s cas on {key} found {}", quote(from))
        }
        (KvCall::Cas { from, .. }, _) => {
            format!("c{client}'s cas on {key} did not find {}", quote(from))
        }
        _ => format!("{} took effect on {key}", operation_name(operation)),
    }
}

/// Returns the value that an operation observed, if its result reveals it.
fn observed_value(operation: &Operation) -> Option<&str> {
    match (&operation.call, &operation.outcome) {
        (KvCall::Get { .. }, KvOutcome::Value { value }) => Some(value),
        (KvCall::Cas { from, .. }, KvOutcome::Swapped { swapped: true }) => Some(from),
        _ => None,
    }
}

/// Returns the value that an operation writes, unless it depends on the previous value.
fn written_value(operation: &Operation) -> Option<&str> {
    match &operation.call {
        KvCall::Put { value, .. } => Some(value),
        KvCall::Cas { to, .. } if operation.outcome != (KvOutcome::Swapped { swapped: false }) => {
            Some(to)
        }
        KvCall::Delete { .. } => Some(""),
        _ => None,
    }
}

fn precedes(first: &Operation, second: &Operation) -> bool {
    first.returned.is_some_and(|returned| returned < second.invoked)
}

/// Describes a result that is wrong regardless of all other results.
fn impossible_result(case: &Case<'_>, operation: &Operation) -> Option<String> {
    let value = observed_value(operation)?;
    if case.needed().count() != 1 {
        return None;
    }
    let claim = describe_result(case, operation);
    Some(match case.all().find(|other| written_value(other) == Some(value)) {
        Some(writer) if precedes(operation, writer) => {
            format!("{claim} before {} was invoked.", operation_name(writer))
        }
        None if case.all().count() == 1 => format!("{claim}, a value that no client had written."),
        _ => format!("{claim}, which no order of the writes can produce."),
    })
}

/// Describes two conflicting results for an append-only key: neither is a prefix of the other, or
/// the later one is shorter.
fn diverging_appends(case: &Case<'_>) -> Option<String> {
    let needed: Vec<&Operation> = case.needed().collect();
    let [first, second] = needed[..] else { return None };
    let (a, b) = (observed_value(first)?, observed_value(second)?);
    if let (KvOutcome::Swapped { .. }, _) | (_, KvOutcome::Swapped { .. }) =
        (&first.outcome, &second.outcome)
    {
        return None;
    }

    let first_claim = describe_result(case, first);
    let subject = operation_name(second);
    if !a.starts_with(b)
        && !b.starts_with(a)
        && case.all().all(|other| written_value(other).is_none())
    {
        let other = quote(b);
        return Some(format!(
            "{first_claim}, and {subject} returned {other}: the key is only appended to, so one of \
             the two values must be a prefix of the other."
        ));
    }

    if !a.starts_with(b) || a == b || !precedes(first, second) {
        return None;
    }
    let a = quote(a);
    let claim = describe_result(case, second);
    let first = self::operation_name(first);
    Some(format!(
        "{claim}, even though {first} had returned {a} before it was invoked and no operation \
         had shortened the value."
    ))
}

/// Describes a stale result: the value had been overwritten before the operation was invoked.
fn stale_read(case: &Case<'_>, operation: &Operation) -> Option<String> {
    let value = observed_value(operation)?;
    let claim = describe_result(case, operation);

    let appends_suffix = |other: &Operation| matches!(&other.call, KvCall::Append { value: text, .. } if value.ends_with(text.as_str()));
    let has_append = case.all().any(appends_suffix);
    let writers: Vec<&Operation> =
        case.all().filter(|other| written_value(other) == Some(value)).collect();

    let overwriter = case.needed().find(|other| {
        let replaces = written_value(other).is_some_and(|left| left != value);
        replaces
            && precedes(other, operation)
            && writers.iter().all(|writer| precedes(writer, other))
    });
    let overwritten = format!("{} had been overwritten", quote(value));
    if let Some(overwriter) = overwriter.filter(|_| !has_append) {
        let consequence =
            if value.is_empty() { String::new() } else { format!(", so {overwritten}") };
        return Some(format!(
            "{claim}, even though {} had returned before it was invoked{consequence}.",
            operation_name(overwriter)
        ));
    }

    // The time of the overwrite is unknown, but another operation had already observed a newer
    // value.
    let newer_read = case.needed().find(|other| {
        let is_value_older = || {
            case.needed()
                .any(|first| observed_value(first) == Some(value) && precedes(first, other))
                || writers.iter().all(|writer| precedes(writer, other))
        };
        observed_value(other).is_some_and(|seen| seen != value)
            && precedes(other, operation)
            && is_value_older()
    })?;

    let was_overwritten = !case.possible_values.is_empty()
        && case.possible_values.iter().all(|possible_text| possible_text != value);
    if !was_overwritten || writers.len() > 1 || has_append {
        return None;
    }
    let seen = observed_value(newer_read).map(quote).unwrap_or_default();
    let newer_read = operation_name(newer_read);
    Some(format!(
        "{claim}, even though {newer_read} had found {seen} before it was invoked: by then, \
         {overwritten}."
    ))
}

/// Describes a result that does not contain the text of a completed append.
fn lost_append(case: &Case<'_>, operation: &Operation) -> Option<String> {
    let value = observed_value(operation)?;
    if case.all().any(|other| written_value(other).is_some()) {
        return None;
    }

    let append = case.needed().find_map(|other| match &other.call {
        KvCall::Append { value: text, .. }
            if precedes(other, operation) && !value.contains(text.as_str()) =>
        {
            Some((other, text))
        }
        _ => None,
    });

    append.map(|(append, text)| {
        let claim = describe_result(case, operation);
        let subject = operation_name(append);
        format!(
            "{claim}, even though {subject} had returned before it was invoked: {} is missing.",
            quote(text)
        )
    })
}

/// Describes two successful cas operations that replaced the same value, which was written only
/// once.
fn double_swap(case: &Case<'_>, operation: &Operation) -> Option<String> {
    let swapped_from = |operation: &Operation| match (&operation.call, &operation.outcome) {
        (KvCall::Cas { from, to, .. }, KvOutcome::Swapped { swapped: true }) if from != to => {
            Some(from.clone())
        }
        _ => None,
    };

    let value = swapped_from(operation)?;
    let swaps: Vec<&Operation> =
        case.needed().filter(|other| swapped_from(other).as_ref() == Some(&value)).collect();
    let writers = case.all().filter(|other| written_value(other) == Some(value.as_str())).count();
    let has_appends = case.all().any(|other| matches!(other.call, KvCall::Append { .. }));
    let [first, second] = swaps[..] else { return None };

    if writers + usize::from(value == case.initial) != 1 || has_appends {
        return None;
    }
    Some(format!(
        "{} and {} both found {} in {}, but the key held that value only once, and whichever \
         ran first would have replaced it.",
        operation_name(first),
        operation_name(second),
        quote(&value),
        case.key
    ))
}
