//! Granting votes (E7) and refusing them (E10).

use crate::context::{Context, RecordedState, TermAndVote, VoteRequest};
use crate::needs::Need::{Events, If, InPart, Shows};
use crate::needs::{ARRIVALS, CAUSES, Detail, Occasion, VOTERS, VOTES};
use crate::rule::{Failure, Rule, RuleInfo, STATE_AFTER_EACH_INPUT, Tally, Wants, stateless};
use crate::wording::{candidate_name, describe_log_end};
use tracecheck_schema::{Action, Event, Record, RejectReason, Server, Stamp, State, Term};

/// Whether the candidate's log is at least as up to date as the voter's (§5.4.1). The terms of the
/// last entries are compared first, then the lengths.
fn has_recent_enough_log(candidate: &State, voter: &State) -> bool {
    (candidate.last_term, candidate.last_index) >= (voter.last_term, voter.last_index)
}

/// Returns the candidate's state when it requested the vote. If the trace does not show it,
/// reports the obligation as unknown.
fn state_at_request(
    cx: &Context,
    voter: Server,
    term: Term,
    candidate: Server,
    tally: &mut Tally,
) -> Option<RecordedState> {
    let Some(VoteRequest { at, state, .. }) = cx.answered_request(voter, term, candidate) else {
        tally.unknown(|| format!("the RequestVote from {candidate} for term {term} is missing"));
        return None;
    };
    let Some(state) = state else {
        tally.unknown(|| format!("{at} (VoteRequest) has no state"));
        return None;
    };
    Some(RecordedState { state, at })
}

pub(crate) const E7: RuleInfo = RuleInfo {
    id: "E7",
    lab: "2A",
    sentence: "A server votes only for a candidate whose log was at least as up to date as the \
               voter's own when the request was sent.",
    source: "Raft §5.4.1; Figure 2, RequestVote RPC, Receiver implementation 2",
    explanation: "\
A committed entry is in the logs of a majority. The voters in that majority reject candidates that do not have
the entry, so every winner has it. That is why a new leader already has all committed entries and never has to
fetch them.
Compare the terms of the last entries first, and the lengths only if the terms are equal.
Common bugs: comparing only the lengths; comparing the current term with the term of the last entry; requiring
\"more up to date\" instead of \"at least as up to date\", so that no server can win an election while all logs are
empty.",
    example: include_str!("../examples/E7.jsonl"),
    wants: Wants::Only(&[Action::VoteConfirm]),
    needs: &[Events(&[Action::VoteRequest, Action::VoteConfirm]), VOTES, CAUSES],
    make: || Box::new(UpToDate),
};

struct UpToDate;

impl Rule for UpToDate {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(voter) = cx.judged(record) else { return };
        let Event::VoteConfirm { candidate_server_id: candidate, term, .. } = record.event else {
            return;
        };
        if candidate == voter {
            return;
        }

        let (Some(state), Some(before)) = (record.state, cx.state_before_step(voter)) else {
            return tally.unknown(|| match record.state {
                None => stateless(record),
                Some(_) => format!("no record before {} shows the state of {voter}", record.at),
            });
        };

        // The first reply may have been lost, so a vote can be repeated regardless of what the logs
        // now contain.
        if before.term == term && before.voted_for == Some(candidate) {
            return;
        }

        // Another input may have changed either log before or after the vote.
        let step = cx.step(voter);
        if cx.answered_request(voter, term, candidate).is_some_and(|it| it.is_overtaken) {
            return tally.lacks(STATE_AFTER_EACH_INPUT);
        }
        let has_changed =
            (before.last_index, before.last_term) != (state.last_index, state.last_term);
        if has_changed && tally.skips(step) {
            return;
        }

        let Some(RecordedState { state: candidate_state, at: requested_at }) =
            state_at_request(cx, voter, term, candidate, tally)
        else {
            return;
        };
        if has_recent_enough_log(&candidate_state, &state) {
            return tally.met();
        }

        let message = format!(
            "{voter} voted for {candidate} in term {term}, even though {candidate}'s log was less \
             up to date: it {}, but {voter}'s log {}.",
            describe_log_end(&candidate_state),
            describe_log_end(&state)
        );
        let reason = if candidate_state.last_term == state.last_term {
            "if both logs end with the same term, the longer log is more up to date"
        } else {
            "if the logs end with different terms, the log with the later term is more up to date, \
             regardless of length"
        };
        let expected = format!("{voter} should have refused to vote for {candidate}: {reason}.");

        let failure = Failure::new(message, expected)
            .shown_by(
                requested_at,
                format!("{candidate}'s log {}", describe_log_end(&candidate_state)),
            )
            .shown_by(record.at, format!("{voter}'s log {}", describe_log_end(&state)));
        tally.fail(failure);
    }
}

