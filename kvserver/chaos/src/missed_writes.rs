//! Detects reads that miss an acknowledged write: they return nothing or a stale value, even though
//! a newer write had already succeeded.
//!
//! The linearizability check also rejects such a history, but what users want to know first is
//! whether data was lost.
//!
//! This relies on how the clients write: each operation writes a unique string that ends with a
//! comma.

use std::collections::BTreeMap;
use tracecheck::linear::{History, Operation};
use tracecheck::schema::{KvCall, KvOutcome};

/// Returns the number of reads that miss an acknowledged write, and a description of the first one.
pub(crate) fn missed_writes(history: &History) -> Option<(usize, String)> {
    let mut keys: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (index, operation) in (0..).map_while(|index| Some((index, history.get(index)?))) {
        keys.entry(operation.call.key().to_owned()).or_default().push(index);
    }
    let mut misses = Vec::new();
    for indexes in keys.values() {
        let operations: Vec<Operation> =
            indexes.iter().filter_map(|index| history.get(*index)).collect();
        misses.extend(operations.iter().filter_map(|read| find_missed_write(read, &operations)));
    }
    misses.sort();
    let first = misses.first().map(|(_, message)| message.clone())?;
    Some((misses.len(), first))
}

/// Returns what an operation writes, or `None` if it deletes its key.
fn written_value(operation: &Operation) -> Option<&str> {
    match &operation.call {
        KvCall::Get { .. } => None,
        KvCall::Put { value, .. }
        | KvCall::Append { value, .. }
        | KvCall::Cas { to: value, .. } => Some(value),
        KvCall::Delete { .. } => Some(""),
    }
}

/// Returns the value that an operation read.
fn read_value(operation: &Operation) -> Option<&str> {
    match (&operation.call, &operation.outcome) {
        (_, KvOutcome::Value { value }) => Some(value),
        (KvCall::Cas { from, .. }, KvOutcome::Swapped { swapped: true }) => Some(from),
        _ => None,
    }
}

/// If this read misses an acknowledged write to the same key, returns the time of the read and a
/// description.
fn find_missed_write(read: &Operation, operations: &[Operation]) -> Option<(u64, String)> {
    let value = read_value(read)?;
    // Find the write that last overwrote the whole value. If the value starts with an appended
    // string, that write was a delete.
    let first = operations.iter().find(|operation| {
        written_value(operation).is_some_and(|text| !text.is_empty() && value.starts_with(text))
    });
    let latest = match first {
        None if !value.is_empty() => return None,
        Some(first) if !matches!(first.call, KvCall::Append { .. }) => {
            first.returned.unwrap_or(u64::MAX)
        }
        _ => {
            let until = first.unwrap_or(read).returned;
            let is_early_enough =
                |delete: &&Operation| until.is_none_or(|until| delete.invoked < until);
            let deletes = operations
                .iter()
                .filter(|operation| matches!(operation.call, KvCall::Delete { .. }))
                .filter(is_early_enough);
            // A delete with an unknown outcome may take effect at any time.
            deletes.map(|delete| delete.returned.unwrap_or(u64::MAX)).max().unwrap_or(0)
        }
    };
    let is_missing = |write: &&Operation| {
        write.invoked > latest
            && write.returned.is_some_and(|returned| returned < read.invoked)
            && matches!(write.outcome, KvOutcome::Done {} | KvOutcome::Swapped { swapped: true })
            && written_value(write)
                .is_some_and(|text| value.split_inclusive(',').all(|part| part != text))
    };
    let missing = operations.iter().filter(is_missing).max_by_key(|write| write.invoked)?;
    let result = if value.is_empty() { "no such key" } else { "an older value" };
    // The final read is done by the checker itself.
    let reader = if read.client == u64::MAX {
        "the final read".to_owned()
    } else {
        format!("c{}'s read", read.client)
    };
    let key = read.call.key();
    let writer = missing.client;
    let call = &missing.call;
    Some((
        read.invoked,
        format!("{reader} of {key} found {result}, even though c{writer}'s `{call}` had succeeded"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests what is reported for reads after the writes `a,` and then `b,`.
    #[test]
    fn older_and_missing_values_reveal_a_missed_write() {
        let put = |value: &str| KvCall::Put { key: "k".to_owned(), value: value.to_owned() };
        let get = |value: &str| {
            (KvCall::Get { key: "k".to_owned() }, KvOutcome::Value { value: value.to_owned() })
        };
        let check = |operations: &[(KvCall, KvOutcome)]| {
            let mut history = History::new();
            for (number, (call, outcome)) in (1..).zip(operations) {
                history
                    .invoke(number, 1, call, 0)
                    .and_then(|()| history.complete(number, 1, outcome, 0))
                    .expect("a history");
            }
            missed_writes(&history).map(|(count, _)| count)
        };
        let acknowledged = |call| (call, KvOutcome::Done {});
        let writes = [acknowledged(put("a,")), acknowledged(put("b,"))];
        let check_after_writes =
            |operations: &[(KvCall, KvOutcome)]| check(&[&writes[..], operations].concat());
        assert_eq!(check_after_writes(&[get("b,")]), None);
        assert_eq!(check_after_writes(&[get("a,"), get("")]), Some(2));
        // Another client deleted the key and appended to it.
        let append = KvCall::Append { key: "k".to_owned(), value: "c,".to_owned() };
        assert_eq!(check_after_writes(&[acknowledged(append.clone()), get("b,c,")]), None);
        assert_eq!(check_after_writes(&[acknowledged(append), get("c,")]), Some(1));
        let delete = KvCall::Delete { key: "k".to_owned() };
        assert_eq!(check_after_writes(&[acknowledged(delete.clone()), get("")]), None);
        assert_eq!(
            check_after_writes(&[(delete, KvOutcome::Unknown {}), get(""), get("b,")]),
            None
        );
        // The outcome of this write is unknown.
        assert_eq!(
            check(&[acknowledged(put("a,")), (put("b,"), KvOutcome::Unknown {}), get("a,")]),
            None
        );
    }
}
