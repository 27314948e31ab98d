//! The job and the faults of each test.
//!
//! A story waits for steps of the workers. It ends early if the job finishes without such a step.

use crate::explain;
use crate::job::{TestJob, WORDS};
use crate::world::{Access, Call, Requirement, Step, Task, WRITE_TIME, World};
use lab0b::COORDINATOR;
use lab0b::job::Shape;
use protocol::{Server, Violation};
use protocol_sim::{Cluster, Link};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const NS_PER_MS: u64 = 1_000_000;
pub(crate) const SHORT_TASK: Duration = Duration::from_millis(300);
pub(crate) const LONG_TASK: Duration = Duration::from_secs(2);
/// With its file operations, such a task stays just below the handout's 3 s.
const LONGEST_TASK: Duration = Duration::from_millis(2_700);
/// The handout's 1 s, and time for calls and file operations.
const MAX_IDLE_TIME: Duration = Duration::from_millis(1_500);
/// The handout's 15 s, and time to find a free worker.
const MAX_RETRY_TIME: Duration = Duration::from_secs(18);
const MIN_PARALLEL_WORKERS: usize = 3;
const MAX_CALLS_PER_S: u64 = 50;
const ODD_KEYS: &[&str] = &["", " ", "a b", "a\nb", "A", "a", "../x", "größe"];

const PARALLELISM: Requirement = Requirement("parallelism", "Workers run tasks in parallel.");
const PROMPTNESS: Requirement =
    Requirement("promptness", "An idle worker gets a waiting task within 1 s.");
const RETRY: Requirement = Requirement(
    "retry",
    "A task whose worker has crashed or stalled is waiting again within 15 s.",
);
const ONCE: Requirement = Requirement("once", "Without a fault, no task runs twice.");
pub(crate) const DURABILITY: Requirement =
    Requirement("durability", "After a crash, the coordinator repeats no finished task.");
const FEW_CALLS: Requirement =
    Requirement("few-calls", "There are at most 50 calls per second and worker.");

fn start(cluster: &Cluster, inputs: usize, partitions: usize, task_time: Duration) -> Rc<World> {
    let job = TestJob::new(&cluster.sim, Shape { inputs, partitions }, WORDS, false);
    World::start(cluster, job, task_time)
}

pub(crate) fn is_call(_: Server, step: Step) -> bool {
    matches!(step, Step::Calling(_))
}

fn is_map(_: Server, step: Step) -> bool {
    matches!(step, Step::Calling(Task::Map(_)))
}

fn is_reduce(_: Server, step: Step) -> bool {
    matches!(step, Step::Calling(Task::Reduce(_)))
}

impl World {
    /// Crashes the next worker that takes such a step, for good.
    pub(crate) async fn kill_at(&self, is_wanted: impl Fn(Server, Step) -> bool) {
        if let Some(worker) = self.next(is_wanted).await {
            self.note_fault(worker, "crashed in");
            self.cluster.kill(worker);
        }
    }

    /// Pauses the next worker that takes such a step.
    async fn pause_at(&self, is_wanted: impl Fn(Server, Step) -> bool) -> Option<Server> {
        let worker = self.next(is_wanted).await?;
        self.note_fault(worker, "stalled in");
        self.cluster.sim.pause(worker);
        Some(worker)
    }

    /// Returns how many files a worker has begun to write for its latest task.
    pub(crate) fn files_written(&self, worker: Server) -> usize {
        let task = self.task_of(worker);
        let operations = &self.state.borrow().operations;
        let writes = operations.iter().filter(|operation| operation.access == Access::Write);
        writes.filter(|write| write.server == worker && write.task == task).count()
    }

    /// Returns the map tasks whose call has returned, and the reduce tasks whose output exists.
    pub(crate) fn finished_tasks(&self) -> Vec<Task> {
        let state = self.state.borrow();
        let maps = state.calls.iter().filter(|call| call.key().is_none() && call.ended.is_some());
        maps.map(|call| call.task)
            .chain(state.published.iter().copied().map(Task::Reduce))
            .collect()
    }

    pub(crate) fn has_mapped_everything(&self) -> bool {
        let finished = self.finished_tasks();
        (0..self.job.shape.inputs).all(|input| finished.contains(&Task::Map(input)))
    }
}

pub(crate) async fn one_worker(cluster: Cluster) {
    start(&cluster, 3, 2, SHORT_TASK).finish().await;
}

pub(crate) async fn odd_job(cluster: Cluster) {
    let job = TestJob::new(&cluster.sim, Shape { inputs: 3, partitions: 11 }, ODD_KEYS, true);
    World::start(&cluster, job, SHORT_TASK).finish().await;
}

