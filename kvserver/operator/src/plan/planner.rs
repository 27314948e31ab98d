//! Selects the next step.

use super::situation::Situation;
use crate::plan::{
    Cluster, DesiredState, Failure, Newcomer, ObservedState, Problem, Record, Recovery, Stage,
    StartMode, Step, WaitReason,
};
use raftlab_types::Server;
use std::cmp::Reverse;

/// Returns the next step from the `observed` state to the `desired` one.
pub fn plan(observed: &ObservedState, desired: &DesiredState) -> Step {
    if desired.size == 0 {
        return Step::Stop(Problem::NoServers);
    }
    let Some(record) = &observed.record else {
        if !observed.volumes.is_empty() {
            return Step::Stop(Problem::NoRecord);
        }
        return Step::Write(Record::new(desired.size));
    };

    let empty_cluster = Cluster::default();
    let cluster = observed.cluster.as_ref().unwrap_or(&empty_cluster);
    let situation = Situation { observed, desired, record, cluster };
    if let Some(leader) = situation.doubtful_leader() {
        // Keep the others running, so that they can elect a leader that knows better.
        let situation = Situation { cluster: &empty_cluster, ..situation };
        let step = situation.replace_dead_pods().or_else(|| situation.start_servers());
        return step.unwrap_or(Step::Stop(Problem::SecondCluster(leader)));
    }

    // In order of priority: the first that has something to do decides.
    let steps = [
        Situation::adopt_templates,
        Situation::create_volumes,
        Situation::fence_second_cluster,
        Situation::replace_dead_pods,
        Situation::recover,
        Situation::abandon_newcomer,
        Situation::start_servers,
        Situation::repair,
        Situation::await_leader,
        Situation::record_disks,
        Situation::clean_up,
        Situation::add_newcomer,
        Situation::replace_lost_member,
        Situation::resize,
        Situation::await_clean_up,
        Situation::roll_out,
    ];
    steps.iter().find_map(|step| step(&situation)).unwrap_or(Step::Done)
}

