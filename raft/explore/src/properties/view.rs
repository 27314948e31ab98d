//! The part of a server's state that the properties depend on.

use raft::core::{Config, Durability, Entry, Index, Log, Membership, Role, Saved, State, Term};
use raft::isolated_core::AnyCore;
use raft::observe::operation;

/// Identifies an entry among those at the same index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EntryKey {
    pub term: Term,
    /// The digest of its command.
    pub digest: u64,
}

impl EntryKey {
    pub(super) fn of(entry: &Entry) -> EntryKey {
        EntryKey { term: entry.term, digest: operation(entry) }
    }
}

/// A log in a form that can be compared with those of other servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LogView {
    /// The last index that the snapshot covers.
    pub base_index: Index,
    pub base_term: Term,
    /// The entries after the snapshot.
    pub entries: Vec<EntryKey>,
}

/// A server's state, its log, and the part of the log that would survive a crash.
#[derive(Clone, Debug)]
pub struct View {
    pub state: State,
    pub log: LogView,
    pub durable: LogView,
    /// The configuration that decides elections from this server's point of view.
    pub electorate: Membership,
}

impl LogView {
    fn from_log(log: &Log) -> LogView {
        let (base_index, base_term) = log.base();
        LogView { base_index, base_term, entries: log.entries().iter().map(EntryKey::of).collect() }
    }

    /// Returns the log that a server would have after a restart from this disk.
    fn from_disk(disk: &Saved) -> LogView {
        let mut log = disk.log.clone();
        if let Some(snap) = &disk.snap {
            log.compact((snap.index, snap.term));
        }
        LogView::from_log(&log)
    }

    /// Returns the last index.
    pub fn last(&self) -> Index {
        self.base_index + self.entries.len() as Index
    }

    /// Returns the term and index of the last entry, in the order in which vote requests compare
    /// them (§5.4.1).
    pub(super) fn end(&self) -> (Term, Index) {
        (self.entries.last().map_or(self.base_term, |entry| entry.term), self.last())
    }

    /// Returns the entry at `index`, or `None` if the snapshot covers it or the log is shorter.
    pub(super) fn entry_at(&self, index: Index) -> Option<EntryKey> {
        let offset = index.checked_sub(self.base_index + 1)?;
        self.entries.get(usize::try_from(offset).ok()?).copied()
    }

    /// Returns whether the log contains the entry. Entries that the snapshot covers count as
    /// present.
    pub(super) fn has_entry(&self, index: Index, entry: EntryKey) -> bool {
        index < self.base_index
            || (index == self.base_index && self.base_term == entry.term)
            || self.entry_at(index) == Some(entry)
    }
}

impl View {
    /// Returns the view of a core and its disk. Where durability is assumed, the disk is ignored.
    pub fn from_core(core: &dyn AnyCore, disk: &Saved, config: &Config) -> View {
        let log = LogView::from_log(core.log());
        let durable = match config.durability {
            Durability::Real => LogView::from_disk(disk),
            Durability::Assumed => log.clone(),
        };
        let electorate = core.membership().electorate(config.unsafe_mode);
        View { state: core.state(), log, durable, electorate }
    }

    /// Returns the current term if the server is its leader.
    pub fn leader_term(&self) -> Option<Term> {
        if self.state.role == Role::Leader { Some(self.state.term) } else { None }
    }
}
