//! Derives trace events from the steps of a core. No other code in this crate determines the
//! content of a trace.
//!
//! A step's events are derived from its input, its effects, and the state before and after it. The
//! core itself records nothing, so a student can neither omit nor forge an event. The driver
//! records a message as `Send` when it is sent, which may be several steps later.
//!
//! This module never clones or compares a log.
//!
//! Decision: `Recv` contains the state after the step and the timers that it set, so the rules E8
//! and E9 need only that record. Rejected: an event for every timer that is set, because every
//! heartbeat would add one.

mod effects;
mod entries;
mod messages;
mod requests;

use crate::core::{
    Effect, Index, Input, Log, Membership, Rep, Req, Role, Saved, Server, State, Term, Timer,
    VoteArgs, Write,
};
use effects::{
    append_entry, change_event, delivery_event, snapshot_taken, unanswered, write_event,
};
use entries::{MemberLists, configurations, restored_events};
use labrpc::Recorder;
use labrpc::schema::{Event, RejectReason, Stamp};
use requests::OpenRequests;
use std::collections::BTreeSet;

pub use effects::synced;
pub use entries::operation;
pub use messages::{reply_details, request_details, sent};
pub(crate) use messages::{reply_sent, request_sent};

#[doc(hidden)]
#[allow(deprecated, reason = "former names")]
pub use crate::deprecated::asks;

/// Derives the trace events of one server.
#[derive(Clone, Debug)]
pub struct Observer {
    me: Server,
    joined: bool,
    /// The servers that have replied to this leader since its last quorum check.
    responsive_servers: BTreeSet<Server>,
    /// The servers that this leader reported as failed and that have not replied since.
    failed_servers: BTreeSet<Server>,
    /// The configuration that was last recorded in the trace; `None` before the first step.
    members: Option<Membership>,
    requests: OpenRequests,
}

/// One step of a core, as observed from outside.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    /// The input.
    pub input: &'a Input,
    /// If the input is a message, the stamp of its `Send` record.
    pub cause: Option<Stamp>,
    /// The state before the step.
    pub before: State,
    /// The effects, in order.
    pub effects: &'a [Effect],
    /// The state after the step.
    pub after: State,
    /// The configuration in force after the step.
    pub membership: &'a Membership,
    /// The log after the step. Only newly committed entries are read from it.
    pub log: &'a Log,
}

/// Converts the state to its representation in traces, so fields can be added to the core's state
/// without changing the trace format.
impl From<State> for labrpc::schema::State {
    fn from(state: State) -> Self {
        let State { term, role, voted_for, leader_id, commit_index, last_index, last_term } = state;
        labrpc::schema::State {
            term,
            role,
            voted_for,
            leader_id,
            commit_index,
            last_index,
            last_term,
        }
    }
}

impl Observer {
    /// Creates an observer for a server that has just started.
    pub fn new(me: Server) -> Self {
        Observer {
            me,
            joined: false,
            responsive_servers: BTreeSet::new(),
            failed_servers: BTreeSet::new(),
            members: None,
            requests: OpenRequests::default(),
        }
    }

    /// Sets the server's initial configuration.
    pub fn with_members(self, members: &Membership) -> Self {
        Observer { members: Some(members.clone()), ..self }
    }

    /// Returns whether the server has caught up with the cluster since it started.
    pub fn has_joined(&self) -> bool {
        self.joined
    }

    /// Records the server's startup: the state it loaded from disk and the snapshot it restored.
    pub fn started(&self, state: State, saved: &Saved, effects: &[Effect], recorder: &Recorder) {
        let server_id = self.me;
        let mut events = vec![Event::ServerStart { server_id }];
        if *saved != Saved::default() {
            events.extend(restored_events(saved));
        }
        events.extend(effects.iter().filter_map(delivery_event));
        events.push(Event::ServerJoining { server_id });

        for event in events {
            recorder.record(event, Some(state.into()), None);
        }
    }

