//! Lab 3A: the replicated service.

mod clients;
mod small_clusters;
mod timeouts;
mod waiting;

use crate::adversary::replicated;
use crate::check::{check_value, design_violation, ok};
use crate::cluster::Cluster;
use crate::faults::{ALL, Fault};
use crate::harness::simulate;
use crate::setup::Setup;
use crate::workload::{Mix, Workload};
use futures::future::join;
use kvclient::protocol::KvCall;
use labrpc_sim::Link;
use raft::core::Server;
use scenario::{Run, Scenario, ScenarioResult, unmet};

/// The time that clients have to finish after the last fault, in virtual milliseconds.
const SETTLE_MS: u64 = 15_000;

/// The scenarios, from easy to hard.
#[rustfmt::skip]
pub(crate) fn scenarios() -> Vec<Scenario> {
    let scenario = |name, points, source, rules, sentence, is_seeded, run| {
        Scenario { name, part: "lab3a", sentence, source, points, rules, seeded: is_seeded, run }
    };
    vec![
        scenario("lab3a_01_basic", 2, "the course's design", &["C1", "K1", "K2", "K3", "K4", "K5", "K6", "K7"],
            "Clients write through each server in turn, and read the results back through the others.", true, basic),
        scenario("lab3a_02_five_clients", 2, "the course's design", &["K4", "K5", "K6", "K7"],
            "Five clients run on a reliable network, each using a different server.", true, five_clients),
        scenario("lab3a_03_unreliable", 2, "the course's design", &["K4", "K5", "K6", "K7"],
            "Requests, forwarded requests and replies are lost or delayed. Every operation takes effect exactly once.", true, unreliable),
        scenario("lab3a_04_one_key", 2, "the course's design", &["K4", "K5", "K6"],
            "Five clients append to and read a single key on a lossy network.", true, one_key),
        scenario("lab3a_05_client_switches_server", 3, "the course's design", &["K2", "K4", "K6"],
            "A client's server is cut off from the other servers, and reports that within 4 s. The \
             client switches to another server, and notices when the first one is back, even after \
             a long or repeated outage.", true, waiting::unavailable),
        scenario("lab3a_06_minority", 2, "the course's design", &["K4", "K6"],
            "Servers in a minority partition never report success. They serve requests again within 3 s of reconnecting.", true, waiting::minority),
        scenario("lab3a_07_request_waits_for_election", 2, "the course's design", &["K4"],
            "A request arrives while there is no coordinator. It waits, and completes after the election.", true, waiting::request_waits_for_election),
        scenario("lab3a_08_no_quorum", 2, "the course's design", &["K4"],
            "Without a quorum, a server refuses reads and writes within 4 s.", true, waiting::no_quorum),
        scenario("lab3a_09_partitions", 1, "the course's design", &["K4", "K5", "K6"],
            "Five servers and five clients, with partitions of all kinds.", true, partitions),
        scenario("lab3a_10_crash_all", 3, "§5.6", &["K4", "K5", "K6"],
            "All servers crash and restart three times while clients are running. No acknowledged write is lost.", true, crash_all),
        scenario("lab3a_11_coordinator_changes", 2, "the course's design", &["K3", "K4", "K5"],
            "The coordinator is cut off while requests are pending. Its successor completes them, and each takes \
             effect exactly once.", true, waiting::coordinator_changes),
        scenario("lab3a_12_no_forwarding_loops", 2, "the course's design", &["K3"],
            "A forwarded request reaches a server that is not the coordinator. The server refuses it \
             instead of forwarding it again.", true, waiting::no_forwarding_loops),
        scenario("lab3a_13_paused_coordinator", 3, "thesis §6.4", &["K4", "K6"],
            "A paused coordinator resumes after a new one has been elected. It still considers \
             itself the coordinator, but must not serve reads from its stale \
             state.", true, paused_coordinator),
        scenario("lab3a_14_bounded_queue", 2, "the course's design", &["K3"],
            "Without a coordinator, a server queues requests up to its limit and immediately refuses the rest.", true, waiting::bounded_queue),
        scenario("lab3a_15_restart_catches_up", 2, "the course's design", &["S2", "K4"],
            "A restarted server announces itself and is brought up to date within 60 ms, even if no client is writing.", true, restart_catches_up),
        scenario("lab3a_16_speed", 2, "the course's design", &["K4"],
            "One client runs a thousand sequential operations through a server that is not the \
             coordinator. The average latency is at most 33 ms.", false, speed),
        scenario("lab3a_17_crashes", 1, "§5.6", &["K4", "K5", "K6"],
            "Servers crash and restart in quick succession.", true, crashes),
        scenario("lab3a_18_one_way_links", 1, "the course's design", &["K4", "K6"],
            "Some servers can send but not receive messages, or receive but not send them.", true, one_way),
        scenario("lab3a_19_pauses", 1, "thesis §6.4", &["K4", "K6"],
            "Coordinators are paused, and links are slow.", true, pauses),
        scenario("lab3a_20_everything", 2, "the course's design", &["K4", "K5", "K6", "K7"],
            "Fifteen clients, seven servers and random keys, with partitions, crashes and pauses. \
             All results are linearizable, and every operation eventually \
             completes.", true, everything),
        scenario("lab3a_21_pending_requests_taken_over", 2, "the course's design", &["K3", "K4", "K5"],
            "Requests are pending at a deposed coordinator, and at a server that forwarded them to a paused \
             coordinator. The next coordinator completes them.", true, waiting::pending_requests_taken_over),
        scenario("lab3a_22_lost_forward_reply", 2, "the course's design", &["K6"],
            "A forwarded write is executed, but the reply to the forwarding server is lost. That server \
             must not report that the write failed.", true, waiting::lost_forward_reply),
        scenario("lab3a_23_no_flood", 2, "the course's design", &["K4"],
            "Idle servers exchange no key/value messages. During 10 s without a quorum, a client \
             keeps retrying, pausing between attempts, until it \
             succeeds.", true, clients::no_flood),
        scenario("lab3a_24_unavailable_server_skipped", 2, "the course's design", &["K4"],
            "A client skips a server that it knows is cut off, and sticks with one that responds.", true, clients::unavailable_server_skipped),
        scenario("lab3a_25_timeout_is_not_failure", 2, "the course's design", &["K4", "K6"],
            "Requests time out while a coordinator is losing its quorum. Any that might still take effect must not \
             be reported as failed.", true, timeouts::timeout_is_not_failure),
        scenario("lab3a_26_overwritten_entries", 2, "§5.3", &["K4", "K5"],
            "A paused coordinator's log entries are overwritten by its successor. The old coordinator must not \
             respond to its pending requests with the results of the new entries.", true, timeouts::overwritten_entries),
        scenario("lab3a_27_busy", 1, "the course's design", &["K4"],
            "A server receives more requests than it can queue. Its clients retry, and do not treat it as cut off.", true, clients::busy),
        scenario("lab3a_28_two_reads", 1, "thesis §6.4", &["K4"],
            "Two clients read concurrently, and no other request follows. Both reads complete \
             quickly, and so do a read whose heartbeats are lost and a read while writes keep \
             arriving.", true, clients::two_reads),
        scenario("lab3a_29_single_server", 1, "§5.3", &["K4", "K5"],
            "A single-server cluster responds to clients immediately.", true, small_clusters::single_server),
        scenario("lab3a_30_server_starts_first", 1, "the course's design", &["K4"],
            "A server that starts before the others waits for them without flooding them with calls.", true, small_clusters::server_starts_first),
        scenario("lab3a_31_read_at_follower", 1, "thesis §6.4", &["K4"],
            "A server that is not the leader receives a read request. It immediately returns the leader's ID.", true, small_clusters::read_at_follower),
        scenario("lab3a_32_two_servers", 0, "the course's design", &["K4"],
            "A client can reach only one of two servers, and uses that one.", true, small_clusters::two_servers),
        scenario("lab3a_33_slow_network", 0, "the course's design", &["K4"],
            "Messages take up to 15 ms. A forwarded request completes without being retried.", true, small_clusters::slow_network),
        scenario("lab3a_34_adversary", 4, "§8", &["K2", "K3", "K4", "K5", "K6"],
            "An adversary injects faults right after events, and holds messages back. \
             Every result is true, every call returns, and no work keeps growing.", true,
            |seed| replicated::run(seed, "lab3a_34_adversary", false)),
    ]
}

