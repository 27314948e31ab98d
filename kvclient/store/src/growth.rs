//! Keeps the list of a large result from doubling far beyond the limit for results.

/// Prepares a list for `count` more items. If doubling would take it past `max_bytes`, it grows
/// only to that size plus `count` items, with which the caller detects that the limit is exceeded.
pub(crate) fn limit_growth<T>(list: &mut Vec<T>, count: usize, max_bytes: usize) {
    let max_len = max_bytes / size_of::<T>();
    if count > list.capacity() - list.len() && list.capacity() > max_len / 2 {
        list.reserve_exact(max_len.saturating_sub(list.len()) + count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, Delete, Done, Keys, Operation, Pair, Put, Read, ReadResult, Store};

    #[test]
    fn a_list_outgrows_its_limit_by_at_most_one_step() {
        for (max_len, step) in [(1_025, 1), (4_200, 64), (7_000, 100)] {
            let mut list = Vec::new();
            while list.len() <= max_len {
                limit_growth(&mut list, step, max_len * size_of::<usize>());
                list.extend(0..step);
            }
            assert_eq!(list.capacity(), max_len + step);
        }
    }

    #[test]
    fn reads_and_deletions_do_not_double_past_the_limit() {
        let mut store = Store::default();
        for number in 0..130 {
            let key = number.to_string().as_str().into();
            let put = Put { key, value: Some("".into()), lease: Some(0), previous: false };
            store.execute(&Command::Do(Operation::Put(put))).expect("the put is valid");
        }
        let delete = Operation::Delete(Delete { keys: Keys::all(), previous: true });
        for operation in [Operation::Read(Read::of(Keys::all())), delete] {
            let answer = store.execute_within(&Command::Do(operation), 140 * size_of::<Pair>());
            let done = answer.expect("the operation is valid").done;
            let (Done::Read(ReadResult { pairs, .. }) | Done::Delete(_, pairs)) = done else {
                panic!("the result fits");
            };
            assert_eq!((pairs.len(), pairs.capacity()), (130, 141));
        }
    }
}
