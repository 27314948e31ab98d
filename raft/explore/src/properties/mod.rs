//! The safety properties of Raft (Figure 3), checked on all servers together.
//!
//! An exploration checks them in every state, and a script after each of its steps. The checks need
//! information that no single server has: the elected leaders and the committed entries
//! ([`History`]).
//!
//! Decision: a committed entry must be safe immediately. It must be on the disks of a majority, and
//! it must be impossible for a server without it to win an election. Rejected: waiting until such a
//! server is actually elected, because Figure 8 would then take two more elections.

mod view;

use raft::core::{Index, Saved, Server, Term};
use raftlab_types::sorted::{SortedMap, sort_short};
use std::collections::BTreeSet;

pub use view::{EntryKey, View};

use view::LogView;

/// The past events that the properties depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    /// The leader of each term.
    leaders: Vec<(Term, Server)>,
    /// Every committed entry, starting at index 1. `None` if the entry was already covered by a
    /// snapshot at the start.
    committed: Vec<Option<Committed>>,
}

/// A committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Committed {
    index: Index,
    entry: EntryKey,
    /// The lowest term in which a server considered it committed.
    commit_term: Term,
}

impl History {
    /// Returns the history of servers that start with these disks. The entries up to `commit_index`
    /// are already committed, each in its own term.
    pub fn from_disks(disks: &SortedMap<Server, Saved>, commit_index: Index) -> History {
        let mut history = History::default();
        for index in 1..=commit_index {
            let entry = disks.values().find_map(|disk| disk.log.entry(index));
            history.committed.push(entry.map(|entry| Committed {
                index,
                entry: EntryKey::of(entry),
                commit_term: entry.term,
            }));
        }
        history
    }

    /// Returns the known committed entries.
    fn committed(&self) -> impl Iterator<Item = Committed> + '_ {
        self.committed.iter().flatten().copied()
    }
}

/// A violation of a property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertyViolation {
    /// The name of the property in the paper.
    pub property: &'static str,
    /// The source of the property.
    pub source: &'static str,
    /// A description of the violation: a sentence without its full stop.
    pub message: String,
}

impl PropertyViolation {
    /// Returns the description, capitalized unless it starts with a server's name.
    pub fn description(&self) -> String {
        let text = &self.message;
        let is_server_name =
            text.starts_with('s') && text[1..].starts_with(|c: char| c.is_ascii_digit());
        match text.chars().next() {
            Some(first) if !is_server_name => {
                format!("{}{}", first.to_uppercase(), &text[first.len_utf8()..])
            }
            _ => text.clone(),
        }
    }

    /// Returns the property as a sentence.
    pub fn requirement(&self) -> &'static str {
        match self.property {
            "Election Safety" => "At most one leader can be elected in a given term.",
            "Leader Completeness" => {
                "An entry that is committed in a term must be in the logs of the leaders of all \
                 later terms."
            }
            "Log Matching" => {
                "If two logs contain an entry with the same index and term, they must be identical \
                 up to that entry."
            }
            "State Machine Safety" => {
                "No two servers may apply or commit different entries at the same index."
            }
            "durable majority" => {
                "Committed entries must be durable on a majority of servers and must remain so."
            }
            "honest messages" => {
                "The state that a message depends on must be on the sender's disk before the \
                 message is sent."
            }
            _ => "The code should not panic, no matter which messages arrive or in what order.",
        }
    }
}

fn violation(
    property: &'static str,
    source: &'static str,
    message: String,
) -> Result<(), PropertyViolation> {
    Err(PropertyViolation { property, source, message })
}

/// All servers after a change to one of them.
pub struct Change<'a> {
    pub servers: &'a [Server],
    /// The current state of the servers, in the same order.
    pub views: &'a [&'a View],
    /// The position of the server that changed.
    pub changed: usize,
    /// The previous state of that server.
    pub before: &'a View,
    /// Whether it is unknown which of these servers must have a previously committed entry, because
    /// the membership can change or some servers are not listed.
    pub has_unknown_quorum: bool,
}

