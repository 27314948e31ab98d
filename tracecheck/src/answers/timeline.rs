//! The periods of a run: leaders, times without one, faults and operations.

use super::Inquiry;
use super::attempts::{Ending, Phase};
use super::elections::format_terms;
use super::operation::shorten;
use serde::Serialize;
use std::collections::BTreeMap;
use tracecheck_schema::{Event, GroupId, KvOutcome, Node, Op, Record, Role, Server, Term, Trace};

/// What a bar stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum BarKind {
    Leader,
    NoLeader,
    Fault,
    Succeeded,
    Failed,
    Unknown,
    Pending,
}

/// A period between two records.
#[derive(Clone, Debug)]
pub(crate) struct Bar {
    pub(crate) kind: BarKind,
    /// The name of its row on the time axis.
    pub(crate) row: String,
    pub(crate) from: usize,
    /// `None` if it lasts until the trace ends.
    pub(crate) to: Option<usize>,
    /// What happened, in a few words.
    pub(crate) label: String,
    /// The server that leads or has the fault.
    pub(crate) server: Option<Server>,
    /// The leader's term, or 0.
    pub(crate) term: Term,
    pub(crate) op: Option<Op>,
    pub(super) group: Option<GroupId>,
}

impl Bar {
    fn new(kind: BarKind, row: String, from: usize, label: String) -> Bar {
        Bar { kind, row, from, to: None, label, server: None, term: 0, op: None, group: None }
    }
}

/// Whether a record shows that its server runs Raft.
pub(super) fn is_raft(record: &Record) -> bool {
    record.state.is_some() || record.event.action().trace() == Trace::Etrace
}

/// The leaders of one Raft cluster.
#[derive(Default)]
struct Leadership {
    group: Option<GroupId>,
    bars: Vec<Bar>,
    /// The bar of each server that considers itself the leader.
    leaders: BTreeMap<Server, usize>,
    /// The bar of the current time without a leader.
    gap: Option<usize>,
}

impl Leadership {
    /// Notes the term that a server leads from this position on, if any.
    fn set(&mut self, server: Server, led_term: Option<Term>, position: usize) {
        // If that is a change, end the server's current bar and begin its next one.
        let current = self.leaders.get(&server).map(|index| self.bars[*index].term);
        if current != led_term {
            if let Some(index) = self.leaders.remove(&server) {
                self.bars[index].to = Some(position);
            }
            if let Some(term) = led_term {
                self.leaders.insert(server, self.bars.len());
                let bar =
                    self.bar(BarKind::Leader, position, format!("{server} leads term {term}"));
                self.bars.push(Bar { server: Some(server), term, ..bar });
            }
        }

        // Begin a gap when the last leader goes, and end it when a leader appears.
        if self.leaders.is_empty() {
            if self.gap.is_none() {
                self.gap = Some(self.bars.len());
                self.bars.push(self.bar(BarKind::NoLeader, position, "no leader".to_owned()));
            }
        } else if let Some(index) = self.gap.take() {
            self.bars[index].to = Some(position);
        }
    }

    fn bar(&self, kind: BarKind, position: usize, label: String) -> Bar {
        let row = self.group.map_or("leader".to_owned(), |group| format!("{group} leader"));
        Bar { group: self.group, ..Bar::new(kind, row, position, label) }
    }
}

/// What a record says about a server's leadership.
struct Standing {
    server: Server,
    /// The term that the server leads; `None` if it is not the leader.
    led_term: Option<Term>,
}

impl Standing {
    /// Returns `None` if the record does not show whether a server leads.
    fn of(record: &Record) -> Option<Standing> {
        if let Event::Crash { server_id } = record.event {
            return Some(Standing { server: server_id, led_term: None });
        }
        let server = record.server()?;
        let led_term = match (&record.event, record.state) {
            (Event::CoordElected { term, .. }, _) => Some(*term),
            (_, Some(state)) if state.role == Role::Leader => Some(state.term),
            (_, Some(_)) => None,
            // Other recorders write no states, but these events also show that a server does not
            // lead.
            (
                Event::ServerStart { .. } | Event::CoordStepDown { .. } | Event::Proposal { .. },
                None,
            ) => None,
            (_, None) => return None,
        };
        Some(Standing { server, led_term })
    }
}

