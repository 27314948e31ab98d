//! Real servers for the tests, each on its own thread.

use kv_node::{Node, Settings};
use labrpc::process::free_addresses;
use std::collections::BTreeMap;
use std::future::Future;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;
use tempfile::TempDir;

/// A server of a cluster.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    /// The address for other servers.
    pub(crate) peer_address: String,
    _node: Node,
    _folder: TempDir,
}

impl Server {
    /// Starts a single-server cluster.
    pub(crate) fn start() -> Server {
        let [server] = Server::start_all(|_, _| {});
        server
    }

    /// Starts a multi-server cluster, applying `change` to each server's settings.
    pub(crate) fn start_all<const COUNT: usize>(change: impl Fn(usize, &mut Settings)) -> [Server; COUNT] {
        let addresses = free_addresses(2 * COUNT).expect("there are two free ports per server");
        let (peers, clients) = addresses.split_at(COUNT);
        let members: BTreeMap<_, _> =
            (1..).map(raftlab_types::Server).zip(peers.iter().map(ToString::to_string)).collect();
        std::array::from_fn(|at| {
            Server::start_one(at as u8 + 1, members.clone(), clients[at], |settings| change(at, settings))
        })
    }

    /// Starts a server that joins this one's cluster.
    pub(crate) fn start_joining(&self, id: u8, [peer, client]: [SocketAddr; 2]) -> Server {
        let members = [(raftlab_types::Server(id), peer.to_string())].into();
        Server::start_one(id, members, client, |settings| settings.join = vec![self.peer_address.clone()])
    }

    fn start_one(
        id: u8,
        members: BTreeMap<raftlab_types::Server, String>,
        address: SocketAddr,
        change: impl FnOnce(&mut Settings),
    ) -> Server {
        let folder = tempfile::tempdir().expect("a temporary directory can be created");
        let mut settings =
            Settings::new("test", raftlab_types::Server(id), members, folder.path().to_owned());
        settings.etcd = Some(address.to_string());
        // These tests do not depend on durability.
        settings.fsync = false;
        change(&mut settings);
        let peer_address = settings.listen.clone();
        let node = Node::start(settings).expect("the server starts");
        node.etcd_sockets()
            .send(TcpListener::bind(address).expect("the port is free"))
            .expect("the server is running");
        Server { address, peer_address, _node: node, _folder: folder }
    }
}

/// Runs a test that communicates with servers.
pub(crate) fn run_local<T>(test: impl Future<Output = T>) -> T {
    let test = async { tokio::time::timeout(Duration::from_secs(60), test).await };
    labrpc::real::run(test).expect("the runtime starts").expect("the test timed out")
}
