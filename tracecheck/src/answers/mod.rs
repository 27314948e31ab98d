//! Answers the questions that students ask about a run: what happened, why a server did not become
//! the leader, what became of an operation, and where two runs differ.
//!
//! The page, the terminal and failure reports all show the same [`Answer`]. A sentence states only
//! what the records prove: a message without a record of its loss is not called lost.
//!
//! - Choice: an [`Inquiry`] reads the records of a finished run from memory.
//! - Reason: most answers depend on later records, and a passing test must not pay for them.
//! - Rejected: following the run as the judge does.

mod attempts;
mod difference;
mod election_timer;
mod elections;
pub(crate) mod fault_periods;
mod operation;
mod responses;
mod summary;
pub(crate) mod timeline;

use crate::columns::{format_seconds, wrap};
use crate::messages::{LostMessage, causes, lost_messages};
use crate::overwrites::{Overwrite, Overwrites};
use crate::read::TRACING_KIT;
use crate::subjects::Subjects;
use fault_periods::{Fault, FaultPeriod, Faults};
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use tracecheck_judge::wording::{escape_control, pluralize};
use tracecheck_schema::{Event, GroupId, Header, Node, Op, Record, Server, Stamp};

pub use difference::{Comparison, Difference, first_difference};

/// Printed times are rounded down to a multiple of this.
const PRINTED_RESOLUTION_NS: u64 = 100_000;
/// Text is not wrapped to fewer characters than this, however narrow the terminal is.
const MIN_TEXT_WIDTH: usize = 20;

/// The answer to one question.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Answer {
    /// What the answer is about.
    pub title: String,
    /// The short answer, in a few sentences.
    pub conclusion: String,
    /// The evidence.
    pub lines: Vec<Line>,
}

/// A line of evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Line {
    /// What happened.
    pub text: String,
    /// The record that shows it.
    pub at: Stamp,
    /// The time of that record as it is printed: in seconds, or a line number.
    pub time: String,
    /// Whether it explains the line above.
    pub is_detail: bool,
    /// Whether it shows a loss, a refusal or a fault.
    pub is_setback: bool,
}

impl Answer {
    /// Renders the answer for a terminal that is `width` characters wide.
    pub fn render(&self, width: usize) -> String {
        let mut out = String::new();
        for part in wrap(&self.title, width).into_iter().chain(wrap(&self.conclusion, width)) {
            if !part.is_empty() {
                out += &format!("{part}\n");
            }
        }

        let stamp_width = self.lines.iter().map(|line| line.at.to_string().len()).max();
        let stamp_width = stamp_width.unwrap_or(0);
        for line in &self.lines {
            let indent = if line.is_detail { "  " } else { "" };
            // Only the first row of a wrapped line has the time and the record's ID.
            let mut head =
                format!("{:>9} {:<stamp_width$} {indent}", line.time, line.at.to_string());
            let margin = head.len();
            for part in wrap(&line.text, width.saturating_sub(margin).max(MIN_TEXT_WIDTH)) {
                out += &format!("{head:<margin$}{part}\n");
                head.clear();
            }
        }
        out
    }
}

/// What the earlier records of a run imply for the later ones.
pub(crate) struct Background {
    pub(crate) subjects: Subjects,
    faults: Faults,
    overwrites: Overwrites,
    groups: BTreeMap<Server, GroupId>,
    /// The voters that each server has used since each of these positions. Empty while its
    /// configuration is joint.
    voters: BTreeMap<Server, BTreeMap<usize, Vec<Server>>>,
}

impl Background {
    pub(crate) fn new(header: &Header) -> Background {
        let initial = BTreeMap::from([(0, header.voters.clone())]);
        Background {
            subjects: Subjects::default(),
            faults: Faults::new(&header.servers),
            overwrites: Overwrites::default(),
            groups: BTreeMap::new(),
            voters: header.servers.iter().map(|server| (*server, initial.clone())).collect(),
        }
    }

