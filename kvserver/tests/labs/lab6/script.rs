//! Scripts for the sharded store, which `cargo labs step lab6` writes and `cargo labs play` runs.
//!
//! A script begins with the line `shards`. The store has three groups of one server each, and g1
//! owns all shards. A controller sends a command or writes the layout only when the script says so.
//! [`HELP`] lists the steps.

use super::controllers::{RunningController, Task};
use super::gate::{Lane, Quota};
use super::world::{G1, Setup, World, simulate};
use kvclient::protocol::KvCall;
use kvclient::shards::{Change, GroupId, SHARDS};
use labrpc::schema::{Event, Node};
use scenario::{Run, ScenarioResult, unmet};
use std::time::Duration;

const HELP: &str = "The steps are:
  get k3, put k3 TEXT, append k3 TEXT   run an operation; k3 is in shard 3
  join g2, leave g2, take over          start a controller; in lab 6B, add `alone`
  send c3 layout, send c3 7             let its next message about the layout or shard 7 pass
  finish c3, crash c3                   let all its messages pass; crash it
  crash g2, restart g2, snapshot g2     stop a group; start it; restart it from a snapshot
  repeat                                deliver every earlier command again";

pub(super) enum Step {
    Operation(KvCall),
    Start(Task),
    Send(Node, Lane),
    Finish(Node),
    CrashController(Node),
    CrashGroup(GroupId),
    Restart(GroupId),
    Snapshot(GroupId),
    Repeat,
}

pub(super) fn parse(line: &str) -> Option<Step> {
    let parse_group = |name: &str| {
        ["g1", "g2", "g3"]
            .iter()
            .position(|candidate| *candidate == name)
            .map(|n| GroupId(n as u8 + 1))
    };
    let parse_controller =
        |name: &str| name.parse().ok().filter(|node| matches!(node, Node::Client(_)));
    let lowercase = line.to_lowercase();
    let mut words = line.split_whitespace().skip(1);
    let key = words.next().unwrap_or_default().to_owned();
    let value = words.collect::<Vec<_>>().join(" ");
    Some(match lowercase.split_whitespace().collect::<Vec<_>>()[..] {
        ["get", _] => Step::Operation(KvCall::Get { key }),
        ["put", _, _, ..] => Step::Operation(KvCall::Put { key, value }),
        ["append", _, _, ..] => Step::Operation(KvCall::Append { key, value }),
        [verb @ ("join" | "leave"), name, ref mode @ ..] if matches!(mode, [] | ["alone"]) => {
            let groups = vec![parse_group(name)?];
            let change = if verb == "join" { Change::Join(groups) } else { Change::Leave(groups) };
            Step::Start(if mode.is_empty() {
                Task::Reconfigure(change)
            } else {
                Task::Alone(change)
            })
        }
        ["take", "over"] => Step::Start(Task::TakeOver),
        ["send", name, "layout"] => Step::Send(parse_controller(name)?, Lane::Layout),
        ["send", name, shard] => Step::Send(
            parse_controller(name)?,
            Lane::Shard(shard.parse().ok().filter(|n| *n < SHARDS)?),
        ),
        ["finish", name] => Step::Finish(parse_controller(name)?),
        ["crash", name] => parse_group(name)
            .map(Step::CrashGroup)
            .or_else(|| parse_controller(name).map(Step::CrashController))?,
        ["restart", name] => Step::Restart(parse_group(name)?),
        ["snapshot", name] => Step::Snapshot(parse_group(name)?),
        ["repeat"] => Step::Repeat,
        _ => return None,
    })
}