fn basic(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_01_basic", 3), async |cluster| {
        cluster.await_ready().await?;
        let mut clients: Vec<_> =
            cluster.all().into_iter().map(|first| cluster.client(first)).collect();
        for (n, client) in clients.iter_mut().enumerate() {
            ok("append a", client.append("a", &n.to_string()).await)?;
        }
        for client in &mut clients {
            check_value("get a", &ok("get a", client.get("a").await)?, "012")?;
        }
        ok("put b", clients[0].put("b", "x").await)?;
        let swapped = ok("cas b x y", clients[1].cas("b", "x", "y").await)?;
        check_value(
            "get b",
            &ok("get b", clients[2].get("b").await)?,
            if swapped { "y" } else { "x" },
        )?;
        ok("delete b", clients[1].delete("b").await)?;
        check_value("get b", &ok("get b", clients[0].get("b").await)?, "")?;
        clients.into_iter().for_each(|client| client.stop());
        Ok(())
    })
}

fn five_clients(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_02_five_clients", 3), async |cluster| {
        cluster.await_ready().await?;
        let workload = Workload::start(&cluster, 5, Mix::default());
        cluster.sleep_ms(1_500).await;
        // No messages are lost here, so an operation takes only a few message delays.
        workload.finish(1_000).await
    })
}