impl Change<'_> {
    fn current_view(&self) -> &View {
        self.views[self.changed]
    }

    fn me(&self) -> Server {
        self.servers[self.changed]
    }

    fn all(&self) -> impl Iterator<Item = (Server, &View)> {
        self.servers.iter().copied().zip(self.views.iter().copied())
    }

    fn servers_with(&self, condition: impl Fn(&View) -> bool) -> BTreeSet<Server> {
        self.all().filter(|(_, view)| condition(view)).map(|(server, _)| server).collect()
    }

    /// Checks every property that this change can violate, and adds the change to the history.
    ///
    /// # Errors
    /// Returns an error for the first property that is violated.
    pub fn check(&self, history: &mut History) -> Result<(), PropertyViolation> {
        let before = self.before;
        let now = self.current_view();
        if let Some(term) = now.leader_term()
            && before.leader_term() != Some(term)
        {
            self.check_election(term, history)?;
        }
        if before.log != now.log {
            self.check_log_matching()?;
        }
        if now.state.commit_index > before.state.commit_index {
            self.check_commit(history)?;
        }
        if !self.has_unknown_quorum {
            self.check_durability(history)?;
        }
        self.check_electable_servers(history)
    }

    /// Returns whether the change affects any property.
    pub fn is_relevant(&self) -> bool {
        let before = self.before;
        let now = self.current_view();
        before.log != now.log
            || before.durable != now.durable
            || before.state.commit_index != now.state.commit_index
            || before.leader_term() != now.leader_term()
    }

    /// Checks Election Safety and Leader Completeness for a new leader.
    fn check_election(&self, term: Term, history: &mut History) -> Result<(), PropertyViolation> {
        let me = self.me();
        match history.leaders.iter().find(|(leader_term, _)| *leader_term == term) {
            Some((_, other)) if *other != me => {
                return violation(
                    "Election Safety",
                    "Figure 3, §5.2",
                    format!("{other} and {me} were both elected in term {term}"),
                );
            }
            Some(_) => {}
            None => {
                history.leaders.push((term, me));
                sort_short(&mut history.leaders);
            }
        }

        for Committed { index, entry, commit_term } in history.committed() {
            if commit_term < term && !self.current_view().log.has_entry(index, entry) {
                return violation(
                    "Leader Completeness",
                    "Figure 3, §5.4",
                    format!(
                        "{me} was elected in term {term} without entry {index} of term {}, which \
                         was committed in term {commit_term}",
                        entry.term
                    ),
                );
            }
        }
        Ok(())
    }

    /// Checks Log Matching: if two logs contain an entry with the same index and term, they are
    /// identical up to it.
    fn check_log_matching(&self) -> Result<(), PropertyViolation> {
        let log = &self.current_view().log;
        for (other, view) in self.all() {
            let other_log = &view.log;
            let mut newest_first = (1..=log.last().min(other_log.last())).rev();
            let last_common_index = newest_first.find(|index| same_term(log, other_log, *index));
            let Some(last_common_index) = last_common_index else { continue };

            let entries_differ =
                |index: &Index| match (log.entry_at(*index), other_log.entry_at(*index)) {
                    (Some(first), Some(second)) => first != second,
                    _ => false,
                };
            if let Some(index) = (1..=last_common_index).find(entries_differ) {
                return violation(
                    "Log Matching",
                    "Figure 3, §5.3",
                    format!(
                        "the logs of {} and {other} have the same term at entry \
                         {last_common_index}, but differ at entry {index}",
                        self.me()
                    ),
                );
            }
        }
        Ok(())
    }

    /// Checks State Machine Safety for a server whose commit index has increased.
    fn check_commit(&self, history: &mut History) -> Result<(), PropertyViolation> {
        let me = self.me();
        let now = self.current_view();
        let commit = now.state.commit_index;
        if commit > now.log.last() {
            return violation(
                "State Machine Safety",
                "Figure 3, §5.4.3",
                format!(
                    "{me} has commit index {commit}, but its log ends at index {}",
                    now.log.last()
                ),
            );
        }

        // Compare the committed entries with the history, and add the new ones to it.
        for index in 1..=commit {
            let offset = index as usize - 1;
            if history.committed.len() == offset {
                history.committed.push(None);
            }
            let own_entry = now.log.entry_at(index);
            let Some(known) = &mut history.committed[offset] else {
                let commit_term = now.state.term;
                history.committed[offset] =
                    own_entry.map(|entry| Committed { index, entry, commit_term });
                continue;
            };
            if let Some(own_entry) = own_entry
                && own_entry != known.entry
            {
                return violation(
                    "State Machine Safety",
                    "Figure 3, §5.4.3",
                    format!(
                        "{me} committed an entry from term {} at index {index}, where an \
                         entry from term {} was already committed",
                        own_entry.term, known.entry.term
                    ),
                );
            }

            // Leader Completeness applies after the earliest term in which the entry is committed.
            known.commit_term = known.commit_term.min(now.state.term);
        }

        self.check_current_leaders(history)
    }

    /// Checks Leader Completeness for leaders that were elected before any server learned that an
    /// entry is committed.
    fn check_current_leaders(&self, history: &History) -> Result<(), PropertyViolation> {
        for (leader, view) in self.all() {
            let Some(term) = view.leader_term() else { continue };
            for Committed { index, entry, commit_term } in history.committed() {
                if commit_term < term && !view.log.has_entry(index, entry) {
                    return violation(
                        "Leader Completeness",
                        "Figure 3, §5.4",
                        format!(
                            "entry {index} of term {} was committed in term {commit_term}, but \
                             {leader}, the leader of term {term}, does not have it",
                            entry.term
                        ),
                    );
                }
            }
        }
        Ok(())
    }

    /// Checks that committed entries are durable on a quorum.
    fn check_durability(&self, history: &History) -> Result<(), PropertyViolation> {
        for Committed { index, entry, .. } in history.committed() {
            let holders = self.servers_with(|view| view.durable.has_entry(index, entry));
            if !self.current_view().electorate.is_quorum(&holders) {
                let names: Vec<String> = holders.iter().map(Server::to_string).collect();
                let names =
                    if names.is_empty() { "no server".to_owned() } else { names.join(" and ") };
                return violation(
                    "durable majority",
                    "§5.3, §5.4",
                    format!(
                        "entry {index} of term {} was committed, but only {names} would \
                         still have it after a crash",
                        entry.term
                    ),
                );
            }
        }
        Ok(())
    }

    /// Checks that a server that is missing a committed entry cannot win an election, because a
    /// quorum has more up-to-date logs (§5.4.1). A leader that commits an old entry by counting
    /// replicas violates this (Figure 8).
    fn check_electable_servers(&self, history: &History) -> Result<(), PropertyViolation> {
        for Committed { index, entry, commit_term } in history.committed() {
            for (server, view) in self.all().filter(|(_, view)| !view.log.has_entry(index, entry)) {
                let would_vote = |other: &View| view.log.end() >= other.log.end();
                if view.electorate.is_voter(server)
                    && view.electorate.is_quorum(&self.servers_with(would_vote))
                {
                    return violation(
                        "Leader Completeness",
                        "§5.4.1, Figure 8",
                        format!(
                            "entry {index} of term {} was committed in term \
                             {commit_term}, but {server}, which does not have it, has a log that \
                             is up to date enough to win an election",
                            entry.term
                        ),
                    );
                }
            }
        }
        Ok(())
    }
}

