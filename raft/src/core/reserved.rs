//! The encoding of configurations (lab 4A). They are stored as the command of a log entry and at
//! the start of a snapshot's data, both of which otherwise hold only the service's data. The core
//! filters them out before it delivers anything to the service.
//!
//! Decision: entries, snapshots and messages keep the format that they had before membership
//! changes were supported, so existing disks and solutions remain compatible. Rejected: a new kind
//! of entry, which student code written for earlier kits would not support.

use super::{Entry, Membership, Server, Term};

/// The magic bytes that prefix Raft's internal commands. No service command starts with them,
/// because they are neither valid text nor a valid postcard integer.
const MAGIC: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xffmembers";

/// Returns whether a command is internal to Raft. Such commands are never delivered, and a service
/// must not propose one.
pub fn is_reserved(command: &[u8]) -> bool {
    command.starts_with(MAGIC)
}

/// Returns a log entry that contains this configuration.
pub(super) fn entry(term: Term, members: &Membership) -> Entry {
    Entry { term, command: Some([MAGIC, &encode(members)].concat()) }
}

/// Returns the configuration in an entry's command, or `None` if the command is the service's.
pub fn members_in(command: &[u8]) -> Option<Membership> {
    decode(command.strip_prefix(MAGIC)?)
}

/// Returns a snapshot's data: the configuration, if there is one, followed by the service's state.
pub fn with_members(members: Option<&Membership>, state: Vec<u8>) -> Vec<u8> {
    if members.is_none() && !is_reserved(&state) {
        return state;
    }
    let members = members.map(encode).unwrap_or_default();
    let length = (members.len() as u32).to_le_bytes();
    [MAGIC, &length, &members, &state].concat()
}

/// Splits a snapshot's data into the configuration, if it contains one, and the service's state.
pub fn split_snapshot(data: &[u8]) -> (Option<Membership>, &[u8]) {
    split_prefixed(data).unwrap_or((None, data))
}

/// Returns `None` if the data does not start with a valid prefix.
fn split_prefixed(data: &[u8]) -> Option<(Option<Membership>, &[u8])> {
    let (length, rest) = data.strip_prefix(MAGIC)?.split_first_chunk()?;
    let (members, state) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let members = if members.is_empty() { None } else { Some(decode(members)?) };
    Some((members, state))
}

/// Encodes the voters, the old voters and the learners: for each set, the number of servers
/// followed by their IDs.
fn encode(members: &Membership) -> Vec<u8> {
    let mut bytes = Vec::new();
    for set in [members.voters(), members.outgoing(), members.learners()] {
        bytes.push(u8::try_from(set.len()).expect("fewer than 256 servers"));
        bytes.extend(set.iter().map(|server| server.0));
    }
    bytes
}

/// Returns `None` if the bytes are not a valid configuration.
fn decode(bytes: &[u8]) -> Option<Membership> {
    let (voters, rest) = decode_set(bytes)?;
    let (outgoing, rest) = decode_set(rest)?;
    let (learners, rest) = decode_set(rest)?;
    if !rest.is_empty() {
        return None;
    }
    Some(Membership::of(outgoing).joint(voters).with_learners(learners))
}

/// Returns the first set of servers, and the bytes after it.
fn decode_set(bytes: &[u8]) -> Option<(impl Iterator<Item = Server>, &[u8])> {
    let (count, rest) = bytes.split_first()?;
    let (ids, rest) = rest.split_at_checked(usize::from(*count))?;
    Some((ids.iter().copied().map(Server), rest))
}
