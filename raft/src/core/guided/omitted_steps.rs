//! The kit's part of lab 4B: implements the unsafe modes, each of which omits one step of a
//! membership change.

use super::{ChangeError, Core, Effect, Membership, NotLeader, Role, UnsafeMode, reserved};

impl Core {
    pub(super) fn learners_vote(&self) -> bool {
        self.config.unsafe_mode == Some(UnsafeMode::EarlyVote)
    }

    /// Runs `action` with the membership that applies to elections. A leader always uses the normal
    /// membership, because it counts acknowledgements rather than votes.
    pub(super) fn with_electorate(&mut self, action: impl FnOnce(&mut Core)) {
        let electorate = match self.role {
            Role::Leader => None,
            _ if self.learners_vote() => Some(self.membership.electorate(self.config.unsafe_mode)),
            _ => self.electorate_while_leaving(),
        };
        let Some(electorate) = electorate else { return action(self) };
        let membership = std::mem::replace(&mut self.membership, electorate);
        action(self);
        self.membership = membership;
    }

    /// Handles a membership change in place of the students' `on_change`, and applies the new
    /// configuration immediately.
    pub(super) fn change_at_once(&mut self, id: u64, target: &Membership, out: &mut Vec<Effect>) {
        let last = self.log.last_index();
        let has_uncommitted_change =
            self.log.members_at(last).is_some_and(|(index, _)| *index > self.commit);
        // `NoJoint` still waits for a commit in the leader's term. `NoNoopBarrier` omits that step.
        let awaits_own_commit = self.config.unsafe_mode == Some(UnsafeMode::NoJoint)
            && self.log.term_at(self.commit) != Some(self.term);

        let result = if self.role != Role::Leader {
            let redirect = NotLeader { leader: self.leader };
            Err(ChangeError::NotLeader(redirect))
        } else if has_uncommitted_change || awaits_own_commit {
            Err(ChangeError::Busy)
        } else {
            self.log.replace_from(last + 1, vec![reserved::entry(self.term, target)]);
            self.adopt_members();
            // No other server has the new entry, so send it to all of them, including the new ones.
            // In the safe mode, an advancing commit index triggers this send.
            for progress in self.progress.values_mut() {
                progress.next = progress.next.min(last + 1);
            }
            self.replicate_all(out);
            Ok(())
        };
        out.push(Effect::Settled { id, result });
    }
}
