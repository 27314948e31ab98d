//! Lab 4A: servers that join slowly or go down while joining, and leadership transfers to new
//! members.

use super::{MAX_ELECTION_MS, bad_timing, check_no_leader_among, membership_setup};
use crate::cluster::Cluster;
use crate::harness::simulate;
use crate::members::{voters, voters_only};
use crate::setup::Setup;
use labrpc_sim::{Link, Options};
use raft::Raft;
use raft::core::{ChangeError, Durability, Server};
use scenario::{Run, Scenario, ScenarioResult, unmet};
use std::time::Duration;

/// Transfers leadership to a server, and checks that it becomes the leader.
async fn transfer_leadership(cluster: &Cluster, servers: &[Server], to: Server) -> ScenarioResult {
    let mut last = None;
    for _ in 0..10 {
        let (leader, _) = cluster.await_leader(servers, MAX_ELECTION_MS).await?;
        if leader == to {
            return Ok(());
        }
        last = Some(cluster.request_transfer(leader, to).await?);
        cluster.sleep_ms(50).await;
    }
    Err(unmet(
        "thesis §3.10",
        format!(
            "The leader was asked ten times to transfer leadership to {to}, which had just become \
             a voter; the last result was {last:?}."
        ),
        format!("{to} has the complete log and should be the leader."),
        cluster.last_records(servers),
    ))
}

pub(super) const NEW_LEADERS: Scenario = Scenario {
    name: "lab4a_21_new_leaders",
    part: "lab4a",
    points: 1,
    sentence: "The members of a three-server cluster are replaced, and leadership is transferred \
               to each of the new ones. In a joint configuration, one of the two majorities alone \
               decides nothing.",
    source: "thesis §3.10",
    rules: &["M1", "E4"],
    seeded: true,
    run: new_leaders,
};

fn new_leaders(seed: u64) -> Run {
    let setup = Setup { durability: Durability::Real, ..membership_setup(NEW_LEADERS.name, 3, 5) };
    simulate(seed, setup, async |cluster| {
        let initial_voters = voters(1..=3);
        cluster.agree_many("before ", 5, &initial_voters).await?;
        cluster.change(&initial_voters, voters_only(3..=5)).await?;
        let new_voters = voters(3..=5);
        for (round, to) in [5, 4, 3, 5].into_iter().enumerate() {
            transfer_leadership(&cluster, &new_voters, Server(to)).await?;
            cluster.agree(format!("round {round}").as_bytes(), &new_voters).await?;
        }
        check_no_leader_among(&cluster, voters(1..=2))?;
        // s3 is the only initial voter that remains.
        transfer_leadership(&cluster, &new_voters, Server(3)).await?;
        cluster.agree(b"s3 leads", &new_voters).await?;
        let (leader, _) = cluster.await_leader(&new_voters, MAX_ELECTION_MS).await?;
        let answer = cluster.transfer_to_any(leader).await?;
        let (new_leader, _) = cluster.await_leader(&new_voters, MAX_ELECTION_MS).await?;
        if answer.is_err() || new_leader == leader {
            return Err(unmet(
                "thesis §3.10",
                format!(
                    "{leader} was asked to transfer leadership to any other voter. The result was \
                     {answer:?}, and {new_leader} is the leader."
                ),
                "All other voters are running and have the complete log, so one of them should be \
                 the leader.",
                cluster.last_records(&new_voters),
            ));
        }
        // The leader gives up on a server that is down, even if the current voters are not the
        // initial ones.
        cluster.crash(Server(1));
        let (leader, _) = cluster.await_leader(&new_voters, MAX_ELECTION_MS).await?;
        let target = voters_only([1, 3, 4, 5].map(Server));
        if cluster.request_change(leader, target).await?.is_ok() {
            return Err(unmet(
                "thesis §4.2.1",
                format!("s1 was down, but {leader} reported that it had joined."),
                "The leader should have given up on s1.",
                cluster.last_records(&[leader]),
            ));
        }
        cluster.agree(b"without s1", &new_voters).await?;
        cluster.start_server(Server(1));
        bad_timing::only_one_joint_majority(&cluster).await
    })
}

