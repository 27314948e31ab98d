//! Creates a web page from a run, with a summary, the [answers](crate::answers), lanes, messages,
//! and the state of every server at any moment.
//!
//! The page is a single file that works offline. The same records produce the same bytes, trace
//! content is never interpreted as markup or code, and the page says what it omits. The verdicts
//! are an input; this module does not judge.
//!
//! Rows are events in causal order, each below its cause, and a long idle period is shown as a gap
//! labelled with its length. This keeps every event readable; on a time axis, bursts would overlap
//! and idle periods would waste space.
//!
//! Measured with the `view` example in Chromium, without a GPU and on two busy cores: a run of
//! 10,000 records produces a 0.7 MB page that loads in 0.8 s, and a run of 100,000 records produces
//! a 6.5 MB page that loads in 1.0 s. When scrolling and zooming with one row per record, the
//! median frame time is 17 ms (the display's refresh interval) and the 95th percentile is 34 ms.

mod answers;
mod clients;
mod columns;
mod data;
pub mod history;
mod logs;
pub mod page;
mod protocol;
mod shards;
mod summary;

use crate::answers::{Background, Comparison};
use crate::read::{NS_PER_LINE, TRACING_KIT};
use crate::{Stopwatch, Verdicts, Violation, is_rule_declaration};
use clients::Clients;
use logs::Logs;
use shards::ShardChanges;
use std::collections::{BTreeMap, VecDeque};
use tracecheck_schema::{Header, KitEvent, Node, Record, RunId, Stamp, State};

/// Selects the part of a run that a page shows.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The maximum number of events, at least 1. Browsers remain responsive with 100,000.
    pub limit: usize,
    /// The time of the first event, in nanoseconds since the start of the run. With `None`, the
    /// page shows the first violation and the events that led to it, or starts at the beginning.
    pub from: Option<u64>,
    /// Whether times are line numbers of a file instead of nanoseconds.
    pub lines: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options { limit: 100_000, from: None, lines: false }
    }
}

/// A web page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The complete HTML file.
    pub html: String,
    /// The number of events on the page.
    pub events: usize,
    /// The number of events omitted before and after the ones on the page.
    pub left_out: (u64, u64),
}

/// Collects the contents of a page. The records must arrive in the order the judge saw them, with
/// causes first.
pub struct View {
    header: Header,
    verdicts: Verdicts,
    violations: Vec<Violation>,
    options: Options,
    stopwatch: Stopwatch,
    /// The record that the page must show; `None` once it has arrived, or if there is none.
    awaited_record: Option<Stamp>,
    records: VecDeque<Record>,
    left_out: (u64, u64),
    servers: Servers,
    clients: Clients,
    shards: ShardChanges,
    /// The original names of the nodes of a DistributedClocks log.
    names: BTreeMap<Node, String>,
    comparison: Option<Comparison>,
}

/// What the records before the page have left behind. They all have index 0, so only the last
/// change is kept.
struct Servers {
    logs: Logs,
    background: Background,
    /// The state of each server before the first record on the page.
    states: BTreeMap<Node, State>,
}

impl View {
    /// Creates a view of a judged run. `violations` contains all violations, in display order.
    pub fn new(
        header: &Header,
        verdicts: Verdicts,
        violations: Vec<Violation>,
        options: Options,
    ) -> View {
        let first = violations.first().and_then(|violation| violation.witnesses.last());
        let awaited_record = first.map(|witness| witness.at).filter(|_| options.from.is_none());
        let options = Options { lines: options.lines || header.kit == TRACING_KIT, ..options };
        let logs = Logs::default();
        let background = Background::new(header);
        View {
            header: header.clone(),
            verdicts,
            violations,
            options: Options { limit: options.limit.max(1), ..options },
            stopwatch: Stopwatch::default(),
            awaited_record,
            records: VecDeque::new(),
            left_out: (0, 0),
            servers: Servers { logs, background, states: BTreeMap::new() },
            clients: Clients::default(),
            shards: ShardChanges::default(),
            names: BTreeMap::new(),
            comparison: None,
        }
    }

    /// Opens the page at the first difference from an earlier run, unless a start was chosen. Call
    /// this before adding records.
    #[must_use]
    pub fn comparing(mut self, comparison: Option<Comparison>) -> View {
        if let Some(Comparison { continuations: Some([_, own]), .. }) = &comparison
            && let Some(first) = own.lines.first()
            && self.options.from.is_none()
        {
            self.awaited_record = Some(first.at);
        }
        View { comparison, ..self }
    }

    /// Adds the next record.
    pub fn push(&mut self, record: Record) {
        let mut record = self.stopwatch.convert(record);
        if is_rule_declaration(&record) && self.awaited_record != Some(record.at) {
            return;
        }
        if let Some(KitEvent::Tracer { node, identity }) = KitEvent::decode(&record.event) {
            self.names.insert(node, identity);
        }
        self.clients.add(&record.event);
        self.shards.add(&record);
        let limit = self.options.limit;
        let from = self.options.from.map_or(0, |from| self.stopwatch.since_start(from));
        if self.records.is_empty() && record.t_ns < from {
            return self.omit(&record);
        }
        if self.header.kit == TRACING_KIT {
            record.t_ns /= NS_PER_LINE;
        }
        if self.records.len() >= limit && self.awaited_record.is_none() {
            // An entry on the page may be executed only later.
            self.servers.background.subjects.observe(&record.event);
            self.left_out.1 += 1;
            return;
        }
        if self.awaited_record == Some(record.at) {
            self.awaited_record = None;
        }
        self.records.push_back(record);
        // Reserve most of the page for the events leading up to the violation, and an eighth for
        // those after it.
        let capacity = if self.awaited_record.is_some() { limit - limit / 8 } else { limit };
        while self.records.len() > capacity {
            let Some(first) = self.records.pop_front() else { break };
            self.omit(&first);
        }
    }

    fn omit(&mut self, record: &Record) {
        self.left_out.0 += 1;
        self.servers.logs.add(0, record);
        self.servers.background.add(0, record);
        if let Some(state) = record.state {
            self.servers.states.insert(record.at.node, state);
        }
    }

    /// Returns the page. `file` is the trace's file name. `cut` explains why the trace could not be
    /// read completely, if applicable.
    pub fn page(self, file: &str, cut: Option<&str>) -> Page {
        let events = self.records.len();
        let omitted = self.left_out;
        let RunId { name, seed } = &self.header.run;
        let has_seed = !self.options.lines && !self.stopwatch.is_real();
        let title = if has_seed { format!("{name}, seed {seed}") } else { name.clone() };
        let data = data::Data::new(self, file, cut, has_seed);
        Page { html: page::html(&title, &data), events, left_out: omitted }
    }
}
