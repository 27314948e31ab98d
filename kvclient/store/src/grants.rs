//! The key ranges that users may read and write, merged across their roles.
//!
//! These merged ranges are a user's *grants*. They are cached, so that checking a key is a binary
//! search, however many roles and permissions the user has.

use crate::auth::{Access, Auth, User};
use crate::{Bytes, Keys};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The number of ranges and users after which the cache starts over.
const MAX_CACHED_RANGES: usize = 100_000;

/// A range of keys that a user may access.
#[derive(Debug)]
pub(crate) struct KeyRange {
    start: Bytes,
    /// The first key after the range; `None` if it has no end.
    pub(crate) end: Option<Bytes>,
}

impl KeyRange {
    fn new(keys: &Keys) -> KeyRange {
        let end = match keys {
            // Appending a zero byte gives the smallest key that is greater.
            Keys::One(key) => Some([key, &[0][..]].concat().into()),
            Keys::Range(_, end) => Some(end.clone()),
            Keys::From(_) => None,
        };
        KeyRange { start: keys.first().clone(), end }
    }

    /// Whether `next`, which does not start earlier, overlaps this range or directly follows it.
    fn touches(&self, next: &KeyRange) -> bool {
        self.end.as_ref().is_none_or(|end| next.start <= *end)
    }

    /// Extends the range to include one that it touches.
    fn extend(&mut self, next: KeyRange) {
        self.end = match (self.end.take(), next.end) {
            (Some(end), Some(next_end)) => Some(end.max(next_end)),
            _ => None,
        };
    }
}

/// The ranges that a user may read, and those that the user may write. The ranges in each list are
/// sorted and do not touch.
#[derive(Debug)]
pub(crate) struct Grants {
    read: Vec<KeyRange>,
    write: Vec<KeyRange>,
}

impl Grants {
    /// Returns the range that grants access to a key. `access` must be `Read` or `Write`.
    pub(crate) fn range_containing(&self, access: Access, key: &Bytes) -> Option<&KeyRange> {
        let ranges = if access == Access::Write { &self.write } else { &self.read };

        // Only the last range that starts at or before the key can contain it.
        let count = ranges.partition_point(|range| range.start <= *key);
        let range = ranges[..count].last()?;
        match &range.end {
            Some(end) if key >= end => None,
            _ => Some(range),
        }
    }
}

/// The grants of active users, so that a check does not depend on the number of their permissions.
#[derive(Debug, Default)]
pub(crate) struct GrantCache(Mutex<CachedGrants>);

#[derive(Debug, Default)]
struct CachedGrants {
    /// The revision of [`Auth`] that the grants come from.
    revision: u64,
    /// The number of users plus the number of their ranges.
    size: usize,
    users: BTreeMap<String, Arc<Grants>>,
}

impl Clone for GrantCache {
    /// Returns an empty cache.
    fn clone(&self) -> GrantCache {
        GrantCache::default()
    }
}

impl GrantCache {
    /// Returns a user's grants, and computes them if they are not cached.
    pub(crate) fn get(&self, auth: &Auth, name: &str, user: &User) -> Arc<Grants> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_current = cache.revision == auth.revision;
        if is_current && let Some(grants) = cache.users.get(name) {
            return grants.clone();
        }

        // Start over if users or roles have changed, or the cache is full.
        if !is_current || cache.size >= MAX_CACHED_RANGES {
            *cache = CachedGrants { revision: auth.revision, ..CachedGrants::default() };
        }

        let grants = Arc::new(Grants {
            read: auth.ranges(user, Access::Read),
            write: auth.ranges(user, Access::Write),
        });
        cache.size += 1 + grants.read.len() + grants.write.len();
        cache.users.insert(name.to_owned(), grants.clone());
        grants
    }
}

impl Auth {
    /// Returns the ranges to which the user's roles give this access, sorted and merged.
    fn ranges(&self, user: &User, access: Access) -> Vec<KeyRange> {
        let mut ranges = Vec::new();
        for permission in user.roles.iter().filter_map(|role| self.roles.get(role)).flatten() {
            if permission.access == access || permission.access == Access::ReadWrite {
                ranges.push(KeyRange::new(&permission.keys));
            }
        }
        ranges.sort_unstable_by(|first, second| first.start.cmp(&second.start));

        let mut merged: Vec<KeyRange> = Vec::new();
        for range in ranges {
            match merged.last_mut() {
                Some(last) if last.touches(&range) => last.extend(range),
                _ => merged.push(range),
            }
        }
        merged
    }
}
