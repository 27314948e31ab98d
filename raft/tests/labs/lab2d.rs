//! Lab 2D: snapshots.

use crate::adversary::{self, Part};
use crate::check::exceeds_limit;
use crate::cluster::Cluster;
use crate::explore;
use crate::harness::simulate;
use crate::script::script;
use crate::setup::Setup;
use labrpc_sim::Link;
use raft::core::{Durability, Server};
use scenario::{Expectation, Run, Scenario, ScenarioResult, unmet};

const MAX_ELECTION_MS: u64 = 5_000;
/// The maximum on-disk size of the log, term and vote in bytes, excluding the snapshot.
const MAX_LIVE_BYTES: u64 = 2_000;
/// The maximum number of InstallSnapshot messages for ten successive server outages. This is four
/// times the number needed with 512-byte chunks, which allows for smaller chunks and a few
/// unnecessary messages.
const MAX_INSTALLS: u64 = 120;

/// The scenarios, ordered from easy to hard.
pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![
        SNAPSHOT_SUFFIX,
        SNAPSHOT_CHUNKS,
        LOG_IS_COMPACTED,
        INSTALL,
        INSTALL_UNRELIABLE,
        INSTALL_CRASH,
        INSTALL_CRASH_UNRELIABLE,
        CRASH_ALL,
        ALL_MESSAGE_ORDERS,
        LEADERS_SNAPSHOT,
        COMPACTED_LOG_COMPARED,
        CONFLICTS,
        RESTARTED_LEADER,
        CRASH_BEFORE_COMPACTION,
        LARGE_SNAPSHOT_UNRELIABLE,
        ADVERSARY,
        LATE_REPLIES,
        LONG_OUTAGES,
        EXTREMES,
        FAULTY_TRANSFERS,
        INTERRUPTIONS,
        LEVEL_STATE,
        LASTING_EXTREMES,
        SLOW_LINK,
        RESIZED_SNAPSHOTS,
    ]
}

const SNAPSHOT_SUFFIX: Scenario = Scenario {
    name: "lab2d_01_snapshot_suffix",
    part: "lab2d",
    points: 2,
    sentence: "Installing a snapshot preserves the log entries after it; a duplicate or late \
               snapshot changes nothing.",
    source: "Figure 13",
    rules: &["L10", "D1"],
    seeded: false,
    run: script!(SNAPSHOT_SUFFIX, "snapshot_suffix"),
};

const SNAPSHOT_CHUNKS: Scenario = Scenario {
    name: "lab2d_02_snapshot_chunks",
    part: "lab2d",
    points: 2,
    sentence: "A snapshot is received in chunks, some duplicated and some out of order.",
    source: "Figure 13",
    rules: &["L10"],
    seeded: false,
    run: script!(SNAPSHOT_CHUNKS, "snapshot_chunks"),
};

const ALL_MESSAGE_ORDERS: Scenario = Scenario {
    name: "lab2d_09_all_message_orders",
    part: "lab2d",
    points: 0,
    sentence: "A follower has entries beyond the leader's snapshot: installing the snapshot \
               removes none of them, regardless of message order.",
    source: "Figure 13",
    rules: &[],
    seeded: false,
    run: |_| explore::scenario(ALL_MESSAGE_ORDERS.name, ALL_MESSAGE_ORDERS.source, "snapshots"),
};

const LEADERS_SNAPSHOT: Scenario = Scenario {
    name: "lab2d_10_leaders_snapshot",
    part: "lab2d",
    points: 1,
    sentence: "A leader with a compacted log sends its snapshot only once, and only while it is \
               the leader.",
    source: "Figure 13",
    rules: &["L10", "E8"],
    seeded: false,
    run: script!(LEADERS_SNAPSHOT, "leaders_snapshot"),
};

