//! The core that students complete in the labs: one Raft server, with one module per topic.
//!
//! - `election`: terms, votes and leaders (lab 2A)
//! - `replication`: log replication and commitment (lab 2B)
//! - `persistence`: the order of writes and messages (lab 2C)
//! - `snapshot`: snapshots and log compaction (lab 2D)
//! - `read`: linearizable reads without log entries (lab 3A)
//! - `membership`: membership changes and leadership transfer (lab 4A)
//! - `settle`, `omitted_steps`: the kit's part of labs 4A and 4B
//! - `batching`: the kit's part of group commit on real servers
//!
//! Invariant: only the `become_*` functions change the role; the one exception is `on_timeout_now`.

// Students' files import everything from the core through `super`.
#[allow(clippy::wildcard_imports)]
use super::*;

#[path = "election.rs"]
mod election;
#[path = "membership.rs"]
mod membership;
#[path = "persistence.rs"]
mod persistence;
#[path = "read.rs"]
mod read;
#[path = "replication.rs"]
mod replication;
#[path = "snapshot.rs"]
mod snapshot;

mod batching;
mod omitted_steps;
mod own_state;
mod settle;

use membership::{Changing, Transfer};
use read::Reads;
use replication::Progress;
use snapshot::Incoming;
use std::collections::{BTreeMap, BTreeSet};

/// One Raft server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Core {
    /// This server's ID.
    me: Server,
    /// Timing and limits; constant.
    config: Config,
    /// The configuration in force: the latest one in the log, committed or not.
    membership: Membership,
    /// The configuration that applies while the log contains none.
    first: Membership,
    /// The latest term this server has seen. Initially 0; never decreases. (Figure 2: currentTerm)
    term: Term,
    /// The candidate that received this server's vote in `term`. Initially `None`; set at most once
    /// per term. (Figure 2: votedFor)
    vote: Option<Server>,
    /// The current role. Changed only by `become_*` and `on_timeout_now`.
    role: Role,
    /// The leader of `term`, if this server knows it and considers it alive. Set by AppendEntries;
    /// cleared when the election timer fires or the term increases. A leader stores its own ID.
    leader: Option<Server>,
    /// The servers that granted the current vote or pre-vote; empty unless this server is a
    /// candidate or pre-candidate.
    votes: BTreeSet<Server>,
    /// The servers that have replied to this leader since its last quorum check; empty unless this
    /// server is the leader.
    heard: BTreeSet<Server>,
    /// The replicated log.
    log: Log,
    /// The highest index known to be committed. Initially 0; never decreases; never exceeds the
    /// log's last index.
    commit: Index,
    /// The highest index delivered to the service. Initially 0; never decreases; at most `commit`.
    applied: Index,
    /// The leader's replication state for every other server; reset when it is elected.
    progress: BTreeMap<Server, Progress>,
    /// The state that is known to be durable.
    durable: Durable,
    /// The latest snapshot. It covers exactly the entries that were removed from the log.
    snap: Option<Snap>,
    /// The snapshot that is being received.
    incoming: Incoming,
    /// The number of the latest heartbeat round that confirms reads. Initially 0; never decreases.
    round: u64,
    /// The reads that are waiting for a round.
    reads: Reads,
    /// The membership change that this leader is carrying out.
    change: Option<Changing>,
    /// The leadership transfer that this leader is carrying out.
    transfer: Option<Transfer>,
    /// Proposals received during the transfer. They wait for its outcome.
    held: Vec<(u64, Vec<u8>)>,
    /// Your own fields: `OwnState` at the top of `election.rs`. The kit never touches them.
    #[allow(dead_code, reason = "for students")]
    own: own_state::Own,
}

impl Core {
    /// Creates a server on startup or restart, as a follower with the state saved on its disk.
    /// Returns the server and its first effects.
    pub fn restore(me: Server, config: Config, saved: Saved) -> (Core, Vec<Effect>) {
        let membership = Membership::of(config.voters.iter().copied());
        let mut core = Core {
            me,
            membership: membership.clone(),
            first: membership,
            term: 0,
            vote: None,
            role: Role::Follower,
            leader: None,
            votes: BTreeSet::new(),
            heard: BTreeSet::new(),
            log: Log::default(),
            commit: 0,
            applied: 0,
            progress: BTreeMap::new(),
            durable: Durable::default(),
            snap: None,
            incoming: Incoming::default(),
            round: 0,
            reads: Reads::default(),
            change: None,
            transfer: None,
            held: Vec::new(),
            own: Default::default(),
            config,
        };

        // Everything that was read from the disk is durable.
        core.durable = Durable {
            hard: saved.hard,
            last: (saved.log.last_index(), saved.log.last_term()),
            snap: saved.snap.as_ref().map_or(0, |snap| snap.index),
        };
        let mut effects =
            vec![Effect::SetTimer(Timer::Election, core.config.election_timeout.clone())];
        match core.config.durability {
            Durability::Real => core.recover(saved, &mut effects),
            Durability::Assumed => {
                core.term = saved.hard.term;
                core.vote = saved.hard.vote;
                core.log = saved.log;
            }
        }

        // The snapshot or the log may contain a later configuration than the initial one.
        core.read_snapshot_members();
        if core.config.members && core.is_outdated() {
            core.adopt_members();
        }

        core.filter_effects(&mut effects);
        (core, effects)
    }

