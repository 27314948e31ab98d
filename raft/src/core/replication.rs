//! Lab 2B: log replication (§5.3, §5.4.2): the leader sends entries, followers check them for
//! consistency, and the leader commits them.
//!
//! Owns `progress`, `commit` and `applied`, and every change to the log except compaction. After
//! each quorum check, the kit resets `told`, so that a restarted server learns the commit index.
//!
//! Deviations from Figure 2:
//! - A new leader appends a no-op, so that entries from earlier terms are committed without waiting
//!   for a client (thesis §6.4).
//! - A follower that rejects entries hints at where the logs might match (end of §5.3).
//! - The leader may pipeline entries (thesis §10.2.1): it sends more before the previous ones
//!   are acknowledged.

use super::{AppendArgs, AppendReply, Conflict, Core, Effect, Entry, NotLeader, Req};
use super::{Index, Role, Server};

/// The maximum number of unacknowledged AppendEntries messages per follower.
const IN_FLIGHT: u8 = 2;

/// The leader's replication state for another server (Figure 2: nextIndex, matchIndex).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Progress {
    /// The highest index known to be replicated on the server. Initially 0; never decreases; less
    /// than `next`. (Figure 2: matchIndex)
    pub(super) matched: Index,
    /// The next index to send (Figure 2: nextIndex). Initially just after the leader's last entry.
    pub(super) next: Index,
    /// The commit index that the server need not be sent again, capped at the last entry of the
    /// message that carried it. Set it when you send that message or when it is acknowledged. The
    /// kit only resets it to 0, and then expects `replicate` to send the commit index again.
    pub(super) told: Index,
    /// The last index of the snapshot being sent, and how many of its bytes the server has so far.
    pub(super) received: (Index, u64),
    /// The number of unacknowledged messages; at most [`IN_FLIGHT`], or 1 while `probing`.
    pub(super) in_flight: u8,
    /// Whether the leader is still looking for the point where the logs match. While probing, it
    /// sends one message at a time until one is accepted.
    pub(super) probing: bool,
}

impl Core {
    // ---- The leader -----------------------------------------------------------------------------

    /// Initializes a new leader's replication state.
    // region lab2b: assume only what a new leader can know about the other logs, and get an entry of your term committed without waiting for a client (Figure 2, thesis §6.4)
    pub(super) fn begin_leading(&mut self, out: &mut Vec<Effect>) {
        // Assume that the logs match; rejections correct that without resending everything (§5.3).
        let next = self.log.last_index() + 1;
        let fresh =
            Progress { matched: 0, next, told: 0, received: (0, 0), in_flight: 0, probing: true };
        // What matched when this server last led may have been overwritten since (Figure 2).
        self.progress =
            self.membership.others(self.me).into_iter().map(|other| (other, fresh)).collect();
        // Entries from earlier terms are committed only together with one from this term (§5.4.2).
        self.log.replace_from(next, vec![Entry { term: self.term, command: None }]);
        self.replicate_all(out);
    }

    /// Handles a command that the service proposes.
    // region lab2b: answer the proposal in this step, as `Effect::Answer` describes; a command that you accept must not wait for a heartbeat (§5.3)
    pub(super) fn on_propose(&mut self, id: u64, command: Vec<u8>, out: &mut Vec<Effect>) {
        // Only the leader creates entries, so an index and a term identify one command (§5.3).
        if self.role != Role::Leader {
            out.push(Effect::Answer { id, result: Err(NotLeader { leader: self.leader }) });
            return;
        }
        let index = self.log.last_index() + 1;
        self.log.replace_from(index, vec![Entry { term: self.term, command: Some(command) }]);
        out.push(Effect::Answer { id, result: Ok((index, self.term)) });
        // Send now: waiting for the next heartbeat would delay every command.
        self.replicate_all(out);
    }

    /// Sends every other server the entries and the commit index that it is missing. The kit also
    /// calls it after each heartbeat.
    // region lab2b: leave no other server waiting for something that you could send now (§5.3)
    pub(super) fn replicate_all(&mut self, out: &mut Vec<Effect>) {
        for to in self.membership.others(self.me) {
            self.replicate(to, out);
        }
    }

