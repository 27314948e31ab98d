//! The tests without seeds. Each row runs a small job with one combination of faults.
//!
//! Not every design takes every step. A row whose step never comes only checks the job's result.

use crate::faults::Phase::{Map, Reduce};
use crate::faults::{Fault, Injector, Moment, Outage, Phase};
use crate::stories::{self, DURABILITY, LONG_TASK, SECOND, SHORT_TASK};
use crate::world::{Step, Task, WRITE_TIME, World};
use lab0b::COORDINATOR;
use lab0b::job::Shape;
use protocol::Server;
use protocol_sim::Row;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

const FIRST_WORKER: Server = Server(2);
const REPETITIONS: u8 = 10;
const ONE_TASK_EACH: Shape = Shape { inputs: 1, partitions: 1 };
const TWO_TASKS_EACH: Shape = Shape { inputs: 2, partitions: 2 };

/// Creates a row whose job must finish after `faults` has returned. That returns `None` if the job
/// has ended before one of its steps.
fn row(
    description: String,
    workers: u8,
    shape: Shape,
    faults: impl AsyncFnOnce(&Injector) -> Option<()> + 'static,
) -> Row {
    let story = async move |cluster| {
        let injector = Injector::start(&cluster, shape);
        faults(&injector).await;
        injector.finish().await;
    };
    Row::new(description, story).servers(workers + 1)
}

/// Returns the other one of two workers.
fn other_worker(worker: Server) -> Server {
    if worker == FIRST_WORKER { Server(3) } else { FIRST_WORKER }
}

pub(crate) fn pairs() -> Vec<Row> {
    let moments = [
        Moment::Calling(Map),
        Moment::Writing(Map),
        Moment::WritingSecondFile,
        Moment::Reporting(Map),
        Moment::Reading,
        Moment::Calling(Reduce),
        Moment::Writing(Reduce),
        Moment::Published,
        Moment::Reporting(Reduce),
    ];
    let mut rows = Vec::new();
    for first in Fault::ALL.map(Fault::usual) {
        for second in Fault::ALL.map(Fault::usual) {
            if first.fault < second.fault {
                rows.extend(moments.map(|moment| both_at_once(moment, first, second)));
            }
            rows.extend([Map, Reduce].map(|phase| one_after_the_other(phase, first, second)));
        }
    }
    rows
}

fn both_at_once(moment: Moment, first: Outage, second: Outage) -> Row {
    // A crashed worker cannot suffer a second fault, so that one hits the other worker.
    let hits_other = first.fault.crashes_worker();
    let mut second_text = second.to_string();
    if hits_other {
        second_text = second_text.replace("the worker", "the other worker");
    }
    let description = format!("When a worker {moment}, {first}, and {second_text}.");
    row(description, 2, TWO_TASKS_EACH, async move |injector| {
        let worker = injector.reach(moment).await?;
        let target = if hits_other { other_worker(worker) } else { worker };
        tokio::join!(injector.inject(first, worker), injector.inject(second, target));
        check_retries_after(injector, [first, second]).await;
        Some(())
    })
}

/// The first fault hits a report, and the second the task that follows.
fn one_after_the_other(phase: Phase, first: Outage, second: Outage) -> Row {
    let computed = Moment::Computed(phase);
    let calling = Moment::Calling(phase);
    let description =
        format!("When a worker {computed}, {first}. The next time a worker {calling}, {second}.");
    let gone = [first, second].into_iter().filter(|outage| outage.fault == Fault::WorkerGone);
    let shape = match phase {
        Map => Shape { inputs: 3, partitions: 1 },
        Reduce => Shape { inputs: 1, partitions: 3 },
    };
    row(description, 1 + gone.count() as u8, shape, async move |injector| {
        let worker = injector.reach(computed).await?;
        let later = async {
            if let Some(worker) = injector.reach(calling).await {
                injector.inject(second, worker).await;
            }
        };
        tokio::join!(injector.inject(first, worker), later);
        check_retries_after(injector, [first, second]).await;
        Some(())
    })
}

