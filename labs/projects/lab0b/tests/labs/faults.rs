//! The faults that the tables combine, and the steps of a task at which they begin.

use crate::job::{TestJob, WORDS};
use crate::stories::{NS_PER_MS, SECOND, SHORT_TASK, limit_calls};
use crate::world::{Step, Task, World};
use lab0b::COORDINATOR;
use lab0b::job::Shape;
use protocol::Server;
use protocol_sim::{Cluster, Handling, Latch, Link, Message};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Longer than a coordinator may wait for a task.
const LONG_FAULT: Duration = Duration::from_secs(16);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    WorkerGone,
    WorkerDown,
    WorkerStalled,
    CoordinatorDown,
    CoordinatorStalled,
    LostRequests,
    LostReplies,
    LateMessages,
    RepeatedCalls,
}

impl Fault {
    pub(crate) const ALL: [Fault; 9] = [
        Fault::WorkerGone,
        Fault::WorkerDown,
        Fault::WorkerStalled,
        Fault::CoordinatorDown,
        Fault::CoordinatorStalled,
        Fault::LostRequests,
        Fault::LostReplies,
        Fault::LateMessages,
        Fault::RepeatedCalls,
    ];

    pub(crate) fn crashes_worker(self) -> bool {
        matches!(self, Fault::WorkerGone | Fault::WorkerDown)
    }

    pub(crate) fn lasting(self, length: Duration) -> Outage {
        Outage { fault: self, length }
    }

    /// Gives the fault the length that it has where a table does not vary it.
    pub(crate) fn usual(self) -> Outage {
        self.lasting(match self {
            Fault::WorkerGone => Duration::ZERO,
            // The server is back while other tasks are still running.
            Fault::WorkerDown | Fault::CoordinatorDown => SHORT_TASK / 3,
            // These end during the worker's next task.
            Fault::LostReplies | Fault::RepeatedCalls => SECOND / 2,
            // Calls reach their default deadline.
            Fault::CoordinatorStalled => 6 * SECOND,
            Fault::WorkerStalled | Fault::LostRequests | Fault::LateMessages => LONG_FAULT,
        })
    }
}

/// A fault and its length.
#[derive(Clone, Copy)]
pub(crate) struct Outage {
    pub(crate) fault: Fault,
    length: Duration,
}

impl fmt::Display for Outage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self.fault {
            Fault::WorkerGone => return formatter.write_str("the worker crashes for good"),
            Fault::WorkerDown => "the worker crashes and is down for",
            Fault::WorkerStalled => "the worker stalls for",
            Fault::CoordinatorDown => "the coordinator crashes and is down for",
            Fault::CoordinatorStalled => "the coordinator stalls for",
            Fault::LostRequests => "requests from and to the worker are lost for",
            Fault::LostReplies => "replies from and to the worker are lost for",
            Fault::LateMessages => "the worker's messages are delayed by up to",
            Fault::RepeatedCalls => "calls from and to the worker arrive again within",
        };
        write!(formatter, "{text} {} s", self.length.as_secs_f64())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Map,
    Reduce,
}

impl Phase {
    fn of(task: Task) -> Phase {
        match task {
            Task::Map(_) => Phase::Map,
            Task::Reduce(_) => Phase::Reduce,
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if *self == Phase::Map { "map" } else { "reduce" })
    }
}

/// A step of any task of a phase.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Moment {
    Reading,
    Calling(Phase),
    Computed(Phase),
    Writing(Phase),
    /// Only some of a map task's files exist.
    WritingSecondFile,
    /// The worker has sent a message after its task's calls. In most designs, that is the report.
    Reporting(Phase),
    Published,
}

impl Moment {
    fn matches(self, world: &World, worker: Server, step: Step) -> bool {
        let is_in = |phase| world.task_of(worker).map(Phase::of) == Some(phase);
        match (self, step) {
            (Moment::Reading, Step::Reading) => world.has_mapped_everything(),
            (Moment::Calling(phase), Step::Calling(_))
            | (Moment::Computed(phase), Step::Computed(_))
            | (Moment::Writing(phase), Step::Writing)
            | (Moment::Reporting(phase), Step::Reporting) => is_in(phase),
            (Moment::WritingSecondFile, Step::Writing) => world.files_written(worker) > 1,
            (Moment::Published, Step::Published) => true,
            _ => false,
        }
    }
}

/// Completes the sentence "A worker …".
impl fmt::Display for Moment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Moment::Reading => write!(formatter, "reads a file for a reduce task"),
            Moment::Calling(phase) => write!(formatter, "calls `{phase}`"),
            Moment::Computed(phase) => write!(formatter, "has computed a {phase} task"),
            Moment::Writing(phase) => write!(formatter, "writes a file of a {phase} task"),
            Moment::WritingSecondFile => write!(formatter, "writes the second file of a task"),
            Moment::Reporting(phase) => write!(formatter, "sends a message after a {phase} task"),
            Moment::Published => write!(formatter, "has published an output file"),
        }
    }
}

