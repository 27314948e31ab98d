//! A model of the parts of Kubernetes and of a cluster's servers that the operator interacts with.

mod events;
mod servers;
mod settle;

use operator::plan::{
    DesiredState, Failure, Newcomer, ObservedState, Pod, Record, StartMode, Step, Task, Template,
    Volume,
};
use raftlab_types::Server;
use std::collections::{BTreeMap, BTreeSet};

/// An image that does not exist because its name is misspelt.
pub(crate) const MISSING_IMAGE: u8 = 9;
/// An image that passes the operator's check, but whose server exits.
pub(crate) const CRASHING_IMAGE: u8 = 8;

/// The memory limit of a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Memory {
    #[default]
    Enough,
    /// The quota does not allow the pod.
    TooMuch,
    /// Kubernetes accepts the pod, but it never starts.
    TooLittle,
}

impl Memory {
    fn settings(self) -> &'static str {
        match self {
            Memory::Enough => "",
            Memory::TooMuch => "too much",
            Memory::TooLittle => "too little",
        }
    }
}

/// What a user asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Spec {
    pub(crate) size: u8,
    pub(crate) image: u8,
    pub(crate) memory: Memory,
    /// Whether the storage class does not exist.
    pub(crate) lacks_class: bool,
}

impl Spec {
    /// Returns a spec that works.
    pub(crate) fn new(size: u8, image: u8) -> Spec {
        Spec { size, image, ..Spec::default() }
    }
}

fn template(image: u8, memory: Memory) -> Template {
    Template { image: image.to_string(), settings: memory.settings().to_owned() }
}

fn failure(image: u8) -> Option<Failure> {
    match image {
        MISSING_IMAGE => Some(Failure::Image),
        CRASHING_IMAGE => Some(Failure::Crash),
        _ => None,
    }
}

/// An object that Kubernetes can refuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Object {
    Pod(Server),
    Volume(Server),
    Task,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct ModelVolume {
    uid: u8,
    /// The ID in its files, which changes if they are erased.
    disk: u8,
    terminating: bool,
    /// Whether it has no storage, because its class does not exist.
    is_pending: bool,
    unused: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ModelPod {
    image: u8,
    memory: Memory,
    start: StartMode,
    /// The disk that the pod's server started with.
    disk: Option<u8>,
    terminating: bool,
    incarnation: u8,
}

/// The failures and user requests that may still occur.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Disruptions {
    /// Volumes that are lost together with their pods.
    pub(crate) losses: u8,
    /// Volumes that a user deletes while their pods are running.
    pub(crate) deletions: u8,
    /// Volumes whose files are erased, after which their containers restart.
    pub(crate) erasures: u8,
    /// Calls that the operator gives up on.
    pub(crate) lost_calls: u8,
    /// Pods that are evicted, and must be recreated.
    pub(crate) evictions: u8,
    /// Objects that Kubernetes refuses to create for some time.
    pub(crate) refusals: u8,
    /// Pending volumes that get storage after all.
    pub(crate) late_bindings: u8,
    /// Future changes to the spec.
    pub(crate) spec_changes: Vec<Spec>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct World {
    spec: Spec,
    disruptions: Disruptions,
    /// The object that Kubernetes currently refuses.
    refused_object: Option<Object>,
    /// The servers whose pods the operators remember as refused.
    refused_pods: BTreeSet<Server>,
    record: Option<Record>,
    volumes: BTreeMap<Server, ModelVolume>,
    pods: BTreeMap<Server, ModelPod>,
    /// The number of volumes and pods created for each server.
    created_counts: BTreeMap<Server, (u8, u8)>,
    /// The disk that the cluster has recorded for each server.
    known_disks: BTreeMap<Server, u8>,
    voters: BTreeSet<Server>,
    learner: Option<Newcomer>,
    leader: Option<Server>,
    /// Whether the cluster may lack volumes before it exists: because of a failure, or because one
    /// operator recorded an empty volume while another, which had read a later spec, deleted it.
    may_lack_volumes: bool,
    /// The images with which a server has started.
    started_images: BTreeSet<u8>,
    /// The images that have been checked, and those before which a backup was taken.
    checked_images: BTreeSet<u8>,
    backed_up_images: BTreeSet<u8>,
    /// The server that a user has selected for recovery after a majority was lost, and whether the
    /// new cluster has been created.
    recover: Option<(Server, bool)>,
}

/// The state on which an operator bases a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct StepBasis {
    record: Option<Record>,
    spec: Spec,
    volume: Option<ModelVolume>,
    /// The pod affected by the step, and the number of pods and volumes created for its server.
    pod: Option<ModelPod>,
    created_counts: Option<(u8, u8)>,
}

