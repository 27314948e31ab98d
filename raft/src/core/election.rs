//! Lab 2A: leader election (§5.2, §5.4.1) and heartbeats, with pre-vote (thesis §9.6) and
//! check-quorum (thesis §6.2).
//!
//! Owns `term`, `vote`, `role`, `leader`, `votes` and `heard`. After every step, they must have the
//! meaning that the chapter's table gives them, and the timers of the current role must be running.
//!
//! Any request or reply may be lost, repeated, or delayed until a later term.
//!
//! Deviations from Figure 2, all from the thesis:
//! - A server checks whether it could win an election before it increments its term.
//! - A server that hears from a live leader rejects vote requests without adopting their term.
//! - A leader that receives no replies from a quorum steps down.

use super::{AppendArgs, AppendReply, Core, Effect, Req, VoteArgs, VoteReply};
use super::{Index, Role, Server, Term, Timer};

/// Your own fields, which every part of the core reaches as `self.own`. Declare them `pub(super)`.
/// They start with their default values, also after a crash. `guided.rs` is not graded, so fields
/// that you add there are lost. Tests hash the core, so use `BTreeMap` and `BTreeSet`: `HashMap`
/// and `HashSet` do not implement `Hash`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct OwnState {}

impl Core {
    // ---- Roles ----------------------------------------------------------------------------------

    /// Becomes a follower in `term`, which must not be lower than the current term. `leader` is the
    /// leader of that term, if known.
    ///
    /// Afterwards, the election timer is the only one of this part's timers that is running. If it
    /// was already running, it is not reset.
    // region lab2a: become a follower in this term, whatever your role was; keep this term's promises, but not those of an earlier one (Figure 2)
    pub(super) fn become_follower(
        &mut self,
        term: Term,
        leader: Option<Server>,
        out: &mut Vec<Effect>,
    ) {
        assert!(term >= self.term, "the term must never decrease: {} to {term}", self.term);
        if term > self.term {
            self.term = term;
            // A vote binds for its whole term (§5.2).
            // Clearing it within the term could elect two leaders.
            self.vote = None;
        }
        // A leader has no election timer running (§5.2).
        // Without a new one, it could never campaign again.
        if self.role == Role::Leader {
            out.push(Effect::StopTimer(Timer::Heartbeat));
            out.push(Effect::StopTimer(Timer::Quorum));
            out.push(self.election_timer());
        }
        self.role = Role::Follower;
        self.leader = leader;
        self.votes.clear();
        self.heard.clear();
    }

    /// Starts a pre-vote: asks the other voters whether this server could win an election, without
    /// incrementing the term (thesis §9.6).
    // region lab2a: find out whether you could win an election in the next term, and start it if so; an attempt that fails must not be the last (thesis §9.6)
    pub(super) fn become_pre_candidate(&mut self, out: &mut Vec<Effect>) {
        assert!(self.role != Role::Leader, "a leader must not start a pre-vote");
        self.role = Role::PreCandidate;
        self.leader = None;
        self.votes = [self.me].into();
        // If these requests are lost or rejected, the timer starts the next attempt (§5.2).
        out.push(self.election_timer());
        // Only the request has the next term: an isolated server must keep its own (thesis §9.6).
        for to in self.membership.others(self.me) {
            out.push(Effect::Send {
                to,
                req: Req::PreVote(self.vote_args(self.term + 1)),
                now: false,
            });
        }
        // The only voter of a cluster gets no reply that would trigger this check.
        if self.membership.is_quorum(&self.votes) {
            self.become_candidate(out);
        }
    }

    /// Starts an election, after a quorum has granted its pre-votes (§5.2).
    ///
    /// This server's own vote counts only once it is durable. The kit then adds it to `votes` and
    /// calls `count_votes`.
    // region lab2a: campaign in a new term, in which only real votes count; an election without a winner must not be the last (§5.2)
    pub(super) fn become_candidate(&mut self, out: &mut Vec<Effect>) {
        assert!(self.role != Role::Leader, "a leader must not start an election");
        self.role = Role::Candidate;
        // Every election needs a new term: this term's votes may be taken already (§5.2).
        self.term += 1;
        self.vote = Some(self.me);
        // Pre-votes promise nothing, so they must not count as votes (thesis §9.6).
        self.votes.clear();
        // After a split vote, a new random timeout lets one candidate retry first (§5.2).
        out.push(self.election_timer());
        for to in self.membership.others(self.me) {
            out.push(Effect::Send { to, req: Req::Vote(self.vote_args(self.term)), now: false });
        }
    }