    /// Records all events for one step.
    pub fn observe(&mut self, step: Step<'_>, recorder: &Recorder) {
        let last_record = recorder.last();
        let mut record = |event| {
            recorder.record(event, Some(step.after.into()), None);
        };

        // Record a missing reply first, because the judge may stop the run at the next record.
        if let Some(event) = unanswered(&step) {
            recorder.record(event, None, None);
        }
        self.record_input(&step, recorder);

        // Record what the server has decided and written.
        self.record_candidacy(&step, &mut record);
        if let Some(event) = snapshot_taken(&step) {
            record(event);
        }
        for effect in step.effects {
            if let Effect::Write(Write::Log(change)) | Effect::Changed(change) = effect {
                for event in configurations(&change.entries, change.from) {
                    record(event);
                }
            }
            self.record_effect(&step, effect, &mut record);
        }

        // Record how its configuration, its role and its commit index have changed.
        self.record_reconfiguration(&step, &mut record);
        self.record_election(&step, &mut record);
        self.record_commits(&step, &mut record);

        // Record what it passes on to its service and to its followers.
        for event in step.effects.iter().filter_map(delivery_event) {
            record(event);
        }
        self.requests.observe(&step, last_record, recorder);
        for effect in step.effects {
            if let Effect::Send { to, req: Req::Append(args), .. } = effect {
                record(append_entry(*to, args));
            }
        }

        self.record_join(&step, &mut record);
        self.record_failures(&step, &mut record);
        self.record_timer(&step, last_record, recorder);
    }

    /// Processes a step that is not recorded. `leader_commit` is the term and commit index if the
    /// input was an AppendEntries message.
    pub(crate) fn skip_step(&mut self, leader_commit: Option<(Term, Index)>, after: &State) {
        self.joined |= match leader_commit {
            Some((term, commit)) => term == after.term && after.commit_index >= commit,
            None => after.role == Role::Leader,
        };
    }

    /// Records a timer that changed the state, unless another event in the step already shows the
    /// change. Every state change needs a record.
    fn record_timer(&self, step: &Step<'_>, last_record: Option<Stamp>, recorder: &Recorder) {
        if let Input::Timer(timer) = step.input
            && step.before != step.after
            && recorder.last() == last_record
        {
            recorder.record(Event::TimerFired { timer: *timer }, Some(step.after.into()), None);
        }
    }

    /// Records a message that has arrived, or an election timeout.
    fn record_input(&self, step: &Step<'_>, recorder: &Recorder) {
        let (from, kind, term, says) = match step.input {
            Input::Request { from, req, .. } => {
                (*from, req.kind(), req.term(), request_details(req))
            }
            Input::Reply { from, req, rep: Some(rep), .. } => {
                (*from, rep.kind(), rep.term(), reply_details(req, rep))
            }
            // A leader may ignore this timer, or use it to step down.
            Input::Timer(Timer::Election)
                if step.before.role != Role::Leader
                    || matches!(step.after.role, Role::PreCandidate | Role::Candidate) =>
            {
                let event = Event::CoordFail { server_id: self.me };
                recorder.record(event, Some(step.after.into()), None);
                return;
            }
            _ => return,
        };

        let mut armed = Vec::new();
        for effect in step.effects {
            if let Effect::SetTimer(timer, _) = effect {
                armed.push(*timer);
            }
        }
        let event = Event::Recv { kind, from, term, armed, says };
        recorder.record(event, Some(step.after.into()), step.cause);
    }

