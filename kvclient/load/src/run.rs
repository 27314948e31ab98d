//! Runs a load test: connects the clients, starts them, and collects their results every second.
//!
//! A few threads run many clients each, because the generator often shares CPUs with the servers.

use crate::history::History;
use crate::pace::Schedule;
use crate::plan::{Length, Plan};
use crate::report::{Report, Slice};
use crate::store::{Client, OperationError, Store};
use crate::tally::{OutageTracker, Tally};
use crate::work::{CallGenerator, Kind, Workload};
use raftlab_types::KvOutcome;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::thread;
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
    fn check(&self) -> Result<(), LoadError> {
        let reject_if = |is_invalid: bool, reason| {
            if is_invalid { Err(LoadError::Plan(reason)) } else { Ok(()) }
        };
        reject_if(self.clients == 0, "the number of clients must be at least 1")?;
        reject_if(self.clients > 100_000, "the number of clients must not exceed 100000")?;
        reject_if(self.threads == 0, "the number of threads must be at least 1")?;
        let rate = self.rate.unwrap_or(1.0);
        reject_if(
            !(0.001..=1e9).contains(&rate),
            "the rate must be between 0.001 and 1000000000 operations per second",
        )?;
        reject_if(self.work.keys == 0, "the number of keys must be at least 1")?;
        let is_empty = matches!(self.length, Length::Time(Duration::ZERO) | Length::Operations(0));
        reject_if(is_empty, "the duration or number of operations must be greater than 0")
    }
}

/// The state shared by all threads.
struct Shared {
    schedule: Schedule,
    start: Instant,
    /// The start of the measurement period.
    measurement_start: Instant,
    outages: OutageTracker,
    history: Option<Arc<History>>,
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
    let history_error =
        |error| LoadError::History { path: plan.history.clone().unwrap_or_default(), error };
    let history = plan
        .history
        .as_deref()
        .map(History::create)
        .transpose()
        .map_err(history_error)?
        .map(Arc::new);
    let threads = plan.threads.min(plan.clients);
    let (ready, connected) = mpsc::channel();
    let (report_sender, reports) = mpsc::channel();
    let mut start_senders = Vec::new();
    let mut workers = Vec::new();
    for thread in 0..threads {
        let clients = plan.clients * thread / threads..plan.clients * (thread + 1) / threads;
        let (start, started) = oneshot::channel();
        start_senders.push(start);
        let store = store.clone();
        let ready = ready.clone();
        let report_sender = report_sender.clone();
        let thread = thread::Builder::new().name(format!("clients-{thread}"));
        workers.push(thread.spawn(move || {
            if let Err(error) =
                labrpc::real::run(run_thread(store, clients, ready.clone(), started, report_sender))
            {
                // The run cannot start without this thread's runtime.
                let _ = ready.send(Err(error.into()));
            }
        })?);
    }
    drop((ready, report_sender));
    for _ in 0..threads {
        let result =
            connected.recv().unwrap_or_else(|_| Err(anyhow::anyhow!("a client thread panicked")));
        result.map_err(|error| LoadError::Connect(format!("{error:#}")))?;
    }

    let start = Instant::now();
    let (warm_up, time, max_operations) = match plan.length {
        Length::Time(time) => (plan.warm_up, Some(time), None),
        Length::Operations(count) => (Duration::ZERO, None, Some(count)),
    };
    let measurement_start = start + warm_up;
    let shared = Arc::new(Shared {
        schedule: Schedule::new(
            start,
            time.map(|time| measurement_start + time),
            plan.rate,
            max_operations,
        ),
        start,
        measurement_start,
        outages: OutageTracker::default(),
        history: history.clone(),
        workload: plan.work.clone(),
    });
    shared.outages.begin(warm_up);
    for start in start_senders {
        // A missing thread is detected below.
        let _ = start.send(shared.clone());
    }
    let (total, slices) = collect_results(&reports, threads, &mut progress);
    let elapsed = measurement_start.elapsed();
    for thread in workers {
        if let Err(payload) = thread.join() {
            std::panic::resume_unwind(payload);
        }
    }
    shared.outages.end_gap(start.elapsed());
    if let Some(history) = history {
        history.finish(start.elapsed()).map_err(history_error)?;
    }
    let (from, length) = shared.outages.longest();
    Ok(Report::new(plan, elapsed, &total, (from.saturating_sub(warm_up), length), slices))
}

/// One thread's results for one second.
struct ThreadReport {
    /// The zero-based index of the second.
    number: u32,
    /// The duration of that interval.
    length: Duration,
    tally: Tally,
}