/// The faults that are in effect on each worker's messages, with the messages that they hold back.
type MessageFaults = BTreeMap<(Server, Fault), Vec<Latch>>;

/// Injects faults into the job of one row.
pub(crate) struct Injector {
    pub(crate) world: Rc<World>,
    message_faults: Rc<RefCell<MessageFaults>>,
}

impl Injector {
    /// Starts a job with short tasks and few keys, and limits its calls until the run ends.
    pub(crate) fn start(cluster: &Cluster, shape: Shape) -> Injector {
        Injector::with_keys(cluster, shape, &WORDS[..WORDS.len().min(2 * shape.partitions)])
    }

    pub(crate) fn with_keys(cluster: &Cluster, shape: Shape, keys: &[&str]) -> Injector {
        let job = TestJob::new(&cluster.sim, shape, keys, false);
        let world = World::start(cluster, job, SHORT_TASK);
        world.watches_output.set(true);
        world.announce_reports();

        // Calls fail quickly, which exposes a retry without a pause.
        cluster.sim.links(&Link { failure_ns: NS_PER_MS..=2 * NS_PER_MS, ..Link::reliable() });
        let watched = world.clone();
        tokio::spawn(async move {
            loop {
                limit_calls(&watched, "of this run").await;
            }
        });

        // A held message refers to the network, so the network must not own it.
        let message_faults = Rc::<RefCell<MessageFaults>>::default();
        let faults = Rc::downgrade(&message_faults);
        cluster.sim.intercept(move |message| handle(&mut faults.upgrade()?.borrow_mut(), message));
        Injector { world, message_faults }
    }

    /// Waits until a worker reaches this moment. Returns `None` if the job ends first.
    pub(crate) async fn reach(&self, moment: Moment) -> Option<Server> {
        let next = || self.world.next(|worker, step| moment.matches(&self.world, worker, step));
        // A fault may still be in effect, and the job's time limit counts only from its end.
        match timeout(LONG_FAULT, next()).await {
            Ok(worker) => worker,
            Err(_) => next().await,
        }
    }

    /// Begins a fault, and returns when it has ended.
    pub(crate) async fn inject(&self, Outage { fault, length }: Outage, worker: Server) {
        self.begin(fault, worker);
        sleep(length).await;
        self.end(fault, worker);
    }

    pub(crate) fn begin(&self, fault: Fault, worker: Server) {
        let cluster = &self.world.cluster;
        if fault.crashes_worker() {
            self.world.note_fault(worker, "crashed in");
        }
        match fault {
            Fault::WorkerGone => cluster.kill(worker),
            Fault::WorkerDown => cluster.sim.crash(worker.into()),
            Fault::WorkerStalled => cluster.sim.pause(worker),
            Fault::CoordinatorDown => cluster.sim.crash(COORDINATOR.into()),
            Fault::CoordinatorStalled => cluster.sim.pause(COORDINATOR),
            _ => {
                self.message_faults.borrow_mut().entry((worker, fault)).or_default();
            }
        }
    }

    pub(crate) fn end(&self, fault: Fault, worker: Server) {
        let cluster = &self.world.cluster;
        match fault {
            Fault::WorkerGone => {}
            Fault::WorkerDown => cluster.restart(worker),
            Fault::WorkerStalled => cluster.sim.resume(worker),
            Fault::CoordinatorDown => cluster.restart(COORDINATOR),
            Fault::CoordinatorStalled => cluster.sim.resume(COORDINATOR),
            _ => {
                let held = self.message_faults.borrow_mut().remove(&(worker, fault));
                for latch in held.unwrap_or_default() {
                    latch.release();
                }
            }
        }
    }

    /// Waits for the job, and for workers that are still in a task. Then it stops all servers,
    /// because idle calls would take most of a table's time.
    pub(crate) async fn finish(&self) {
        self.world.finish().await;
        sleep(2 * SECOND).await;
        for server in self.world.cluster.servers() {
            self.world.cluster.kill(server);
        }
    }
}

/// Applies the first fault that concerns a message.
fn handle(faults: &mut MessageFaults, message: &Message) -> Option<Handling> {
    let is_reply = message.kind.is_reply;
    for (&(worker, fault), held) in faults {
        if message.from != worker.into() && message.to != worker.into() {
            continue;
        }
        let latch = Latch::default();
        let handling = match fault {
            Fault::LostRequests if !is_reply => return Some(Handling::Lose),
            Fault::LostReplies if is_reply => return Some(Handling::Lose),
            Fault::LateMessages => Handling::Hold(latch.clone()),
            Fault::RepeatedCalls if !is_reply => Handling::Repeat(latch.clone()),
            _ => continue,
        };
        held.push(latch);
        return Some(handling);
    }
    None
}
