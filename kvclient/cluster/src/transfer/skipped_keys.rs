//! The keys that an import skips if the cluster has not migrated to the store.

use crate::transfer::Batch;
use std::fmt;

/// Maximum number of keys to list by name.
const MAX_NAMES: usize = 20;

/// Keys with an empty value in the file. The legacy service does not support empty values, and the
/// intent is unclear, so an import neither sets nor deletes these keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SkippedKeys {
    /// The number of skipped keys.
    pub count: u64,
    /// The first few skipped keys.
    pub keys: Vec<String>,
}

impl SkippedKeys {
    /// Removes the keys with an empty value from a batch.
    pub fn take_from(&mut self, batch: &mut Batch) {
        for (key, _) in batch.iter().filter(|(_, value)| value.is_empty()) {
            self.count += 1;
            if self.keys.len() < MAX_NAMES {
                self.keys.push(key.clone());
            }
        }
        batch.retain(|_, value| !value.is_empty());
    }
}

impl fmt::Display for SkippedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (noun, verb) = if self.count == 1 { ("key", "it was") } else { ("keys", "they were") };
        let keys: Vec<_> = self.keys.iter().map(|key| format!("{key:?}")).collect();
        write!(
            f,
            "skipped {} {noun} with an empty value, which this cluster does not support yet \
             ({verb} neither set nor deleted): {}",
            self.count,
            keys.join(", ")
        )?;
        match self.count - self.keys.len() as u64 {
            0 => Ok(()),
            omitted => write!(f, " and {omitted} more"),
        }
    }
}