/// A quick restart of the coordinator must not delay the retry of a crashed worker's task. Other
/// faults may, for example by losing the next assignment.
async fn check_retries_after(injector: &Injector, outages: [Outage; 2]) {
    if outages.iter().any(|outage| outage.fault == Fault::CoordinatorDown) {
        injector.world.finish().await;
        stories::check_retries(&injector.world);
    }
}

/// What happens while a worker is stalled.
#[derive(Clone, Copy)]
enum Meanwhile {
    Nothing,
    CoordinatorRestarts,
    OtherWorkerRestarts,
}

/// What happens once it has resumed.
#[derive(Clone, Copy)]
enum Afterwards {
    Nothing,
    CrashesInWrite,
    OtherWorkerCrashes,
}

pub(crate) fn overlaps() -> Vec<Row> {
    use Moment::{Calling, Computed, Reading, Reporting, Writing};
    let moments = [
        (Computed(Map), [Calling(Map), Writing(Map), Reporting(Map), Calling(Reduce)].as_slice()),
        (Writing(Map), &[Writing(Map), Reading]),
        (Calling(Reduce), &[Calling(Reduce)]),
        (Reading, &[Writing(Reduce), Reporting(Reduce)]),
        (Computed(Reduce), &[Reading, Calling(Reduce), Writing(Reduce), Reporting(Reduce)]),
        (Writing(Reduce), &[Reading, Writing(Reduce)]),
    ];
    let meanwhiles =
        [Meanwhile::Nothing, Meanwhile::CoordinatorRestarts, Meanwhile::OtherWorkerRestarts];
    let endings = [Afterwards::Nothing, Afterwards::CrashesInWrite, Afterwards::OtherWorkerCrashes];

    let mut rows = Vec::new();
    for meanwhile in meanwhiles {
        for (stall, resumptions) in moments {
            for &resume in resumptions {
                rows.extend(endings.map(|ending| overlap(stall, meanwhile, resume, ending)));
            }
        }
    }
    rows.extend([Map, Reduce].map(restart_during_write));
    rows
}

/// Both workers have an unfinished file, and no second attempt makes up for the loss of one.
fn restart_during_write(phase: Phase) -> Row {
    let moment = Moment::Writing(phase);
    let description = format!(
        "A worker stalls when it {moment}. The other one restarts in its own next write, and the \
         stalled worker resumes 1 s later."
    );
    row(description, 2, Shape { inputs: 3, partitions: 3 }, async move |injector| {
        let late = injector.reach(moment).await?;
        injector.world.note_fault(late, "stalled in");
        injector.begin(Fault::WorkerStalled, late);
        injector.inject(Fault::WorkerDown.usual(), injector.reach(moment).await?).await;
        sleep(SECOND).await;
        injector.end(Fault::WorkerStalled, late);
        Some(())
    })
}

fn overlap(stall: Moment, meanwhile: Meanwhile, resume: Moment, afterwards: Afterwards) -> Row {
    let meanwhile_text = match meanwhile {
        Meanwhile::Nothing => "",
        Meanwhile::CoordinatorRestarts => ", and the coordinator restarts",
        Meanwhile::OtherWorkerRestarts => ", and the other worker restarts",
    };
    let afterwards_text = match afterwards {
        Afterwards::Nothing => "",
        Afterwards::CrashesInWrite => ", and crashes in its next write",
        Afterwards::OtherWorkerCrashes => ", and that one crashes for good",
    };
    let description = format!(
        "A worker stalls when it {stall}{meanwhile_text}. The stalled worker resumes when the \
         other one {resume}{afterwards_text}."
    );
    row(description, 2, ONE_TASK_EACH, async move |injector| {
        let late = injector.reach(stall).await?;
        let other = other_worker(late);
        injector.world.note_fault(late, "stalled in");
        injector.begin(Fault::WorkerStalled, late);
        match meanwhile {
            Meanwhile::Nothing => {}
            Meanwhile::CoordinatorRestarts => restart_coordinator(injector).await,
            Meanwhile::OtherWorkerRestarts => {
                injector.inject(Fault::WorkerDown.usual(), other).await;
            }
        }

        injector.reach(resume).await;
        // A restart of the other worker may lose the next assignment.
        if !matches!(meanwhile, Meanwhile::OtherWorkerRestarts) {
            stories::check_retries(&injector.world);
        }
        if matches!(resume, Moment::Writing(_)) {
            sleep(WRITE_TIME / 2).await;
        }
        injector.end(Fault::WorkerStalled, late);
        match afterwards {
            Afterwards::Nothing => {}
            Afterwards::CrashesInWrite => {
                let is_write = |worker, step| worker == late && step == Step::Writing;
                timeout(SECOND, injector.world.kill_at(is_write)).await.ok()?;
            }
            Afterwards::OtherWorkerCrashes => injector.begin(Fault::WorkerGone, other),
        }
        Some(())
    })
}

