//! Injects faults, tells the judge what they excuse, and counts the calls.

use crate::calls::FAULT;
use crate::explain::{commonest_call, seconds};
use crate::judge::FEW_CALLS;
use crate::world::{BRIEF, Level, RECOVERY, World};
use locks::LOCK_SERVER;
use protocol::{NodeId, Server};
use protocol_sim::{Cluster, Handling, Latch, Link, Message};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tracing::info;

/// Longer than any lease that meets the time limits, and than a call's default deadline.
pub(crate) const LONG: Duration = Duration::from_secs(7);
const MAX_CALLS: usize = 50;
const CALL_WINDOW: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    LostRequests,
    LostReplies,
    DelayedMessages,
    CutOff,
    WorkerPaused,
    WorkerDown,
    ServerPaused,
    ServerDown,
}

impl Fault {
    pub(crate) const ALL: [Fault; 8] = [
        Fault::LostRequests,
        Fault::LostReplies,
        Fault::DelayedMessages,
        Fault::CutOff,
        Fault::WorkerPaused,
        Fault::WorkerDown,
        Fault::ServerPaused,
        Fault::ServerDown,
    ];

    pub(crate) fn lasting(self, length: Duration, worker: Server) -> Outage {
        Outage { fault: self, length, worker }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Outage {
    fault: Fault,
    length: Duration,
    /// The worker that it hits, unless it hits the lock server.
    worker: Server,
}

impl fmt::Display for Outage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let worker = self.worker;
        match self.fault {
            Fault::WorkerDown if self.length.is_zero() => {
                return write!(formatter, "{worker} restarts");
            }
            Fault::ServerDown if self.length.is_zero() => {
                return write!(formatter, "{LOCK_SERVER} restarts");
            }
            Fault::LostRequests => write!(formatter, "requests from and to {worker} are lost"),
            Fault::LostReplies => write!(formatter, "replies from and to {worker} are lost"),
            Fault::DelayedMessages => write!(formatter, "{worker}'s messages are held back"),
            Fault::CutOff => write!(formatter, "{worker} is cut off"),
            Fault::WorkerPaused => write!(formatter, "{worker} is paused"),
            Fault::WorkerDown => write!(formatter, "{worker} crashes and is down"),
            Fault::ServerPaused => write!(formatter, "{LOCK_SERVER} is paused"),
            Fault::ServerDown => write!(formatter, "{LOCK_SERVER} crashes and is down"),
        }?;
        write!(formatter, " for {}", seconds(self.length))
    }
}

/// Decides what happens to a message of a worker. It is called until it is dropped.
type Filter = dyn Fn(Server, &Message) -> Option<Handling>;

/// A world, and the faults of its network.
#[derive(Clone)]
pub(crate) struct Lab {
    world: Rc<World>,
    /// A held message refers to the network, so the network must not own the filters.
    filters: Rc<RefCell<Vec<std::rc::Weak<Filter>>>>,
}

impl Deref for Lab {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}

impl Lab {
    pub(crate) async fn start(cluster: &Cluster, level: Level) -> Lab {
        // Calls fail quickly, which exposes a retry without a pause.
        cluster.sim.links(&Link { failure_ns: 1_000_000..=2_000_000, ..Link::reliable() });
        let lab = Lab { world: World::start(cluster, level).await, filters: Rc::default() };

        let world = Rc::downgrade(&lab.world);
        let filters = lab.filters.clone();
        let mut rates = CallRates::default();
        cluster.sim.intercept(move |message| {
            let worker = worker_of(message)?;
            let world = world.upgrade()?;
            world.check_route(message);
            rates.count(&world, worker, message);
            filters.borrow_mut().retain(|filter| filter.strong_count() > 0);
            filters.borrow().iter().find_map(|filter| filter.upgrade()?(worker, message))
        });
        lab
    }

    /// Applies a filter to all messages, until the result is dropped.
    pub(crate) fn filter(
        &self,
        filter: impl Fn(Server, &Message) -> Option<Handling> + 'static,
    ) -> Rc<Filter> {
        let filter: Rc<Filter> = Rc::new(filter);
        self.filters.borrow_mut().push(Rc::downgrade(&filter));
        filter
    }

    /// Waits for a worker's `number`th message from now on, counted from 1, and handles it. Returns
    /// whether there was one soon enough.
    pub(crate) async fn catch(&self, victim: Server, number: u32, how: Option<Handling>) -> bool {
        let (sender, receiver) = oneshot::channel();
        let pending = Cell::new(Some((sender, how)));
        let count = Cell::new(0);
        let _filter = self.filter(move |worker, _| {
            count.set(count.get() + u32::from(worker == victim));
            let (sender, how) = if count.get() == number { pending.take()? } else { return None };
            let _ = sender.send(());
            how
        });
        timeout(RECOVERY, receiver).await.is_ok()
    }

    /// Begins a fault, and returns when it has ended.
    pub(crate) async fn inject(&self, outage: Outage) {
        let Outage { fault, length, worker } = outage;
        info!("{FAULT} {outage}");
        let endangered = match fault {
            // A worker that restarts holds no lock.
            _ if length <= BRIEF || fault == Fault::WorkerDown => Vec::new(),
            Fault::ServerPaused | Fault::ServerDown => self.workers(),
            _ => vec![worker],
        };
        if length > BRIEF || matches!(fault, Fault::WorkerDown | Fault::ServerDown) {
            self.allow_recovery(1);
        }

        // The others must go on without a silent worker. With any other fault, the server may
        // rightly believe that the worker still needs its lock.
        let silences = matches!(fault, Fault::CutOff | Fault::WorkerPaused | Fault::WorkerDown);
        if silences && length > BRIEF {
            self.restart_time_limits();
            self.endanger(&endangered, self.apply(outage)).await;
        } else {
            self.disturb(self.endanger(&endangered, self.apply(outage))).await;
        }
    }