    /// Becomes the leader of the current term after winning its election.
    // region lab2a: take office, so that no server starts an election while you can reach a quorum, and you notice when you cannot (§5.2, thesis §6.2)
    pub(super) fn become_leader(&mut self, out: &mut Vec<Effect>) {
        assert!(self.role == Role::Candidate, "only a candidate can become leader");
        self.role = Role::Leader;
        self.leader = Some(self.me);
        self.votes.clear();
        self.heard.clear();
        // Nobody sends a leader heartbeats, so its election timer would fire and depose it.
        out.push(Effect::StopTimer(Timer::Election));
        out.push(Effect::SetTimer(
            Timer::Quorum,
            self.config.quorum_check..=self.config.quorum_check,
        ));
        // The others' election timers are running; only a heartbeat prevents an election (§5.2).
        self.on_heartbeat_timeout(out);
    }

    // ---- Timers ---------------------------------------------------------------------------------

    /// Handles the election timer: no message from a leader has arrived in time, so the leader is
    /// assumed to have failed.
    // region lab2a: stop relying on the leader; only a voter in `membership` may try to replace it, but every server needs a next timeout (§5.2)
    pub(super) fn on_election_timeout(&mut self, out: &mut Vec<Effect>) {
        // While this server believes in a live leader, it rejects every candidate (thesis §4.2.3).
        self.leader = None;
        if self.membership.is_voter(self.me) {
            self.become_pre_candidate(out);
        } else {
            out.push(self.election_timer());
        }
    }

    /// Handles the heartbeat timer: a leader sends the next heartbeats.
    // region lab2a: for as long as you are the leader, keep every other server from starting an election (§5.2)
    pub(super) fn on_heartbeat_timeout(&mut self, out: &mut Vec<Effect>) {
        // A heartbeat claims leadership of this term, so a former leader sends none (§5.2).
        if self.role != Role::Leader {
            return;
        }
        out.push(Effect::SetTimer(Timer::Heartbeat, self.config.heartbeat..=self.config.heartbeat));
        for to in self.membership.others(self.me) {
            let args = AppendArgs {
                term: self.term,
                leader: self.me,
                prev_index: 0,
                prev_term: 0,
                entries: Vec::new(),
                commit: self.commit,
                round: self.round,
            };
            out.push(Effect::Send { to, req: Req::Append(args), now: true });
        }
    }

    /// Handles the quorum timer: a leader checks that it can still reach a quorum.
    // region lab2a: remain the leader only as long as a quorum replies between one check and the next (thesis §6.2)
    pub(super) fn on_quorum_timeout(&mut self, out: &mut Vec<Effect>) {
        if self.role != Role::Leader {
            return;
        }
        self.heard.insert(self.me);
        if self.membership.is_quorum(&self.heard) {
            // Each check needs new replies (thesis §6.2).
            // Old ones would keep an isolated leader in office.
            self.heard.clear();
            out.push(Effect::SetTimer(
                Timer::Quorum,
                self.config.quorum_check..=self.config.quorum_check,
            ));
        } else {
            // This leader cannot commit. Stepping down sends its clients elsewhere (thesis §6.2).
            self.become_follower(self.term, None, out);
        }
    }

    // ---- Requests -------------------------------------------------------------------------------

    /// Handles a pre-vote request. It changes no state (thesis §9.6).
    // region lab2a: say whether you would vote for this candidate in a new term; refuse if the request's term is not new to you (thesis §9.6)
    pub(super) fn on_pre_vote(&mut self, args: VoteArgs) -> VoteReply {
        // No term, vote or timer changes, so a hopeless candidate disrupts nothing (thesis §9.6).
        let granted = args.term > self.term
            && self.leader.is_none()
            && self.is_up_to_date(args.last_index, args.last_term);
        VoteReply { term: self.term, granted }
    }

    /// Handles RequestVote (Figure 2).
    // region lab2a: grant your vote unless that could elect a second leader in a term, elect one that lacks a committed entry, or depose a live one (Figure 2, thesis §4.2.3)
    pub(super) fn on_vote(&mut self, args: VoteArgs, out: &mut Vec<Effect>) -> VoteReply {
        // A live leader is not deposed (thesis §4.2.3). The term in the reply still updates a
        // stale candidate (§5.1).
        if args.term < self.term || self.leader.is_some() {
            return VoteReply { term: self.term, granted: false };
        }
        // Adopt the term first, even if the vote is denied: an older vote no longer binds (§5.1).
        if args.term > self.term {
            self.become_follower(args.term, None, out);
        }
        // One vote per term means one leader per term (§5.2).
        // A repeated request gets the same answer.
        let free = self.vote.is_none() || self.vote == Some(args.candidate);
        // The log check ensures that the winner has every committed entry (§5.4.1).
        let granted = free && self.is_up_to_date(args.last_index, args.last_term);
        if granted {
            self.become_follower(self.term, None, out);
            self.vote = Some(args.candidate);
            // Only a granted vote resets the timer (Figure 2). Otherwise a hopeless candidate
            // could stall the other servers.
            out.push(self.election_timer());
        }
        VoteReply { term: self.term, granted }
    }

