//! Deals with servers that have lost their files, but still have their volumes.
//!
//! Such a server may create an empty cluster, which has the same name and certificates. Only its
//! disk ID tells it from the real one.

use super::situation::Situation;
use crate::plan::{Erased, Problem, Step};
use raftlab_types::Server;

impl Situation<'_> {
    /// Records the disks of the voters. This precedes every membership change.
    pub(super) fn record_disks(&self) -> Option<Step> {
        let mut new_disks = self.cluster.disks.clone();
        new_disks.retain(|server, _| {
            self.has_volume(*server) && !self.record.disks.contains_key(server)
        });
        if new_disks.is_empty() {
            return None;
        }
        Some(self.write_record(|record| record.disks.extend(new_disks)))
    }

    /// Stops a server that has created a second cluster, so that clients no longer reach it.
    pub(super) fn fence_second_cluster(&self) -> Option<Step> {
        for &server in &self.record.fenced {
            if self.pod(server).is_some_and(|pod| !pod.terminating) {
                return Some(Step::Interrupt(server));
            }
        }

        // If no server has the old files, a user may have restored a backup.
        self.servers_with_volumes().next()?;
        for (&server, &state) in &self.observed.erased {
            if state == Erased::LeadsAlone && !self.record.fenced.contains(&server) {
                return Some(self.write_record(|record| {
                    record.fenced.insert(server);
                }));
            }
        }
        None
    }

    /// Returns a leader that reports no other voters, although the operator has not removed them.
    /// Its disk may have been erased before it was recorded, or reverted to an older copy.
    pub(super) fn doubtful_leader(&self) -> Option<Server> {
        let is_missing = |server| self.has_left(server) && !self.record.removed.contains(&server);
        let is_doubtful = self.cluster.voters.len() == 1
            && self.desired.size > 1
            && self.servers_with_volumes().any(is_missing);
        self.cluster.leader.filter(|_| is_doubtful)
    }

    /// Returns the problem if files were erased, and no other server may be a voter.
    pub(super) fn erasure_without_survivors(&self) -> Option<Problem> {
        let mut servers: Vec<Server> = self.record.volumes.keys().copied().collect();
        servers.retain(|server| self.is_erased(*server) && self.volume(*server).is_some());
        let others: Vec<Server> = self.servers_with_volumes().collect();
        let may_be_voter = |server: &Server| {
            let is_starting = !self.is_running(*server) && self.failure(*server).is_none();
            let is_recorded_voter =
                self.record.disks.contains_key(server) && !self.record.removed.contains(server);
            is_starting || is_recorded_voter || self.voters().contains(server)
        };
        if servers.is_empty() || others.iter().any(may_be_voter) {
            return None;
        }
        Some(Problem::Erased { servers, others })
    }
}
