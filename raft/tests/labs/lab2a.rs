//! Lab 2A: elections, with pre-vote, check-quorum and heartbeats.

use crate::adversary::{self, Part};
use crate::check::record_measurement;
use crate::cluster::SERVICE;
use crate::explore::explored;
use crate::harness::simulate;
use crate::raw::RawPeer;
use crate::script::script;
use crate::setup::Setup;
use labrpc_sim::{Link, Options};
use raft::core::{Entry, Hard, Log, Saved, Server};
use scenario::{Run, Scenario, list, unmet};
use std::collections::BTreeSet;

/// The time in virtual milliseconds within which a connected quorum must elect a leader.
const MAX_ELECTION_MS: u64 = 5_000;
/// The scenarios, ordered from easy to hard.
pub(crate) fn scenarios() -> Vec<Scenario> {
    let mut scenarios = scripts();
    scenarios.extend(simulations());
    scenarios.sort_by_key(|scenario| scenario.name);
    scenarios
}

#[rustfmt::skip]
fn scripts() -> Vec<Scenario> {
    vec![
        script!("lab2a", "lab2a_02_votes_once", "votes_once", 1, "§5.2", &["E2", "E3", "E10", "T3"],
            "A server votes for only one candidate per term, but may grant that candidate's \
             request again."),
        script!("lab2a", "lab2a_03_up_to_date", "up_to_date", 1, "§5.4.1", &["E2", "E7", "E10"],
            "A server votes only for candidates whose log is at least as up to date as its own."),
        script!("lab2a", "lab2a_04_new_term_new_vote", "new_term_new_vote", 1, "Figure 2", &["E3", "E8"],
            "A server that receives a higher term adopts it first, and can then vote in the new \
             term."),
        script!("lab2a", "lab2a_05_old_messages", "old_messages", 1, "Figure 2", &["E9", "E10"],
            "Messages from an old term are rejected and change nothing."),
        script!("lab2a", "lab2a_06_duplicate_vote", "duplicate_vote", 1, "§5.2", &["E4", "E5", "E6"],
            "A vote that arrives three times counts once."),
        script!("lab2a", "lab2a_07_late_votes", "old_vote", 1, "§5.2", &["E1", "E9"],
            "Votes that arrive after their term has ended do not count."),
        script!("lab2a", "lab2a_08_split_vote", "split_vote", 1, "§5.2", &["S3", "E4", "E10"],
            "Two candidates split the vote in one term; after the next timeout, one of them is \
             elected."),
        script!("lab2a", "lab2a_09_higher_term", "higher_term", 1, "Figure 2", &["E4", "E8"],
            "A leader or candidate that receives a reply with a higher term becomes a follower."),
        script!("lab2a", "lab2a_10_step_down", "step_down", 1, "thesis §6.2", &["E4", "E6"],
            "Two of four votes are not enough to win an election, and a leader that does not hear \
             from a quorum steps down and restarts its election timer."),
        script!("lab2a", "lab2a_24_stale_replies", "old_answers", 1, "thesis §6.2", &["E4", "E9"],
            "Replies from a leader's earlier term do not count towards its current quorum check."),
        script!("lab2a", "lab2a_11_pre_votes", "pre_votes", 1, "thesis §9.6", &["S3", "E3"],
            "Pre-votes count only towards the attempt that requested them, change no state, and \
             are refused while the leader is alive."),
        explored!("lab2a", "lab2a_23_all_message_orders", "elections", 0, "Figure 3",
            "With three servers and two elections, no term has two leaders, regardless of message \
             order, loss or duplication."),
    ]
}

