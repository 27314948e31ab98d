//! What happened in this run?

use super::answer::{Answer, Line};
use super::inquiry::Inquiry;
use super::timeline::{Bar, BarKind};
use indexmap::IndexMap;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use tracecheck_judge::wording::{join_and, pluralize};
use tracecheck_schema::{EntryId, Event, Index, Node, Op, Server};

/// The number of overwrites that a summary lists, and of operations for each.
const MAX_OVERWRITES: usize = 10;

/// A fault that several servers had at the same time, as those on one side of a partition do.
struct SharedFault {
    bar: Bar,
    servers: BTreeSet<Server>,
}

/// The operations in a server's log, by index.
type LoggedOperations = BTreeMap<Index, Op>;

impl Inquiry<'_> {
    /// Summarizes the leaders, faults, overwrites and operations of the run, leaving out what it
    /// does not have. Lists at most `max_operations`: those that did not succeed, then the slowest.
    pub fn summary(&self, max_operations: usize) -> Vec<Answer> {
        let answers = [
            self.summarize_leaders(),
            self.summarize_faults(),
            self.summarize_overwrites(),
            self.summarize_operations(max_operations),
        ];
        answers.into_iter().flatten().collect()
    }

    fn summarize_leaders(&self) -> Option<Answer> {
        let mut bars = self.leadership_bars();
        let unrecorded_leader = self.unrecorded_leader();
        if bars.is_empty() && unrecorded_leader.is_none() {
            return None;
        }
        bars.sort_by_key(|bar| bar.from);
        let mut lines = Vec::new();
        for bar in &bars {
            let scope = bar.group.map_or_else(String::new, |group| format!("{group}: "));
            let line = self.bar_line(bar, &format!("{scope}{}", bar.label));
            lines.push(Line { is_setback: bar.kind == BarKind::NoLeader, ..line });
        }

        let (gaps, leaders): (Vec<&Bar>, Vec<&Bar>) =
            bars.iter().partition(|bar| bar.kind == BarKind::NoLeader);
        let mut sentences = Vec::new();
        if !leaders.is_empty() {
            let terms: BTreeSet<_> = leaders.iter().map(|bar| (bar.group, bar.term)).collect();
            sentences.push(format!("{} had a leader.", pluralize(terms.len() as u64, "term")));
            if let Some(longest) = gaps.iter().max_by_key(|gap| self.length(gap)) {
                let length = self.format_duration(self.length(longest));
                let start = self.time(longest.from);
                let is_exact = leaders.iter().all(|bar| bar.caveat.is_none());
                let known = if is_exact { "" } else { " known" };
                sentences.push(format!(
                    "The longest{known} time without one was {length}, from {start}."
                ));
            }
        }
        if let Some(leader) = unrecorded_leader {
            sentences.push(format!(
                "A server followed {leader}, whose records are missing, so the leaders are not \
                 fully known."
            ));
        }
        if let Some(stall) = self.missing_leader() {
            sentences.push(stall);
        }
        Some(Answer { title: "Leaders".to_owned(), conclusion: sentences.join(" "), lines })
    }

    fn summarize_faults(&self) -> Option<Answer> {
        // Write one line for all faults with the same start, length and label.
        let mut faults: IndexMap<_, SharedFault> = IndexMap::new();
        for bar in self.fault_bars() {
            let key = (self.records[bar.from].t_ns, self.length(&bar), bar.label.clone());
            let server = bar.server;
            let fault = faults.entry(key).or_insert(SharedFault { bar, servers: BTreeSet::new() });
            if let Some(server) = server {
                fault.servers.insert(server);
            }
        }
        let mut lines = Vec::new();
        for SharedFault { bar, servers } in faults.values() {
            let names: Vec<String> = servers.iter().map(Server::to_string).collect();
            let subject = if names.is_empty() { bar.row.clone() } else { join_and(&names) };
            let label = format!("{subject}: {}", bar.label);
            let is_instant = bar.to == Some(bar.from);
            lines.push(if is_instant {
                self.line(bar.from, label)
            } else {
                self.bar_line(bar, &label)
            });
        }

        let is_loss = |event: &Event| matches!(event, Event::Lost { .. } | Event::RpcLost { .. });
        let losses = self.records.iter().filter(|record| is_loss(&record.event)).count();
        if losses == 0 && lines.is_empty() {
            return None;
        }
        let conclusion = match losses {
            0 => String::new(),
            _ => format!(
                "The {} records {}.",
                self.extent(),
                pluralize(losses as u64, "lost message")
            ),
        };
        Some(Answer { title: "Faults".to_owned(), conclusion, lines })
    }

    fn summarize_overwrites(&self) -> Option<Answer> {
        // Replay the logs up to the last listed overwrite, to name the operations that each
        // removes.
        let last_listed = *self.overwrites.keys().take(MAX_OVERWRITES).next_back()?;
        let mut logs: BTreeMap<Node, LoggedOperations> = BTreeMap::new();
        let mut lines = Vec::new();
        for (position, record) in self.records[..=last_listed].iter().enumerate() {
            let log = logs.entry(record.at.node).or_default();
            if let Some(line) = self.overwrite_line(position, log) {
                lines.push(line);
            }
            self.update_log(log, &record.event);
        }

        let count = self.overwrites.len();
        let mut conclusion =
            format!("{} removed entries from a log.", pluralize(count as u64, "write"));
        if count > MAX_OVERWRITES {
            conclusion += &format!(" The list has the first {MAX_OVERWRITES}.");
        }
        Some(Answer { title: "Overwritten entries".to_owned(), conclusion, lines })
    }

    /// Returns the line for the record at this position, if it removes entries from `log`.
    fn overwrite_line(&self, position: usize, log: &LoggedOperations) -> Option<Line> {
        let removed = log.range(self.overwrites.get(&position)?.indexes());
        let mut ops: Vec<String> = removed.map(|(_, op)| op.to_string()).collect();
        if ops.len() > MAX_OVERWRITES {
            ops.truncate(MAX_OVERWRITES);
            ops.push("more".to_owned());
        }

        let mut text = format!("{} {}", self.records[position].at.node, self.phrase(position));
        if !ops.is_empty() {
            text += &format!(", which removes {}", join_and(&ops));
        }
        Some(self.line(position, text))
    }

    /// Applies an event to its server's log. A write replaces the log's end, and a restart all of
    /// it.
    fn update_log(&self, log: &mut LoggedOperations, event: &Event) {
        let (from, entries): (Index, &[EntryId]) = match event {
            Event::LogWrite { from, entries, .. } if *from > 0 => (*from, entries),
            Event::Restored { entries, .. } => (0, entries),
            Event::ServerStart { .. } => (0, &[]),
            _ => return,
        };
        log.split_off(&from);
        for &EntryId(index, _, digest) in entries {
            if let Some(op) = self.subjects.op_in_entry(digest) {
                log.insert(index, op);
            }
        }
    }

    fn summarize_operations(&self, max_operations: usize) -> Option<Answer> {
        let mut bars = self.operation_bars();
        if bars.is_empty() {
            return None;
        }

        // Count the operations by outcome.
        let mut counts = Vec::new();
        for (kind, words) in [
            (BarKind::Succeeded, "succeeded"),
            (BarKind::Failed, "failed"),
            (BarKind::Unknown, "with an unknown outcome"),
            (BarKind::Pending, "without a result"),
        ] {
            match bars.iter().filter(|bar| bar.kind == kind).count() {
                0 => {}
                count => counts.push(format!("{count} {words}")),
            }
        }
        let mut conclusion =
            format!("{}: {}.", pluralize(bars.len() as u64, "operation"), join_and(&counts));

        // Sort the failures before the successes, and each from slowest to fastest.
        bars.sort_by_key(|bar| (bar.kind == BarKind::Succeeded, Reverse(self.length(bar))));
        let successes = &bars[bars.partition_point(|bar| bar.kind != BarKind::Succeeded)..];
        if successes.len() > 1 {
            let median = self.format_duration(self.length(&successes[successes.len() / 2]));
            let longest = self.format_duration(self.length(&successes[0]));
            conclusion += &format!(" Successes took {median} (median) and at most {longest}.");
        }
        if bars.len() > max_operations {
            conclusion += &format!(
                " The list has {max_operations}: those that did not succeed, then the slowest."
            );
            bars.truncate(max_operations);
        }

        let mut lines = Vec::new();
        for bar in &bars {
            lines.push(Line {
                is_setback: bar.kind != BarKind::Succeeded,
                ..self.bar_line(bar, &bar.label)
            });
        }
        Some(Answer { title: "Operations".to_owned(), conclusion, lines })
    }

    fn bar_line(&self, bar: &Bar, label: &str) -> Line {
        let length = self.format_duration(self.length(bar));
        let end = match (bar.to, bar.caveat) {
            (None, None) => format!(", until the {} ends", self.extent()),
            _ => String::new(),
        };
        let caveat = bar.caveat.map_or_else(String::new, |caveat| format!("; {caveat}"));
        self.line(bar.from, format!("{label} ({length}{end}{caveat})"))
    }
}
