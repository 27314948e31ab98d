//! Tests of the kit: reports and scripts.

use super::controllers::Task;
use super::crash_points::explore;
use super::gate::Lane;
use super::script::{parse, play};
use super::world::{G1, G2, G3, Setup, simulate};
use anyhow::{Context, bail, ensure};
use kvclient::protocol::{KvCall, KvOutcome};
use kvclient::shards::{Change, SHARDS};
use labrpc::schema::{Action, Event};
use labrpc_sim::Stream;
use monitors::shards::Observer;
use scenario::{Ending, Run};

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

/// A report blames a controller's swap only if that swap is what keeps it from finishing.
pub(crate) fn failed_swaps() -> anyhow::Result<()> {
    let runs = [false, true].map(stall_after_lost_races);
    let sentences = runs.each_ref().map(|run| match &run.ending {
        Ending::Expectation(failure) => failure.sentence.clone(),
        other => format!("{other:?}"),
    });
    ensure!(sentences[0].ends_with("no change is in progress."), "{sentences:?}");
    ensure!(sentences[1].ends_with("has not been stored as the current one."), "{sentences:?}");

    // The swap that should complete the change fails too.
    let mut observer = Observer::default();
    let mut last_failure = None;
    let mut next = None;
    for record in &runs[1].records {
        observer.observe(record);
        match &record.event {
            Event::Return { outcome: KvOutcome::Swapped { swapped: false }, .. } => {
                last_failure = Some(record);
            }
            Event::LayoutStored { layout, .. } => next = layout.next.as_ref(),
            _ => {}
        }
    }
    let (failure, next) = last_failure.zip(next).context("no swap failed")?;
    observer.observe(failure);
    let explanation = observer.explain_change(failure.at.node, next);
    ensure!(explanation.contains("its swap expects"), "{explanation}");
    Ok(())
}

/// A controller loses twelve races for the layout, may then begin its change, and is held back.
fn stall_after_lost_races(may_begin: bool) -> Run {
    let setup = Setup { servers_per_group: 1, ..Setup::new("kit_lost_races", 3, &[G1]) };
    simulate(1, setup, async move |world| {
        let only_commands = (0..SHARDS).map(|shard| (Lane::Shard(shard), usize::MAX)).collect();
        let task = Task::Reconfigure(Change::Join(vec![G2]));
        let loser = world.start_controller(task, Some(only_commands));
        world.sleep_ms(300).await;
        for _ in 0..12 {
            world.run_controller(Task::Reconfigure(world.toggle(G3))).await?;
            loser.gate.admit(Lane::Layout);
            world.sleep_ms(300).await;
        }
        if may_begin {
            loser.gate.admit(Lane::Layout);
        }
        loser.finish().await
    })
}

/// A controller has too many crash points because of its commands, or because too many shards move.
pub(crate) fn too_many_points() -> anyhow::Result<()> {
    for (groups, advice) in [(&[G1, G2][..], "nine different commands"), (&[G1][..], "3 shards")] {
        let run = explore(0, groups, 5);
        let Ending::Expectation(failure) = run.ending else { bail!("{:?}", run.ending) };
        ensure!(format!("{failure:?}").contains(advice), "{failure:?}");
    }
    Ok(())
}

/// `repeat` does not deliver a command that the script has not let pass yet.
pub(crate) fn repeated_commands() -> anyhow::Result<()> {
    for (steps, expected) in [("repeat", 0), ("send c3 7\nrepeat", 2)] {
        let run = play(&format!("shards\njoin g2\nsend c3 layout\n{steps}"))?;
        ensure!(matches!(run.ending, Ending::Completed), "{:?}", run.ending);
        let actions = run.records.iter().map(|record| record.event.action());
        let executed = actions.filter(|action| *action == Action::ShardCommand).count();
        ensure!(executed == expected, "{executed} commands were executed after {steps:?}");
    }
    Ok(())
}

/// No line makes the parser panic, and whether it is a step does not depend on case or spacing.
pub(crate) fn random_lines() -> anyhow::Result<()> {
    const WORDS: &str = "get put append join leave alone take over send layout finish crash restart \
                         snapshot repeat g0 g2 g4 c c3 c4294967296 s1 k3 7 10 -1 é #";
    let words = Vec::from_iter(WORDS.split(' '));
    let mut rng = Stream::new(1, "lines");
    let mut step_count = 0;
    for _ in 0..5_000 {
        let length = rng.draw(0..=4);
        let line = (0..length).map(|_| words[rng.draw(0..=words.len() as u64 - 1) as usize]);
        let line = Vec::from_iter(line);
        let is_step = parse(&line.join(" ")).is_some();
        ensure!(parse(&line.join(" \t").to_uppercase()).is_some() == is_step, "{line:?}");
        step_count += u32::from(is_step);
    }
    ensure!(step_count > 100, "only {step_count} lines were steps");
    Ok(())
}