const COMPACTED_LOG_COMPARED: Scenario = Scenario {
    name: "lab2d_11_compacted_log_compared",
    part: "lab2d",
    points: 1,
    sentence: "The entries that a snapshot covers still count when logs are compared, both for \
               votes and for new entries.",
    source: "§7",
    rules: &["E7", "L5"],
    seeded: false,
    run: script!(COMPACTED_LOG_COMPARED, "cut_log"),
};

const RESTARTED_LEADER: Scenario = Scenario {
    name: "lab2d_13_restarted_leader",
    part: "lab2d",
    points: 1,
    sentence: "A restarted leader sends its on-disk snapshot to followers.",
    source: "§7",
    rules: &["L10", "D1"],
    seeded: false,
    run: script!(RESTARTED_LEADER, "restarted_leader"),
};

const CRASH_BEFORE_COMPACTION: Scenario = Scenario {
    name: "lab2d_14_crash_before_compaction",
    part: "lab2d",
    points: 0,
    sentence: "A server restarts after a crash has interrupted the installation of a snapshot, and \
               continues from what is on its disk.",
    source: "§7",
    rules: &["L10", "L9"],
    seeded: false,
    run: script!(CRASH_BEFORE_COMPACTION, "cut_short"),
};

const ADVERSARY: Scenario = Scenario {
    name: "lab2d_16_adversary",
    part: "lab2d",
    points: 2,
    sentence: "An adversary injects faults right after events, and holds messages back. Servers \
               take and send snapshots meanwhile.",
    source: "§7",
    rules: &["L10", "L12"],
    seeded: true,
    run: |seed| adversary::run(seed, ADVERSARY.name, Part::Snapshots),
};

const LATE_REPLIES: Scenario = Scenario {
    name: "lab2d_17_late_replies",
    part: "lab2d",
    points: 0,
    sentence: "Replies to the first and the last chunk of a snapshot arrive one and two terms \
               late, at a server in each role: they count for nothing.",
    source: "§5.1",
    rules: &["E4"],
    seeded: false,
    run: |_| raft_tables::late_replies(LATE_REPLIES.name, raft_tables::Part::Snapshots),
};

const LONG_OUTAGES: Scenario = Scenario {
    name: "lab2d_18_long_outages",
    part: "lab2d",
    points: 0,
    sentence: "A follower is cut off for five minutes, before or while it receives a snapshot, \
               and then catches up within 5 s.",
    source: "§5.5",
    rules: &["L10"],
    seeded: false,
    run: |_| raft_tables::long_outages(LONG_OUTAGES.name, raft_tables::Part::Snapshots),
};

const EXTREMES: Scenario = Scenario {
    name: "lab2d_19_extremes",
    part: "lab2d",
    points: 0,
    sentence: "Snapshots are sent and restored in clusters of one to six servers, with sizes of \
               up to 1 MiB, and while terms and indexes grow beyond 2^16 and 2^32.",
    source: "§7",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::extremes(EXTREMES.name, raft_tables::Part::Snapshots),
};

const FAULTY_TRANSFERS: Scenario = Scenario {
    name: "lab2d_20_faulty_transfers",
    part: "lab2d",
    points: 0,
    sentence: "A snapshot arrives intact although any two messages are lost, delayed or \
               repeated, the follower restarts, or the snapshot is replaced.",
    source: "Figure 13",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::faulty_exchanges(FAULTY_TRANSFERS.name, raft_tables::Part::Snapshots),
};

const INTERRUPTIONS: Scenario = Scenario {
    name: "lab2d_21_interruptions",
    part: "lab2d",
    points: 0,
    sentence: "After each message of a transfer, the leader changes, a server restarts, or the \
               snapshot is replaced. The follower still catches up.",
    source: "§7",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::interruptions(INTERRUPTIONS.name, raft_tables::Part::Snapshots),
};

const LEVEL_STATE: Scenario = Scenario {
    name: "lab2d_22_level_state",
    part: "lab2d",
    points: 0,
    sentence: "A core does not grow over 2,000 snapshots or transfers, even while a follower is \
               down.",
    source: "the handout",
    rules: &[],
    seeded: false,
    run: |_| raft_tables::level_state(LEVEL_STATE.name, raft_tables::Part::Snapshots),
};

