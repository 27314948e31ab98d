//! Leases that expire. The two stores notice that at different moments, so no other writes run
//! meanwhile.

use super::{ServerPair, random};
use fastrand::Rng;
use kv_node::etcd::messages::*;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// The shortest TTL that etcd grants.
const TTL: Duration = Duration::from_secs(2);

impl ServerPair {
    /// Replaces a lease with a new one that has the same ID.
    pub(super) async fn replace_lease(&mut self, id: i64, ttl: Duration) {
        self.rotate();
        self.compare_grpc::<LeaseRevokeResponse>(
            "etcdserverpb.Lease/LeaseRevoke",
            &LeaseRevokeRequest { ID: id },
        )
        .await;
        self.rotate();
        let grant = LeaseGrantRequest { ID: id, TTL: ttl.as_secs() as i64 };
        self.compare_grpc::<LeaseGrantResponse>("etcdserverpb.Lease/LeaseGrant", &grant).await;
    }

    /// Lets a lease with keys expire, while others are replaced just when their time is up. Returns
    /// the revision.
    pub(super) async fn compare_expiry(&mut self, rng: &mut Rng) -> i64 {
        const EXPIRING_LEASE: i64 = 1;
        const REPLACED_LEASES: std::ops::Range<i64> = 100..120;
        let mut valid_until = Instant::now() + TTL;
        self.replace_lease(EXPIRING_LEASE, TTL).await;
        for _ in 0..3 {
            let put = PutRequest { lease: EXPIRING_LEASE, ..random::put(rng) };
            self.compare_grpc::<PutResponse>("etcdserverpb.KV/Put", &put).await;
        }
        let mut schedule = Vec::new();
        for id in REPLACED_LEASES {
            self.replace_lease(id, TTL).await;
            schedule.push((
                id,
                Instant::now()
                    + TTL
                    + Duration::from_millis(10) * (id - REPLACED_LEASES.start) as u32,
            ));
            self.compare_grpc::<LeaseRevokeResponse>(
                "etcdserverpb.Lease/LeaseRevoke",
                &LeaseRevokeRequest { ID: id },
            )
            .await;
        }
        if rng.bool() && Instant::now() + TTL / 2 < valid_until {
            sleep_until(valid_until - TTL / 2).await;
            valid_until = Instant::now() + TTL;
            for client in &self.clients {
                let renewal = LeaseKeepAliveRequest { ID: EXPIRING_LEASE };
                let response = client
                    .call::<LeaseKeepAliveResponse>("etcdserverpb.Lease/LeaseKeepAlive", &renewal);
                assert_eq!(response.await.map(|response| response.TTL), Ok(2));
            }
        }
        let replace = async {
            for (id, time) in schedule {
                sleep_until(time).await;
                for client in &self.clients {
                    let grant = LeaseGrantRequest { ID: id, TTL: 10_000 };
                    let response =
                        client.call::<LeaseGrantResponse>("etcdserverpb.Lease/LeaseGrant", &grant);
                    response.await.expect("the ID is free");
                }
            }
        };
        let expire = async {
            for client in &self.clients {
                let request = LeaseTimeToLiveRequest { ID: EXPIRING_LEASE, keys: false };
                let fetch_ttl = || {
                    client.call::<LeaseTimeToLiveResponse>(
                        "etcdserverpb.Lease/LeaseTimeToLive",
                        &request,
                    )
                };
                while fetch_ttl().await.expect("a leader exists").grantedTTL > 0 {
                    assert!(
                        Instant::now() < valid_until + testkit::TIMEOUT,
                        "the lease does not expire"
                    );
                    sleep(Duration::from_millis(20)).await;
                }
                assert!(Instant::now() >= valid_until, "the lease expired early");
            }
        };
        futures::join!(replace, expire);
        self.compare_grpc::<LeaseLeasesResponse>(
            "etcdserverpb.Lease/LeaseLeases",
            &LeaseLeasesRequest {},
        )
        .await;
        self.compare_keys().await
    }
}
