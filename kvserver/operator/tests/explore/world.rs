//! A model of the parts of Kubernetes and of a cluster's servers that the operator interacts with.

use operator::plan::{
    Backup, Cluster, Desired, Newcomer, Observed, Pod, Problem, Record, Stage, StartMode, Step, Volume, plan,
};
use raftlab_types::Server;
use std::collections::{BTreeMap, BTreeSet};

/// An image that does not exist because its name is misspelt.
pub(crate) const MISSING_IMAGE: u8 = 9;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ModelPod {
    program: u8,
    start: StartMode,
    /// The disk that the pod's server started with.
    disk: Option<u8>,
    ends: bool,
    born: u8,
}

/// The failures and user requests that may still occur.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Disruptions {
    /// Volumes that are lost together with their pods.
    pub(crate) losses: u8,
    /// Volumes that a user deletes while their pods are running.
    pub(crate) deletions: u8,
    /// Pods that are evicted.
    pub(crate) evictions: u8,
    /// Future changes to the desired size and image.
    pub(crate) spec_changes: Vec<(u8, u8)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct World {
    pub(crate) size: u8,
    pub(crate) program: u8,
    pub(crate) future: Disruptions,
    record: Option<Record>,
    /// The disk behind each volume, and whether the volume is being deleted.
    volumes: BTreeMap<Server, (u8, bool)>,
    pods: BTreeMap<Server, ModelPod>,
    /// The number of volumes and pods created for each server.
    created: BTreeMap<Server, (u8, u8)>,
    /// The disk that the cluster has recorded for each server.
    known_disks: BTreeMap<Server, u8>,
    voters: BTreeSet<Server>,
    learner: Option<Newcomer>,
    leader: Option<Server>,
    saved: u8,
    /// The server that a user has selected for recovery after a majority was lost, and whether the new cluster has been
    /// created.
    recover: Option<(Server, bool)>,
}

/// The state on which an operator bases a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct StepBasis {
    record: Option<Record>,
    program: u8,
    /// The pod affected by the step, and the number of pods and volumes created for its server.
    pod: Option<ModelPod>,
    made: Option<(u8, u8)>,
}

impl World {
    /// Returns the state that is relevant to this step.
    pub(crate) fn step_basis(&self, step: &Step) -> StepBasis {
        let mut glimpse = StepBasis::default();
        match step {
            Step::Write(_) | Step::Join(..) => glimpse.record = self.record.clone(),
            Step::CreatePod(..) => (glimpse.record, glimpse.program) = (self.record.clone(), self.program),
            Step::Backup => glimpse.program = self.program,
            Step::DeletePod(server) | Step::Interrupt(server) | Step::DeleteVolume(server) => {
                (glimpse.pod, glimpse.made) =
                    (self.pods.get(server).copied(), self.created.get(server).copied());
            }
            _ => {}
        }
        glimpse
    }

    /// Returns the state without the parts that no operator can observe.
    pub(crate) fn visible(&self) -> World {
        World {
            future: Disruptions::default(),
            known_disks: BTreeMap::new(),
            voters: BTreeSet::new(),
            learner: None,
            leader: None,
            ..self.clone()
        }
    }

    pub(crate) fn new(size: u8, future: Disruptions) -> World {
        World {
            size,
            program: 0,
            future,
            record: None,
            volumes: BTreeMap::new(),
            pods: BTreeMap::new(),
            created: BTreeMap::new(),
            known_disks: BTreeMap::new(),
            voters: BTreeSet::new(),
            learner: None,
            leader: None,
            saved: 0,
            recover: None,
        }
    }

    /// Returns whether the counters are still low enough that exploring further can lead to new states.
    pub(crate) fn is_within_bounds(&self) -> bool {
        self.created.values().all(|(disks, pods)| *disks <= 2 && *pods <= 3)
    }

    /// Returns whether a server is running with the disk that the others have recorded for it.
    fn is_healthy(&self, server: Server) -> bool {
        let disk = self.pods.get(&server).and_then(|pod| pod.disk);
        disk.is_some() && self.known_disks.get(&server).is_none_or(|met| disk == Some(*met))
    }