impl Situation<'_> {
    /// Creates the volumes of the initial members, and replaces those that are outdated.
    fn create_volumes(&self) -> Option<Step> {
        if self.record.stage == Stage::Founded {
            return None;
        }
        // Until a server starts, the cluster can do without founders that have no volume yet.
        let needed = self.record.volumes.keys().copied().fold(Server(self.desired.size), Ord::max);
        if self.record.stage == Stage::Volumes && needed < self.record.founders {
            return Some(self.write_record(|record| record.founders = needed));
        }
        for founder in self.record.founder_ids() {
            if let Some(step) = self.prepare_founder_volume(founder) {
                return Some(step);
            }
        }
        if self.record.stage == Stage::Volumes {
            return Some(self.write_record(|record| record.stage = Stage::Servers));
        }
        None
    }

    fn prepare_founder_volume(&self, founder: Server) -> Option<Step> {
        if self.record.stage == Stage::Volumes || !self.record.volumes.contains_key(&founder) {
            return self.provide_volume(founder);
        }
        let volume = self.volume(founder)?;
        if !volume.outdated || volume.terminating {
            return None;
        }
        // Forget the volume before deleting it. Otherwise it would count as lost.
        Some(self.stop(founder).unwrap_or_else(|| self.forget_volume(founder)))
    }

    /// Returns the step that removes a server's volume from the record.
    fn forget_volume(&self, server: Server) -> Step {
        self.write_record(|record| {
            record.volumes.remove(&server);
        })
    }

    /// Creates and records the volume of a server that has never run.
    fn provide_volume(&self, server: Server) -> Option<Step> {
        Some(match self.observed.volumes.get(&server) {
            None => Step::CreateVolume(server),
            Some(volume) if volume.terminating => {
                self.stop(server).unwrap_or(Step::Wait(WaitReason::Volume(server)))
            }
            Some(volume) if volume.outdated => {
                self.stop(server).unwrap_or(Step::DeleteVolume(server))
            }
            Some(_) if self.has_volume(server) => return None,
            Some(volume) => self.write_record(|record| {
                record.volumes.insert(server, volume.uid.clone());
            }),
        })
    }

    /// Deletes a pod that will not run again, so that it can be replaced: one that has finished, or
    /// one that is not running and has an outdated template.
    fn replace_dead_pods(&self) -> Option<Step> {
        for (&server, pod) in &self.observed.pods {
            let is_dead = pod.finished || (!pod.running && self.needs_restart(server));
            if is_dead && !pod.terminating {
                return Some(Step::DeletePod(server));
            }
        }
        None
    }

    /// Creates a new cluster from one volume, once per user request.
    fn recover(&self) -> Option<Step> {
        let Some(Recovery { server, done }) = self.record.recovery else {
            return self.start_recovery();
        };
        if done {
            // Remember the recovery until the user withdraws the request, or it would be repeated.
            if self.desired.recover == Some(server) {
                return None;
            }
            return Some(self.write_record(|record| record.recovery = None));
        }
        if self.observed.recovered {
            // The other volumes contain the previous cluster's data. They are kept but no longer
            // belong to any server.
            return Some(self.write_record(|record| {
                record.volumes.retain(|other, _| *other == server);
                record.disks.clear();
                record.removed.clear();
                record.fenced.clear();
                record.stage = Stage::Founded;
                record.newcomer = None;
                record.recovery = Some(Recovery { server, done: true });
            }));
        }

        // The volume may be damaged, so the user can still choose another one.
        if let Some(other) = self.desired.recover
            && other != server
            && self.has_claim(other)
        {
            return Some(self.record_recovery(other));
        }

        // Stop all servers, and then run the recovery.
        let next_stop = self.observed.pods.keys().find_map(|other| self.stop(*other));
        Some(next_stop.unwrap_or(Step::Recover(server)))
    }

    /// Records the user's request for a recovery, if there is one and it applies.
    fn start_recovery(&self) -> Option<Step> {
        let server = self.desired.recover?;
        // The recovery runs the server's image, so `repair` must first replace an unusable one.
        if self.failure(server) == Some(Failure::Image) {
            return None;
        }

        let is_possible = match self.erasure_without_survivors() {
            Some(_) => self.has_claim(server),
            None => self.is_majority_lost() && self.has_volume(server),
        };
        (is_possible && self.cluster.leader.is_none()).then(|| self.record_recovery(server))
    }

    fn record_recovery(&self, server: Server) -> Step {
        self.write_record(|record| record.recovery = Some(Recovery { server, done: false }))
    }

    /// Whether so many voters have lost their volumes that the others cannot form a majority.
    fn is_majority_lost(&self) -> bool {
        let lost_count = self.lost_voters().len();
        lost_count > 0 && lost_count * 2 >= self.voters().len()
    }

    /// Abandons the new server if it is no longer needed or cannot join.
    fn abandon_newcomer(&self) -> Option<Step> {
        let Newcomer { server, replaces } = self.record.newcomer?;
        if self.cluster.leader.is_none() || self.cluster.changing || self.is_member(server) {
            return None;
        }

        let is_unusable = self.record.volumes.contains_key(&server)
            && self.volume(server).is_none_or(|volume| volume.terminating || volume.outdated);
        let mut staying_voters = self.cluster.voters.len();
        if replaces.is_some_and(|replaced| self.is_member(replaced)) {
            staying_voters -= 1;
        }
        let is_needed = staying_voters < usize::from(self.desired.size);
        if is_needed && !is_unusable {
            return None;
        }

        // Stop the server before forgetting it. While it is running, the cluster may still add it.
        if let Some(step) = self.stop(server) {
            return Some(step);
        }
        Some(self.write_record(|record| {
            record.newcomer = None;
            record.removed.insert(server);
        }))
    }

    /// Starts every server that belongs to the cluster and still has its volume.
    fn start_servers(&self) -> Option<Step> {
        let server = self.servers_with_volumes().find(|server| {
            let is_in_cluster = self.cluster.leader.is_none() || !self.has_left(*server);
            is_in_cluster
                && self.pod(*server).is_none()
                && !self.observed.refused_pods.contains(server)
        })?;
        let start = if server <= self.record.founders {
            StartMode::Bootstrap(self.record.founders)
        } else {
            match self.record.newcomer {
                Some(newcomer) if newcomer.server == server => StartMode::Join(newcomer.replaces),
                _ => StartMode::Join(None),
            }
        };
        Some(Step::CreatePod(server, start))
    }

    /// Holds back all later steps until there is a leader, and records the first election.
    fn await_leader(&self) -> Option<Step> {
        if self.cluster.leader.is_some() {
            if self.record.stage == Stage::Servers {
                return Some(self.write_record(|record| record.stage = Stage::Founded));
            }
            let is_needless = self.desired.recover.is_some() && self.record.recovery.is_none();
            return is_needless.then_some(Step::Stop(Problem::NothingToRecover));
        }

        if let Some(problem) = self.erasure_without_survivors() {
            return Some(Step::Stop(problem));
        }
        let voters = self.voters();
        let lost = self.lost_voters();
        // Without any volume, no server is left to report the voters.
        if self.is_majority_lost() || self.servers_with_volumes().next().is_none() {
            let survivors = voters.into_iter().filter(|voter| !lost.contains(voter)).collect();
            return Some(Step::Stop(Problem::MajorityLost(survivors)));
        }
        if let Some(starting_voter) =
            voters.iter().find(|voter| !lost.contains(voter) && !self.is_running(**voter))
        {
            return Some(Step::Wait(WaitReason::Starting(*starting_voter)));
        }

        // All remaining voters run. A new cluster would wait for its lost members forever.
        if self.record.stage == Stage::Servers && !lost.is_empty() {
            return Some(Step::Bootstrap(lost));
        }
        Some(Step::Wait(WaitReason::Leader))
    }

    /// Takes the new server through its stages: volume, start, join, catching up and promotion.
    fn add_newcomer(&self) -> Option<Step> {
        let Some(Newcomer { server, replaces }) = self.record.newcomer else {
            return if self.cluster.changing { Some(Step::Wait(WaitReason::Change)) } else { None };
        };
        if self.cluster.learners.contains(&server) {
            return Some(Step::Wait(WaitReason::CatchingUp(server)));
        }
        if self.cluster.changing {
            return Some(Step::Wait(WaitReason::Change));
        }
        if self.cluster.voters.contains(&server) {
            return Some(self.write_record(|record| record.newcomer = None));
        }
        if !self.record.volumes.contains_key(&server) {
            return self.provide_volume(server);
        }
        if !self.is_running(server) {
            return Some(Step::Wait(WaitReason::Starting(server)));
        }
        // The server being replaced may still be the leader as long as it has its volume.
        let transfer = replaces.and_then(|replaced| self.transfer_leadership(replaced));
        Some(transfer.unwrap_or(Step::Join(server, replaces)))
    }

    /// Replaces a voter that has lost its volume, or just removes it if the cluster is too large.
    fn replace_lost_member(&self) -> Option<Step> {
        let lost = *self.lost_voters().first()?;
        if self.cluster.voters.len() > usize::from(self.desired.size) {
            return Some(self.remove(lost));
        }
        Some(self.transfer_leadership(lost).unwrap_or_else(|| self.reserve_newcomer(Some(lost))))
    }

    /// Adds or removes one server if the cluster does not have the desired size.
    fn resize(&self) -> Option<Step> {
        let size = self.cluster.voters.len();
        let desired_size = usize::from(self.desired.size);
        if size < desired_size {
            return Some(self.reserve_newcomer(None));
        }
        if size == desired_size {
            return None;
        }

        // Unhealthy servers are removed first, then the newest ones.
        let victim = self.cluster.voters.iter().copied().min_by_key(|server| {
            let is_healthy = self.pod(*server).is_some_and(|pod| pod.ready);
            (is_healthy, Reverse(*server))
        })?;
        if !self.record.removed.contains(&victim) {
            return Some(self.write_record(|record| {
                record.removed.insert(victim);
            }));
        }
        Some(self.remove(victim))
    }

    /// Records the next unused ID as the server to add.
    fn reserve_newcomer(&self, replaces: Option<Server>) -> Step {
        let Server(last_id) = self.record.last_id;
        let Some(server) = last_id.checked_add(1).map(Server) else {
            return Step::Stop(Problem::NoIds);
        };
        self.write_record(|record| {
            record.last_id = server;
            record.newcomer = Some(Newcomer { server, replaces });
        })
    }

    fn remove(&self, server: Server) -> Step {
        self.transfer_leadership(server).unwrap_or(Step::Remove(server))
    }

    /// Stops servers that have left the cluster, and then deletes or forgets their volumes.
    fn clean_up(&self) -> Option<Step> {
        // Stop the pods.
        for (&server, pod) in &self.observed.pods {
            if self.has_left(server) && !pod.terminating {
                return Some(Step::DeletePod(server));
            }
        }

        // Delete unrecorded volumes, but only unused ones: one that a pod has used may hold the
        // only copy of some data.
        for (&server, volume) in &self.observed.volumes {
            if volume.unused
                && !volume.terminating
                && server <= self.record.last_id
                && self.has_left(server)
                && self.volume(server).is_none()
            {
                return Some(Step::DeleteVolume(server));
            }
        }

        // Once a server's pod is gone, delete its volume if that was decided, and then forget it.
        for &server in self.record.volumes.keys() {
            if !self.has_left(server) || self.pod(server).is_some() {
                continue;
            }
            let may_delete = self.record.removed.contains(&server) && !self.is_erased(server);
            match self.volume(server) {
                Some(volume) if volume.terminating => {}
                // The members' volumes are being deleted. This one is a spare until they are replaced.
                Some(_) if self.is_majority_lost() => {}
                Some(_) if may_delete => return Some(Step::DeleteVolume(server)),
                Some(_) | None => return Some(self.forget_volume(server)),
            }
        }
        None
    }

    fn await_clean_up(&self) -> Option<Step> {
        if let Some(server) = self.observed.pods.keys().find(|server| self.has_left(**server)) {
            return Some(Step::Wait(WaitReason::Pod(*server)));
        }
        let volume = self.record.volumes.keys().find(|server| self.has_left(**server))?;
        Some(Step::Wait(WaitReason::Volume(*volume)))
    }
}
