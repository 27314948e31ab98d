//! Tests of the kit: a leader that removes itself, and is the only one with that entry.

use crate::harness::simulate;
use crate::members::voters;
use crate::setup::Setup;
use adversary::{Adversary, Target};
use anyhow::ensure;
use labrpc::schema::Action;
use raft::core::{Durability, Membership};
use scenario::Ending;

/// Of two voters, neither could be elected otherwise: one is no longer a voter, and the other needs
/// its vote.
pub(super) fn a_removed_leader_completes_its_change() -> anyhow::Result<()> {
    for (is_learner, restarts) in [(false, false), (true, true)] {
        let setup = Setup {
            membership_can_change: true,
            durability: Durability::Real,
            ..Setup::new("kit_leaving", 2)
        };
        let run = simulate(0, setup, async move |cluster| {
            let target = Target {
                groups: vec![cluster.all()],
                milestones: Vec::new(),
                election: None,
                restart: None,
                repeats: false,
            };
            let adversary = Adversary::new(&cluster.sim, target);
            cluster.agree(b"before", &cluster.all()).await?;
            let (leader, _) = cluster.await_leader(&voters(1..=2), 5_000).await?;
            let others = cluster.others(&[leader]);
            let members =
                Membership::of(others.clone()).with_learners(is_learner.then_some(leader));
            let raft = cluster.raft(leader).expect("it is running");
            let target = members.clone();
            cluster
                .sim
                .spawn(leader.into(), Box::pin(async move { _ = raft.change(target).await }));
            // The first entry is the joint configuration.
            adversary.after(leader.into(), Action::ConfigEntry, 2, 1_000).await;
            adversary.isolate(&[leader]);
            cluster.sleep_ms(2_000).await;
            let members_of = |server| cluster.raft(server).expect("it is running").members();
            assert!(members_of(leader) == members && members_of(others[0]).is_joint());
            if restarts {
                cluster.crash(leader);
                cluster.start_server(leader);
            }
            adversary.heal();
            cluster.agree(b"after", &others).await?;
            cluster.await_members(&others, members).await
        });
        ensure!(matches!(run.ending, Ending::Completed), "{:?}", run.ending);
    }
    Ok(())
}