impl Inquiry<'_> {
    /// Returns the periods in which a server considered itself the leader, and those in which none
    /// did, by cluster and then by time.
    pub(crate) fn leadership_bars(&self) -> Vec<Bar> {
        let mut clusters: BTreeMap<Option<GroupId>, Leadership> = BTreeMap::new();
        for (position, record) in self.records.iter().enumerate() {
            let Some(Standing { server, led_term }) = Standing::of(record) else { continue };
            let group = self.group(server.into());
            // Crashes and starts alone do not show that a group runs Raft.
            if !is_raft(record) && !clusters.contains_key(&group) {
                continue;
            }

            let cluster =
                clusters.entry(group).or_insert(Leadership { group, ..Leadership::default() });
            cluster.set(server, led_term, position);
            // Start a leader's bar at its CoordElected. The first record with the leader's state
            // is only the arrival of the last vote.
            if matches!(record.event, Event::CoordElected { .. }) {
                cluster.bars[cluster.leaders[&server]].from = position;
            }
        }

        let mut bars: Vec<Bar> = clusters.into_values().flat_map(|cluster| cluster.bars).collect();
        for bar in bars.iter_mut().filter(|bar| bar.kind == BarKind::NoLeader) {
            let terms = self.terms_without_winner(bar);
            if !terms.is_empty() {
                bar.label += &format!("; no winner in {}", format_terms(&terms));
            }
        }
        bars
    }

    /// Returns the terms whose elections began during a gap, and that no server won.
    fn terms_without_winner(&self, gap: &Bar) -> Vec<Term> {
        let mut terms = Vec::new();
        let mut won = Vec::new();
        for attempt in self.attempts.iter().filter(|attempt| attempt.phase == Phase::Election) {
            if self.group(attempt.candidate.into()) != gap.group {
                continue;
            }
            if attempt.ending() == Some(Ending::Won) {
                won.push(attempt.term);
            } else if (gap.from..gap.to.unwrap_or(usize::MAX)).contains(&attempt.start) {
                terms.push(attempt.term);
            }
        }
        terms.retain(|term| !won.contains(term));
        terms
    }

    pub(crate) fn fault_bars(&self) -> Vec<Bar> {
        let mut bars = Vec::new();
        // A page can start after the last record.
        for period in self.faults.iter().filter(|period| period.from < self.records.len()) {
            let row = period.server.to_string();
            let bar = Bar::new(BarKind::Fault, row, period.from, period.text.clone());
            bars.push(Bar { to: period.to, server: Some(period.server), ..bar });
        }
        bars
    }

    /// Returns a bar for each operation, in the row of its client. If the client wrote no trace,
    /// the bar is in the row of the server that the request reached.
    pub(crate) fn operation_bars(&self) -> Vec<Bar> {
        let mut bars = Vec::new();
        for op in self.operations() {
            let start = self.start_of(op);
            let row = match (&self.records[start].event, self.records[start].at.node) {
                (Event::Invoke { .. }, client) => client.to_string(),
                (
                    Event::PutRecvd { .. } | Event::GetRecvd { .. } | Event::KvRecv { .. },
                    Node::Server(server),
                ) => {
                    format!("via {server}")
                }
                _ => continue,
            };

            let completion = self.completion(op);
            let kind = match completion.map(|completion| completion.outcome) {
                None => BarKind::Pending,
                Some(KvOutcome::Failed {}) => BarKind::Failed,
                Some(KvOutcome::Unknown {}) => BarKind::Unknown,
                Some(_) => BarKind::Succeeded,
            };
            let outcome = match completion {
                Some(completion) => shorten(completion.outcome),
                None => "no result".to_owned(),
            };
            let label = format!("{} → {outcome}", self.name_operation(op));
            let to = completion.map(|completion| completion.position);
            bars.push(Bar { to, op: Some(op), ..Bar::new(kind, row, start, label) });
        }
        bars.sort_by_key(|bar| bar.from);
        bars
    }

    /// Returns how long a bar lasts, in nanoseconds or lines.
    pub(super) fn length(&self, bar: &Bar) -> u64 {
        self.elapsed(bar.from, bar.to.unwrap_or(self.records.len() - 1))
    }
}
