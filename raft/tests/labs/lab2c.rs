//! Lab 2C: persistence.

use crate::adversary::{self, Part};
use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::explore;
use crate::harness::simulate;
use crate::log::AGREE_TIMEOUT_MS;
use crate::script::script;
use crate::setup::Setup;
use labrpc_sim::{Link, Stream};
use raft::core::{Durability, Server};
use scenario::{Run, Scenario, ScenarioResult};

const MAX_ELECTION_MS: u64 = 5_000;

/// The scenarios, ordered from easy to hard.
pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![
        DURABLE_VOTE,
        DURABLE_APPEND,
        LEADERS_DISK,
        CRASH_ALL,
        ROLLING_RESTARTS,
        LAGGING_FOLLOWER,
        FIGURE8,
        FIGURE8_UNRELIABLE,
        CHURN,
        CHURN_UNRELIABLE,
        CRASH_POINTS,
        ALL_CRASHES_IN_ELECTIONS,
        ALL_CRASHES_IN_REPLICATION,
        ADVERSARY,
        EXTREMES,
        LEVEL_STATE,
        LASTING_EXTREMES,
    ]
}

const DURABLE_VOTE: Scenario = Scenario {
    name: "lab2c_01_durable_vote",
    part: "lab2c",
    points: 2,
    sentence: "A vote is on disk before the reply is sent, and survives a crash.",
    source: "Figure 2",
    rules: &["D1", "E3"],
    seeded: false,
    run: script!(DURABLE_VOTE, "durable_vote"),
};

const DURABLE_APPEND: Scenario = Scenario {
    name: "lab2c_02_durable_append",
    part: "lab2c",
    points: 2,
    sentence: "Entries are on disk before they are acknowledged, and survive a crash.",
    source: "Figure 2",
    rules: &["D1", "L2", "L9"],
    seeded: false,
    run: script!(DURABLE_APPEND, "durable_append"),
};

const LEADERS_DISK: Scenario = Scenario {
    name: "lab2c_03_leaders_disk",
    part: "lab2c",
    points: 2,
    sentence: "A leader counts its own entries only once they are on its disk.",
    source: "thesis §10.2.1",
    rules: &["D1", "L3"],
    seeded: false,
    run: script!(LEADERS_DISK, "leaders_disk"),
};

const ALL_CRASHES_IN_ELECTIONS: Scenario = Scenario {
    name: "lab2c_12_all_crashes_in_elections",
    part: "lab2c",
    points: 1,
    sentence: "With two elections and a crash after any write, no message depends on data that its \
               sender could lose, regardless of event order.",
    source: "Figure 2",
    rules: &[],
    seeded: false,
    run: |_| {
        explore::scenario(ALL_CRASHES_IN_ELECTIONS.name, ALL_CRASHES_IN_ELECTIONS.source, "votes")
    },
};

const ALL_CRASHES_IN_REPLICATION: Scenario = Scenario {
    name: "lab2c_13_all_crashes_in_replication",
    part: "lab2c",
    points: 1,
    sentence: "With one command and a crash after any write, committed entries are durable on a \
               majority, regardless of the order of messages and syncs.",
    source: "Figure 2",
    rules: &[],
    seeded: false,
    run: |_| {
        explore::scenario(
            ALL_CRASHES_IN_REPLICATION.name,
            ALL_CRASHES_IN_REPLICATION.source,
            "disks",
        )
    },
};

const ADVERSARY: Scenario = Scenario {
    name: "lab2c_14_adversary",
    part: "lab2c",
    points: 2,
    sentence: "An adversary injects faults right after events, and holds messages back. It also \
               crashes servers.",
    source: "§5.6",
    rules: &["D1", "L9"],
    seeded: true,
    run: |seed| adversary::run(seed, ADVERSARY.name, Part::Persistence),
};

const EXTREMES: Scenario = Scenario {
    name: "lab2c_15_extremes",
    part: "lab2c",
    points: 0,
    sentence: "Servers sync slowly and restart: in clusters of one to six servers, with commands \
               of up to 1 MiB, and while terms and IDs grow beyond 2^16 and 2^32.",
    source: "Figure 2",
    rules: &["L9"],
    seeded: false,
    run: |_| raft_tables::extremes(EXTREMES.name, raft_tables::Part::Persistence),
};

const LEVEL_STATE: Scenario = Scenario {
    name: "lab2c_16_level_state",
    part: "lab2c",
    points: 0,
    sentence: "Apart from its log, a core with a disk does not grow over 2,000 commands, even \
               while a follower is down.",
    source: "the handout",
    rules: &[],
    seeded: false,
    run: |_| raft_tables::level_state(LEVEL_STATE.name, raft_tables::Part::Persistence),
};

