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
    settings: Settings,
    pub(crate) node: Option<Node>,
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
        let mut server = Server { address, peer_address, settings, node: None, _folder: folder };
        server.restart();
        server
    }

    pub(crate) fn restart(&mut self) {
        let node = Node::start(self.settings.clone()).expect("the server starts");
        let socket = TcpListener::bind(self.address).expect("the port is free");
        node.etcd_sockets().send(socket).expect("the server is running");
        self.node = Some(node);
    }

    pub(crate) fn stop(&mut self) {
        self.node.take().expect("the server is running").stop().expect("the server has not failed");
    }

    pub(crate) async fn wait_for_loss_of_leader(&self) {
        let client = self.node.as_ref().expect("the server is running").client();
        while client.status(labrpc::context()).await.expect("the server is running").leader.is_some() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

/// Runs a test that communicates with servers.
pub(crate) fn run_local<T>(test: impl Future<Output = T>) -> T {
    let test = async { tokio::time::timeout(Duration::from_secs(60), test).await };
    labrpc::real::run(test).expect("the runtime starts").expect("the test timed out")
}
