//! Clients that propose one command after another until they are stopped.

use crate::cluster::Cluster;
use labrpc::schema::Node;
use std::cell::Cell;
use std::rc::Rc;

/// How many times a client polls (every 10 virtual ms) for its command to be delivered before it
/// moves on to the next command.
const MAX_POLLS: u32 = 30;
/// The delay between a client's commands, in virtual milliseconds.
const DELAY_MS: u64 = 30;

/// A handle to the running clients. Clones refer to the same clients.
#[derive(Clone)]
pub(crate) struct Clients {
    running: Rc<Cell<bool>>,
    delay_ms: Rc<Cell<u64>>,
}

impl Clients {
    /// Starts `count` clients, each of which proposes every command to all servers in turn.
    pub(crate) fn start(cluster: &Cluster, count: u32) -> Self {
        Clients::with_delay(cluster, count, DELAY_MS)
    }

    /// Like [`start`](Clients::start), with the given delay in virtual milliseconds between a
    /// client's commands.
    pub(crate) fn with_delay(cluster: &Cluster, count: u32, delay_ms: u64) -> Self {
        let clients =
            Clients { running: Rc::new(Cell::new(true)), delay_ms: Rc::new(Cell::new(delay_ms)) };
        for number in 1..=count {
            let host = cluster.sim.start(Node::Client(number));
            let clients = clients.clone();
            let cluster = cluster.clone();
            host.spawn(Box::pin(async move {
                for n in 0u32.. {
                    if !clients.running.get() {
                        return;
                    }
                    propose(&cluster, format!("c{number} {n}").into_bytes()).await;
                    cluster.sleep_ms(clients.delay_ms.get()).await;
                }
            }));
        }
        clients
    }

    /// Reduces the load to what a leader that sends one entry per round trip can handle. Returns
    /// whether it was higher.
    pub(crate) fn slow_down(&self) -> bool {
        const SLOW_DELAY_MS: u64 = 300;
        self.delay_ms.replace(SLOW_DELAY_MS) < SLOW_DELAY_MS
    }

    /// Stops every client after its current command.
    pub(crate) fn stop(&self) {
        self.running.set(false);
    }
}

/// Proposes a command to every server. If a leader accepts it, waits a limited time for it to be
/// delivered to any server.
async fn propose(cluster: &Cluster, command: Vec<u8>) {
    let mut is_accepted = false;
    for server in cluster.all() {
        is_accepted |= cluster.propose(server, &command).await.is_some();
    }
    for _ in 0..MAX_POLLS {
        cluster.sleep_ms(10).await;
        if !is_accepted || cluster.deliveries.borrow().order().contains(&command) {
            return;
        }
    }
}