    /// Adds the record at this position. All records before those of the inquiry have position 0.
    pub(crate) fn add(&mut self, position: usize, record: &Record) -> Option<Overwrite> {
        self.subjects.observe(&record.event);
        self.faults.add(position, record);
        match (&record.event, record.server()) {
            (Event::GroupFormed { group, servers }, _) => {
                for server in servers {
                    self.groups.insert(*server, *group);
                    self.voters.entry(*server).or_default().insert(position, servers.clone());
                }
            }
            (Event::ConfigChange { voters, voters_outgoing, .. }, Some(server)) => {
                let voters = if voters_outgoing.is_empty() { voters.clone() } else { Vec::new() };
                self.voters.entry(server).or_default().insert(position, voters);
            }
            _ => {}
        }
        self.overwrites.observe(record)
    }
}

/// A run, indexed for questions. A *position* is an index into its records.
pub struct Inquiry<'a> {
    header: &'a Header,
    records: &'a [Record],
    /// Whether times are line numbers of a file instead of nanoseconds.
    has_line_numbers: bool,
    /// Whether any record has the state of a Raft server.
    has_states: bool,
    background: Background,
    pub(crate) causes: Vec<Option<usize>>,
    pub(crate) lost_messages: Vec<LostMessage>,
    pub(crate) faults: Vec<FaultPeriod>,
    pub(crate) subjects: Subjects,
    overwrites: BTreeMap<usize, Overwrite>,
    /// The messages that have not arrived, by the position at which they were sent. The value is
    /// the position of the record of the loss, if one certainly belongs to this message.
    undelivered: FxHashMap<usize, Option<usize>>,
    /// The positions of the records about each operation.
    operations: BTreeMap<Op, Vec<usize>>,
    /// The positions at which a server becomes the leader.
    victories: Vec<usize>,
    attempts: Vec<attempts::Attempt>,
}

