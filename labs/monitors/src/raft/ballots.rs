//! Records the replies to each server's latest attempt to be elected, to explain why a cluster has
//! no leader.

use labrpc::schema::{Event, Kind, Record, RejectReason};
use raftlab_types::sorted::SortedMap;
use raftlab_types::{Server, Term};
use scenario::list;

/// The latest attempt of each server that has received a reply.
#[derive(Default)]
pub struct Ballots {
    by_candidate: SortedMap<Server, Ballot>,
}

#[derive(Default)]
struct Ballot {
    is_pre_vote: bool,
    term: Term,
    granted: Vec<Server>,
    refused: Vec<(Server, Option<RejectReason>)>,
    /// When the last reply was sent, in virtual nanoseconds.
    replied_ns: u64,
}

impl Ballots {
    pub fn observe(&mut self, server: Server, record: &Record) {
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
            Some(reason) => ballot.refused.push((server, reason)),
        }
    }

    /// Describes the latest attempt by one of these servers, as a sentence.
    pub fn describe_latest(&self, candidates: &[Server]) -> Option<String> {
        let attempts =
            self.by_candidate.iter().filter(|(candidate, _)| candidates.contains(candidate));
        let (candidate, ballot) = attempts
            .max_by_key(|(_, ballot)| (ballot.term, ballot.granted.len(), ballot.replied_ns))?;
        let granted =
            (!ballot.granted.is_empty()).then(|| format!("{} granted it", list(&ballot.granted)));
        let refused = ballot.refused.chunk_by(|previous, next| previous.1 == next.1).map(|group| {
            let reason = match group[0].1 {
                Some(RejectReason::HigherTerm) => "because of a higher term",
                Some(RejectReason::OtherVote) => "because of a vote for another server",
                Some(RejectReason::LogBehind) => "because of a more up-to-date log",
                Some(RejectReason::LiveLeader) => "because the leader was still alive",
                Some(RejectReason::NotVoter) => "for not being a voter",
                None => "although no leader was known and the log was up to date",
            };
            format!(
                "{} refused {reason}",
                list(&Vec::from_iter(group.iter().map(|(voter, _)| *voter)))
            )
        });
        let replies: Vec<String> = granted.into_iter().chain(refused).collect();
        let kind = if ballot.is_pre_vote { "pre-vote" } else { "vote" };
        Some(format!(
            "When {candidate} last asked for a {kind} in term {}, {}.",
            ballot.term,
            replies.join(", and ")
        ))
    }
}