#[rustfmt::skip]
fn simulations() -> Vec<Scenario> {
    let scenario = |name, points, source, rules, sentence, run| {
        Scenario { name, part: "lab2a", sentence, source, points, rules, seeded: true, run }
    };
    vec![
        scenario("lab2a_01_first_leader", 1, "§5.2", &["T1", "T2", "S1", "S2", "S3", "E1", "E2", "E3", "E4", "E5", "E6", "E7", "E8"],
            "Three servers elect a leader within 5 s, and the leader and term stay the same for another 2 s.", first_leader),
        scenario("lab2a_12_leader_disconnected", 1, "§5.2", &["E4", "E6", "E8"],
            "A disconnected leader is replaced and later rejoins without disrupting the cluster; \
             there is a leader if and only if a quorum is connected.", leader_disconnected),
        scenario("lab2a_13_many_disconnections", 0, "§5.2", &["E4", "E6", "E8"],
            "A seven-server cluster has a leader in each of ten rounds, with three servers \
             disconnected in each round.", many_disconnections),
        scenario("lab2a_14_equal_timers", 1, "§5.2", &["E4", "E10"],
            "Five servers whose election timers all fire at the same time split the vote, but \
             elect a leader within 5 s.", equal_timers),
        scenario("lab2a_16_rpc_bound", 1, "§5.2", &["S3"],
            "In a cluster of n servers, one election attempt takes at most 4 (n - 1) vote and pre-vote requests.", rpc_bound),
        scenario("lab2a_17_deaf_leader", 1, "thesis §6.2", &["E4", "E6"],
            "A leader that can send but not receive messages steps down within 2 s, and the others \
             elect a new leader.", deaf_leader),
        scenario("lab2a_18_minority_leader", 1, "thesis §6.2", &["E4", "E6"],
            "In a five-server cluster, the leader can reach only one follower: it steps down \
             within 2 s, and the other three elect a new leader.", minority_leader),
        scenario("lab2a_15_timers", 1, "§5.2", &["S3"],
            "Each election timeout is chosen at random from the configured range, and heartbeats \
             are sent at the configured interval.", timers),
        scenario("lab2a_19_deaf_disruptor", 1, "thesis §9.6", &["S3"],
            "A server that can send but not receive messages keeps requesting votes for 10 s \
             without deposing the leader.", deaf_disruptor),
        scenario("lab2a_20_one_link_down", 1, "thesis §9.6", &["S3"],
            "A follower that is disconnected only from the leader keeps requesting votes for 5 s \
             and then rejoins, without deposing the leader.", one_link_down),
        scenario("lab2a_21_outdated_candidate", 1, "thesis §4.2.3", &["E7", "E8", "E10"],
            "The leader fails while a server with an outdated log keeps requesting votes in ever \
             higher terms: a new leader is elected within 5 s.", raw_disruptor),
        scenario("lab2a_25_followers_rejoin", 1, "thesis §9.6", &["S3"],
            "In a three-server cluster, followers disconnect and rejoin twenty times without deposing the leader.", followers_rejoin),
        scenario("lab2a_26_even_split", 0, "§5.2", &["E4", "E6"],
            "When four servers are split into two halves, neither half has a leader; when the \
             partition heals, they elect one.", even_split),
        scenario("lab2a_27_single_server", 1, "§5.2", &["E4"],
            "In a single-server cluster, the server is a quorum by itself: it becomes leader \
             within 5 s and remains leader.", single_server),
        scenario("lab2a_28_slow_network", 0, "§5.6", &["E4"],
            "The leader does not change even if replies take longer than the heartbeat interval.", slow_network),
        scenario("lab2a_22_lossy_network", 0, "§5.1", &["E3", "E4", "E6"],
            "Five servers elect leaders despite disconnections on a network that loses, duplicates \
             and reorders messages.", lossy_network),
        scenario("lab2a_29_adversary", 2, "§5.2", &["E3", "E4", "E6"],
            "An adversary injects faults right after events, and holds messages back. \
             Whenever it stops, there is a leader again.",
            |seed| adversary::run(seed, "lab2a_29_adversary", Part::Elections)),
    ]
}

fn first_leader(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_01_first_leader", 3), async |cluster| {
        let servers = cluster.all();
        let elected = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        cluster.expect_stable_leader(&servers, elected, 2_000).await
    })
}

