//! Records which servers heard from each other and when, to distinguish a silent leader from a
//! follower that ignored it.

use labrpc::schema::{Event, Kind, Record};
use raftlab_types::sorted::SortedMap;
use raftlab_types::{Server, Term};

/// A message that takes longer than this is considered lost. Reliable links are many times faster.
const MAX_DELAY_NS: u64 = 100_000_000;

/// The messages that leaders have sent and that servers have received. Times are in virtual
/// nanoseconds.
#[derive(Default)]
pub struct Heartbeats {
    /// The last AppendEntries message from each leader to each follower.
    sent: SortedMap<(Server, Server), Sent>,
    /// The last AppendEntries message that each server has received.
    received: SortedMap<Server, Received>,
    /// For each leader, the time of the last reply from each other server.
    replies: SortedMap<Server, SortedMap<Server, u64>>,
    /// The last election timeout of each server.
    timeouts: SortedMap<Server, Timeout>,
    /// The last improper pre-vote that each candidate was granted.
    improper_pre_votes: SortedMap<Server, ImproperPreVote>,
}

struct Sent {
    term: Term,
    t_ns: u64,
}

struct Received {
    leader: Server,
    t_ns: u64,
}

/// A pre-vote that a server granted although it had a live leader.
struct ImproperPreVote {
    voter: Server,
    leader: Server,
}

/// An election timeout: when it fired, which leader the server had last heard from and when, and
/// when that leader had last sent it a message.
struct Timeout {
    fired_ns: u64,
    leader: Server,
    received_ns: u64,
    sent_ns: u64,
}

impl Heartbeats {
    pub fn observe(&mut self, server: Server, record: &Record) {
        match record.event {
            Event::Send { kind: Kind::AppendRequest, to, term, .. } => {
                self.sent.insert((server, to), Sent { term, t_ns: record.t_ns });
            }
            Event::Recv { kind: Kind::AppendRequest, from, .. } => {
                self.received.insert(server, Received { leader: from, t_ns: record.t_ns });
            }
            Event::Recv { kind: Kind::AppendReply, from, .. } => {
                self.replies.get_or_default(server).insert(from, record.t_ns);
            }
            Event::CoordFail { .. } => {
                let Some(&Received { leader, t_ns: received_ns }) = self.received.get(&server)
                else {
                    return;
                };
                let sent_ns = self.sent.get(&(leader, server)).map_or(0, |sent| sent.t_ns);
                self.timeouts.insert(
                    server,
                    Timeout { fired_ns: record.t_ns, leader, received_ns, sent_ns },
                );
            }
            Event::PreVoteConfirm { candidate_server_id, .. } => {
                let leader = record.state.and_then(|state| state.leader_id);
                if let Some(leader) = leader {
                    self.improper_pre_votes
                        .insert(candidate_server_id, ImproperPreVote { voter: server, leader });
                }
            }
            _ => {}
        }
    }

    /// Returns the server, if any, that granted the candidate a pre-vote even though `leader` was
    /// alive.
    pub fn improper_pre_voter(&self, candidate: Server, leader: Server) -> Option<Server> {
        let pre_vote = self.improper_pre_votes.get(&candidate)?;
        if pre_vote.leader == leader { Some(pre_vote.voter) } else { None }
    }

    /// Returns whether the leader has sent that server an AppendEntries message in this term.
    pub fn has_sent(&self, leader: Server, to: Server, term: Term) -> bool {
        self.sent.get(&(leader, to)).is_some_and(|sent| sent.term == term)
    }

    /// Returns the servers that have replied to the leader since `since_ns`.
    pub fn responders_since(&self, leader: Server, since_ns: u64) -> Vec<Server> {
        let replies = self.replies.get(&leader).into_iter().flat_map(SortedMap::iter);
        replies.filter(|(_, at)| *at >= since_ns).map(|(from, _)| *from).collect()
    }

    /// Returns how many milliseconds the server had gone without hearing from `leader` at its last
    /// election timeout, provided that the timeout fired in the last `within_ms`. Returns `None` if
    /// the network dropped the leader's messages.
    pub fn silence_ms(
        &self,
        server: Server,
        leader: Server,
        now_ns: u64,
        within_ms: u64,
    ) -> Option<u64> {
        let timeout = self.timeouts.get(&server).filter(|timeout| timeout.leader == leader)?;
        let is_lost = timeout.sent_ns > timeout.received_ns + MAX_DELAY_NS;
        let is_recent = now_ns - timeout.fired_ns <= within_ms * 1_000_000;
        if is_lost || !is_recent {
            return None;
        }
        Some((timeout.fired_ns - timeout.received_ns) / 1_000_000)
    }
}