const LASTING_EXTREMES: Scenario = Scenario {
    name: "lab2d_23_lasting_extremes",
    part: "lab2d",
    points: 0,
    sentence: "With snapshots of up to 1 MiB, and with large terms and indexes, a leader lasts \
               through three rounds of every timer after each transfer and restart.",
    source: "§7",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::lasting_extremes(LASTING_EXTREMES.name, raft_tables::Part::Snapshots),
};

const SLOW_LINK: Scenario = Scenario {
    name: "lab2d_24_slow_link",
    part: "lab2d",
    points: 0,
    sentence: "Every reply to a chunk arrives after its call has failed: the follower still gets \
               the snapshot, and the entries after it, within 30 s.",
    source: "Figure 13",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::slow_link(SLOW_LINK.name, raft_tables::Part::Snapshots),
};

const RESIZED_SNAPSHOTS: Scenario = Scenario {
    name: "lab2d_25_resized_snapshots",
    part: "lab2d",
    points: 0,
    sentence: "During its transfer, a snapshot is replaced by a larger, a smaller or an empty \
               one, which arrives intact.",
    source: "Figure 13",
    rules: &["L12"],
    seeded: false,
    run: |_| raft_tables::resized_snapshots(RESIZED_SNAPSHOTS.name, raft_tables::Part::Snapshots),
};

fn snapshot_setup(name: &'static str) -> Setup {
    Setup { durability: Durability::Real, snapshot_every: 10, ..Setup::new(name, 3) }
}

const LOG_IS_COMPACTED: Scenario = Scenario {
    name: "lab2d_03_log_is_compacted",
    part: "lab2d",
    points: 2,
    sentence: "With a snapshot every ten commands, the log, term and vote take up less than 2,000 \
               bytes on disk.",
    source: "§7",
    rules: &["L10", "L12"],
    seeded: true,
    run: log_is_compacted,
};

fn log_is_compacted(seed: u64) -> Run {
    simulate(seed, snapshot_setup(LOG_IS_COMPACTED.name), async |cluster| {
        let servers = cluster.all();
        for round in 0..10 {
            burst(&cluster, &format!("r{round} "), 15, &servers).await?;
            check_log_size(&cluster, &servers)?;
        }
        Ok(())
    })
}

/// Proposes commands concurrently, and waits until they are delivered to all servers.
async fn burst(
    cluster: &Cluster,
    name: &str,
    count: u32,
    servers: &[Server],
) -> Result<(), Expectation> {
    let (leader, _) = cluster.await_leader(servers, MAX_ELECTION_MS).await?;
    for n in 1..count {
        cluster.propose(leader, format!("{name}{n}").as_bytes()).await;
    }
    cluster.agree(format!("{name}{count}").as_bytes(), servers).await?;
    // Give the last writes time to reach the disk.
    cluster.sleep_ms(20).await;
    Ok(())
}

fn check_log_size(cluster: &Cluster, servers: &[Server]) -> ScenarioResult {
    for server in servers {
        let bytes = cluster.raft(*server).map_or(0, |raft| raft.live_bytes());
        if exceeds_limit(
            "bytes of log, term and vote with a snapshot every ten commands",
            bytes,
            MAX_LIVE_BYTES - 1,
        ) {
            return Err(unmet(
                "§7",
                format!(
                    "The log, term and vote of {server} take up {bytes} bytes on disk, even though \
                     its service takes a snapshot every ten commands."
                ),
                format!(
                    "Entries that a snapshot covers should be removed from the log: less than \
                     {MAX_LIVE_BYTES} bytes."
                ),
                cluster.last_records(&[*server]),
            ));
        }
    }
    Ok(())
}