    /// Sends a server the entries and the commit index that it is missing, if any, while its
    /// in-flight window has space.
    // region lab2b: send the server what it is missing, and nothing if it is up to date; obey `max_entries` and the limit on messages in flight (§5.3)
    pub(super) fn replicate(&mut self, to: Server, out: &mut Vec<Effect>) {
        let (last, commit) = (self.log.last_index(), self.commit);
        while let Some(progress) = self.progress.get_mut(&to) {
            // Unlimited pipelining would flood a slow or unreachable follower (thesis §10.2.1).
            let has_capacity = progress.in_flight < if progress.probing { 1 } else { IN_FLIGHT };
            // A follower that has every entry still needs the commit index to apply them (§5.3).
            let has_update = progress.next <= last || commit.min(progress.next - 1) > progress.told;
            if !has_capacity || !has_update {
                return;
            }
            // The entries that it needs are compacted, so only the snapshot can replace them (§7).
            if progress.next <= self.log.base().0 {
                self.send_snapshot(to, out);
                return;
            }
            let prev_index = progress.next - 1;
            let entries = self.log.slice(progress.next, self.config.max_entries).to_vec();
            let end = prev_index + entries.len() as Index;
            progress.in_flight += 1;
            progress.told = commit.min(end);
            // Once the logs are known to match, the next message need not wait (thesis §10.2.1).
            if !progress.probing {
                progress.next = end + 1;
            }
            // The previous entry may be the snapshot's last, whose term `term_at` knows (§7).
            let prev_term = self.log.term_at(prev_index).unwrap_or(0);
            let (term, leader, round) = (self.term, self.me, self.round);
            let args = AppendArgs { term, leader, prev_index, prev_term, entries, commit, round };
            out.push(Effect::Send { to, req: Req::Append(args), now: true });
        }
    }

    /// Handles a follower's reply to an AppendEntries that carried entries or a commit index. Terms
    /// and the election state have already been updated.
    ///
    /// `args` is the request. `late` means that `on_entries_failed` has already been called for it.
    // region lab2b: record what the reply proves about that server's log, and no more; commit what you can, and continue until the server is up to date (§5.3)
    pub(super) fn on_entries_reply(
        &mut self,
        from: Server,
        args: &AppendArgs,
        rep: AppendReply,
        late: bool,
        out: &mut Vec<Effect>,
    ) {
        // A reply confirms what its request carried. The leader's log may have grown since (§5.3).
        let end = args.prev_index + args.entries.len() as Index;
        let retry_from = rep.conflict.map(|hint| self.step_back(hint));
        let Some(progress) = self.progress.get_mut(&from) else { return };
        // A late reply's message already left the window when it timed out.
        if !late {
            progress.in_flight = progress.in_flight.saturating_sub(1);
        }
        if rep.success {
            // Replies can be reordered, and matchIndex must never decrease (Figure 2).
            progress.matched = progress.matched.max(end);
            progress.next = progress.next.max(progress.matched + 1);
            progress.probing = false;
            self.advance_commit(out);
        } else if end >= progress.matched {
            // The follower accepted none of this message's entries, even if it has since received
            // the missing ones.
            let retry_from = retry_from.unwrap_or(args.prev_index).min(args.prev_index);
            // Retry from an earlier entry, but never resend what is known to match (§5.3).
            progress.next = retry_from.max(progress.matched + 1);
            progress.told = 0;
            progress.probing = true;
        }
        self.replicate(from, out);
    }

    /// Returns the nextIndex to use after a rejection with this hint.
    // region lab2b: back up past every entry that the hint rules out, but no further (end of §5.3)
    pub(super) fn step_back(&self, hint: Conflict) -> Index {
        let last_of_term = hint.term.and_then(|term| self.log.last_of_term(term));
        last_of_term.map_or(hint.index, |index| index + 1)
    }

    /// Handles a message that was lost or whose reply is overdue. Also called when the server has
    /// restarted, even if no message is in flight.
    /// The kit calls `replicate` no later than the next heartbeat.
    // region lab2b: see to it that `replicate` sends again whatever the server may not have received (§5.3: retry indefinitely)
    pub(super) fn on_entries_failed(&mut self, from: Server) {
        if let Some(progress) = self.progress.get_mut(&from) {
            progress.in_flight = progress.in_flight.saturating_sub(1);
            // nextIndex ran ahead of the lost entries; those up to matchIndex have arrived (§5.3).
            progress.next = progress.matched + 1;
            // The lost message may have been the only one with the latest commit index.
            progress.told = 0;
            progress.probing = true;
        }
    }

