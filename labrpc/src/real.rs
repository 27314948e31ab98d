//! The real environment: a [`Host`] that uses the system's clock, randomness and files.
//!
//! A process is one incarnation of one node. It calls [`run`], opens the disk with
//! [`FileDisk::open`], creates the host with [`RealHost::new`], and creates an [`End`](crate::End)
//! over [`tcp`](crate::tcp) for each peer.
//!
//! Invariants
//! - All tasks of a node share one thread.
//! - If a task of [`Host::spawn`] panics, the incarnation ends as in a crash: the host's other
//!   tasks are dropped, and nothing more is recorded. Then [`RealHost::ended`] completes, and the
//!   caller should terminate the process.
//! - Each record is written before the next one is created, provided that its
//!   [`JsonLines`](crate::JsonLines) uses an unbuffered file. If the process is killed, at most the
//!   last line is incomplete.
//!
//! The labs never use this module in a simulation. The production server does, so its host takes
//! time and tasks from `labrpc/tokio`.

mod disk;
mod journal;

pub use disk::{FileDisk, OpenError};

use crate::{Disk, Host, LocalBoxFuture, Recorder, Sink, emit, panic_message};
use futures::FutureExt;
use portable_tokio::sync::watch;
use portable_tokio::task::spawn_local;
use portable_tokio::time::{Instant, sleep_until};
use rand::rngs::SysRng;
use rand::{RngExt, SeedableRng, TryRng};
use rand_pcg::Pcg64Mcg;
use std::cell::RefCell;
use std::future::Future;
use std::io;
use std::ops::RangeInclusive;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::LocalSet;
use tracecheck_schema::{Node, Record};

/// Runs `main` and everything it spawns on this thread. When `main` completes, the other tasks are
/// dropped.
///
/// # Errors
/// Returns an error if the runtime cannot be created.
pub fn run<T>(main: impl Future<Output = T>) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(LocalSet::new().block_on(&runtime, main))
}

/// Options for a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostOptions {
    /// The time since the run started. The host's clock starts at this value, so that the traces of
    /// several processes show similar times. This is only for readability; the order of events is
    /// determined by the records' causes.
    pub elapsed: Duration,
    /// The seed for [`Host::draw`]; random by default.
    pub seed: Option<u64>,
}

/// One incarnation of a node in this process.
pub struct RealHost {
    clock: Clock,
    random: RefCell<Pcg64Mcg>,
    recorder: Recorder,
    /// `None` if the node stores its data elsewhere.
    disk: Option<FileDisk>,
    /// How the incarnation ended, or `None` while it is running.
    end_reason: watch::Sender<Option<EndReason>>,
}

#[derive(Clone)]
enum EndReason {
    Stopped,
    Panicked(String),
}

/// Monotonic time since the start of the run.
#[derive(Clone, Copy)]
struct Clock {
    start: Instant,
    elapsed: Duration,
}

impl Clock {
    fn now(&self) -> Duration {
        self.elapsed + self.start.elapsed()
    }
}

/// Passes records to `tracing` if a trace is being written.
struct TracingSink {
    clock: Clock,
    enabled: bool,
}

impl Sink for TracingSink {
    fn now_ns(&self) -> u64 {
        u64::try_from(self.clock.now().as_nanos()).unwrap_or(u64::MAX)
    }

    fn take(&self, record: Record) {
        emit(&record);
    }

    fn keeps(&self) -> bool {
        self.enabled
    }
}

impl RealHost {
    /// Creates the host for the incarnation of `node` that was started by opening its disk.
    ///
    /// # Errors
    /// Returns an error if the operating system cannot provide a random seed.
    pub fn new(node: Node, disk: FileDisk, options: HostOptions) -> io::Result<Rc<RealHost>> {
        let incarnation = disk.incarnation();
        RealHost::build(Some(disk), options, |clock| {
            Recorder::new(Rc::new(TracingSink { clock, enabled: true }), node, incarnation)
        })
    }

