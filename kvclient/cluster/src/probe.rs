//! Tells a slow request from a silent server. While requests wait for a server, one task asks it
//! for its status, however many they are.

use crate::protocol::NodeClient;
use crate::timeouts::RESPONSE_TIMEOUT;
use labrpc::context;
use portable_tokio::sync::watch;
use portable_tokio::task::spawn_local;
use portable_tokio::time::{sleep, timeout};
use std::cell::RefCell;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// The pause between probes, and the usual limit for a response. A healthy server responds at once.
pub(crate) const STATUS_TIMEOUT: Duration = Duration::from_millis(200);

/// What the probes have found out about a server.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Findings {
    /// Whether the last probe is overdue, has failed, or has found no leader.
    pub(crate) is_suspect: bool,
    /// How often the server has responded again after its connection was given up as dead.
    pub(crate) reconnects: u64,
}

/// The probe of one connection.
#[derive(Clone)]
pub(crate) struct Probe {
    /// The time after which a response is overdue.
    pub(crate) overdue_after: Duration,
    /// The time after which a silent connection is replaced.
    dead_after: Duration,
    /// The task owns the sender, and ends when no request is waiting.
    findings: RefCell<Weak<watch::Sender<Findings>>>,
}

impl Probe {
    /// Creates a probe that is quick enough to leave most of `timeout` for other servers.
    pub(crate) fn new(timeout: Duration) -> Probe {
        Probe {
            overdue_after: STATUS_TIMEOUT.min(timeout / 8),
            dead_after: RESPONSE_TIMEOUT.min(timeout / 2),
            findings: RefCell::default(),
        }
    }

    /// Probes the server for as long as the result exists.
    pub(crate) fn subscribe(&self, node: &NodeClient) -> watch::Receiver<Findings> {
        if let Some(sender) = self.findings.borrow().upgrade() {
            return sender.subscribe();
        }
        let (sender, receiver) = watch::channel(Findings::default());
        let sender = Rc::new(sender);
        self.findings.replace(Rc::downgrade(&sender));

        let probe = self.clone();
        let node = node.clone();
        spawn_local(async move {
            portable_tokio::select! {
                biased;
                () = sender.closed() => {}
                () = probe.run(&node, &sender) => {}
            }
        });
        receiver
    }

    async fn run(&self, node: &NodeClient, sender: &watch::Sender<Findings>) {
        // Only a change wakes the waiting requests.
        let publish = |new| sender.send_if_modified(|old| std::mem::replace(old, new) != new);
        let mut reconnects = 0;
        let mut was_dead = false;
        loop {
            // Keep waiting for an overdue response, because the server may just be far away.
            // Dropping a call that has met only silence makes the connection open a new socket.
            let response = {
                let mut call = pin!(timeout(self.dead_after, node.status(context())));
                match timeout(self.overdue_after, &mut call).await {
                    Ok(response) => response,
                    Err(_) => {
                        publish(Findings { is_suspect: true, reconnects });
                        call.await
                    }
                }
            };

            match response {
                Ok(Ok(_)) if was_dead => {
                    was_dead = false;
                    reconnects += 1;
                }
                Ok(_) => {}
                Err(_) => was_dead = true,
            }
            let has_leader = matches!(response, Ok(Ok(status)) if status.leader.is_some());
            publish(Findings { is_suspect: !has_leader, reconnects });
            sleep(STATUS_TIMEOUT).await;
        }
    }
}
