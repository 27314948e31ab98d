//! Read access to the data of either service: as pairs of arbitrary bytes, or as text for clients
//! that do not use revisions.
//!
//! The services are the store, whose state machine is `StoreMachine`, and the labs' key/value
//! service, whose state machine is `Machine`. Long lists are returned in pages of limited size.

use crate::replication::StoreMachine;
use kv_cluster::protocol::{Page, Pairs, ReadInfo};
use kv_store::{CommandError, Keys, Pair, Revision, Store};
use kvserver::Machine;
use std::ops::Bound;

/// The maximum size of the keys and values in one page, not counting its last pair.
const MAX_PAGE_BYTES: usize = 1 << 20;
/// The maximum number of pairs in one page, which need memory even if they are tiny.
const MAX_PAGE_PAIRS: u32 = 16_384;

type PairIter<'a> = Box<dyn Iterator<Item = Pair> + 'a>;

/// Read access to the data of either service.
pub(crate) trait DataView {
    /// Returns the value of a key as text; empty if the key does not exist.
    fn value(&self, key: &str) -> String;
    /// Returns the pairs with this prefix after key `after`, in key order.
    fn scan<'a>(&'a self, prefix: &'a [u8], after: Option<&[u8]>) -> PairIter<'a>;
    /// Returns the number of keys.
    fn count(&self) -> u64;
    /// Returns the revision of the last write; 0 for a service without revisions.
    fn revision(&self) -> Revision {
        0
    }
}

/// An empty data set.
impl DataView for () {
    fn value(&self, _: &str) -> String {
        String::new()
    }

    fn scan<'a>(&'a self, _: &'a [u8], _: Option<&[u8]>) -> PairIter<'a> {
        Box::new(std::iter::empty())
    }

    fn count(&self) -> u64 {
        0
    }
}

impl DataView for Machine {
    fn value(&self, key: &str) -> String {
        self.keys().get(key).cloned().unwrap_or_default()
    }

    fn scan<'a>(&'a self, prefix: &'a [u8], after: Option<&[u8]>) -> PairIter<'a> {
        // All keys of this service are valid UTF-8.
        let (Ok(prefix), Ok(after)) =
            (std::str::from_utf8(prefix), after.map(std::str::from_utf8).transpose())
        else {
            return Box::new(std::iter::empty());
        };

        let from = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            _ => Bound::Included(prefix),
        };
        let pairs = self.keys().range::<str, _>((from, Bound::Unbounded));
        let pairs = pairs
            .take_while(move |(key, _)| key.starts_with(prefix))
            .map(|(key, value)| Pair { key: key.into(), value: value.into(), ..Pair::default() });
        Box::new(pairs)
    }

    fn count(&self) -> u64 {
        self.keys().len() as u64
    }
}

impl DataView for StoreMachine {
    fn value(&self, key: &str) -> String {
        self.text(key)
    }

    fn scan<'a>(&'a self, prefix: &'a [u8], after: Option<&[u8]>) -> PairIter<'a> {
        Box::new(self.store.scan(&keys_after(prefix, after)))
    }

    fn count(&self) -> u64 {
        self.store.count()
    }

    fn revision(&self) -> Revision {
        self.store.revision()
    }
}

/// Returns the range of the keys with this prefix that come after key `after`.
fn keys_after(prefix: &[u8], after: Option<&[u8]>) -> Keys {
    let keys = if prefix.is_empty() { Keys::all() } else { Keys::with_prefix(prefix) };
    match after {
        Some(after) if after >= prefix => keys.after(after),
        _ => keys,
    }
}

/// Like [`pairs`], as of an earlier revision.
pub(crate) fn pairs_at(
    store: &Store,
    prefix: &[u8],
    after: Option<&[u8]>,
    revision: Revision,
    read_info: ReadInfo,
) -> Result<Pairs, CommandError> {
    let rest = store.scan_at(&keys_after(prefix, after), revision)?;
    Ok(take_page(rest, MAX_PAGE_PAIRS, revision, read_info))
}

/// Returns the first of these pairs: at most `limit`, totalling about one page.
fn take_page(
    rest: impl Iterator<Item = Pair>,
    limit: u32,
    revision: Revision,
    read_info: ReadInfo,
) -> Pairs {
    let mut rest = rest.fuse();
    let mut pairs = Vec::new();
    let mut bytes = 0;
    while pairs.len() < limit.min(MAX_PAGE_PAIRS) as usize
        && bytes < MAX_PAGE_BYTES
        && let Some(pair) = rest.next()
    {
        bytes += pair.key.len() + pair.value.len();
        pairs.push(pair);
    }
    Pairs { pairs, more: rest.next().is_some(), revision, how: read_info }
}

/// Returns the next pairs with this prefix after key `after`.
pub(crate) fn pairs(
    machine: &dyn DataView,
    prefix: &[u8],
    after: Option<&[u8]>,
    limit: u32,
    read_info: ReadInfo,
) -> Pairs {
    take_page(machine.scan(prefix, after), limit, machine.revision(), read_info)
}

/// Like [`pairs`], but for clients that do not use revisions. Omits pairs that are not text,
/// because writing them back would change them, and empty values, which these clients treat as
/// missing keys.
pub(crate) fn page(
    machine: &dyn DataView,
    prefix: &str,
    after: Option<&str>,
    limit: u32,
    read_info: ReadInfo,
) -> Page {
    let rest = machine.scan(prefix.as_bytes(), after.map(str::as_bytes));
    let visible = rest.filter(|pair| pair.text().is_some_and(|(_, value)| !value.is_empty()));
    let Pairs { pairs, more, how, .. } = take_page(visible, limit, machine.revision(), read_info);
    let texts = pairs.iter().filter_map(Pair::text);
    Page { keys: texts.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(), more, how }
}
