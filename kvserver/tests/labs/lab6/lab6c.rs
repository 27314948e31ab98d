//! Lab 6C: controllers that crash, are cut off, and run at the same time.

use super::adversary::{self, Controllers};
use super::clients::Workload;
use super::controllers::Task;
use super::gate::{Lane, Quota};
use super::world::{G1, G2, G3, Setup, simulate};
use super::{DESIGN, crash_points};
use kvclient::shards::Change;
use scenario::{Run, Scenario};

/// The scenarios, from easy to hard.
#[rustfmt::skip]
pub(super) fn scenarios() -> Vec<Scenario> {
    let scenario = |name, points, rules, sentence, run| {
        Scenario { name, part: "lab6c", sentence, source: DESIGN, points, rules, seeded: true, run }
    };
    vec![
        scenario("lab6c_01_take_over", 4, &["G2", "G3", "G4"],
            "A controller crashes during a change, and a new one completes it, ten times.", take_over),
        scenario("lab6c_02_unfinished_first", 3, &["G3", "G4"],
            "A controller that is asked for a change first completes the one that a crashed \
             controller began.",
            unfinished_first),
        scenario("lab6c_03_concurrent", 4, &["G3", "G4"],
            "Three controllers make changes at the same time, and all of the changes take effect.",
            |seed| concurrent(seed, "lab6c_03_concurrent", false)),
        scenario("lab6c_04_concurrent_lossy", 3, &["G3", "G4"],
            "Three controllers make changes at the same time, on a lossy network.",
            |seed| concurrent(seed, "lab6c_04_concurrent_lossy", true)),
        scenario("lab6c_05_superseded", 3, &["G4"],
            "A controller returns from a partition after its change was completed and the old \
             group shut down.",
            superseded),
        Scenario { seeded: false, ..scenario("lab6c_06_every_crash_point", 5, &["G1", "G2", "G3", "G4"],
            "A controller is cut off at every possible point of a change, is replaced, and later \
             returns.",
            crash_points::explore) },
        scenario("lab6c_07_partitions", 1, &["G3", "G4"],
            "Again and again, a controller is cut off, is replaced, and returns during a later \
             change.",
            |seed| partitions(seed, "lab6c_07_partitions", 0, false)),
        scenario("lab6c_08_partitions_lossy", 1, &["G3", "G4"],
            "Controllers are cut off, are replaced and return, on a lossy network.",
            |seed| partitions(seed, "lab6c_08_partitions_lossy", 0, true)),
        scenario("lab6c_09_with_clients", 1, &["G2", "G4", "K6"],
            "Five clients keep working while controllers are cut off, are replaced and return.",
            |seed| partitions(seed, "lab6c_09_with_clients", 5, false)),
        scenario("lab6c_10_everything", 1, &["G2", "G4", "G5", "K6"],
            "Five clients keep working while controllers are cut off, are replaced and return, on \
             a lossy network.",
            |seed| partitions(seed, "lab6c_10_everything", 5, true)),
        scenario("lab6c_11_adversary", 4, &["G1", "G2", "G3", "G4", "K6"],
            "An adversary injects faults right after events, and holds messages back. \
             Controllers crash or are cut off after any of their calls.",
            |seed| adversary::run(seed, "lab6c_11_adversary", Controllers::Many)),
    ]
}

/// Lets a controller store its configuration, but nothing else.
fn config_only_quota() -> Option<Quota> {
    Some(Quota::from([(Lane::Layout, 1)]))
}

fn take_over(seed: u64) -> Run {
    simulate(seed, Setup::new("lab6c_01_take_over", 2, &[G1]), async |world| {
        let mut client = world.client();
        let mut rng = world.sim.stream("crashes");
        client.write_all("a ").await?;
        for _ in 0..10 {
            // This needs only `take_over`, which students write first.
            let first = world.start_controller(Task::Alone(world.toggle(G2)), None);
            world.wait_until(1_000, || world.layout().next.is_some()).await;
            world.sleep_ms(rng.draw(0..=40)).await;
            first.crash();
            world.run_controller(Task::TakeOver).await?;
            world.settle().await;
        }
        client.finish().await
    })
}

fn unfinished_first(seed: u64) -> Run {
    simulate(seed, Setup::new("lab6c_02_unfinished_first", 3, &[G1]), async |world| {
        let mut client = world.client();
        client.write_all("a ").await?;
        let first =
            world.start_controller(Task::Reconfigure(Change::Join(vec![G2])), config_only_quota());
        world.wait_until(1_000, || world.layout().next.is_some()).await;
        first.crash();
        world.run_controller(Task::Reconfigure(Change::Join(vec![G3]))).await?;
        world.settle().await;
        client.finish().await
    })
}

fn concurrent(seed: u64, name: &'static str, is_lossy: bool) -> Run {
    simulate(seed, Setup::new(name, 4, &[G1]).lossy(is_lossy), async move |world| {
        let mut client = world.client();
        client.write_all("a ").await?;
        for _ in 0..if is_lossy { 1 } else { 2 } {
            let start =
                |group| world.start_controller(Task::Reconfigure(world.toggle(group)), None);
            for controller in world.groups().into_iter().skip(1).map(start).collect::<Vec<_>>() {
                controller.finish().await?;
            }
            world.settle().await;
        }
        client.finish().await
    })
}

fn superseded(seed: u64) -> Run {
    simulate(seed, Setup::new("lab6c_05_superseded", 3, &[G1, G2]), async |world| {
        let mut client = world.client();
        client.write_all("a ").await?;
        let first =
            world.start_controller(Task::Reconfigure(Change::Leave(vec![G2])), config_only_quota());
        world.wait_until(1_000, || world.layout().next.is_some()).await;
        first.disconnect();
        world.run_controller(Task::TakeOver).await?;
        if world.sim.seed() % 2 == 1 {
            // The controller then never sees its own configuration as the current one.
            world.run_controller(Task::Reconfigure(Change::Join(vec![G3]))).await?;
        }
        world.settle().await;
        world.crash_group(G2);
        first.reconnect();
        first.finish().await?;
        client.finish().await
    })
}

fn partitions(seed: u64, name: &'static str, clients: u32, is_lossy: bool) -> Run {
    simulate(seed, Setup::new(name, 3, &[G1]).lossy(is_lossy), async move |world| {
        let workload = Workload::random(&world, clients);
        let mut rng = world.sim.stream("partitions");
        // About the duration of a change.
        let max_ms = if is_lossy { 700 } else { 50 };
        for _ in 0..if is_lossy { 2 } else { 4 } {
            let first = world.start_controller(Task::Reconfigure(world.toggle(G2)), None);
            world.sleep_ms(rng.draw(0..=max_ms)).await;
            first.disconnect();
            let second = world.start_controller(Task::Reconfigure(world.toggle(G3)), None);
            world.sleep_ms(rng.draw(0..=3 * max_ms)).await;
            first.reconnect();
            second.finish().await?;
            first.finish().await?;
        }
        workload.finish().await?;
        world.settle().await;
        world.client().finish().await
    })
}
