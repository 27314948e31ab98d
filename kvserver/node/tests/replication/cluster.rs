//! A simulated cluster of replicated stores.

use kv_node::replication::{
    Entry, EntryResult, Leases, Log, LogEntry, Machine, Replica, ReplicaRpc, RequestError, SERVICE,
    StoreMachine, StoreRpc, load, save,
};
use kv_store::{Command, Operation, Put, Store};
use labrpc::schema::Node;
use labrpc::{End, Host, ServiceHandler, encode};
use labrpc_sim::{Options, Outcome, Sim};
use raft::core::{Config, Durability, Index, Server, Snap};
use raft::{Raft, RaftRpc};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const RAFT: &str = "raft";
const STORE: &str = "store";
/// The log size in bytes at which a snapshot is taken.
const SNAPSHOT_THRESHOLD: u64 = 20_000;

/// A store that records every command it executes.
pub(crate) struct RecordingStore {
    pub(crate) machine: StoreMachine,
    executed: ExecutionLog,
}

/// Each command and its response, by log index. All servers must agree on both.
pub(crate) type ExecutionLog = Rc<RefCell<BTreeMap<Index, (Vec<u8>, EntryResult)>>>;

impl Machine for RecordingStore {
    type Answer = EntryResult;

    fn execute(&mut self, entry: LogEntry<'_>, command: &[u8]) -> Self::Answer {
        let answer = self.machine.execute(entry, command);
        let new_entry = (command.to_vec(), answer.clone());
        let recorded_entry = self
            .executed
            .borrow_mut()
            .entry(entry.index)
            .or_insert_with(|| new_entry.clone())
            .clone();
        assert_eq!(
            recorded_entry, new_entry,
            "servers executed different commands, or got different responses, at index {}",
            entry.index
        );
        answer
    }

    fn restore(log: &mut Log<RecordingStore>, snap: &Snap) {
        let Log { machine, executed, applied } =
            load(&snap.data[..]).expect("the snapshot is valid");
        log.machine.machine = machine;
        (log.executed, log.applied) = (executed, applied);
    }
}

impl AsMut<StoreMachine> for RecordingStore {
    fn as_mut(&mut self) -> &mut StoreMachine {
        &mut self.machine
    }
}

/// A running server.
#[derive(Clone)]
pub(crate) struct RunningServer {
    pub(crate) replica: Replica<RecordingStore>,
    pub(crate) leases: Leases<RecordingStore>,
}

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) sim: Sim,
    pub(crate) servers: Vec<Server>,
    pub(crate) executed: ExecutionLog,
    running: Rc<RefCell<BTreeMap<Server, RunningServer>>>,
}

/// Runs a test on a new cluster, and returns its result.
pub(crate) fn simulate<T: 'static>(
    seed: u64,
    size: u8,
    test: impl AsyncFnOnce(Cluster) -> T + 'static,
) -> T {
    let sim = Sim::new(seed, Options { record: false, ..Options::default() });
    let result = Rc::new(RefCell::new(None));
    let (outcome, _) = sim.run({
        let sim = sim.clone();
        let result = result.clone();
        async move { drop(result.replace(Some(test(Cluster::start(sim, size)).await))) }
    });
    assert_eq!(outcome, Outcome::Completed, "seed {seed}");
    result.take().expect("the test has completed")
}

pub(crate) fn put(key: &[u8], value: &str) -> Operation {
    Operation::Put(Put {
        key: key.into(),
        value: Some(value.into()),
        lease: Some(0),
        previous: false,
    })
}

impl RunningServer {
    pub(crate) fn with_store<T>(&self, f: impl FnOnce(&Store) -> T) -> T {
        self.replica.with_machine(|machine| f(&machine.machine.store))
    }
}

impl Cluster {
    fn start(sim: Sim, count: u8) -> Cluster {
        let servers: Vec<Server> = (1..=count).map(Server).collect();
        let cluster = Cluster { sim, servers, executed: Rc::default(), running: Rc::default() };
        for server in &cluster.servers {
            cluster.start_server(*server);
        }
        cluster
    }

