//! The jobs and the counters. They run outside students' processes, record each access on the
//! calling worker, and let `judge` check it.

use crate::calls::{CallLog, FAULT, Mark};
use locks::LOCK_SERVER;
use locks::counter::{Request, Response, Stored};
use protocol::{NodeId, Server};
use protocol_sim::{Cluster, RecordedEvent};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;
use tracing::info;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
/// How long a counter may stay unused while a worker waits for it.
pub(crate) const HANDOVER: Duration = SECOND;
/// The same after a crash, or after a fault that is longer than [`BRIEF`].
pub(crate) const RECOVERY: Duration = Duration::from_secs(5);
/// A holder keeps its lock through an outage of this length.
pub(crate) const BRIEF: Duration = SECOND;
/// The interval at which the time limits are checked.
pub(crate) const TICK: Duration = Duration::from_millis(100);
const READ_TIME: Duration = Duration::from_millis(5);

/// The events that this file records on workers.
pub(crate) const KIT_EVENTS: [&str; 5] = [JOB, READ, WRITING, WRITTEN, REJECTED];
const JOB: &str = "Job begins";
const READ: &str = "Counter read";
const WRITING: &str = "Counter write begins";
const WRITTEN: &str = "Counter written";
const REJECTED: &str = "Counter rejects the token";

#[derive(Clone, Copy)]
pub(crate) struct Job {
    pub(crate) counter: &'static str,
    write_time: Duration,
}

/// How far a worker has got with its first job.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    /// It has not taken the job yet.
    #[default]
    Idle,
    Waiting,
    /// The counter has accepted its read.
    HasRead,
    Writing,
}

#[derive(Default)]
pub(crate) struct Worker {
    pub(crate) jobs: VecDeque<Job>,
    pub(crate) stage: Stage,
    /// Whether another worker has read the counter since this one did.
    pub(crate) is_superseded: bool,
    /// Since when it has been waiting for a lock, without a fault of its own.
    pub(crate) waits_since: Duration,
    /// Until then, a fault may have cost it its lock.
    pub(crate) excused_until: Duration,
}

impl Worker {
    pub(crate) fn counter(&self) -> Option<&'static str> {
        self.jobs.front().map(|job| job.counter)
    }

    pub(crate) fn holds(&self, counter: &str) -> bool {
        self.counter() == Some(counter) && matches!(self.stage, Stage::HasRead | Stage::Writing)
    }
}

/// A read, or the end of a write.
#[derive(Clone, Copy)]
pub(crate) struct Access {
    pub(crate) worker: Server,
    pub(crate) counter: &'static str,
    pub(crate) token: u64,
    /// `None` for a read.
    pub(crate) written: Option<u64>,
    pub(crate) is_accepted: bool,
    pub(crate) mark: Mark,
}

/// A crash, a pause, a cut, or a jump of a clock.
pub(crate) struct Incident {
    pub(crate) server: Server,
    pub(crate) kind: IncidentKind,
    /// The counter that the server was working on, and its stage.
    pub(crate) counter: Option<&'static str>,
    pub(crate) stage: Stage,
    pub(crate) mark: Mark,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IncidentKind {
    Crash,
    Pause,
    Cut,
    ClockJump,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) workers: BTreeMap<Server, Worker>,
    pub(crate) counters: BTreeMap<&'static str, Stored>,
    pub(crate) accesses: Vec<Access>,
    pub(crate) incidents: Vec<Incident>,
    /// The last time at which each counter was in use.
    pub(crate) used_at: BTreeMap<&'static str, Duration>,
    /// The number of current faults that may hold up every worker.
    pub(crate) disturbances: usize,
    pub(crate) calm_since: Duration,
    paused: BTreeSet<Server>,
    cut_off: BTreeSet<Server>,
    steps: Vec<(Server, Step)>,
}

/// A moment at which a story can inject a fault.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    TookJob,
    Read,
    /// Its write has ended, whether or not the counter has accepted it.
    Wrote,
}

/// The last step of the handout whose requirements a test checks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Locks,
    Leases,
    Fencing,
}

pub(crate) struct World {
    pub(crate) cluster: Cluster,
    pub(crate) level: Level,
    /// How long a counter may stay unused at this point of the story.
    pub(crate) time_limit: Cell<Duration>,
    pub(crate) state: RefCell<State>,
    pub(crate) calls: RefCell<CallLog>,
    changed: Notify,
}

