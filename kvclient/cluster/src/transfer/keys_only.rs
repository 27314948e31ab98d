//! Rejects files that list keys without values, for example from `etcdctl get --keys-only`.
//! Importing them would clear every key.

use crate::transfer::{AnyEntry, ReadError};

/// Enough for about 200,000 keys.
const MAX_BUFFERED_BYTES: usize = 16 << 20;

/// Whether the file gives a value for an entry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueField {
    Present,
    Missing,
}

/// Buffers valueless entries until an entry with a value is seen.
pub(crate) struct KeysOnlyGuard {
    buffered: Vec<AnyEntry>,
    bytes: usize,
    /// Whether an entry with a value has been seen, or empty values have no effect anyway.
    has_values: bool,
}

impl KeysOnlyGuard {
    /// If `allows_empty` is false, the import skips empty values anyway, so the guard lets every
    /// entry through.
    pub(crate) fn new(allows_empty: bool) -> KeysOnlyGuard {
        KeysOnlyGuard { buffered: Vec::new(), bytes: 0, has_values: !allows_empty }
    }

    /// Emits an entry, preceded by any buffered ones.
    pub(crate) fn forward<E>(
        &mut self,
        entry: AnyEntry,
        value_field: ValueField,
        on_entry: &mut impl FnMut(AnyEntry) -> Result<(), E>,
    ) -> Result<(), ReadError<E>> {
        if value_field == ValueField::Present {
            self.has_values = true;
        }
        if !self.has_values {
            self.bytes += entry.size();
            if self.bytes > MAX_BUFFERED_BYTES {
                return Err(ReadError::Invalid(format!("{KeysOnly}, or start with a value")));
            }
            self.buffered.push(entry);
            return Ok(());
        }

        for earlier in std::mem::take(&mut self.buffered) {
            on_entry(earlier).map_err(ReadError::Stopped)?;
        }
        on_entry(entry).map_err(ReadError::Stopped)
    }

    /// Returns an error if no entry had a value.
    pub(crate) fn end(self) -> Result<(), KeysOnly> {
        if self.buffered.is_empty() { Ok(()) } else { Err(KeysOnly) }
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the file contains keys without values, like the output of `etcdctl get --keys-only`. Export \
     the values as well. To set empty values, write {{\"KEY\":\"\"}}"
)]
pub(crate) struct KeysOnly;