async fn restart_coordinator(injector: &Injector) {
    injector.inject(Fault::CoordinatorDown.usual(), FIRST_WORKER).await;
}

pub(crate) fn outages() -> Vec<Row> {
    let mut outages = Vec::new();
    for length in [100, 1_000, 4_000, 15_000, 130_000].map(Duration::from_millis) {
        let stops_job = |fault: &Fault| !matches!(fault, Fault::WorkerGone | Fault::RepeatedCalls);
        outages.extend(Fault::ALL.into_iter().filter(stops_job).map(|fault| fault.lasting(length)));
    }
    // If a pause doubles without a limit, one of the long outages ends early in a long pause.
    outages.extend([200, 300].map(|seconds| Fault::CoordinatorDown.lasting(seconds * SECOND)));

    let mut rows = Vec::new();
    for outage in outages {
        rows.push(outage_at_start(outage));
        rows.extend([Map, Reduce].map(|phase| outage_before_report(phase, outage)));
        rows.push(outage_while_idle(outage));
    }
    rows.push(prompt_after_outage());
    rows.extend((1..=8).map(stall_at_disk_operation));
    rows.push(outage_with_similar_keys());
    rows
}

/// A handler that is waiting for the disk is dropped there, because its deadline passes.
fn stall_at_disk_operation(number: u64) -> Row {
    let outage = Fault::CoordinatorStalled.lasting(15 * SECOND);
    let description = format!("At write or sync number {number} of its disk, {outage}.");
    row(description, 1, ONE_TASK_EACH, async move |injector| {
        let sim = &injector.world.cluster.sim;
        let recorded = Rc::new(Notify::new());
        let notifier = recorded.clone();
        sim.watch(move |_| {
            notifier.notify_one();
            false
        });
        let operation = async {
            while sim.crash_points(COORDINATOR.into()) < number {
                recorded.notified().await;
            }
        };
        tokio::select! {
            () = operation => injector.inject(outage, FIRST_WORKER).await,
            () = injector.world.finish() => {}
        }
        Some(())
    })
}

/// An inexact comparison of keys only shows if they are in the same partition.
fn outage_with_similar_keys() -> Row {
    const KEYS: &[&str] = &["ant", "Ant", "ant ", " ant", "ant.", "ants", "änt", "1", "01"];
    let outage = Fault::WorkerDown.usual();
    let description = format!("One partition has keys that look alike. At the start, {outage}.");
    let story = async move |cluster| {
        let injector = Injector::with_keys(&cluster, Shape { inputs: 6, partitions: 1 }, KEYS);
        injector.inject(outage, FIRST_WORKER).await;
        injector.finish().await;
    };
    Row::new(description, story).servers(2)
}

fn outage_at_start(outage: Outage) -> Row {
    let description = format!("At the start of a job with one worker, {outage}.");
    row(description, 1, ONE_TASK_EACH, async move |injector| {
        injector.inject(outage, FIRST_WORKER).await;
        Some(())
    })
}

fn outage_before_report(phase: Phase, outage: Outage) -> Row {
    let moment = Moment::Computed(phase);
    let description = format!("When the only worker {moment}, {outage}.");
    row(description, 1, TWO_TASKS_EACH, async move |injector| {
        injector.inject(outage, injector.reach(moment).await?).await;
        Some(())
    })
}

