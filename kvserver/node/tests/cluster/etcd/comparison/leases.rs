//! Leases that expire. The two stores notice that at different moments, so no other writes run meanwhile.

use super::{ServerPair, random};
use fastrand::Rng;
use kv_node::etcd::messages::*;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// The shortest TTL that etcd grants.
const TTL: Duration = Duration::from_secs(2);

impl ServerPair {
    /// Replaces a lease with a new one that has the same ID.
    async fn grant_again(&mut self, id: i64, ttl: Duration) {
        self.rotate();
        self.ask::<LeaseRevokeResponse>("etcdserverpb.Lease/LeaseRevoke", &LeaseRevokeRequest { ID: id })
            .await;
        self.rotate();
        let grant = LeaseGrantRequest { ID: id, TTL: ttl.as_secs() as i64 };
        self.ask::<LeaseGrantResponse>("etcdserverpb.Lease/LeaseGrant", &grant).await;
    }

    /// Lets a lease with keys expire, while others are replaced just when their time is up. Returns the revision.
    pub(super) async fn compare_expiry(&mut self, rng: &mut Rng) -> i64 {
        const EXPIRING: i64 = 1;
        const REPLACED: std::ops::Range<i64> = 100..120;
        let mut promised_until = Instant::now() + TTL;
        self.grant_again(EXPIRING, TTL).await;
        for _ in 0..3 {
            let put = PutRequest { lease: EXPIRING, ..random::put(rng) };
            self.ask::<PutResponse>("etcdserverpb.KV/Put", &put).await;
        }
        let mut due = Vec::new();
        for id in REPLACED {
            self.grant_again(id, TTL).await;
            due.push((id, Instant::now() + TTL + Duration::from_millis(10) * (id - REPLACED.start) as u32));
            self.ask::<LeaseRevokeResponse>("etcdserverpb.Lease/LeaseRevoke", &LeaseRevokeRequest { ID: id })
                .await;
        }
        if rng.bool() && Instant::now() + TTL / 2 < promised_until {
            sleep_until(promised_until - TTL / 2).await;
            promised_until = Instant::now() + TTL;
            for client in &self.clients {
                let renewal = LeaseKeepAliveRequest { ID: EXPIRING };
                let response =
                    client.call::<LeaseKeepAliveResponse>("etcdserverpb.Lease/LeaseKeepAlive", &renewal);
                assert_eq!(response.await.map(|response| response.TTL), Ok(2));
            }
        }
        let replace = async {
            for (id, time) in due {
                sleep_until(time).await;
                for client in &self.clients {
                    let grant = LeaseGrantRequest { ID: id, TTL: 10_000 };
                    let response = client.call::<LeaseGrantResponse>("etcdserverpb.Lease/LeaseGrant", &grant);
                    response.await.expect("the ID is free");
                }
            }
        };
        let expire = async {
            for client in &self.clients {
                let request = LeaseTimeToLiveRequest { ID: EXPIRING, keys: false };
                let remaining =
                    || client.call::<LeaseTimeToLiveResponse>("etcdserverpb.Lease/LeaseTimeToLive", &request);
                while remaining().await.expect("a leader exists").grantedTTL > 0 {
                    assert!(Instant::now() < promised_until + testkit::TIMEOUT, "the lease does not expire");
                    sleep(Duration::from_millis(20)).await;
                }
                assert!(Instant::now() >= promised_until, "the lease expired early");
            }
        };
        futures::join!(replace, expire);
        self.ask::<LeaseLeasesResponse>("etcdserverpb.Lease/LeaseLeases", &LeaseLeasesRequest {}).await;
        self.compare_keys().await
    }
}
