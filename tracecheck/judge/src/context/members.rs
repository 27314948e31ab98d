//! The configuration that each server uses: the latest one in its own log, whether committed or not
//! (§6).

use super::{EntryLookup, Log, PerServer};
use crate::quorum::{Configuration, ServerSet, Shortfall};
use raftlab_types::sorted::SortedMap;
use tracecheck_schema::{Event, Index, Server, Term};

/// The configurations of a run.
#[derive(Clone, Debug)]
pub(crate) struct Members {
    /// The initial configuration, used if the log contains none.
    initial: Configuration,
    /// The configurations from log entries, keyed by the entry's index and term. A snapshot's
    /// configuration is stored under the last entry that the snapshot covers.
    entries: SortedMap<(Index, Term), Configuration>,
    /// The terms of the committed configuration entries, by index.
    committed: SortedMap<Index, Term>,
    /// Whether the last record changed the configuration stored in an existing entry.
    has_replaced_entry: bool,
    servers: PerServer<ActiveConfiguration>,
}

/// The configuration that a server uses; `None` for the initial one.
#[derive(Clone, Debug, Default)]
struct ActiveConfiguration {
    /// The current configuration and the index of its entry.
    current: Option<(Index, Configuration)>,
    /// The configuration at the start of the current step.
    at_step_start: Option<(Index, Configuration)>,
}

impl Members {
    pub(super) fn new(voters: &[Server]) -> Members {
        Members {
            initial: Configuration::new(voters),
            entries: SortedMap::default(),
            committed: SortedMap::default(),
            has_replaced_entry: false,
            servers: PerServer::default(),
        }
    }

    /// Stores the configuration that an event carries, or marks a configuration as committed.
    pub(super) fn observe(&mut self, event: &Event) {
        self.has_replaced_entry = false;
        match event {
            Event::ConfigEntry { index, entry_term, voters, voters_outgoing, learners } => {
                let configuration = Configuration::from_sets(voters, voters_outgoing, learners);
                let old = self.entries.insert((*index, *entry_term), configuration.clone());
                self.has_replaced_entry = old.is_some_and(|old| old != configuration);
            }
            Event::CoordCommit { index, entry_term, .. }
                if self.entries.contains_key(&(*index, *entry_term)) =>
            {
                self.committed.insert(*index, *entry_term);
            }
            _ => {}
        }
    }

    pub(super) fn begin_step(&mut self, server: Server) {
        if !self.entries.is_empty() {
            let active = self.servers.get_mut(server);
            active.at_step_start = active.current.clone();
        }
    }

    /// Updates a server's configuration after its log has changed.
    pub(super) fn update_from_log(&mut self, server: Server, log: &Log) {
        if self.entries.is_empty() {
            return;
        }

        let find_in_snapshot = || {
            let from_snapshot =
                self.entries.get(&log.snapshot).map(|members| (log.snapshot.0, members));
            let find_committed = || self.committed.range(..=log.snapshot.0).next_back();
            from_snapshot.or_else(|| {
                find_committed()
                    .and_then(|(index, term)| Some((*index, self.entries.get(&(*index, *term))?)))
            })
        };

        let now = log
            .latest(&self.entries)
            .or_else(find_in_snapshot)
            .map(|(index, members)| (index, members.clone()));
        self.servers.get_mut(server).current = now;
    }

    /// Whether the last record changed the configuration stored in an existing entry. Configuration
    /// entries are otherwise indistinguishable.
    pub(crate) fn replaced_entry(&self) -> bool {
        self.has_replaced_entry
    }

    /// Whether the run contains any membership change, committed or not.
    pub(crate) fn ever_changed(&self) -> bool {
        !self.entries.is_empty()
    }

    /// Returns the initial configuration.
    pub(crate) fn initial(&self) -> &Configuration {
        &self.initial
    }

    /// Returns the configuration that a server uses and the index of its entry, which is 0 for the
    /// initial configuration.
    pub(crate) fn configuration_of(&self, server: Server) -> (Index, &Configuration) {
        let now = self.servers.get(server).and_then(|view| view.current.as_ref());
        now.map_or((0, &self.initial), |(index, configuration)| (*index, configuration))
    }

    /// Returns the entry in this log that began the server's current, uninterrupted period as a
    /// learner, or `None` if it is not a learner.
    pub(crate) fn learner_since(&self, log: &Log, learner: Server) -> Option<(Index, Term)> {
        let is_in_log = |(index, term): &(Index, Term)| match log.at(*index) {
            EntryLookup::Entry(slot) => slot.term == *term,
            EntryLookup::Covered => {
                log.snapshot == (*index, *term) || self.committed.get(index) == Some(term)
            }
            EntryLookup::PastEnd | EntryLookup::Unknown => false,
        };
        let latest = self.entries.iter().rev().filter(|(index, _)| is_in_log(index));
        let learner_entries = latest.take_while(|(_, members)| members.learners.contains(learner));
        learner_entries.last().map(|(index, _)| *index)
    }

    /// Whether `voter` is a voter in the configuration of `server`.
    pub(crate) fn is_voter(&self, server: Server, voter: Server) -> bool {
        self.configuration_of(server).1.is_voter(voter)
    }

    /// Returns how far `granted` falls short of a quorum in the configuration of `server`. A quorum
    /// in the configuration from before this step also counts, because the step may have counted
    /// the votes first.
    pub(crate) fn shortfall(&self, server: Server, granted: &ServerSet) -> Option<Shortfall> {
        let shortfall = self.configuration_of(server).1.shortfall(granted)?;
        let before = self.servers.get(server).and_then(|view| view.at_step_start.as_ref());
        let before = before.map_or(&self.initial, |(_, configuration)| configuration);
        before.shortfall(granted).map(|_| shortfall)
    }
}