    pub(crate) fn start_server(&self, me: Server) {
        let host = self.sim.start(me.into());
        let recorder = host.recorder().clone();
        let last: Rc<dyn Fn() -> _> = Rc::new(move || recorder.last());
        let others: Vec<Server> =
            self.servers.iter().copied().filter(|other| *other != me).collect();
        let open_wire =
            |to: Server, service, describe| self.sim.wire(me.into(), to.into(), service, describe);
        let raft_connections: Vec<_> = others
            .iter()
            .map(|to| {
                (*to, End::over_wire(me.into(), last.clone(), open_wire(*to, RAFT, raft::describe)))
            })
            .collect();
        let replica_connections = others
            .iter()
            .map(|to| {
                (*to, End::over_wire(me.into(), last.clone(), open_wire(*to, SERVICE, |_, _| None)))
            })
            .collect();
        let store_connections = others
            .iter()
            .map(|to| {
                (*to, End::over_wire(me.into(), last.clone(), open_wire(*to, STORE, |_, _| None)))
            })
            .collect();
        let config =
            Config { members: true, ..Config::new(self.servers.iter().copied(), Durability::Real) };
        let machine =
            RecordingStore { machine: StoreMachine::default(), executed: self.executed.clone() };
        let start_raft = |deliver| Raft::start(host.clone(), me, raft_connections, config, deliver);
        let replica = self
            .sim
            .on_sync(me.into(), || {
                Replica::start(host.clone(), me, replica_connections, machine, start_raft)
            })
            .expect("the configuration is valid");
        if self.sim.seed().is_multiple_of(3) {
            replica.confirm_by_entries();
        }
        let raft = ServiceHandler::new(me.into(), last.clone(), replica.raft().service().serve());
        self.sim.serve(me.into(), RAFT, Rc::new(raft));
        let service =
            ServiceHandler::new(me.into(), last.clone(), ReplicaRpc::serve(replica.clone()));
        self.sim.serve(me.into(), SERVICE, Rc::new(service));
        let leases = Leases::start(host.clone(), me, replica.clone(), store_connections);
        let service = ServiceHandler::new(me.into(), last, StoreRpc::serve(leases.clone()));
        self.sim.serve(me.into(), STORE, Rc::new(service));
        host.spawn(Box::pin(take_snapshots(host.clone(), replica.clone())));
        self.running.borrow_mut().insert(me, RunningServer { replica, leases });
    }

    /// Returns a server that must be running.
    pub(crate) fn running(&self, server: Server) -> RunningServer {
        self.server(server).expect("the server is running")
    }

    /// Executes a command on a running server.
    pub(crate) async fn execute(
        &self,
        server: Server,
        command: Command,
        deadline: Duration,
    ) -> Result<EntryResult, RequestError> {
        let command = encode(&Entry::Command(command));
        self.sim.on(server.into(), self.running(server).replica.execute(&command, deadline)).await
    }

    /// Returns a server if it is running.
    pub(crate) fn server(&self, server: Server) -> Option<RunningServer> {
        self.running.borrow().get(&server).filter(|_| self.sim.is_up(server.into())).cloned()
    }

    pub(crate) fn crash(&self, server: Server) {
        self.sim.crash(Node::from(server));
        self.running.borrow_mut().remove(&server);
    }
}

/// Periodically takes snapshots, which truncate the server's log.
async fn take_snapshots(host: Rc<dyn Host>, replica: Replica<RecordingStore>) {
    loop {
        host.sleep_until(host.now() + Duration::from_millis(100)).await;
        if replica.raft().live_bytes() > SNAPSHOT_THRESHOLD {
            let (index, data) = replica.with_log(|log| {
                let executed = log.executed.clone();
                let applied = log.applied;
                // `save` needs a `Log<StoreMachine>`, so the inner machine is moved out
                // temporarily.
                let mut store_log =
                    Log { machine: std::mem::take(&mut log.machine.machine), executed, applied };
                let mut data = Vec::new();
                save(&mut store_log, &mut data).expect("writing to memory does not fail");
                log.machine.machine = store_log.machine;
                (applied.0, data)
            });
            replica.raft().snapshot(index, data);
        }
    }
}
