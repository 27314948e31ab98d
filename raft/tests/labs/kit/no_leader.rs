//! Tests of the kit: the report for servers that have no leader.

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
    }
    Ok(())
}
