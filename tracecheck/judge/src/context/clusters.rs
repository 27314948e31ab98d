//! Switches the context between the Raft clusters of a sharded run.
//!
//! Decision: the context holds one cluster's logs, votes and commits at a time, so Raft's rules
//! judge each group without knowing about the others. Rejected: a judge for each group, which would
//! not see the causal chains that lead through clients and other groups.
//!
//! In a sharded run, each *group* of servers is a separate Raft cluster. Before a record is judged,
//! `Context::select` swaps its group's state into the context's fields.

use super::commits::Commits;
use super::links::Links;
use super::{Context, Members, PerServer, Replica, ServerView, Vote, VoteRequest};
use raftlab_types::sorted::SortedMap;
use std::mem::swap;
use tracecheck_schema::{GroupId, Server, Term};

/// The fields of [`Context`] that belong to one cluster, while another cluster is selected.
#[derive(Clone, Debug)]
pub(super) struct InactiveCluster {
    members: Members,
    commits: Commits,
    all_servers: Vec<Server>,
    servers: PerServer<ServerView>,
    replicas: PerServer<Replica>,
    links: Links,
    vote_requests: SortedMap<(Term, Server), Vec<VoteRequest>>,
    votes: SortedMap<(Term, Server), Vec<Vote>>,
}

impl InactiveCluster {
    pub(super) fn new(servers: &[Server]) -> InactiveCluster {
        InactiveCluster {
            members: Members::new(servers),
            commits: Commits::default(),
            all_servers: servers.to_vec(),
            servers: PerServer::default(),
            replicas: PerServer::default(),
            links: Links::default(),
            vote_requests: SortedMap::default(),
            votes: SortedMap::default(),
        }
    }
}

impl Context {
    /// Selects a group, or with `None` the servers that belong to no group.
    #[inline]
    pub(crate) fn select(&mut self, group: Option<GroupId>) {
        if group != self.group {
            // Swap the selected group back into its slot, which restores the servers without a
            // group. Then swap the new group in; its slot holds those servers in the meantime.
            self.swap_with(self.group);
            self.swap_with(group);
            self.group = group;
        }
    }

    /// Whether the run has groups, and the current record is about none of them. The configuration
    /// server runs no Raft.
    pub(crate) fn is_outside_groups(&self) -> bool {
        self.group.is_none() && !self.inactive_clusters.is_empty()
    }

    fn swap_with(&mut self, group: Option<GroupId>) {
        let Some(cluster) = group.and_then(|group| self.inactive_clusters.get_mut(&group)) else {
            return;
        };
        swap(&mut self.members, &mut cluster.members);
        swap(&mut self.commits, &mut cluster.commits);
        swap(&mut self.all_servers, &mut cluster.all_servers);
        swap(&mut self.servers, &mut cluster.servers);
        swap(&mut self.replicas, &mut cluster.replicas);
        swap(&mut self.links, &mut cluster.links);
        swap(&mut self.vote_requests, &mut cluster.vote_requests);
        swap(&mut self.votes, &mut cluster.votes);
    }
}
