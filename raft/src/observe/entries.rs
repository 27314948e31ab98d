//! How log entries and configurations are represented in traces.

use crate::core::{Entry, Index, Membership, Saved, Server, Term, reserved};
use labrpc::schema::{EntryId, Event};
use xxhash_rust::xxh3::xxh3_64;

/// Returns the events for a disk from which a server has restarted: the configurations in its
/// snapshot and its log, and then `Restored`.
pub(super) fn restored_events(saved: &Saved) -> Vec<Event> {
    let mut events = Vec::new();
    let (snap_index, snap_term) =
        saved.snap.as_ref().map_or((0, 0), |snap| (snap.index, snap.term));
    if let Some(snap) = &saved.snap
        && let (Some(members), _) = reserved::split_snapshot(&snap.data)
    {
        events.push(configuration(snap_index, snap_term, &members));
    }

    let (base_index, _) = saved.log.base();
    events.extend(configurations(saved.log.entries(), base_index + 1));

    // The log may still contain entries that the snapshot covers.
    let entries = ids(saved.log.entries(), base_index + 1);
    events.push(Event::Restored {
        term: saved.hard.term,
        voted_for: saved.hard.vote,
        snap_index,
        snap_term,
        entries: entries.filter(|EntryId(index, ..)| *index > snap_index).collect(),
    });
    events
}

/// Returns an event for each entry that contains a configuration. `first` is the index of the first
/// entry.
pub(super) fn configurations(entries: &[Entry], first: Index) -> impl Iterator<Item = Event> + '_ {
    entries.iter().zip(first..).filter_map(|(entry, index)| {
        let members = reserved::members_in(entry.command.as_deref()?)?;
        Some(configuration(index, entry.term, &members))
    })
}

fn configuration(index: Index, entry_term: Term, members: &Membership) -> Event {
    let MemberLists { voters, voters_outgoing, learners } = members.into();
    Event::ConfigEntry { index, entry_term, voters, voters_outgoing, learners }
}

/// A configuration in the form that events use.
pub(super) struct MemberLists {
    pub(super) voters: Vec<Server>,
    pub(super) voters_outgoing: Vec<Server>,
    pub(super) learners: Vec<Server>,
}

impl From<&Membership> for MemberLists {
    fn from(members: &Membership) -> Self {
        MemberLists {
            voters: members.voters().iter().copied().collect(),
            voters_outgoing: members.outgoing().iter().copied().collect(),
            learners: members.learners().iter().copied().collect(),
        }
    }
}

/// Returns the trace IDs of the entries. `first` is the index of the first entry.
pub(super) fn ids(entries: &[Entry], first: Index) -> impl Iterator<Item = EntryId> + '_ {
    entries.iter().zip(first..).map(|(entry, index)| EntryId(index, entry.term, operation(entry)))
}

/// Returns the digest of an entry's command. Equal commands have equal digests; the digest of
/// Raft's internal entries is 0.
pub fn operation(entry: &Entry) -> u64 {
    match &entry.command {
        Some(command) if !reserved::is_reserved(command) => xxh3_64(command),
        _ => 0,
    }
}
