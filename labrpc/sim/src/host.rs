//! The simulated world as a node's code sees it: [`labrpc::Host`] and the `tokio` functions.

use crate::clock::{Action, Clock};
use crate::executor::Executor;
use crate::incarnation::Incarnation;
use crate::random::Stream;
use labrpc::{Disk, Host, LocalBoxFuture, Recorder};
use std::cell::{Cell, RefCell};
use std::ops::RangeInclusive;
use std::panic::Location;
use std::rc::Rc;
use std::sync::Weak;
use std::time::Duration;
use tokio::world::{Alarm, Refused};

/// One incarnation's clock and tasks.
#[derive(Clone)]
pub(crate) struct Runtime {
    pub(crate) clock: Rc<Clock>,
    pub(crate) executor: Rc<Executor>,
    pub(crate) incarnation: Incarnation,
}

impl Runtime {
    fn now(&self) -> Duration {
        Duration::from_nanos(self.clock.now())
    }

    fn sleep_until(&self, at: Duration) -> LocalBoxFuture<'static, ()> {
        Box::pin(self.clock.sleep_until(u64::try_from(at.as_nanos()).unwrap_or(u64::MAX)))
    }

    pub(crate) fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        if self.incarnation.is_alive() {
            self.executor.spawn(self.incarnation.clone(), task);
        }
    }
}

pub(crate) struct SimHost {
    pub(crate) runtime: Runtime,
    pub(crate) recorder: Recorder,
    pub(crate) disk: Rc<dyn Disk>,
    pub(crate) rng: RefCell<Stream>,
    /// How many random numbers this host has drawn.
    pub(crate) draws: Cell<u32>,
    pub(crate) seed: u64,
    /// See [`crate::Options::equal_draws`].
    pub(crate) equal_draws: u32,
}

impl Host for SimHost {
    fn now(&self) -> Duration {
        self.runtime.now()
    }

    fn sleep_until(&self, at: Duration) -> LocalBoxFuture<'static, ()> {
        self.runtime.sleep_until(at)
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        self.runtime.spawn(task);
    }

    fn draw(&self, range: RangeInclusive<u64>) -> u64 {
        let draw_count = self.draws.get();
        self.draws.set(draw_count.saturating_add(1));
        if draw_count < self.equal_draws {
            return Stream::new(self.seed, &format!("equal draw {draw_count}")).draw(range);
        }
        self.rng.borrow_mut().draw(range)
    }

    fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    fn disk(&self) -> Rc<dyn Disk> {
        self.disk.clone()
    }
}

/// The unsupported tokio function that was called, and where.
pub(crate) type RefusedCall = Cell<Option<(Refused, &'static Location<'static>)>>;

/// Implements tokio's functions for a node's code.
pub(crate) struct TokioNode {
    pub(crate) runtime: Runtime,
    /// A separate stream, so that an additional `select!` does not change the node's other random
    /// numbers.
    select_rng: RefCell<Stream>,
    refused_call: Rc<RefusedCall>,
}

impl TokioNode {
    pub(crate) fn new(runtime: Runtime, seed: u64, refused_call: Rc<RefusedCall>) -> Self {
        let [_, key] = runtime.incarnation.stream_keys(seed);
        TokioNode { runtime, select_rng: RefCell::new(Stream::from_key(key)), refused_call }
    }
}

impl tokio::world::Node for TokioNode {
    fn now(&self) -> Duration {
        self.runtime.now()
    }

    fn sleep_until(&self, at: Duration) -> LocalBoxFuture<'static, ()> {
        self.runtime.sleep_until(at)
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        self.runtime.spawn(task);
    }

    fn set_alarm(&self, at: Duration, alarm: Weak<Alarm>) {
        let at = u64::try_from(at.as_nanos()).unwrap_or(u64::MAX);
        self.runtime.clock.schedule(at, Action::Ring(alarm));
    }

    fn choose(&self, count: u32) -> u32 {
        let last = u64::from(count.saturating_sub(1));
        u32::try_from(self.select_rng.borrow_mut().draw(0..=last)).unwrap_or(0)
    }

    fn refuse(&self, call: Refused, location: &'static Location<'static>) {
        let first = self.refused_call.take().unwrap_or((call, location));
        self.refused_call.set(Some(first));
    }
}