    /// Handles one input and appends its effects to `out`, in order.
    pub fn step(&mut self, input: Input, out: &mut Vec<Effect>) {
        let before = self.hard();
        let was_leader = self.role == Role::Leader;
        let base = self.log.base().0;

        // The handlers must see only this step's effects.
        let mut effects = if out.is_empty() { std::mem::take(out) } else { Vec::new() };
        self.with_electorate(|core| core.handle(input, &mut effects));

        // React to what the handler has changed: the snapshot, the role and the configuration.
        if self.log.base().0 != base {
            self.read_snapshot_members();
        }
        if !was_leader && self.role == Role::Leader && self.config.replicate {
            self.begin_leading(&mut effects);
        }
        self.settle_members(&mut effects);
        if !self.reads.is_empty() {
            self.confirm_reads(&mut effects);
        }

        // All changes to the term, the vote and the log are written in one place.
        let changes = self.log.take_changes();
        match self.config.durability {
            Durability::Real => self.persist(before, changes, &mut effects),
            Durability::Assumed => self.assume(before, changes, &mut effects),
        }

        self.filter_effects(&mut effects);
        if out.is_empty() {
            *out = effects;
        } else {
            out.append(&mut effects);
        }
    }

    /// Passes an input to the function that handles it.
    fn handle(&mut self, input: Input, out: &mut Vec<Effect>) {
        match input {
            Input::Request { from, call, req } => {
                let rep = self.answer(from, req, out);
                out.push(Effect::Reply { call, rep });
            }
            Input::Reply { from, req, rep: Some(rep), late } => {
                self.learn(from, req, rep, late, out)
            }
            // The call failed, but the server may still have received the request.
            Input::Reply { from, req: Req::Append(args), rep: None, .. } => {
                if self.leads(args.term) && !args.is_bare() {
                    self.on_entries_failed(from);
                }
            }
            Input::Reply { from, req: Req::Install(args), rep: None, .. } => {
                if self.leads(args.term) {
                    self.on_entries_failed(from);
                }
            }
            Input::Reply { rep: None, .. } => {}
            Input::Timer(Timer::Election) => self.on_election_timeout(out),
            Input::Timer(Timer::Heartbeat) => {
                self.on_heartbeat_timeout(out);
                if self.leads(self.term) {
                    self.replicate_all(out);
                }
            }
            Input::Timer(Timer::Quorum) => {
                self.on_quorum_timeout(out);
                if self.leads(self.term) {
                    // A restarted server lacks the commit index, and heartbeats do not carry it.
                    for progress in self.progress.values_mut() {
                        progress.told = 0;
                    }
                    self.replicate_all(out);
                }
            }
            Input::Timer(Timer::CatchUp) => self.on_catch_up_timeout(out),
            Input::Timer(Timer::Transfer) => self.on_transfer_timeout(out),
            Input::Propose { id, command } if self.transfer.is_some() => {
                self.held.push((id, command))
            }
            Input::Propose { id, command } => self.on_propose(id, command, out),
            Input::Read { id } => {
                self.on_read(id, out);
                if self.leads(self.term) {
                    // Lost entries are sent again when the heartbeat timer fires. The read has just
                    // reset that timer, so send them now.
                    self.replicate_all(out);
                }
            }
            Input::Snapshot { index, data } => {
                let members = self.log.members_at(index).map(|(_, members)| members);
                let data =
                    reserved::with_members(members.filter(|members| **members != self.first), data);
                self.on_snapshot(index, data, out);
            }
            Input::Change { id, .. } | Input::Transfer { id, .. } if !self.config.members => {
                out.push(Effect::Settled { id, result: Err(ChangeError::Fixed) });
            }
            Input::Change { id, members } if members.voters().is_empty() => {
                out.push(Effect::Settled { id, result: Err(ChangeError::NoVote) });
            }
            Input::Change { id, members } => match self.config.unsafe_mode {
                Some(UnsafeMode::NoJoint | UnsafeMode::NoNoopBarrier) => {
                    self.change_at_once(id, &members.joined(), out);
                }
                Some(UnsafeMode::EarlyVote) | None => self.on_change(id, members.joined(), out),
            },
            Input::Transfer { id, to } => self.on_transfer(id, to, out),
            Input::Joined { server } => {
                if self.leads(self.term) {
                    // Messages sent to the server before its restart are lost.
                    self.on_entries_failed(server);
                    self.replicate(server, out);
                }
            }
            Input::Written(durable) => self.on_written(durable, out),
        }
    }

