//! Three real servers in one process, each with its own thread, data directory and sockets.

use kv_cluster::{Cluster, Options};
use kv_node::{Node, Settings};
use kvclient::protocol::Server;
use labrpc::context;
use labrpc::process::free_addresses;
use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;
use tempfile::TempDir;

/// Three servers and their data directory.
pub(crate) struct Three {
    pub(crate) folder: TempDir,
    pub(crate) members: BTreeMap<Server, String>,
    pub(crate) nodes: BTreeMap<Server, Node>,
}

impl Three {
    /// Starts three servers, and waits until they have created their cluster.
    pub(crate) fn start() -> Three {
        let three = Three::start_new();
        local(async {
            for node in three.nodes.values() {
                while node.client().status(context()).await.expect("the server is running").leader.is_none() {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        });
        three
    }

    /// Starts three servers with empty data directories.
    pub(crate) fn start_new() -> Three {
        Three::start_new_with(|_, _| {})
    }

    /// Like `start_new`, but applies `change` to each server's settings.
    pub(crate) fn start_new_with(change: impl Fn(u8, &mut Settings)) -> Three {
        let free = free_addresses(3).expect("three ports are free");
        let members = (1..).map(Server).zip(free.iter().map(ToString::to_string)).collect();
        let folder = tempfile::tempdir().expect("a temporary directory can be created");
        let mut three = Three { folder, members, nodes: BTreeMap::new() };
        (1..=3).for_each(|server| three.restart(server, |settings| change(server, settings)));
        three
    }

    pub(crate) fn settings(&self, server: u8) -> Settings {
        let folder = self.folder.path().join(server.to_string());
        // Filling segments of the default size would take most of the tests' time.
        Settings {
            segment_bytes: 4 << 20,
            ..Settings::new("test", Server(server), self.members.clone(), folder)
        }
    }

    pub(crate) fn restart(&mut self, server: u8, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.settings(server);
        change(&mut settings);
        self.nodes.insert(Server(server), Node::start(settings).expect("the server starts"));
    }

    pub(crate) fn stop(&mut self, server: u8) {
        self.nodes
            .remove(&Server(server))
            .expect("the server is running")
            .stop()
            .expect("the server has not failed");
    }

    pub(crate) fn cluster(&self) -> Cluster {
        Cluster::new(self.members.values().cloned().collect(), Options::default())
    }
}

pub(crate) fn local<T>(test: impl Future<Output = T>) -> T {
    let test = async { tokio::time::timeout(Duration::from_secs(60), test).await };
    labrpc::real::run(test).expect("the runtime starts").expect("the test timed out")
}
