//! Lab 3A: which servers clients choose, and how many messages clients and servers send.

use crate::check::ok;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::harness::simulate;
use crate::setup::Setup;
use futures::future::{join, join_all};
use kvclient::protocol::{KvCall, SERVICE};
use kvserver::Limits;
use labrpc::schema::Node;
use labrpc_sim::Link;
use raft::core::Server;
use scenario::{Run, ScenarioResult, unmet};
use std::cell::Cell;
use std::collections::BTreeSet;

/// The maximum number of announcements per second once three servers know their coordinator. A few may still be in
/// flight.
const MAX_ANNOUNCEMENTS: u64 = 20;
/// The maximum number of calls by a client in 10 s without a quorum: one to each of three servers every 10 ms.
const MAX_CALLS: u64 = 3_000;

pub(super) fn no_flood(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_23_no_flood", 3), async |cluster| {
        cluster.await_ready().await?;
        let all = cluster.all();
        cluster.await_coordinator(&all).await?;
        check_idle_traffic(&cluster).await?;
        let mut client = cluster.client(all[0]);
        ok("get a", client.get("a").await)?;
        for server in &all {
            cluster.isolate(*server);
        }
        let node = client.host.recorder().node();
        let before = cluster.sim.sent_by(node, SERVICE).rpcs;
        let healing = async {
            cluster.sleep_ms(10_000).await;
            cluster.sim.heal_all(&all);
            cluster.sim.sent_by(node, SERVICE).rpcs - before
        };
        let begin = cluster.sim.now();
        let put = async { (client.put("a", "1").await, (cluster.sim.now() - begin).as_millis()) };
        let ((result, waited), asked) = join(put, healing).await;
        if let Err(why) = result {
            return Err(unmet(
                "the course's design",
                format!(
                    "No server had a quorum for 10 s, and a client gave up on its put after {waited} ms, having been refused by {} of \
                     the 3 servers: {why}.",
                    BTreeSet::from_iter(cluster.counts.unavailable.borrow().iter().copied()).len()
                ),
                "It should keep retrying until its 60 s timeout expires, because the servers regain a quorum after \
                 10 s.",
                Vec::new(),
            ));
        }
        client.stop();
        if asked <= MAX_CALLS {
            return check_long_total_outage(&cluster).await;
        }
        Err(unmet(
            "the course's design, ServerRejoin",
            format!("No server had a quorum for 10 s, and a client called the servers {asked} times."),
            "It should wait at least `patience.pause` between attempts, and between checks to see whether a server \
             is back.",
            Vec::new(),
        ))
    })
}

/// Checks that a client gets through after all servers have refused it several times.
async fn check_long_total_outage(cluster: &Cluster) -> ScenarioResult {
    let all = cluster.all();
    let mut client = cluster.client(all[0]);
    all.iter().for_each(|server| cluster.isolate(*server));
    let healing = async {
        cluster.sleep_ms(20_000).await;
        cluster.sim.heal_all(&all);
    };
    ok("put a 2", join(client.put("a", "2"), healing).await.0)?;
    client.stop();
    Ok(())
}

/// Checks that servers exchange only Raft messages when there are no client requests.
async fn check_idle_traffic(cluster: &Cluster) -> ScenarioResult {
    let all = cluster.all();
    let sent =
        || all.iter().map(|server| cluster.sim.sent_by(Node::Server(*server), SERVICE).rpcs).sum::<u64>();
    let before = sent();
    cluster.sleep_ms(1_000).await;
    let announced = sent() - before;
    if announced <= MAX_ANNOUNCEMENTS {
        return Ok(());
    }
    Err(unmet(
        "the course's design, server_join",
        format!(
            "Three servers already knew their coordinator, but still sent each other {announced} announcements \
             within 1 s."
        ),
        "A server should stop announcing itself once the others have received the announcement or it knows of a \
         coordinator.",
        cluster.witnesses(&all),
    ))
}

/// A get takes longer than this if the client sends it to a server without a quorum, which refuses it after 3 s.
const MAX_GET_MS: u128 = 2_500;

pub(super) fn passed_over(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_24_unavailable_server_skipped", 5), async |cluster| {
        cluster.await_ready().await?;
        let coordinator = cluster.await_coordinator(&cluster.all()).await?;
        let cut = cluster.others(&[coordinator])[0];
        let mut client = cluster.client(cut);
        let node = client.host.recorder().node();
        cluster.isolate(cut);
        ok("put a 1", client.put("a", "1").await)?;
        // Disconnect the client from the server that last responded to it, five times over.
        for _ in 0..5 {
            let known = cluster.counts.unavailable.borrow().contains(&cut);
            let silent = cluster.counts.last_target.get().unwrap_or(coordinator);
            cluster.sim.link(node, silent.into(), |link| link.cut = true);
            let before = cluster.sim.now();
            ok("get a", client.get("a").await)?;
            let waited = (cluster.sim.now() - before).as_millis();
            cluster.sim.link(node, silent.into(), |link| link.cut = false);
            // If the client has marked the disconnected server as unavailable, this gives it time to notice that it is
            // back.
            cluster.sleep_ms(2_000).await;
            if known && waited > MAX_GET_MS {
                return Err(unmet(
                    "the course's design, ServerFail",
                    format!(
                        "A client knew that {cut} was cut off and could not reach {silent}. Its get took \
                         {waited} ms."
                    ),
                    "Three other servers respond immediately. The client should switch to one of them and stick \
                     with it.",
                    cluster.witnesses(&[cut]),
                ));
            }
        }
        client.stop();
        Ok(())
    })
}

