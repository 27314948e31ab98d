//! The model, which implements the rules in the simplest possible way.

use crate::random::{KEYS, command, keys, read};
use fastrand::Rng;
use kv_store::*;
use std::collections::{BTreeMap, BTreeSet};

type State = BTreeMap<Bytes, Pair>;

#[derive(Clone, Default)]
pub(crate) struct Model {
    /// The state at each revision, starting with revision 1.
    states: Vec<State>,
    /// The keys changed at each revision, in order.
    changed_keys: Vec<Vec<Bytes>>,
    compacted: Revision,
    leases: BTreeSet<i64>,
}

/// The state being produced by a command.
struct Draft {
    previous_state: State,
    state: State,
    changed_keys: Vec<Bytes>,
    revision: Revision,
}

impl Draft {
    fn current_revision(&self) -> Revision {
        self.revision - i64::from(self.changed_keys.is_empty())
    }
}

impl Model {
    pub(crate) fn new() -> Model {
        Model { states: vec![State::new()], changed_keys: vec![Vec::new()], ..Model::default() }
    }

    fn last(&self) -> Revision {
        self.states.len() as Revision
    }

    fn execute(&mut self, command: &Command) -> Result<Answer, CommandError> {
        let state = self.states.last().expect("the first state always exists").clone();
        let mut draft = Draft {
            previous_state: state.clone(),
            state,
            changed_keys: Vec::new(),
            revision: self.last() + 1,
        };
        let done = match command {
            Command::DoOverlapping(_) | Command::SetMetadata { .. } | Command::Auth(_) => {
                unreachable!("`rules` tests these")
            }
            Command::Do(operation) => {
                self.validate(operation, 128)?;
                changed_keys(std::slice::from_ref(operation))?;
                self.check_preconditions(operation, &draft, true)?;
                self.check_preconditions(operation, &draft, false)?;
                self.perform(operation, &mut draft).done
            }
            Command::Compact(revision) if *revision <= self.compacted => {
                return Err(CommandError::Compacted(self.compacted));
            }
            Command::Compact(revision) if *revision > self.last() => {
                return Err(CommandError::Future(self.last()));
            }
            Command::Compact(revision) => {
                self.compacted = *revision;
                Done::Settled
            }
            Command::Grant { lease, .. } | Command::GrantNegative { lease, .. }
                if !self.leases.insert(*lease) =>
            {
                return Err(CommandError::LeaseExists);
            }
            Command::Grant { .. } | Command::GrantNegative { .. } => Done::Settled,
            Command::Revoke(lease) if !self.leases.remove(lease) => {
                return Err(CommandError::NoLease);
            }
            Command::Revoke(lease) => {
                let attached_pairs = draft.state.values().filter(|pair| pair.lease == *lease);
                draft.changed_keys = attached_pairs.map(|pair| pair.key.clone()).collect();
                draft.state.retain(|_, pair| pair.lease != *lease);
                Done::Settled
            }
        };
        let revision = draft.current_revision();
        if !draft.changed_keys.is_empty() {
            self.states.push(draft.state);
            self.changed_keys.push(draft.changed_keys);
        }
        Ok(Answer { revision, done })
    }

    fn validate(&self, operation: &Operation, max_operations: usize) -> Result<(), CommandError> {
        let key = match operation {
            Operation::Read(read) => read.keys.first(),
            Operation::Put(put) => &put.key,
            Operation::Delete(delete) => delete.keys.first(),
            Operation::Txn(txn) => {
                let count = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
                assert!(count <= max_operations, "random transactions stay below the limit");
                if txn.compare.iter().any(|item| item.keys.first().is_empty()) {
                    return Err(CommandError::NoKey);
                }
                let mut operations = txn.success.iter().chain(&txn.failure);
                return operations.try_for_each(|item| self.validate(item, max_operations - count));
            }
        };
        if key.is_empty() { Err(CommandError::NoKey) } else { Ok(()) }
    }

    fn check_preconditions(
        &self,
        operation: &Operation,
        draft: &Draft,
        check_writes: bool,
    ) -> Result<(), CommandError> {
        match operation {
            Operation::Read(read) if !check_writes => self.check_revision(read.revision),
            Operation::Put(put) if check_writes => {
                if (put.value.is_none() || put.lease.is_none())
                    && !draft.previous_state.contains_key(&put.key)
                {
                    return Err(CommandError::NothingToKeep);
                }
                let is_known =
                    put.lease.is_none_or(|lease| lease == 0 || self.leases.contains(&lease));
                if is_known { Ok(()) } else { Err(CommandError::NoLease) }
            }
            Operation::Txn(txn) => branch(txn, &draft.previous_state)
                .1
                .iter()
                .try_for_each(|operation| self.check_preconditions(operation, draft, check_writes)),
            _ => Ok(()),
        }
    }