const LASTING_EXTREMES: Scenario = Scenario {
    name: "lab2c_17_lasting_extremes",
    part: "lab2c",
    points: 0,
    sentence: "With extreme sizes and numbers, a leader lasts through three rounds of every timer \
               after each restart. Restarted followers catch up without another command.",
    source: "Figure 2",
    rules: &["L9"],
    seeded: false,
    run: |_| raft_tables::lasting_extremes(LASTING_EXTREMES.name, raft_tables::Part::Persistence),
};

fn durable_setup(name: &'static str, servers: u8) -> Setup {
    Setup { durability: Durability::Real, ..Setup::new(name, servers) }
}

const CRASH_ALL: Scenario = Scenario {
    name: "lab2c_04_crash_all",
    part: "lab2c",
    points: 2,
    sentence: "All servers crash and restart together, and then leaders and followers crash and \
               restart one at a time: no delivered command is lost.",
    source: "§5.6",
    rules: &["D1", "L9", "E1"],
    seeded: true,
    run: crash_all,
};

fn crash_all(seed: u64) -> Run {
    simulate(seed, durable_setup(CRASH_ALL.name, 3), async |cluster| {
        let servers = cluster.all();
        cluster.agree_many("a", 2, &servers).await?;
        for server in &servers {
            cluster.crash(*server);
        }
        for server in &servers {
            cluster.start_server(*server);
        }
        cluster.agree_many("b", 2, &servers).await?;
        let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        cluster.crash(leader);
        cluster.agree_many("c", 2, &cluster.others(&[leader])).await?;
        cluster.start_server(leader);
        cluster.agree_many("d", 2, &servers).await?;
        let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        let follower = cluster.others(&[leader])[0];
        cluster.crash(follower);
        cluster.agree_many("e", 2, &cluster.others(&[follower])).await?;
        cluster.start_server(follower);
        cluster.agree_many("f", 2, &servers).await?;
        cluster.await_convergence(&servers, 2_000).await
    })
}

const ROLLING_RESTARTS: Scenario = Scenario {
    name: "lab2c_05_rolling_restarts",
    part: "lab2c",
    points: 2,
    sentence: "Only three of five servers run at a time, and the set keeps changing: no delivered \
               command is lost.",
    source: "§5.6",
    rules: &["D1", "L6", "L9"],
    seeded: true,
    run: rolling_restarts,
};

fn rolling_restarts(seed: u64) -> Run {
    simulate(seed, durable_setup(ROLLING_RESTARTS.name, 5), async |cluster| {
        let servers = cluster.all();
        for round in 0..5usize {
            cluster.agree(format!("all {round}").as_bytes(), &servers).await?;
            let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
            let leader_index = servers.iter().position(|server| *server == leader).unwrap_or(0);
            let nth_server = |n: usize| servers[(leader_index + n) % 5];
            cluster.crash(nth_server(1));
            cluster.crash(nth_server(2));
            cluster
                .agree(
                    format!("three {round}").as_bytes(),
                    &[nth_server(0), nth_server(3), nth_server(4)],
                )
                .await?;
            for server in &[nth_server(0), nth_server(3), nth_server(4)] {
                cluster.crash(*server);
            }
            cluster.start_server(nth_server(1));
            cluster.start_server(nth_server(2));
            cluster.sleep_ms(1_000).await;
            cluster.start_server(nth_server(3));
            cluster
                .agree(
                    format!("others {round}").as_bytes(),
                    &[nth_server(1), nth_server(2), nth_server(3)],
                )
                .await?;
            cluster.start_server(nth_server(4));
            cluster.start_server(nth_server(0));
        }
        cluster.agree(b"last", &servers).await?;
        cluster.await_convergence(&servers, 2_000).await
    })
}

const LAGGING_FOLLOWER: Scenario = Scenario {
    name: "lab2c_06_lagging_follower",
    part: "lab2c",
    points: 2,
    sentence: "The leader and a follower crash while the third server lags behind: that server and \
               the restarted leader keep the cluster running.",
    source: "§5.6",
    rules: &["D1", "L9"],
    seeded: true,
    run: lagging_follower,
};