/// A time, in virtual milliseconds, at which a new server has received only part of the snapshot.
/// The whole transfer takes ten times as long.
const PARTIAL_SNAPSHOT_MS: u64 = 700;

/// Adds s4 after a failed attempt. This time, it receives data throughout.
async fn join_again(cluster: &Cluster) -> ScenarioResult {
    let start = cluster.sim.now();
    // Stop just before the run's time limit, whose report would not name the cause.
    let deadline = Options::default().limit - Duration::from_secs(1);
    loop {
        cluster.sleep_ms(50).await;
        let (leader, _) = cluster.await_leader(&voters(1..=3), MAX_ELECTION_MS).await?;
        let (message, expected) = match cluster.request_change(leader, voters_only(1..=4)).await? {
            Ok(()) => return Ok(()),
            // The previous change may not be complete yet.
            Err(ChangeError::Busy) if cluster.sim.now() < deadline => continue,
            Err(ChangeError::Busy) => (
                format!(
                    "{} s after the first request to add s4 had failed, {leader} still answered \
                     `Busy` to the next one.",
                    (cluster.sim.now() - start).as_secs()
                ),
                "It should accept a new change once the previous one has ended, even if that one \
                 failed.",
            ),
            Err(error) => (
                format!(
                    "s4 was joining and steadily receiving chunks of a large snapshot, but \
                     {leader} gave up on it and reported: {error}."
                ),
                "A leader should give up on a new server only if that server receives nothing or \
                 cannot keep up with the writes.",
            ),
        };
        let witnesses = cluster.last_records(&[leader, Server(4)]);
        return Err(unmet("thesis §4.2.1", message, expected, witnesses));
    }
}

pub(super) const LONG_SNAPSHOT: Scenario = Scenario {
    name: "lab4a_22_long_snapshot",
    part: "lab4a",
    points: 2,
    sentence: "A new server needs a snapshot of about 180 chunks: the leader gives up on the \
               server if it goes down during the transfer, but not merely because the transfer is \
               slow.",
    source: "thesis §4.2.1",
    rules: &["M1", "L10"],
    seeded: true,
    run: large_snapshot,
};

fn large_snapshot(seed: u64) -> Run {
    let setup = Setup {
        durability: Durability::Real,
        snapshot_every: 10,
        ..membership_setup(LONG_SNAPSHOT.name, 3, 4)
    };
    simulate(seed, setup, async |cluster| {
        let initial_voters = voters(1..=3);
        for voter in &initial_voters {
            for (from, to) in [(*voter, Server(4)), (Server(4), *voter)] {
                cluster
                    .sim
                    .link(from.into(), to.into(), |link| link.delay_ns = 20_000_000..=20_000_000);
            }
        }
        let (leader, _) = cluster.await_leader(&initial_voters, MAX_ELECTION_MS).await?;
        cluster.propose_all(leader, &"before".repeat(300), 50).await;
        cluster.agree(b"before", &initial_voters).await?;
        // The server crashes after it has received part of the snapshot.
        let crash = async {
            cluster.sleep_ms(PARTIAL_SNAPSHOT_MS).await;
            cluster.crash(Server(4));
        };
        let (answer, ()) = tokio::join!(cluster.request_change(leader, voters_only(1..=4)), crash);
        if answer?.is_ok() {
            return Err(unmet(
                "thesis §4.2.1",
                format!(
                    "s4 went down before it had received the whole snapshot, but {leader} reported \
                     that it had joined."
                ),
                "The leader should have given up on s4, because a voter that is down still counts \
                 towards the majority.",
                cluster.last_records(&[leader]),
            ));
        }
        cluster.start_server(Server(4));
        join_again(&cluster).await?;
        cluster.agree(b"after", &cluster.all()).await
    })
}