const INSTALL: Scenario = Scenario {
    name: "lab2d_04_install",
    part: "lab2d",
    points: 2,
    sentence: "A disconnected follower that needs compacted log entries receives the snapshot; \
               ten such outages take at most 120 InstallSnapshot messages.",
    source: "§7",
    rules: &["L10", "L12"],
    seeded: true,
    run: install,
};

fn install(seed: u64) -> Run {
    simulate(seed, snapshot_setup(INSTALL.name), async |cluster| {
        run_outages(cluster.clone(), false).await?;
        let installs = cluster.install_count();
        if exceeds_limit(
            "InstallSnapshot messages for ten follower outages",
            installs,
            MAX_INSTALLS,
        ) {
            return Err(unmet(
                "§7",
                format!(
                    "Servers were offline ten times, and {installs} InstallSnapshot messages were \
                     sent to them."
                ),
                format!(
                    "A follower should receive the snapshot only if the log no longer contains the \
                     entries that it needs, and only once: at most {MAX_INSTALLS} messages."
                ),
                cluster.last_records(&cluster.all()),
            ));
        }
        Ok(())
    })
}

const INSTALL_UNRELIABLE: Scenario = Scenario {
    name: "lab2d_05_install_unreliable",
    part: "lab2d",
    points: 2,
    sentence: "On a network that loses and duplicates messages, a disconnected follower that needs \
               compacted log entries receives the snapshot.",
    source: "§7",
    rules: &["L10", "L12"],
    seeded: true,
    run: install_unreliable,
};

fn install_unreliable(seed: u64) -> Run {
    let setup = Setup { link: lossy_link(), ..snapshot_setup(INSTALL_UNRELIABLE.name) };
    simulate(seed, setup, async |cluster| run_outages(cluster, false).await)
}

/// The maximum time in seconds for a large snapshot to arrive, even in small chunks and on a
/// network that loses many of them.
const MAX_SNAPSHOT_TRANSFER_S: u64 = 60;

const LARGE_SNAPSHOT_UNRELIABLE: Scenario = Scenario {
    name: "lab2d_15_large_snapshot_unreliable",
    part: "lab2d",
    points: 0,
    sentence: "A snapshot of sixty chunks arrives within 70 s on a network that loses messages. A \
               late chunk of an older snapshot does not stall a transfer.",
    source: "§7",
    rules: &["L10"],
    seeded: true,
    run: large_snapshot_unreliable,
};

fn large_snapshot_unreliable(seed: u64) -> Run {
    let setup =
        Setup { link: Link::unreliable(), ..snapshot_setup(LARGE_SNAPSHOT_UNRELIABLE.name) };
    simulate(seed, setup, async |cluster| {
        let servers = cluster.all();
        let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        let isolated = cluster.others(&[leader])[0];
        cluster.isolate(isolated);
        cluster.propose_all(leader, &"a".repeat(1_000), 30).await;
        cluster.agree(b"without it", &cluster.others(&[isolated])).await?;
        burst(&cluster, "more ", 15, &cluster.others(&[isolated])).await?;
        cluster.rejoin(isolated);
        // Solutions may use chunks of any size, and small ones need more time.
        for _ in 0..MAX_SNAPSHOT_TRANSFER_S {
            if cluster.state(isolated).is_some_and(|state| state.commit_index >= 30) {
                break;
            }
            cluster.sleep_ms(1_000).await;
        }
        cluster.agree(b"with it", &servers).await?;
        check_late_chunks(&cluster).await
    })
}

/// How many times the size of a snapshot its transfer may cost on a link that loses nothing. This
/// allows for one restart for each late chunk, and for heartbeats.
const MAX_TRANSFER_FACTOR: u64 = 10;