    /// Creates a host for an incarnation of `node` without a [`Disk`]. Its records are stored only
    /// if a trace is being written.
    ///
    /// # Errors
    /// Returns an error if the operating system cannot provide a random seed.
    pub fn without_disk(
        node: Node,
        incarnation: u32,
        options: HostOptions,
        is_traced: bool,
    ) -> io::Result<Rc<RealHost>> {
        RealHost::build(None, options, |clock| {
            Recorder::new(Rc::new(TracingSink { clock, enabled: is_traced }), node, incarnation)
        })
    }

    /// Works like [`without_disk`](RealHost::without_disk), but sends the records to this sink.
    ///
    /// # Errors
    /// Returns an error if the operating system cannot provide a random seed.
    pub fn recording_to(
        sink: Rc<dyn Sink>,
        node: Node,
        incarnation: u32,
    ) -> io::Result<Rc<RealHost>> {
        RealHost::with_recorder(Recorder::new(sink, node, incarnation), HostOptions::default())
    }

    /// Works like [`without_disk`](RealHost::without_disk), with an existing recorder.
    ///
    /// # Errors
    /// Returns an error if the operating system cannot provide a random seed.
    pub fn with_recorder(recorder: Recorder, options: HostOptions) -> io::Result<Rc<RealHost>> {
        RealHost::build(None, options, |_| recorder)
    }

    fn build(
        disk: Option<FileDisk>,
        options: HostOptions,
        make_recorder: impl FnOnce(Clock) -> Recorder,
    ) -> io::Result<Rc<RealHost>> {
        let seed = match options.seed {
            Some(seed) => seed,
            None => SysRng.try_next_u64().map_err(io::Error::other)?,
        };
        let clock = Clock { start: Instant::now(), elapsed: options.elapsed };
        Ok(Rc::new(RealHost {
            clock,
            random: RefCell::new(Pcg64Mcg::seed_from_u64(seed)),
            recorder: make_recorder(clock),
            disk,
            end_reason: watch::Sender::new(None),
        }))
    }

    /// Ends the incarnation: all spawned tasks are dropped, and nothing more is recorded.
    pub fn end(&self) {
        self.recorder.close();
        end(&self.end_reason, EndReason::Stopped);
    }

    /// Completes when the incarnation has ended. Returns the panic message if a task panicked, or
    /// `None` after [`end`](RealHost::end).
    pub async fn ended(&self) -> Option<String> {
        let mut end_reason = self.end_reason.subscribe();
        match end_reason.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(EndReason::Panicked(message))) => Some(message.clone()),
            _ => None,
        }
    }
}

/// Records why the incarnation has ended, and wakes its tasks. Only the first call has an effect.
fn end(end_reason: &watch::Sender<Option<EndReason>>, reason: EndReason) {
    end_reason.send_if_modified(|current| {
        if current.is_some() {
            return false;
        }
        *current = Some(reason);
        true
    });
}

impl Host for RealHost {
    fn now(&self) -> Duration {
        self.clock.now()
    }

    fn sleep_until(&self, at: Duration) -> LocalBoxFuture<'static, ()> {
        let Clock { start, elapsed } = self.clock;
        match start.checked_add(at.saturating_sub(elapsed)) {
            Some(deadline) => Box::pin(sleep_until(deadline)),
            None => Box::pin(std::future::pending()),
        }
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        let mut end_receiver = self.end_reason.subscribe();
        let end_reason = self.end_reason.clone();
        let recorder = self.recorder.clone();
        spawn_local(async move {
            tokio::select! {
                // This branch is polled first, so that no task runs after the incarnation has
                // ended.
                biased;
                _ = end_receiver.wait_for(Option::is_some) => {}
                result = AssertUnwindSafe(task).catch_unwind() => if let Err(panic) = result {
                    recorder.close();
                    end(&end_reason, EndReason::Panicked(panic_message(&*panic).to_owned()));
                }
            }
        });
    }

    fn draw(&self, range: RangeInclusive<u64>) -> u64 {
        self.random.borrow_mut().random_range(range)
    }

    fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    fn disk(&self) -> Rc<dyn Disk> {
        Rc::new(
            self.disk.clone().expect("`disk()` called on a host that was created without a disk"),
        )
    }
}