    /// Records the end of a candidacy or leadership, and the start of a new candidacy.
    fn record_candidacy(&self, step: &Step<'_>, record: &mut impl FnMut(Event)) {
        let Step { before, after, effects, .. } = step;
        let server_id = self.me;
        let sends = |is_match: fn(&Req) -> bool| {
            effects.iter().any(|effect| matches!(effect, Effect::Send { req, .. } if is_match(req)))
        };
        let has_new_role_or_term = after.term > before.term || after.role != before.role;
        let has_won = after.role == Role::Leader && after.term == before.term;

        if before.role == Role::Candidate && has_new_role_or_term && !has_won {
            record(Event::ProposalRejected { server_id, term: before.term });
        }
        if before.role == Role::Leader && has_new_role_or_term {
            record(Event::CoordStepDown { server_id, term: before.term });
        }

        if sends(|req| matches!(req, Req::PreVote(_))) {
            record(Event::PreVoteRequest { server_id, term: after.term.saturating_add(1) });
        }

        if after.term > before.term && matches!(after.role, Role::Candidate | Role::Leader) {
            let term = after.term;
            record(Event::Proposal { server_id, term });
            if after.voted_for == Some(server_id) {
                record(Event::VoteConfirm { server_id, candidate_server_id: server_id, term });
            }
        }

        if sends(|req| matches!(req, Req::Vote(_) | Req::VoteNow(_))) {
            record(Event::VoteRequest { server_id, term: after.term });
        }
    }

    fn record_effect(&self, step: &Step<'_>, effect: &Effect, record: &mut impl FnMut(Event)) {
        match effect {
            Effect::Write(write) => record(write_event(&step.after, write)),
            Effect::Changed(change) => record(change_event(&step.after, change)),
            Effect::Reply { call: answered, rep } => {
                // An InstallSnapshot is visible in its writes and deliveries, and a TimeoutNow in
                // the election that follows.
                if let Input::Request { from, call, req } = step.input
                    && call == answered
                    && !matches!(req, Req::Install(_) | Req::TimeoutNow(_))
                {
                    record(self.reply_event(step, *from, req, rep));
                }
            }
            // `Send` is recorded when a message is sent, `Recv` lists the timers, and answers are
            // visible in the log.
            Effect::Send { .. }
            | Effect::SetTimer(..)
            | Effect::StopTimer(_)
            | Effect::Answer { .. } => {}
            // Recorded last, after the commits.
            Effect::Apply { .. }
            | Effect::Restore(_)
            | Effect::ReadAt { .. }
            | Effect::Settled { .. } => {}
        }
    }

    fn reply_event(&self, step: &Step<'_>, from: Server, req: &Req, rep: &Rep) -> Event {
        let server_id = self.me;
        match (req, rep) {
            (Req::PreVote(args), Rep::PreVote(rep)) => {
                let (candidate_server_id, term) = (args.candidate, args.term);
                if rep.granted {
                    Event::PreVoteConfirm { server_id, candidate_server_id, term }
                } else {
                    let reason = self.reject_reason(step, args);
                    Event::PreVoteReject { server_id, candidate_server_id, term, reason }
                }
            }
            (Req::Vote(args) | Req::VoteNow(args), Rep::Vote(rep)) => {
                let (candidate_server_id, term) = (args.candidate, args.term);
                if rep.granted {
                    Event::VoteConfirm { server_id, candidate_server_id, term }
                } else {
                    let reason = self.reject_reason(step, args);
                    Event::VoteReject { server_id, candidate_server_id, term, reason }
                }
            }
            (Req::Append(args), Rep::Append(rep)) => {
                let to = from;
                let term = args.term;
                if rep.success {
                    let match_index = args.prev_index.saturating_add(args.entries.len() as Index);
                    Event::AppendConfirm { to, term, match_index }
                } else {
                    Event::AppendReject { to, term }
                }
            }
            (req, rep) => unreachable!("the core answered {req:?} with {rep:?}"),
        }
    }

    /// Infers from the state why this server rejected a vote request. Returns `None` if there was
    /// no reason to reject it. Rule E10 checks the reason.
    fn reject_reason(&self, step: &Step<'_>, args: &VoteArgs) -> Option<RejectReason> {
        let Step { before, after, membership, .. } = step;
        let is_behind = (args.last_term, args.last_index) < (before.last_term, before.last_index);
        let pre_vote = matches!(step.input, Input::Request { req: Req::PreVote(_), .. });
        let voted_for_other =
            before.term == args.term && before.voted_for.is_some_and(|vote| vote != args.candidate);

        if before.term > args.term || (pre_vote && before.term == args.term) {
            Some(RejectReason::HigherTerm)
        } else if voted_for_other && !pre_vote {
            Some(RejectReason::OtherVote)
        } else if is_behind && args.term <= after.term {
            Some(RejectReason::LogBehind)
        } else if before.leader_id.is_some() && after.term == before.term {
            // The server ignored the request because its leader is alive. If it had adopted the
            // term, it would have no leader.
            Some(RejectReason::LiveLeader)
        } else if is_behind {
            Some(RejectReason::LogBehind)
        } else if !membership.is_voter(self.me) {
            Some(RejectReason::NotVoter)
        } else {
            None
        }
    }