fn unreliable(seed: u64) -> Run {
    let setup = Setup { link: Link::unreliable(), ..Setup::new("lab3a_03_unreliable", 5) };
    simulate(seed, setup, async |cluster| {
        run_workload(&cluster, 5, Mix::default(), &[], 0, 3_000).await
    })
}

fn one_key(seed: u64) -> Run {
    let setup = Setup { link: Link::unreliable(), ..Setup::new("lab3a_04_one_key", 3) };
    let mix = Mix { keys: 1, gets: 400, appends: 1_000, ..Mix::default() };
    simulate(seed, setup, async move |cluster| run_workload(&cluster, 5, mix, &[], 0, 2_500).await)
}

/// Runs clients during the faults and for `calm_ms` afterwards; then all of them must finish. The
/// scenario must exercise certain rules, which ensures that the clients did some work.
async fn run_workload(
    cluster: &Cluster,
    clients: u32,
    mix: Mix,
    faults: &[Fault],
    rounds: u32,
    calm_ms: u64,
) -> ScenarioResult {
    cluster.await_ready().await?;
    let workload = Workload::start(cluster, clients, mix);
    cluster.inject_faults(faults, rounds).await;
    cluster.sleep_ms(calm_ms).await;
    workload.finish(SETTLE_MS).await
}

fn paused_coordinator(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_13_paused_coordinator", 3), async |cluster| {
        cluster.await_ready().await?;
        let servers = cluster.all();
        let old_leader = cluster.await_coordinator(&servers).await?;
        let mut writer = cluster.client(cluster.others(&[old_leader])[0]);
        ok("put a old", writer.put("a", "old").await)?;
        cluster.sim.pause(old_leader);
        // When the old coordinator resumes, it does not immediately learn of the new one.
        for other in cluster.others(&[old_leader]) {
            cluster.sim.cut(other, old_leader);
        }
        cluster.await_coordinator(&cluster.others(&[old_leader])).await?;
        ok("put a new", writer.put("a", "new").await)?;
        let reader = cluster.raw_client();
        let get = reader.invoke(KvCall::Get { key: "a".to_owned() });
        let resume = async {
            cluster.sleep_ms(20).await;
            cluster.sim.resume(old_leader);
            cluster.sleep_ms(600).await;
            cluster.sim.heal_all(&servers);
        };
        let (response, ()) = join(reader.send(&get, old_leader, 5_000), resume).await;
        reader.complete(&get, &response);
        reader.stop();
        check_value("get a", &ok("get a", writer.get("a").await)?, "new")?;
        writer.stop();
        Ok(())
    })
}

fn partitions(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_09_partitions", 5), async |cluster| {
        let faults = [Fault::Partition, Fault::Bridge, Fault::OneWay];
        run_workload(&cluster, 5, Mix { pause_ms: 160, ..Mix::default() }, &faults, 8, 200).await
    })
}

fn crash_all(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_10_crash_all", 3), async |cluster| {
        cluster.await_ready().await?;
        let workload = Workload::start(&cluster, 5, Mix { keys: 3, ..Mix::default() });
        for _ in 0..3 {
            cluster.sleep_ms(900).await;
            cluster.all().into_iter().for_each(|server| cluster.crash(server));
            cluster.sleep_ms(100).await;
            cluster.heal_all();
        }
        cluster.sleep_ms(700).await;
        workload.finish(SETTLE_MS).await
    })
}

