//! Records operations and their results in a file for `cargo tracecheck linearizable`.
//!
//! Invariant: the lines are in real-time order. The start of an operation is written before it is
//! sent, and its end after the response has arrived.

use labrpc::JsonLines;
use labrpc::schema::{Durability, Event, Header, Node, Record, RunId, SCHEMA, Stamp};
use raftlab_types::{KvCall, KvOutcome, Op};
use std::fs::File;
use std::io::{self, BufWriter};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The history file of a run, shared by all clients.
pub(crate) struct History {
    lines: JsonLines<BufWriter<File>>,
    count: AtomicU64,
}

impl History {
    pub(crate) fn create(path: &Path) -> io::Result<History> {
        let unix_time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let header = Header {
            schema: SCHEMA,
            run: RunId {
                name: "load".to_owned(),
                seed: u64::try_from(unix_time.as_nanos()).unwrap_or(0),
            },
            kit: env!("CARGO_PKG_VERSION").to_owned(),
            servers: Vec::new(),
            voters: Vec::new(),
            scripted: Vec::new(),
            durability: Durability::Real,
        };
        let lines = JsonLines::new(
            BufWriter::with_capacity(1 << 20, labrpc::private::create(path)?),
            &header,
        )?;
        Ok(History { lines, count: AtomicU64::new(0) })
    }

    /// Records the start of an operation. `elapsed` is the time since the start of the run.
    ///
    /// A client's operations and records are both numbered from 1, and each operation has two
    /// records. Operation n therefore has the records 2n - 1 and 2n.
    pub(crate) fn invoke(&self, op: Op, call: &KvCall, elapsed: Duration) {
        let event = Event::Invoke { op, call: Box::new(call.clone()) };
        self.write(Node::Client(op.client_id), 2 * op.op_id - 1, event, elapsed);
    }

    /// Records the outcome of an operation.
    pub(crate) fn complete(&self, op: Op, outcome: KvOutcome, elapsed: Duration) {
        let event = Event::Return { op, outcome };
        self.write(Node::Client(op.client_id), 2 * op.op_id, event, elapsed);
    }

    /// Writes the `seq`-th record of a node.
    fn write(&self, node: Node, seq: u64, event: Event, elapsed: Duration) {
        self.count.fetch_add(1, Ordering::Relaxed);
        let t_ns = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
        let at = Stamp { node, inc: 1, seq };
        self.lines.write(&Record { at, t_ns, event, state: None, cause: None, clock: None });
    }

    /// Completes the file.
    ///
    /// # Errors
    /// Returns an error if this or an earlier write failed.
    pub(crate) fn finish(&self, elapsed: Duration) -> io::Result<()> {
        let records = self.count.load(Ordering::Relaxed);
        self.write(Node::Run, 1, Event::RunEnd { records, completed: true }, elapsed);
        self.lines.finish()
    }
}
