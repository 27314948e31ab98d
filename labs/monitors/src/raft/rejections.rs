//! Counts the rejected AppendEntries messages that a leader could have avoided (end of §5.3).
//!
//! A rejection counts if, in this term, the leader had never sent the follower the entry that
//! precedes the new ones. In that case the leader was guessing where the logs match, and the
//! follower's hints should have given it a better guess. If it had already sent that entry, an
//! earlier message was rejected, lost or delayed, which the leader could not have known yet.
//!
//! A server records AppendEntry in the step that creates the message, and Send when the message is
//! sent. The two kinds of record appear in the same order.

use labrpc::schema::{EntryId, Event, Kind, Record, Says, Stamp};
use raftlab_types::sorted::{SortedMap, distinct};
use raftlab_types::{Index, Server, Term};
use std::collections::VecDeque;

/// The rejections so far in a run.
#[derive(Default)]
pub struct Rejections {
    /// The link from each leader to each follower.
    links: SortedMap<(Server, Server), Link>,
    /// For each server, the guess in the AppendEntries message that it is currently handling, if
    /// any.
    current_guess: SortedMap<Server, Option<Index>>,
    /// The guesses that each follower rejected in each term.
    rejected: SortedMap<(Server, Term), Vec<Index>>,
    hints: SortedMap<Server, Hints>,
    /// The terms of each server's entries, from index 1. Valid only in runs without restarts and
    /// snapshots, which are the only ones whose hints are reported.
    logs: SortedMap<Server, Vec<Term>>,
}

/// The hints in one follower's rejections.
#[derive(Default)]
struct Hints {
    /// The number that allowed the leader to skip a whole term, or all that the follower lacks.
    useful: u64,
    useless: u64,
}

/// One term of one incarnation of a leader. Later epochs compare as greater.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Epoch {
    /// Increases with each restart.
    incarnation: u32,
    term: Term,
}

/// The messages from one leader to one follower.
#[derive(Default)]
struct Link {
    epoch: Epoch,
    /// The indexes of the entries sent in that epoch.
    sent: SortedMap<Index, ()>,
    /// For each message that has not been sent yet, its previous index if that is a guess.
    unsent_guesses: VecDeque<Option<Index>>,
    /// The guesses that have been sent, by the record of their message.
    guesses: SortedMap<Stamp, Index>,
}

impl Rejections {
    pub fn observe(&mut self, server: Server, record: &Record) {
        match record.event {
            // The leader creates a message.
            Event::AppendEntry { to, term, prev_index, ref entries, .. } => {
                let link = self.link(server, to, Epoch { incarnation: record.at.inc, term });
                let is_guess = prev_index > 0 && !link.sent.contains_key(&prev_index);
                link.unsent_guesses.push_back(if is_guess { Some(prev_index) } else { None });
                for EntryId(index, ..) in entries {
                    link.sent.insert(*index, ());
                }
            }
            // The leader sends its oldest unsent message.
            Event::Send { kind: Kind::AppendRequest, to, term, .. } => {
                let link = self.link(server, to, Epoch { incarnation: record.at.inc, term });
                if let Some(Some(guess)) = link.unsent_guesses.pop_front() {
                    link.guesses.insert(record.at, guess);
                }
            }
            // A server starts to handle a message. Its cause is the record of its sending.
            Event::Recv { kind, from, .. } => {
                let mut guess = None;
                if kind == Kind::AppendRequest
                    && let Some(link) = self.links.get(&(from, server))
                    && let Some(sent_at) = record.cause
                {
                    guess = link.guesses.get(&sent_at).copied();
                }
                self.current_guess.insert(server, guess);
            }
            Event::LogWrite { from: from @ 1.., ref entries, .. } => {
                let log = self.logs.get_or_default(server);
                log.truncate(from as usize - 1);
                log.extend(entries.iter().map(|EntryId(_, term, _)| *term));
            }
            // The follower replies with a hint.
            Event::Send { says: Some(Says::Differ { term, from }), .. } => {
                let Some(Some(guess)) = self.current_guess.get(&server) else { return };
                let hints = self.hints.get_or_default(server);
                if is_useful_hint(self.logs.get_or_default(server), *guess, term, from) {
                    hints.useful += 1;
                } else {
                    hints.useless += 1;
                }
            }
            // The follower rejects a message of its own term. A rejection caused by a stale term
            // would say nothing about the logs.
            Event::AppendReject { term, .. }
                if record.state.is_some_and(|state| state.term == term) =>
            {
                let rejected = self.rejected.get_or_default((server, term));
                if let Some(Some(guess)) = self.current_guess.get(&server) {
                    rejected.push(*guess);
                }
            }
            _ => {}
        }
    }

    /// Returns a leader's link for this incarnation and term. Unsent messages from earlier
    /// incarnations or terms are discarded, because they will never be sent.
    fn link(&mut self, leader: Server, to: Server, epoch: Epoch) -> &mut Link {
        let link = self.links.get_or_default((leader, to));
        if link.epoch < epoch {
            *link = Link { epoch, guesses: std::mem::take(&mut link.guesses), ..Link::default() };
        }
        link
    }

    /// Returns the follower that rejected the most guesses in one term, and how many it rejected.
    pub fn worst_follower(&self) -> Option<(Server, u64)> {
        let worst = self.rejected.iter().max_by_key(|(_, guesses)| guesses.len());
        worst.map(|((server, _), guesses)| (*server, guesses.len() as u64))
    }

    /// Returns whether few of this follower's hints allowed the leader to skip a whole term.
    pub fn gives_useless_hints(&self, follower: Server) -> bool {
        self.hints.get(&follower).is_none_or(|hints| hints.useful < hints.useless)
    }

    /// Returns the number of different guesses in the term in which this follower rejected the
    /// most.
    pub fn positions(&self, follower: Server) -> u64 {
        let terms = self.rejected.iter().filter(|((server, _), _)| *server == follower);
        let worst = terms.map(|(_, guesses)| guesses).max_by_key(|guesses| guesses.len());
        worst.map_or(0, |guesses| distinct(guesses.clone()).len() as u64)
    }
}

/// Returns whether a hint leads the leader past all entries that its rejected guess rules out.
/// `log` has the terms of the follower's entries. A hint without a term has term 0.
fn is_useful_hint(log: &[Term], guess: Index, term: Term, from: Index) -> bool {
    let conflicting_term = log.get(guess as usize - 1);
    let possible_matches = match conflicting_term {
        Some(conflicting) => log.partition_point(|earlier| earlier < conflicting),
        None => log.len(),
    };
    // A leader that has entries of the hint's term goes by the term, and ignores the index.
    let has_wrong_term = term != 0 && conflicting_term != Some(&term);
    !has_wrong_term && from <= possible_matches as Index + 1
}