fn outage_while_idle(outage: Outage) -> Row {
    let description = format!(
        "A worker crashes for good in the last task. While the remaining worker is idle, {outage}."
    );
    row(description, 2, Shape { inputs: 2, partitions: 1 }, async move |injector| {
        let worker = injector.reach(Moment::Calling(Reduce)).await?;
        injector.begin(Fault::WorkerGone, worker);
        sleep(SECOND).await;
        injector.inject(outage, other_worker(worker)).await;
        Some(())
    })
}

/// A worker may back off during an outage, but not once it has had a task again.
fn prompt_after_outage() -> Row {
    let outage = Fault::CoordinatorDown.lasting(30 * SECOND);
    let description = format!("At the start of a job with long tasks, {outage}.");
    row(description, 2, Shape { inputs: 3, partitions: 12 }, async move |injector| {
        let world = &injector.world;
        world.task_time.set(LONG_TASK);
        injector.inject(outage, FIRST_WORKER).await;
        world.finish().await;

        let calls = &world.state.borrow().calls;
        let second_worker = calls.iter().position(|call| call.worker != calls[0].worker)?;
        stories::check_promptness(world, second_worker + 1);
        Some(())
    })
}

pub(crate) fn repetitions() -> Vec<Row> {
    let mut rows = Vec::new();
    for outage in Fault::ALL.map(Fault::usual) {
        for phase in [Map, Reduce] {
            if outage.fault.crashes_worker() {
                rows.push(crashes_in_one_task(Moment::Calling(phase), outage));
            }
            if outage.fault == Fault::WorkerDown {
                rows.push(crashes_in_one_task(Moment::Writing(phase), outage));
            }
            if outage.fault != Fault::WorkerGone {
                rows.push(fault_in_many_tasks(phase, outage));
            }
        }
    }
    rows
}

fn crashes_in_one_task(moment: Moment, outage: Outage) -> Row {
    let description = format!("Ten times in one task, when a worker {moment}, {outage}.");
    let workers = if outage.fault == Fault::WorkerGone { REPETITIONS + 1 } else { 1 };
    row(description, workers, ONE_TASK_EACH, async move |injector| {
        for _ in 0..REPETITIONS {
            let worker = injector.reach(moment).await?;
            // An idle worker's call may expire just as it gets the task, which delays the retry.
            if workers == 1 {
                stories::check_retries(&injector.world);
            }
            injector.inject(outage, worker).await;
        }
        Some(())
    })
}

fn fault_in_many_tasks(phase: Phase, outage: Outage) -> Row {
    let moment = Moment::Computed(phase);
    let description = format!("Ten times, when the only worker {moment}, {outage}.");
    let shape = match phase {
        Map => Shape { inputs: 12, partitions: 1 },
        Reduce => Shape { inputs: 1, partitions: 17 },
    };
    row(description, 1, shape, async move |injector| {
        // No task fits into a short fault, so there are enough tasks for all ten.
        injector.world.task_time.set(SECOND);
        for _ in 0..REPETITIONS {
            injector.inject(outage, injector.reach(moment).await?).await;
        }
        Some(())
    })
}

pub(crate) fn recoveries() -> Vec<Row> {
    // Enough for a write and a sync when each task is assigned, and when it is finished.
    let mut rows = Vec::from_iter((1..=16).map(crash_at_disk_operation));
    for fault in Fault::ALL.into_iter().filter(|fault| *fault != Fault::WorkerGone) {
        rows.extend([Map, Reduce].map(|phase| crash_after_phase(phase, fault.usual())));
    }
    for (inputs, partitions) in [(12, 12), (3, 12), (12, 3)] {
        let shape = Shape { inputs, partitions };
        for first in [None, Some(Map), Some(Reduce)] {
            rows.extend([2, 7].map(|seconds| regular_crashes(shape, first, seconds * SECOND)));
        }
    }
    rows
}