    /// Handles the election-related part of AppendEntries (Figure 2).
    // region lab2a: follow the sender if it can be the current leader; otherwise change nothing, and let it find out why (Figure 2)
    pub(super) fn on_append(&mut self, args: &AppendArgs, out: &mut Vec<Effect>) -> AppendReply {
        // A deposed leader must not reset the timer. The reply's term makes it step down (§5.1).
        if args.term < self.term {
            return AppendReply { term: self.term, success: false, conflict: None };
        }
        // This includes an equal term: a candidate learns that it has lost the election (§5.2).
        self.become_follower(args.term, Some(args.leader), out);
        out.push(self.election_timer());
        AppendReply { term: self.term, success: true, conflict: None }
    }

    // ---- Replies --------------------------------------------------------------------------------

    /// Handles the reply to a pre-vote request, which may be from an earlier attempt.
    // region lab2a: start the election once a quorum has granted the pre-votes of this attempt; any reply can show that your term is out of date (thesis §9.6)
    pub(super) fn on_pre_vote_reply(
        &mut self,
        from: Server,
        args: VoteArgs,
        rep: VoteReply,
        out: &mut Vec<Effect>,
    ) {
        if rep.term > self.term {
            // Without the higher term, all later pre-votes would be rejected too (thesis §9.6).
            self.become_follower(rep.term, None, out);
        } else if self.role == Role::PreCandidate && args.term == self.term + 1 && rep.granted {
            // The request's term shows that this pre-vote is for the next term, not for a past one.
            self.votes.insert(from);
            // A quorum is enough; the remaining servers may be down (thesis §9.6).
            if self.membership.is_quorum(&self.votes) {
                self.become_candidate(out);
            }
        }
    }

    /// Handles the reply to RequestVote, which may be from an earlier term.
    // region lab2a: count a vote only in the election for which it was granted; any reply can show that your term is out of date (§5.2)
    pub(super) fn on_vote_reply(
        &mut self,
        from: Server,
        args: VoteArgs,
        rep: VoteReply,
        out: &mut Vec<Effect>,
    ) {
        // A vote counts only in the term of its request (§5.2).
        // A late one could elect a second leader.
        if rep.term > self.term {
            self.become_follower(rep.term, None, out);
        } else if self.role == Role::Candidate && args.term == self.term && rep.granted {
            self.votes.insert(from);
            self.count_votes(out);
        }
    }

    /// Handles the election-related part of an AppendEntries reply.
    // region lab2a: record what the reply proves about your term, and what the next quorum check may rely on (Figure 2, thesis §6.2)
    pub(super) fn on_append_reply(
        &mut self,
        from: Server,
        args: &AppendArgs,
        rep: AppendReply,
        out: &mut Vec<Effect>,
    ) {
        if rep.term > self.term {
            // A reply may be the only way for a deposed leader to learn of the new term (§5.1).
            self.become_follower(rep.term, None, out);
        } else if self.role == Role::Leader && args.term == self.term {
            // A rejection also proves contact, unless it is from an earlier term (thesis §6.2).
            self.heard.insert(from);
        }
    }

    // ---- Helpers --------------------------------------------------------------------------------

    /// Checks whether this server has won its election.
    // region lab2a: win the election as soon as `votes` allows it, and only once (§5.2)
    pub(super) fn count_votes(&mut self, out: &mut Vec<Effect>) {
        // In a joint configuration, a quorum is a majority of both the old and the new voters (§6).
        if self.role == Role::Candidate && self.membership.is_quorum(&self.votes) {
            self.become_leader(out);
        }
    }

    /// Returns whether a log with this last entry is at least as up to date as ours (§5.4.1).
    // region lab2a: return false exactly if the election restriction forbids a vote for a candidate with this log (§5.4.1)
    pub(super) fn is_up_to_date(&self, last_index: Index, last_term: Term) -> bool {
        // Terms come first: a longer log may end in stale, uncommitted entries (§5.4.1).
        (last_term, last_index) >= (self.log.last_term(), self.log.last_index())
    }

    fn vote_args(&self, term: Term) -> VoteArgs {
        VoteArgs {
            term,
            candidate: self.me,
            last_index: self.log.last_index(),
            last_term: self.log.last_term(),
        }
    }

    pub(super) fn election_timer(&self) -> Effect {
        Effect::SetTimer(Timer::Election, self.config.election_timeout.clone())
    }
}