pub(crate) async fn parallel(cluster: Cluster) {
    let world = start(&cluster, 5, 4, LONG_TASK);
    // The fifth map task is short, so three workers are told to wait just before the reduce tasks.
    world.next(is_map).await;
    sleep(MAX_IDLE_TIME).await;
    world.task_time.set(SHORT_TASK / 3);
    world.next(|_, step| matches!(step, Step::Computed(_)) && world.has_mapped_everything()).await;
    world.task_time.set(LONG_TASK);
    world.finish().await;
    check_promptness(&world, 0);
    check_parallelism(&world);
}

fn check_parallelism(world: &World) {
    let calls = &world.state.borrow().calls;
    let (maps, reduces) = calls.iter().partition(|call| matches!(call.task, Task::Map(_)));
    let phases: [(&str, Vec<&Call>); 2] = [("map", maps), ("reduce", reduces)];
    for (function, calls) in phases {
        let peak = calls.iter().map(|call| workers_at(&calls, call.began)).max().unwrap_or(0);
        if peak < MIN_PARALLEL_WORKERS {
            let message = format!("At most {peak} of the 4 workers called `{function}` at a time.");
            let mut violation = Violation::new(message);
            for call in calls.iter().take(4) {
                violation = violation.shown_at(call.record, "");
            }
            world.fail(PARALLELISM, explain::with_returned_workers(world, violation));
        }
    }
}

/// Returns the number of workers that are in one of these calls at this time.
fn workers_at(calls: &[&Call], time: Duration) -> usize {
    let running = calls.iter().filter(|call| call.began <= time && call.ended > Some(time));
    running.map(|call| call.worker).collect::<BTreeSet<_>>().len()
}

/// Checks how long each call's task was waiting while its worker was idle, from this call on.
pub(crate) fn check_promptness(world: &World, first_call: usize) {
    let calls = &world.state.borrow().calls;
    for (index, call) in calls.iter().enumerate().skip(first_call) {
        // A call has to wait for its worker, and a reduce task also for all map tasks.
        let is_awaited = |other: &&Call| {
            other.worker == call.worker || (call.key().is_some() && other.key().is_none())
        };
        let end_of = |other: &Call| other.ended.unwrap_or(call.began);
        let awaited = calls[..index].iter().filter(is_awaited).max_by_key(|other| end_of(other));
        let delay = call.began.saturating_sub(awaited.map_or(Duration::ZERO, end_of));
        if delay > MAX_IDLE_TIME {
            let Call { worker, task, record, .. } = call;
            let seconds = delay.as_secs_f64();
            let message = format!("{worker} was idle for {seconds:.1} s while {task} was waiting.");
            let mut violation = Violation::new(message);
            if let Some(awaited) = awaited {
                let note = format!("the wait began at {:.1} s", end_of(awaited).as_secs_f64());
                violation = violation.shown_at(awaited.record, note);
            }
            world.fail(PROMPTNESS, violation.shown_at(*record, "late"));
        }
    }
}

pub(crate) async fn once(cluster: Cluster) {
    // During the last map task, one worker is free to repeat it.
    let world = start(&cluster, 13, 12, LONGEST_TASK);
    while world.next(is_call).await.is_some() {
        forbid_repetition(&world, ONCE, "although nothing had failed", |_| true);
    }
}

/// Fails if the latest call repeats an earlier one for which `is_final` holds.
pub(crate) fn forbid_repetition(
    world: &World,
    requirement: Requirement,
    remark: &str,
    is_final: impl Fn(&Call) -> bool,
) {
    let calls = &world.state.borrow().calls;
    let Some((second, earlier)) = calls.split_last() else { return };
    let is_repeated = |call: &&Call| call.task == second.task && call.arguments == second.arguments;
    let Some(first) = earlier.iter().filter(is_repeated).find(|call| is_final(call)) else {
        return;
    };

    let call = match first.task {
        Task::Map(input) => format!("`map` for input {input}"),
        Task::Reduce(_) => format!("`reduce` for {:?}", first.key().unwrap_or_default()),
    };
    let message = format!(
        "{} called {call} again after {:.1} s, {remark}.",
        second.worker,
        (second.began - first.began).as_secs_f64()
    );
    let violation = Violation::new(message).shown_at(first.record, "the first time");
    world.fail(requirement, violation.shown_at(second.record, "again"));
}

pub(crate) async fn idle_workers(cluster: Cluster) {
    let world = start(&cluster, 1, 1, LONG_TASK);
    world.next(is_map).await;
    limit_calls(&world, "while the only map task was running").await;
    world.finish().await;
    limit_calls(&world, "after `coordinator` had returned").await;
}

