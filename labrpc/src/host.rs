//! The host: everything that a node can request from its environment.

use crate::{Disk, LocalBoxFuture, Recorder};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

/// The environment of one incarnation of a node. After a crash, its methods have no effect: nothing
/// runs, nothing is sent, and nothing is recorded.
pub trait Host {
    /// Returns the time since the start of the run.
    fn now(&self) -> Duration;

    /// Completes when [`now`](Host::now) has reached `at`.
    fn sleep_until(&self, at: Duration) -> LocalBoxFuture<'static, ()>;

    /// Runs `task` concurrently on the same thread, until it completes or the incarnation ends.
    fn spawn(&self, task: LocalBoxFuture<'static, ()>);

    /// Returns a random integer from the inclusive range. In a simulation, it depends only on the
    /// seed.
    fn draw(&self, range: RangeInclusive<u64>) -> u64;

    /// Returns this incarnation's recorder.
    fn recorder(&self) -> &Recorder;

    /// Returns the node's disk, which persists across incarnations.
    fn disk(&self) -> Rc<dyn Disk>;
}
