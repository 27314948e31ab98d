//! How log entries and configurations are represented in traces.

use crate::core::{Entry, Index, Membership, Server, Term, reserved};
use labrpc::schema::{EntryId, Event};
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64;

/// Returns an event for each entry that contains a configuration. `first` is the index of the first
/// entry.
pub(super) fn configurations(entries: &[Entry], first: Index) -> impl Iterator<Item = Event> + '_ {
    entries.iter().zip(first..).filter_map(|(entry, index)| {
        let members = reserved::members_in(entry.command.as_deref()?)?;
        Some(configuration(index, entry.term, &members))
    })
}

pub(super) fn configuration(index: Index, entry_term: Term, members: &Membership) -> Event {
    let (voters, voters_outgoing, learners) = member_lists(members);
    Event::ConfigEntry { index, entry_term, voters, voters_outgoing, learners }
}

/// Returns the voters, the old voters and the learners.
pub(super) fn member_lists(members: &Membership) -> (Vec<Server>, Vec<Server>, Vec<Server>) {
    let to_vec = |servers: &BTreeSet<Server>| servers.iter().copied().collect();
    (to_vec(members.voters()), to_vec(members.outgoing()), to_vec(members.learners()))
}

/// Returns the trace IDs of the entries. `first` is the index of the first entry.
pub(super) fn ids(entries: &[Entry], first: Index) -> impl Iterator<Item = EntryId> + '_ {
    entries.iter().zip(first..).map(|(entry, index)| EntryId(index, entry.term, operation(entry)))
}

/// Returns the digest of an entry's command. Equal commands have equal digests; the digest of
/// Raft's internal entries is 0.
pub fn operation(entry: &Entry) -> u64 {
    entry.command.as_deref().filter(|command| !reserved::is_reserved(command)).map_or(0, xxh3_64)
}