/// Counts the calls of the next two seconds in the network, where no server can hide them.
pub(crate) async fn limit_calls(world: &World, situation: &str) {
    let sim = &world.cluster.sim;
    let before = sim.counters().rpcs;
    sleep(2 * SECOND).await;
    let calls = sim.counters().rpcs - before;

    let workers = world.cluster.servers().split_off(1);
    let limit = workers.len() as u64 * (2 * MAX_CALLS_PER_S + 1);
    if calls > limit {
        let message =
            format!("The servers made {calls} calls in 2 s {situation}, but the limit is {limit}.");
        let mut violation = Violation::new(message);
        for server in [COORDINATOR, workers[0]] {
            if let Some(last) = sim.recorder(server.into()).and_then(|recorder| recorder.last()) {
                violation = violation.shown_at(last, "its last event in these 2 s");
            }
        }
        world.fail(FEW_CALLS, violation);
    }
}

pub(crate) async fn atomic_output(cluster: Cluster) {
    let world = start(&cluster, 2, 3, SHORT_TASK);
    world.watches_output.set(true);
    world.finish().await;
}

pub(crate) async fn crash_in_map(cluster: Cluster) {
    let world = start(&cluster, 6, 3, SHORT_TASK);
    world.kill_at(is_map).await;
    world.kill_at(|_, step| step == Step::Writing).await;
    // This one leaves only some of its task's files.
    world.kill_at(|id, step| step == Step::Writing && world.files_written(id) > 1).await;
    world.finish().await;
    check_retries(&world);
}

/// Checks how soon each call that a fault had interrupted at its start began again.
pub(crate) fn check_retries(world: &World) {
    let state = world.state.borrow();
    for (&index, fault) in &state.interrupted {
        let Call { worker, task, record, began, ended: None, .. } = state.calls[index] else {
            continue;
        };
        let is_retry = |call: &&Call| {
            call.task == task && (call.worker != worker || call.record.inc > record.inc)
        };
        let Some(retry) = state.calls[index..].iter().find(is_retry) else { continue };
        if retry.began - began > MAX_RETRY_TIME {
            let message = format!(
                "{worker} {fault} {task}, and no worker started it again for {:.0} s.",
                (retry.began - began).as_secs_f64()
            );
            let violation = Violation::new(message).shown_at(record, "the first attempt");
            world.fail(RETRY, violation.shown_at(retry.record, "the next attempt"));
        }
    }
}

pub(crate) async fn crash_in_reduce(cluster: Cluster) {
    let world = start(&cluster, 2, 6, SHORT_TASK);
    world.kill_at(is_reduce).await;
    world.kill_at(|_, step| step == Step::Writing).await;
    world.kill_at(|_, step| step == Step::Published).await;
    // If workers clean up, this one leaves only some of its task's input files.
    world.kill_at(|_, step| step == Step::Removed).await;
    world.finish().await;
    check_retries(&world);
}

pub(crate) async fn restarts(cluster: Cluster) {
    let world = start(&cluster, 2, 2, SHORT_TASK);
    let mut hit = Vec::new();
    while let Some(worker) =
        world.next(|_, step| matches!(step, Step::Calling(task) if !hit.contains(&task))).await
    {
        hit.extend(world.task_of(worker));
        world.note_fault(worker, "crashed in");
        cluster.sim.crash(worker.into());
        sleep(SECOND).await;
        cluster.restart(worker);
    }
}

pub(crate) async fn lost_calls(cluster: Cluster) {
    let world = start(&cluster, 5, 3, SHORT_TASK);
    let servers = cluster.servers();
    for is_wanted in [is_map, is_reduce] {
        cluster.sim.isolate(COORDINATOR, &servers);
        cluster.sim.links(&Link { failure_ns: NS_PER_MS..=2 * NS_PER_MS, ..Link::reliable() });
        limit_calls(&world, "while every call failed at once").await;
        cluster.sim.links(&Link::reliable());
        sleep(4 * SECOND).await;
        cluster.sim.heal_all(&servers);
        world.next(is_wanted).await;
    }

    // The coordinator gets every report and request, but nobody learns of that.
    cluster.sim.links(&Link { lose_replies: 1_000, ..Link::reliable() });
    sleep(3 * SECOND).await;
    cluster.sim.links(&Link { lose_requests: 300, lose_replies: 300, ..Link::unreliable() });
    finish_after_faults(&world).await;
}

pub(crate) async fn repeated_calls(cluster: Cluster) {
    let world = start(&cluster, 6, 4, SECOND);
    // The copy arrives either while the first call's handler waits for the disk, or afterwards.
    let max_delay_ms = if cluster.sim.seed().is_multiple_of(2) { 100 } else { 2 };
    let link = Link { delay_ns: NS_PER_MS..=max_delay_ms * NS_PER_MS, ..Link::reliable() };
    cluster.sim.links(&link.duplicating(1_000));
    finish_after_faults(&world).await;
}