impl World {
    /// Returns the state that is relevant to this step.
    pub(crate) fn step_basis(&self, step: &Step) -> StepBasis {
        let mut basis = StepBasis::default();
        match step {
            Step::Write(_) | Step::Join(..) | Step::CreatePod(..) => {
                basis.record = self.record.clone()
            }
            Step::CreateVolume(_) => {
                (basis.record, basis.spec.lacks_class) =
                    (self.record.clone(), self.spec.lacks_class);
            }
            Step::Backup | Step::CheckImage => basis.spec.image = self.spec.image,
            Step::DeletePod(server) | Step::Interrupt(server) | Step::DeleteVolume(server) => {
                if let Step::DeleteVolume(_) = step {
                    (basis.record, basis.volume) =
                        (self.record.clone(), self.volumes.get(server).copied());
                }
                (basis.pod, basis.created_counts) =
                    (self.pods.get(server).copied(), self.created_counts.get(server).copied());
            }
            _ => {}
        }
        basis
    }

    /// Returns the state without the parts that no operator can observe.
    pub(crate) fn observable_state(&self) -> World {
        World {
            disruptions: Disruptions::default(),
            known_disks: BTreeMap::new(),
            voters: BTreeSet::new(),
            learner: None,
            leader: None,
            refused_object: None,
            started_images: BTreeSet::new(),
            ..self.clone()
        }
    }

    pub(crate) fn new(spec: Spec, disruptions: Disruptions, operator_count: usize) -> World {
        World { spec, disruptions, may_lack_volumes: operator_count > 1, ..World::default() }
    }

    /// Returns whether the counters are still low enough that exploring further can lead to new
    /// states.
    pub(crate) fn is_within_bounds(&self) -> bool {
        self.created_counts.values().all(|(disks, pods)| *disks <= 2 && *pods <= 3)
    }

    /// Returns whether a server is running with the disk that the others have recorded for it.
    fn is_healthy(&self, server: Server) -> bool {
        let disk = self.pods.get(&server).and_then(|pod| pod.disk);
        disk.is_some()
            && self.known_disks.get(&server).is_none_or(|known_disk| disk == Some(*known_disk))
    }

    fn is_majority(&self, voters: &BTreeSet<Server>, excluded: Option<Server>) -> bool {
        voters.iter().filter(|voter| Some(**voter) != excluded && self.is_healthy(**voter)).count()
            * 2
            > voters.len()
    }

    /// Returns what the operator reads from Kubernetes.
    pub(crate) fn observe(&self) -> ObservedState {
        let is_ready = |server: Server| {
            self.leader.is_some() && self.voters.contains(&server) && self.is_healthy(server)
        };
        let pod = |(server, pod): (&Server, &ModelPod)| {
            let observed = Pod {
                template: template(pod.image, pod.memory),
                failure: self.pod_failure(*server, pod),
                running: pod.disk.is_some(),
                ready: is_ready(*server),
                terminating: pod.terminating,
                finished: false,
            };
            (*server, observed)
        };
        let volume = |(server, volume): (&Server, &ModelVolume)| {
            let outdated = volume.is_pending && !self.spec.lacks_class;
            (
                *server,
                Volume {
                    uid: volume.uid.to_string(),
                    terminating: volume.terminating,
                    outdated,
                    unused: volume.unused,
                },
            )
        };
        ObservedState {
            record: self.record.clone(),
            volumes: self.volumes.iter().map(volume).collect(),
            pods: self.pods.iter().map(pod).collect(),
            cluster: None,
            erased: BTreeMap::new(),
            refused_pods: self.refused_pods.clone(),
            image_check: match self.spec.image {
                image if !self.checked_images.contains(&image) => Task::None,
                MISSING_IMAGE => Task::Failed,
                _ => Task::Complete,
            },
            backup: if self.backed_up_images.contains(&self.spec.image) {
                Task::Complete
            } else {
                Task::None
            },
            recovered: self.recover.is_some_and(|(_, done)| done),
        }
    }