/// Plays a script.
///
/// # Errors
/// Returns a message that names the first invalid line.
pub(crate) fn play(text: &str) -> anyhow::Result<Run> {
    let lines = text
        .lines()
        .map(str::trim)
        .zip(1..)
        .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let parse_step = |(line, number): (&str, u32)| {
        Ok((
            line.to_owned(),
            parse(line)
                .ok_or_else(|| anyhow::anyhow!("line {number}: invalid step {line:?}. {HELP}"))?,
        ))
    };
    let steps = lines.skip(1).map(parse_step).collect::<anyhow::Result<Vec<_>>>()?;
    // A script may end while controllers are running.
    let setup = Setup {
        servers_per_group: 1,
        snapshots: false,
        exemptions: &["K2"],
        ..Setup::new("script", 3, &[G1])
    };
    let has_snapshots = steps.iter().any(|(_, step)| matches!(step, Step::Snapshot(_)));
    Ok(simulate(0, Setup { snapshots: has_snapshots, ..setup }, async move |world| {
        let mut client = world.client_with(world.layout(), Duration::from_secs(2));
        let mut controllers = Vec::new();
        for (line, step) in steps {
            print(&world, format!("> {line}"));
            if let Step::Operation(call) = step {
                client.try_run(call).await;
            } else if !run_step(&world, &mut controllers, step).await? {
                let expected = "A step should name a controller that is running, and one of its \
                                waiting messages. At least one group must remain.";
                return Err(unmet(
                    "the script",
                    format!("`{line}` is not possible here."),
                    expected,
                    Vec::new(),
                ));
            }
            world.sleep_ms(1_000).await;
            for finished in
                controllers.extract_if(.., |candidate| candidate.has_returned()).collect::<Vec<_>>()
            {
                print(&world, format!("controller {} has returned", finished.node()));
                finished.finish().await?;
            }
        }
        print_choices(&world, &controllers);
        ScenarioResult::Ok(())
    }))
}

/// Takes a step. Returns whether it is possible.
async fn run_step(
    world: &World,
    controllers: &mut Vec<RunningController>,
    step: Step,
) -> Result<bool, scenario::Expectation> {
    let find = |node| controllers.iter().position(|candidate| candidate.node() == node);
    match step {
        Step::Start(task) => {
            let leave_changes = controllers
                .iter()
                .map(|candidate| &candidate.task)
                .chain([&task])
                .filter_map(Task::change);
            let leave_changes = leave_changes.filter(|change| matches!(change, Change::Leave(_)));
            if leave_changes
                .fold(world.layout().latest().groups.clone(), |groups, change| {
                    change.apply(&groups)
                })
                .is_empty()
            {
                return Ok(false);
            }
            controllers.push(world.start_controller(task, Some(Quota::new())));
        }
        Step::Send(node, lane) => match find(node).map(|index| &controllers[index].gate) {
            Some(gate) if gate.blocked_lanes().contains(&lane) => gate.admit(lane),
            _ => return Ok(false),
        },
        Step::Finish(node) => {
            return Ok(find(node).map(|index| controllers[index].gate.open(None)).is_some());
        }
        Step::CrashController(node) => {
            return Ok(find(node).map(|index| controllers.remove(index).crash()).is_some());
        }
        Step::CrashGroup(group) => world.crash_group(group),
        Step::Restart(group) => world.start_group(group),
        Step::Snapshot(group) if world.running(group).is_empty() => return Ok(false),
        Step::Snapshot(group) => world.restart_from_snapshots(&[group]).await?,
        Step::Repeat => world.repeat_commands().await,
        Step::Operation(_) => {}
    }
    Ok(true)
}

/// Lists the messages that the controllers are waiting to send.
fn print_choices(world: &World, controllers: &[RunningController]) {
    for controller in controllers {
        for lane in controller.gate.blocked_lanes() {
            let name =
                if let Lane::Shard(shard) = lane { shard.to_string() } else { "layout".to_owned() };
            let step = format!("send {} {name}", controller.node());
            let message = controller.gate.describe_blocked(lane, |bytes| world.step_name(bytes));
            print(world, format!("{step:<16}{message}"));
        }
    }
}

/// Adds a line to the trace, which `cargo labs step` shows.
fn print(world: &World, line: String) {
    world.sim.controller().record(Event::Printed { by: Node::Run, line }, None, None);
}
