//! Lab 3A: linearizable reads without log entries (ReadIndex, thesis §6.4). Before a leader serves
//! a read from its applied state, it confirms that it is still the leader.
//!
//! Owns `round` and `reads`. In each round, the leader sends every other server a heartbeat with
//! the round number. A reply proves that its sender was still following this leader after all the
//! reads in that round had arrived. Reads that arrive during a round wait for the next one, so many
//! reads share a round.
//!
//! The core reads no data. The service does, once it has applied all entries up to the read index.

use super::{AppendArgs, AppendReply, Core, Effect, NotLeader};
use super::{Role, Server};
use std::collections::BTreeSet;

/// The reads that a leader has not answered yet; empty on other servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Reads {
    /// Reads that arrived before the current round started, in order.
    now: Vec<u64>,
    /// Reads that arrived after the current round started, in order.
    next: Vec<u64>,
    /// The servers that have replied in the current round.
    answered: BTreeSet<Server>,
}

impl Reads {
    pub(super) fn is_empty(&self) -> bool {
        self.now.is_empty() && self.next.is_empty()
    }
}

impl Core {
    /// Handles a read request from the service.
    // region lab3a: see to it that the read is answered: at once, with the leader you know, if you are not the leader, and otherwise by a round that can confirm it (thesis §6.4)
    pub(super) fn on_read(&mut self, id: u64, out: &mut Vec<Effect>) {
        if self.role != Role::Leader {
            out.push(Effect::ReadAt { id, result: Err(NotLeader { leader: self.leader }) });
            return;
        }
        // The current round began before this read arrived, so it cannot confirm it (thesis §6.4).
        self.reads.next.push(id);
        // Restarting the round for every read would starve the earlier reads under load.
        if self.reads.now.is_empty() {
            self.begin_round(out);
        }
    }

    /// Starts a round that confirms this server's leadership for all waiting reads.
    // region lab3a: start a round whose replies can be told apart from those of earlier rounds (thesis §6.4)
    pub(super) fn begin_round(&mut self, out: &mut Vec<Effect>) {
        self.round += 1;
        self.reads.now = std::mem::take(&mut self.reads.next);
        self.reads.answered.clear();
        self.on_heartbeat_timeout(out);
    }

    /// Handles a reply to AppendEntries while reads are waiting. Terms and the election state have
    /// already been updated.
    // region lab3a: record the reply if it proves something about the reads of the current round (thesis §6.4)
    pub(super) fn on_round_reply(&mut self, from: Server, args: &AppendArgs, rep: AppendReply) {
        // A reply to an earlier round may predate the election of another leader (thesis §6.4).
        if self.role == Role::Leader && rep.term == self.term && args.round == self.round {
            self.reads.answered.insert(from);
        }
    }

    /// Answers the reads of the current round if it is confirmed, and starts the next round if more
    /// reads are waiting.
    // region lab3a: answer reads, as soon as that is safe, with an index that covers every write completed before they arrived; leave no read without a round (thesis §6.4)
    pub(super) fn settle_reads(&mut self, out: &mut Vec<Effect>) {
        let mut followers = self.reads.answered.clone();
        followers.insert(self.me);
        // Until an entry from this term is committed, the commit index may be behind writes that a
        // previous leader completed (thesis §6.4).
        let has_own_commit = self.log.term_at(self.commit) == Some(self.term);
        // No newer leader existed when the round began (thesis §6.4), because it would have
        // needed a vote from this quorum.
        if !has_own_commit || !self.membership.is_quorum(&followers) {
            return;
        }
        for id in std::mem::take(&mut self.reads.now) {
            out.push(Effect::ReadAt { id, result: Ok(self.commit) });
        }
        // Nothing else starts a round for the reads that arrived during this one.
        if !self.reads.next.is_empty() {
            self.begin_round(out);
        }
    }

    /// Rejects all waiting reads because this server is no longer the leader.
    // region lab3a: answer every waiting read with the leader you know, if any (§8)
    pub(super) fn drop_reads(&mut self, out: &mut Vec<Effect>) {
        let Reads { now, next, .. } = std::mem::take(&mut self.reads);
        // No round can confirm these reads now. The error lets clients try the new leader (§8).
        for id in now.into_iter().chain(next) {
            out.push(Effect::ReadAt { id, result: Err(NotLeader { leader: self.leader }) });
        }
    }
}
