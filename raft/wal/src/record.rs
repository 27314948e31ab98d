//! Log records and their encoding.
//!
//! A record consists of a one-byte kind, followed by its fields. Numbers are 8 bytes long and
//! little-endian. Byte strings are length-prefixed.
//!
//! | kind | record | fields |
//! |---|---|---|
//! | 1 | [`Record::SegmentStart`] | last index, its term |
//! | 2 | [`Record::Hard`] | term, vote (0 for none, otherwise 1 + the server's number) |
//! | 3 | [`Record::Entry`] with a command | index, term, command |
//! | 4 | [`Record::Entry`] without a command | index, term |
//! | 5 | [`Record::Truncate`] | index |
//! | 6 | [`Record::Snapshots`] | descriptor of the newest snapshot, descriptor of the older one; empty if there is none |
//! | 7 | [`Record::Reset`] | index, term |
//! | 8 | [`Record::Continues`] | |
//!
//! Kinds 9 and above are reserved for future versions.
//!
//! The meaning of a kind never changes, because logs written years ago must remain readable.

use crate::{Descriptor, Fault};
use raft::core::{Hard, Index, Server, Term};

/// A log record. Its meaning depends on the records before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record<'a> {
    /// The index and term of the last entry so far. Every segment starts with this record, so that
    /// it can be read without the older segments.
    SegmentStart {
        /// The last index.
        index: Index,
        /// The term of the entry at that index.
        term: Term,
    },
    /// The term and vote.
    Hard(Hard),
    /// An entry. It replaces the entry at its index and all later ones.
    Entry {
        /// The index of the entry.
        index: Index,
        /// The term of the entry.
        term: Term,
        /// The command; `None` in a new leader's no-op entry.
        command: Option<&'a [u8]>,
    },
    /// Truncates the log: removes all entries from this index on.
    Truncate {
        /// The first index that is removed.
        from: Index,
    },
    /// The snapshots that are in use. This supersedes earlier records of the same kind.
    Snapshots(KeptSnapshots),
    /// The newest snapshot replaces all entries, because the log conflicts with it. The log
    /// continues after the snapshot.
    Reset {
        /// The last index that the snapshot covers.
        index: Index,
        /// The term of the entry at that index.
        term: Term,
    },
    /// The log continues in the next segment.
    Continues,
}

/// The snapshots that a server retains. If the newest one is damaged, the older one and the log
/// contain the same data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptSnapshots {
    /// The snapshot that Raft uses.
    pub newest: Option<Descriptor>,
    /// The previous snapshot.
    pub older: Option<Descriptor>,
}

// The first byte of each kind of record.
const SEGMENT_START: u8 = 1;
const HARD: u8 = 2;
const ENTRY: u8 = 3;
const NO_OP: u8 = 4;
const TRUNCATE: u8 = 5;
const SNAPSHOTS: u8 = 6;
const RESET: u8 = 7;
pub(crate) const CONTINUES: u8 = 8;

impl Record<'_> {
    /// Appends the encoded record to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Record::SegmentStart { index, term } => {
                put_fields(out, SEGMENT_START, &[*index, *term])
            }
            Record::Hard(hard) => put_fields(out, HARD, &[hard.term, encode_vote(hard.vote)]),
            Record::Entry { index, term, command: Some(command) } => {
                put_fields(out, ENTRY, &[*index, *term, command.len() as u64]);
                out.extend_from_slice(command);
            }
            Record::Entry { index, term, command: None } => {
                put_fields(out, NO_OP, &[*index, *term])
            }
            Record::Truncate { from } => put_fields(out, TRUNCATE, &[*from]),
            Record::Snapshots(KeptSnapshots { newest, older }) => {
                out.push(SNAPSHOTS);
                for snapshot in [newest, older] {
                    let bytes = snapshot.as_ref().map_or(Vec::new(), Descriptor::encode);
                    out.extend_from_slice(&(bytes.len() as u64).to_le_bytes());
                    out.extend_from_slice(&bytes);
                }
            }
            Record::Reset { index, term } => put_fields(out, RESET, &[*index, *term]),
            Record::Continues => out.push(CONTINUES),
        }
    }
}

fn put_fields(out: &mut Vec<u8>, kind: u8, fields: &[u64]) {
    out.push(kind);
    for field in fields {
        out.extend_from_slice(&field.to_le_bytes());
    }
}

/// Iterates over the records of a batch, stopping after the first error.
pub struct Records<'a>(pub &'a [u8]);

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        let (kind, rest) = self.0.split_first()?;
        self.0 = rest;
        let record = self.read_record(*kind);
        if record.is_err() {
            self.0 = &[];
        }
        Some(record)
    }
}

impl<'a> Records<'a> {
    fn read_record(&mut self, kind: u8) -> Result<Record<'a>, Fault> {
        Ok(match kind {
            SEGMENT_START => {
                Record::SegmentStart { index: self.read_u64()?, term: self.read_u64()? }
            }
            HARD => {
                Record::Hard(Hard { term: self.read_u64()?, vote: decode_vote(self.read_u64()?)? })
            }
            ENTRY => Record::Entry {
                index: self.read_u64()?,
                term: self.read_u64()?,
                command: Some(self.read_bytes()?),
            },
            NO_OP => {
                Record::Entry { index: self.read_u64()?, term: self.read_u64()?, command: None }
            }
            TRUNCATE => Record::Truncate { from: self.read_u64()? },
            SNAPSHOTS => Record::Snapshots(KeptSnapshots {
                newest: self.read_snapshot()?,
                older: self.read_snapshot()?,
            }),
            RESET => Record::Reset { index: self.read_u64()?, term: self.read_u64()? },
            CONTINUES => Record::Continues,
            _ => return Err(Fault::Newer),
        })
    }

    fn read_u64(&mut self) -> Result<u64, Fault> {
        let (number, rest) = self.0.split_first_chunk().ok_or("a record is truncated")?;
        self.0 = rest;
        Ok(u64::from_le_bytes(*number))
    }

    fn read_bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = usize::try_from(self.read_u64()?).ok();
        let (bytes, rest) = length
            .and_then(|length| self.0.split_at_checked(length))
            .ok_or("a record is truncated")?;
        self.0 = rest;
        Ok(bytes)
    }

    fn read_snapshot(&mut self) -> Result<Option<Descriptor>, Fault> {
        let bytes = self.read_bytes()?;
        if bytes.is_empty() { Ok(None) } else { Descriptor::decode(bytes).map(Some) }
    }
}

/// Encodes a vote: 0 for none, and otherwise 1 + the server's number.
fn encode_vote(vote: Option<Server>) -> u64 {
    vote.map_or(0, |Server(number)| 1 + u64::from(number))
}

fn decode_vote(vote: u64) -> Result<Option<Server>, Fault> {
    let Some(number) = vote.checked_sub(1) else { return Ok(None) };
    let id = u8::try_from(number).map_err(|_| format!("invalid server number {number}"))?;
    Ok(Some(Server(id)))
}
