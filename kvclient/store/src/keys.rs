//! Ranges of keys.

use crate::Bytes;
use serde::{Deserialize, Serialize};

/// A single key or a range of keys, in byte order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Keys {
    /// A single key.
    One(Bytes),
    /// All keys from the first (inclusive) to the second (exclusive).
    Range(Bytes, Bytes),
    /// This key and all keys after it.
    From(Bytes),
}

impl Keys {
    /// Returns the range of all keys with this prefix.
    pub fn with_prefix(prefix: &[u8]) -> Keys {
        if prefix.is_empty() {
            return Keys::all();
        }
        // The range ends at the prefix with its last byte incremented. Trailing 0xff bytes cannot
        // be incremented and are dropped; if there are no others, the range has no end.
        let last = prefix.iter().rposition(|byte| *byte != u8::MAX);
        let Some(last) = last else { return Keys::From(prefix.into()) };
        let mut end = prefix[..=last].to_vec();
        end[last] += 1;
        Keys::Range(prefix.into(), end.into())
    }

    /// Returns the range of all keys.
    pub fn all() -> Keys {
        // The empty key is invalid, so this is the first possible key.
        Keys::From((&[0]).into())
    }

    /// Whether the range contains this key.
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Keys::One(single_key) => **single_key == *key,
            Keys::Range(from, to) => **from <= *key && *key < **to,
            Keys::From(from) => **from <= *key,
        }
    }

    /// Returns the part of the range after this key.
    pub fn after(&self, key: &[u8]) -> Keys {
        // Appending a zero byte gives the smallest key that is greater.
        let next = [key, &[0]].concat().into();
        match self {
            // An inverted range, which is empty.
            Keys::One(_) => Keys::Range(next, Bytes::default()),
            Keys::Range(_, end) => Keys::Range(next, end.clone()),
            Keys::From(_) => Keys::From(next),
        }
    }

    /// Returns the first key of the range.
    pub fn first(&self) -> &Bytes {
        let (Keys::One(first) | Keys::Range(first, _) | Keys::From(first)) = self;
        first
    }
}