/// The deadline for a restarted server to catch up, in virtual milliseconds. It is shorter than the
/// coordinator's own retry interval.
const JOIN_MS: u64 = 60;

fn restart_catches_up(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_15_restart_catches_up", 3), async |cluster| {
        cluster.await_ready().await?;
        let servers = cluster.all();
        let coordinator = cluster.await_coordinator(&servers).await?;
        let mut client = cluster.client(coordinator);
        let mut rng = cluster.sim.stream("waits");
        for round in 0..8 {
            let restarted_server = cluster.others(&[coordinator])[round % 2];
            cluster.crash(restarted_server);
            for n in 0..5 {
                ok("append a", client.append("a", &format!("{n} ")).await)?;
            }
            cluster.sleep_ms(rng.draw(100..=300)).await;
            let count_calls =
                || cluster.sim.sent_by(restarted_server.into(), kvclient::protocol::SERVICE).rpcs;
            let before = count_calls();
            cluster.start_server(restarted_server);
            cluster.sleep_ms(JOIN_MS).await;
            let commit_of = |server: Server| cluster.commit_index(server);
            let has_joined =
                cluster.server(restarted_server).is_some_and(|server| server.raft().has_joined());
            if commit_of(restarted_server) < commit_of(coordinator) || !has_joined {
                return Err(unmet(
                    "the course's design, server_join",
                    format!(
                        "{JOIN_MS} ms after its restart, {restarted_server} has commit index {}, \
                         but the coordinator {coordinator} has {}. {restarted_server} has {} \
                         itself.",
                        commit_of(restarted_server),
                        commit_of(coordinator),
                        if count_calls() > before { "announced" } else { "not announced" }
                    ),
                    "A server should announce itself on startup, and the coordinator should send \
                     it the missing entries immediately rather than on its next retry.",
                    cluster.witnesses(&servers),
                ));
            }
        }
        client.stop();
        Ok(())
    })
}

fn speed(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_16_speed", 3), async |cluster| {
        cluster.await_ready().await?;
        let coordinator = cluster.await_coordinator(&cluster.all()).await?;
        let mut client = cluster.client(cluster.others(&[coordinator])[0]);
        ok("get a", client.get("a").await)?;
        let before = cluster.sim.now();
        for n in 0..1_000 {
            if n % 3 == 0 {
                ok("get a", client.get("a").await)?;
            } else {
                ok("put a", client.put("a", &n.to_string()).await)?;
            }
        }
        let average_us = (cluster.sim.now() - before).as_micros() / 1_000;
        client.stop();
        if average_us <= 33_000 {
            return Ok(());
        }
        Err(design_violation(
            format!("A thousand operations took an average of {} ms each.", average_us / 1_000),
            "They should take at most 33 ms. Forward and replicate an operation as soon as it \
             arrives, not on the next heartbeat.",
        ))
    })
}

fn crashes(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_17_crashes", 5), async |cluster| {
        run_workload(&cluster, 5, Mix { pause_ms: 200, ..Mix::default() }, &[Fault::Crash], 8, 200)
            .await
    })
}

fn one_way(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_18_one_way_links", 3), async |cluster| {
        run_workload(&cluster, 4, Mix { keys: 2, ..Mix::default() }, &[Fault::OneWay], 6, 200).await
    })
}

fn pauses(seed: u64) -> Run {
    simulate(seed, Setup::new("lab3a_19_pauses", 3), async |cluster| {
        run_workload(
            &cluster,
            4,
            Mix { keys: 2, ..Mix::default() },
            &[Fault::Pause, Fault::Slow],
            6,
            200,
        )
        .await
    })
}

fn everything(seed: u64) -> Run {
    let link =
        Link { delay_ns: 0..=10_000_000, lose_requests: 20, lose_replies: 20, ..Link::reliable() };
    let setup = Setup { link, ..Setup::new("lab3a_20_everything", 7) };
    let mix = Mix { keys: 10, pause_ms: 400, ..Mix::default() };
    simulate(seed, setup, async move |cluster| run_workload(&cluster, 15, mix, ALL, 7, 500).await)
}
