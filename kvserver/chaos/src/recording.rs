//! Records the clients' operations as a history for the checker, as a file, and as timings for the
//! chart.
//!
//! Invariants
//! - The lines of the file are in real-time order, because all clients share one thread.
//! - In a traced run, the file contains all client records, like a server trace; otherwise it
//!   contains only requests and responses.

use labrpc::schema::{Event, Header, Node, Op, Record, Stamp};
use labrpc::{JsonLines, Sink};
use raftlab_types::KvOutcome;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter};
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tracecheck::linear::History;

/// When an operation started and ended, in nanoseconds since the start of the run, and whether its
/// result is known.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OperationTiming {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) succeeded: bool,
}

/// All recorded client activity.
#[derive(Default)]
pub(crate) struct ClientLog {
    pub(crate) history: History,
    pub(crate) timings: Vec<OperationTiming>,
    /// Number of operations with an unknown outcome.
    pub(crate) unknown: usize,
}

impl ClientLog {
    /// Makes the timings relative to a start that is `offset` later.
    pub(crate) fn move_origin(&mut self, offset: Duration) {
        for timing in &mut self.timings {
            timing.from = timing.from.saturating_sub(offset.as_nanos() as u64);
            timing.to = timing.to.saturating_sub(offset.as_nanos() as u64);
        }
    }
}

#[derive(Default)]
struct State {
    records: u64,
    log: ClientLog,
    pending: BTreeMap<Op, u64>,
    /// Why the history rejected a record.
    error: Option<io::Error>,
}

/// Receives the records of all clients.
pub(crate) struct Recording {
    started_at: Instant,
    /// The start time in nanoseconds since the Unix epoch, as in the servers' traces.
    epoch: u64,
    traced: bool,
    lines: JsonLines<BufWriter<File>>,
    state: RefCell<State>,
}

impl Recording {
    /// Creates the file. Times are relative to `started_at`.
    pub(crate) fn create(
        path: &Path,
        header: &Header,
        traced: bool,
        started_at: Instant,
    ) -> io::Result<Rc<Recording>> {
        let lines = JsonLines::new(BufWriter::new(File::create(path)?), header)?;
        let epoch =
            SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default() - started_at.elapsed();
        let epoch = u64::try_from(epoch.as_nanos()).unwrap_or(0);
        Ok(Rc::new(Recording { started_at, epoch, traced, lines, state: RefCell::default() }))
    }

    /// Closes the file, and returns what was recorded.
    ///
    /// # Errors
    /// Returns an error if a write failed.
    pub(crate) fn finish(&self) -> io::Result<ClientLog> {
        let records = self.state.borrow().records;
        let at = Stamp { node: Node::Run, inc: 1, seq: 1 };
        let event = Event::RunEnd { records, completed: true };
        self.take(Record { at, t_ns: self.now_ns(), event, state: None, cause: None, clock: None });
        self.lines.finish()?;
        let State { log: recorded, error, .. } = self.state.take();
        error.map_or(Ok(recorded), Err)
    }
}

impl Sink for Recording {
    fn now_ns(&self) -> u64 {
        self.epoch + self.started_at.elapsed().as_nanos() as u64
    }

    fn take(&self, record: Record) {
        let now = record.t_ns - self.epoch;
        let State { records, log: recorded, pending, error } = &mut *self.state.borrow_mut();
        let is_essential = matches!(
            record.event,
            Event::Invoke { .. } | Event::Return { .. } | Event::RunEnd { .. }
        );
        if !is_essential && !self.traced {
            return;
        }
        *records += 1;
        self.lines.write(&record);
        // The header is the first line.
        if let Err(cause) = recorded.history.observe(&record.event, *records + 1) {
            error.get_or_insert(io::Error::other(cause));
        }
        match &record.event {
            Event::Invoke { op, .. } => drop(pending.insert(*op, now)),
            Event::Return { op, outcome } => {
                let succeeded = outcome.is_ok();
                recorded.unknown += usize::from(matches!(outcome, KvOutcome::Unknown {}));
                recorded.timings.push(OperationTiming {
                    from: pending.remove(op).unwrap_or(now),
                    to: now,
                    succeeded,
                });
            }
            _ => {}
        }
    }

    fn keeps(&self) -> bool {
        true
    }
}
