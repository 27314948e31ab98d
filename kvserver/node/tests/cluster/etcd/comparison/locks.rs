//! Locks and elections, with retries and cancellations.
//!
//! A call returns only at the front of its queue. After each step, the test therefore waits until
//! both stores have the queue that it expects, and collects the responses that are due.

use super::{Etcd, ServerPair, normalize, start_cluster};
use bytes::Bytes;
use fastrand::Rng;
use futures::FutureExt;
use kv_fixture::etcd::{CallError, Stream};
use kv_node::etcd::messages::*;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const LEASES: std::ops::RangeInclusive<i64> = 1..=5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Service {
    Lock,
    Election,
}

impl Service {
    fn name(self) -> Bytes {
        format!("{self:?}").into()
    }

    fn key(self, lease: i64) -> Bytes {
        format!("{self:?}/{lease:x}").into()
    }

    async fn response(self, call: &mut Stream) -> Result<Value, CallError> {
        Ok(normalize(match self {
            Service::Lock => json!(call.next::<LockResponse>().await?),
            Service::Election => json!(call.next::<CampaignResponse>().await?),
        }))
    }
}

/// A key in the queue.
struct Candidate {
    lease: i64,
    value: Bytes,
    /// The call that waits on each store.
    calls: Option<[Stream; 2]>,
}

struct Queue<'a> {
    pair: &'a mut ServerPair,
    service: Service,
    candidates: Vec<Candidate>,
}

impl Queue<'_> {
    /// Returns the keys in one store, oldest first.
    async fn read(&self, side: usize) -> Vec<KeyValue> {
        let range_end = format!("{:?}0", self.service).into();
        let range = RangeRequest { key: self.service.name(), range_end, ..Default::default() };
        let response =
            self.pair.clients[side].call::<RangeResponse>("etcdserverpb.KV/Range", &range);
        let mut pairs = response.await.expect("there is a leader").kvs;
        pairs.sort_by_key(|pair| pair.create_revision);
        pairs
    }

    async fn applied_index(&self, side: usize) -> u64 {
        self.read(side).await;
        let client = &self.pair.clients[side];
        let status =
            client.call::<StatusResponse>("etcdserverpb.Maintenance/Status", &StatusRequest {});
        status.await.expect("the server answers").raftAppliedIndex
    }

    /// Starts a call, and waits until the store has handled it. A retry changes no key, so only
    /// the log shows that.
    async fn call(&self, side: usize, lease: i64, value: &Bytes) -> Stream {
        let method = match self.service {
            Service::Lock => "v3lockpb.Lock/Lock",
            Service::Election => "v3electionpb.Election/Campaign",
        };
        let before = self.applied_index(side).await;
        let mut call = self.pair.clients[side].open(method).await;
        // Without a value, this is also a `LockRequest`.
        let request = CampaignRequest { name: self.service.name(), lease, value: value.clone() };
        call.send_body(kv_fixture::etcd::encode_frame(&request).into());
        while self.applied_index(side).await == before {}
        call
    }

    async fn step(&mut self, rng: &mut Rng) {
        let lease = rng.i64(LEASES);
        let key = self.service.key(lease);
        let value = match self.service {
            Service::Lock => Bytes::new(),
            Service::Election => rng.u8(..2).to_string().into(),
        };

        let Some(place) = self.candidates.iter().position(|other| other.lease == lease) else {
            let mut calls = None;
            if rng.bool() {
                calls =
                    Some([self.call(0, lease, &value).await, self.call(1, lease, &value).await]);
            } else {
                // This is what a call leaves behind if its server crashes.
                let put = PutRequest { key, lease, value: value.clone(), ..Default::default() };
                self.pair.compare_grpc::<PutResponse>("etcdserverpb.KV/Put", &put).await;
            }
            self.candidates.push(Candidate { lease, value, calls });
            return;
        };

        if self.candidates[place].calls.is_some() {
            if rng.bool() {
                // etcd keeps the key if it has applied the call, but has not begun to wait yet.
                sleep(Duration::from_millis(100)).await;
                self.candidates.remove(place).calls.into_iter().flatten().for_each(Stream::cancel);
            }
        } else if rng.u8(..3) > u8::from(place == 0) {
            let calls =
                Some([self.call(0, lease, &value).await, self.call(1, lease, &value).await]);
            self.candidates[place] = Candidate { lease, value, calls };
        } else {
            self.change_key(rng, place, value).await;
        }
    }

    /// Updates or removes a key for which no call waits.
    async fn change_key(&mut self, rng: &mut Rng, place: usize, value: Bytes) {
        let KeyValue { key, lease, create_revision, .. } = self.read(0).await.remove(place);
        let is_outdated = rng.u8(..4) == 0;
        let rev = create_revision - i64::from(is_outdated);
        let leader = Some(LeaderKey { name: self.service.name(), key: key.clone(), rev, lease });
        let pair = &mut *self.pair;
        match (self.service, rng.u8(..4)) {
            (_, 0) => {
                pair.replace_lease(lease, Duration::from_secs(3_600)).await;
                self.candidates.remove(place);
            }
            (Service::Lock, _) => {
                pair.compare_json("lock/unlock", &UnlockRequest { key });
                self.candidates.remove(place);
            }
            (Service::Election, 1) => {
                let request = ProclaimRequest { leader, value: value.clone() };
                pair.compare_json("election/proclaim", &request);
                if !is_outdated {
                    self.candidates[place].value = value;
                }
            }
            (Service::Election, _) => {
                pair.compare_json("election/resign", &ResignRequest { leader });
                if !is_outdated {
                    self.candidates.remove(place);
                }
            }
        }
    }

    /// Checks that both stores have the expected queue, and have answered only its first call.
    async fn compare(&mut self) {
        let service = self.service;
        for side in [0, 1] {
            let expected = || self.candidates.iter().map(|it| (it.lease, it.value.clone()));
            while !self.read(side).await.into_iter().map(|it| (it.lease, it.value)).eq(expected()) {
                sleep(Duration::from_millis(5)).await;
            }
        }

        let due_calls = self.candidates.first_mut().and_then(|holder| holder.calls.take());
        if let Some([mut ours, mut theirs]) = due_calls {
            assert_eq!(service.response(&mut ours).await, service.response(&mut theirs).await);
        }
        self.pair.compare_json("election/leader", &LeaderRequest { name: service.name() });
        self.pair.compare_keys().await;
        for call in self.candidates.iter_mut().flat_map(|it| &mut it.calls).flatten() {
            assert_eq!(service.response(call).now_or_never(), None, "a waiter was answered");
        }
    }
}

