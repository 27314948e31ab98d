//! Reads and transaction conditions.

use crate::record::VersionRef;
use crate::{
    Answer, Bytes, CommandError, Compare, Done, Field, Keys, Operand, Pair, Read, ReadResult,
    Relation, Revision, Store,
};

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
        Ok(Answer { revision: self.revision, done: Done::Read(self.execute_read(read)) })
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
        match read.revision {
            Some(revision) if revision > self.revision => Err(CommandError::Future(self.revision)),
            Some(revision) if revision < self.compacted => {
                Err(CommandError::Compacted(self.compacted))
            }
            Some(revision) => {
                self.gap_end(revision).map_or(Ok(()), |first| Err(CommandError::Compacted(first)))
            }
            None => Ok(()),
        }
    }

    /// If this revision falls in a gap, meaning that only an earlier cluster could have used it,
    /// returns the first revision after the gap.
    pub(crate) fn gap_end(&self, revision: Revision) -> Option<Revision> {
        let gap = self.gaps.iter().find(|(last, first)| (last + 1..*first).contains(&revision));
        gap.map(|(_, first)| *first)
    }

    /// Executes a read. During a command, this includes the command's own writes.
    pub(crate) fn execute_read(&self, read: &Read) -> ReadResult {
        let revision = read.revision.unwrap_or(Revision::MAX);
        let limit =
            read.limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
        let bounds = [read.modified, read.created];
        let is_in_key_order = read.order.is_none() && bounds == [(None, None); 2];
        let mut result = ReadResult::default();
        let mut match_count = 0;
        for (key, versions) in self.keys.range(&read.keys, revision) {
            let Some(version) = versions.at(revision).filter(|version| version.value.is_some())
            else {
                continue;
            };
            result.count += 1;
            let is_in_bounds = |(min, max): (Option<Revision>, Option<Revision>),
                                revision: Revision| {
                min.is_none_or(|min| revision >= min) && max.is_none_or(|max| revision <= max)
            };
            if read.only_count
                || !is_in_bounds(read.modified, version.modified)
                || !is_in_bounds(read.created, version.created)
            {
                continue;
            }
            match_count += 1;
            if !is_in_key_order || result.pairs.len() < limit {
                result.pairs.extend(version.pair(key));
            }
        }
        if let Some((field, is_descending)) = read.order {
            result.pairs.sort_by(|a, b| {
                let ordering = match field {
                    Field::Key => a.key.cmp(&b.key),
                    Field::Version => a.version.cmp(&b.version),
                    Field::Created => a.created.cmp(&b.created),
                    Field::Modified => a.modified.cmp(&b.modified),
                    Field::Value => a.value.cmp(&b.value),
                };
                if is_descending { ordering.reverse() } else { ordering }
            });
        }
        result.pairs.truncate(limit);
        result.more = match_count > result.pairs.len();
        if read.without_values {
            for pair in &mut result.pairs {
                pair.value = Bytes::default();
            }
        }
        result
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

fn satisfies(compare: &Compare, current: VersionRef<'_>) -> bool {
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
