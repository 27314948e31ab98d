//! Runs a load test: connects the clients, starts them, and collects their results every second.
//!
//! A few threads run many clients each, because the generator often shares CPUs with the servers.

use crate::history::History;
use crate::pace::{Schedule, ScheduledOperation};
use crate::plan::{Length, Plan};
use crate::report::{Report, Slice};
use crate::store::{Client, OperationError, Store};
use crate::tally::{OutageTracker, Tally};
use crate::work::{CallGenerator, Kind, Workload};
use raftlab_types::{KvOutcome, Op};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// Delay after an error, so that clients do not flood servers that reject their requests.
const ERROR_DELAY: Duration = Duration::from_millis(5);
/// Interval at which the threads report their results.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Why a run failed to start or to record its full history.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The plan is invalid.
    #[error("{0}")]
    Plan(&'static str),
    /// No server can be reached.
    #[error("{0}")]
    Connect(String),
    /// The history cannot be written.
    #[error("cannot write the history to {}: {error}", path.display())]
    History {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// A thread or its runtime cannot be started.
    #[error("cannot start a client thread: {0}")]
    Thread(#[from] io::Error),
}

impl Plan {
    /// Validates the plan, as [`run`] does too.
    ///
    /// # Errors
    /// Returns [`LoadError::Plan`] with the first problem.
    pub fn check(&self) -> Result<(), LoadError> {
        let problem = if self.clients == 0 {
            "the number of clients must be at least 1"
        } else if self.clients > 100_000 {
            "the number of clients must not exceed 100000"
        } else if self.threads == 0 {
            "the number of threads must be at least 1"
        } else if self.rate.is_some_and(|rate| !(0.001..=1e9).contains(&rate)) {
            "the rate must be between 0.001 and 1000000000 operations per second"
        } else if self.work.keys == 0 {
            "the number of keys must be at least 1"
        } else if matches!(self.length, Length::Time(Duration::ZERO) | Length::Operations(0)) {
            "the duration or number of operations must be greater than 0"
        } else {
            return Ok(());
        };
        Err(LoadError::Plan(problem))
    }
}

/// The state shared by all threads.
struct Shared {
    schedule: Schedule,
    start: Instant,
    /// The start of the measurement period.
    measurement_start: Instant,
    outages: OutageTracker,
    history: Option<History>,
    workload: Workload,
}

/// Runs the load test. `progress` is called with each second's results.
///
/// # Errors
/// Returns an error if the plan is invalid, no server can be reached at the start, or the history
/// cannot be written.
pub fn run<S: Store>(
    store: &S,
    plan: &Plan,
    mut progress: impl FnMut(&Slice),
) -> Result<Report, LoadError> {
    plan.check()?;
    let Workers { handles, start_senders, reports } = Workers::connect(store, plan)?;

    // Only now that all clients have connected, replace an earlier history and start the clock.
    let history_error =
        |error| LoadError::History { path: plan.history.clone().unwrap_or_default(), error };
    let history =
        plan.history.as_deref().map(History::create).transpose().map_err(history_error)?;
    let shared = Arc::new(Shared::start(plan, history));
    for start in start_senders {
        // A missing thread is detected below.
        let _ = start.send(shared.clone());
    }

    // Collect the results until all threads have finished.
    let Results { mut total, slices } = collect_results(&reports, handles.len(), &mut progress);
    let elapsed = shared.measurement_start.elapsed();
    for handle in handles {
        if let Err(payload) = handle.join() {
            std::panic::resume_unwind(payload);
        }
    }

    shared.outages.end_gap(elapsed);
    if let Some(history) = &shared.history {
        history.finish(shared.start.elapsed()).map_err(history_error)?;
    }

    let backlog = shared.schedule.backlog();
    if backlog > 0 {
        total.errors.insert("never started, because all clients were busy".to_owned(), backlog);
    }
    Ok(Report::new(plan, elapsed, &total, shared.outages.longest(), slices))
}

/// The threads that run the clients.
struct Workers {
    handles: Vec<JoinHandle<()>>,
    /// Each thread waits for the shared state before it starts its clients.
    start_senders: Vec<oneshot::Sender<Arc<Shared>>>,
    reports: mpsc::Receiver<ThreadReport>,
}

impl Workers {
    /// Spawns the threads, and waits until all their clients have connected.
    fn connect<S: Store>(store: &S, plan: &Plan) -> Result<Workers, LoadError> {
        let start_time = Instant::now();
        let threads = plan.threads.min(plan.clients);
        let (ready, connected) = mpsc::channel();
        let (report_sender, reports) = mpsc::channel();
        let mut start_senders = Vec::new();
        let mut handles = Vec::new();

        for thread in 0..threads {
            let clients = plan.clients * thread / threads..plan.clients * (thread + 1) / threads;
            let (start, started) = oneshot::channel();
            start_senders.push(start);
            let store = store.clone();
            let ready = ready.clone();
            let report_sender = report_sender.clone();
            let builder = thread::Builder::new().name(format!("clients-{thread}"));
            handles.push(builder.spawn(move || {
                let work = run_thread(store, clients, ready.clone(), started, report_sender);
                if let Err(error) = labrpc::real::run(work) {
                    // The run cannot start without this thread's runtime.
                    let _ = ready.send(Err(error.into()));
                }
            })?);
        }

        // Drop these senders, so that the channels close when the threads end.
        drop(ready);
        drop(report_sender);
        let timeout = plan.connect_timeout.unwrap_or(Duration::MAX);
        for _ in 0..threads {
            let reason = match connected.recv_timeout(timeout.saturating_sub(start_time.elapsed()))
            {
                Ok(Ok(())) => continue,
                Ok(Err(error)) => format!("{error:#}"),
                Err(RecvTimeoutError::Timeout) => {
                    "cannot connect all clients in time. Increase the timeout".to_owned()
                }
                Err(RecvTimeoutError::Disconnected) => "a client thread panicked".to_owned(),
            };
            return Err(LoadError::Connect(reason));
        }
        Ok(Workers { handles, start_senders, reports })
    }
}

/// One thread's results for one second.
struct ThreadReport {
    /// The zero-based index of the second.
    second_index: u32,
    /// The duration of that interval.
    length: Duration,
    tally: Tally,
}

/// One second's results from the threads that have reported it so far.
#[derive(Default)]
struct PendingSecond {
    thread_count: usize,
    /// The longest interval that any of them has reported.
    length: Duration,
    tally: Tally,
}

/// The combined results of all threads.
#[derive(Default)]
struct Results {
    total: Tally,
    slices: Vec<Slice>,
}

impl Results {
    /// Adds the second with this zero-based index, and passes it to `progress`.
    fn add(&mut self, second_index: u32, second: PendingSecond, progress: &mut impl FnMut(&Slice)) {
        let from = REPORT_INTERVAL * second_index;
        let slice = Slice::new(from.as_secs_f64(), second.length.as_secs_f64(), &second.tally);
        progress(&slice);
        self.slices.push(slice);
        self.total.add(second.tally);
    }
}

/// Combines the results of all threads until they have finished.
fn collect_results(
    reports: &mpsc::Receiver<ThreadReport>,
    threads: usize,
    progress: &mut impl FnMut(&Slice),
) -> Results {
    let mut results = Results::default();
    let mut pending: BTreeMap<u32, PendingSecond> = BTreeMap::new();
    for ThreadReport { second_index, length, tally } in reports {
        let mut second = pending.remove(&second_index).unwrap_or_default();
        second.thread_count += 1;
        second.length = second.length.max(length);
        second.tally.add(tally);
        if second.thread_count == threads {
            results.add(second_index, second, progress);
        } else {
            pending.insert(second_index, second);
        }
    }

    // Some threads finish earlier than others, so the last seconds may lack their reports.
    for (second_index, second) in pending {
        results.add(second_index, second, progress);
    }
    results
}

/// Runs the clients of one thread.
async fn run_thread<S: Store>(
    store: S,
    client_indexes: Range<usize>,
    ready: mpsc::Sender<anyhow::Result<()>>,
    started: oneshot::Receiver<Arc<Shared>>,
    report_sender: mpsc::Sender<ThreadReport>,
) {
    // Connect, and wait for the start. The run starts only if every thread has connected.
    let (clients, result) = match store.connect(client_indexes.clone()).await {
        Ok(clients) => (clients, Ok(())),
        Err(error) => (Vec::new(), Err(error)),
    };
    let _ = ready.send(result);
    let Ok(shared) = started.await else { return };

    let tally = Rc::new(RefCell::new(Tally::default()));
    let mut client_tasks = JoinSet::new();
    for (index, client) in client_indexes.zip(clients) {
        client_tasks.spawn_local(run_client(client, index, shared.clone(), tally.clone()));
    }

    // Report once a second until all clients have finished, and then once more.
    let mut second_index = 0;
    let mut interval_start = shared.measurement_start;
    let mut send_report = |second_index: u32| {
        let length = interval_start.elapsed();
        interval_start += length;
        // The receiver exists until all threads have finished.
        let _ = report_sender.send(ThreadReport { second_index, length, tally: tally.take() });
    };
    loop {
        let interval_end = shared.measurement_start + REPORT_INTERVAL * (second_index + 1);
        tokio::select! {
            // Operations that finish shortly after the run ends are counted in its last second.
            () = sleep_until(interval_end), if !shared.schedule.is_near_end(interval_end) => {
                send_report(second_index);
                second_index += 1;
            }
            ended = client_tasks.join_next() => match ended {
                Some(Ok(())) => {}
                Some(Err(panicked)) => std::panic::resume_unwind(panicked.into_panic()),
                None => break,
            },
        }
    }
    send_report(second_index);
}

impl Shared {
    /// Starts the clock of a run.
    fn start(plan: &Plan, history: Option<History>) -> Shared {
        let start = Instant::now();
        let schedule = Schedule::new(start, plan);
        let measurement_start = match plan.length {
            Length::Time(_) => start + plan.warm_up,
            Length::Operations(_) => start,
        };
        let outages = OutageTracker::default();
        Shared { schedule, start, measurement_start, outages, history, workload: plan.work.clone() }
    }
}

/// Returns an error for the outcomes with which the key/value protocol reports a refusal.
fn check_outcome(kind: Kind, outcome: KvOutcome) -> Result<KvOutcome, OperationError> {
    match outcome {
        KvOutcome::Failed {} => Err(OperationError::refused("refused; check the permissions")),
        KvOutcome::Unknown {} => Err(OperationError::unknown("unknown")),
        KvOutcome::Swapped { swapped: false } if kind == Kind::Append => {
            Err(OperationError::refused("the value would exceed the size limit"))
        }
        outcome => Ok(outcome),
    }
}

/// Runs all of one client's operations.
async fn run_client(
    mut client: impl Client,
    client_index: usize,
    shared: Arc<Shared>,
    tally: Rc<RefCell<Tally>>,
) {
    let mut calls = CallGenerator::new(&shared.workload, client_index);
    // In the history, clients and their operations are numbered from 1.
    let client_id = u32::try_from(client_index + 1).unwrap_or(u32::MAX);
    let mut op_id = 0;
    while let Some(ScheduledOperation { number, due }) = shared.schedule.next().await {
        let call = calls.next(number);
        let kind = Kind::from_call(&call);
        op_id += 1;
        let op = Op { client_id, op_id };
        if let Some(history) = &shared.history {
            history.invoke(op, &call, shared.start.elapsed());
        }

        // Run the operation. Keep a copy only if the generator needs to learn from its outcome.
        let recorded_call = if calls.needs_outcomes() { Some(call.clone()) } else { None };
        let is_measured = Instant::now() >= shared.measurement_start;
        let result = client.operate(call).await.and_then(|outcome| check_outcome(kind, outcome));
        let end = Instant::now();

        if result.is_ok() {
            shared.outages.end_gap(end.saturating_duration_since(shared.measurement_start));
        }
        if is_measured {
            match &result {
                Ok(outcome) => tally.borrow_mut().record_success(kind, outcome, end - due),
                Err(error) => tally.borrow_mut().record_error(&error.kind),
            }
        }
        if let (Some(call), Ok(outcome)) = (&recorded_call, &result) {
            calls.record_outcome(call, outcome);
        }
        let failed = result.is_err();
        if let Some(history) = &shared.history {
            let outcome = result.unwrap_or_else(|error| {
                if error.unknown { KvOutcome::Unknown {} } else { KvOutcome::Failed {} }
            });
            history.complete(op, outcome, end - shared.start);
        }

        if failed {
            sleep(ERROR_DELAY).await;
        }
    }
}