    fn check_revision(&self, revision: Option<Revision>) -> Result<(), CommandError> {
        match revision {
            Some(revision) if revision > self.last() => Err(CommandError::Future(self.last())),
            Some(revision) if revision < self.compacted => {
                Err(CommandError::Compacted(self.compacted))
            }
            _ => Ok(()),
        }
    }

    fn perform(&self, operation: &Operation, draft: &mut Draft) -> Answer {
        let done = match operation {
            Operation::Read(read) => Done::Read(match read.revision {
                // The store was empty before revision 1.
                Some(revision) if revision < 1 => execute_read(read, &State::new()),
                Some(revision) => execute_read(read, &self.states[revision as usize - 1]),
                None => execute_read(read, &draft.state),
            }),
            Operation::Put(put) => {
                let old = draft.state.get(&put.key).cloned();
                let previous = old.clone().unwrap_or_default();
                let new = Pair {
                    key: put.key.clone(),
                    value: put.value.clone().unwrap_or(previous.value),
                    created: if old.is_some() { previous.created } else { draft.revision },
                    modified: draft.revision,
                    version: previous.version + 1,
                    lease: put.lease.unwrap_or(previous.lease),
                };
                draft.state.insert(put.key.clone(), new);
                draft.changed_keys.push(put.key.clone());
                Done::Put(old.filter(|_| put.previous))
            }
            Operation::Delete(delete) => {
                let pairs: Vec<Pair> = draft
                    .state
                    .values()
                    .filter(|pair| delete.keys.contains(&pair.key))
                    .cloned()
                    .collect();
                for pair in &pairs {
                    draft.state.remove(&pair.key);
                    draft.changed_keys.push(pair.key.clone());
                }
                Done::Delete(pairs.len() as u64, if delete.previous { pairs } else { Vec::new() })
            }
            Operation::Txn(txn) => {
                let (succeeded, branch) = branch(txn, &draft.previous_state);
                Done::Txn(
                    succeeded,
                    branch.iter().map(|operation| self.perform(operation, draft)).collect(),
                )
            }
        };
        Answer { revision: draft.current_revision(), done }
    }

    /// Returns the events for these keys, starting at revision `from`.
    fn events(&self, keys: &Keys, from: Revision) -> Result<Vec<Event>, CommandError> {
        if from < self.compacted {
            return Err(CommandError::Compacted(self.compacted));
        }
        let mut events = Vec::new();
        for revision in from.max(2)..=self.last() {
            let old = &self.states[revision as usize - 2];
            let new = &self.states[revision as usize - 1];
            for key in
                self.changed_keys[revision as usize - 1].iter().filter(|key| keys.contains(key))
            {
                let old = old.get(key).filter(|_| revision > self.compacted).cloned();
                events.push(match new.get(key) {
                    Some(pair) => Event::Put(pair.clone(), old),
                    None => Event::Delete(key.clone(), revision, old),
                });
            }
        }
        Ok(events)
    }
}

fn branch<'a>(txn: &'a Txn, state: &State) -> (bool, &'a [Operation]) {
    let succeeded = txn.compare.iter().all(|compare| {
        let pairs: Vec<Pair> =
            state.values().filter(|pair| compare.keys.contains(&pair.key)).cloned().collect();
        match (&pairs[..], &compare.to) {
            ([], Operand::Value(_)) => false,
            ([], _) => satisfies(compare, &Pair::default()),
            (pairs, _) => pairs.iter().all(|pair| satisfies(compare, pair)),
        }
    });
    (succeeded, if succeeded { &txn.success } else { &txn.failure })
}

fn satisfies(compare: &Compare, pair: &Pair) -> bool {
    let (actual, operand) = match &compare.to {
        Operand::Value(value) => (pair.value.to_vec(), value.to_vec()),
        Operand::Version(number) => {
            (pair.version.to_be_bytes().into(), number.to_be_bytes().into())
        }
        Operand::Created(number) => {
            (pair.created.to_be_bytes().into(), number.to_be_bytes().into())
        }
        Operand::Modified(number) => {
            (pair.modified.to_be_bytes().into(), number.to_be_bytes().into())
        }
        // Flipping the sign bit preserves the order of signed numbers.
        Operand::Lease(number) => {
            ((pair.lease ^ i64::MIN).to_be_bytes().into(), (number ^ i64::MIN).to_be_bytes().into())
        }
    };
    match compare.is {
        Relation::Equal => actual == operand,
        Relation::Greater => actual > operand,
        Relation::Less => actual < operand,
        Relation::NotEqual => actual != operand,
    }
}