pub(crate) const E10: RuleInfo = RuleInfo {
    id: "E10",
    lab: "2A",
    sentence: "A server refuses to grant its vote only for a valid reason: its term is higher, it \
               has voted for another candidate in that term, the candidate's log is less up to \
               date, it has recently heard from a live leader, or neither it nor the candidate \
               counts it as a voter.",
    source: "Raft §5.2, §5.4.1; Figure 2, RequestVote RPC; thesis §4.1 (configurations), \
             §4.2.3 (live leader)",
    explanation: "\
A server that refuses votes without a valid reason delays elections, and if enough servers do so, the cluster
never elects a leader. The kit derives the reason from the server's state, and this rule checks it.
A server may be a voter in a configuration that has not reached it yet. The candidate may need its
vote and its pre-vote, so it must not refuse either because of its own configuration.
The candidate may be at fault instead: a trace does not show whether it sent a wrong lastLogIndex or lastLogTerm.
Common bugs: refusing because votedFor is set, without checking whether it is this candidate or belongs to an
older term; requiring \"more up to date\" instead of \"at least as up to date\" when comparing logs; refusing
because of a leader that has been silent for longer than an election timeout.",
    example: include_str!("../examples/E10.jsonl"),
    wants: Wants::Only(&[Action::VoteReject, Action::PreVoteReject]),
    needs: &[
        Events(&[Action::VoteRequest, Action::VoteConfirm]),
        ARRIVALS,
        VOTES,
        VOTERS,
        CAUSES,
        InPart(&[
            Shows(Detail::Reason),
            Events(&[Action::CoordFail]),
            If(Occasion::Any(&[Action::ConfigChange]), &[Events(&[Action::PreVoteReject])]),
        ]),
    ],
    make: || Box::new(ValidRefusals),
};

struct ValidRefusals;

/// A refused vote request.
struct RefusedVote<'a> {
    cx: &'a Context,
    voter: Server,
    candidate: Server,
    term: Term,
    voter_state: State,
}

impl RefusedVote<'_> {
    /// Describes a refusal whose reason is not valid. `reason` completes the sentence.
    fn invalid_reason(&self, reason: impl std::fmt::Display) -> Failure {
        let RefusedVote { voter, candidate, term, .. } = self;
        Failure::new(
            format!(
                "{voter} refused to vote for {candidate} in term {term} without a valid reason: \
                 {reason}."
            ),
            format!(
                "{voter} should have granted its vote: none of the conditions for refusing applied."
            ),
        )
    }

    /// Returns the vote that the voter had before this step, if it was then in an earlier term.
    fn vote_in_earlier_term(&self) -> Option<Server> {
        let before = self.cx.state_before_step(self.voter)?;
        if before.term < self.term { before.voted_for } else { None }
    }

    /// Describes a refusal for which the kit found no reason.
    fn missing_reason_failure(&self) -> Failure {
        let earlier_vote = self.voter_state.voted_for.or(self.vote_in_earlier_term());
        let vote = match earlier_vote.filter(|to| *to != self.candidate) {
            Some(to) => {
                format!("its vote for {} was in an earlier term", candidate_name(self.voter, to))
            }
            None if self
                .cx
                .voted_for(self.term, self.voter)
                .any(|(to, _)| to == self.candidate) =>
            {
                format!("it had voted for {}, the same candidate", self.candidate)
            }
            None => "it had not voted in that term".to_owned(),
        };

        self.invalid_reason(format_args!(
            "{vote}, and {}'s log is at least as up to date as its own",
            self.candidate
        ))
    }

    /// Whether any of the reasons is valid for the refusal at `at`. Each check returns `None` if
    /// its reason is valid.
    fn has_any_reason(&self, at: Stamp) -> bool {
        // If the trace does not show the candidate's log, it may have been behind.
        let may_be_behind = match self.cx.answered_request(self.voter, self.term, self.candidate) {
            Some(VoteRequest {
                state: Some(state), is_overtaken: false, has_won: false, ..
            }) => !has_recent_enough_log(&state, &self.voter_state),
            _ => true,
        };
        let State { term, voted_for, .. } = self.voter_state;
        self.check_higher_term().is_none()
            || (term == self.term && voted_for.is_some_and(|to| to != self.candidate))
            || self.check_other_vote().is_none()
            || may_be_behind
            || self.check_live_leader().is_none()
            || self.check_not_voter("to vote", at).is_none()
    }

    /// Checks that the voter's term is higher than the request's.
    fn check_higher_term(&self) -> Option<Failure> {
        let own_term = self.voter_state.term;
        if own_term > self.term {
            return None;
        }
        Some(self.invalid_reason(format_args!(
            "the recorded reason is that its own term was higher, but it was in term {own_term}"
        )))
    }

    /// Checks that the voter has voted for another candidate in the request's term.
    fn check_other_vote(&self) -> Option<Failure> {
        let mut votes = self.cx.voted_for(self.term, self.voter);
        // A vote from an earlier incarnation may appear only in the restored state.
        let restored = self.cx.server(self.voter).and_then(|view| view.restored_vote);
        let restored_other_vote = matches!(
            restored,
            Some(TermAndVote { term, voted_for: Some(to) })
                if term == self.term && to != self.candidate
        );
        if restored_other_vote || votes.any(|(to, _)| to != self.candidate) {
            return None;
        }

        let own_vote = self.cx.voted_for(self.term, self.voter).next();
        let detail = match (own_vote, self.vote_in_earlier_term()) {
            (Some(_), _) => format!("it had voted for {}, the same candidate", self.candidate),
            (None, Some(to)) => {
                format!("its vote for {} was in an earlier term", candidate_name(self.voter, to))
            }
            (None, None) => "it had not voted in that term".to_owned(),
        };

        let failure = self.invalid_reason(format_args!(
            "the recorded reason is a vote for another candidate in that term, but {detail}"
        ));
        Some(failure.shown_by_all(own_vote.map(|(_, at)| (at, "its only vote in that term"))))
    }

    /// Checks that the candidate's log was less up to date than the voter's.
    fn check_log_behind(&self, request: RecordedState) -> Option<Failure> {
        let RecordedState { state: candidate_state, at: requested_at } = request;
        if !has_recent_enough_log(&candidate_state, &self.voter_state) {
            return None;
        }

        let candidate = self.candidate;
        let voter = self.voter;
        let failure = self.invalid_reason(format_args!(
            "the recorded reason is that the candidate's log is less up to date, but {candidate}'s \
             log {}, and {voter}'s log {}",
            describe_log_end(&candidate_state),
            describe_log_end(&self.voter_state)
        ));
        Some(failure.shown_by(
            requested_at,
            format!("{candidate}'s log {}", describe_log_end(&candidate_state)),
        ))
    }

    /// Checks that the voter is the leader, or has heard from its leader since its last timeout.
    fn check_live_leader(&self) -> Option<Failure> {
        let view = self.cx.server(self.voter)?;
        if view.has_live_leader(&self.voter_state) {
            return None;
        }

        let since =
            if view.timeout.is_some() { "since its election timeout" } else { "since it started" };
        let leader =
            self.voter_state.leader_id.map_or(String::new(), |leader| format!(" ({leader})"));
        let failure = self.invalid_reason(format_args!(
            "the recorded reason is a live leader{leader}, but it had not heard from a leader in \
             term {} {since}",
            self.voter_state.term
        ));
        let note = format!("no message from a leader of term {} since then", self.voter_state.term);
        Some(failure.shown_by_all(view.timeout.map(|at| (at, note))))
    }

    /// Checks that the server is a voter neither in its own configuration nor in the candidate's.
    /// `action` is what it refused to do, and `at` is the refusal.
    fn check_not_voter(&self, action: &str, at: Stamp) -> Option<Failure> {
        let RefusedVote { cx, voter, candidate, term, .. } = *self;
        if cx.members.is_voter(voter, voter) {
            return Some(
                self.invalid_reason("the recorded reason is that it is not a voter, but it is one"),
            );
        }

        // Use the candidate's configuration as of its last record that preceded the refusal.
        let seen = cx.order.seen(at, candidate.into());
        let period = cx.members.used_between(candidate, seen, seen).last()?;
        if !period.configuration.is_voter(voter) {
            return None;
        }
        Some(Failure::new(
            format!(
                "{voter} refused {action} for {candidate} in term {term}. It is not a voter in \
                 its own configuration, but it is one in {candidate}'s."
            ),
            format!(
                "{voter} should have answered without consulting its configuration, which may \
                 be out of date."
            ),
        ))
    }
}