/// Delays the first chunk of a snapshot until the follower is receiving the next snapshot, on a
/// slow link.
async fn check_late_chunks(cluster: &Cluster) -> ScenarioResult {
    const SNAPSHOT_BYTES: u64 = 30_000;
    let servers = cluster.all();
    cluster.sim.links(&Link::reliable());
    let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
    let isolated = cluster.others(&[leader])[0];
    let rest = cluster.others(&[isolated]);
    let set_delay = |ms| {
        for (from, to) in rest.iter().flat_map(|server| [(*server, isolated), (isolated, *server)])
        {
            cluster
                .sim
                .link(from.into(), to.into(), |link| *link = Link::reliable().with_fixed_delay(ms));
        }
    };
    cluster.isolate(isolated);
    burst(cluster, "older ", 12, &rest).await?;
    cluster.sleep_ms(300).await;
    set_delay(1_200);
    cluster.sleep_ms(150).await;
    cluster.isolate(isolated);
    burst(cluster, "newer ", 12, &rest).await?;
    set_delay(20);
    let before = cluster.sim.counters().bytes;
    let target_index = cluster.state(leader).map_or(0, |state| state.commit_index);
    for _ in 0..MAX_SNAPSHOT_TRANSFER_S * 10 {
        if cluster.state(isolated).is_some_and(|state| state.commit_index >= target_index) {
            let bytes_sent = cluster.sim.counters().bytes - before;
            if !exceeds_limit(
                "bytes sent for a 30,000-byte snapshot",
                bytes_sent,
                MAX_TRANSFER_FACTOR * SNAPSHOT_BYTES,
            ) {
                return Ok(());
            }
            return Err(unmet(
                "Figure 13",
                format!(
                    "Sending {isolated} a snapshot of about {SNAPSHOT_BYTES} bytes used \
                     {bytes_sent} bytes of network traffic."
                ),
                "Each chunk should be sent about once. If a chunk does not count as a message in \
                 flight, each heartbeat may start another transfer.",
                cluster.last_records(&[leader, isolated]),
            ));
        }
        cluster.sleep_ms(100).await;
    }
    Err(unmet(
        "Figure 13",
        format!(
            "While {isolated} was receiving a snapshot, a late chunk of an older one arrived. \
             {MAX_SNAPSHOT_TRANSFER_S} s \
             later, the transfer had not finished."
        ),
        "It should have finished. The follower may be reporting the bytes of another snapshot than \
         the chunk's, or the leader may not continue at the reported offset.",
        cluster.last_records(&[leader, isolated]),
    ))
}

const INSTALL_CRASH: Scenario = Scenario {
    name: "lab2d_06_install_crash",
    part: "lab2d",
    points: 3,
    sentence: "A crashed follower that needs compacted log entries receives the snapshot after it \
               restarts.",
    source: "§7",
    rules: &["L10", "L12", "L9"],
    seeded: true,
    run: install_crash,
};

fn install_crash(seed: u64) -> Run {
    simulate(seed, snapshot_setup(INSTALL_CRASH.name), async |cluster| {
        run_outages(cluster, true).await
    })
}

const INSTALL_CRASH_UNRELIABLE: Scenario = Scenario {
    name: "lab2d_07_install_crash_unreliable",
    part: "lab2d",
    points: 2,
    sentence: "On a network that loses and duplicates messages, a crashed follower that needs \
               compacted log entries receives the snapshot after it restarts.",
    source: "§7",
    rules: &["L10", "L12", "L9"],
    seeded: true,
    run: install_crash_unreliable,
};

fn install_crash_unreliable(seed: u64) -> Run {
    let setup = Setup { link: lossy_link(), ..snapshot_setup(INSTALL_CRASH_UNRELIABLE.name) };
    simulate(seed, setup, async |cluster| run_outages(cluster, true).await)
}

fn lossy_link() -> Link {
    Link::unreliable().duplicating(100)
}