    /// Advances the commit index as far as is safe. The kit also calls it when the leader's own
    /// entries have become durable.
    // region lab2b: as a leader, commit entries once you can be sure that every future leader will have them; the service and the other servers must learn of it at once (§5.3, §5.4)
    pub(super) fn advance_commit(&mut self, out: &mut Vec<Effect>) {
        if self.role != Role::Leader {
            return;
        }
        // The leader sends entries before it has synced them (thesis §10.2.1), so only its
        // durable entries count.
        let own_index = self.own_index();
        let agreed = self.membership.agreed(|server| {
            if server == self.me {
                own_index
            } else {
                self.progress.get(&server).map_or(0, |other| other.matched)
            }
        });
        // Even on a quorum, an entry from an earlier term can be overwritten (Figure 8, §5.4.2).
        if agreed > self.commit && self.log.term_at(agreed) == Some(self.term) {
            self.commit = agreed;
            self.apply_committed(out);
            self.replicate_all(out);
        }
    }

    // ---- The follower ---------------------------------------------------------------------------

    /// Handles the entries and the commit index of an AppendEntries message from the current
    /// leader. Terms and the election state have already been updated.
    // region lab2b: accept the message only if your log then matches the leader's up to its last entry, and otherwise return a hint; lose no entry that may be committed, and commit none that may be wrong (Figure 2)
    pub(super) fn on_entries(&mut self, args: AppendArgs, out: &mut Vec<Effect>) -> AppendReply {
        // Equal terms at this index imply equal logs up to it (§5.3).
        // Check even if the message has no entries.
        if self.log.term_at(args.prev_index) != Some(args.prev_term) {
            let conflict = Some(self.conflict_at(args.prev_index));
            return AppendReply { term: self.term, success: false, conflict };
        }
        let end = args.prev_index + args.entries.len() as Index;
        // Truncate only at a conflict (Figure 2): a delayed message must not remove entries
        // that this server has acknowledged.
        let differs =
            |(entry, index): &(&Entry, Index)| self.log.term_at(*index) != Some(entry.term);
        let new =
            args.entries.iter().zip(args.prev_index + 1..).find(differs).map(|(_, index)| index);
        if let Some(from) = new {
            let entries = args.entries[(from - args.prev_index - 1) as usize..].to_vec();
            self.log.replace_from(from, entries);
        }
        // Entries after `end` may differ from the leader's (Figure 2), and an old message must
        // not undo a commit.
        if args.commit.min(end) > self.commit {
            self.commit = args.commit.min(end);
            self.apply_committed(out);
        }
        AppendReply { term: self.term, success: true, conflict: None }
    }

    /// Returns the hint for a leader whose entry at `index` is not in this log.
    // region lab2b: tell the leader where the logs might still match, as `Conflict` describes (end of §5.3)
    pub(super) fn conflict_at(&self, index: Index) -> Conflict {
        // The hint lets the leader skip a whole term per round trip, not one entry (end of §5.3).
        match self.log.term_at(index) {
            Some(term) => Conflict { term: Some(term), index: self.log.first_of_term_at(index) },
            None => Conflict { term: None, index: self.log.last_index() + 1 },
        }
    }

    // ---- Both -----------------------------------------------------------------------------------

    /// Delivers all committed entries that have not been delivered yet, in order.
    // region lab2b: deliver every committed command exactly once and in order, skipping no-ops (Figure 2, rules for all servers)
    pub(super) fn apply_committed(&mut self, out: &mut Vec<Effect>) {
        // The commit index can jump, but every state machine must apply the same sequence (§5.4.3).
        while self.applied < self.commit {
            self.applied += 1;
            let index = self.applied;
            // A no-op has an index but no command for the service (thesis §6.4).
            if let Some(Entry { term, command: Some(command) }) = self.log.entry(index) {
                out.push(Effect::Apply { index, term: *term, command: command.clone() });
            }
        }
    }
}
