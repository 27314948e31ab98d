//! The log of a scripted server: what a script has told it, and which replies follow from that.
//!
//! Decision: it finds its replies by looking up positions in a map. Rejected:
//! the steps of Figure 2 on a `Log`, which students could paste into their stubs.

use raft::core::{
    AppendArgs, AppendReply, Change, Conflict, Entry, Index, InstallArgs, InstallReply, Log, Saved,
    Server, Term,
};
use std::collections::BTreeMap;

/// The index and term of an entry.
type Position = (Index, Term);

pub(super) struct ScriptedLog {
    /// The highest term it has seen.
    pub(super) term: Term,
    /// The entries, preceded by the last one in the snapshot or by a placeholder at index 0.
    pub(super) history: BTreeMap<Index, Entry>,
    /// A term in which it was the leader, and the terms of the entries that it sent in that term.
    announced: (Term, BTreeMap<Index, Term>),
}

impl ScriptedLog {
    pub(super) fn from_saved(Saved { hard, log, .. }: Saved) -> Self {
        let mut history = starting_at(log.base());
        history.extend((log.base().0 + 1..).zip(log.entries().iter().cloned()));
        ScriptedLog { term: hard.term, history, announced: Default::default() }
    }

    fn positions(&self) -> impl Iterator<Item = Position> {
        self.history.iter().map(|(index, entry)| (*index, entry.term))
    }

    fn contains(&self, position: Position) -> bool {
        self.positions().any(|known| known == position)
    }

    pub(super) fn last(&self) -> Position {
        self.positions().last().unwrap_or_default()
    }

    pub(super) fn to_log(&self) -> Log {
        let start = self.positions().next().unwrap_or_default();
        Log::after(start, self.history.values().skip(1).cloned().collect())
    }

    /// Returns the reply to AppendEntries, and the change to the log.
    pub(super) fn append(&mut self, args: &AppendArgs) -> (AppendReply, Option<Change>) {
        self.term = self.term.max(args.term);
        let is_current = self.term == args.term;
        let fits = args.is_bare() || self.contains((args.prev_index, args.prev_term));
        let success = is_current && fits;
        let conflict = (is_current && !fits).then(|| self.hint(args.prev_index));
        let change = if success { self.adopt(args) } else { None };
        (AppendReply { term: self.term, success, conflict }, change)
    }

    fn hint(&self, rejected: Index) -> Conflict {
        let term = self.history.get(&rejected).map(|entry| entry.term);
        let earlier = self.positions().skip(1).take_while(|(_, other)| Some(*other) != term);
        let start = self.positions().next().unwrap_or_default().0;
        Conflict { term, index: start + earlier.count() as Index + 1 }
    }

    /// Makes the history agree with the message.
    fn adopt(&mut self, args: &AppendArgs) -> Option<Change> {
        let mut sent: BTreeMap<Index, Entry> =
            (args.prev_index + 1..).zip(args.entries.iter().cloned()).collect();
        sent.retain(|index, entry| !self.contains((*index, entry.term)));
        let change =
            Change { from: *sent.keys().next()?, entries: sent.values().cloned().collect() };
        self.history.split_off(&change.from);
        self.history.append(&mut sent);
        Some(change)
    }

    /// Handles a snapshot chunk. All earlier chunks are considered received.
    pub(super) fn install(&mut self, args: &InstallArgs) -> InstallReply {
        let installed = args.done && args.term >= self.term;
        self.term = self.term.max(args.term);
        let end = (args.last_index, args.last_term);
        if installed {
            let rest = self.contains(end).then(|| self.history.split_off(&end.0));
            self.history = rest.unwrap_or_else(|| starting_at(end));
        }
        InstallReply { term: self.term, received: args.offset + args.data.len() as u64, installed }
    }

    /// Returns the term of the entry at each index that it has mentioned as the latest leader.
    pub(super) fn announced_terms(&self) -> &BTreeMap<Index, Term> {
        &self.announced.1
    }

    /// Adds the entries from a message that the server sends as the leader of its term. Returns the
    /// new ones.
    ///
    /// # Panics
    /// Panics if the server has already sent different entries in the same term. No real leader
    /// does that, and a correct server is entitled to rely on it never happening.
    pub(super) fn announce(&mut self, me: Server, args: &AppendArgs) -> Option<Change> {
        self.term = self.term.max(args.term);
        if self.announced.0 != args.term {
            self.announced = (args.term, BTreeMap::new());
        }
        let new_entries = args.entries.iter().map(|entry| entry.term).zip(args.prev_index + 1..);
        for (term, index) in [(args.prev_term, args.prev_index)].into_iter().chain(new_entries) {
            let before = *self.announced.1.entry(index).or_insert(term);
            assert!(
                before == term,
                "in the script, {me}, the leader of term {}, sends entry {index} with term {term}, \
                 but previously sent it with term {before}",
                args.term
            );
        }
        // The entries before the message are unknown.
        if args.prev_index > self.last().0 { None } else { self.adopt(args) }
    }
}

fn starting_at((index, term): Position) -> BTreeMap<Index, Entry> {
    [(index, Entry { term, command: None })].into()
}
