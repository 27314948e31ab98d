//! The events about candidacies and leadership, which follow from the state before and after a step.

use super::Deriver;
use crate::steps::format::MessageType;
use crate::steps::run::Run;
use rustc_hash::FxHashMap;
use std::collections::BTreeSet;
use tracecheck_schema::{Event, Role, Server, Term};

/// A server's attempts to become the leader.
#[derive(Default)]
pub(super) struct Campaign {
    /// The terms of its candidacies.
    pub(super) terms: BTreeSet<Term>,
    /// The term of the candidacy that has no outcome yet.
    open: Option<Term>,
    /// The term of the current round of pre-votes, and the servers that it has asked.
    pre_votes: Option<(Term, Vec<Server>)>,
}

/// The terms in which each incarnation has requested votes, and in which it has acted as the leader.
#[derive(Default)]
pub(super) struct SentTerms {
    campaigns: FxHashMap<(Server, u32), BTreeSet<Term>>,
    leaderships: FxHashMap<(Server, u32), BTreeSet<Term>>,
}

impl SentTerms {
    pub(super) fn new(run: &Run) -> SentTerms {
        let mut sent = SentTerms::default();
        for (_, step) in &run.steps {
            for message in step.sent() {
                let terms = match message.r#type {
                    MessageType::RequestVote => &mut sent.campaigns,
                    MessageType::AppendEntries | MessageType::InstallSnapshot => {
                        &mut sent.leaderships
                    }
                    _ => continue,
                };
                let incarnation = (run.server(&step.server), step.incarnation);
                terms.entry(incarnation).or_default().insert(message.term);
            }
        }
        sent
    }
}

impl Deriver<'_> {
    /// Records the roles that a step with several inputs has both entered and left. Only the
    /// server's requests show them, and those may leave in a later step.
    pub(super) fn pass_through_roles(&mut self) {
        let Deriver { server: server_id, before, after, .. } = *self;
        if !self.step.has_several_inputs() || after.term < before.term {
            return;
        }
        let SentTerms { campaigns, leaderships } = &self.shared.sent_terms;
        let in_step = |terms: &FxHashMap<(Server, u32), BTreeSet<Term>>| -> BTreeSet<Term> {
            let own = terms.get(&(server_id, self.step.incarnation));
            own.into_iter().flat_map(|own| own.range(before.term..=after.term)).copied().collect()
        };
        let (campaigns, leaderships) = (in_step(campaigns), in_step(leaderships));

        for &term in campaigns.union(&leaderships) {
            if before.term < term && term < after.term && self.own.campaign.terms.insert(term) {
                if let Some(term) = self.own.campaign.open.replace(term) {
                    self.record(Event::ProposalRejected { server_id, term });
                }
                self.record(Event::Proposal { server_id, term });
                self.record(Event::VoteConfirm { server_id, candidate_server_id: server_id, term });
                self.record(Event::VoteRequest { server_id, term });
            }

            let has_ended = after.role == Role::Follower || after.term > term;
            if leaderships.contains(&term)
                && has_ended
                && self.own.campaign.open.take_if(|open| *open == term).is_some()
            {
                self.record(Event::ProposalAccepted { server_id, term });
                self.record(Event::CoordElected { server_id, term });
                self.record(Event::CoordStepDown { server_id, term });
            }
        }
    }

    /// Records the end of a candidacy or a leadership.
    pub(super) fn end_role(&mut self) {
        let Deriver { server: server_id, before, after, .. } = *self;
        let campaigns = matches!(after.role, Role::Candidate | Role::Leader);
        if let Some(term) = self.own.campaign.open.take_if(|term| *term != after.term || !campaigns)
        {
            self.record(Event::ProposalRejected { server_id, term });
        }
        if before.role == Role::Leader && (after.role != Role::Leader || after.term != before.term)
        {
            self.record(Event::CoordStepDown { server_id, term: before.term });
        }
    }

    /// Records a round of pre-votes, a new candidacy, and the server's vote for itself. A Raft may
    /// change its role, its term and its vote in separate steps.
    pub(super) fn campaign(&mut self) {
        let Deriver { server: server_id, before, after, .. } = *self;
        let term = after.term;
        self.request_pre_votes();

        let has_new_term = term > before.term;
        let votes_for_itself = after.voted_for == Some(server_id)
            && (has_new_term || before.voted_for != after.voted_for);
        let campaigns = has_new_term && matches!(after.role, Role::Candidate | Role::Leader);
        let is_new = (campaigns || votes_for_itself) && self.own.campaign.terms.insert(term);
        if is_new {
            self.own.campaign.open = Some(term);
            self.record(Event::Proposal { server_id, term });
        }
        if votes_for_itself {
            self.record(Event::VoteConfirm { server_id, candidate_server_id: server_id, term });
        }

        // The requests describe the log of this step, even if other threads send them later.
        // The only voter wins at once, but may still ask the learners.
        let requests = self.shared.sent_terms.campaigns.get(&(server_id, self.step.incarnation));
        let sends_requests = requests.is_some_and(|terms| terms.contains(&term));
        if is_new && (after.role != Role::Leader || sends_requests) {
            self.record(Event::VoteRequest { server_id, term });
        }
    }

    /// Records the start of a round of pre-votes. It is a new one after a timeout, or if a server is
    /// asked again.
    fn request_pre_votes(&mut self) {
        if self.step.timeout {
            self.own.campaign.pre_votes = None;
        }
        for message in self.step.sent().iter().filter(|it| it.r#type == MessageType::PreVote) {
            let Some(to) = message.to.as_ref().map(|name| self.run.server(name)) else { continue };
            match &mut self.own.campaign.pre_votes {
                Some((term, asked)) if *term == message.term && !asked.contains(&to) => {
                    asked.push(to)
                }
                round => {
                    *round = Some((message.term, vec![to]));
                    self.record(Event::PreVoteRequest {
                        server_id: self.server,
                        term: message.term,
                    });
                }
            }
        }
    }

    /// Records that the server has become the leader.
    pub(super) fn win(&mut self) {
        let Deriver { server: server_id, before, after, .. } = *self;
        let term = after.term;
        if after.role != Role::Leader || (before.role == Role::Leader && before.term == term) {
            return;
        }
        if self.own.campaign.open.take().is_some() {
            self.record(Event::ProposalAccepted { server_id, term });
        }
        self.record(Event::CoordElected { server_id, term });
    }
}