impl Rule for ValidRefusals {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(voter) = cx.judged(record) else { return };
        let (candidate, term, reason, action) = match record.event {
            Event::VoteReject { candidate_server_id, term, reason, .. } => {
                (candidate_server_id, term, reason, "to vote")
            }
            // Thesis §9.6 does not list the reasons to refuse a pre-vote, but §4.1 excludes one.
            Event::PreVoteReject { candidate_server_id, term, reason, .. }
                if reason == Some(RejectReason::NotVoter) =>
            {
                (candidate_server_id, term, reason, "a pre-vote")
            }
            _ => return,
        };
        let Some(state) = record.state else { return tally.unknown(|| stateless(record)) };

        if tally.skips(cx.step(voter)) {
            return;
        }

        let refusal = RefusedVote { cx, voter, candidate, term, voter_state: state };
        let invalid_reason = match reason {
            // Another recorder need not say why.
            None if !cx.properties().gives_reasons && refusal.has_any_reason(record.at) => None,
            None => Some(refusal.missing_reason_failure()),
            Some(RejectReason::HigherTerm) => refusal.check_higher_term(),
            Some(RejectReason::OtherVote) => refusal.check_other_vote(),
            Some(RejectReason::LogBehind) => {
                let Some(request) = state_at_request(cx, voter, term, candidate, tally) else {
                    return;
                };
                refusal.check_log_behind(request)
            }
            Some(RejectReason::LiveLeader) => refusal.check_live_leader(),
            Some(RejectReason::NotVoter) => refusal.check_not_voter(action, record.at),
        };

        let Some(failure) = invalid_reason else { return tally.met() };
        let failure = failure.shown_by(record.at, "the refusal");
        tally.fail_unless_missing(
            cx.describe_missing_from(voter),
            "the reason for the refusal",
            failure,
        );
    }
}