    /// Records a change to the configuration in force.
    fn record_reconfiguration(&mut self, step: &Step<'_>, record: &mut impl FnMut(Event)) {
        if self.members.as_ref() == Some(step.membership) {
            return;
        }
        if self.members.is_some() {
            let MemberLists { voters, voters_outgoing, learners } = step.membership.into();
            record(Event::ConfigChange { voters, voters_outgoing, learners });
        }
        self.members = Some(step.membership.clone());
    }

    fn record_election(&self, step: &Step<'_>, record: &mut impl FnMut(Event)) {
        let Step { before, after, .. } = step;
        if after.role == Role::Leader && (before.role != Role::Leader || after.term > before.term) {
            let server_id = self.me;
            let term = after.term;
            record(Event::ProposalAccepted { server_id, term });
            record(Event::CoordElected { server_id, term });
        }
    }

    /// Records an event for each index that this step committed, in order, except those that a
    /// snapshot covers.
    fn record_commits(&self, step: &Step<'_>, record: &mut impl FnMut(Event)) {
        // A faulty core may report any commit index, so clamp it to the end of the log.
        let last = step.after.commit_index.min(step.log.last_index());
        // A leader that has been removed commits its own removal and steps down in the same step.
        let Step { before, after, .. } = step;
        let was_leader = after.role == Role::Leader
            || (before.role == Role::Leader && before.term == after.term);

        // Start after the snapshot, which may have moved the commit index by billions of entries.
        let first = step.before.commit_index.max(step.log.base().0).saturating_add(1);
        for index in first..=last {
            let Some(entry) = step.log.entry(index) else { continue };
            let term = step.after.term;
            let entry_term = entry.term;
            let operation = operation(entry);
            record(if was_leader {
                Event::CoordCommit { term, index, entry_term, operation }
            } else {
                Event::ServerCommit { term, index, entry_term, operation }
            });
        }
    }

    /// Records a failure for each server that did not reply to this leader between two quorum
    /// checks. The leader keeps sending to them.
    fn record_failures(&mut self, step: &Step<'_>, record: &mut impl FnMut(Event)) {
        if step.after.role != Role::Leader {
            self.responsive_servers.clear();
            self.failed_servers.clear();
            return;
        }

        match step.input {
            Input::Reply { from, rep: Some(_), .. } => {
                self.responsive_servers.insert(*from);
                self.failed_servers.remove(from);
            }
            Input::Timer(Timer::Quorum) => {
                let responders = std::mem::take(&mut self.responsive_servers);
                for server_id in step.membership.others(self.me) {
                    if !responders.contains(&server_id) && !self.failed_servers.contains(&server_id)
                    {
                        self.failed_servers.insert(server_id);
                        record(Event::ServerFail { server_id });
                    }
                }
            }
            _ => {}
        }
    }

    /// Records that the server has caught up, once it reaches the commit index that a leader
    /// reported or becomes the leader.
    fn record_join(&mut self, step: &Step<'_>, record: &mut impl FnMut(Event)) {
        let has_caught_up = match step.input {
            Input::Request { req: Req::Append(args), .. } => {
                args.term == step.after.term && step.after.commit_index >= args.commit
            }
            _ => step.after.role == Role::Leader,
        };

        if has_caught_up && !self.joined {
            self.joined = true;
            record(Event::ServerJoined { server_id: self.me });
        }
    }
}
