//! Tests of the kit: the simulation features that `cargo labs step` needs.

use super::Test;
use crate::harness::simulate_without_servers;
use crate::script::peer_indexes::find_peer_indexes;
use crate::script::play;
use crate::setup::Setup;
use anyhow::ensure;
use raft::core::Server;
use scenario::Ending;
use std::collections::BTreeMap;

pub(super) const TESTS: &[(&str, Test)] = &[
    ("lost_messages_are_sent_again", lost_messages_are_sent_again),
    ("a_disconnected_link_delivers_nothing", a_disconnected_link_delivers_nothing),
    ("indexes_are_found_in_any_design", indexes_are_found_in_any_design),
    ("output_is_attributed_to_its_server", output_is_attributed_to_its_server),
];

/// The steps that elect s1 as the leader of three servers and replicate its first entry to all of
/// them.
const ELECT_S1: &str = "elect s1 with s3\nsettle\n";
/// The steps that elect s1 and replicate its first entry when writes need explicit syncs.
const ELECT_S1_WITH_SYNCS: &str = "durable\ntimeout s1\nsettle\nsync s1\nsettle\nsync s2\nsync s3\n\
                                   settle\nsync s1\nsync s2\nsync s3\nsettle\n";

fn play_steps(setup: &str, steps: &str) -> anyhow::Result<()> {
    let text = format!("servers s1 s2 s3\nreal s1 s2 s3\nreplicate\n{setup}{steps}");
    let run = play("kit_step", "the paper", None, &text);
    ensure!(matches!(run.ending, Ending::Completed), "{steps}: {:?}", run.ending);
    Ok(())
}

/// No matter how a reply is lost, the call times out and the leader resends the message.
fn lost_messages_are_sent_again() -> anyhow::Result<()> {
    let retry = "timeout s1->s2 entries\ntimeout s1 heartbeat\ndeliver s1->s2 entries\n";
    for loss_steps in [
        "propose s1 a\ndrop s1->s2 entries",
        "propose s1 a\npropose s1 b\ndrop s1->s2 all\ntimeout s1->s2 entries 2",
        "propose s1 a\ndeliver s1->s2 entries\ndrop s2->s1 entries",
        "crash s2\npropose s1 a\nsettle\nrestart s2",
        "cut s2\npropose s1 a\nheal",
    ] {
        play_steps(ELECT_S1, &format!("{loss_steps}\n{retry}"))?;
    }
    // The server crashes before the acknowledged entry reaches its disk.
    play_steps(
        ELECT_S1_WITH_SYNCS,
        &format!("propose s1 a\ndeliver s1->s2 entries\ncrash s2 keep=0\nrestart s2\n{retry}"),
    )?;
    // A call that has received its reply can no longer time out, even if a copy of the message is
    // still in flight. Only the message that carries the commit index can.
    let answered_steps = "propose s1 a\nrepeat s1->s2 entries\ndeliver s2->s1 entries\n";
    play_steps(ELECT_S1, &format!("{answered_steps}timeout s1->s2 entries"))?;
    ensure!(
        play_steps(ELECT_S1, &format!("{answered_steps}timeout s1->s2 entries 2")).is_err(),
        "a call timed out after it received its reply"
    );
    Ok(())
}

fn a_disconnected_link_delivers_nothing() -> anyhow::Result<()> {
    for steps in [
        "cut s1->s2\npropose s1 a\nsettle\nexpect s2 log=1\nexpect s3 log=1,1\nexpect s1 commit=2",
        "propose s1 a\ncut s2\nheal s1->s2\nexpect nothing s1->s2\nheal s2\nexpect nothing s1->s2",
        // Only the direction back to the leader is disconnected: s2 has the entry, but no other
        // server knows it.
        "cut s2->s1\ncut s3\npropose s1 a\nsettle\nexpect s2 log=1,1\nexpect s1 commit=1",
    ] {
        play_steps(ELECT_S1, steps)?;
    }
    Ok(())
}

fn indexes_are_found_in_any_design() -> anyhow::Result<()> {
    #[derive(Debug)]
    #[expect(dead_code, reason = "only used through `Debug`")]
    struct Peer {
        sent: Option<(u64, String)>,
        next: u64,
        matched: Option<u64>,
    }
    #[derive(Debug)]
    #[expect(dead_code, reason = "only used through `Debug`")]
    struct Maps {
        term: u64,
        next_index: BTreeMap<Server, u64>,
        match_index: BTreeMap<Server, u64>,
    }
    let peer = Peer { sent: Some((7, "next: 9, \"s3: {".to_owned())), next: 4, matched: Some(3) };
    let peers = BTreeMap::from([(Server(2), peer)]);
    let maps = Maps {
        term: 8,
        next_index: BTreeMap::from([(Server(2), 4)]),
        match_index: BTreeMap::from([(Server(2), 3)]),
    };
    for indexes in [find_peer_indexes(&peers), find_peer_indexes(&maps)] {
        let index_of =
            |name: &str| indexes.get(name).and_then(|indexes| indexes.get("s2")).copied();
        let is_correct = indexes.len() == 2
            && (index_of("nextIndex"), index_of("matchIndex")) == (Some(4), Some(3));
        ensure!(is_correct, "{indexes:?}");
    }
    Ok(())
}

fn output_is_attributed_to_its_server() -> anyhow::Result<()> {
    let run = simulate_without_servers(0, Setup::new("kit_printed", 2), |sim, tally| async move {
        for server in [Server(2), Server(1)] {
            let _host = sim.start(server.into());
            sim.on_sync(server.into(), || labrpc::println!("I am {server}\nand print"));
        }
        let line = |server, text: &str| (Server(server), text.to_owned());
        let lines =
            [line(2, "I am s2"), line(2, "and print"), line(1, "I am s1"), line(1, "and print")];
        assert_eq!(tally.take_printed(), lines);
        assert_eq!(tally.take_printed(), []);
        Ok(())
    });
    ensure!(matches!(run.ending, Ending::Completed), "{:?}", run.ending);
    Ok(())
}
