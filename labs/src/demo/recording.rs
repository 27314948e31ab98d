//! A recording of one implementation playing a script: its trace, split by script line, and the
//! verdicts.
//!
//! Every record belongs to the line that caused it, or to the start.

use super::story::Story;
use anyhow::bail;
use std::collections::VecDeque;
use tracecheck::read::Reader;
use tracecheck::schema::{Event, Header, Record};
use tracecheck::{End, Judge, Verdicts, Violation};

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
}

/// A broken rule.
#[derive(Debug)]
pub struct BrokenRule {
    /// The index into [`Recording::lines`]. That line's last record completes the violation.
    pub line: usize,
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
        let is_end = |record: &Record| matches!(record.event, Event::RunEnd { .. });
        let end = records.pop_if(|record| is_end(record));
        let mut lines = group_by_line(records, story)?;
        let ignored_ids = ignored_rule.unwrap_or_default().split_whitespace();
        let mut judge = ignored_ids.fold(Judge::new(&header), Judge::without);
        let mut broken_rule = None;
        'all: for (line_index, line) in lines.iter_mut().enumerate() {
            for index in 0..line.len() {
                if let Some(violation) = judge.observe(&line[index]) {
                    // Records after the violation are not shown.
                    line.truncate(index + 1);
                    broken_rule = Some(BrokenRule { line: line_index, violation });
                    break 'all;
                }
            }
        }
        match (&broken_rule, end) {
            (Some(broken_rule), _) => lines.truncate(broken_rule.line + 1),
            (None, Some(end)) => {
                if let Some(violation) = judge.observe(&end) {
                    broken_rule = Some(BrokenRule { line: lines.len() - 1, violation });
                }
            }
            (None, None) => {}
        }
        let end = if broken_rule.is_some() { End::Stopped } else { judge.end() };
        Ok(Recording { header, lines, broken_rule, verdicts: judge.finish(end) })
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
        let next = rest.front().filter(|record| matches!(record.event, Event::Durable { .. }));
        if let Some(synced) = next.filter(|_| line.verb() == "sync") {
            now = now.max(synced.t_ns);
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
