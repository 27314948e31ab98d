//! Permits to stop a server. An operator asks for one before maintenance, so that servers that are
//! stopped at about the same time cannot cost the cluster its majority.
//!
//! There is a delay between granting a permit and the server stopping, during which the server must
//! count as stopped. The leader therefore records the permit on a majority, and the next leader
//! learns of it from one of those servers.
//!
//! Invariant: a permit ends when it expires or when the server restarts.

use crate::peers::disks::Disks;
use raft::core::Server;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// The permits that this server knows of.
#[derive(Default)]
pub(crate) struct Permits(RefCell<BTreeMap<Server, Permit>>);

struct Permit {
    expires_at: Instant,
    /// The server's start number when it received the permit, if known.
    incarnation: Option<u32>,
}

impl Permits {
    /// Records that `server` may be stopped for `duration`; zero revokes the permit. Returns the
    /// other servers that hold a permit.
    pub(crate) fn record(
        &self,
        server: Server,
        duration: Duration,
        disks: &Disks,
    ) -> BTreeSet<Server> {
        let mut permits = self.0.borrow_mut();
        let now = Instant::now();
        // Forget the permits that have expired, or whose holder has restarted.
        permits.retain(|holder, permit| {
            permit.expires_at > now && permit.incarnation == disks.incarnation(*holder)
        });

        permits.remove(&server);
        let others = permits.keys().copied().collect();
        if !duration.is_zero() {
            permits.insert(
                server,
                Permit { expires_at: now + duration, incarnation: disks.incarnation(server) },
            );
        }
        others
    }
}
