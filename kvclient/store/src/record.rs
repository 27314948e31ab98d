//! A version as it is kept in memory: a single allocation, with its numbers in front of its value.
//!
//! Decision: the numbers have a variable length. Reason: they take about 8 bytes, which often fit
//! into what the allocator adds to the value anyway. Rejected: storing each [`Version`], which
//! takes 64 bytes in addition to its value.

use crate::{Bytes, LeaseId, Pair, Revision};
use serde::{Deserialize, Serialize};

/// The bytes charged for a record's place in the list of its key's versions.
const SLOT_BYTES: u64 = 32;

/// The state of a key between two changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The revision of the change.
    pub modified: Revision,
    /// The position of the change within its revision.
    pub order: u32,
    /// `None` if the key was deleted, in which case the fields below are 0.
    pub value: Option<Bytes>,
    /// The revision at which the key was created.
    pub created: Revision,
    /// The number of writes since then.
    pub version: i64,
    /// The lease to which the key is attached; 0 for none.
    pub lease: LeaseId,
}

impl Version {
    /// Returns the pair, unless this version is a deletion.
    pub fn pair(&self, key: &Bytes) -> Option<Pair> {
        let Version { modified, created, version, lease, .. } = *self;
        let key = key.clone();
        let value = self.value.clone()?;
        Some(Pair { key, value, created, modified, version, lease })
    }
}

/// A borrowed [`Version`]. The default is the state of a missing key.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VersionRef<'a> {
    pub(crate) modified: Revision,
    pub(crate) order: u32,
    pub(crate) value: Option<&'a Bytes>,
    pub(crate) created: Revision,
    pub(crate) version: i64,
    pub(crate) lease: LeaseId,
}

impl VersionRef<'_> {
    /// Returns the pair, unless this version is a deletion.
    pub(crate) fn pair(&self, key: &Bytes) -> Option<Pair> {
        let VersionRef { modified, created, version, lease, .. } = *self;
        Some(Pair {
            value: self.value?.clone(),
            key: key.clone(),
            created,
            modified,
            version,
            lease,
        })
    }

    pub(crate) fn to_version(self) -> Version {
        let VersionRef { modified, order, value, created, version, lease } = self;
        Version { modified, order, value: value.cloned(), created, version, lease }
    }
}

/// An encoded version.
#[derive(Clone, Debug)]
pub(crate) struct Record(Bytes);

impl Record {
    pub(crate) fn new(version: &Version) -> Record {
        let Version { modified, order, ref value, created, version, lease } = *version;
        let order_and_kind = i64::from(order) << 1 | i64::from(value.is_some());
        let mut header = [0; 5 * 10];
        let mut length = 0;
        for number in [modified, order_and_kind, modified.wrapping_sub(created), version, lease] {
            let mut rest = number as u64;
            while rest >= 0x80 {
                header[length] = rest as u8 | 0x80;
                (length, rest) = (length + 1, rest >> 7);
            }
            header[length] = rest as u8;
            length += 1;
        }
        Record(Bytes::with_header(&header[..length], value.as_deref().unwrap_or_default()))
    }

    #[inline]
    pub(crate) fn decode(&self) -> VersionRef<'_> {
        let header = self.0.header();
        let mut position = 0;
        let mut next = || {
            let (mut number, mut shift) = (0, 0);
            loop {
                let byte = header[position];
                number |= i64::from(byte & 0x7f) << shift;
                (position, shift) = (position + 1, shift + 7);
                if byte < 0x80 {
                    return number;
                }
            }
        };
        let (modified, order_and_kind) = (next(), next());
        VersionRef {
            modified,
            order: (order_and_kind >> 1) as u32,
            value: (order_and_kind & 1 == 1).then_some(&self.0),
            created: modified.wrapping_sub(next()),
            version: next(),
            lease: next(),
        }
    }

    /// Returns an estimate of the memory that it takes.
    pub(crate) fn bytes(&self) -> u64 {
        SLOT_BYTES + self.0.heap_bytes()
    }
}