fn slow_network(seed: u64) -> Run {
    let link = Link { delay_ns: 30_000_000..=40_000_000, ..Link::reliable() };
    simulate(
        seed,
        Setup { link, ..Setup::elections("lab2a_28_slow_network", 3) },
        async |cluster| {
            let servers = cluster.all();
            let elected = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
            cluster.expect_stable_leader(&servers, elected, 5_000).await
        },
    )
}

fn single_server(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_27_single_server", 1), async |cluster| {
        let servers = cluster.all();
        let elected = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        cluster.expect_stable_leader(&servers, elected, 2_000).await
    })
}

fn leader_disconnected(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_12_leader_disconnected", 3), async |cluster| {
        let servers = cluster.all();
        let (first, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        cluster.isolate(first);
        let second = cluster.await_leader(&cluster.others(&[first]), MAX_ELECTION_MS).await?;

        // The old leader rejoins, and the leader and its term do not change.
        cluster.rejoin(first);
        cluster.sleep_ms(500).await;
        cluster.expect_stable_leader(&servers, second, 1_000).await?;

        // Without a quorum there is no leader.
        let others = cluster.others(&[second.0]);
        cluster.isolate(second.0);
        cluster.isolate(others[0]);
        cluster.remain_leaderless(&servers, "the cluster lost its quorum").await?;

        // A quorum is connected again and elects a leader.
        cluster.sim.partition(&servers, &[&others]);
        cluster.await_leader(&others, MAX_ELECTION_MS).await?;
        cluster.sim.heal_all(&servers);
        cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        Ok(())
    })
}

fn many_disconnections(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_13_many_disconnections", 7), async |cluster| {
        let servers = cluster.all();
        let mut rng = cluster.sim.stream("cuts");
        cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        for _ in 0..10 {
            let mut order = servers.clone();
            rng.shuffle(&mut order);
            let (isolated, rest) = order.split_at(3);
            isolated.iter().for_each(|server| cluster.isolate(*server));
            cluster.await_leader(rest, MAX_ELECTION_MS).await?;
            cluster.sim.heal_all(&servers);
            cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        }
        Ok(())
    })
}

fn equal_timers(seed: u64) -> Run {
    let setup = Setup {
        link: Link::reliable().with_fixed_delay(1),
        options: Options { equal_draws: 1, ..Options::default() },
        ..Setup::elections("lab2a_14_equal_timers", 5)
    };
    simulate(seed, setup, async |cluster| {
        cluster.await_leader(&cluster.all(), MAX_ELECTION_MS).await?;
        Ok(())
    })
}

fn rpc_bound(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_16_rpc_bound", 5), async |cluster| {
        let servers = cluster.all();
        let (first, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        // A disconnected server keeps retrying, while the others elect a new leader.
        let isolated = cluster.others(&[first])[0];
        cluster.isolate(isolated);
        cluster.isolate(first);
        cluster.await_leader(&cluster.others(&[first, isolated]), MAX_ELECTION_MS).await?;
        cluster.sleep_ms(3_000).await;
        let bound = 4 * (servers.len() as u64 - 1);
        // A leader was elected, so there were requests.
        let (server, requests) = cluster.max_requests_per_attempt().unwrap_or((first, 0));
        record_measurement("vote and pre-vote requests per attempt", requests, bound);
        if requests <= bound {
            return Ok(());
        }
        Err(unmet(
            "§5.2",
            format!("{server} sent {requests} vote and pre-vote requests in one election attempt."),
            format!(
                "With {} servers, one attempt should take at most 4 × {} = {bound}.",
                servers.len(),
                servers.len() - 1
            ),
            cluster.last_records(&[server]),
        ))
    })
}

fn deaf_leader(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_17_deaf_leader", 3), async |cluster| {
        let servers = cluster.all();
        let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        cluster.block_incoming(leader);
        cluster.await_no_leader(&[leader], "it stopped receiving messages").await?;
        cluster.await_leader(&cluster.others(&[leader]), MAX_ELECTION_MS).await?;
        cluster.sim.heal_all(&servers);
        cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        Ok(())
    })
}