pub(super) const REELECTED_DURING_CHANGE: Scenario = Scenario {
    name: "lab4a_23_reelected_during_change",
    part: "lab4a",
    points: 1,
    sentence: "A leader with unreplicated entries is disconnected during a membership change and \
               is later re-elected.",
    source: "§6",
    rules: &["M1"],
    seeded: true,
    run: reelected_during_change,
};

fn reelected_during_change(seed: u64) -> Run {
    let setup = Setup {
        durability: Durability::Real,
        ..membership_setup(REELECTED_DURING_CHANGE.name, 2, 3)
    };
    simulate(seed, setup, async |cluster| {
        let first_two = voters(1..=2);
        cluster.agree_many("before ", 3, &first_two).await?;
        cluster.crash(Server(3));
        for round in 0..4 {
            let (leader, _) = cluster.await_leader(&first_two, MAX_ELECTION_MS).await?;
            let disconnect = async {
                cluster.sleep_ms(20).await;
                cluster.isolate(leader);
                // Only this server has these commands, so no other server can be elected later.
                cluster.propose_all(leader, &format!("alone {round} "), 3).await;
                cluster.sleep_ms(2_000).await;
                cluster.rejoin(leader);
            };
            let change = async {
                if round == 0 {
                    cluster.request_change(leader, voters_only(1..=3)).await
                } else {
                    // The transfer is still in progress when the leader detects that it is
                    // receiving no replies.
                    cluster.sleep_ms(200 + 100 * round).await;
                    cluster.request_transfer(leader, Server(3 - leader.0)).await
                }
            };
            let (answer, ()) = tokio::join!(change, disconnect);
            let _ = answer?;
            cluster.agree(format!("after {round}").as_bytes(), &first_two).await?;
        }
        Ok(())
    })
}

pub(super) const JOIN_DURING_TRANSFER: Scenario = Scenario {
    name: "lab4a_27_join_during_transfer",
    part: "lab4a",
    points: 0,
    sentence: "A server joins while the leader is asked to transfer leadership to a server that is \
               down: the cluster remains available.",
    source: "§6, thesis §3.10",
    rules: &["M1"],
    seeded: true,
    run: join_during_transfer,
};

fn join_during_transfer(seed: u64) -> Run {
    simulate(seed, membership_setup(JOIN_DURING_TRANSFER.name, 3, 4), async |cluster| {
        let initial_voters = voters(1..=3);
        cluster.agree_many("before ", 3, &initial_voters).await?;
        let (leader, _) = cluster.await_leader(&initial_voters, MAX_ELECTION_MS).await?;
        let crashed = cluster.others(&[leader, Server(4)])[0];
        cluster.crash(crashed);
        // The leadership transfer fails while s4 joins. Either request may be refused because of
        // the other.
        let transfer = async {
            cluster.sleep_ms(5).await;
            cluster.request_transfer(leader, crashed).await
        };
        let (change, transfer) =
            tokio::join!(cluster.request_change(leader, voters_only(1..=4)), transfer);
        let (_, _) = (change?, transfer?);
        let running: Vec<Server> =
            initial_voters.iter().copied().filter(|server| *server != crashed).collect();
        cluster.change(&running, voters_only(1..=4)).await?;
        cluster.agree(b"after", &running).await
    })
}

pub(super) const LEARNER_STAYS: Scenario = Scenario {
    name: "lab4a_28_learner_stays",
    part: "lab4a",
    points: 0,
    sentence: "The leader is disconnected while a server joins: an existing learner remains a \
               learner.",
    source: "§6",
    rules: &["M1"],
    seeded: true,
    run: learner_stays,
};