fn execute_read(read: &Read, state: &State) -> ReadResult {
    let pairs_in_range: Vec<Pair> =
        state.values().filter(|pair| read.keys.contains(&pair.key)).cloned().collect();
    let count = pairs_in_range.len() as u64;
    let is_within = |(min, max): (Option<i64>, Option<i64>), value: i64| {
        value >= min.unwrap_or(0) && value <= max.unwrap_or(i64::MAX)
    };
    let mut pairs: Vec<Pair> = pairs_in_range
        .into_iter()
        .filter(|pair| {
            !read.only_count
                && is_within(read.modified, pair.modified)
                && is_within(read.created, pair.created)
        })
        .collect();
    if let Some((field, is_descending)) = read.order {
        let rank = |pair: &Pair| match field {
            Field::Key => (0, pair.key.clone()),
            Field::Value => (0, pair.value.clone()),
            Field::Version => (pair.version, Bytes::default()),
            Field::Created => (pair.created, Bytes::default()),
            Field::Modified => (pair.modified, Bytes::default()),
        };
        if is_descending {
            pairs.sort_by_key(|pair| std::cmp::Reverse(rank(pair)));
        } else {
            pairs.sort_by_key(rank);
        }
    }
    let match_count = pairs.len();
    pairs.truncate(read.limit.unwrap_or(u64::MAX) as usize);
    if read.without_values {
        for pair in &mut pairs {
            pair.value = Bytes::default();
        }
    }
    ReadResult { more: pairs.len() < match_count, pairs, count }
}

type KeySet<'a> = BTreeSet<&'a [u8]>;

/// Returns which of the test's keys are written, and which are deleted.
fn changed_keys(operations: &[Operation]) -> Result<(KeySet<'_>, KeySet<'_>), CommandError> {
    let mut written_keys = BTreeSet::new();
    let mut deleted_keys = BTreeSet::new();
    for operation in operations {
        let (new, removed) = match operation {
            Operation::Read(_) => continue,
            Operation::Put(put) => ([&*put.key].into(), BTreeSet::new()),
            Operation::Delete(delete) => (
                BTreeSet::new(),
                KEYS.into_iter().filter(|key| delete.keys.contains(key)).collect(),
            ),
            Operation::Txn(txn) => {
                let success = changed_keys(&txn.success)?;
                let failure = changed_keys(&txn.failure)?;
                (&success.0 | &failure.0, &success.1 | &failure.1)
            }
        };
        if !written_keys.is_disjoint(&new)
            || !written_keys.is_disjoint(&removed)
            || !deleted_keys.is_disjoint(&new)
        {
            return Err(CommandError::ChangedTwice);
        }
        written_keys.extend(new);
        deleted_keys.extend(removed);
    }
    Ok((written_keys, deleted_keys))
}

#[test]
fn the_store_behaves_like_the_model() {
    let mut error_count = 0;
    let mut success_count = 0;
    for seed in 0..400 {
        let rng = &mut Rng::with_seed(seed);
        let mut model = Model::new();
        let mut store = Store::default();
        for step in 0..150 {
            let command = command(rng, model.last());
            let actual = store.execute(&command);
            let expected = model.execute(&command);
            assert_eq!(actual, expected, "seed {seed}, step {step}: {command:?}");
            error_count += u32::from(actual.is_err());
            success_count += u32::from(actual.is_ok());
            assert_eq!((store.revision(), store.compacted()), (model.last(), model.compacted));
            assert_eq!(store.count(), model.states.last().map_or(0, |state| state.len() as u64));
            let read = read(rng, model.last());
            let expected = if read.keys.first().is_empty() {
                Err(CommandError::NoKey)
            } else {
                model.check_revision(read.revision).map(|()| {
                    let mut draft = Draft {
                        previous_state: State::new(),
                        state: model.states.last().cloned().unwrap_or_default(),
                        changed_keys: Vec::new(),
                        revision: model.last() + 1,
                    };
                    model.perform(&Operation::Read(read.clone()), &mut draft)
                })
            };
            assert_eq!(store.read(&read), expected, "seed {seed}, step {step}: {read:?}");
            let keys = keys(rng);
            let from = rng.i64(0..=model.last() + 1);
            assert_eq!(
                all_events(&store, &keys, from, rng.usize(1..20)),
                model.events(&keys, from),
                "seed {seed}, step {step}: {keys:?} from {from}"
            );
        }
    }
    assert!(
        error_count > 1_000 && success_count > 10_000,
        "{error_count} refused, {success_count} written"
    );
}

/// Reads the events in several steps, as a watcher does.
fn all_events(
    store: &Store,
    keys: &Keys,
    mut from: Revision,
    limit: usize,
) -> Result<Vec<Event>, CommandError> {
    let mut all_events = Vec::new();
    while from <= store.revision() {
        let (events, next) = store.events(keys, from, limit)?;
        assert!(next > from, "the returned revision must increase");
        assert!(
            events.iter().all(|event| (from..next).contains(&event.revision())),
            "events of one revision must not be split"
        );
        all_events.extend(events);
        from = next;
    }
    store.events(keys, from, limit)?;
    Ok(all_events)
}