    /// Handles a request, and returns the reply.
    fn answer(&mut self, _from: Server, req: Req, out: &mut Vec<Effect>) -> Rep {
        match req {
            Req::PreVote(args) => Rep::PreVote(self.on_pre_vote(args)),
            Req::Vote(args) => Rep::Vote(self.on_vote(args, out)),
            Req::Append(args) => {
                let rep = self.on_append(&args, out);
                let has_log_part = rep.success && self.config.replicate && !args.is_bare();
                Rep::Append(if has_log_part {
                    self.on_entries(args.above(self.log.base()), out)
                } else {
                    rep
                })
            }
            Req::Install(args) => Rep::Install(self.on_install(args, out)),
            Req::TimeoutNow(args) => {
                if self.config.members {
                    self.on_timeout_now(args, out);
                }
                Rep::TimeoutNow(TimeoutReply { term: self.term })
            }
            Req::VoteNow(args) if self.config.members => Rep::Vote(self.on_vote_now(args, out)),
            Req::VoteNow(args) => Rep::Vote(self.on_vote(args, out)),
        }
    }

    /// Handles the reply to a request of this server.
    fn learn(&mut self, from: Server, req: Req, rep: Rep, late: bool, out: &mut Vec<Effect>) {
        match (req, rep) {
            (Req::PreVote(args), Rep::PreVote(rep)) => self.on_pre_vote_reply(from, args, rep, out),
            (Req::Vote(args) | Req::VoteNow(args), Rep::Vote(rep)) => {
                self.on_vote_reply(from, args, rep, out)
            }
            (Req::Append(args), Rep::Append(rep)) => {
                self.on_append_reply(from, &args, rep, out);
                if !self.reads.is_empty() {
                    self.on_round_reply(from, &args, rep);
                }
                if self.leads(args.term) && !args.is_bare() {
                    self.on_entries_reply(from, &args, rep, late, out);
                }
            }
            (Req::Install(args), Rep::Install(rep)) => {
                self.on_install_reply(from, &args, rep, late, out)
            }
            (Req::TimeoutNow(_), Rep::TimeoutNow(rep)) if rep.term > self.term => {
                self.become_follower(rep.term, None, out);
            }
            // Other replies to TimeoutNow need no action, and `sanity` rejects mismatched ones.
            _ => {}
        }
    }

    /// Answers the reads that can be answered now, or all of them with an error if this server is
    /// not the leader.
    fn confirm_reads(&mut self, out: &mut Vec<Effect>) {
        match self.role {
            Role::Leader => self.settle_reads(out),
            _ => self.drop_reads(out),
        }
    }

    /// Returns whether this server is the leader of `term` and replicates a log.
    fn leads(&self, term: Term) -> bool {
        self.role == Role::Leader && self.term == term && self.config.replicate
    }

    /// Handles a completed sync: the state up to `durable` is on disk. Only now do a candidate's
    /// own vote and a leader's own entries count.
    fn on_written(&mut self, durable: Durable, out: &mut Vec<Effect>) {
        self.durable = durable;
        let was_leader = self.leads(self.term);
        if self.role == Role::Candidate && durable.hard == self.hard() && self.vote == Some(self.me)
        {
            self.votes.insert(self.me);
            self.count_votes(out);
        }
        // Commit only if this server was already the leader. One that has just been elected still
        // has the `progress` from the last time it led.
        if was_leader {
            self.advance_commit(out);
        }
    }

    /// Treats this step's changes as durable; used where durability is assumed (labs 2A and 2B).
    fn assume(&mut self, before: Hard, changes: Vec<Change>, out: &mut Vec<Effect>) {
        if self.hard() == before && changes.is_empty() {
            return;
        }

        // Report the log's changes to the trace, ahead of all other kinds of effect.
        let reported = out.iter().take_while(|effect| matches!(effect, Effect::Changed(_))).count();
        out.splice(reported..reported, changes.into_iter().map(Effect::Changed));

        // React as if a sync had completed, which may win an election or commit entries.
        let last = (self.log.last_index(), self.log.last_term());
        let was_leader = self.role == Role::Leader;
        let durable = Durable { hard: self.hard(), last, snap: 0 };
        self.with_electorate(|core| core.on_written(durable, out));
        if !was_leader && self.role == Role::Leader && self.config.replicate {
            self.begin_leading(out);
        }
        self.settle_members(out);

        // That may have appended entries, which are durable at once too.
        let changes = self.log.take_changes();
        self.assume(self.hard(), changes, out);
    }

    /// Returns the last index of this server's own log that counts towards a quorum.
    fn own_index(&self) -> Index {
        match self.config.durability {
            Durability::Real => self.durable_index(),
            Durability::Assumed => self.log.last_index(),
        }
    }

    /// Returns the log.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Returns the term and vote.
    pub fn hard(&self) -> Hard {
        Hard { term: self.term, vote: self.vote }
    }

    /// Returns the server's current state.
    pub fn state(&self) -> State {
        State {
            term: self.term,
            role: self.role,
            voted_for: self.vote,
            leader_id: self.leader,
            commit_index: self.commit,
            last_index: self.log.last_index(),
            last_term: self.log.last_term(),
        }
    }

    /// Returns the configuration in force.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }
}
