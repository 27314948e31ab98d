//! Questions about the observed state that all parts of the plan ask.

use crate::plan::{
    Cluster, DesiredState, ObservedState, Pod, Record, Stage, Step, Template, Volume, WaitReason,
};
use raftlab_types::Server;
use std::collections::BTreeSet;

/// The state of a cluster that has a record.
pub(super) struct Situation<'a> {
    pub(super) observed: &'a ObservedState,
    pub(super) desired: &'a DesiredState,
    pub(super) record: &'a Record,
    pub(super) cluster: &'a Cluster,
}

impl Situation<'_> {
    /// Returns the step that changes the record. Exactly the servers with a volume then have a
    /// template.
    pub(super) fn write_record(&self, change: impl FnOnce(&mut Record)) -> Step {
        let mut record = self.record.clone();
        change(&mut record);
        record.templates.retain(|server, _| record.volumes.contains_key(server));
        record.disks.retain(|server, _| record.volumes.contains_key(server));
        record.removed.retain(|server| record.volumes.contains_key(server));
        record.fenced.retain(|server| record.volumes.contains_key(server));
        for server in record.volumes.keys() {
            record.templates.entry(*server).or_insert_with(|| self.template(*server).clone());
        }
        Step::Write(record)
    }

    /// Returns what a server runs. A new server gets a template that is known to work, if there is
    /// one.
    pub(super) fn template(&self, server: Server) -> &Template {
        if let Some(template) = self.known_template(server) {
            return template;
        }

        // Use the desired template if a ready server proves that it works.
        let desired = &self.desired.template;
        if self.observed.pods.values().any(|pod| pod.ready && pod.template == *desired) {
            return desired;
        }

        // Otherwise, copy the leader's template, or else that of any other server.
        if let Some(leader) = self.cluster.leader
            && let Some(pod) = self.pod(leader)
        {
            return &pod.template;
        }
        self.record.volumes.keys().find_map(|other| self.known_template(*other)).unwrap_or(desired)
    }

    /// Returns a server's template from the record, or else from its pod.
    fn known_template(&self, server: Server) -> Option<&Template> {
        self.record.templates.get(&server).or_else(|| Some(&self.pod(server)?.template))
    }

    pub(super) fn pod(&self, server: Server) -> Option<&Pod> {
        self.observed.pods.get(&server)
    }

    pub(super) fn is_running(&self, server: Server) -> bool {
        self.pod(server).is_some_and(|pod| pod.running && !pod.terminating)
    }

    pub(super) fn is_ready(&self, server: Server) -> bool {
        self.pod(server).is_some_and(|pod| pod.ready && !pod.terminating)
    }

    /// Returns the next step in stopping a server, if it has a pod.
    pub(super) fn stop(&self, server: Server) -> Option<Step> {
        let is_stopping = self.pod(server)?.terminating;
        Some(if is_stopping {
            Step::Wait(WaitReason::Pod(server))
        } else {
            Step::DeletePod(server)
        })
    }

    /// Returns a server's volume. A different volume with the same name does not count.
    pub(super) fn volume(&self, server: Server) -> Option<&Volume> {
        self.observed
            .volumes
            .get(&server)
            .filter(|volume| self.record.volumes.get(&server) == Some(&volume.uid))
    }

    /// Returns whether a server's volume exists, and is neither being deleted nor known to be erased.
    pub(super) fn has_volume(&self, server: Server) -> bool {
        self.has_claim(server) && !self.is_erased(server)
    }

    /// Like `has_volume`, whatever files are on the volume.
    pub(super) fn has_claim(&self, server: Server) -> bool {
        self.volume(server).is_some_and(|volume| !volume.terminating)
    }

    pub(super) fn is_erased(&self, server: Server) -> bool {
        self.observed.erased.contains_key(&server) || self.record.fenced.contains(&server)
    }

    /// Returns whether a server has left the cluster and is not about to join.
    pub(super) fn has_left(&self, server: Server) -> bool {
        !self.is_member(server) && !self.is_newcomer(server)
    }

    pub(super) fn is_member(&self, server: Server) -> bool {
        self.cluster.voters.contains(&server) || self.cluster.learners.contains(&server)
    }

    pub(super) fn is_newcomer(&self, server: Server) -> bool {
        self.record.newcomer.is_some_and(|newcomer| newcomer.server == server)
    }

    /// Returns the known voters.
    pub(super) fn voters(&self) -> BTreeSet<Server> {
        if self.cluster.voters.is_empty() && self.record.stage == Stage::Servers {
            self.record.founder_ids().collect()
        } else {
            self.cluster.voters.clone()
        }
    }

    pub(super) fn lost_voters(&self) -> Vec<Server> {
        self.voters().into_iter().filter(|voter| !self.has_volume(*voter)).collect()
    }

    /// Transfers leadership if this server is the leader and another one can take over.
    pub(super) fn transfer_leadership(&self, from: Server) -> Option<Step> {
        if self.cluster.leader != Some(from) {
            return None;
        }

        let is_eligible =
            |server: &Server| *server != from && self.has_volume(*server) && self.is_ready(*server);
        // Prefer a server that is already up to date, so that leadership is not transferred again.
        let others = self.cluster.voters.iter().copied().filter(is_eligible);
        let to = others.min_by_key(|server| {
            let is_outdated = *self.template(*server) != self.desired.template;
            (is_outdated, *server)
        })?;
        Some(Step::Transfer { from, to })
    }
}