    fn is_majority(&self, voters: &BTreeSet<Server>, without: Option<Server>) -> bool {
        voters.iter().filter(|voter| Some(**voter) != without && self.is_healthy(**voter)).count() * 2
            > voters.len()
    }

    /// Returns what the operator reads from Kubernetes.
    pub(crate) fn observe(&self) -> Observed {
        let is_ready = |server: Server| {
            self.leader.is_some() && self.voters.contains(&server) && self.is_healthy(server)
        };
        let pod = |(server, pod): (&Server, &ModelPod)| {
            let seen = Pod {
                up_to_date: pod.program == self.program,
                running: pod.disk.is_some(),
                ready: is_ready(*server),
                terminating: pod.ends,
                finished: false,
            };
            (*server, seen)
        };
        let volume = |(server, (disk, ends)): (&Server, &(u8, bool))| {
            (*server, Volume { uid: disk.to_string(), terminating: *ends })
        };
        Observed {
            record: self.record.clone(),
            volumes: self.volumes.iter().map(volume).collect(),
            pods: self.pods.iter().map(pod).collect(),
            cluster: None,
            backup: if self.saved == self.program { Backup::Complete } else { Backup::None },
            recovered: self.recover.is_some_and(|(_, done)| done),
        }
    }

    /// Returns what the servers report.
    pub(crate) fn query_servers(&self) -> Option<Cluster> {
        let knows = |server: &Server| self.is_healthy(*server);
        (!self.voters.is_empty() && self.pods.keys().any(knows)).then(|| Cluster {
            leader: self.leader,
            voters: self.voters.clone(),
            learners: self.learner.iter().map(|newcomer| newcomer.server).collect(),
            changing: self.learner.is_some(),
        })
    }

    pub(crate) fn wanted(&self) -> Desired {
        Desired { size: self.size, backup: true, recover: self.recover.map(|(server, _)| server) }
    }

    /// Returns whether a pod and a volume are unchanged, based on their versions as in Kubernetes.
    fn is_unchanged(&self, server: Server, before: &StepBasis) -> bool {
        self.pods.get(&server).copied() == before.pod && self.created.get(&server).copied() == before.made
    }

    /// Executes the step that the operator decided on when it observed `before`.
    ///
    /// # Panics
    /// Panics if the step loses data.
    pub(crate) fn act(&mut self, step: &Step, before: &StepBasis) {
        let made = |world: &World, server| world.created.get(&server).copied().unwrap_or_default();
        match step {
            Step::Write(record) if self.record == before.record => self.record = Some(record.clone()),
            Step::CreateVolume(server) if !self.volumes.contains_key(server) => {
                let (disks, pods) = made(self, *server);
                self.created.insert(*server, (disks + 1, pods));
                self.volumes.insert(*server, (disks + 1, false));
            }
            Step::CreatePod(server, start)
                if !self.pods.contains_key(server) && self.record == before.record =>
            {
                let (disks, born) = made(self, *server);
                self.created.insert(*server, (disks, born + 1));
                let program = before.program;
                let pod = ModelPod { program, start: *start, disk: None, ends: false, born: born + 1 };
                self.pods.insert(*server, pod);
            }
            Step::DeletePod(server) if self.is_unchanged(*server, before) => {
                let member =
                    self.voters.contains(server) && self.leader.is_some() && self.is_healthy(*server);
                if (!member || self.learner.is_none() && self.is_majority(&self.voters, Some(*server)))
                    && let Some(pod) = self.pods.get_mut(server)
                {
                    pod.ends = true;
                }
            }
            Step::Interrupt(server) if self.is_unchanged(*server, before) => {
                self.pods.entry(*server).and_modify(|pod| pod.ends = true);
            }
            Step::DeleteVolume(server) if self.is_unchanged(*server, before) => {
                let learner = self.learner.is_some_and(|newcomer| newcomer.server == *server);
                assert!(!self.voters.contains(server) && !learner, "deleted the volume of member {server}");
                if let Some(volume) = self.volumes.get_mut(server) {
                    volume.1 = true;
                }
            }
            Step::Transfer { from, to } if self.leader == Some(*from) && self.is_healthy(*to) => {
                self.leader = Some(*to).filter(|to| self.voters.contains(to)).or(self.leader);
            }
            Step::Join(server, replaces)
                if self.leader.is_some() && self.learner.is_none() && self.record == before.record =>
            {
                if let Some(disk) = self.pods.get(server).and_then(|pod| pod.disk)
                    && *self.known_disks.entry(*server).or_insert(disk) == disk
                    && !self.voters.contains(server)
                {
                    self.learner = Some(Newcomer { server: *server, replaces: *replaces });
                }
            }
            Step::Remove(server) if self.leader.is_some() && self.learner.is_none() => {
                let stay = self.voters.iter().copied().filter(|voter| voter != server).collect();
                if self.is_majority(&stay, None) && self.voters.contains(server) {
                    self.voters = stay;
                    self.leader = self.leader.filter(|leader| leader != server);
                }
            }
            Step::Bootstrap(without) if self.voters.is_empty() => self.bootstrap(without),
            Step::Recover(server) => {
                assert!(self.pods.is_empty(), "another program may be using the volume of {server}");
                let disk = self.volumes[server].0;
                (self.voters, self.known_disks) = ([*server].into(), [(*server, disk)].into());
                (self.learner, self.recover) = (None, Some((*server, true)));
            }
            Step::Backup => self.saved = before.program,
            _ => {}
        }
    }

