//! A watch that must never end, because it reads all the time and no client compacts. It behaves
//! like kube-apiserver's: it requires a leader, asks for progress, and resumes after an error.

use super::api::{Etcd, key_range, revision};
use super::cluster::{Cluster, TASK_TIMEOUT, failure, violated};
use super::watches::decode_event;
use crate::world::Machine;
use kv_fixture::etcd::{DEFAULT_WINDOW_BYTES, Stream};
use kv_node::etcd::messages as etcd;
use kv_store::auth::ROOT;
use kv_store::{Event, Keys, Revision};
use kv_workload::{Client, REQUEST_TIMEOUT, Watcher};
use scenario::{Expectation, ScenarioResult};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// etcd's client gives up its watches after this error.
const NO_LEADER: &str = "etcdserver: no leader";
const RETRY_DELAY: Duration = Duration::from_millis(10);

pub(super) struct LastingWatch<'a> {
    cluster: &'a Cluster,
    prefix: &'a str,
    /// The servers to which it may connect.
    machines: Vec<Rc<Machine>>,
    /// The last revision that it has been told.
    reached: Cell<Revision>,
}

impl<'a> LastingWatch<'a> {
    pub(super) fn new(cluster: &'a Cluster, prefix: &'a str, machines: Vec<Rc<Machine>>) -> Self {
        LastingWatch { cluster, prefix, machines, reached: Cell::new(0) }
    }

    /// Keeps watching during `story`. The watch must receive a write before it, and one after it.
    pub(super) async fn outlast(
        &self,
        story: impl Future<Output = ScenarioResult>,
    ) -> ScenarioResult {
        let from = self.write().await?;
        let with_writes = async {
            self.await_revision(from).await?;
            story.await?;
            self.await_revision(self.write().await?).await
        };
        tokio::select! {
            biased;
            result = self.follow(from) => result,
            result = with_writes => result,
        }
    }

    async fn write(&self) -> Result<Revision, Expectation> {
        let cluster = self.cluster;
        let key = format!("{}marker", self.prefix);
        let attempt = async || {
            let result = cluster.root(&cluster.addresses()).put(&key, "", 0).await;
            result.map_err(|error| format!("{error:?}"))
        };
        cluster.retry("write a watched key", attempt).await
    }

    async fn await_revision(&self, revision: Revision) -> ScenarioResult {
        let arrival = async {
            while self.reached.get() < revision {
                sleep(RETRY_DELAY).await;
            }
        };
        let result = timeout(TASK_TIMEOUT, arrival).await;
        result.map_err(|_| self.failure(&format!("did not reach revision {revision}")))
    }

    /// Returns only if the watch fails.
    async fn follow(&self, from: Revision) -> ScenarioResult {
        let mut watcher = Watcher::new(self.cluster, self.prefix);
        watcher.from = from;
        loop {
            if let Some(stream) = self.open(watcher.from).await {
                self.read(stream, &mut watcher).await?;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn open(&self, start_revision: Revision) -> Option<Stream> {
        let machine = self.cluster.world.dice.pick(&self.machines);
        let etcd = Etcd::connect_to(self.cluster, &machine, ROOT, DEFAULT_WINDOW_BYTES).await?;
        let mut metadata = etcd.metadata();
        metadata.retain(|(name, _)| *name != "grpc-timeout");
        metadata.push(("hasleader", "true"));
        let opening = etcd.client.try_open("etcdserverpb.Watch/Watch", &metadata);
        let mut stream = timeout(REQUEST_TIMEOUT, opening).await.ok()?.ok()?;

        let (key, range_end) = key_range(&Keys::with_prefix(self.prefix.as_bytes()));
        let create_request = Some(etcd::WatchCreateRequest {
            key,
            range_end,
            start_revision,
            progress_notify: true,
            prev_kv: true,
            ..Default::default()
        });
        stream.send_message(&etcd::WatchRequest { create_request, ..Default::default() });
        Some(stream)
    }

    /// Reads responses until the stream ends in a way after which etcd's client resumes.
    async fn read(&self, mut stream: Stream, watcher: &mut Watcher<'_, Cluster>) -> ScenarioResult {
        loop {
            let response: etcd::WatchResponse = match stream.next().await {
                Ok(Some(response)) => response,
                Err((_, text)) if text == NO_LEADER => {
                    return Err(self.failure(&format!("ended with `{text}`")));
                }
                Ok(None) | Err(_) => return Ok(()),
            };
            if response.canceled {
                return Err(self.failure(&format!("was cancelled: {}", response.cancel_reason)));
            }
            if !response.created {
                let events: Vec<Event> = response.events.into_iter().map(decode_event).collect();
                let reached = events.last().map_or(revision(&response.header), Event::revision);
                watcher.receive(reached, events).map_err(violated)?;
                self.reached.set(reached);
            }
        }
    }

    fn failure(&self, problem: &str) -> Expectation {
        let LastingWatch { prefix, reached, .. } = self;
        let message = format!("A watch of {prefix} at revision {} {problem}.", reached.get());
        let at = self.cluster.world.note(message.clone());
        failure(message, "It should have continued, because it kept up.", [at])
    }
}