    async fn apply(&self, Outage { fault, length, worker }: Outage) {
        match fault {
            Fault::LostRequests | Fault::LostReplies => {
                self.lose_messages(worker, fault == Fault::LostReplies, length).await;
            }
            Fault::DelayedMessages => self.hold_messages(worker, length).await,
            Fault::CutOff => self.cut_off(worker, length).await,
            Fault::WorkerPaused => self.pause(worker, length).await,
            Fault::ServerPaused => self.pause(LOCK_SERVER, length).await,
            Fault::WorkerDown => self.take_down(worker, length).await,
            Fault::ServerDown => self.take_down(LOCK_SERVER, length).await,
        }
    }

    /// Loses either the requests or the replies from and to a worker.
    async fn lose_messages(&self, victim: Server, is_reply: bool, length: Duration) {
        let _filter = self.filter(move |worker, message| {
            (worker == victim && message.kind.is_reply == is_reply).then_some(Handling::Lose)
        });
        sleep(length).await;
    }

    async fn hold_messages(&self, victim: Server, length: Duration) {
        let latch = Latch::default();
        let held = latch.clone();
        let _filter =
            self.filter(move |worker, _| (worker == victim).then(|| Handling::Hold(held.clone())));
        sleep(length).await;
        latch.release();
    }

    async fn cut_off(&self, worker: Server, length: Duration) {
        self.cluster.sim.isolate(worker, &self.cluster.servers());
        sleep(length).await;
        self.cluster.sim.heal_all(&self.cluster.servers());
    }

    async fn pause(&self, server: Server, length: Duration) {
        self.cluster.sim.pause(server);
        sleep(length).await;
        self.cluster.sim.resume(server);
    }

    async fn take_down(&self, server: Server, length: Duration) {
        self.cluster.sim.crash_keeping(server.into(), 0);
        sleep(length).await;
        self.cluster.restart(server);
    }

    /// Crashes a worker for good.
    pub(crate) fn kill(&self, worker: Server) {
        self.allow_recovery(1);
        self.restart_time_limits();
        self.cluster.kill(worker);
    }

    /// Delays a worker's `number`th message from now on for a long time. That must not cost it a lock
    /// that it holds already.
    pub(crate) async fn delay_one(&self, worker: Server, number: u32, is_holder: bool) {
        let latch = Latch::default();
        if self.catch(worker, number, Some(Handling::Hold(latch.clone()))).await {
            info!(
                "{FAULT} the last message from or to {worker} is held back for {}",
                seconds(LONG)
            );
            self.allow_recovery(1);
            let endangered = if is_holder { Vec::new() } else { vec![worker] };
            self.disturb(self.endanger(&endangered, sleep(LONG))).await;
            latch.release();
        }
    }
}

impl World {
    /// Raises the time limit to that for this many serious faults.
    pub(crate) fn allow_recovery(&self, faults: u32) {
        self.time_limit.set(self.time_limit.get().max(faults * RECOVERY));
    }

    /// Suspends the time limits during a fault.
    pub(crate) async fn disturb(&self, fault: impl Future<Output = ()>) {
        self.state.borrow_mut().disturbances += 1;
        fault.await;
        self.state.borrow_mut().disturbances -= 1;
        self.restart_time_limits();
    }

    fn restart_time_limits(&self) {
        self.state.borrow_mut().calm_since = self.now();
    }

    /// Lets these workers lose their locks during a fault, and use outdated ones soon after it.
    pub(crate) async fn endanger(&self, workers: &[Server], fault: impl Future<Output = ()>) {
        for worker in workers {
            self.update(*worker, |worker| worker.excused_until = Duration::MAX);
        }
        fault.await;
        for worker in workers {
            self.update(*worker, |worker| worker.excused_until = self.now() + RECOVERY);
        }
    }
}

/// Returns the end of a message that is not the lock server, or else its caller.
fn worker_of(message: &Message) -> Option<Server> {
    let Message { from, to, kind, .. } = *message;
    let ends = if kind.is_reply { [to, from] } else { [from, to] };
    ends.into_iter().filter_map(NodeId::server).find(|server| *server != LOCK_SERVER)
}

/// The times of each worker's recent calls. Cancellations are counted separately.
#[derive(Default)]
struct CallRates {
    recent: BTreeMap<(Server, bool), VecDeque<Duration>>,
}

impl CallRates {
    fn count(&mut self, world: &World, worker: Server, message: &Message) {
        if message.kind.is_reply {
            return;
        }
        let now = world.now();
        let is_cancellation = message.kind.service == labrpc::CANCELLATION_SERVICE;
        let times = self.recent.entry((worker, is_cancellation)).or_default();
        times.retain(|time| now - *time < CALL_WINDOW);
        times.push_back(now);

        if times.len() > MAX_CALLS {
            let span = seconds(now - times[0]);
            let fact =
                format!("{worker} and {LOCK_SERVER} exchanged {} calls in {span}", times.len());
            world.fail(FEW_CALLS, commonest_call(world, worker, times[0]).completing(fact));
        }
    }
}