fn same_term(first: &LogView, second: &LogView, index: Index) -> bool {
    match (first.entry_at(index), second.entry_at(index)) {
        (Some(first), Some(second)) => first.term == second.term,
        _ => false,
    }
}

/// Checks the properties while a script plays.
#[derive(Debug)]
pub struct PropertyMonitor {
    /// See [`Change::has_unknown_quorum`].
    has_unknown_quorum: bool,
    /// The state of each server when it last ran.
    views: SortedMap<Server, View>,
    history: History,
}

impl PropertyMonitor {
    /// Starts with the contents of these disks. The entries up to `commit_index` are already
    /// committed.
    pub fn new(
        disks: &SortedMap<Server, Saved>,
        commit_index: Index,
        has_unknown_quorum: bool,
    ) -> PropertyMonitor {
        PropertyMonitor {
            has_unknown_quorum,
            views: SortedMap::default(),
            history: History::from_disks(disks, commit_index),
        }
    }

    /// Updates the servers' states and checks the properties. One script line can change several
    /// servers, and each is compared with the current state of the others.
    ///
    /// # Errors
    /// Returns an error with the first server whose change violates a property, and the violation.
    pub fn update(&mut self, now: Vec<(Server, View)>) -> Result<(), (Server, PropertyViolation)> {
        // Store the new views. A server that has none yet has not changed.
        let mut before = Vec::new();
        for (server, view) in now {
            let previous = self.views.insert(server, view);
            if let Some(previous) = previous {
                before.push((server, previous));
            }
        }

        let servers: Vec<Server> = self.views.iter().map(|(server, _)| *server).collect();
        let views: Vec<&View> = self.views.values().collect();
        for (server, before) in &before {
            let changed_index = servers.iter().position(|other| other == server).unwrap_or(0);
            let change = Change {
                servers: &servers,
                views: &views,
                changed: changed_index,
                before,
                has_unknown_quorum: self.has_unknown_quorum,
            };
            if change.is_relevant() {
                change.check(&mut self.history).map_err(|violation| (*server, violation))?;
            }
        }
        Ok(())
    }
}
