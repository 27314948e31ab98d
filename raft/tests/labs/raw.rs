//! A scripted server that breaks Raft's rules by repeatedly requesting votes.

use crate::cluster::{Cluster, connect_to};
use labrpc::schema::{Event, Kind, State};
use labrpc::{Host, context};
use raft::RaftRpcClient;
use raft::core::{Role, Server, Term, VoteArgs};
use std::cell::Cell;
use std::rc::Rc;

/// A scripted server that requests votes.
#[derive(Clone)]
pub(crate) struct RawPeer {
    me: Server,
    host: Rc<dyn Host>,
    cluster: Cluster,
    /// The highest term it has seen.
    term: Rc<Cell<Term>>,
}

impl RawPeer {
    pub(crate) fn start(cluster: &Cluster, me: Server) -> Self {
        let host = cluster.sim.start(me.into());
        host.recorder().record(
            Event::ServerStart { server_id: me },
            Some(candidate_state(me, 0)),
            None,
        );
        RawPeer { me, host, cluster: cluster.clone(), term: Rc::default() }
    }

    /// Requests votes in a new term from these servers, with an empty log, without waiting for the
    /// replies.
    pub(crate) fn request_votes(&self, servers: &[Server]) {
        let term = self.term.get() + 1;
        self.term.set(term);
        let state = Some(candidate_state(self.me, term));
        let recorder = self.host.recorder();
        recorder.record(Event::Proposal { server_id: self.me, term }, state, None);
        recorder.record(Event::VoteRequest { server_id: self.me, term }, state, None);
        for to in servers {
            let votes_for = Some(self.me);
            let send_event = Event::Send {
                kind: Kind::VoteRequest,
                to: *to,
                term,
                votes_for,
                match_index: None,
                says: None,
            };
            let client = RaftRpcClient::from(connect_to(&self.cluster.sim, recorder, *to));
            let args = VoteArgs { term, candidate: self.me, last_index: 0, last_term: 0 };
            let seen_term = self.term.clone();
            let recorder = recorder.clone();
            // A call is not sent until it is polled, so spawn each one as a task on this server.
            self.host.spawn(Box::pin(async move {
                // The call names this server's last record as its cause.
                recorder.record(send_event, None, None);
                if let Ok(reply) = client.request_vote(context(), args).await {
                    seen_term.set(seen_term.get().max(reply.term));
                }
            }));
        }
    }

    /// Updates the highest known term. Later requests use a higher one.
    pub(crate) fn observe_term(&self, term: Term) {
        self.term.set(self.term.get().max(term));
    }
}

/// Returns the state that the server claims to have: a candidate with an empty log.
fn candidate_state(me: Server, term: Term) -> State {
    State {
        term,
        role: if term == 0 { Role::Follower } else { Role::Candidate },
        voted_for: (term > 0).then_some(me),
        leader_id: None,
        commit_index: 0,
        last_index: 0,
        last_term: 0,
    }
}
