//! Finds the *hidden* pairs, which [`list`](crate::NodeClient::list) omits: those whose key or
//! value is not text, or whose value is empty. Older servers have no call that lists every pair.
//!
//! This module sends no requests. Its caller executes each read that `next_read` returns, and
//! passes the result to `advance`.

use crate::auth::keys_with_prefix;
use kv_store::{Keys, Pair, Read, ReadResult};

/// Number of pairs per read. By default, a pair can be up to 1.5 MiB, and a message up to 16 MiB.
const PAGE_SIZE: u64 = 8;

/// Scans all keys with a prefix for hidden pairs.
#[derive(Clone, Debug)]
pub struct HiddenPairs {
    /// The keys that have not been read yet, or `None` when the scan is complete.
    remaining_keys: Option<Keys>,
}

impl HiddenPairs {
    /// Starts at the first key with this prefix.
    pub fn with_prefix(prefix: impl AsRef<[u8]>) -> HiddenPairs {
        HiddenPairs { remaining_keys: Some(keys_with_prefix(prefix.as_ref())) }
    }

    /// Returns the next read to perform, or `None` when the scan is complete.
    pub fn next_read(&self) -> Option<Read> {
        self.remaining_keys.clone().map(|rest| Read { limit: Some(PAGE_SIZE), ..Read::of(rest) })
    }

    /// Returns a read that counts the remaining keys.
    pub fn count_read(&self) -> Option<Read> {
        self.next_read().map(|read| Read { only_count: true, ..read })
    }

    /// Advances the scan past the result of a read and returns the hidden pairs in that result.
    pub fn advance(&mut self, result: ReadResult) -> Vec<Pair> {
        let mut hidden = result.pairs;
        self.remaining_keys = match (&self.remaining_keys, hidden.last()) {
            (Some(remaining), Some(last)) if result.more => Some(remaining.after(&last.key)),
            _ => None,
        };

        hidden.retain(|pair| pair.value.is_empty() || pair.text().is_none());
        hidden
    }
}