impl World {
    /// Provides the counters, and waits until a lock server that has just started must be ready.
    pub(crate) async fn start(cluster: &Cluster, level: Level) -> Rc<World> {
        let mut state = State::default();
        for worker in cluster.servers().into_iter().filter(|server| *server != LOCK_SERVER) {
            state.workers.insert(worker, Worker::default());
        }
        let world = Rc::new(World {
            cluster: cluster.clone(),
            level,
            time_limit: Cell::new(HANDOVER),
            state: RefCell::new(state),
            calls: RefCell::default(),
            changed: Notify::new(),
        });

        let device = world.clone();
        cluster.provide_device(move |node, request| device.clone().perform(node, request));
        let observer = Rc::downgrade(&world);
        cluster.sim.watch(move |record| {
            if let Some(world) = observer.upgrade() {
                world.calls.borrow_mut().observe(record);
                if record.at.node == NodeId::Net {
                    world.observe_fault(&record.event, Mark::of(record));
                }
            }
            false
        });
        let judge = world.clone();
        tokio::spawn(async move {
            loop {
                sleep(TICK).await;
                judge.check_time_limits();
            }
        });

        sleep(RECOVERY).await;
        world
    }

    pub(crate) fn now(&self) -> Duration {
        self.cluster.sim.now()
    }

    /// Returns the event that the running server has just recorded.
    pub(crate) fn last_mark(&self) -> Mark {
        Mark { time: self.now(), stamp: self.cluster.sim.current_recorder().position() }
    }

    pub(crate) fn workers(&self) -> Vec<Server> {
        self.state.borrow().workers.keys().copied().collect()
    }

    /// Returns whether a worker is down, paused or cut off.
    pub(crate) fn is_silent(&self, state: &State, worker: Server) -> bool {
        !self.cluster.sim.is_up(worker.into())
            || state.paused.contains(&worker)
            || state.cut_off.contains(&worker)
    }

    pub(crate) fn update(&self, worker: Server, change: impl FnOnce(&mut Worker)) {
        change(self.state.borrow_mut().workers.entry(worker).or_default());
    }

    /// Gives a worker another job, whose write takes this long.
    pub(crate) fn give(&self, worker: Server, counter: &'static str, write_time: Duration) {
        self.update(worker, |worker| {
            if worker.jobs.is_empty() {
                worker.waits_since = self.now();
            }
            worker.jobs.push_back(Job { counter, write_time });
        });
        self.changed.notify_waiters();
    }

    /// Gives a worker a job, and waits until it holds the lock.
    pub(crate) async fn hold(&self, worker: Server, counter: &'static str, write_time: Duration) {
        self.give(worker, counter, write_time);
        self.reach(worker, Step::Read).await;
    }

    /// Waits until a worker next takes this step.
    pub(crate) async fn reach(&self, worker: Server, step: Step) {
        let start = self.state.borrow().steps.len();
        self.wait_until(|state| state.steps[start..].contains(&(worker, step))).await;
    }

    /// Waits until the running workers have done all their jobs.
    pub(crate) async fn finish(&self) {
        let is_done = |(server, worker): (&Server, &Worker)| {
            worker.jobs.is_empty() || !self.cluster.sim.is_up((*server).into())
        };
        self.wait_until(|state| state.workers.iter().all(is_done)).await;
    }

    /// Leaves each worker only its first job, and waits for those.
    pub(crate) async fn finish_early(&self) {
        for worker in self.workers() {
            self.update(worker, |worker| worker.jobs.truncate(1));
        }
        self.finish().await;
    }

    async fn wait_until(&self, condition: impl Fn(&State) -> bool) {
        while !condition(&self.state.borrow()) {
            self.changed.notified().await;
        }
    }

    fn announce(&self, worker: Server, step: Step) {
        self.state.borrow_mut().steps.push((worker, step));
        self.changed.notify_waiters();
    }

    /// Sets a server's wall clock this many hours ahead of the true time.
    pub(crate) fn set_clock(&self, server: Server, hours: i64) {
        self.cluster.sim.set_clock(server.into(), hours * 3_600);
        info!("{FAULT} the wall clock of {server} is {hours:+} h off");
        let (kind, mark) = (IncidentKind::ClockJump, self.last_mark());
        let incident = Incident { server, kind, counter: None, stage: Stage::Idle, mark };
        self.state.borrow_mut().incidents.push(incident);
    }

