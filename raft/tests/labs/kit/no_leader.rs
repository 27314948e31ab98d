//! Tests of the kit: waiting for a leader, and the report for servers that have none.

use crate::harness::simulate;
use crate::setup::Setup;
use anyhow::{bail, ensure};
use scenario::Ending;

/// A follower is cut off from the leader only, so the third server refuses its pre-votes.
pub(super) fn refusals_and_leaders_are_reported() -> anyhow::Result<()> {
    for is_waiting_for_command in [false, true] {
        let run = simulate(0, Setup::new("kit_no_leader", 3), async move |cluster| {
            let (leader, _) = cluster.await_leader(&cluster.all(), 5_000).await?;
            let follower = cluster.others(&[leader])[0];
            cluster.sim.cut(leader, follower);
            cluster.sim.cut(follower, leader);
            if is_waiting_for_command {
                return cluster.agree(b"x", &[follower]).await;
            }
            cluster.await_leader(&[follower], 2_000).await.map(drop)
        });
        let Ending::Expectation(failure) = run.ending else { bail!("{:?}", run.ending) };
        for part in ["last asked for a pre-vote in term 2", " refused because", "leads term 1."] {
            ensure!(failure.sentence.contains(part), "`{part}` is missing: {}", failure.sentence);
        }
        ensure!(failure.witnesses.iter().any(|witness| witness.note == "refused"), "{failure:?}");
        let is_unaccepted = failure.sentence.starts_with("No leader accepted \"x\" within 10 s.");
        ensure!(is_unaccepted == is_waiting_for_command, "{failure:?}");
    }
    Ok(())
}

/// A condition that holds when the time is up has been met.
pub(super) fn a_wait_includes_its_deadline() -> anyhow::Result<()> {
    let run = simulate(0, Setup::new("kit_deadline", 3), async |cluster| {
        let servers = cluster.all();
        cluster.agree(b"x", &servers).await?;
        cluster.await_convergence(&servers, 0).await?;
        cluster.await_leader(&servers, 0).await.map(drop)
    });
    ensure!(matches!(run.ending, Ending::Completed), "{:?}", run.ending);
    Ok(())
}

/// The stub of `become_leader` is recognized whatever instructions a starter has given it.
pub(super) fn an_early_win_is_not_a_stub() -> anyhow::Result<()> {
    for (stub, after_ms, is_early_win) in [
        ("lab2a: become_leader: take office", 0, true),
        ("lab2a: become_leader: you lead, and are your own leader: stop the timer", 0, true),
        ("lab2a: become_leader: take office", 1_000, false),
        ("lab2a: count_votes: take office", 0, false),
    ] {
        let run = simulate(0, Setup::elections("kit_early_win", 3), async move |cluster| {
            cluster.sleep_ms(after_ms).await;
            labrpc::NotImplemented::raise(stub, file!(), line!())
        });
        let is_explained = matches!(run.ending, Ending::Expectation(_));
        ensure!(is_explained == is_early_win, "{stub}, after {after_ms} ms: {:?}", run.ending);
    }
    Ok(())
}