    /// Creates the cluster from the available initial members, if all except `without` are running and form a majority.
    fn bootstrap(&mut self, without: &[Server]) {
        let found = |(server, pod): (&Server, &ModelPod)| match pod.start {
            StartMode::Bootstrap(last) => pod.disk.map(|disk| (*server, disk, last)),
            StartMode::Join(_) => None,
        };
        let there: Vec<_> = self.pods.iter().filter_map(found).collect();
        let Some((_, _, last)) = there.first().copied() else { return };
        let all: BTreeSet<Server> = (1..=last.0).map(Server).collect();
        if self.voters.is_empty()
            && there.len() * 2 > all.len()
            && all.iter().all(|founder| {
                without.contains(founder) || there.iter().any(|(server, ..)| server == founder)
            })
        {
            assert!(self.known_disks.is_empty(), "created a cluster that already has data");
            self.known_disks = there.iter().map(|(server, disk, _)| (*server, *disk)).collect();
            self.voters = all;
        }
    }

    /// Returns all successor states that arise without operator steps, failures or user requests.
    pub(crate) fn events(&self) -> Vec<World> {
        let mut next = Vec::new();
        let mut then = |change: &dyn Fn(&mut World)| {
            let mut world = self.clone();
            change(&mut world);
            if world != *self {
                next.push(world);
            }
        };
        for (server, pod) in &self.pods {
            if pod.ends {
                then(&|world| world.lose_pod(*server));
            } else if let (None, Some((disk, _))) = (pod.disk, self.volumes.get(server))
                && pod.program != MISSING_IMAGE
            {
                then(&|world| world.pods.get_mut(server).expect("the pod exists").disk = Some(*disk));
            }
        }
        for (server, (_, ends)) in &self.volumes {
            if *ends && !self.pods.contains_key(server) {
                then(&|world| world.volumes.retain(|other, _| other != server));
            }
        }
        then(&|world| world.bootstrap(&[]));
        if self.leader.is_none() && self.is_majority(&self.voters, None) {
            then(&|world| world.leader = world.voters.iter().copied().find(|voter| world.is_healthy(*voter)));
        }
        if let (Some(_), Some(newcomer)) = (self.leader, self.learner) {
            let replaced = newcomer.replaces;
            then(&|world| {
                world.learner = None;
                if world.is_healthy(newcomer.server) {
                    world.voters.retain(|voter| Some(*voter) != replaced);
                    world.voters.insert(newcomer.server);
                    world.leader = world.leader.filter(|leader| world.voters.contains(leader));
                }
            });
        } else if self.leader.is_some() {
            for (server, pod) in &self.pods {
                let StartMode::Join(replaces) = pod.start else { continue };
                // A former member does not ask to rejoin on its own.
                if pod.disk.is_some() && !self.known_disks.contains_key(server) && !pod.ends {
                    then(&|world| {
                        world.known_disks.insert(*server, pod.disk.expect("the server is running"));
                        world.learner = Some(Newcomer { server: *server, replaces });
                    });
                }
            }
        }
        next
    }