    /// Follows the faults that really happen, because shrinking leaves some out.
    fn observe_fault(&self, event: &RecordedEvent, mark: Mark) {
        let (server, kind) = match *event {
            RecordedEvent::Crash { server_id } => (server_id, Some(IncidentKind::Crash)),
            RecordedEvent::Pause { server_id } => (server_id, Some(IncidentKind::Pause)),
            RecordedEvent::Cut { from, to: LOCK_SERVER } => (from, Some(IncidentKind::Cut)),
            RecordedEvent::Resume { server_id } => (server_id, None),
            RecordedEvent::Heal { from, to: LOCK_SERVER } => (from, None),
            _ => return,
        };
        let state = &mut *self.state.borrow_mut();
        match event {
            RecordedEvent::Pause { .. } => state.paused.insert(server),
            RecordedEvent::Cut { .. } => state.cut_off.insert(server),
            RecordedEvent::Heal { .. } => state.cut_off.remove(&server),
            _ => state.paused.remove(&server),
        };

        let mut not_a_worker = Worker::default();
        let worker = state.workers.get_mut(&server).unwrap_or(&mut not_a_worker);
        if let Some(kind) = kind {
            let (counter, stage) = (worker.counter(), worker.stage);
            state.incidents.push(Incident { server, kind, counter, stage, mark });
        }
        worker.waits_since = mark.time;
        if let RecordedEvent::Crash { .. } = event {
            // It gets the same job again when it restarts.
            worker.stage = Stage::Idle;
            self.changed.notify_waiters();
        }
    }

    async fn perform(self: Rc<Self>, node: NodeId, request: Request) -> Response {
        let Some(worker) = self.check_request(node, &request) else {
            return std::future::pending().await;
        };
        self.wait_until(|state| !state.workers[&worker].jobs.is_empty()).await;
        let Job { counter, write_time } = self.state.borrow().workers[&worker].jobs[0];

        match request {
            Request::NextJob => {
                info!(counter, "{JOB}");
                self.update(worker, |worker| worker.stage = Stage::Waiting);
                self.announce(worker, Step::TookJob);
                Response::Job(counter.to_owned())
            }
            Request::Read { token, .. } => {
                sleep(READ_TIME).await;
                self.access(worker, counter, token, None)
            }
            Request::Write { token, value, .. } => {
                info!(counter, token, value, "{WRITING}");
                self.update(worker, |worker| worker.stage = Stage::Writing);
                sleep(write_time).await;
                self.access(worker, counter, token, Some(value))
            }
        }
    }

    /// Reads a counter, or completes a write.
    fn access(
        &self,
        worker: Server,
        counter: &'static str,
        token: u64,
        written: Option<u64>,
    ) -> Response {
        let mut stored = self.state.borrow().counters.get(counter).copied().unwrap_or_default();
        let is_accepted = stored.admit(token);
        match written {
            _ if !is_accepted => info!(counter, token, seen = stored.highest_token, "{REJECTED}"),
            Some(value) => info!(counter, token, value, "{WRITTEN}"),
            None => info!(counter, token, value = stored.value, "{READ}"),
        }
        let access =
            Access { worker, counter, token, written, is_accepted, mark: self.last_mark() };
        self.check_access(&access);

        if is_accepted {
            stored.value = written.unwrap_or(stored.value);
        }
        self.state.borrow_mut().apply(access, stored);
        if written.is_some() {
            self.announce(worker, Step::Wrote);
        } else if is_accepted {
            self.announce(worker, Step::Read);
        }
        if is_accepted { Response::Accepted(stored.value) } else { Response::Rejected }
    }
}

impl State {
    fn apply(&mut self, access: Access, stored: Stored) {
        let Access { counter, written, is_accepted, mark, .. } = access;
        self.counters.insert(counter, stored);
        self.accesses.push(access);
        if is_accepted && written.is_none() {
            for worker in self.workers.values_mut().filter(|worker| worker.holds(counter)) {
                worker.is_superseded = true;
            }
        }

        let worker = self.workers.entry(access.worker).or_default();
        worker.is_superseded = false;
        worker.stage = match written {
            _ if !is_accepted => Stage::Waiting,
            Some(_) => Stage::Idle,
            None => Stage::HasRead,
        };
        if written.is_some() {
            worker.waits_since = mark.time;
        }
        if written.is_some() && is_accepted {
            worker.jobs.pop_front();
            self.used_at.insert(counter, mark.time);
        }
    }

    /// Returns the accepted accesses to a counter, the latest first.
    pub(crate) fn history(&self, counter: &str) -> impl Iterator<Item = &Access> {
        let accesses = self.accesses.iter().rev();
        accesses.filter(move |access| access.counter == counter && access.is_accepted)
    }
}
