//! Tests of the kit: the report for a group that has no leader.

use super::world::{G1, G2, Setup, simulate};
use anyhow::{bail, ensure};
use kvclient::protocol::KvCall;
use scenario::Ending;

/// g1's leader crashes. One follower lacks an entry, and the other one cannot send to it.
pub(crate) fn refused_votes() -> anyhow::Result<()> {
    let run = simulate(1, Setup::new("kit_no_leader", 2, &[G1, G2]), async |world| {
        let leader = world.await_leader(G1).await?;
        let mut followers = world.servers(G1);
        followers.retain(|server| *server != leader);
        world.sim.cut(leader, followers[0]);
        world.sim.cut(followers[1], followers[0]);
        world.raw_client().send(G1, KvCall::Delete { key: "k0".to_owned() }).await?;
        world.sim.crash(leader.into());
        world.await_leader(G1).await.map(drop)
    });
    let Ending::Expectation(failure) = run.ending else { bail!("{:?}", run.ending) };
    // Neither the crashed leader nor g2's leader is named after this.
    ensure!(failure.sentence.ends_with("refused because of a more up-to-date log."), "{failure:?}");
    ensure!(failure.witnesses.iter().any(|witness| witness.note == "refused"), "{failure:?}");
    Ok(())
}
