//! Records the replies to each server's latest attempt to be elected, and who believes that it
//! leads, to explain why a cluster has no leader.

use labrpc::schema::{Event, Kind, Record, RejectReason, Role, Stamp};
use raftlab_types::sorted::SortedMap;
use raftlab_types::{Server, Term};
use scenario::{Expectation, list};
use tracecheck_judge::Witness;

/// The latest attempt of each server that has received a reply.
#[derive(Default)]
pub struct Ballots {
    by_candidate: SortedMap<Server, Ballot>,
    /// The running servers that believe that they lead, and their terms.
    leaders: SortedMap<Server, Term>,
}

#[derive(Default)]
struct Ballot {
    is_pre_vote: bool,
    term: Term,
    granted: Vec<Server>,
    refused: Vec<(Server, Option<RejectReason>, Stamp)>,
    /// When the last reply was sent, in virtual nanoseconds.
    replied_ns: u64,
}

impl Ballots {
    pub fn observe(&mut self, record: &Record) {
        if let Event::Crash { server_id } = &record.event {
            self.leaders.remove(server_id);
        }
        let Some(server) = record.server() else { return };
        match (&record.event, record.state) {
            (Event::CoordElected { term, .. }, _) => {
                self.leaders.insert(server, *term);
                // An election that was won does not explain why there is no leader.
                self.by_candidate.remove(&server);
            }
            (_, Some(state)) if state.role != Role::Leader => drop(self.leaders.remove(&server)),
            _ => {}
        }

        let (candidate, is_pre_vote, term, refusal) = match record.event {
            Event::PreVoteConfirm { candidate_server_id, term, .. } => {
                (candidate_server_id, true, term, None)
            }
            Event::VoteConfirm { candidate_server_id, term, .. } => {
                (candidate_server_id, false, term, None)
            }
            Event::PreVoteReject { candidate_server_id, term, reason, .. } => {
                (candidate_server_id, true, term, Some(reason))
            }
            Event::VoteReject { candidate_server_id, term, reason, .. } => {
                (candidate_server_id, false, term, Some(reason))
            }
            Event::Send { kind: Kind::PreVoteRequest | Kind::VoteRequest, .. } => {
                self.by_candidate.remove(&server);
                return;
            }
            _ => return,
        };
        if candidate == server {
            return;
        }
        let ballot = self.by_candidate.get_or_default(candidate);
        (ballot.is_pre_vote, ballot.term, ballot.replied_ns) = (is_pre_vote, term, record.t_ns);
        match refusal {
            None => ballot.granted.push(server),
            Some(reason) => ballot.refused.push((server, reason, record.at)),
        }
    }

    /// Adds to a failure who believes that it leads. If none of `candidates` does, also adds the
    /// replies to their most successful recent attempt, with each refusal as a witness.
    pub fn explain(&self, candidates: &[Server], mut failure: Expectation) -> Expectation {
        let has_leader = candidates.iter().any(|server| self.leaders.contains_key(server));
        let attempts = self.by_candidate.iter().filter(|(server, _)| candidates.contains(server));
        let best = attempts
            .max_by_key(|(_, ballot)| (ballot.term, ballot.granted.len(), ballot.replied_ns));
        if let Some((candidate, ballot)) = best.filter(|_| !has_leader) {
            failure.sentence += &format!(" {}", ballot.describe(*candidate));
            let refusals = ballot.refused.iter().map(|(.., at)| *at);
            failure.witnesses.extend(refusals.map(|at| Witness { at, note: "refused".to_owned() }));
        }
        for (leader, term) in self.leaders.iter() {
            failure.sentence += &format!(" {leader} believes that it leads term {term}.");
        }
        failure
    }
}

impl Ballot {
    fn describe(&self, candidate: Server) -> String {
        let granted =
            (!self.granted.is_empty()).then(|| format!("{} granted it", list(&self.granted)));
        let refused = self.refused.chunk_by(|previous, next| previous.1 == next.1).map(|group| {
            let reason = match group[0].1 {
                Some(RejectReason::HigherTerm) => "because of a higher term",
                Some(RejectReason::OtherVote) => "because of a vote for another server",
                Some(RejectReason::LogBehind) => "because of a more up-to-date log",
                Some(RejectReason::LiveLeader) => "because the leader was still alive",
                Some(RejectReason::NotVoter) => {
                    "although a non-voter must also vote when it is asked"
                }
                None => "although no leader was known and the log was up to date",
            };
            format!(
                "{} refused {reason}",
                list(&Vec::from_iter(group.iter().map(|(voter, ..)| *voter)))
            )
        });
        let replies: Vec<String> = granted.into_iter().chain(refused).collect();
        let kind = if self.is_pre_vote { "pre-vote" } else { "vote" };
        format!(
            "When {candidate} last asked for a {kind} in term {}, {}.",
            self.term,
            replies.join(", and ")
        )
    }
}