fn crash_at_disk_operation(number: u64) -> Row {
    let description = format!(
        "The coordinator crashes at write or sync number {number} of its disk, and restarts."
    );
    row(description, 2, TWO_TASKS_EACH, async move |injector| {
        let cluster = &injector.world.cluster;
        cluster.sim.crash_at_point(COORDINATOR.into(), number);
        let crash = async {
            while cluster.sim.is_up(COORDINATOR.into()) {
                sleep(SHORT_TASK).await;
            }
        };
        tokio::select! {
            () = crash => cluster.restart(COORDINATOR),
            () = injector.world.finish() => {}
        }
        Some(())
    })
}

/// A task must also be durable if its report was late or repeated, or came from a second attempt.
fn crash_after_phase(phase: Phase, outage: Outage) -> Row {
    let moment = Moment::Computed(phase);
    let description = format!(
        "When the only worker {moment}, {outage}. Both servers restart 2 s after that phase."
    );
    row(description, 1, TWO_TASKS_EACH, async move |injector| {
        let world = &injector.world;
        world.task_time.set(LONG_TASK);
        injector.inject(outage, injector.reach(moment).await?).await;
        if phase == Map {
            injector.reach(Moment::Calling(Reduce)).await?;
        } else {
            world.finish().await;
        }

        let finished = world.finished_tasks();
        sleep(2 * SECOND).await;
        // If `coordinator` has returned, it has to do so again.
        world.state.borrow_mut().is_finished = false;
        tokio::join!(
            restart_coordinator(injector),
            injector.inject(Fault::WorkerDown.usual(), FIRST_WORKER),
            forbid_repetitions(world, &finished),
        );
        Some(())
    })
}

/// If a worker crashes in the phase `first`, tasks finish out of order, and in a second attempt.
fn regular_crashes(shape: Shape, first: Option<Phase>, uptime: Duration) -> Row {
    let start = first.map(|phase| format!("A worker restarts in `{phase}`. ")).unwrap_or_default();
    let seconds = uptime.as_secs();
    let description =
        format!("{start}The coordinator crashes {seconds} s after a task begins, up to ten times.");
    row(description, 2, shape, async move |injector| {
        let world = &injector.world;
        world.task_time.set(2 * SHORT_TASK);
        if let Some(phase) = first {
            let worker = injector.reach(Moment::Calling(phase)).await?;
            injector.inject(Fault::WorkerDown.usual(), worker).await;
        }

        let mut finished = Vec::new();
        for _ in 0..REPETITIONS {
            let started_at = world.now();
            let run = async {
                world.next(stories::is_call).await;
                // A map task has to write its files, and then the handout's 1 s begins.
                let grace = SECOND + 25 * WRITE_TIME;
                sleep(uptime - grace).await;
                let tasks = reported_tasks(world, started_at);
                sleep(grace).await;
                tasks
            };
            let tasks = tokio::select! {
                tasks = run => tasks,
                () = forbid_repetitions(world, &finished) => return None,
            };
            finished.extend(tasks);
            restart_coordinator(injector).await;
        }
        forbid_repetitions(world, &finished).await;
        Some(())
    })
}

/// Returns the finished tasks that a coordinator must accept. It may reject an attempt that began
/// before its own start.
fn reported_tasks(world: &World, started_at: Duration) -> Vec<Task> {
    let calls = &world.state.borrow().calls;
    let is_reducing = calls.iter().any(|call| call.key().is_some());
    let mut tasks = world.finished_tasks();
    tasks.retain(|task| {
        let first_call = calls.iter().find(|call| call.task == *task);
        (is_reducing && matches!(task, Task::Map(_)))
            || first_call.is_some_and(|call| call.began > started_at)
    });
    tasks
}

/// Fails if one of these tasks runs again before the job ends.
async fn forbid_repetitions(world: &World, finished: &[Task]) {
    let remark = "although that task was finished before the coordinator crashed";
    while world.next(stories::is_call).await.is_some() {
        stories::forbid_repetition(world, DURABILITY, remark, |call| finished.contains(&call.task));
    }
}