fn lagging_follower(seed: u64) -> Run {
    simulate(seed, durable_setup(LAGGING_FOLLOWER.name, 3), async |cluster| {
        let servers = cluster.all();
        cluster.agree(b"1", &servers).await?;
        let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        let (lagging, other) = (cluster.others(&[leader])[0], cluster.others(&[leader])[1]);
        cluster.isolate(lagging);
        cluster.agree(b"2", &[leader, other]).await?;
        cluster.crash(leader);
        cluster.crash(other);
        cluster.rejoin(lagging);
        cluster.start_server(leader);
        cluster.agree(b"3", &[leader, lagging]).await?;
        cluster.start_server(other);
        cluster.agree(b"4", &servers).await?;
        cluster.await_convergence(&servers, 2_000).await
    })
}

const FIGURE8: Scenario = Scenario {
    name: "lab2c_07_figure8",
    part: "lab2c",
    points: 2,
    sentence: "Again and again, the leader crashes right after accepting a command: delivered \
               commands never change.",
    source: "Figure 8",
    rules: &["L3", "L6", "L9"],
    seeded: true,
    run: figure8,
};

/// Proposes a command to the leader and crashes it soon after, again and again. Three of the five
/// servers are always running.
fn figure8(seed: u64) -> Run {
    simulate(seed, durable_setup(FIGURE8.name, 5), async |cluster| {
        let servers = cluster.all();
        let mut rng = cluster.sim.stream("figure 8");
        cluster.agree(b"first", &servers).await?;
        for n in 0..1_000u32 {
            let leader = cluster.leader_among(&servers);
            if let Some(leader) = leader {
                cluster.propose(leader, format!("c{n}").as_bytes()).await;
            }
            let wait = if rng.chance(100) { rng.draw(0..=300) } else { rng.draw(0..=13) };
            cluster.sleep_ms(wait).await;
            cluster.deliveries.borrow().check()?;
            if let Some(leader) = leader {
                cluster.crash(leader);
            }
            let running_count =
                servers.iter().filter(|server| cluster.state(**server).is_some()).count();
            if running_count < 3 {
                let crashed: Vec<Server> = servers
                    .iter()
                    .copied()
                    .filter(|server| cluster.state(*server).is_none())
                    .collect();
                cluster.start_server(crashed[rng.draw(0..=crashed.len() as u64 - 1) as usize]);
            }
        }
        heal_and_agree(&cluster, &servers).await
    })
}

/// Ends all faults, restarts all servers, and checks that they agree.
async fn heal_and_agree(cluster: &Cluster, servers: &[Server]) -> ScenarioResult {
    for server in servers.iter().filter(|server| cluster.state(**server).is_none()) {
        cluster.start_server(*server);
    }
    cluster.sim.links(&Link::reliable());
    cluster.sim.heal_all(servers);
    cluster.agree(b"last", servers).await?;
    cluster.await_convergence(servers, AGREE_TIMEOUT_MS).await
}

const FIGURE8_UNRELIABLE: Scenario = Scenario {
    name: "lab2c_08_figure8_unreliable",
    part: "lab2c",
    points: 2,
    sentence: "Leaders are repeatedly disconnected soon after they accept a command, on a network \
               that loses and reorders messages: delivered commands never change.",
    source: "Figure 8",
    rules: &["L3", "L5"],
    seeded: true,
    run: figure8_unreliable,
};

fn figure8_unreliable(seed: u64) -> Run {
    let link =
        Link { late_replies: Link::reordering().late_replies, ..Link::unreliable().long_delays() };
    let setup = Setup { link, ..durable_setup(FIGURE8_UNRELIABLE.name, 5) };
    simulate(seed, setup, async |cluster| {
        let servers = cluster.all();
        let mut rng = cluster.sim.stream("figure 8");
        let mut isolated: Vec<Server> = Vec::new();
        for n in 0..300u32 {
            for server in &servers {
                cluster.propose(*server, format!("c{n} {server}").as_bytes()).await;
            }
            let wait = if rng.chance(100) { rng.draw(0..=300) } else { rng.draw(0..=13) };
            cluster.sleep_ms(wait).await;
            cluster.deliveries.borrow().check()?;
            if let Some(leader) = cluster.leader_among(&servers)
                && rng.chance(500)
                && !isolated.contains(&leader)
            {
                cluster.isolate(leader);
                isolated.push(leader);
            }
            if isolated.len() > 2 {
                let rejoining_server =
                    isolated.remove(rng.draw(0..=isolated.len() as u64 - 1) as usize);
                cluster.rejoin(rejoining_server);
                for server in &isolated {
                    cluster.isolate(*server);
                }
            }
        }
        heal_and_agree(&cluster, &servers).await
    })
}

