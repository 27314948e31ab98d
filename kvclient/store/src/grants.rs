//! The key ranges that users may read and write, merged across their roles.

use crate::auth::{Access, Auth, User};
use crate::{Bytes, Keys};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The number of ranges and users after which the cache starts over.
const MAX_CACHED_RANGES: usize = 100_000;

/// The ranges that a user may read, and those that the user may write. They are sorted and do not
/// touch. A range has a first key and an exclusive end, if any.
pub(crate) type Grants = [Vec<(Bytes, Option<Bytes>)>; 2];

/// The grants of active users, so that a check does not depend on the number of their permissions.
/// Holds the revision of [`Auth`] that they come from, and their size.
#[derive(Debug, Default)]
pub(crate) struct GrantCache(Mutex<(u64, usize, BTreeMap<String, Arc<Grants>>)>);

impl Clone for GrantCache {
    fn clone(&self) -> GrantCache {
        GrantCache::default()
    }
}

impl GrantCache {
    pub(crate) fn get(&self, auth: &Auth, name: &str, user: &User) -> Arc<Grants> {
        let (revision, size, users) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match users.get(name) {
            Some(grants) if *revision == auth.revision => return grants.clone(),
            _ if *revision == auth.revision && *size < MAX_CACHED_RANGES => {}
            _ => (*revision, *size, *users) = (auth.revision, 0, BTreeMap::new()),
        }
        let grants =
            Arc::new([Access::Read, Access::Write].map(|access| auth.ranges(user, access)));
        *size += 1 + grants[0].len() + grants[1].len();
        users.insert(name.to_owned(), grants.clone());
        grants
    }
}

impl Auth {
    fn ranges(&self, user: &User, access: Access) -> Vec<(Bytes, Option<Bytes>)> {
        let permissions = user.roles.iter().filter_map(|role| self.roles.get(role)).flatten();
        let mut ranges: Vec<(Bytes, Option<Bytes>)> = permissions
            .filter(|permission| [access, Access::ReadWrite].contains(&permission.access))
            .map(|permission| match &permission.keys {
                Keys::One(key) => (key.clone(), Some([key, &[0][..]].concat().into())),
                Keys::Range(start, end) => (start.clone(), Some(end.clone())),
                Keys::From(start) => (start.clone(), None),
            })
            .collect();
        ranges.sort_unstable();
        ranges.dedup_by(|(start, end), (_, merged_end)| {
            let touches = merged_end.as_ref().is_none_or(|merged_end| *start <= *merged_end);
            if touches {
                *merged_end = merged_end.take().zip(end.take()).map(|(old, new)| old.max(new));
            }
            touches
        });
        ranges
    }
}
