//! The kit's part of lab 4A: applies the configurations in the log and hides them from the service.

use super::reserved::{is_reserved, split_snapshot};
use super::{Core, Effect, Index, Membership, Req, Role};

impl Core {
    /// Returns whether the log's latest configuration differs from the one in force.
    pub(super) fn is_outdated(&self) -> bool {
        *configuration_at(self, self.log.last_index()) != self.membership
    }

    /// Returns the configuration with which a server campaigns while its own removal is not known
    /// to be committed (thesis §4.2.2), or `None` at any other time.
    ///
    /// The server may be the only one that has the entry with its removal. The others then still
    /// need its vote, which it refuses because their logs are shorter, so it must be able to win.
    pub(super) fn electorate_while_leaving(&self) -> Option<Membership> {
        if !self.config.members || self.membership.is_voter(self.me) {
            return None;
        }
        let (index, _) = self.log.members_at(self.log.last_index())?;
        if *index <= self.commit || !configuration_at(self, index - 1).is_voter(self.me) {
            return None;
        }
        // In this joint configuration, it is a voter, and needs a majority of the new voters.
        Some(Membership::of([self.me]).joint(self.membership.voters().iter().copied()))
    }

    /// Updates the log with the configuration in a new snapshot.
    pub(super) fn read_snapshot_members(&mut self) {
        let members = self.snap.as_ref().and_then(|snap| split_snapshot(&snap.data).0);
        self.log.set_snapshot_members(members);
    }

    /// Applies the log's latest configuration, and continues a change or a leadership transfer.
    pub(super) fn settle_members(&mut self, out: &mut Vec<Effect>) {
        if !self.config.members {
            return;
        }
        if self.is_outdated() {
            self.adopt_members();
        }
        if self.role == Role::Leader {
            self.go_on_with_change(out);
            if self.transfer.is_some() {
                self.go_on_with_transfer(out);
            }
        }
        if self.role != Role::Leader && (self.change.is_some() || self.transfer.is_some()) {
            self.stop_leading(out);
        }

        // Propose the commands that were held back during a transfer, once it has ended.
        if self.transfer.is_none() {
            for (id, command) in std::mem::take(&mut self.held) {
                self.on_propose(id, command, out);
            }
        }
    }

    /// Filters a step's effects, so that the service does not receive Raft's internal entries and
    /// learners are not asked for votes.
    pub(super) fn filter_effects(&self, effects: &mut Vec<Effect>) {
        effects.retain_mut(|effect| match effect {
            Effect::Apply { command, .. } => !is_reserved(command),
            Effect::Restore(snap) => {
                let (_, service_state) = split_snapshot(&snap.data);
                let prefix_len = snap.data.len() - service_state.len();
                snap.data.drain(..prefix_len);
                true
            }
            Effect::Send { to, req: Req::PreVote(_) | Req::Vote(_) | Req::VoteNow(_), .. } => {
                self.membership.is_voter(*to)
                    || self.learners_vote() && self.membership.learners().contains(to)
            }
            _ => true,
        });
    }
}

/// Returns the configuration that applies if the log ends at `index`. This is not a method, because
/// its name could collide with one that a student has added to `Core`.
fn configuration_at(core: &Core, index: Index) -> &Membership {
    match core.log.members_at(index) {
        Some((_, members)) => members,
        None => &core.first,
    }
}