    pub(crate) fn desired(&self) -> DesiredState {
        let template = template(self.spec.image, self.spec.memory);
        DesiredState {
            size: self.spec.size,
            template,
            backup: true,
            recover: self.recover.map(|(server, _)| server),
        }
    }

    /// Returns whether a pod and a volume are unchanged, based on their versions as in Kubernetes.
    fn is_unchanged(&self, server: Server, basis: &StepBasis) -> bool {
        self.pods.get(&server).copied() == basis.pod
            && self.created_counts.get(&server).copied() == basis.created_counts
    }

    /// Executes the step that the operator decided on when it observed `basis`.
    ///
    /// # Panics
    /// Panics if the step loses data.
    pub(crate) fn apply_step(&mut self, step: &Step, basis: &StepBasis) {
        let created_counts =
            |world: &World, server| world.created_counts.get(&server).copied().unwrap_or_default();
        match step {
            Step::CreateVolume(server) if self.refused_object == Some(Object::Volume(*server)) => {}
            Step::Backup | Step::CheckImage if self.refused_object == Some(Object::Task) => {}
            Step::Write(record) if self.record == basis.record => {
                self.record = Some(record.clone());
                self.refused_pods.clear();
            }
            Step::CreateVolume(server)
                if !self.volumes.contains_key(server) && self.record == basis.record =>
            {
                let (disks, pods) = created_counts(self, *server);
                self.created_counts.insert(*server, (disks + 1, pods));
                self.volumes.insert(
                    *server,
                    ModelVolume {
                        uid: disks + 1,
                        disk: disks + 1,
                        terminating: false,
                        is_pending: basis.spec.lacks_class,
                        unused: true,
                    },
                );
            }
            Step::CreatePod(server, start)
                if !self.pods.contains_key(server) && self.record == basis.record =>
            {
                self.create_pod(*server, *start);
            }
            Step::DeletePod(server) if self.is_unchanged(*server, basis) => {
                // The operator asks for permission only if it knows a leader.
                let cluster = self.query_servers(self.observe()).cluster;
                let is_active_member = self.voters.contains(server)
                    && cluster.is_some_and(|cluster| cluster.leader.is_some())
                    && self.is_healthy(*server);
                if (!is_active_member
                    || self.learner.is_none() && self.is_majority(&self.voters, Some(*server)))
                    && let Some(pod) = self.pods.get_mut(server)
                {
                    pod.terminating = true;
                }
            }
            Step::Interrupt(server) if self.is_unchanged(*server, basis) => {
                self.pods.entry(*server).and_modify(|pod| pod.terminating = true);
            }
            Step::DeleteVolume(server)
                if self.is_unchanged(*server, basis)
                    && self.volumes.get(server) == basis.volume.as_ref()
                    && self.record == basis.record =>
            {
                let learner = self.learner.is_some_and(|newcomer| newcomer.server == *server);
                assert!(
                    !self.voters.contains(server) && !learner,
                    "deleted the volume of member {server}"
                );
                if let Some(volume) = self.volumes.get_mut(server) {
                    volume.terminating = true;
                }
            }
            Step::Transfer { from, to } if self.leader == Some(*from) && self.is_healthy(*to) => {
                self.leader = Some(*to).filter(|to| self.voters.contains(to)).or(self.leader);
            }
            Step::Join(server, replaces)
                if self.leader.is_some()
                    && self.learner.is_none()
                    && self.record == basis.record =>
            {
                if let Some(disk) = self.pods.get(server).and_then(|pod| pod.disk)
                    && *self.known_disks.entry(*server).or_insert(disk) == disk
                    && !self.voters.contains(server)
                {
                    self.learner = Some(Newcomer { server: *server, replaces: *replaces });
                }
            }
            Step::Remove(server) if self.leader.is_some() && self.learner.is_none() => {
                let remaining =
                    self.voters.iter().copied().filter(|voter| voter != server).collect();
                if self.is_majority(&remaining, None) && self.voters.contains(server) {
                    self.voters = remaining;
                    self.leader = self.leader.filter(|leader| leader != server);
                }
            }
            Step::Bootstrap(excluded) if self.voters.is_empty() => self.bootstrap(excluded),
            Step::Recover(server) => {
                assert!(
                    self.pods.is_empty(),
                    "another program may be using the volume of {server}"
                );
                let disk = self.volumes[server].disk;
                (self.voters, self.known_disks) = ([*server].into(), [(*server, disk)].into());
                (self.learner, self.recover) = (None, Some((*server, true)));
            }
            Step::CheckImage => drop(self.checked_images.insert(basis.spec.image)),
            Step::Backup => drop(self.backed_up_images.insert(basis.spec.image)),
            _ => {}
        }
    }