/// Lets the job run for a while on faulty links, and finish on reliable ones.
async fn finish_after_faults(world: &World) {
    let _ = timeout(50 * SECOND, world.finish()).await;
    world.cluster.sim.links(&Link::reliable());
    world.finish().await;
}

pub(crate) async fn late_reports(cluster: Cluster) {
    let world = start(&cluster, 7, 2, SECOND);
    // One of the two tasks has the number of a reduce task, and the other has not.
    let first = world.pause_at(|_, step| step == Step::Calling(Task::Map(0))).await;
    let second = world.pause_at(|_, step| step == Step::Calling(Task::Map(6))).await;

    // If a late report counted for this task, the coordinator would no longer wait for it.
    world.kill_at(|_, step| step == Step::Calling(Task::Reduce(0))).await;
    check_retries(&world);
    let (Some(first), Some(second)) = (first, second) else { return };

    // Only the workers that were given up can finish the job.
    for server in cluster.servers() {
        if server == first || server == second {
            cluster.sim.resume(server);
        } else if server != COORDINATOR {
            cluster.kill(server);
        }
    }
    world.finish().await;
}

pub(crate) async fn late_writer(cluster: Cluster) {
    let world = start(&cluster, 2, 1, SHORT_TASK);
    let Some(writer) = world.pause_at(is_map).await else { return };
    let is_reducer = |_, step| step == Step::Reading && world.has_mapped_everything();
    let Some(reducer) = world.pause_at(is_reducer).await else { return };

    cluster.sim.resume(writer);
    let _ = timeout(SECOND, world.kill_at(|id, step| id == writer && step == Step::Writing)).await;
    cluster.sim.resume(reducer);
    world.finish().await;
}

pub(crate) async fn twins(cluster: Cluster) {
    let world = start(&cluster, 1, 1, SHORT_TASK);
    race_twins(&world, Task::Map(0)).await;
    // This one resumes when the job is over, and its input files may have been removed.
    world.pause_at(|_, step| step == Step::Reading && world.has_mapped_everything()).await;
    race_twins(&world, Task::Reduce(0)).await;
    world.finish().await;
}

/// Lets one worker begin to write a task's first file while another does, and crashes it.
async fn race_twins(world: &World, task: Task) {
    let Some(twin) = world.pause_at(|_, step| step == Step::Computed(task)).await else { return };
    world.next(|id, step| step == Step::Writing && world.task_of(id) == Some(task)).await;
    sleep(WRITE_TIME / 2).await;
    world.cluster.sim.resume(twin);
    let _ = timeout(SECOND, world.kill_at(|id, step| id == twin && step == Step::Writing)).await;
}

pub(crate) async fn coordinator_crash(cluster: Cluster) {
    let world = start(&cluster, 8, 8, SECOND);
    let remark = "although that task was finished before the coordinator crashed";

    world.next(is_map).await;
    let finished = crash_coordinator(&world).await;
    while world.next(is_call).await.is_some() {
        forbid_repetition(&world, DURABILITY, remark, |call| finished.contains(&call.task));
        if world.state.borrow().calls.last().is_some_and(|call| call.key().is_some()) {
            break;
        }
    }

    let finished = crash_coordinator(&world).await;
    while world.next(is_call).await.is_some() {
        forbid_repetition(&world, DURABILITY, remark, |call| finished.contains(&call.task));
    }
}

/// Crashes the coordinator after a few tasks, and restarts it. Returns the tasks that workers have
/// had a second to report.
async fn crash_coordinator(world: &World) -> Vec<Task> {
    sleep(5 * SECOND / 2).await;
    let finished = world.finished_tasks();
    // A map task still has to write its files.
    sleep(SECOND + 25 * WRITE_TIME).await;
    world.cluster.sim.crash(COORDINATOR.into());
    sleep(2 * SECOND).await;
    world.cluster.restart(COORDINATOR);
    finished
}

pub(crate) async fn everything_crashes(cluster: Cluster) {
    let world = start(&cluster, 5, 4, SHORT_TASK);
    let steps: [fn(Server, Step) -> bool; 5] = [
        is_map,
        |_, step| step == Step::Writing,
        is_reduce,
        |_, step| step == Step::Writing,
        |_, step| step == Step::Published,
    ];
    for is_wanted in steps {
        world.next(is_wanted).await;
        for server in cluster.servers() {
            cluster.sim.crash(server.into());
        }
        // The workers come back first, and find no coordinator.
        for server in cluster.servers().into_iter().rev() {
            sleep(SECOND / 2).await;
            cluster.restart(server);
        }
    }
    world.finish().await;
}

pub(crate) async fn adversary(cluster: Cluster) {
    let world = start(&cluster, 8, 6, SECOND);
    for _ in 0..4 {
        cluster.attack().await;
    }
    world.finish().await;
}
