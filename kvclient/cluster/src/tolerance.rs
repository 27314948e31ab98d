//! Calculates how many servers can fail before the cluster can no longer write.
//!
//! It is not enough for a majority of the servers to be running. Two servers that reject each other
//! cannot replicate to each other, and either of them may have to become the leader.

use crate::protocol::{Check, Disk, NodeStatus};
use raftlab_types::Server;
use std::collections::BTreeSet;

/// Returns why a server that has reported this status and these checks cannot count toward a
/// majority. `kv status` and the leader's decisions share this verdict.
pub fn server_problem(status: &NodeStatus, checks: &[Check]) -> Option<String> {
    let server = status.server;
    if let Some(problem) = checks.iter().find_map(Check::disabling_problem) {
        return Some(format!("{server}: {problem}"));
    }
    if status.disk.free_bytes < Disk::MIN_FREE_BYTES {
        return Some(format!("{server} is out of disk space"));
    }
    None
}

/// The healthy servers, and the pairs that reject each other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterHealth {
    /// The voters that are running and follow the leader.
    pub up: BTreeSet<Server>,
    /// Pairs in which at least one server rejects the other.
    pub conflicts: BTreeSet<(Server, Server)>,
}

impl ClusterHealth {
    /// Returns how many servers can fail, in any combination, while the rest can still accept
    /// writes. `None` if the cluster already cannot accept writes. `voters` is the total number of
    /// voters.
    pub fn tolerance(&self, voters: usize) -> Option<usize> {
        let majority = voters / 2 + 1;
        let mut tolerance = None;
        for failures in 0..voters {
            if !self.survives_failures(&self.up, failures, Server(0), majority) {
                break;
            }
            tolerance = Some(failures);
        }
        tolerance
    }

    /// Returns whether a quorum of mutually accepting servers remains once the given servers are
    /// gone.
    pub fn can_write_without(&self, failed: &BTreeSet<Server>, voters: usize) -> bool {
        self.has_quorum(&self.up - failed, voters / 2 + 1)
    }

    /// Returns whether a quorum remains after any combination of `failures` further failures.
    /// Only servers with a higher ID than `last_failed` fail, so each combination is checked once.
    /// IDs start at 1, so `Server(0)` lets all of them fail.
    fn survives_failures(
        &self,
        running: &BTreeSet<Server>,
        failures: usize,
        last_failed: Server,
        majority: usize,
    ) -> bool {
        if failures == 0 {
            return self.has_quorum(running.clone(), majority);
        }
        if running.len() < majority {
            return false;
        }
        running.iter().filter(|failing| **failing > last_failed).all(|failing| {
            let mut survivors = running.clone();
            survivors.remove(failing);
            self.survives_failures(&survivors, failures - 1, *failing, majority)
        })
    }

    /// Returns whether these servers include a majority whose members all accept each other. If two
    /// servers reject each other, only one of them counts.
    fn has_quorum(&self, running: BTreeSet<Server>, majority: usize) -> bool {
        if running.len() < majority {
            return false;
        }

        // Find two servers in conflict. Without any, all running servers form a quorum.
        let Some((first, second)) = self
            .conflicts
            .iter()
            .find(|(first, second)| running.contains(first) && running.contains(second))
        else {
            return true;
        };

        // A quorum cannot contain both, so try without each of them.
        [first, second].into_iter().any(|excluded| {
            let mut rest = running.clone();
            rest.remove(excluded);
            self.has_quorum(rest, majority)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tolerance(running: &[u8], conflicts: &[(u8, u8)], voters: usize) -> Option<usize> {
        let running = running.iter().copied().map(Server).collect();
        let conflicts =
            conflicts.iter().map(|(first, second)| (Server(*first), Server(*second))).collect();
        ClusterHealth { up: running, conflicts }.tolerance(voters)
    }

    #[test]
    fn tolerance_considers_every_combination_of_failures() {
        assert_eq!(tolerance(&[1, 2, 3], &[], 3), Some(1));
        assert_eq!(tolerance(&[1, 2], &[], 3), Some(0));
        assert_eq!(tolerance(&[1], &[], 3), None);
        assert_eq!(tolerance(&[1], &[], 1), Some(0));
        assert_eq!(tolerance(&[1, 2, 3, 4, 5], &[], 5), Some(2));
    }

    #[test]
    fn conflicting_servers_cannot_form_a_quorum() {
        // If s3 fails, the remaining two reject each other.
        assert_eq!(tolerance(&[1, 2, 3], &[(1, 2)], 3), Some(0));
        assert_eq!(tolerance(&[1, 2], &[(1, 2)], 3), None);
        assert_eq!(tolerance(&[1, 2, 3, 4, 5], &[(1, 2)], 5), Some(1));
        assert_eq!(tolerance(&[1, 2, 3, 4, 5], &[(1, 2), (3, 4)], 5), Some(0));
        assert_eq!(tolerance(&[1, 2, 3, 4, 5], &[(1, 2), (1, 3), (1, 4), (1, 5)], 5), Some(1));
    }
}
