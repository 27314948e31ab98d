//! Runs the store's workload, which the simulation also uses, against real servers.

use crate::finding::Finding;
use crate::phase::{Phase, should_continue};
use futures::future::{join_all, try_join_all};
use kv_cluster::protocol::Consistency;
use kv_cluster::{Failure, Options, StoreClient};
use kv_store::{Keys, Revision};
use kv_workload::{
    Client, Counts, Environment, History, Violation, Watcher, hold_lock, list_keys, use_keys,
    write_pairs,
};
use labrpc::schema::{Node, Stamp};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long the cluster has to return its whole history at the end of the run.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// How to reach the servers.
pub(crate) struct Servers {
    pub(crate) addresses: Vec<String>,
    pub(crate) options: Options,
}

impl Servers {
    /// Returns a client that tries the server with this index first.
    fn client(&self, first: usize) -> StoreClient {
        let mut addresses = self.addresses.clone();
        addresses.rotate_left(first);
        StoreClient::new(addresses, self.options.clone())
    }

    /// Retries a linearizable read until it succeeds, and returns its revision.
    async fn revision(&self) -> Revision {
        loop {
            match self.client(0).get("revision", Consistency::Strong).await {
                Ok((revision, _)) => return revision,
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }
}

struct Cluster {
    servers: Servers,
    phase: watch::Receiver<Phase>,
    random: RefCell<Pcg64Mcg>,
    /// The clients' notes. A stamp's sequence number is an index into them.
    notes: RefCell<Vec<String>>,
    history: History,
}

impl Environment for Cluster {
    type Client = StoreClient;

    async fn connect(&self) -> StoreClient {
        self.servers.client(self.draw(1..=self.servers.addresses.len() as u64) as usize - 1)
    }

    async fn pause_randomly(&self, max_ms: u64) -> bool {
        let pause = Duration::from_millis(self.draw(0..=max_ms));
        should_continue(&mut self.phase.clone(), pause).await
    }

    fn draw(&self, range: RangeInclusive<u64>) -> u64 {
        self.random.borrow_mut().random_range(range)
    }

    fn note(&self, line: String) -> Stamp {
        let mut notes = self.notes.borrow_mut();
        notes.push(line);
        Stamp { node: Node::Run, inc: 1, seq: notes.len() as u64 - 1 }
    }

    fn history(&self) -> &History {
        &self.history
    }
}

/// Runs the clients until their phase ends, and then checks their responses.
pub(crate) async fn run_clients(
    servers: Servers,
    key_prefix: char,
    seed: u64,
    phase: watch::Receiver<Phase>,
) -> Finding {
    let prefix = format!("store-{key_prefix}/");

    // A recovered cluster starts with a revision far above the previous ones.
    let mut ending = phase.clone();
    let first_revision = tokio::select! {
        revision = servers.revision() => revision,
        _ = ending.wait_for(|phase| matches!(phase, Phase::End | Phase::Abandon)) => {
            return unchecked("no read succeeded");
        }
    };
    let cluster = Cluster {
        servers,
        phase,
        random: RefCell::new(Pcg64Mcg::seed_from_u64(seed)),
        notes: RefCell::default(),
        history: History::new(&prefix, first_revision),
    };
    // These servers compact their history by themselves.
    cluster.history.allow_compaction(Revision::MAX);

    let check = async {
        cluster.observe(first_revision)?;
        cluster.work(&prefix).await?;
        cluster.check().await
    };
    tokio::select! {
        result = check => result.unwrap_or_else(|violation| cluster.report(violation)),
        finding = cluster.record_history() => finding,
    }
}

fn unchecked(reason: &str) -> Finding {
    Finding::inconclusive(format!("cannot check transactions, watches and locks: {reason}"))
}

impl Cluster {
    /// Checks the revision of a linearizable read that no other request overlaps.
    fn observe(&self, revision: Revision) -> Result<(), Violation> {
        let at = self.note(format!("read: revision {revision}"));
        self.history.observe(self.history.floor(), revision, false, at)
    }

    async fn work(&self, prefix: &str) -> Result<(), Violation> {
        let [keys, lock] = ["keys/", "lock"].map(|name| format!("{prefix}{name}"));
        let watch = async || {
            let mut watcher = Watcher::new(self, &keys);
            while self.pause_randomly(200).await {
                watcher.poll(&self.connect().await).await?;
            }
            Ok::<(), Violation>(())
        };
        let compete_for_lock = async || {
            let client = self.connect().await;
            while self.pause_randomly(200).await {
                hold_lock(self, &client, &lock).await;
            }
        };

        let (single_keys, pairs, lists, watches, _) = tokio::join!(
            try_join_all([1, 2].map(|client| use_keys(self, &keys, client))),
            try_join_all([3, 4].map(|client| write_pairs(self, &keys, client, 70))),
            list_keys(self, &keys),
            try_join_all([watch(), watch()]),
            join_all([compete_for_lock(), compete_for_lock(), compete_for_lock()]),
        );
        single_keys.and(pairs).and(watches).and(lists)
    }

    /// Follows all changes, because old ones are compacted. Returns only if that fails.
    async fn record_history(&self) -> Finding {
        loop {
            let client = self.connect().await;
            loop {
                match client.events(&Keys::all(), Some(self.history.last() + 1), 300).await {
                    Ok(events) => {
                        if let Err(violation) = self.history.extend(&events) {
                            return self.report(violation);
                        }
                    }
                    Err(Failure::No(reason)) => return unchecked(&reason),
                    Err(_) => break,
                }
                sleep(RETRY_DELAY).await;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Waits until the history is complete, and checks all responses against it.
    async fn check(&self) -> Result<Finding, Violation> {
        if *self.phase.borrow() != Phase::End {
            return Ok(unchecked("the run was abandoned"));
        }
        let catch_up = async {
            let revision = self.servers.revision().await;
            while self.history.last() < revision {
                sleep(RETRY_DELAY).await;
            }
            revision
        };
        let Ok(revision) = timeout(CATCH_UP_TIMEOUT, catch_up).await else {
            return Ok(unchecked("the servers did not return their history in time"));
        };

        self.observe(revision)?;
        let Counts { writes, watched_events, locks } = self.history.count_claims();
        self.history.check_claims()?;
        if writes == 0 || watched_events == 0 {
            return Ok(unchecked("no write succeeded and reached a watcher"));
        }
        Ok(Finding::passed(format!(
            "{writes} confirmed writes, {watched_events} events of watches and {locks} \
             acquisitions of a lock agree with one history of the store"
        )))
    }

    fn report(&self, violation: Violation) -> Finding {
        let notes = self.notes.borrow();
        let proof = violation.witnesses.iter().map(|at| notes[at.seq as usize].as_str());
        let message = format!("{} {}", violation.message, violation.expected);
        Finding::failed(message, Vec::from_iter(proof).join("\n"))
    }
}
