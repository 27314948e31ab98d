//! The steps that the operator can take, and the reasons to wait or stop.

use crate::plan::Record;
use raftlab_types::Server;

/// The next step. Every step is safe to execute late or more than once.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// Write the record, unless it has changed since it was read.
    Write(Record),
    /// Create a server's volume, unless one with that name exists or the record has changed since
    /// it was read.
    CreateVolume(Server),
    /// Start a server on its volume, unless the record has changed since it was read.
    CreatePod(Server, StartMode),
    /// Delete the observed pod. If its server is a member, the other servers must first confirm
    /// that they will still have a quorum.
    DeletePod(Server),
    /// Delete the observed pod without asking the others: with one or two servers, an outage cannot
    /// be avoided, and a fenced server is of no use to them.
    Interrupt(Server),
    /// Delete the observed volume, unless it or the record has changed since it was read.
    DeleteVolume(Server),
    /// Transfer leadership to another server.
    Transfer {
        /// The current leader.
        from: Server,
        /// The new leader.
        to: Server,
    },
    /// Add a server to the cluster, optionally replacing another, unless the record has changed
    /// since it was read. A server also asks to join on its own, but only the first time it starts.
    Join(Server, Option<Server>),
    /// Remove a member from the cluster.
    Remove(Server),
    /// Bootstrap the cluster without these initial members, which were lost before it could be
    /// created.
    Bootstrap(Vec<Server>),
    /// Check that the desired image can be pulled and contains the programs.
    CheckImage,
    /// Take a backup.
    Backup,
    /// Create a new cluster from this server's volume, which is not in use by any pod.
    Recover(Server),
    /// Wait for an operation in progress.
    Wait(WaitReason),
    /// Stop until a user makes a decision.
    Stop(Problem),
    /// The observed state matches the desired one.
    Done,
}

/// How a server joins its cluster the first time it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StartMode {
    /// The server bootstraps the cluster together with the other initial members, from s1 up to the
    /// given ID.
    Bootstrap(Server),
    /// The server joins an existing cluster, optionally replacing another server.
    Join(Option<Server>),
}

/// What the operator is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum WaitReason {
    /// A volume that is being deleted.
    Volume(Server),
    /// A pod that is being deleted.
    Pod(Server),
    /// A server that is not ready yet.
    Starting(Server),
    /// A new server that is catching up.
    CatchingUp(Server),
    /// A membership change.
    Change,
    /// An election.
    Leader,
    /// The check of the desired image.
    ImageCheck,
    /// A backup.
    Backup,
}

/// A problem that requires a user decision.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Problem {
    /// The number of servers is 0.
    NoServers,
    /// There are volumes, but no record of which servers they belong to.
    NoRecord,
    /// All server IDs have been used.
    NoIds,
    /// A majority of the volumes have been lost. Contains the remaining servers.
    MajorityLost(Vec<Server>),
    /// This server claims to be the only member, although the operator has not removed the others.
    SecondCluster(Server),
    /// Servers have lost their files, and no voter is known to have kept them.
    Erased {
        /// The servers whose files were erased or replaced.
        servers: Vec<Server>,
        /// The other servers that have a volume.
        others: Vec<Server>,
    },
    /// A recovery was requested, but the majority has not been lost.
    NothingToRecover,
    /// The desired image cannot be pulled, or lacks a program.
    ImageUnusable,
    /// The backup before an image change failed.
    BackupFailed,
}