fn minority_leader(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_18_minority_leader", 5), async |cluster| {
        let servers = cluster.all();
        let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        let others = cluster.others(&[leader]);
        cluster.sim.partition(&servers, &[&[leader, others[0]], &others[1..]]);
        cluster
            .await_no_leader(&[leader], "it lost its connection to three of the other four servers")
            .await?;
        cluster.await_leader(&others[1..], MAX_ELECTION_MS).await?;
        Ok(())
    })
}

fn timers(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_15_timers", 3), async |cluster| {
        let servers = cluster.all();
        let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        // An idle second: with a heartbeat every 50 ms, each follower receives 20.
        let before = cluster.sim.sent_by(leader.into(), SERVICE).rpcs;
        cluster.sleep_ms(1_000).await;
        let sent = cluster.sim.sent_by(leader.into(), SERVICE).rpcs - before;
        if !(2 * 10..=2 * 25).contains(&sent) {
            return Err(unmet(
                "§5.2",
                format!("{leader} sent {sent} heartbeats to two followers during one idle second."),
                "With one heartbeat every `config.heartbeat` (50 ms), it should send 40.",
                cluster.last_records(&[leader]),
            ));
        }
        // A disconnected server times out repeatedly.
        let isolated = cluster.others(&[leader])[0];
        cluster.isolate(isolated);
        let since = cluster.sim.now();
        cluster.sleep_ms(12_000).await;
        let gaps = cluster.timeouts(isolated, since);
        let outlier = gaps.iter().find(|ms| !(295..=605).contains(*ms));
        let distinct_gaps: BTreeSet<u64> = gaps.iter().copied().collect();
        let problem = if gaps.len() < 15 && outlier.is_none() {
            let frequency = if gaps.is_empty() {
                "once".to_owned()
            } else {
                format!("{} times", gaps.len() + 1)
            };
            Some(format!(
                "{isolated} was disconnected for 12 s, but its election timer fired only \
                 {frequency}."
            ))
        } else if let Some(outlier) = outlier {
            Some(format!(
                "While {isolated} was disconnected, one of its election timeouts took {outlier} ms."
            ))
        } else if distinct_gaps.len() < 5 {
            let times: Vec<String> = distinct_gaps.iter().map(u64::to_string).collect();
            let gap_count = gaps.len();
            let times = times.join(" or ");
            Some(format!(
                "While {isolated} was disconnected, each of its last {gap_count} election timeouts \
                 took {times} ms."
            ))
        } else {
            None
        };
        problem.map_or(Ok(()), |message| {
            let expected = "Each timeout should be chosen at random from \
                            `config.election_timeout`, 300 to 600 ms.";
            Err(unmet("§5.2", message, expected, cluster.last_records(&[isolated])))
        })
    })
}

fn deaf_disruptor(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_19_deaf_disruptor", 5), async |cluster| {
        let elected = cluster.await_leader(&cluster.all(), MAX_ELECTION_MS).await?;
        let deaf_server = cluster.others(&[elected.0])[0];
        cluster.block_incoming(deaf_server);
        cluster.expect_stable_leader(&cluster.others(&[deaf_server]), elected, 10_000).await
    })
}

fn one_link_down(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_20_one_link_down", 5), async |cluster| {
        let servers = cluster.all();
        let elected = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        let follower = cluster.others(&[elected.0])[0];
        cluster.sim.cut(elected.0, follower);
        cluster.sim.cut(follower, elected.0);
        // The others receive its requests as well as the leader's heartbeats, and must follow the
        // leader.
        cluster.expect_stable_leader(&cluster.others(&[follower]), elected, 5_000).await?;
        cluster.rejoin(follower);
        cluster.sleep_ms(500).await;
        cluster.expect_stable_leader(&servers, elected, 1_000).await
    })
}