    fn create_pod(&mut self, server: Server, start: StartMode) {
        let record = self.record.as_ref().expect("pods are created from a record");
        if let Some(volume) = self
            .volumes
            .get_mut(&server)
            .filter(|volume| volume.uid.to_string() == record.volumes[&server])
        {
            volume.unused = false;
        }
        let template = &record.templates[&server];
        if template.settings == Memory::TooMuch.settings()
            || self.refused_object == Some(Object::Pod(server))
        {
            self.refused_pods.insert(server);
            return;
        }
        let image = template.image.parse().expect("images are numbers");
        if !self.voters.is_empty() && !self.started_images.contains(&image) {
            assert!(
                image != MISSING_IMAGE && self.backed_up_images.contains(&image),
                "{server} got its image too early: {self:#?}"
            );
        }
        let memory = if template.settings.is_empty() { Memory::Enough } else { Memory::TooLittle };

        let incarnation = &mut self.created_counts.entry(server).or_default().1;
        *incarnation += 1;
        self.pods.insert(
            server,
            ModelPod {
                image,
                memory,
                start,
                disk: None,
                terminating: false,
                incarnation: *incarnation,
            },
        );
        self.refused_pods.remove(&server);

        let broken_count = self.pods.values().filter(|pod| failure(pod.image).is_some()).count();
        assert!(
            self.voters.is_empty() || broken_count <= 1,
            "an unusable image stops several servers: {self:#?}"
        );
    }

    /// Creates the cluster from the available initial members, if all except `excluded` are running
    /// and form a majority.
    fn bootstrap(&mut self, excluded: &[Server]) {
        let as_running_founder = |(server, pod): (&Server, &ModelPod)| match pod.start {
            StartMode::Bootstrap(last_founder) => {
                pod.disk.map(|disk| (*server, disk, last_founder))
            }
            StartMode::Join(_) => None,
        };
        let running_founders: Vec<_> = self.pods.iter().filter_map(as_running_founder).collect();
        let Some((_, _, last_founder)) = running_founders.first().copied() else { return };
        let founders: BTreeSet<Server> = (1..=last_founder.0).map(Server).collect();
        if self.voters.is_empty()
            && running_founders.len() * 2 > founders.len()
            && founders.iter().all(|founder| {
                excluded.contains(founder)
                    || running_founders.iter().any(|(server, ..)| server == founder)
            })
        {
            assert!(self.known_disks.is_empty(), "created a cluster that already has data");
            self.known_disks =
                running_founders.iter().map(|(server, disk, _)| (*server, *disk)).collect();
            self.voters = founders;
        }
    }
}
