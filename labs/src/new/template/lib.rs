//! Reliable broadcast: once a server has accepted a message, every server delivers it, despite
//! crashes and lost messages.
//!
//! A server stores each new message, and then passes it on to all others until they have confirmed
//! it.

#[allow(unused_imports, reason = "anything that you print is recorded in the trace")]
use labrpc::{dbg, eprintln, println};

use protocol::{Node, Rule, Server, context, publish};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;
use tokio::sync::Mutex;
use tokio::time::sleep;
use tracing::{Instrument, info, instrument};

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The calls between clients and servers, and among servers.
#[tarpc::service]
pub trait Broadcast {
    /// Returns once the server is responsible for the message.
    async fn submit(value: u64);
}

#[derive(Clone)]
struct Replica {
    node: Node,
    /// The lock is held during a write, so that a duplicate request waits for it too.
    delivered: Rc<Mutex<BTreeSet<u64>>>,
}

/// Returns what must be true in every run, whether it is simulated or real.
pub fn rules() -> Vec<Rule> {
    vec![
        Rule::named("delivery", "Every server delivers every accepted message.")
            .per(&["value"])
            .eventually_everywhere("Accepted", "Delivered"),
    ]
}

/// Starts a server, at first and after each crash.
pub fn start(node: Node) {
    node.use_tarpc_semantics();
    let stored = BTreeSet::<u64>::from_iter(node.load());
    publish!(delivered = stored.len());
    let replica = Replica { node: node.clone(), delivered: Rc::new(Mutex::new(stored.clone())) };
    for value in stored {
        // The crash may have come before the message was delivered or passed on.
        replica.deliver(value);
    }
    node.serve(replica.serve());
}

impl Broadcast for Replica {
    async fn submit(self, _: Context, value: u64) {
        let mut delivered = self.delivered.lock().await;
        if !delivered.contains(&value) {
            // A handler can be dropped at any `.await`, so change the state after the last one.
            self.node.store(&value).await;
            delivered.insert(value);
            self.deliver(value);
            publish!(delivered = delivered.len());
        }
    }
}

impl Replica {
    fn deliver(&self, value: u64) {
        info!(value, "Delivered");
        for peer in self.node.servers() {
            if self.node.id() != peer.into() {
                tokio::spawn(relay(self.node.clone(), peer, value).in_current_span());
            }
        }
    }
}

async fn relay(node: Node, peer: Server, value: u64) {
    let client = BroadcastClient::from(node.connect(peer));
    while client.submit(context(), value).await.is_err() {
        sleep(RETRY_DELAY).await;
    }
}

/// Broadcasts a value from a client. Tries random servers until one of them accepts it.
#[instrument(skip(node))]
pub async fn broadcast(node: &Node, value: u64) {
    node.use_tarpc_semantics();
    let servers = node.servers();
    loop {
        let server = servers[node.random(0..=servers.len() as u64 - 1) as usize];
        if BroadcastClient::from(node.connect(server)).submit(context(), value).await.is_ok() {
            return info!("Accepted");
        }
        sleep(RETRY_DELAY).await;
    }
}
