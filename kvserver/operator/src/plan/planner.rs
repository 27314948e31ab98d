//! Selects the next step.

use crate::plan::{
    Backup, Cluster, Desired, Newcomer, Observed, Pod, Problem, Record, Recovery, Stage, StartMode, Step,
    Volume, WaitReason,
};
use raftlab_types::Server;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the next step from the `seen` state to the `wanted` one.
pub fn plan(seen: &Observed, wanted: &Desired) -> Step {
    if wanted.size == 0 {
        return Step::Stop(Problem::NoServers);
    }
    let Some(record) = &seen.record else {
        return if seen.volumes.is_empty() {
            Step::Write(Record {
                founders: Server(wanted.size),
                stage: Stage::Volumes,
                given: Server(wanted.size),
                volumes: BTreeMap::new(),
                newcomer: None,
                recovery: None,
            })
        } else {
            Step::Stop(Problem::NoRecord)
        };
    };
    let none = Cluster::default();
    let now = Planner { seen, wanted, record, cluster: seen.cluster.as_ref().unwrap_or(&none) };
    if record.stage == Stage::Volumes {
        return now.create_volumes();
    }
    let steps = [
        Planner::replace_dead_pods,
        Planner::recover,
        Planner::abandon_newcomer,
        Planner::start_servers,
        Planner::await_leader,
        Planner::clean_up,
        Planner::add_newcomer,
        Planner::replace_lost,
        Planner::resize,
        Planner::await_clean_up,
        Planner::roll_out,
    ];
    steps.iter().find_map(|step| step(&now)).unwrap_or(Step::Done)
}

struct Planner<'a> {
    seen: &'a Observed,
    wanted: &'a Desired,
    record: &'a Record,
    cluster: &'a Cluster,
}

