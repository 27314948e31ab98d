//! Real servers with their own sockets and data directories.

use crate::{Program, block_on, wait_for, wait_until};
use kv_cluster::Options;
use kv_cluster::protocol::NodeStatus;
use kv_node::{ServerThread, Settings};
use labrpc::process::{command, free_addresses};
use raftlab_types::Server;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The highest server ID that has ports.
const MAX_SERVERS: usize = 9;

/// A cluster whose servers are numbered from 1. Each runs on a thread of the test, or as a
/// `kvserver` process. A server that is not one of the `members` joins through s1. Dropping the
/// cluster ends its servers and deletes their data.
pub struct Cluster {
    /// The initial members, as servers are told when they start.
    pub members: BTreeMap<Server, String>,
    /// Three for each server: native, HTTP and etcd.
    addresses: Vec<SocketAddr>,
    configure: Box<dyn Fn(&mut Settings) + Send + Sync>,
    nodes: BTreeMap<u8, ServerThread>,
    programs: BTreeMap<u8, Program>,
    /// Declared last, so that it is deleted after the servers have stopped.
    folder: TempDir,
}

impl Cluster {
    /// Reserves ports and a directory for a cluster of `count` members, but starts no server.
    pub fn new(count: u8) -> Cluster {
        let addresses = free_addresses(3 * MAX_SERVERS).expect("there are free ports");
        Cluster {
            members: (1..=count)
                .map(Server)
                .zip(addresses.iter().step_by(3).map(ToString::to_string))
                .collect(),
            addresses,
            configure: Box::new(|_| {}),
            nodes: BTreeMap::new(),
            programs: BTreeMap::new(),
            folder: tempfile::tempdir().expect("a temporary directory"),
        }
    }

    /// Starts `count` servers on threads, and waits until they are ready.
    pub fn start(count: u8) -> Cluster {
        Cluster::start_with(count, |_| {})
    }

    /// Like `start`, but applies `configure` to the settings whenever a server starts on a thread.
    pub fn start_with(
        count: u8,
        configure: impl Fn(&mut Settings) + Send + Sync + 'static,
    ) -> Cluster {
        let mut cluster = Cluster { configure: Box::new(configure), ..Cluster::new(count) };
        (1..=count).for_each(|server| cluster.start_node(server));
        cluster.wait_until_ready();
        cluster
    }

    /// Returns the cluster's directory, which is also the working directory of its processes.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns a server's data directory.
    pub fn data(&self, server: u8) -> PathBuf {
        self.folder().join(format!("kv-data/s{server}"))
    }

    /// Returns a server's address for other servers and for native clients.
    pub fn address(&self, server: u8) -> SocketAddr {
        self.addresses[3 * usize::from(server - 1)]
    }

    /// Returns a free address for a server's HTTP API.
    pub fn http_address(&self, server: u8) -> SocketAddr {
        self.addresses[3 * usize::from(server - 1) + 1]
    }

    /// Returns the address for a server's etcd API. A server on a thread always listens on it.
    pub fn etcd_address(&self, server: u8) -> SocketAddr {
        self.addresses[3 * usize::from(server - 1) + 2]
    }

    /// Returns a client for the `members`.
    pub fn client(&self) -> kv_cluster::Cluster {
        kv_cluster::Cluster::new(self.members.values().cloned().collect(), Options::default())
    }

    /// Returns the settings with which a server starts on a thread.
    pub fn settings(&self, server: u8) -> Settings {
        let (members, join) = self.members_and_join(server);
        let mut settings = Settings {
            join,
            etcd: Some(self.etcd_address(server).to_string()),
            // Filling segments of the default size would take most of the tests' time.
            segment_bytes: 4 << 20,
            ..Settings::new("test", Server(server), members, self.data(server))
        };
        (self.configure)(&mut settings);
        settings
    }

    fn members_and_join(&self, server: u8) -> (BTreeMap<Server, String>, Vec<String>) {
        if self.members.contains_key(&Server(server)) {
            return (self.members.clone(), Vec::new());
        }
        (
            [(Server(server), self.address(server).to_string())].into(),
            vec![self.address(1).to_string()],
        )
    }

    /// Starts a server on a thread, with the data that it has.
    pub fn start_node(&mut self, server: u8) {
        self.start_node_with(server, |_| {});
    }

    /// Like `start_node`, but changes the settings for this start.
    pub fn start_node_with(&mut self, server: u8, change: impl FnOnce(&mut Settings)) {
        let mut settings = self.settings(server);
        change(&mut settings);
        // A process that another test is starting holds copies of this one's sockets and locks
        // until it calls `exec`.
        let node =
            wait_for("the server's port and directory are free", || {
                match ServerThread::start(settings.clone()) {
                    Err(error) if error.to_string().contains("in use") => None,
                    result => Some(result.expect("the server starts")),
                }
            });
        if let Some(address) = &settings.etcd {
            let socket = wait_for("the etcd port is free", || TcpListener::bind(address).ok());
            node.etcd_sockets().send(socket).expect("the server is running");
        }
        self.nodes.insert(server, node);
    }

    /// Returns a server that runs on a thread.
    pub fn node(&self, server: u8) -> &ServerThread {
        self.nodes.get(&server).expect("the server runs on a thread")
    }

    /// Returns the status of a server that runs on a thread.
    pub fn status(&self, server: u8) -> NodeStatus {
        block_on(self.node(server).client().status(labrpc::context()))
            .expect("the server is running")
    }

    /// Waits until all servers on threads are ready.
    #[track_caller]
    pub fn wait_until_ready(&self) {
        wait_until("all servers are ready", || {
            self.nodes.keys().all(|server| self.status(*server).ready)
        });
    }

    /// Returns the command that runs a server with the `kvserver` at this path. The caller adds the
    /// options for HTTP and etcd.
    pub fn command(&self, program: impl AsRef<OsStr>, server: u8) -> Command {
        let (members, join) = self.members_and_join(server);
        let nodes: Vec<_> =
            members.iter().map(|(member, address)| format!("{member}={address}")).collect();
        let mut command = command(program);
        command.args([
            "run",
            &format!("--id=s{server}"),
            &format!("--cluster-nodes={}", nodes.join(",")),
        ]);
        command
            .args(join.iter().map(|address| format!("--cluster-join={address}")))
            .current_dir(self.folder());
        command
    }

    /// Starts a server as a process, with the data that it has.
    pub fn start_program(&mut self, server: u8, command: &mut Command) -> &mut Program {
        self.kill(server);
        self.programs.entry(server).or_insert(Program::start(command))
    }

    /// Returns a server that runs as a process.
    pub fn program(&self, server: u8) -> &Program {
        self.programs.get(&server).expect("the server runs as a process")
    }

    /// Whether a server has been started, and not stopped or killed since.
    pub fn is_running(&self, server: u8) -> bool {
        self.nodes.contains_key(&server) || self.programs.contains_key(&server)
    }

    /// Stops a server, and checks that it has shut down cleanly.
    #[track_caller]
    pub fn stop(&mut self, server: u8) {
        #[cfg(unix)]
        if let Some(mut program) = self.programs.remove(&server) {
            return program.stop();
        }
        self.nodes
            .remove(&server)
            .expect("the server is running")
            .stop()
            .expect("the server has not failed");
    }

    /// Ends a server, if it is running, without checking how. A process gets SIGKILL; a thread
    /// cannot be killed, so it shuts down.
    pub fn kill(&mut self, server: u8) {
        self.programs.remove(&server);
        self.nodes.remove(&server);
    }
}
