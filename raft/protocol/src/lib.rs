//! Replicates a project's [`StateMachine`] with the Raft of lab 2.
//!
//! Each server of a group starts a [`Replica`], and any node sends commands through a [`Client`].
//! A cluster can have several groups, and the judge checks Raft's rules in each. To write the
//! service yourself, use [`start_raft`].
//!
//! Every command goes through the log, even one that changes nothing, so only labs 2A to 2D are
//! needed.

mod client;
mod messages;
mod replica;

pub use client::Client;
pub use raft::{Deliver, Delivery, Raft};
pub use replica::Replica;

use labrpc::End;
use labrpc::schema::{Event, GroupId};
use protocol::{Environment, Node, Server};
use raft::core::{Config, Durability};
use raft::storage::Storage;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

const RAFT_SERVICE: &str = "raft";

/// The state that a group replicates. It starts as its default.
pub trait StateMachine: Default + Serialize + DeserializeOwned + 'static {
    /// An operation.
    type Command: Clone + Debug + Serialize + DeserializeOwned;
    /// Its result.
    type Output: Clone + Debug + Serialize + DeserializeOwned;

    /// The number of log entries between two snapshots. It is low, so that tests cover snapshots.
    const SNAPSHOT_INTERVAL: u64 = 50;

    /// Executes a command, on every server of the group and again after a restart. The result and
    /// the new state may depend only on the command and the old state.
    fn apply(&mut self, command: &Self::Command) -> Self::Output;
}

/// Starts Raft on a server of `group`. It takes over the server's disk, so a server can be in only
/// one group.
///
/// # Panics
/// Panics if the node is not in the group, or if its disk is in use or has other records.
#[track_caller]
pub fn start_raft(node: &Node, group: &[Server], deliver: Deliver) -> Raft {
    let Some(me) = node.id().server().filter(|me| group.contains(me)) else {
        panic!("cannot start Raft: {} is not in the group. Pass the node's own group", node.id());
    };
    if let Some(missing) = group.iter().find(|server| !node.servers().contains(server)) {
        panic!("cannot start Raft: there is no {missing}. Give the cluster more servers");
    }
    let Environment { host, disk, network, .. } = node.take_environment();
    let storage = match Storage::open(disk) {
        Ok(storage) => Box::new(storage),
        Err(error) => panic!("cannot start Raft: {error}"),
    };
    let config = Config::new(group.iter().copied(), Durability::Real);
    let servers: Vec<Server> = config.voters.iter().copied().collect();
    let recorder = host.recorder().clone();
    let connect = |peer| {
        let wire = network.raw_wire(peer, RAFT_SERVICE, raft::describe);
        (peer, End::over_wire(me.into(), recorder.stamps(), wire))
    };
    let peers: Vec<_> = servers.iter().copied().filter(|peer| *peer != me).map(connect).collect();
    // Servers cannot know how many groups precede theirs, so it is named after its first server.
    recorder.record(Event::GroupFormed { group: GroupId(servers[0].0), servers }, None, None);
    let raft = Raft::start_from(host, me, peers, config, storage, deliver)
        .expect("the default configuration is valid");
    network.serve(RAFT_SERVICE, raft.service().into_handler(me, recorder.stamps()));
    raft
}