impl Planner<'_> {
    fn write(&self, change: impl FnOnce(&mut Record)) -> Step {
        let mut record = self.record.clone();
        change(&mut record);
        Step::Write(record)
    }

    fn pod(&self, server: Server) -> Option<&Pod> {
        self.seen.pods.get(&server)
    }

    /// Returns a server's volume. A different volume with the same name does not count.
    fn volume(&self, server: Server) -> Option<&Volume> {
        self.seen.volumes.get(&server).filter(|volume| self.record.volumes.get(&server) == Some(&volume.uid))
    }

    /// Returns whether a server's volume exists and is not being deleted.
    fn has_volume(&self, server: Server) -> bool {
        self.volume(server).is_some_and(|volume| !volume.terminating)
    }

    fn is_member(&self, server: Server) -> bool {
        self.cluster.voters.contains(&server) || self.cluster.learners.contains(&server)
    }

    /// Returns the known voters.
    fn voters(&self) -> BTreeSet<Server> {
        if self.cluster.voters.is_empty() && self.record.stage == Stage::Servers {
            (1..=self.record.founders.0).map(Server).collect()
        } else {
            self.cluster.voters.clone()
        }
    }

    fn lost_voters(&self) -> Vec<Server> {
        self.voters().into_iter().filter(|voter| !self.has_volume(*voter)).collect()
    }

    fn create_volumes(&self) -> Step {
        for founder in (1..=self.record.founders.0).map(Server) {
            match self.seen.volumes.get(&founder) {
                None => return Step::CreateVolume(founder),
                Some(volume) if volume.terminating => return Step::Wait(WaitReason::Volume(founder)),
                Some(volume) if self.record.volumes.get(&founder) != Some(&volume.uid) => {
                    return self.write(|record| drop(record.volumes.insert(founder, volume.uid.clone())));
                }
                Some(_) => {}
            }
        }
        self.write(|record| record.stage = Stage::Servers)
    }

    /// Deletes a pod that has failed permanently, so that it can be replaced.
    fn replace_dead_pods(&self) -> Option<Step> {
        let is_dead = |pod: &Pod| !pod.terminating && (pod.finished || !pod.up_to_date && !pod.running);
        let (dead, _) = self.seen.pods.iter().find(|(_, pod)| is_dead(pod))?;
        Some(Step::DeletePod(*dead))
    }

    /// Creates a new cluster from one volume, once per user request.
    fn recover(&self) -> Option<Step> {
        let Some(Recovery { server, done }) = self.record.recovery else {
            let server = self.wanted.recover?;
            let majority_lost = self.lost_voters().len() * 2 >= self.voters().len().max(1);
            return Some(if self.cluster.leader.is_none() && majority_lost && self.has_volume(server) {
                self.write(|record| record.recovery = Some(Recovery { server, done: false }))
            } else {
                Step::Stop(Problem::NothingToRecover)
            });
        };
        if done {
            let is_over = self.wanted.recover != Some(server);
            return is_over.then(|| self.write(|record| record.recovery = None));
        }
        if self.seen.recovered {
            // The other volumes contain the previous cluster's data. They are kept but no longer belong to any server.
            return Some(self.write(|record| {
                record.volumes.retain(|other, _| *other == server);
                (record.newcomer, record.recovery) = (None, Some(Recovery { server, done: true }));
            }));
        }
        Some(match self.seen.pods.iter().next() {
            Some((server, pod)) if pod.terminating => Step::Wait(WaitReason::Pod(*server)),
            Some((server, _)) => Step::DeletePod(*server),
            None => Step::Recover(server),
        })
    }

    /// Abandons the new server if it is no longer needed or cannot join.
    fn abandon_newcomer(&self) -> Option<Step> {
        let Newcomer { server, replaces } = self.record.newcomer?;
        self.cluster.leader.filter(|_| !self.cluster.changing && !self.is_member(server))?;
        let noted = self.record.volumes.contains_key(&server);
        let voters =
            self.cluster.voters.len() - usize::from(replaces.is_some_and(|gone| self.is_member(gone)));
        if !(noted && !self.has_volume(server) || voters >= usize::from(self.wanted.size)) {
            return None;
        }
        // While the server is running, the cluster may still add it.
        Some(match self.pod(server) {
            Some(pod) if pod.terminating => Step::Wait(WaitReason::Pod(server)),
            Some(_) => Step::DeletePod(server),
            None => self.write(|record| record.newcomer = None),
        })
    }

    /// Starts every server that belongs to the cluster and still has its volume.
    fn start_servers(&self) -> Option<Step> {
        let newcomer = self.record.newcomer;
        let server = self.record.volumes.keys().copied().find(|server| {
            let belongs = self.cluster.leader.is_none()
                || self.is_member(*server)
                || newcomer.is_some_and(|newcomer| newcomer.server == *server);
            belongs && self.has_volume(*server) && self.pod(*server).is_none()
        })?;
        let start = if server <= self.record.founders {
            StartMode::Bootstrap(self.record.founders)
        } else {
            let replaces = newcomer.filter(|newcomer| newcomer.server == server);
            StartMode::Join(replaces.and_then(|newcomer| newcomer.replaces))
        };
        Some(Step::CreatePod(server, start))
    }

    fn await_leader(&self) -> Option<Step> {
        if self.cluster.leader.is_some() {
            return (self.record.stage == Stage::Servers)
                .then(|| self.write(|record| record.stage = Stage::Founded));
        }
        let (voters, lost) = (self.voters(), self.lost_voters());
        if !lost.is_empty() && lost.len() * 2 >= voters.len() {
            let left = voters.into_iter().filter(|voter| !lost.contains(voter)).collect();
            return Some(Step::Stop(Problem::MajorityLost(left)));
        }
        let runs = |server: &Server| self.pod(*server).is_some_and(|pod| pod.running && !pod.terminating);
        if let Some(starts) = voters.iter().find(|voter| !lost.contains(voter) && !runs(voter)) {
            return Some(Step::Wait(WaitReason::Starting(*starts)));
        }
        Some(if self.record.stage == Stage::Servers && !lost.is_empty() {
            Step::Bootstrap(lost)
        } else {
            Step::Wait(WaitReason::Leader)
        })
    }

    fn add_newcomer(&self) -> Option<Step> {
        let Some(Newcomer { server, replaces }) = self.record.newcomer else {
            return self.cluster.changing.then_some(Step::Wait(WaitReason::Change));
        };
        if self.cluster.learners.contains(&server) {
            return Some(Step::Wait(WaitReason::CatchingUp(server)));
        }
        if self.cluster.changing {
            return Some(Step::Wait(WaitReason::Change));
        }
        if self.cluster.voters.contains(&server) {
            return Some(self.write(|record| record.newcomer = None));
        }
        if !self.record.volumes.contains_key(&server) {
            return Some(match self.seen.volumes.get(&server) {
                Some(volume) => self.write(|record| drop(record.volumes.insert(server, volume.uid.clone()))),
                None => Step::CreateVolume(server),
            });
        }
        if !self.pod(server).is_some_and(|pod| pod.running && !pod.terminating) {
            return Some(Step::Wait(WaitReason::Starting(server)));
        }
        // The server being replaced may still be the leader as long as it has its volume.
        replaces.and_then(|gone| self.hand_over(gone)).or(Some(Step::Join(server, replaces)))
    }

    fn replace_lost(&self) -> Option<Step> {
        let lost = *self.lost_voters().first()?;
        if self.cluster.voters.len() > usize::from(self.wanted.size) {
            return Some(self.remove(lost));
        }
        Some(self.hand_over(lost).unwrap_or_else(|| self.reserve_newcomer(Some(lost))))
    }

    fn resize(&self) -> Option<Step> {
        let (size, wanted) = (self.cluster.voters.len(), usize::from(self.wanted.size));
        if size < wanted {
            return Some(self.reserve_newcomer(None));
        }
        // Unhealthy servers are removed first, then the newest ones.
        let works = |server: Server| self.pod(server).is_some_and(|pod| pod.ready);
        let leaves =
            self.cluster.voters.iter().copied().min_by_key(|server| (works(*server), 255 - server.0));
        leaves.filter(|_| size > wanted).map(|server| self.remove(server))
    }

    fn reserve_newcomer(&self, replaces: Option<Server>) -> Step {
        let Some(server) = self.record.given.0.checked_add(1).map(Server) else {
            return Step::Stop(Problem::NoIds);
        };
        self.write(|record| {
            record.given = server;
            record.newcomer = Some(Newcomer { server, replaces });
        })
    }

    fn remove(&self, server: Server) -> Step {
        self.hand_over(server).unwrap_or(Step::Remove(server))
    }

    /// Transfers leadership if this server is the leader and another one can take over.
    fn hand_over(&self, from: Server) -> Option<Step> {
        self.cluster.leader.filter(|leader| *leader == from)?;
        let fit = |server: &Server| {
            *server != from
                && self.has_volume(*server)
                && self.pod(*server).is_some_and(|pod| pod.ready && !pod.terminating)
        };
        // Prefer a server that is already up to date, so that leadership is not transferred again.
        let others = self.cluster.voters.iter().copied().filter(fit);
        let to =
            others.min_by_key(|server| (!self.pod(*server).is_some_and(|pod| pod.up_to_date), *server))?;
        Some(Step::Transfer { from, to })
    }

    /// Returns whether a server has left the cluster and is not about to join.
    fn has_left(&self, server: Server) -> bool {
        !self.is_member(server) && self.record.newcomer.is_none_or(|newcomer| newcomer.server != server)
    }

    /// Stops servers that have left the cluster, and then deletes their volumes.
    fn clean_up(&self) -> Option<Step> {
        let gone = |server: &Server| self.has_left(*server);
        if let Some((server, _)) =
            self.seen.pods.iter().find(|(server, pod)| gone(server) && !pod.terminating)
        {
            return Some(Step::DeletePod(*server));
        }
        let left = self.record.volumes.keys().copied().filter(gone);
        left.filter(|server| self.pod(*server).is_none()).find_map(|server| match self.volume(server) {
            Some(volume) if volume.terminating => None,
            Some(_) => Some(Step::DeleteVolume(server)),
            None => Some(self.write(|record| drop(record.volumes.remove(&server)))),
        })
    }

    fn await_clean_up(&self) -> Option<Step> {
        if let Some(server) = self.seen.pods.keys().find(|server| self.has_left(**server)) {
            return Some(Step::Wait(WaitReason::Pod(*server)));
        }
        let volume = self.record.volumes.keys().find(|server| self.has_left(**server))?;
        Some(Step::Wait(WaitReason::Volume(*volume)))
    }

    fn roll_out(&self) -> Option<Step> {
        let members = || self.cluster.voters.iter().copied().rev();
        let is = |server: Server, of: fn(&Pod) -> bool| self.pod(server).is_some_and(of);
        if let Some(ends) = members().find(|server| is(*server, |pod| pod.terminating)) {
            return Some(Step::Wait(WaitReason::Pod(ends)));
        }
        let is_outdated = |server: &Server| is(*server, |pod| !pod.up_to_date);
        let is_ready = |server: &Server| is(*server, |pod| pod.ready);
        if let Some(starts) = members().find(|server| !is_outdated(server) && !is_ready(server)) {
            return Some(Step::Wait(WaitReason::Starting(starts)));
        }
        // Unhealthy servers are restarted first, and the leader last.
        let next = members()
            .filter(is_outdated)
            .min_by_key(|server| (is_ready(server), Some(*server) == self.cluster.leader))?;
        match self.seen.backup {
            _ if !self.wanted.backup => {}
            Backup::None => return Some(Step::Backup),
            Backup::Running => return Some(Step::Wait(WaitReason::Backup)),
            Backup::Failed => return Some(Step::Stop(Problem::BackupFailed)),
            Backup::Complete => {}
        }
        Some(self.hand_over(next).unwrap_or_else(|| self.restart(next)))
    }

    fn restart(&self, server: Server) -> Step {
        if self.cluster.voters.len() > 2 { Step::DeletePod(server) } else { Step::Interrupt(server) }
    }
}
