//! Describes the faults that may explain a failure in a project's run.
//!
//! Choice: sentences. Rejected: rows among the events, because one partition would fill the table.

use crate::Witness;
use crate::columns::format_seconds;
use crate::order::Order;
use std::collections::BTreeSet;
use tracecheck_judge::wording::{join_and, pluralize};
use tracecheck_schema::{Event, KitEvent, Node, Record, Server};

/// The number of faults that a report describes, in addition to servers that are gone.
const MAX_FAULTS: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Gone,
    Crash,
    /// A real process cannot record its crash.
    Restart,
    Pause,
    Partition,
}

struct Fault {
    kind: Kind,
    /// The links that were cut, or the server paired with itself.
    links: Vec<(Server, Server)>,
    start_ns: u64,
    end_ns: Option<u64>,
}

/// Describes the faults that are closest in time to the witnesses, or to the end if there are none.
/// Servers that the witnesses had heard from come first. Returns `None` if there were no faults, or
/// the run is not a project's.
pub fn describe_faults(records: &[Record], witnesses: &[Witness]) -> Option<String> {
    records.iter().find(|record| matches!(record.event, Event::NodeStart {}))?;
    let mut order = Order::new();
    let mut times = Vec::new();
    for record in records {
        order.admit(record.at, record.cause);
        times.extend(witnesses.iter().find(|witness| witness.at == record.at).map(|_| record.t_ns));
    }
    let end = records.last()?.t_ns;
    let (first, last) = (*times.first().unwrap_or(&end), *times.last().unwrap_or(&end));
    let is_known =
        |server: Server| witnesses.iter().any(|witness| order.seen(witness.at, server.into()) > 0);

    let mut faults = collect(records);
    // Only a missing event can be explained by later faults, and only a complete run proves one.
    if !records.iter().any(|record| KitEvent::decode(&record.event) == Some(KitEvent::Settled)) {
        faults.retain(|fault| fault.start_ns <= last);
    }
    let total = faults.len();
    faults.sort_by_cached_key(|fault| {
        let before = first.saturating_sub(fault.end_ns.unwrap_or(end));
        let is_known = fault.links.iter().any(|(from, to)| is_known(*from) || is_known(*to));
        let distance = before.max(fault.start_ns.saturating_sub(last));
        (fault.kind != Kind::Gone, !is_known, distance, last.abs_diff(fault.start_ns))
    });
    // Repetitions of one fault must not crowd out the others.
    let mut seen = BTreeSet::new();
    faults.retain(|fault| seen.insert((fault.kind, fault.links[0].0)));
    faults.truncate(faults.partition_point(|fault| fault.kind == Kind::Gone) + MAX_FAULTS);
    faults.sort_by_key(|fault| fault.start_ns);

    let mut sentences: Vec<String> = faults.iter().map(Fault::describe).collect();
    if total > faults.len() {
        let others = pluralize((total - faults.len()) as u64, "more fault");
        sentences.push(format!("The trace has {others}."));
    }
    (total > 0).then(|| sentences.join(" "))
}

fn collect(records: &[Record]) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    for Record { at, t_ns, event, .. } in records {
        let (kind, link, begins) = match (event, at.node) {
            (&Event::Crash { server_id: id }, _) => (Kind::Crash, (id, id), true),
            (Event::NodeStart {}, Node::Server(id)) if at.inc > 1 => (Kind::Crash, (id, id), false),
            (&Event::Pause { server_id: id }, _) => (Kind::Pause, (id, id), true),
            (&Event::Resume { server_id: id }, _) => (Kind::Pause, (id, id), false),
            (&Event::Cut { from, to }, _) => (Kind::Partition, (from, to), true),
            (&Event::Heal { from, to }, _) => (Kind::Partition, (from, to), false),
            (Event::Logged { .. }, _) => {
                let Some(KitEvent::Gone { server: id }) = KitEvent::decode(event) else { continue };
                (Kind::Gone, (id, id), false)
            }
            _ => continue,
        };
        let new = |kind, end_ns| Fault { kind, links: vec![link], start_ns: *t_ns, end_ns };
        let ended = if kind == Kind::Gone { Kind::Crash } else { kind };
        let is_related = |fault: &&mut Fault| match begins {
            true => kind == Kind::Partition && fault.kind == kind && fault.start_ns == *t_ns,
            false => fault.kind == ended && fault.links.contains(&link),
        };
        match faults.iter_mut().rev().find(is_related) {
            Some(fault) if begins => fault.links.push(link),
            Some(fault) if kind == Kind::Gone => fault.kind = kind,
            Some(fault) => fault.end_ns = Some(*t_ns),
            None if begins || kind == Kind::Gone => faults.push(new(kind, None)),
            None if kind == Kind::Crash => faults.push(new(Kind::Restart, Some(*t_ns))),
            None => {}
        }
    }
    faults
}

impl Fault {
    fn describe(&self) -> String {
        let server = self.links[0].0;
        let start = format_seconds(self.start_ns);
        let until = |words: &str| {
            self.end_ns
                .map_or_else(String::new, |end| format!(" {words} {} s", format_seconds(end)))
        };
        match self.kind {
            Kind::Gone => format!("{server} crashed at {start} s and is gone for good."),
            Kind::Crash => format!("{server} crashed at {start} s{}.", until("and restarted at")),
            Kind::Restart => format!("{server} restarted at {start} s."),
            Kind::Pause => format!("{server} was paused from {start} s{}.", until("to")),
            Kind::Partition => {
                let link = |&(from, to): &(Server, Server)| match self.links.contains(&(to, from)) {
                    true => (from < to).then(|| format!("{from}↔{to}")),
                    false => Some(format!("{from}→{to}")),
                };
                let links: Vec<String> = self.links.iter().filter_map(link).collect();
                format!("A partition cut {} from {start} s{}.", join_and(&links), until("to"))
            }
        }
    }
}
