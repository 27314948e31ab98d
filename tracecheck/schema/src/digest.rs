//! A digest of the service state.

use std::collections::BTreeMap;
use xxhash_rust::xxh3::Xxh3;

/// Returns the digest of a service's keys and values for `StateRestored`: xxh3 over the keys in
/// order, each followed by its value, each string prefixed with its length in bytes (eight bytes,
/// little-endian). A key with an empty value is equivalent to a missing key.
pub fn state_digest(map: &BTreeMap<String, String>) -> u64 {
    let mut hasher = Xxh3::new();
    for (key, value) in map.iter().filter(|(_, value)| !value.is_empty()) {
        for text in [key, value] {
            hasher.update(&(text.len() as u64).to_le_bytes());
            hasher.update(text.as_bytes());
        }
    }
    hasher.digest()
}
