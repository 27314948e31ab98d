//! Lab 4A: the last phases of several scenarios. Each one creates timing that random faults almost
//! never do.

use super::{MAX_ELECTION_MS, MAX_TRANSFER_MS};
use crate::cluster::Cluster;
use crate::members::{CHANGE_TIMEOUT_MS, voters, voters_only};
use labrpc_sim::Link;
use raft::core::{Role, Server};
use scenario::{ScenarioResult, unmet};
use std::cell::Cell;

/// A delay, in virtual milliseconds, with which TimeoutNow arrives after the leader has abandoned
/// its transfer, but usually before the successor's election timer fires.
const LATE_DELAY_MS: u64 = 340;

/// Delays TimeoutNow until the leader has committed a command that the successor does not have. The
/// judge checks that the successor is not elected without it.
pub(super) async fn late_timeout_now(cluster: &Cluster) -> ScenarioResult {
    let servers = cluster.all();
    for round in 0..3 {
        cluster.agree(format!("before the late TimeoutNow {round}").as_bytes(), &servers).await?;
        let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        let successor = cluster.others(&[leader])[round % 2];
        cluster.sleep_ms(50).await;
        let set_link =
            |link: Link| cluster.sim.link(leader.into(), successor.into(), |old| *old = link);
        set_link(Link::reliable().with_fixed_delay(LATE_DELAY_MS));
        let command = format!("during the transfer {round}");
        let propose = async {
            cluster.sleep_ms(1).await;
            cluster.propose(leader, command.as_bytes()).await
        };
        let (answer, _) = tokio::join!(cluster.request_transfer(leader, successor), propose);
        let _ = answer?;
        cluster.sleep_ms(LATE_DELAY_MS / 2).await;
        set_link(Link::reliable());
    }
    cluster.agree(b"after the late TimeoutNow", &servers).await
}

/// Asks a new leader to choose a successor before any follower has replied to it, so that all of
/// them look equally far behind.
pub(super) async fn transfer_right_after_election(cluster: &Cluster) -> ScenarioResult {
    let servers = cluster.all();
    cluster.sim.links(&Link::reliable().with_fixed_delay(10));
    // Ties go to the lowest or the highest ID. The first round of each pair ensures that another
    // server leads.
    for next in [servers[0], servers[0], servers[servers.len() - 1], servers[servers.len() - 1]] {
        let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        let second_transfer = async {
            for _ in 0..MAX_TRANSFER_MS {
                if let Some(state) = cluster.state(next).filter(|state| state.role == Role::Leader)
                {
                    return Some((cluster.transfer_to_any(next).await, state.term));
                }
                cluster.sleep_ms(1).await;
            }
            None
        };
        let (_, second_answer) =
            tokio::join!(cluster.request_transfer(leader, next), second_transfer);
        let Some((answer, term)) = second_answer else { continue };
        cluster.sleep_ms(MAX_TRANSFER_MS).await;
        if answer?.is_ok() && cluster.agreed_leader(&servers) == Some((next, term)) {
            return Err(unmet(
                "thesis §3.10",
                format!(
                    "{next} had just been elected, and was asked to choose a successor. It \
                     reported success, but is still the leader."
                ),
                "It should have chosen another voter, not itself.",
                cluster.last_records(&[next]),
            ));
        }
    }
    Ok(())
}