pub(super) fn busy(seed: u64) -> Run {
    let setup = Setup::new("lab3a_27_busy", 3);
    let setup = Setup { limits: Limits { waiting: 1, ..setup.limits }, ..setup };
    simulate(seed, setup, async |cluster| {
        cluster.await_ready().await?;
        let coordinator = cluster.await_coordinator(&cluster.all()).await?;
        let asked = cluster.others(&[coordinator])[0];
        let mut clients: Vec<_> = (0..5).map(|_| cluster.client(asked)).collect();
        // Until the next coordinator is elected, only one request may wait at each server.
        cluster.crash(coordinator);
        let puts = clients.iter_mut().map(|client| client.put("a", "1"));
        for result in futures::future::join_all(puts).await {
            ok("put a 1", result)?;
        }
        clients.into_iter().for_each(|client| client.stop());
        let Some(noted) = cluster.counts.unavailable.borrow().first().copied() else { return Ok(()) };
        Err(unmet(
            "the course's design, ServerFail",
            format!("{noted} was overloaded with requests, and a client recorded it as unavailable."),
            "A server is unavailable only if it reports that there is no quorum. A busy server can be tried again.",
            cluster.witnesses(&[noted]),
        ))
    })
}

/// A read waits for one or two rounds of heartbeats, which take a few milliseconds here.
const MAX_READ_MS: u128 = 500;

pub(super) fn two_reads(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_28_two_reads", 3), async |cluster| {
        cluster.await_ready().await?;
        let coordinator = cluster.await_coordinator(&cluster.all()).await?;
        let (mut first, mut second) = (cluster.client(coordinator), cluster.client(coordinator));
        ok("put a 1", first.put("a", "1").await)?;
        let mut chance = cluster.sim.stream("pauses");
        for _ in 0..20 {
            // The second get arrives while the first one is waiting, and no other request follows.
            let (pause, before) = (chance.draw(0..=3), cluster.sim.now());
            let later = async {
                cluster.sleep_ms(pause).await;
                second.get("a").await
            };
            let (one, other) = join(first.get("a"), later).await;
            ok("get a", one)?;
            ok("get a", other)?;
            let waited = (cluster.sim.now() - before).as_millis();
            if waited > MAX_READ_MS {
                return Err(unmet(
                    "thesis §6.4",
                    format!("Two clients read concurrently, and one of them waited {waited} ms."),
                    "A read that arrives during a heartbeat round belongs to the next round, which should start as \
                     soon as the current one ends.",
                    cluster.witnesses(&[coordinator]),
                ));
            }
        }
        super::small_clusters::check_read_latency(&cluster, &mut first).await?;
        first.stop();
        second.stop();
        check_lost_heartbeats(&cluster).await?;
        check_read_during_writes(&cluster).await
    })
}

/// Keeps writes arriving faster than a round trip, so that the log is never fully committed, and reads meanwhile.
async fn check_read_during_writes(cluster: &Cluster) -> ScenarioResult {
    const WRITES: u64 = 60;
    const INTERVAL_MS: u64 = 9;
    let all = cluster.all();
    let coordinator = cluster.await_coordinator(&all).await?;
    cluster.sim.links(&Link::reliable().with_fixed_delay(10));
    let has_read = &Cell::new(false);
    let once = async |call| {
        let client = cluster.raw_client();
        let request = client.invoke(call);
        let response = client.send(&request, coordinator, 5_000).await;
        client.complete(&request, &response);
        client.stop();
    };
    let write = async |n: u64| {
        cluster.sleep_ms(n * INTERVAL_MS).await;
        let is_needed = !has_read.get();
        if is_needed {
            once(KvCall::Put { key: format!("w{n}"), value: "x".to_owned() }).await;
        }
        is_needed
    };
    let read = async {
        cluster.sleep_ms(2 * INTERVAL_MS).await;
        once(KvCall::Get { key: "a".to_owned() }).await;
        has_read.set(true);
    };
    let (written, ()) = join(join_all((0..WRITES).map(write)), read).await;
    if written.contains(&false) || cluster.coordinator_among(&all) != Some(coordinator) {
        return Ok(());
    }
    Err(unmet(
        "thesis §6.4",
        format!(
            "Writes kept arriving for {} ms, and {coordinator} did not answer a read until they stopped.",
            WRITES * INTERVAL_MS
        ),
        "A read should wait only for its round and for the entries that were already committed. While clients keep \
         writing, the log always has uncommitted entries.",
        cluster.witnesses(&[coordinator]),
    ))
}

