//! Snapshot descriptors. Raft stores and sends a descriptor in place of the service's state: a few
//! numbers that identify the snapshot's file and verify its contents.

use crate::Fault;
use raft::core::reserved::{split_snapshot, with_members};
use raft::core::{Index, Membership, Snap, Term};
use serde::{Deserialize, Serialize};

/// The index in a snapshot's file name is padded to this length, so that the names sort by index.
const INDEX_DIGITS: usize = 20;

/// Identifies a snapshot. Raft stores and sends this in place of the service's state, which remains
/// in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Descriptor {
    /// The last index that the snapshot covers.
    pub index: Index,
    /// The term of the entry at that index.
    pub term: Term,
    /// The length of the state in bytes.
    pub length: u64,
    /// The CRC-32 of the state.
    pub checksum: u32,
    /// The cluster's configuration at that index; `None` if it is the initial one.
    pub members: Option<Box<Membership>>,
}

/// The numeric fields of a descriptor. The first byte of the encoding identifies the variant.
#[derive(Serialize, Deserialize)]
enum EncodedDescriptor {
    Plain { index: Index, term: Term, length: u64, checksum: u32 },
}

impl Descriptor {
    /// Encodes the descriptor as the content of [`Snap::data`]. The configuration comes first,
    /// where Raft expects it.
    pub fn encode(&self) -> Vec<u8> {
        with_members(self.members.as_deref(), self.encode_fields())
    }

    /// Encodes the descriptor without the configuration, which is not known yet when the snapshot's
    /// file is written.
    pub(crate) fn encode_fields(&self) -> Vec<u8> {
        let Descriptor { index, term, length, checksum, .. } = *self;
        labrpc::encode(&EncodedDescriptor::Plain { index, term, length, checksum })
    }

    /// Decodes a descriptor.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a valid descriptor, or if a newer version wrote them.
    pub fn decode(bytes: &[u8]) -> Result<Descriptor, Fault> {
        let (members, fields) = split_snapshot(bytes);
        // This version knows only the first variant of `EncodedDescriptor`, which is number 0.
        if fields.first().is_some_and(|variant| *variant != 0) {
            return Err(Fault::Newer);
        }
        let EncodedDescriptor::Plain { index, term, length, checksum } = labrpc::decode(fields)
            .map_err(|error| format!("invalid snapshot descriptor: {error}"))?;
        Ok(Descriptor { index, term, length, checksum, members: members.map(Box::new) })
    }

    /// Returns the descriptor in a snapshot that Raft delivers.
    ///
    /// # Errors
    /// Returns an error if the data is not a descriptor or belongs to another snapshot.
    pub fn from_snap(snap: &Snap) -> Result<Descriptor, Fault> {
        let descriptor = Descriptor::decode(&snap.data)?;
        if (descriptor.index, descriptor.term) != (snap.index, snap.term) {
            return Err(format!(
                "the snapshot at index {} contains the descriptor for a different snapshot, at \
                 index {}",
                snap.index, descriptor.index
            )
            .into());
        }
        Ok(descriptor)
    }

    /// Returns the snapshot in Raft's representation.
    pub fn to_snap(&self) -> Snap {
        Snap { index: self.index, term: self.term, data: self.encode() }
    }

    /// Returns the name of the snapshot's file. The name includes the checksum, because two
    /// snapshots at the same index may have different bytes.
    pub fn file_name(&self) -> String {
        format!("{:0INDEX_DIGITS$}-{}-{:08x}.snapshot", self.index, self.term, self.checksum)
    }

    /// Returns the index in a snapshot's file name, or `None` for any other name.
    pub(crate) fn index_in(name: &str) -> Option<Index> {
        let (index, rest) = name.strip_suffix(".snapshot")?.split_once('-')?;
        let (term, checksum) = rest.split_once('-')?;
        let is_valid = index.len() == INDEX_DIGITS
            && term.parse::<u64>().is_ok()
            && u32::from_str_radix(checksum, 16).is_ok();
        if is_valid { index.parse().ok() } else { None }
    }
}
