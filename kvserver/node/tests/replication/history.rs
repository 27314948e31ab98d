//! Runs clients against a cluster while injecting faults. The log orders all commands, and the
//! clients' results must be consistent with it.

use crate::cluster::{Cluster, simulate};
use kv_node::replication::{Entry, EntryResult, Log, RequestError, StoreMachine, load, save};
use kv_store::*;
use labrpc::encode;
use labrpc_sim::Link;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// A client's operation and its result.
struct ClientOperation {
    start: Duration,
    end: Duration,
    /// The command, which is unique; `None` for a read.
    command: Option<Vec<u8>>,
    result: Result<EntryResult, RequestError>,
}

type History = Rc<RefCell<Vec<ClientOperation>>>;

pub(crate) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Runs operations sequentially against random servers. Each is either a conditional write or a
/// read.
async fn run_client(cluster: Cluster, id: u64, history: History) {
    let mut rng = fastrand::Rng::with_seed(cluster.sim.seed() * 1_000 + id);
    let host = cluster.sim.start(labrpc::schema::Node::Client(id as u32));
    for number in 0..40 {
        host.sleep_until(host.now() + ms(rng.u64(1..120))).await;
        let server = cluster.servers[rng.usize(..cluster.servers.len())];
        let Some(running) = cluster.server(server) else { continue };
        let start = host.now();
        let end = start + ms(rng.u64(50..3_000));
        let key: Bytes = (&[b'a' + rng.u8(..3)]).into();
        let (command, result) = if rng.bool() {
            let value: Bytes = (&format!("{id}/{number}")).into();
            let put = Put { key: key.clone(), value: Some(value), lease: Some(0), previous: true };
            let version = Compare {
                keys: Keys::One(key),
                is: Relation::Less,
                to: Operand::Version(rng.i64(1..40)),
            };
            let txn = Txn {
                compare: vec![version],
                success: vec![Operation::Put(put)],
                failure: Vec::new(),
            };
            let command = encode(&Entry::Command(Command::Do(Operation::Txn(txn))));
            let result =
                cluster.sim.on(server.into(), running.replica.execute(&command, end)).await;
            (Some(command), result)
        } else {
            let catch_up_result =
                cluster.sim.on(server.into(), running.replica.catch_up(end)).await;
            let read = Read::of(Keys::all());
            (
                None,
                catch_up_result
                    .map(|()| EntryResult::Store(running.with_store(|store| store.read(&read)))),
            )
        };
        // A server that has crashed in the meantime returns no result.
        let is_down = cluster.server(server).is_none();
        let result = if is_down { Err(RequestError::Unknown) } else { result };
        history.borrow_mut().push(ClientOperation { start, end: host.now(), command, result });
    }
}

/// Crashes, isolates and pauses servers, and degrades the network. All faults are healed before
/// this function returns.
pub(crate) async fn inject_faults(cluster: Cluster) {
    let mut rng = fastrand::Rng::with_seed(cluster.sim.seed());
    let servers = cluster.servers.clone();
    for _ in 0..12 {
        cluster.sim.sleep(ms(rng.u64(50..500))).await;
        let victim = servers[rng.usize(..servers.len())];
        match rng.u8(..4) {
            0 => {
                cluster.crash(victim);
                cluster.sim.sleep(ms(rng.u64(1..800))).await;
                cluster.start_server(victim);
            }
            1 => {
                cluster.sim.isolate(victim, &servers);
                cluster.sim.sleep(ms(rng.u64(100..1_500))).await;
                cluster.sim.heal_all(&servers);
            }
            2 => {
                cluster.sim.pause(victim);
                cluster.sim.sleep(ms(rng.u64(100..1_500))).await;
                cluster.sim.resume(victim);
            }
            _ => {
                let loss_rate = rng.u16(..200);
                let duplication_rate = rng.u16(..300);
                let link = Link {
                    lose_requests: loss_rate,
                    lose_replies: loss_rate,
                    duplicate_requests: duplication_rate,
                    ..Link::reliable()
                };
                cluster.sim.links(&link);
            }
        }
    }
    cluster.sim.links(&Link::reliable());
}