#[test]
#[ignore = "needs etcd: cargo test -p kv-node -- --ignored etcd"]
fn locks_and_elections_match_etcd() {
    const STEPS: usize = 300;
    let servers = start_cluster(3);
    let etcd = Etcd::start();
    let rng = &mut Rng::with_seed(3);
    let compare = async {
        let pair = &mut ServerPair::connect(&servers, &etcd).await;
        for service in [Service::Lock, Service::Election] {
            for lease in LEASES {
                pair.replace_lease(lease, Duration::from_secs(3_600)).await;
            }
            let mut queue = Queue { pair, service, candidates: Vec::new() };
            for step in 0..STEPS {
                queue.pair.rotate();
                let result = timeout(testkit::TIMEOUT, async {
                    queue.step(rng).await;
                    queue.compare().await;
                });
                if result.await.is_err() {
                    let queues = [queue.read(0).await, queue.read(1).await];
                    panic!("{service:?} is stuck at step {step}, with the queues {queues:?}");
                }
            }

            // Let all waiters have their turn.
            while !queue.candidates.is_empty() {
                queue.change_key(rng, 0, Bytes::new()).await;
                timeout(testkit::TIMEOUT, queue.compare()).await.expect("the queue advances");
            }
        }

        // A missing lease, key or leader.
        let request = json!({"name": "YQ==", "lease": 99});
        for path in [
            "lock/lock",
            "lock/unlock",
            "election/campaign",
            "election/proclaim",
            "election/resign",
        ] {
            pair.compare_json(path, &request);
        }
    };
    labrpc::real::run(compare).expect("the runtime starts");
}
