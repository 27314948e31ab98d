//! A version as it is kept in memory: a single allocation, with its numbers in front of its value.
//!
//! Decision: the numbers have a variable length. Reason: they take about 8 bytes, which often fit
//! into what the allocator adds to the value anyway. Rejected: storing each [`Version`], which
//! takes 64 bytes in addition to its value.

use crate::{Bytes, LeaseId, Pair, Revision};
use serde::{Deserialize, Serialize};

/// The bytes charged for a record's place in the list of its key's versions.
const SLOT_BYTES: u64 = 32;
/// The most bytes that a 64-bit number takes in a header.
const MAX_VARINT_BYTES: usize = 10;
/// The count of numbers in a header.
const HEADER_NUMBERS: usize = 5;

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

/// An encoded version: the value, with a header of five numbers.
///
/// The numbers are `modified`, `order` together with a bit that says whether there is a value,
/// `modified - created`, `version` and `lease`. Each is a varint: seven bits per byte, lowest
/// first, with the top bit set in every byte but the last.
#[derive(Clone, Debug)]
pub(crate) struct Record(Bytes);

impl Record {
    pub(crate) fn new(version: &Version) -> Record {
        let Version { modified, order, ref value, created, version, lease } = *version;
        let order_and_kind = i64::from(order) << 1 | i64::from(value.is_some());
        let age = modified.wrapping_sub(created);

        let mut header = [0; HEADER_NUMBERS * MAX_VARINT_BYTES];
        let mut length = 0;
        for number in [modified, order_and_kind, age, version, lease] {
            write_varint(&mut header, &mut length, number);
        }
        Record(Bytes::with_header(&header[..length], value.as_deref().unwrap_or_default()))
    }

    #[inline]
    pub(crate) fn decode(&self) -> VersionRef<'_> {
        let header = self.0.header();
        let mut position = 0;
        let modified = read_varint(header, &mut position);
        let order_and_kind = read_varint(header, &mut position);
        let age = read_varint(header, &mut position);
        let version = read_varint(header, &mut position);
        let lease = read_varint(header, &mut position);

        let has_value = order_and_kind & 1 == 1;
        VersionRef {
            modified,
            order: (order_and_kind >> 1) as u32,
            value: if has_value { Some(&self.0) } else { None },
            created: modified.wrapping_sub(age),
            version,
            lease,
        }
    }

    /// Returns an estimate of the memory that it takes.
    pub(crate) fn bytes(&self) -> u64 {
        SLOT_BYTES + self.0.heap_bytes()
    }
}

/// Writes a number at `position`, and advances the position past it.
#[inline]
fn write_varint(header: &mut [u8], position: &mut usize, number: i64) {
    let mut rest = number as u64;
    while rest >= 0x80 {
        header[*position] = rest as u8 | 0x80;
        *position += 1;
        rest >>= 7;
    }
    header[*position] = rest as u8;
    *position += 1;
}

/// Reads the number at `position`, and advances the position past it.
#[inline]
fn read_varint(header: &[u8], position: &mut usize) -> i64 {
    let mut number = 0;
    let mut shift = 0;
    loop {
        let byte = header[*position];
        *position += 1;
        number |= i64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return number;
        }
        shift += 7;
    }
}
