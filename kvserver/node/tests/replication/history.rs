//! Runs clients against a cluster while injecting faults. The log orders all commands, and the clients' results must be
//! consistent with it.

use crate::cluster::{Cluster, RunningServer};
use kv_node::replication::{Entry, EntryResult, RequestError};
use kv_store::*;
use labrpc::encode;
use labrpc_sim::{Link, Options, Outcome, Sim};
use raft::core::Server;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// A client's operation and its result.
struct ClientOperation {
    from: Duration,
    to: Duration,
    /// The command, which is unique; `None` for a read.
    command: Option<Vec<u8>>,
    result: Result<EntryResult, RequestError>,
}

type History = Rc<RefCell<Vec<ClientOperation>>>;

pub(crate) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Runs operations sequentially against random servers. Each is either a conditional write or a read.
async fn run_client(cluster: Cluster, id: u64, history: History) {
    let mut chance = fastrand::Rng::with_seed(cluster.sim.seed() * 1_000 + id);
    let host = cluster.sim.start(labrpc::schema::Node::Client(id as u32));
    for number in 0..40 {
        host.sleep_until(host.now() + ms(chance.u64(1..120))).await;
        let server = cluster.servers[chance.usize(..cluster.servers.len())];
        let Some(RunningServer { replica, .. }) = cluster.server(server) else { continue };
        let from = host.now();
        let end = from + ms(chance.u64(50..3_000));
        let key: Bytes = (&[b'a' + chance.u8(..3)]).into();
        let (command, result) = if chance.bool() {
            let value: Bytes = (&format!("{id}/{number}")).into();
            let put = Put { key: key.clone(), value: Some(value), lease: Some(0), previous: true };
            let version =
                Compare { keys: Keys::One(key), is: Relation::Less, to: Operand::Version(chance.i64(1..40)) };
            let txn = Txn { compare: vec![version], success: vec![Operation::Put(put)], failure: Vec::new() };
            let command = encode(&Entry::Asked(Command::Do(Operation::Txn(txn))));
            let result = cluster.sim.on(server.into(), replica.execute(&command, end)).await;
            (Some(command), result)
        } else {
            let caught_up = cluster.sim.on(server.into(), replica.catch_up(end)).await;
            let read = Read::of(Keys::all());
            (
                None,
                caught_up.map(|()| {
                    replica.with_machine(|machine| EntryResult::Store(machine.machine.store.read(&read)))
                }),
            )
        };
        // A server that has crashed in the meantime returns no result.
        let is_gone = cluster.server(server).is_none();
        let result = if is_gone { Err(RequestError::Unknown) } else { result };
        history.borrow_mut().push(ClientOperation { from, to: host.now(), command, result });
    }
}

/// Crashes, isolates and pauses servers, and degrades the network. All faults are healed before this function returns.
pub(crate) async fn inject_faults(cluster: Cluster) {
    let mut chance = fastrand::Rng::with_seed(cluster.sim.seed());
    let servers = cluster.servers.clone();
    for _ in 0..12 {
        cluster.sim.sleep(ms(chance.u64(50..500))).await;
        let one = servers[chance.usize(..servers.len())];
        match chance.u8(..4) {
            0 => {
                cluster.crash(one);
                cluster.sim.sleep(ms(chance.u64(1..800))).await;
                cluster.start_server(one);
            }
            1 => {
                cluster.sim.isolate(one, &servers);
                cluster.sim.sleep(ms(chance.u64(100..1_500))).await;
                cluster.sim.heal_all(&servers);
            }
            2 => {
                cluster.sim.pause(one);
                cluster.sim.sleep(ms(chance.u64(100..1_500))).await;
                cluster.sim.resume(one);
            }
            _ => {
                let (lose, twice) = (chance.u16(..200), chance.u16(..300));
                let link = Link {
                    lose_requests: lose,
                    lose_replies: lose,
                    duplicate_requests: twice,
                    ..Link::reliable()
                };
                cluster.sim.links(&link);
            }
        }
    }
    cluster.sim.links(&Link::reliable());
}

fn run(seed: u64) -> (usize, usize) {
    let sim = Sim::new(seed, Options { record: false, ..Options::default() });
    let history = History::default();
    let result = history.clone();
    let executed = Rc::new(RefCell::new(None));
    let keep = executed.clone();
    let world = sim.clone();
    let (outcome, _) = sim.run(async move {
        let cluster = Cluster::start(world, if seed % 4 == 3 { 5 } else { 3 });
        let clients = (1..=6).map(|id| run_client(cluster.clone(), id, result.clone()));
        futures::future::join(futures::future::join_all(clients), inject_faults(cluster.clone())).await;
        // By now, all servers should have executed the same entries.
        cluster.sim.sleep(ms(3_000)).await;
        let revisions: Vec<Revision> = cluster
            .servers
            .iter()
            .filter_map(|server: &Server| {
                Some(
                    cluster.server(*server)?.replica.with_machine(|machine| machine.machine.store.revision()),
                )
            })
            .collect();
        assert_eq!(revisions, vec![revisions[0]; cluster.servers.len()]);
        *keep.borrow_mut() = Some(cluster.executed.clone());
    });
    assert_eq!(outcome, Outcome::Completed, "seed {seed}");
    let executed = executed.take().expect("the run has completed").take();
    check(seed, &history.borrow(), executed.into_values().collect())
}

/// Returns how many operations received a response and how many did not.
fn check(seed: u64, history: &[ClientOperation], executed: Vec<(Vec<u8>, EntryResult)>) -> (usize, usize) {
    let mut places = BTreeMap::new();
    for (place, (command, _)) in executed.iter().enumerate() {
        assert_eq!(places.insert(command, place), None, "seed {seed}: a command was executed twice");
    }
    let mut answered = 0;
    for done in history {
        match (&done.command, &done.result) {
            (Some(command), Ok(answer)) => {
                let place = places
                    .get(command)
                    .unwrap_or_else(|| panic!("seed {seed}: a confirmed command is not in the log"));
                assert_eq!(
                    executed[*place].1, *answer,
                    "seed {seed}: the client's response differs from the one in the log"
                );
                answered += 1;
            }
            (Some(command), Err(RequestError::NoLeader)) => {
                assert!(
                    !places.contains_key(command),
                    "seed {seed}: a command was executed although it was reported as not applied"
                );
            }
            (None, Ok(_)) => answered += 1,
            _ => {}
        }
    }
    // An operation must see everything that was acknowledged before it started.
    let revision = |done: &ClientOperation| match &done.result {
        Ok(EntryResult::Store(Ok(answer))) => Some(answer.revision),
        _ => None,
    };
    for later in history {
        let Some(seen) = revision(later) else { continue };
        let before = history.iter().filter(|one| one.to < later.from).filter_map(revision).max();
        assert!(
            before.is_none_or(|before| seen >= before),
            "seed {seed}: revision {seen} follows {before:?}"
        );
    }
    (answered, history.len() - answered)
}

#[test]
fn results_are_consistent_with_the_log() {
    let (mut answered, mut not) = (0, 0);
    for seed in 0..60 {
        let (one, other) = run(seed);
        (answered, not) = (answered + one, not + other);
    }
    assert!(answered > 8 * not && not > 0, "{answered} operations got a response, {not} got none");
}
