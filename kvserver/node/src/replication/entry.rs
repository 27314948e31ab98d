//! The encoding of requests as log entries.
//!
//! A *replica* is a server's copy of the replicated state machine. Its log may also contain entries
//! of the lab service, which earlier versions ran; the first byte tells the two apart.

use crate::replication::RequestId;
use labrpc::{decode, encode};

/// The first byte of every entry written by replicas. Entries from earlier versions start with the
/// client's ID instead, which is at least 1.
pub(crate) const MARKER: u8 = 0;

/// Whether a log entry was written by a replica rather than by the service that earlier versions
/// ran.
pub fn is_replica_entry(entry: &[u8]) -> bool {
    entry.first() == Some(&MARKER)
}

/// An entry without a request, which changes nothing.
pub(crate) const EMPTY_ENTRY: [u8; 2] = [MARKER, 0];

/// Encodes a request as a log entry: the marker byte, the length of the request ID in bytes, the
/// ID, and the command.
pub(crate) fn encode_entry(id: &RequestId, command: &[u8]) -> Vec<u8> {
    let id = encode(id);
    let length = u8::try_from(id.len()).expect("a request ID is shorter than 256 bytes");
    [&[MARKER, length], &id[..], command].concat()
}

/// Decodes an entry into the request ID and the command. Returns `None` if it was not written by a
/// replica.
pub(crate) fn decode_entry(entry: &[u8]) -> Option<(RequestId, &[u8])> {
    let [MARKER, length, rest @ ..] = entry else { return None };
    let (id, command) = rest.split_at_checked(usize::from(*length))?;
    Some((decode(id).ok()?, command))
}
