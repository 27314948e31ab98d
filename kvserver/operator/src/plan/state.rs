//! The observed and the desired state.

use raftlab_types::Server;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The desired state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DesiredState {
    /// The number of servers.
    pub size: u8,
    /// What every server should run.
    pub template: Template,
    /// Whether to take a backup before an image change.
    pub backup: bool,
    /// The server whose volume is used to create a new cluster after the others are permanently
    /// lost.
    pub recover: Option<Server>,
}

/// The part of a pod that users choose. Changing it requires a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Template {
    /// The container image.
    pub image: String,
    /// Everything else, such as resource limits. The plan only compares it.
    pub settings: String,
}

/// The operator's persistent state. A write succeeds only if the record is unchanged since it was
/// read.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Record {
    /// The highest ID among the initial members, which are numbered from s1.
    pub founders: Server,
    /// The stage of the cluster's creation.
    pub stage: Stage,
    /// The last server ID that was assigned.
    #[serde(rename = "given")]
    pub last_id: Server,
    /// The UID of each server's volume.
    pub volumes: BTreeMap<Server, String>,
    /// What each server that has a volume runs. Version 0.1 did not record this.
    #[serde(default)]
    pub templates: BTreeMap<Server, Template>,
    /// The server that is being added.
    pub newcomer: Option<Newcomer>,
    /// The current or last recovery from a single volume.
    pub recovery: Option<Recovery>,
    /// The ID in each voter's data directory. A server whose files are erased draws a new one.
    #[serde(default)]
    pub disks: BTreeMap<Server, u64>,
    /// The servers that the operator has decided to remove, with their volumes. The decision is
    /// never withdrawn, because a request that timed out may still take effect.
    #[serde(default)]
    pub removed: BTreeSet<Server>,
    /// The servers that must not run, because they have created a second cluster.
    #[serde(default)]
    pub fenced: BTreeSet<Server>,
}

impl Record {
    /// Returns the record of a new cluster.
    pub fn new(size: u8) -> Record {
        Record {
            founders: Server(size),
            stage: Stage::Volumes,
            last_id: Server(size),
            volumes: BTreeMap::new(),
            templates: BTreeMap::new(),
            newcomer: None,
            recovery: None,
            disks: BTreeMap::new(),
            removed: BTreeSet::new(),
            fenced: BTreeSet::new(),
        }
    }

    /// Whether a server that reports this disk has lost the files that it had.
    pub fn is_erased(&self, server: Server, disk: u64) -> bool {
        self.disks.get(&server).is_some_and(|recorded| *recorded != disk)
    }

    /// Returns the initial members.
    pub(crate) fn founder_ids(&self) -> impl Iterator<Item = Server> + use<> {
        let Server(last_founder) = self.founders;
        (1..=last_founder).map(Server)
    }
}

/// The creation of a new cluster from one server's volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Recovery {
    /// The server whose volume is used.
    pub server: Server,
    /// Whether the recovery is complete. Until then, no other step is taken.
    pub done: bool,
}

/// The stage of a cluster's creation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Stage {
    /// The volumes are being created. They are still empty, so a missing one is simply created
    /// again.
    Volumes,
    /// The servers are starting and contacting each other.
    Servers,
    /// The cluster has had a leader.
    Founded,
}

/// A server that is being added to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Newcomer {
    /// Its ID, which no other server has used.
    pub server: Server,
    /// The server that it replaces.
    pub replaces: Option<Server>,
}

/// The observed state. Its fields may have been read at different times.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ObservedState {
    /// The record; none for a new cluster.
    pub record: Option<Record>,
    /// The volumes.
    pub volumes: BTreeMap<Server, Volume>,
    /// The pods.
    pub pods: BTreeMap<Server, Pod>,
    /// The cluster as reported by its servers, if any responds.
    pub cluster: Option<Cluster>,
    /// The servers that respond, but are [erased](Record::is_erased). `cluster` ignores them.
    pub erased: BTreeMap<Server, Erased>,
    /// The servers whose pods Kubernetes has just refused to create.
    pub refused_pods: BTreeSet<Server>,
    /// The check that the desired image can be pulled and contains the programs.
    pub image_check: Task,
    /// The backup taken before an image change.
    pub backup: Task,
    /// Whether the recorded recovery has finished.
    pub recovered: bool,
}

/// What a server does after it has lost its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Erased {
    /// It leads a new cluster, whose only member it is.
    LeadsAlone,
    /// It depends on other servers, which reject it if they have their data.
    NeedsOthers,
}

/// The volume of a server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Volume {
    /// The UID of the volume.
    pub uid: String,
    /// Whether it is being deleted, or has lost its storage.
    pub terminating: bool,
    /// Whether it is still waiting for storage of a size or class that is no longer desired. It has
    /// no data, and Kubernetes does not allow changing it.
    pub outdated: bool,
    /// Whether it is certain that no pod has used it.
    pub unused: bool,
}

/// The pod of a server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Pod {
    /// The template from which it was created.
    pub template: Template,
    /// Why it does not run, unless it is merely starting.
    pub failure: Option<Failure>,
    /// Whether its program is running.
    pub running: bool,
    /// Whether its server is a member of the cluster and has caught up.
    pub ready: bool,
    /// Whether it is being deleted.
    pub terminating: bool,
    /// Whether it has terminated and will not be restarted.
    pub finished: bool,
}

/// Why a server does not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Failure {
    /// Kubernetes refuses its pod, or has no node for it.
    Placement,
    /// Its image cannot be pulled, or lacks the program.
    Image,
    /// Its program keeps exiting.
    Crash,
    /// Its pod has not started in the usual time, for another reason.
    Stuck,
}

/// The state of the cluster as reported by its servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Cluster {
    /// The leader, if a majority follows it.
    pub leader: Option<Server>,
    /// The voters.
    pub voters: BTreeSet<Server>,
    /// The learners, which receive the log but cannot vote yet.
    pub learners: BTreeSet<Server>,
    /// Whether a membership change is in progress.
    pub changing: bool,
    /// The disk IDs of the leader, and of the voters that follow it.
    pub disks: BTreeMap<Server, u64>,
}

/// The state of a pod that runs to completion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Task {
    /// Not started.
    #[default]
    None,
    /// In progress.
    Running,
    /// Complete.
    Complete,
    /// Failed.
    Failed,
}