fn run(seed: u64) -> (usize, usize) {
    simulate(seed, if seed % 4 == 3 { 5 } else { 3 }, async move |cluster| {
        let history = History::default();
        let clients = (1..=6).map(|id| run_client(cluster.clone(), id, history.clone()));
        futures::future::join(futures::future::join_all(clients), inject_faults(cluster.clone()))
            .await;
        // By now, all servers should have executed the same entries.
        cluster.sim.sleep(ms(3_000)).await;
        let revisions = cluster
            .servers
            .iter()
            .map(|server| cluster.running(*server).with_store(Store::revision));
        let revisions: Vec<Revision> = revisions.collect();
        assert_eq!(revisions, vec![revisions[0]; cluster.servers.len()]);
        check(seed, &history.borrow(), cluster.executed.borrow().values().cloned().collect())
    })
}

/// Returns how many operations received a response and how many did not.
fn check(
    seed: u64,
    history: &[ClientOperation],
    executed: Vec<(Vec<u8>, EntryResult)>,
) -> (usize, usize) {
    let mut positions = BTreeMap::new();
    for (index, (command, _)) in executed.iter().enumerate() {
        assert_eq!(
            positions.insert(command, index),
            None,
            "seed {seed}: a command was executed twice"
        );
    }
    let mut answered_count = 0;
    for operation in history {
        match (&operation.command, &operation.result) {
            (Some(command), Ok(answer)) => {
                let index = positions.get(command).unwrap_or_else(|| {
                    panic!("seed {seed}: a confirmed command is not in the log")
                });
                assert_eq!(
                    executed[*index].1, *answer,
                    "seed {seed}: the client's response differs from the one in the log"
                );
                answered_count += 1;
            }
            (Some(command), Err(RequestError::NoLeader)) => {
                assert!(
                    !positions.contains_key(command),
                    "seed {seed}: a command was executed although it was reported as not applied"
                );
            }
            (None, Ok(_)) => answered_count += 1,
            _ => {}
        }
    }
    // An operation must see everything that was acknowledged before it started.
    let revision_of = |operation: &ClientOperation| match &operation.result {
        Ok(EntryResult::Store(Ok(answer))) => Some(answer.revision),
        _ => None,
    };
    for later in history {
        let Some(seen_revision) = revision_of(later) else { continue };
        let before = history
            .iter()
            .filter(|operation| operation.end < later.start)
            .filter_map(revision_of)
            .max();
        assert!(
            before.is_none_or(|before| seen_revision >= before),
            "seed {seed}: revision {seen_revision} follows {before:?}"
        );
    }
    (answered_count, history.len() - answered_count)
}

#[test]
fn results_are_consistent_with_the_log() {
    let mut answered = 0;
    let mut unanswered = 0;
    for seed in 0..60 {
        let counts = run(seed);
        answered += counts.0;
        unanswered += counts.1;
    }
    assert!(
        answered > 8 * unanswered && unanswered > 0,
        "{answered} operations got a response, {unanswered} got none"
    );
}

#[test]
fn a_snapshot_part_may_be_larger_than_the_buffer_that_reads_it() {
    let mut log = Log::<StoreMachine>::default();
    for length in [10, 700_000, 0, 200_000, 200_000] {
        let value = Some(vec![7; length].into());
        let put = Put { key: "k".into(), value, lease: Some(0), previous: false };
        log.machine.store.execute(&Command::Do(Operation::Put(put))).expect("the put is valid");
    }
    let mut bytes = Vec::new();
    save(&mut log, &mut bytes).expect("writing to memory succeeds");
    let events = |log: Log<StoreMachine>| log.machine.store.events(&Keys::all(), 4, 10);
    assert!(events(load(&bytes[..]).expect("the snapshot is valid")) == events(log));
    assert!(load(&bytes[..bytes.len() - 1]).is_err());
}
