//! Tests of the kit: lab 4A's checks accept correct servers in unusual situations.

use super::Test;
use crate::adversary::administrators::Administrators;
use crate::adversary::{Part, target};
use crate::harness::simulate;
use crate::lab4a::bad_timing::always_one_entry_behind;
use crate::lab4a::membership_setup;
use crate::members::{voters, voters_only};
use crate::setup::Setup;
use adversary::{Adversary, Dice};
use anyhow::ensure;
use raft::core::Server;
use scenario::Ending;
use std::rc::Rc;

pub(super) const TESTS: &[(&str, Test)] = &[
    ("a_change_under_load_may_take_20_s", a_change_under_load_may_take_20_s),
    ("a_deposed_leader_shuts_down_no_member", a_deposed_leader_shuts_down_no_member),
];

fn a_change_under_load_may_take_20_s() -> anyhow::Result<()> {
    // The new server receives about 100 entries per second.
    for entry_count in [500, 1_500] {
        let setup = Setup { max_entries: 1, ..membership_setup("kit_slow_change", 1, 2) };
        let run = simulate(0, setup, async move |cluster| {
            let (leader, _) = cluster.await_leader(&[Server(1)], 5_000).await?;
            cluster.propose_all(leader, "before ", entry_count).await;
            always_one_entry_behind(&cluster, &[leader], Server(2)).await
        });
        ensure!(matches!(run.ending, Ending::Completed), "{entry_count}: {:?}", run.ending);
    }
    Ok(())
}

/// A leader that does not know of its successor may confirm the configuration that it has, although
/// the successor has added learners since.
fn a_deposed_leader_shuts_down_no_member() -> anyhow::Result<()> {
    // Administrators do not always shut servers down, so try several seeds.
    for seed in 0..4 {
        let run = simulate(seed, membership_setup("kit_deposed", 3, 5), async move |cluster| {
            let adversary = Adversary::new(&cluster.sim, target(&cluster, Part::Membership));
            let dice = Rc::new(Dice::new(seed, "administrators"));
            let administrators = Administrators::new(&cluster, &adversary, &dice, voters(1..=3));
            let mut rest = voters(1..=3);
            cluster.agree(b"before", &rest).await?;

            let (deposed, _) = cluster.await_leader(&rest, 5_000).await?;
            cluster.isolate(deposed);
            cluster.sim.pause(deposed);
            rest.retain(|server| *server != deposed);
            cluster.agree(b"with another leader", &rest).await?;
            let (leader, _) = cluster.await_leader(&rest, 5_000).await?;
            let learners = voters(4..=4 + seed as u8 % 2);
            administrators.change(leader, voters_only(1..=3).with_learners(learners));
            adversary.await_tasks(5_000).await?;

            administrators.change(deposed, voters_only(1..=3));
            cluster.sim.resume(deposed);
            adversary.await_tasks(5_000).await?;
            cluster.rejoin(deposed);
            administrators.settle().await
        });
        ensure!(matches!(run.ending, Ending::Completed), "seed {seed}: {:?}", run.ending);
    }
    Ok(())
}
