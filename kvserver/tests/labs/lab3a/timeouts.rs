//! Lab 3A: requests that time out before their outcome is known.
//!
//! The rules judge the responses: K4 checks those that report success, and K6 those that report failure.

use crate::check::ok;
use crate::cluster::Cluster;
use crate::harness::simulate;
use crate::setup::Setup;
use futures::future::{join, join_all};
use kvclient::Patience;
use kvclient::protocol::KvCall;
use kvserver::Limits;
use labrpc_sim::Link;
use raft::core::Server;
use scenario::Run;
use std::time::Duration;

/// How long a server lets a request wait, in virtual milliseconds. This is about as long as an election, so requests
/// time out before, during and after one.
const TIMEOUT_MS: u64 = 500;
/// The number of requests, and the interval between them.
const REQUESTS: u64 = 120;
const INTERVAL_MS: u64 = 10;

/// Sends a request once to one server, and records the response, whatever it is.
async fn send_once(cluster: &Cluster, to: Server, call: KvCall) {
    let raw = cluster.raw_client();
    let request = raw.invoke(call);
    let response = raw.send(&request, to, 5_000).await;
    raw.complete(&request, &response);
    raw.stop();
}

pub(super) fn out_of_time(seed: u64) -> Run {
    let setup = Setup::new("lab3a_25_timeout_is_not_failure", 4);
    let limits = Limits { no_quorum: Duration::from_millis(TIMEOUT_MS), ..setup.limits };
    let setup = Setup { limits, link: Link::reliable().with_fixed_delay(10), ..setup };
    simulate(seed, setup, async |cluster| {
        cluster.await_ready().await?;
        let all = cluster.all();
        for (keys, is_paused) in [("a", false), ("b", true)] {
            let old = cluster.await_coordinator(&all).await?;
            stall_coordinator(&cluster, old, keys, is_paused).await;
            cluster.heal_all();
        }
        // The next coordinator commits the entries that the old one proposed.
        cluster.await_coordinator(&all).await?;
        cluster.sleep_ms(1_000).await;
        Ok(())
    })
}

/// The coordinator can reach all three other servers, but only one of them can reply. Two out of four is not a quorum,
/// so the coordinator commits nothing until it steps down or is paused. Requests arrive throughout.
async fn stall_coordinator(cluster: &Cluster, old: Server, keys: &str, is_paused: bool) {
    let others = cluster.others(&[old]);
    for other in &others[1..] {
        cluster.sim.cut(*other, old);
    }
    let asking = (0..REQUESTS).map(async |n| {
        cluster.sleep_ms(n * INTERVAL_MS).await;
        let to = if n % 2 == 0 { old } else { others[0] };
        let key = format!("{keys}{n}");
        let call = if n % 5 == 0 { KvCall::Get { key } } else { KvCall::Put { key, value: "x".to_owned() } };
        if n % 7 > 0 {
            return send_once(cluster, to, call).await;
        }
        // This client has time for only one attempt.
        let patience = Patience { operation: Duration::from_millis(TIMEOUT_MS), ..Patience::default() };
        let mut client = cluster.client_with(to, patience);
        // The rules judge the result.
        let _ = client.operate(call).await;
        client.stop();
    });
    let stopping = async {
        cluster.sleep_ms(300).await;
        if is_paused {
            cluster.sim.pause(old);
        }
        cluster.sleep_ms(1_500).await;
        cluster.sim.resume(old);
    };
    join(join_all(asking), stopping).await;
}

pub(super) fn same_index(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_26_overwritten_entries", 3), async |cluster| {
        cluster.await_ready().await?;
        let all = cluster.all();
        let old = cluster.await_coordinator(&all).await?;
        let others = cluster.others(&[old]);
        cluster.isolate(old);
        let key = |n: u64| format!("lost{n}");
        let asking = join_all((0..3).map(|n| {
            send_once(&cluster, old, KvCall::Cas { key: key(n), from: String::new(), to: "x".to_owned() })
        }));
        let replacing = async {
            cluster.sleep_ms(10).await;
            // The coordinator is paused before it notices that it has no quorum. Its successor writes different
            // operations at the same log indexes.
            cluster.sim.pause(old);
            cluster.await_coordinator(&others).await?;
            let mut client = cluster.client(others[0]);
            for n in 0..4 {
                ok("put a", client.put("a", &n.to_string()).await)?;
            }
            client.stop();
            cluster.sim.heal_all(&all);
            cluster.sleep_ms(200).await;
            cluster.sim.resume(old);
            Ok(())
        };
        let (_, replaced) = join(asking, replacing).await;
        replaced
    })
}
