//! A recording of one implementation playing a script: its trace, split by script line, and the
//! verdicts.
//!
//! Every record belongs to the line that caused it, or to the start.

use super::story::Story;
use anyhow::bail;
use std::collections::VecDeque;
use tracecheck::read::Reader;
use tracecheck::schema::{Event, Header, Node, Record};
use tracecheck::{End, Judge, UNGRADED_RULES, Verdicts, Violation};

/// The virtual time between two lines of a script.
const LINE_INTERVAL_NS: u64 = 1_000_000;

/// The recorded run of a script.
#[derive(Debug)]
pub struct Recording {
    /// The header of the trace.
    pub header: Header,
    /// The records before the first line, followed by the records of each line.
    pub lines: Vec<Vec<Record>>,
    /// The first broken rule, if any.
    pub broken_rule: Option<BrokenRule>,
    /// The verdict on every rule.
    pub verdicts: Verdicts,
    /// Whether every step was played and every expectation held.
    pub is_complete: bool,
}

/// A broken rule.
#[derive(Debug)]
pub struct BrokenRule {
    /// The index into [`Recording::lines`] of the line that completes the violation.
    pub line: usize,
    /// The node whose record completes it.
    pub node: Node,
    /// The violation.
    pub violation: Violation,
}

impl Recording {
    /// Reads a trace of this story and checks it against every rule not in `ignored_rule`.
    ///
    /// # Errors
    ///
    /// Returns an error if the trace cannot be parsed, or continues after the last line of the
    /// script.
    pub fn read(
        trace: &str,
        story: &Story,
        ignored_rule: Option<&str>,
    ) -> anyhow::Result<Recording> {
        let (header, mut reader) = Reader::open(trace.as_bytes())?;
        let mut records = Vec::new();
        while let Some(next) = reader.next_record() {
            let (_, record) = next?;
            records.push(record);
        }
        // The record that ends the run belongs to no line.
        let last_record = records.pop_if(|record| matches!(record.event, Event::RunEnd { .. }));
        let lines = group_by_line(records, story)?;

        // A demo applies the same rules as the tests.
        let mut judge = Judge::new(&header);
        for id in UNGRADED_RULES {
            judge = judge.without(id);
        }
        for id in ignored_rule.unwrap_or_default().split_whitespace() {
            judge = judge.without(id);
        }

        // Judge the lines, and then the end. A violation at the end counts for the last line.
        let mut broken_rule = None;
        for (line, records) in lines.iter().enumerate() {
            let end = last_record.iter().filter(|_| line + 1 == lines.len());
            for record in records.iter().chain(end) {
                if let Some(violation) = judge.observe(record) {
                    broken_rule.get_or_insert(BrokenRule { line, node: record.at.node, violation });
                }
            }
        }
        let end = judge.end();
        let is_complete = end == End::Complete;
        Ok(Recording { header, lines, broken_rule, verdicts: judge.finish(end), is_complete })
    }

    /// Returns the first violation of the rule with this ID, if there is one.
    pub fn violation_of(&self, id: &str) -> Option<&Violation> {
        self.verdicts.failed().find(|violation| violation.rule.id == id)
    }

    /// Returns the number of records.
    pub fn event_count(&self) -> usize {
        self.lines.iter().map(Vec::len).sum()
    }
}

/// Assigns records to script lines by timestamp.
fn group_by_line(records: Vec<Record>, story: &Story) -> anyhow::Result<Vec<Vec<Record>>> {
    let mut rest: VecDeque<Record> = records.into();
    let mut now = 0;
    let mut lines = vec![take_until(&mut rest, now)];
    for line in story.lines() {
        now += LINE_INTERVAL_NS;
        // A sync takes as long as the disk needs, and nothing else happens in the meantime.
        if line.verb() == "sync"
            && let Some(next) = rest.front()
            && matches!(next.event, Event::Durable { .. })
        {
            now = now.max(next.t_ns);
        }
        lines.push(take_until(&mut rest, now));
    }
    match rest.front() {
        None => Ok(lines),
        Some(record) => {
            bail!("the trace continues after the last line of the script, with {record}")
        }
    }
}

/// Removes and returns the records up to this time.
fn take_until(rest: &mut VecDeque<Record>, now: u64) -> Vec<Record> {
    let end = rest.iter().position(|record| record.t_ns > now).unwrap_or(rest.len());
    rest.drain(..end).collect()
}