/// Lets several commands wait for a transfer that fails, so that one step appends all of them. The
/// judge checks that every one is written to disk.
pub(super) async fn commands_released_together(cluster: &Cluster) -> ScenarioResult {
    let servers = cluster.all();
    let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
    let crashed = cluster.others(&[leader])[0];
    cluster.crash(crashed);
    let propose = async |command: &'static str| {
        cluster.sleep_ms(10).await;
        cluster.propose(leader, command.as_bytes()).await.map(|_| command)
    };
    let (answer, first, second, third) = tokio::join!(
        cluster.request_transfer(leader, crashed),
        propose("held 1"),
        propose("held 2"),
        propose("held 3")
    );
    let _ = answer?;
    cluster.agree(b"after the held commands", &cluster.others(&[crashed])).await?;
    for command in [first, second, third].into_iter().flatten() {
        cluster.check_delivered_to(&cluster.others(&[crashed]), command)?;
    }
    for server in cluster.others(&[crashed]) {
        cluster.crash(server);
    }
    for server in &servers {
        cluster.start_server(*server);
    }
    cluster.agree(b"after the crash", &servers).await?;
    cluster.await_convergence(&servers, MAX_ELECTION_MS).await
}

/// Replaces two of three voters while the leader can reach only the old or only the new ones, and
/// starts an election among them. The judge checks that they neither commit an entry nor elect a
/// leader.
pub(super) async fn only_one_joint_majority(cluster: &Cluster) -> ScenarioResult {
    let servers = cluster.all();
    let old = voters(3..=5);
    for reaches_old_voters in [true, false] {
        cluster.change(&servers, voters_only(3..=5).with_learners(voters(1..=2))).await?;
        cluster
            .agree(format!("before the split {reaches_old_voters}").as_bytes(), &servers)
            .await?;
        let (leader, _) = cluster.await_leader(&old, MAX_ELECTION_MS).await?;
        let new = vec![Server(1), Server(2), leader];
        let side = if reaches_old_voters { &old } else { &new };
        cluster.sim.partition(&servers, &[side]);
        // TimeoutNow skips the pre-vote, which would fail first.
        let successor = if side[0] == leader { side[1] } else { side[0] };
        let transfer = async {
            cluster.sleep_ms(50).await;
            cluster.request_transfer(leader, successor).await
        };
        let (change_result, transfer_result) =
            tokio::join!(cluster.request_change(leader, voters_only(new.clone())), transfer);
        let _ = (change_result?, transfer_result?);
        cluster.sleep_ms(100).await;
        cluster.sim.heal_all(&servers);
    }
    Ok(())
}

/// Adds a voter, and proposes a command whenever it has received the last one. Every design keeps
/// up with this load, but the leader never sees the new server at the end of its log.
pub(crate) async fn always_one_entry_behind(
    cluster: &Cluster,
    voters: &[Server],
    new_server: Server,
) -> ScenarioResult {
    cluster.sim.links(&Link::reliable().with_fixed_delay(10));
    cluster.agree(b"before the load", voters).await?;
    let (leader, _) = cluster.await_leader(voters, MAX_ELECTION_MS).await?;
    let answered = Cell::new(false);
    let change = async {
        let answer = cluster
            .request_change(leader, voters_only(voters.iter().copied().chain([new_server])))
            .await;
        answered.set(true);
        answer
    };
    let load = async {
        let last_index_of = |server| cluster.state(server).map(|state| state.last_index);
        for ms in (0..CHANGE_TIMEOUT_MS).take_while(|_| !answered.get()) {
            if last_index_of(new_server) >= last_index_of(leader) {
                cluster.propose(leader, format!("load {ms}").as_bytes()).await;
            }
            cluster.sleep_ms(1).await;
        }
        answered.get()
    };
    let (answer, in_time) = tokio::join!(change, load);
    let outcome = match answer? {
        Ok(()) if in_time => return Ok(()),
        Ok(()) => format!(
            "it did not become a voter until the commands stopped after {} s",
            CHANGE_TIMEOUT_MS / 1_000
        ),
        Err(error) => format!("{leader} answered: {error}"),
    };
    Err(unmet(
        "thesis §4.2.1",
        format!(
            "{new_server} was joining and received each new command within a round trip, but \
             {outcome}."
        ),
        "A server should count as caught up once it has the entries that existed when the round \
         began. The leader may be waiting until it has the last entry, which never happens while \
         clients keep writing.",
        cluster.last_records(&[leader, new_server]),
    ))
}