    fn lose_pod(&mut self, server: Server) {
        self.pods.remove(&server);
        self.leader = self.leader.filter(|leader| *leader != server && self.is_majority(&self.voters, None));
    }

    /// Returns the states after each possible failure or user request.
    pub(crate) fn disruptions(&self) -> Vec<World> {
        let mut next = Vec::new();
        let mut then = |change: &dyn Fn(&mut World)| {
            let mut world = self.clone();
            change(&mut world);
            next.push(world);
        };
        for server in self.volumes.keys().filter(|_| self.future.losses > 0) {
            then(&|world| {
                world.future.losses -= 1;
                world.volumes.remove(server);
                world.lose_pod(*server);
            });
        }
        for server in self.volumes.keys().filter(|_| self.future.deletions > 0) {
            then(&|world| {
                world.future.deletions -= 1;
                world.volumes.get_mut(server).expect("the volume exists").1 = true;
            });
        }
        for server in self.pods.keys().filter(|_| self.future.evictions > 0) {
            then(&|world| {
                world.future.evictions -= 1;
                world.lose_pod(*server);
            });
        }
        if let Some((size, program)) = self.future.spec_changes.first().copied() {
            then(&|world| {
                world.future.spec_changes.remove(0);
                (world.size, world.program) = (size, program);
            });
        }
        next
    }

    /// Runs a single operator that observes everything at once, until nothing changes. Returns all intermediate states.
    ///
    /// # Panics
    /// Panics if the result is not the desired state.
    pub(crate) fn settle(&self, known: &dyn Fn(&World) -> bool) -> Vec<World> {
        let mut way = vec![self.clone()];
        loop {
            let world = way.last().expect("the path is not empty");
            if known(world) {
                return way;
            }
            assert!(way.len() < 200, "the operator does not terminate: {:#?}", &way[190..]);
            let next = match world.events().into_iter().next() {
                Some(next) => next,
                None => {
                    let seen = Observed { cluster: world.query_servers(), ..world.observe() };
                    let step = plan(&seen, &world.wanted());
                    let mut next = world.clone();
                    match &step {
                        Step::Done => return world.check_done(way.clone()),
                        Step::Stop(problem) => match world.check_stopped(problem) {
                            Some(left) if world.recover.is_none() => next.recover = Some((left, false)),
                            _ => return way,
                        },
                        Step::Wait(_) if world.program == MISSING_IMAGE => {
                            let begun =
                                world.record.as_ref().is_some_and(|record| record.stage == Stage::Founded);
                            assert!(
                                !begun || world.leader.is_some(),
                                "the operator restarts too many servers: {world:#?}"
                            );
                            return way;
                        }
                        step => next.act(step, &world.step_basis(step)),
                    }
                    assert!(next != *world, "{step:?} has no effect: {world:#?}");
                    next
                }
            };
            way.push(next);
        }
    }

    fn check_done(&self, way: Vec<World>) -> Vec<World> {
        let current = self.pods.values().all(|pod| pod.program == self.program);
        assert!(
            self.voters.len() == usize::from(self.size) && self.voters.iter().eq(self.pods.keys()) && current,
            "the result is not the desired state: {self:#?}"
        );
        way
    }

    /// Checks that a majority is lost. Returns a server that still has its volume.
    fn check_stopped(&self, problem: &Problem) -> Option<Server> {
        let has_disk = |voter: &&Server| {
            let disk = self.volumes.get(voter).map(|(disk, _)| disk);
            disk.is_some_and(|disk| self.known_disks.get(voter).is_none_or(|met| met == disk))
        };
        let count = self.voters.iter().filter(has_disk).count();
        let Problem::MajorityLost(left) = problem else {
            panic!("stopped unexpectedly ({problem:?}): {self:#?}")
        };
        assert!(count * 2 <= self.voters.len(), "stopped without a reason ({problem:?}): {self:#?}");
        left.first().copied().filter(|left| self.voters.contains(left))
    }
}