impl<'a> Inquiry<'a> {
    /// Indexes a run. The records must be in causal order, with times since the start of the run.
    /// The times of a DistributedClocks log or of a history must be line numbers.
    pub fn new(header: &'a Header, records: &'a [Record]) -> Inquiry<'a> {
        // The header that is made up for another tool's history names no kit and no servers.
        let is_history = header.kit.is_empty() && header.servers.is_empty();
        let has_line_numbers = is_history || header.kit == TRACING_KIT;
        Inquiry::after(Background::new(header), header, records, has_line_numbers)
    }

    /// Indexes a part of a run.
    pub(crate) fn after(
        mut background: Background,
        header: &'a Header,
        records: &'a [Record],
        has_line_numbers: bool,
    ) -> Inquiry<'a> {
        let mut overwrites = BTreeMap::new();
        for (position, record) in records.iter().enumerate() {
            if let Some(overwrite) = background.add(position, record) {
                overwrites.insert(position, overwrite);
            }
        }

        let subjects = std::mem::take(&mut background.subjects);
        let mut operations: BTreeMap<Op, Vec<usize>> = BTreeMap::new();
        let mut victories = Vec::new();
        for (position, record) in records.iter().enumerate() {
            if let Event::CoordElected { .. } = record.event {
                victories.push(position);
            }
            for op in subjects.ops(&record.event) {
                operations.entry(op).or_default().push(position);
            }
        }

        let causes = causes(records);
        let mut undelivered = FxHashMap::default();
        let lost_messages = lost_messages(records, &causes);
        for message in &lost_messages {
            let loss = if message.is_certain { message.lost } else { None };
            undelivered.insert(message.sent, loss);
        }
        Inquiry {
            header,
            records,
            has_line_numbers,
            has_states: records.iter().any(|record| record.state.is_some()),
            faults: std::mem::take(&mut background.faults).finish(),
            background,
            attempts: attempts::collect(records, &causes),
            causes,
            lost_messages,
            subjects,
            overwrites,
            undelivered,
            operations,
            victories,
        }
    }

    /// Describes the record at this position in a few words.
    pub(crate) fn phrase(&self, position: usize) -> String {
        let record = &self.records[position];
        match self.overwrites.get(&position) {
            Some(overwrite) => overwrite.phrase(record),
            None => crate::phrase(record),
        }
    }

    /// Creates a line of evidence that cites the record at this position.
    fn line(&self, position: usize, text: String) -> Line {
        let Record { at, t_ns, .. } = self.records[position];
        let time = if self.has_line_numbers { t_ns.to_string() } else { format_seconds(t_ns) };
        Line { text, at, time, is_detail: false, is_setback: false }
    }

    /// Formats the time of a record: `1.2345 s`.
    fn time(&self, position: usize) -> String {
        let t_ns = self.records[position].t_ns;
        if self.has_line_numbers {
            format!("line {t_ns}")
        } else {
            format!("{} s", format_seconds(t_ns))
        }
    }

    /// Returns the difference of two records' printed times, or 0 if a real clock was behind.
    fn elapsed(&self, from: usize, to: usize) -> u64 {
        self.printed_time(to).saturating_sub(self.printed_time(from))
    }

    /// Returns the time of a record without the digits that are not printed.
    fn printed_time(&self, position: usize) -> u64 {
        let t_ns = self.records[position].t_ns;
        if self.has_line_numbers { t_ns } else { t_ns - t_ns % PRINTED_RESOLUTION_NS }
    }

    /// Formats a length of time, which is in nanoseconds or lines.
    fn format_duration(&self, length: u64) -> String {
        if self.has_line_numbers {
            pluralize(length, "line")
        } else if length < 1_000_000_000 {
            format!("{:.1} ms", length as f64 / 1e6)
        } else {
            format!("{:.2} s", length as f64 / 1e9)
        }
    }

    fn group(&self, node: Node) -> Option<GroupId> {
        self.background.groups.get(&node.server()?).copied()
    }

    /// Returns the voters in a server's configuration, or none if it is joint or unknown.
    fn voters(&self, server: Server, position: usize) -> &[Server] {
        let changes = self.background.voters.get(&server);
        let latest = changes.and_then(|changes| changes.range(..=position).next_back());
        latest.map_or(&[], |(_, voters)| voters)
    }

    /// Whether the test simulates this server. Such a server does not record what it receives. A
    /// project's header also lists its servers as scripted, but has no voters.
    fn is_played_by_test(&self, server: Server) -> bool {
        self.header.scripted.contains(&server) && !self.header.voters.is_empty()
    }

    /// Says why the message sent at this position has not arrived, as the predicate of a sentence:
    /// `was lost (the link is cut)`. Returns `None` if it has arrived.
    fn describe_loss(&self, sent: usize, receiver: Node) -> Option<String> {
        self.describe_losses(sent, receiver, 1)
    }

    /// Like `describe_loss`, for a sentence about `count` messages with the same outcome.
    fn describe_losses(&self, sent: usize, receiver: Node, count: usize) -> Option<String> {
        let (was, has) = if count == 1 { ("was", "has") } else { ("were", "have") };

        // Give the reason if a record has one.
        let loss = self.undelivered.get(&sent)?.map(|lost| &self.records[lost].event);
        if let Some(Event::Lost { why, .. }) = loss {
            // The simulator records a loss if the receiver has no handler, but that is not a fault.
            let is_played = receiver.server().is_some_and(|server| self.is_played_by_test(server));
            if is_played && why.starts_with("the node does not serve") {
                return Some(format!("{was} not answered (the test plays this server)"));
            }
            return Some(format!("{was} lost ({})", escape_control(why)));
        }

        // Otherwise, mention it if the receiver was down or paused when the message was sent.
        let fault = self.faults.iter().find(|period| {
            period.fault != Fault::Cut
                && Node::from(period.server) == receiver
                && (period.from..period.to.unwrap_or(usize::MAX)).contains(&sent)
        });
        Some(match fault {
            Some(period) => format!("{has} no recorded arrival ({receiver} was {})", period.text),
            None => format!("{has} no recorded arrival"),
        })
    }
}
