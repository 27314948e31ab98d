//! The observed and the desired state.

use raftlab_types::Server;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The desired state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Desired {
    /// The number of servers.
    pub size: u8,
    /// Whether to take a backup before an image change.
    pub backup: bool,
    /// The server whose volume is used to create a new cluster after the others are permanently lost.
    pub recover: Option<Server>,
}

/// The operator's persistent state. A write succeeds only if the record is unchanged since it was read.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Record {
    /// The highest ID among the initial members, which are numbered from s1.
    pub founders: Server,
    /// The stage of the cluster's creation.
    pub stage: Stage,
    /// The last server ID that was assigned.
    pub given: Server,
    /// The UID of each server's volume.
    pub volumes: BTreeMap<Server, String>,
    /// The server that is being added.
    pub newcomer: Option<Newcomer>,
    /// The current or last recovery from a single volume.
    pub recovery: Option<Recovery>,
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
    /// The volumes are being created. They are still empty, so a missing one is simply created again.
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
pub struct Observed {
    /// The record; none for a new cluster.
    pub record: Option<Record>,
    /// The volumes.
    pub volumes: BTreeMap<Server, Volume>,
    /// The pods.
    pub pods: BTreeMap<Server, Pod>,
    /// The cluster as reported by its servers, if any responds.
    pub cluster: Option<Cluster>,
    /// The state of the backup taken before an image change.
    pub backup: Backup,
    /// Whether the recorded recovery has finished.
    pub recovered: bool,
}

/// The volume of a server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Volume {
    /// The UID of the volume.
    pub uid: String,
    /// Whether it is being deleted.
    pub terminating: bool,
}

/// The pod of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pod {
    /// Whether it matches the desired image and settings.
    pub up_to_date: bool,
    /// Whether its program is running.
    pub running: bool,
    /// Whether its server is a member of the cluster and has caught up.
    pub ready: bool,
    /// Whether it is being deleted.
    pub terminating: bool,
    /// Whether it has terminated and will not be restarted.
    pub finished: bool,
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
}

/// The state of the backup taken before an image change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Backup {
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
