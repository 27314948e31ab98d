//! Rejects files that list keys without values, for example from `etcdctl get --keys-only`. Importing them would clear
//! every key.

use crate::transfer::AnyEntry;

/// Buffers valueless entries until an entry with a value is seen.
pub(crate) struct KeysOnlyGuard {
    held: Vec<AnyEntry>,
    /// Whether an entry with a value has been seen, or empty values have no effect anyway.
    has_values: bool,
}

impl KeysOnlyGuard {
    /// `sets_empty` indicates whether an entry without a value would clear its key.
    pub(crate) fn new(sets_empty: bool) -> KeysOnlyGuard {
        KeysOnlyGuard { held: Vec::new(), has_values: !sets_empty }
    }

    /// Emits an entry, preceded by any buffered ones.
    pub(crate) fn forward<E>(
        &mut self,
        entry: AnyEntry,
        has_value: bool,
        each: &mut impl FnMut(AnyEntry) -> Result<(), E>,
    ) -> Result<(), E> {
        self.has_values |= has_value;
        if !self.has_values {
            self.held.push(entry);
            return Ok(());
        }
        std::mem::take(&mut self.held).into_iter().try_for_each(&mut *each)?;
        each(entry)
    }

    /// Returns an error if no entry had a value.
    pub(crate) fn end(self) -> Result<(), String> {
        if self.held.is_empty() {
            return Ok(());
        }
        Err("the file contains keys without values, like the output of `etcdctl get --keys-only`. Export \
            the values as well. To set empty values, write {\"KEY\":\"\"}"
            .to_owned())
    }
}