/// Combines the results of all threads until they have finished.
fn collect_results(
    reports: &mpsc::Receiver<ThreadReport>,
    threads: usize,
    progress: &mut impl FnMut(&Slice),
) -> (Tally, Vec<Slice>) {
    let mut total = Tally::default();
    let mut slices = Vec::new();
    let mut pending: BTreeMap<u32, (usize, Duration, Tally)> = BTreeMap::new();
    let mut close = |number: u32, length: Duration, tally: Tally| {
        let slice =
            Slice::new((REPORT_INTERVAL * number).as_secs_f64(), length.as_secs_f64(), &tally);
        progress(&slice);
        slices.push(slice);
        total.add(tally);
    };
    for ThreadReport { number, length, tally } in reports {
        let (count, longest, histogram) = pending.entry(number).or_default();
        *count += 1;
        *longest = length.max(*longest);
        histogram.add(tally);
        if *count == threads
            && let Some((_, length, tally)) = pending.remove(&number)
        {
            close(number, length, tally);
        }
    }
    // Some threads finish earlier than others.
    for (number, (_, length, tally)) in pending {
        close(number, length, tally);
    }
    (total, slices)
}

/// Runs the clients of one thread.
async fn run_thread<S: Store>(
    store: S,
    numbers: Range<usize>,
    ready: mpsc::Sender<anyhow::Result<()>>,
    started: oneshot::Receiver<Arc<Shared>>,
    report_sender: mpsc::Sender<ThreadReport>,
) {
    let clients = store.connect(numbers.clone()).await;
    let (clients, result) = match clients {
        Ok(clients) => (clients, Ok(())),
        Err(error) => (Vec::new(), Err(error)),
    };
    let _ = ready.send(result);
    // If another thread could not reach a server, the run does not start.
    let Ok(shared) = started.await else { return };
    let tally = Rc::new(RefCell::new(Tally::default()));
    let mut workers = JoinSet::new();
    for (number, client) in numbers.zip(clients) {
        workers.spawn_local(run_client(client, number, shared.clone(), tally.clone()));
    }
    let mut number = 0;
    let mut since = shared.measurement_start;
    let mut send_report = |number: u32| {
        let length = since.elapsed();
        since += length;
        // The receiver exists until all threads have finished.
        let _ = report_sender.send(ThreadReport { number, length, tally: tally.take() });
    };
    loop {
        let interval_end = shared.measurement_start + REPORT_INTERVAL * (number + 1);
        tokio::select! {
            // Operations that finish shortly after the run ends are counted in its last second.
            () = sleep_until(interval_end), if !shared.schedule.is_near_end(interval_end) => {
                send_report(number);
                number += 1;
            }
            ended = workers.join_next() => match ended {
                Some(Ok(())) => {}
                Some(Err(panicked)) => std::panic::resume_unwind(panicked.into_panic()),
                None => break,
            },
        }
    }
    send_report(number);
}

impl Shared {
    /// Records the result of an operation.
    fn record_result(
        &self,
        tally: &mut Tally,
        kind: Kind,
        (due, end): (Instant, Instant),
        result: &Result<KvOutcome, OperationError>,
    ) {
        if result.is_ok() && end >= self.measurement_start {
            self.outages.end_gap(end - self.start);
        }
        match result {
            // The operation belongs to the warm-up.
            _ if due < self.measurement_start => {}
            Ok(KvOutcome::Unknown {}) => tally.record_error("unknown"),
            Ok(outcome) => {
                tally.record_success(kind, end - due);
                tally.not_swapped += u64::from(*outcome == KvOutcome::Swapped { swapped: false });
            }
            Err(error) => tally.record_error(&error.kind),
        }
    }
}

/// Runs all of one client's operations.
async fn run_client(
    mut client: impl Client,
    number: usize,
    shared: Arc<Shared>,
    tally: Rc<RefCell<Tally>>,
) {
    let mut calls = CallGenerator::new(&shared.workload, number);
    let name = u32::try_from(number + 1).unwrap_or(u32::MAX);
    let mut count = 0;
    while let Some((index, due)) = shared.schedule.next().await {
        let call = calls.next(index);
        let kind = Kind::from_call(&call);
        count += 1;
        if let Some(history) = &shared.history {
            history.invoke(name, count, &call, shared.start.elapsed());
        }
        let recorded_call = calls.needs_outcomes().then(|| call.clone());
        let result = client.operate(call).await;
        let end = Instant::now();
        shared.record_result(&mut tally.borrow_mut(), kind, (due, end), &result);
        if let (Some(call), Ok(outcome)) = (&recorded_call, &result) {
            calls.record_outcome(call, outcome);
        }
        let failed = result.is_err();
        if let Some(history) = &shared.history {
            let outcome = result.unwrap_or_else(|error| {
                if error.unknown { KvOutcome::Unknown {} } else { KvOutcome::Failed {} }
            });
            history.complete(name, count, outcome, end - shared.start);
        }
        if failed {
            sleep(ERROR_DELAY).await;
        }
    }
}