const CHURN: Scenario = Scenario {
    name: "lab2c_09_churn",
    part: "lab2c",
    points: 1,
    sentence: "Clients propose commands while servers crash, restart and are disconnected: every \
               command that a client saw delivered is in all logs.",
    source: "§5.6",
    rules: &["D1", "L9"],
    seeded: true,
    run: churn,
};

fn churn(seed: u64) -> Run {
    simulate(seed, durable_setup(CHURN.name, 5), run_churn)
}

const CHURN_UNRELIABLE: Scenario = Scenario {
    name: "lab2c_10_churn_unreliable",
    part: "lab2c",
    points: 1,
    sentence: "Clients propose commands while servers crash, restart and are disconnected, on a \
               network that loses and reorders messages: every command that a client saw delivered \
               is in all logs.",
    source: "§5.6",
    rules: &["D1", "L9"],
    seeded: true,
    run: churn_unreliable,
};

fn churn_unreliable(seed: u64) -> Run {
    let link =
        Link { late_replies: Link::reordering().late_replies, ..Link::unreliable().long_delays() };
    simulate(seed, Setup { link, ..durable_setup(CHURN_UNRELIABLE.name, 5) }, run_churn)
}

/// Three clients propose commands while servers crash, restart and are disconnected.
async fn run_churn(cluster: Cluster) -> ScenarioResult {
    let servers = cluster.all();
    let clients = Clients::start(&cluster, 3);
    let mut rng = cluster.sim.stream("churn");
    for _ in 0..20 {
        if rng.chance(200) {
            cluster.isolate(pick(&mut rng, &servers));
        }
        if rng.chance(500) {
            let server = pick(&mut rng, &servers);
            if cluster.state(server).is_none() {
                cluster.start_server(server);
            }
            cluster.rejoin(server);
        }
        if rng.chance(200) {
            cluster.crash(pick(&mut rng, &servers));
        }
        cluster.sleep_ms(420).await;
        cluster.deliveries.borrow().check()?;
    }
    // One more crash, so that every run has at least one.
    let last = pick(&mut rng, &servers);
    cluster.crash(last);
    cluster.sleep_ms(100).await;
    clients.stop();
    // Every command that was delivered to one server must then be delivered to all.
    heal_and_agree(&cluster, &servers).await
}

fn pick(rng: &mut Stream, servers: &[Server]) -> Server {
    servers[rng.draw(0..=servers.len() as u64 - 1) as usize]
}

const CRASH_POINTS: Scenario = Scenario {
    name: "lab2c_11_crash_points",
    part: "lab2c",
    points: 3,
    sentence: "A short run is repeated with a crash after each write and each sync: the server \
               always recovers, and nothing is lost.",
    source: "Figure 2",
    rules: &["L9", "D1"],
    seeded: false,
    run: crash_points,
};

/// Repeats the same short run, each time crashing a different server or using a later crash point.
fn crash_points(_: u64) -> Run {
    let mut point = 1;
    loop {
        let mut reached = false;
        for victim in (1..=3).map(Server) {
            let (run, was_reached) = run_with_crash(victim, point);
            reached |= was_reached;
            if !run.has_passed() {
                return run;
            }
        }
        if !reached {
            // All runs passed. Return one that crashed in the middle.
            return run_with_crash(Server(1), point.div_ceil(2)).0;
        }
        point += 1;
    }
}

/// Plays the short run with a crash of `victim` at its `point`-th crash point. Also returns whether
/// the server reached that point.
fn run_with_crash(victim: Server, point: u64) -> (Run, bool) {
    let reached = std::rc::Rc::new(std::cell::Cell::new(false));
    let was_reached = reached.clone();
    let run = simulate(1, durable_setup(CRASH_POINTS.name, 3), async move |cluster: Cluster| {
        let servers = cluster.all();
        // A server may already have written to its disk when it started.
        cluster.sim.crash_at_point(victim.into(), cluster.sim.crash_points(victim.into()) + point);
        for n in 1..=4u8 {
            cluster.agree_via(&[b'a' + n], &servers, &cluster.others(&[victim])).await?;
        }
        cluster.sleep_ms(100).await;
        // If the server has not reached the point by now, it must not crash later.
        cluster.sim.crash_at_point(victim.into(), 0);
        for server in &servers {
            if cluster.state(*server).is_none() {
                was_reached.set(true);
                cluster.crash(*server);
                cluster.start_server(*server);
            }
        }
        cluster.agree(b"last", &servers).await?;
        cluster.await_convergence(&servers, 2_000).await
    });
    (run, reached.get())
}
