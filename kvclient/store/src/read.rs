//! Reads and transaction conditions.
//!
//! A read visits the keys of its range in order, and passes each to a [`Collector`], which applies
//! the read's filters, limit and sort order.

use crate::growth::limit_growth;
use crate::record::VersionRef;
use crate::{
    Answer, Bytes, CommandError, Compare, Done, Field, Keys, Operand, Pair, Read, ReadResult,
    Relation, Revision, Store,
};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The memory for a pair that is being sorted, in a tree whose nodes are partly empty.
const SORTED_PAIR_BYTES: usize = 200;

impl Store {
    /// Reads pairs.
    ///
    /// # Errors
    /// Returns an error if the key is empty or the revision is not available.
    pub fn read(&self, read: &Read) -> Result<Answer, CommandError> {
        if read.keys.first().is_empty() {
            return Err(CommandError::NoKey);
        }
        self.check_revision(read)?;
        Ok(Answer { revision: self.revision, done: Done::Read(self.read_all(read)) })
    }

    /// Returns up to `limit` pairs from the start of this key range, as of `revision`.
    ///
    /// # Errors
    /// Returns an error if the revision is not available.
    pub fn page(
        &self,
        keys: &Keys,
        revision: Revision,
        limit: usize,
    ) -> Result<Vec<Pair>, CommandError> {
        Ok(self.scan_at(keys, revision)?.take(limit).collect())
    }

    /// Returns the pairs in this key range as of `revision`, in key order.
    ///
    /// # Errors
    /// Returns an error if the revision is not available.
    pub fn scan_at(
        &self,
        keys: &Keys,
        revision: Revision,
    ) -> Result<impl Iterator<Item = Pair> + use<'_>, CommandError> {
        self.check_revision(&Read { revision: Some(revision), ..Read::of(keys.clone()) })?;
        Ok(self
            .keys
            .range(keys, revision)
            .filter_map(move |(key, versions)| versions.at(revision)?.pair(key)))
    }

    /// Returns the current pairs in this key range, in key order.
    pub fn scan(&self, keys: &Keys) -> impl Iterator<Item = Pair> + use<'_> {
        self.keys.range(keys, Revision::MAX).filter_map(|(key, versions)| versions.last().pair(key))
    }

    pub(crate) fn check_revision(&self, read: &Read) -> Result<(), CommandError> {
        let Some(revision) = read.revision else { return Ok(()) };
        if revision > self.revision {
            return Err(CommandError::Future(self.revision));
        }
        if revision < self.compacted {
            return Err(CommandError::Compacted(self.compacted));
        }
        // To a client, a revision in a gap looks compacted.
        if let Some(first_after_gap) = self.gap_end(revision) {
            return Err(CommandError::Compacted(first_after_gap));
        }
        Ok(())
    }

    /// If this revision falls in a gap, meaning that only an earlier cluster could have used it,
    /// returns the first revision after the gap.
    pub(crate) fn gap_end(&self, revision: Revision) -> Option<Revision> {
        self.gaps.iter().find(|gap| gap.contains(revision)).map(|gap| gap.first_after)
    }

    pub(crate) fn read_all(&self, read: &Read) -> ReadResult {
        self.read_within(read, usize::MAX).expect("no result takes all memory")
    }

    /// Executes a read, unless its result takes more than `max_bytes`. During a command, this
    /// includes the command's own writes.
    pub(crate) fn read_within(&self, read: &Read, max_bytes: usize) -> Option<ReadResult> {
        let revision = read.revision.unwrap_or(Revision::MAX);
        let mut collector = Collector::default();
        for (key, versions) in self.keys.range(&read.keys, revision) {
            if let Some(version) = versions.at(revision)
                && version.value.is_some()
            {
                limit_growth(&mut collector.result.pairs, 1, max_bytes);
                collector.add(read, key, version);
            }
            if collector.bytes() > max_bytes {
                return None;
            }
        }
        collector.move_sorted(usize::MAX);
        Some(collector.result)
    }

    /// Whether a condition holds.
    pub(crate) fn condition_holds(&self, compare: &Compare) -> bool {
        let mut existing = self.keys.range(&compare.keys, Revision::MAX).peekable();
        if existing.peek().is_none() {
            return satisfies(compare, VersionRef::default());
        }
        existing.all(|(_, versions)| satisfies(compare, versions.last()))
    }
}