/// With three servers, the leader and one other server form a quorum, so a leader that granted
/// pre-votes to a challenger could be deposed.
fn followers_rejoin(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_25_followers_rejoin", 3), async |cluster| {
        let servers = cluster.all();
        let elected = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        let mut rng = cluster.sim.stream("returns");
        for _ in 0..20 {
            let isolated = cluster.others(&[elected.0])[rng.draw(0..=1) as usize];
            cluster.isolate(isolated);
            cluster.sleep_ms(rng.draw(600..=1_200)).await;
            cluster.rejoin(isolated);
            cluster.sleep_ms(200).await;
            cluster.expect_stable_leader(&servers, elected, 50).await?;
        }
        Ok(())
    })
}

fn even_split(seed: u64) -> Run {
    simulate(seed, Setup::elections("lab2a_26_even_split", 4), async |cluster| {
        let servers = cluster.all();
        for _ in 0..5 {
            let (leader, _) = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
            let others = cluster.others(&[leader]);
            cluster.sim.partition(&servers, &[&[leader, others[0]], &others[1..]]);
            cluster.remain_leaderless(&servers, "the network was split into two halves").await?;
            cluster.sim.heal_all(&servers);
        }
        cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        Ok(())
    })
}

fn raw_disruptor(seed: u64) -> Run {
    let raw_server = Server(5);
    let entry = Entry { term: 1, command: Some(Vec::new()) };
    let setup = Setup {
        scripted: vec![raw_server],
        saved: Saved {
            hard: Hard { term: 1, vote: None },
            snap: None,
            log: Log::of(vec![entry.clone(), entry]),
        },
        ..Setup::elections("lab2a_21_outdated_candidate", 5)
    };
    simulate(seed, setup, async move |cluster| {
        let (first, term) = cluster.await_leader(&cluster.real_servers(), MAX_ELECTION_MS).await?;
        cluster.isolate(first);
        let rest = cluster.others(&[first]);
        let raw_server = RawPeer::start(&cluster, raw_server);
        raw_server.observe_term(term);
        for _ in 0..MAX_ELECTION_MS / 100 {
            raw_server.request_votes(&rest);
            cluster.sleep_ms(100).await;
            if cluster.agreed_leader(&rest).is_some() {
                break;
            }
        }
        let elected = cluster.agreed_leader(&rest).ok_or_else(|| {
            unmet(
                "§5.4.1",
                format!(
                    "None of {} was elected within 5 s, while a server with an outdated log was \
                     requesting votes every 100 ms.",
                    list(&rest)
                ),
                "Only granting a vote resets the election timer, so a server that refuses should \
                 time out and be elected.",
                cluster.last_records(&rest),
            )
        })?;
        // The requests must not depose the new leader either.
        for _ in 0..10 {
            raw_server.request_votes(&rest);
            cluster.expect_stable_leader(&rest, elected, 100).await?;
        }
        Ok(())
    })
}

fn lossy_network(seed: u64) -> Run {
    let link = Link { late_replies: Link::reordering().late_replies, ..Link::unreliable() }
        .duplicating(100);
    let setup = Setup { link, ..Setup::elections("lab2a_22_lossy_network", 5) };
    simulate(seed, setup, async |cluster| {
        let servers = cluster.all();
        let mut rng = cluster.sim.stream("cuts");
        for _ in 0..5 {
            let isolated = servers[rng.draw(0..=4) as usize];
            cluster.isolate(isolated);
            cluster.sleep_ms(3_000).await;
            cluster.rejoin(isolated);
            cluster.sleep_ms(500).await;
        }
        // Once the network is reliable again, a leader is elected.
        cluster.sim.links(&Link::reliable());
        cluster.sleep_ms(100).await;
        let elected = cluster.await_leader(&servers, MAX_ELECTION_MS).await?;
        cluster.expect_stable_leader(&servers, elected, 1_000).await
    })
}
