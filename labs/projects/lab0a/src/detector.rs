//! Lab 0A: the detector. A server calls its peers, and suspects those that stop replying.
//!
//! A server trusts every peer when it starts.

#[allow(unused_imports, reason = "anything that you print is recorded in the trace")]
use labrpc::{dbg, eprintln, println};

use protocol::{Node, Server, context, publish};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tarpc::context::Context;
use tracing::info;

/// The calls that a server answers. From this trait, tarpc generates `DetectorClient`.
#[tarpc::service]
pub trait Detector {
    /// Returns the peers that this server suspects.
    async fn suspects() -> Vec<Server>;

    // solution lab0a: Add a method with which a server finds out whether a peer is alive.
    /// Returns at once. The arguments are only for the trace.
    async fn ping(observer: Server, round: u64);
    // end of solution
}

/// One server's detector. Clones share their state. You may add fields, and set them in `new`.
#[derive(Clone)]
pub struct Monitor {
    node: Node,
    suspected: Rc<RefCell<BTreeSet<Server>>>,
}

impl Detector for Monitor {
    async fn suspects(self, _: Context) -> Vec<Server> {
        self.suspected.borrow().iter().copied().collect()
    }

    // solution lab0a: Add the handler of your method.
    async fn ping(self, _: Context, observer: Server, round: u64) {
        info!(%observer, peer = %self.me(), round, "Answered");
    }
    // end of solution
}

impl Monitor {
    pub(crate) fn new(node: Node) -> Monitor {
        // As in tarpc, handlers can be cancelled, and a call to a dead peer fails with `Shutdown`.
        node.use_tarpc_semantics();
        Monitor { node, suspected: Rc::default() }
    }

    /// Returns this server.
    fn me(&self) -> Server {
        self.node.id().server().expect("only servers have a detector")
    }

    /// Returns all other servers.
    fn peers(&self) -> Vec<Server> {
        self.node.servers().into_iter().filter(|server| *server != self.me()).collect()
    }

    /// Runs when the server starts. Tasks that it spawns keep running after it has returned.
    // region lab0a: Keep calling every peer. Suspect those that are silent, and trust those that reply.
    pub(crate) async fn watch(self) {
        for peer in self.peers() {
            tokio::spawn(self.clone().watch_peer(peer));
        }
    }

    /// Makes one call, as part of this round.
    // region lab0a: Call the peer once, and return whether it has replied in time.
    async fn probe(&self, peer: Server, round: u64) -> bool {
        let mut context = context();
        context.deadline = Instant::now() + REPLY_TIMEOUT;
        let client = DetectorClient::from(self.node.connect(peer));

        info!(observer = %self.me(), %peer, round, "Pinged");
        let has_replied = client.ping(context, self.me(), round).await.is_ok();
        info!(observer = %self.me(), %peer, round, has_replied, "Ended");
        has_replied
    }

    /// The tests learn of a suspicion only from its event.
    // region lab0a: Add the peer to the suspects, and record the event "Suspected" with a field `peer`.
    fn suspect(&self, peer: Server, round: u64) {
        self.suspected.borrow_mut().insert(peer);
        info!(observer = %self.me(), %peer, round, "Suspected");
        publish!(suspected = ?self.suspected.borrow());
    }

    /// Ends a suspicion.
    // region lab0a: Remove the peer from the suspects, and record the event "Trusted" with a field `peer`.
    fn trust(&self, peer: Server, round: u64) {
        self.suspected.borrow_mut().remove(&peer);
        info!(observer = %self.me(), %peer, round, "Trusted");
        publish!(suspected = ?self.suspected.borrow());
    }
}

// solution lab0a: Add your constants and helpers.
const PERIOD: Duration = Duration::from_millis(400);
/// Longer than the slowest healthy reply, and shorter than a round.
const REPLY_TIMEOUT: Duration = Duration::from_millis(350);
/// A short outage can cost two pings.
const MISSES_TO_SUSPECT: u32 = 3;

impl Monitor {
    /// Each peer has a task of its own, so a slow one delays no other.
    async fn watch_peer(self, peer: Server) {
        let mut misses = 0;
        for round in 1.. {
            let next_round = tokio::time::Instant::now() + PERIOD;
            if self.probe(peer, round).await {
                if misses >= MISSES_TO_SUSPECT {
                    self.trust(peer, round);
                }
                misses = 0;
            } else {
                misses += 1;
                if misses == MISSES_TO_SUSPECT {
                    self.suspect(peer, round);
                }
            }
            tokio::time::sleep_until(next_round).await;
        }
    }
}
// end of solution