/// Disconnects or crashes a server ten times, each time for long enough that the entries it missed
/// survive only in a snapshot.
async fn run_outages(cluster: Cluster, crash: bool) -> ScenarioResult {
    let servers = cluster.all();
    let mut rng = cluster.sim.stream("victims");
    cluster.agree(b"first", &servers).await?;
    for round in 0..10 {
        let (leader, _) = cluster.await_leader(&servers, 4 * MAX_ELECTION_MS).await?;
        // In every third round, the victim is the leader.
        let victim = if round % 3 == 1 {
            leader
        } else {
            cluster.others(&[leader])[rng.draw(0..=1) as usize]
        };
        if crash {
            cluster.crash(victim);
        } else {
            cluster.isolate(victim);
        }
        let rest = cluster.others(&[victim]);
        cluster.agree(format!("r{round} begin").as_bytes(), &rest).await?;
        for n in 0..30 {
            if let Some(leader) = cluster.leader_among(&rest) {
                cluster.propose(leader, format!("r{round} {n}").as_bytes()).await;
            }
        }
        cluster.agree(format!("r{round} end").as_bytes(), &rest).await?;
        if crash {
            cluster.start_server(victim);
        } else {
            cluster.rejoin(victim);
        }
        cluster.agree(format!("r{round} all").as_bytes(), &servers).await?;
        cluster.deliveries.borrow().check()?;
    }
    cluster.await_convergence(&servers, 2 * MAX_ELECTION_MS).await
}

const CRASH_ALL: Scenario = Scenario {
    name: "lab2d_08_crash_all",
    part: "lab2d",
    points: 3,
    sentence: "All servers crash and restart five times: the state delivered to a service never \
               regresses.",
    source: "§7",
    rules: &["L9", "L10", "L12"],
    seeded: true,
    run: crash_all,
};

fn crash_all(seed: u64) -> Run {
    simulate(seed, snapshot_setup(CRASH_ALL.name), async |cluster| {
        let servers = cluster.all();
        cluster.agree(b"first", &servers).await?;
        for round in 0..5 {
            // One server misses entries that are then compacted, and receives a snapshot from a
            // restarted leader.
            let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
            let isolated = cluster.others(&[leader])[round % 2];
            cluster.isolate(isolated);
            burst(&cluster, &format!("r{round} "), 25, &cluster.others(&[isolated])).await?;
            for server in &servers {
                cluster.crash(*server);
            }
            for server in &servers {
                cluster.start_server(*server);
            }
            cluster.rejoin(isolated);
            // The services start empty. This command is delivered only after all earlier ones have
            // been redelivered.
            cluster.agree(format!("r{round} after").as_bytes(), &servers).await?;
        }
        Ok(())
    })
}

const CONFLICTS: Scenario = Scenario {
    name: "lab2d_12_conflicts",
    part: "lab2d",
    points: 2,
    sentence: "Leaders with uncommitted commands are disconnected ten times while snapshots \
               compact the logs: all logs eventually converge.",
    source: "§7",
    rules: &["L5", "L10"],
    seeded: true,
    run: conflicts,
};

/// Disconnects a leader and one follower with uncommitted commands, ten times, while the other
/// three continue.
fn conflicts(seed: u64) -> Run {
    let setup =
        Setup { durability: Durability::Real, snapshot_every: 20, ..Setup::new(CONFLICTS.name, 5) };
    simulate(seed, setup, async |cluster| {
        let servers = cluster.all();
        let mut rng = cluster.sim.stream("conflicts");
        // After this, every log starts with a snapshot.
        burst(&cluster, "first ", 20, &servers).await?;
        for round in 0..10 {
            let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
            let mut rest = cluster.others(&[leader]);
            let partner = rest.remove(rng.draw(0..=3) as usize);
            cluster.sim.partition(&servers, &[&[leader, partner]]);
            cluster.propose_all(leader, &format!("orphan {round} "), rng.draw(1..=6)).await;
            cluster.sleep_ms(50).await;
            cluster.sim.partition(&servers, &[&rest]);
            cluster.agree_many(&format!("r{round} "), rng.draw(1..=3), &rest).await?;
            cluster.sim.heal_all(&servers);
            cluster.agree(format!("r{round} all").as_bytes(), &servers).await?;
        }
        cluster.await_convergence(&servers, 2_000).await?;
        cluster.check_never_delivered("orphan", "it could not reach a quorum")
    })
}