/// The result of a read that is in progress. It never holds more pairs than the read returns.
#[derive(Debug, Default)]
pub(crate) struct Collector {
    pub(crate) result: ReadResult,
    /// The pairs of a sorted read, by rank and then by their position in key order.
    pub(crate) sorted: BTreeMap<(Rank, u64), Pair>,
}

/// A pair's place in the order of a sorted read.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    Ascending(SortValue),
    Descending(Reverse<SortValue>),
}

/// The field by which a read is sorted. All pairs of a read use the same variant.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SortValue {
    Number(i64),
    Bytes(Bytes),
}

impl SortValue {
    fn of(field: Field, key: &Bytes, version: VersionRef<'_>) -> SortValue {
        match field {
            Field::Key => SortValue::Bytes(key.clone()),
            Field::Version => SortValue::Number(version.version),
            Field::Created => SortValue::Number(version.created),
            Field::Modified => SortValue::Number(version.modified),
            Field::Value => SortValue::Bytes(version.value.cloned().unwrap_or_default()),
        }
    }
}

/// Whether a revision is within the optional minimum and maximum of a read.
fn is_in_bounds((min, max): (Option<Revision>, Option<Revision>), revision: Revision) -> bool {
    min.is_none_or(|min| revision >= min) && max.is_none_or(|max| revision <= max)
}

/// Returns a pair as the read returns it.
fn pair_for(read: &Read, key: &Bytes, version: VersionRef<'_>) -> Pair {
    let pair = version.pair(key).unwrap_or_default();
    if read.without_values { Pair { value: Bytes::default(), ..pair } } else { pair }
}

impl Collector {
    /// Returns the memory of the pairs. Their keys and values are shared with the store.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(&self.result.pairs[..]) + self.sorted.len() * SORTED_PAIR_BYTES
    }

    /// Adds the next existing key in the read's range.
    pub(crate) fn add(&mut self, read: &Read, key: &Bytes, version: VersionRef<'_>) {
        let Collector { result, sorted } = self;

        // The count includes the keys that are filtered out.
        result.count += 1;
        if read.only_count
            || !is_in_bounds(read.modified, version.modified)
            || !is_in_bounds(read.created, version.created)
        {
            return;
        }

        // If the earlier pairs have reached the limit, the result must leave one out.
        let pair_count = (result.pairs.len() + sorted.len()) as u64;
        let is_full = read.limit.is_some_and(|limit| pair_count >= limit);
        result.more = is_full;

        // In key order, that is the new pair.
        let Some((field, is_descending)) = read.order else {
            if !is_full {
                result.pairs.push(pair_for(read, key, version));
            }
            return;
        };

        // In any other order, it is the pair that sorts last, which may be an earlier one.
        let value = SortValue::of(field, key, version);
        let rank =
            if is_descending { Rank::Descending(Reverse(value)) } else { Rank::Ascending(value) };
        sorted.insert((rank, result.count), pair_for(read, key, version));
        if is_full {
            sorted.pop_last();
        }
    }

    /// Moves up to `limit` sorted pairs to the result, after all keys have been added. Returns how
    /// many it moved.
    pub(crate) fn move_sorted(&mut self, limit: usize) -> usize {
        let count = limit.min(self.sorted.len());
        for _ in 0..count {
            let (_, pair) = self.sorted.pop_first().expect("the count is at most the length");
            self.result.pairs.push(pair);
        }
        count
    }
}

/// Whether the current version of a key meets a condition.
pub(crate) fn satisfies(compare: &Compare, current: VersionRef<'_>) -> bool {
    let ordering = match (&compare.to, current.value) {
        (Operand::Version(version), _) => current.version.cmp(version),
        (Operand::Created(revision), _) => current.created.cmp(revision),
        (Operand::Modified(revision), _) => current.modified.cmp(revision),
        (Operand::Value(expected), Some(value)) => value.cmp(expected),
        (Operand::Value(_), None) => return false,
        (Operand::Lease(lease), _) => current.lease.cmp(lease),
    };
    match compare.is {
        Relation::Equal => ordering.is_eq(),
        Relation::Greater => ordering.is_gt(),
        Relation::Less => ordering.is_lt(),
        Relation::NotEqual => ordering.is_ne(),
    }
}
