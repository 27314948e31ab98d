//! Explores every point at which a controller can stop during a change.
//!
//! A point is the number of messages that have left the controller for the layout and for each
//! shard. Messages about different shards commute, so their order is not explored: with three
//! shards and three steps each, there are 66 points instead of thousands of interleavings. The
//! points are discovered by running the student's controller, so any protocol is explored. Each
//! point gets a run of its own, which keeps the trace of a failure short.
//!
//! At each point, the controller is cut off and replaced, which is the same as a crash. Later it
//! returns, and sends the messages that it was about to send.

use super::clients::append;
use super::controllers::Task;
use super::gate::{Lane, Quota};
use super::world::{G1, G2, G3, Setup, World, simulate};
use crate::check::DESIGN;
use crate::check::design_violation;
use crate::rows::has_passed;
use kvclient::shards::{Change, SHARDS};
use scenario::{Ending, Run, Scenario, ScenarioResult};
use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

/// Enough for nine steps per shard.
const MAX_POINTS: usize = 1_100;

pub(super) const EVERY_CRASH_POINT: Scenario = Scenario {
    name: "lab6c_06_every_crash_point",
    part: "lab6c",
    points: 5,
    sentence: "A controller is cut off at every possible point of a change, is replaced, and later \
               returns.",
    source: DESIGN,
    rules: &["G1", "G2", "G3", "G4"],
    seeded: false,
    run: explore,
};

/// Returns the first run that fails, or else the last one.
fn explore(seed: u64) -> Run {
    let mut queue = VecDeque::from([Quota::new()]);
    let mut seen = BTreeSet::new();
    loop {
        let point = queue.pop_front().unwrap_or_default();
        let blocked: Rc<RefCell<Vec<Lane>>> = Rc::default();
        // Single servers keep the runs short. The other scenarios test replication.
        let setup =
            Setup { servers_per_group: 1, ..Setup::new(EVERY_CRASH_POINT.name, 3, &[G1, G2]) };
        let quota = point.clone();
        let blocked_lanes = blocked.clone();
        let run =
            simulate(seed, setup, async move |world| stop_at(&world, quota, &blocked_lanes).await);
        for lane in blocked.take() {
            let mut next = point.clone();
            *next.entry(lane).or_default() += 1;
            if seen.insert(next.clone()) {
                queue.push_back(next);
            }
        }
        if !has_passed(&run) || queue.is_empty() {
            return run;
        }
        if seen.len() > MAX_POINTS {
            let message =
                format!("The controller has more than {MAX_POINTS} points at which it can stop.");
            let expected = "It should move a shard with at most nine different commands, so that \
                            all can be checked.";
            return Run { ending: Ending::Expectation(design_violation(message, expected)), ..run };
        }
    }
}

/// Runs the scenario for one point. Sets `blocked` to the lanes in which the controller would have
/// continued.
async fn stop_at(world: &World, point: Quota, blocked: &RefCell<Vec<Lane>>) -> ScenarioResult {
    let mut client = world.client();
    client.write_all("a ").await?;
    let first = world.start_controller(Task::Reconfigure(Change::Join(vec![G3])), Some(point));
    world.sleep_ms(500).await;
    blocked.replace(first.gate.blocked_lanes());
    first.disconnect();
    let mut write_moved_shards = async |value| -> ScenarioResult {
        for shard in (0..SHARDS).filter(|shard| world.observer.borrow().serving(*shard) == Some(G3))
        {
            client.run(append(shard, value)).await?;
        }
        Ok(())
    };
    write_moved_shards("b ").await?;
    world.run_controller(Task::TakeOver).await?;
    world.settle().await;
    write_moved_shards("c ").await?;
    world.run_controller(Task::Reconfigure(world.toggle(G3))).await?;
    first.reconnect();
    first.finish().await?;
    world.settle().await;
    client.stop();
    Ok(())
}
