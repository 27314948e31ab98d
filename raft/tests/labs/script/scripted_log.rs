//! The log of a scripted server.
//!
//! As a follower, it accepts entries from a leader and rejects those that do not match, with a
//! hint. As a leader, it never contradicts itself about an entry.

use raft::core::{
    AppendArgs, AppendReply, Change, Conflict, Index, InstallArgs, InstallReply, Log, Req, Saved,
    Server, Term, VoteArgs,
};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct ScriptedLog {
    /// The highest term it has seen.
    pub(super) term: Term,
    pub(super) entries: Log,
    /// A term in which it was the leader, and the terms of the entries that it sent in that term.
    announced: (Term, BTreeMap<Index, Term>),
}

impl ScriptedLog {
    pub(super) fn from_saved(saved: Saved) -> Self {
        ScriptedLog { term: saved.hard.term, entries: saved.log, ..ScriptedLog::default() }
    }

    /// Returns the index and term of the last entry.
    pub(super) fn last(&self) -> (Index, Term) {
        (self.entries.last_index(), self.entries.last_term())
    }

    /// Handles AppendEntries (Figure 2), and returns the reply and the change to the log.
    pub(super) fn append(&mut self, args: &AppendArgs) -> (AppendReply, Option<Change>) {
        let mut reply =
            AppendReply { term: self.term.max(args.term), success: false, conflict: None };
        if args.term < self.term {
            return (reply, None);
        }
        self.term = args.term;
        let local_term = self.entries.term_at(args.prev_index);
        if !args.is_bare() && local_term != Some(args.prev_term) {
            let index = match local_term {
                Some(_) => self.entries.first_of_term_at(args.prev_index),
                None => self.entries.last_index() + 1,
            };
            reply.conflict = Some(Conflict { term: local_term, index });
            return (reply, None);
        }
        reply.success = true;
        (reply, self.merge_entries(args))
    }

    /// Explains why no correct server would grant this vote or pre-vote, and what the candidate
    /// should have sent. `reply_term` is the term of the reply to a pre-vote.
    pub(super) fn vote_objection(
        &self,
        me: Server,
        req: &Req,
        granted: Option<bool>,
        reply_term: Option<Term>,
    ) -> Option<(String, String)> {
        let (Req::PreVote(args) | Req::Vote(args)) = req else { return None };
        let VoteArgs { term, candidate, last_index, last_term } = *args;
        let pre_vote = matches!(req, Req::PreVote(_));
        let own_term = if pre_vote { reply_term.unwrap_or(self.term) } else { self.term };
        if granted != Some(true) {
            None
        } else if term < own_term + Term::from(pre_vote) {
            let vote = if pre_vote { "pre-vote" } else { "vote" };
            Some((
                format!(
                    "{candidate} asked {me} for its {vote} in term {term}, but {me} is in term \
                     {own_term}."
                ),
                format!(
                    "{candidate} should request votes in the term after the latest one it has seen \
                     (§5.2)."
                ),
            ))
        } else if (last_term, last_index) < (self.last().1, self.last().0) {
            let (index, term) = self.last();
            Some((
                format!(
                    "{candidate} told {me} that its log ends with entry {last_index} of term \
                     {last_term}, but {me}'s log ends with entry {index} of term {term}."
                ),
                format!(
                    "{candidate} should have sent the last entry of its own log, which is at least \
                     as up to date (§5.4.1)."
                ),
            ))
        } else {
            None
        }
    }

    /// Appends missing entries and replaces conflicting ones.
    fn merge_entries(&mut self, args: &AppendArgs) -> Option<Change> {
        let new_entries = args.entries.iter().zip(args.prev_index + 1..);
        let (_, from) = new_entries
            .clone()
            .find(|(entry, index)| self.entries.term_at(*index) != Some(entry.term))?;
        let entries = new_entries
            .filter(|(_, index)| *index >= from)
            .map(|(entry, _)| entry.clone())
            .collect();
        let change = Change { from, entries };
        self.entries.rewrite(&change);
        Some(change)
    }

    /// Handles a snapshot chunk. All earlier chunks are considered received.
    pub(super) fn install(&mut self, args: &InstallArgs) -> InstallReply {
        let installed = args.done && args.term >= self.term;
        self.term = self.term.max(args.term);
        if installed {
            self.entries.compact((args.last_index, args.last_term));
        }
        InstallReply { term: self.term, received: args.offset + args.data.len() as u64, installed }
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
        if args.prev_index > self.entries.last_index() { None } else { self.merge_entries(args) }
    }
}
