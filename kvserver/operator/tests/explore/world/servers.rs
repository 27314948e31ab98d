//! What the servers tell the operator, which is not always true, and where the data really is.

use super::{Memory, ModelPod, World, failure};
use operator::plan::{
    Cluster, DesiredState, Erased, Failure, ObservedState, StartMode, Step, plan,
};
use raftlab_types::Server;
use std::collections::BTreeMap;

impl World {
    /// Queries the servers, and returns the operator's next step.
    ///
    /// # Panics
    /// Panics if it would delete the last copy of an acknowledged write. That is judged now, because
    /// nobody can prevent the loss of the other copies while the deletion is on its way.
    pub(crate) fn decide(&self, observed: ObservedState, desired: &DesiredState) -> Step {
        let step = plan(&self.query_servers(observed), desired);
        if let Step::DeleteVolume(server) = step
            && self.has_copy(server)
        {
            let has_other =
                self.voters.iter().any(|voter| *voter != server && self.has_copy(*voter));
            assert!(has_other, "deletes the last copy, on {server}: {self:#?}");
        }
        step
    }

    /// Whether a volume still has the files to which the cluster has replicated its writes.
    fn has_copy(&self, server: Server) -> bool {
        let disk = self.volumes.get(&server).map(|volume| volume.disk);
        disk.is_some() && disk.as_ref() == self.known_disks.get(&server)
    }

    /// Whether a server's files were erased after the cluster had accepted them.
    pub(super) fn has_lost_files(&self, server: Server) -> bool {
        self.volumes.get(&server).is_some_and(|volume| volume.disk != volume.uid)
            && self.known_disks.contains_key(&server)
            && !self.has_copy(server)
    }

    pub(super) fn pod_failure(&self, server: Server, pod: &ModelPod) -> Option<Failure> {
        if pod.memory == Memory::TooLittle {
            Some(Failure::Stuck)
        } else if matches!(pod.start, StartMode::Join(_)) && self.has_lost_files(server) {
            Some(Failure::Crash)
        } else {
            failure(pod.image)
        }
    }

    /// Adds the servers' reports to what the operator has read from Kubernetes.
    pub(super) fn query_servers(&self, mut observed: ObservedState) -> ObservedState {
        let mut disks = BTreeMap::new();
        for (&server, pod) in &self.pods {
            let Some(disk) = pod.disk.map(u64::from) else { continue };
            // Assume the worst: the founder's pod names no other servers.
            let leads_alone =
                pod.start == StartMode::Bootstrap(Server(1)) && self.has_lost_files(server);
            if observed.record.as_ref().is_some_and(|record| record.is_erased(server, disk)) {
                let state = if leads_alone { Erased::LeadsAlone } else { Erased::NeedsOthers };
                observed.erased.insert(server, state);
            } else if leads_alone {
                observed.cluster = Some(Cluster {
                    leader: Some(server),
                    voters: [server].into(),
                    disks: [(server, disk)].into(),
                    ..Cluster::default()
                });
            } else if self.is_healthy(server) {
                disks.insert(server, disk);
            }
        }

        if observed.cluster.is_none() && !self.voters.is_empty() && !disks.is_empty() {
            disks.retain(|server, _| self.voters.contains(server));
            observed.cluster = Some(Cluster {
                leader: self.leader,
                voters: self.voters.clone(),
                learners: self.learner.iter().map(|newcomer| newcomer.server).collect(),
                changing: self.learner.is_some(),
                disks,
            });
        }
        observed
    }
}