/// The maximum duration of a read whose first heartbeats are lost, in virtual milliseconds: the minimum election timeout,
/// within which every leader sends the next ones.
const MAX_REPEATED_READ_MS: u64 = 300;

/// Loses the heartbeats that would confirm a read. Nothing else happens that could confirm it.
async fn check_lost_heartbeats(cluster: &Cluster) -> ScenarioResult {
    let (all, reader, mut chance) =
        (cluster.all(), cluster.raw_client(), cluster.sim.stream("lost heartbeats"));
    for _ in 0..6 {
        cluster.sleep_ms(chance.draw(200..=500)).await;
        let coordinator = cluster.await_coordinator(&all).await?;
        cluster.others(&[coordinator]).into_iter().for_each(|other| cluster.sim.cut(coordinator, other));
        let (get, before) = (reader.invoke(KvCall::Get { key: "a".to_owned() }), cluster.sim.now());
        let heal = async {
            cluster.sleep_ms(10).await;
            cluster.sim.heal_all(&all);
        };
        let (response, ()) = join(reader.send(&get, coordinator, 5_000), heal).await;
        reader.complete(&get, &response);
        let waited = (cluster.sim.now() - before).as_millis() as u64;
        if waited > MAX_REPEATED_READ_MS && cluster.coordinator_among(&all) == Some(coordinator) {
            return Err(unmet(
                "thesis §6.4",
                format!(
                    "The messages of {coordinator} were lost for 10 ms, and a read at that moment took {waited} ms."
                ),
                "The next heartbeats should have confirmed the read, so every heartbeat must carry the number of the \
                 current round.",
                cluster.witnesses(&[coordinator]),
            ));
        }
    }
    reader.stop();
    Ok(())
}

/// How long each outage lasts, in virtual milliseconds. There are more outages than servers, so one server has two.
const OUTAGES_MS: [u64; 4] = [0, 0, 0, 40_000];

/// Cuts off the server that a client uses, again and again. The client must notice every time that it is back.
pub(super) async fn check_long_and_repeated_outages(cluster: &Cluster) -> ScenarioResult {
    cluster.heal_all();
    let all = cluster.all();
    let mut client = cluster.client(cluster.await_coordinator(&all).await?);
    for (round, outage_ms) in OUTAGES_MS.into_iter().enumerate() {
        ok("put a 6", client.put("a", "6").await)?;
        let cut = cluster.counts.last_target.get().unwrap_or(all[0]);
        cluster.counts.unavailable.take();
        cluster.counts.available.take();
        cluster.isolate(cut);
        ok("put a 7", client.put("a", "7").await)?;
        cluster.sleep_ms(outage_ms).await;
        cluster.sim.heal_all(&all);
        // A client may poll less often as an outage goes on.
        let (limit_ms, mut waited_ms) = (4_000 + outage_ms, 0);
        while cluster.counts.unavailable.borrow().contains(&cut)
            && !cluster.counts.available.borrow().contains(&cut)
        {
            if waited_ms >= limit_ms {
                return Err(unmet(
                    "the course's design, ServerRejoin",
                    format!(
                        "{cut} was reconnected {} s ago, but its client has not recorded it as available. {}",
                        limit_ms / 1_000,
                        match outage_ms {
                            0 => format!("This was the client's outage number {}.", round + 1),
                            _ => format!(
                                "The outage lasted {} s; after shorter ones, the client did notice.",
                                outage_ms / 1_000
                            ),
                        }
                    ),
                    "A client should keep polling an unavailable server, however long and however often it is gone.",
                    cluster.witnesses(&[cut]),
                ));
            }
            cluster.sleep_ms(100).await;
            waited_ms += 100;
        }
        if round == 0 {
            check_server_is_used_again(cluster, &mut client, cut).await?;
        }
    }
    client.stop();
    Ok(())
}

/// Lets the client reach only a server that it once found unavailable.
async fn check_server_is_used_again(
    cluster: &Cluster,
    client: &mut Client,
    server: Server,
) -> ScenarioResult {
    let node = client.host.recorder().node();
    let set_cut = |cut| {
        cluster
            .others(&[server])
            .into_iter()
            .for_each(|other| cluster.sim.link(node, other.into(), |link| link.cut = cut));
    };
    set_cut(true);
    let result = client.put("a", "8").await;
    set_cut(false);
    result.map_err(|why| {
        unmet(
            "the course's design, ServerRejoin",
            format!("{server} had been unavailable and was back, but a client that could reach no other server failed: {why}."),
            format!("When it recorded {server} as available, it should also have stopped skipping that server."),
            cluster.witnesses(&[server]),
        )
    })
}