fn learner_stays(seed: u64) -> Run {
    simulate(seed, membership_setup(LEARNER_STAYS.name, 3, 5), async |cluster| {
        let initial_voters = voters(1..=3);
        cluster.change(&initial_voters, voters_only(1..=3).with_learners([Server(4)])).await?;
        cluster.agree(b"s4 learns", &voters(1..=4)).await?;
        cluster.crash(Server(5));
        let (leader, _) = cluster.await_leader(&initial_voters, MAX_ELECTION_MS).await?;
        // The leader is disconnected after it has started to add s5.
        let crash = async {
            cluster.sleep_ms(100).await;
            cluster.isolate(leader);
        };
        let (answer, ()) = tokio::join!(
            cluster.request_change(
                leader,
                voters_only([1, 2, 3, 5].map(Server)).with_learners([Server(4)])
            ),
            crash
        );
        let _ = answer?;
        let rest = cluster.others(&[leader, Server(4), Server(5)]);
        cluster.agree(b"with another leader", &rest).await?;
        let members: Vec<Server> = rest.iter().copied().chain([Server(4)]).collect();
        cluster.agree(b"s4 still learns", &members).await?;
        let is_learner = |raft: Raft| raft.members().learners().contains(&Server(4));
        if cluster.raft(Server(4)).is_some_and(is_learner) {
            return Ok(());
        }
        Err(unmet(
            "§6",
            "s4 is no longer a learner, although no request has changed its role.",
            "Every configuration of a change should keep the learners that the request names.",
            cluster.last_records(&members),
        ))
    })
}

pub(super) const LEADER_LEAVES_LOSSY: Scenario = Scenario {
    name: "lab4a_24_leader_leaves_lossy",
    part: "lab4a",
    points: 1,
    sentence: "Leaders remove themselves on a network that loses messages: none of them remains \
               leader.",
    source: "§6, thesis §4.2.2",
    rules: &["M1", "M3"],
    seeded: true,
    run: leader_leaves_lossy,
};

fn leader_leaves_lossy(seed: u64) -> Run {
    let setup =
        Setup { link: Link::unreliable(), ..membership_setup(LEADER_LEAVES_LOSSY.name, 3, 3) };
    simulate(seed, setup, async |cluster| {
        let servers = cluster.all();
        for round in 0..4 {
            cluster.agree_many(&format!("round {round} "), 3, &servers).await?;
            let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
            let rest = cluster.others(&[leader]);
            cluster.change(&servers, voters_only(rest.iter().copied())).await?;
            // TimeoutNow may be lost on its way to the successor.
            cluster.await_leader(&rest, MAX_ELECTION_MS).await?;
            cluster.sleep_ms(1_000).await;
            check_no_leader_among(&cluster, vec![leader])?;
            cluster.change(&rest, voters_only(1..=3)).await?;
        }
        Ok(())
    })
}

pub(super) const VERY_SLOW_NEW_SERVER: Scenario = Scenario {
    name: "lab4a_25_very_slow_new_server",
    part: "lab4a",
    points: 1,
    sentence: "A new server's replies take longer than an election timeout: either it joins or the \
               leader gives up on it, and the leader reports the outcome.",
    source: "thesis §4.2.1",
    rules: &["M1"],
    seeded: true,
    run: very_slow_new_server,
};

fn very_slow_new_server(seed: u64) -> Run {
    simulate(seed, membership_setup(VERY_SLOW_NEW_SERVER.name, 3, 4), async |cluster| {
        let initial_voters = voters(1..=3);
        for voter in &initial_voters {
            for (from, to) in [(*voter, Server(4)), (Server(4), *voter)] {
                cluster
                    .sim
                    .link(from.into(), to.into(), |link| link.delay_ns = 400_000_000..=450_000_000);
            }
        }
        cluster.agree_many("before ", 5, &initial_voters).await?;
        let (leader, _) = cluster.await_leader(&initial_voters, MAX_ELECTION_MS).await?;
        // Each round takes longer than an election timeout. The change must end, whether or not the
        // server becomes a voter.
        let clients = crate::clients::Clients::with_delay(&cluster, 1, 300);
        let answer = cluster.request_change(leader, voters_only(1..=4)).await?;
        clients.stop();
        let now = if answer.is_ok() { voters_only(1..=4) } else { voters_only(1..=3) };
        cluster.await_members(&initial_voters, now).await?;
        cluster.agree(b"after", &initial_voters).await
    })
}
