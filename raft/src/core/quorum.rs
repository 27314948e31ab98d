//! Cluster configurations and quorums. No other file in this crate counts servers.

use super::{Index, Server};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A cluster configuration, either simple or joint (§6).
#[derive(Clone, Debug, Default, Eq, Hash, Serialize, Deserialize)]
#[allow(clippy::derived_hash_with_manual_eq, reason = "`eq` has the derived meaning")]
pub struct Membership {
    /// The voters; in a joint configuration, the new ones.
    voters: BTreeSet<Server>,
    /// The old voters of a joint configuration; empty in a simple one.
    outgoing: BTreeSet<Server>,
    /// The learners, which receive the log but do not vote (thesis §4.2.1).
    learners: BTreeSet<Server>,
}

impl PartialEq for Membership {
    fn eq(&self, other: &Self) -> bool {
        is_same_set(&self.voters, &other.voters)
            && is_same_set(&self.outgoing, &other.outgoing)
            && is_same_set(&self.learners, &other.learners)
    }
}

/// Like `left == right`, but does not iterate over a set of consecutive IDs. Most sets are of that
/// kind, and configurations are compared after every step.
fn is_same_set(left: &BTreeSet<Server>, right: &BTreeSet<Server>) -> bool {
    if left.len() != right.len() {
        return false;
    }
    let (Some(first), Some(last)) = (left.first(), left.last()) else { return true };
    if right.first() != Some(first) || right.last() != Some(last) {
        return false;
    }
    let is_consecutive = usize::from(last.0 - first.0) < left.len();
    is_consecutive || left == right
}

impl Membership {
    /// Creates a simple configuration.
    pub fn of(voters: impl IntoIterator<Item = Server>) -> Self {
        Membership { voters: voters.into_iter().collect(), ..Membership::default() }
    }

    /// Returns the configuration with exactly these learners. Voters remain voters.
    pub fn with_learners(self, learners: impl IntoIterator<Item = Server>) -> Self {
        let learners =
            learners.into_iter().filter(|server| !self.voters.contains(server)).collect();
        Membership { learners, ..self }
    }

    /// Returns the joint configuration that leads from `self`, which must be simple, to `voters`.
    pub fn joint(self, voters: impl IntoIterator<Item = Server>) -> Self {
        let outgoing = self.voters.clone();
        let learners = self.learners.clone();
        Membership { outgoing, ..Membership::of(voters).with_learners(learners) }
    }

    /// Returns the simple configuration that follows a joint one, with only the new voters.
    pub fn joined(self) -> Self {
        Membership { outgoing: BTreeSet::new(), ..self }
    }

    /// Returns whether the configuration is joint.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Returns the voters; in a joint configuration, the new ones.
    pub fn voters(&self) -> &BTreeSet<Server> {
        &self.voters
    }

    /// Returns the old voters of a joint configuration; empty for a simple one.
    pub fn outgoing(&self) -> &BTreeSet<Server> {
        &self.outgoing
    }

    /// Returns the learners.
    pub fn learners(&self) -> &BTreeSet<Server> {
        &self.learners
    }

    /// Returns whether these servers form a quorum: a majority of the voters, and in a joint
    /// configuration also a majority of the old voters. Learners do not count.
    pub fn is_quorum(&self, servers: &BTreeSet<Server>) -> bool {
        let majority =
            |voters: &BTreeSet<Server>| voters.intersection(servers).count() * 2 > voters.len();
        majority(&self.voters) && (self.outgoing.is_empty() || majority(&self.outgoing))
    }

    /// Returns the highest index that is replicated on a quorum. `match_index` returns a voter's
    /// highest replicated index.
    pub fn agreed(&self, match_index: impl Fn(Server) -> Index) -> Index {
        let on_majority = |voters: &BTreeSet<Server>| {
            let mut indexes: Vec<Index> = voters.iter().map(|voter| match_index(*voter)).collect();
            indexes.sort_unstable();
            // A majority has this index or a higher one. With five voters, it is the third highest.
            indexes.get((indexes.len().max(1) - 1) / 2).copied().unwrap_or(0)
        };
        let new = on_majority(&self.voters);
        if self.outgoing.is_empty() { new } else { new.min(on_majority(&self.outgoing)) }
    }

    /// Returns whether the server is a voter, in either half of a joint configuration.
    pub fn is_voter(&self, server: Server) -> bool {
        self.voters.contains(&server) || self.outgoing.contains(&server)
    }

    /// Returns all members except `me`, in order, including learners.
    pub fn others(&self, me: Server) -> Vec<Server> {
        if self.outgoing.is_empty() && self.learners.is_empty() {
            // A leader calls this for every entry, so the usual case builds no set.
            return self.voters.iter().copied().filter(|server| *server != me).collect();
        }
        self.all().into_iter().filter(|server| *server != me).collect()
    }

    /// Returns all members, voters and learners.
    pub fn all(&self) -> BTreeSet<Server> {
        [&self.voters, &self.outgoing, &self.learners].into_iter().flatten().copied().collect()
    }
}
