//! The periods of a run: leaders, times without one, faults and operations.

use super::answer::format_terms;
use super::fault_periods::Fault;
use super::inquiry::Inquiry;
use super::operation::shorten;
use crate::attempts::{Ending, Phase};
use crate::leaders::{Leadership, Sign};
use crate::nemesis;
use crate::recording::is_raft;
use serde::Serialize;
use std::collections::BTreeMap;
use tracecheck_schema::{Action, Event, GroupId, KvOutcome, Node, Op, Server, Term};

const NO_START: &str = "it may have begun earlier";
const LATER_START: &str = "it may have begun later";
const NO_END: &str = "it may have ended without a record";

/// What a bar stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum BarKind {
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
pub struct Bar {
    pub kind: BarKind,
    /// The name of its row on the time axis.
    pub row: String,
    pub from: usize,
    /// `None` if it lasts until the trace ends.
    pub to: Option<usize>,
    /// What happened, in a few words.
    pub label: String,
    /// Why its length is uncertain, if it is.
    pub caveat: Option<&'static str>,
    /// The server that leads or has the fault.
    pub server: Option<Server>,
    /// The leader's term, or 0.
    pub term: Term,
    pub op: Option<Op>,
    pub(super) group: Option<GroupId>,
}

impl Bar {
    fn new(kind: BarKind, row: String, from: usize, label: String) -> Bar {
        Bar {
            kind,
            row,
            from,
            to: None,
            label,
            caveat: None,
            server: None,
            term: 0,
            op: None,
            group: None,
        }
    }
}

/// Creates a bar in the row of a group's leaders.
fn bar_of_group(kind: BarKind, group: Option<GroupId>, from: usize, label: String) -> Bar {
    let row = group.map_or("leader".to_owned(), |group| format!("{group} leader"));
    Bar { group, ..Bar::new(kind, row, from, label) }
}

impl Inquiry<'_> {
    /// Returns a server that others followed, but whose records the trace lacks. The times without
    /// a leader are then unknown.
    pub(super) fn unrecorded_leader(&self) -> Option<Server> {
        if self.background.is_partial {
            return None;
        }
        let recorded = self.raft_servers();
        let mut followed = self.records.iter().filter_map(|record| record.state?.leader_id);
        followed.find(|leader| !recorded.contains(leader) && !self.header.scripted.contains(leader))
    }

    /// Returns the periods in which a server considered itself the leader, and those in which none
    /// did, by cluster and then by time.
    #[doc(hidden)]
    pub fn leadership_bars(&self) -> Vec<Bar> {
        let mut bars = Vec::new();
        for (group, start) in self.cluster_starts() {
            // The gap that follows the leaders so far, unless one of them lasts to the end.
            let gap_from =
                |from| bar_of_group(BarKind::NoLeader, group, from, "no leader".to_owned());
            let caveat = if self.records_all(Action::ServerStart) { None } else { Some(NO_START) };
            let mut gap = Some(Bar { caveat, ..gap_from(start) });
            for leadership in self.background.leaders.all().iter().filter(|it| it.group == group) {
                let leader = self.leader_bar(leadership);
                // Records before a page have position 0.
                if leader.to == Some(0) {
                    continue;
                }
                if let Some(gap) = &gap
                    && gap.from < leadership.first_sign
                {
                    bars.push(Bar { to: Some(leadership.first_sign), ..gap.clone() });
                }
                gap = match (gap, leader.to) {
                    (Some(gap), Some(to)) if gap.from <= to => {
                        let caveat = leader.caveat.map(|_| NO_START);
                        Some(Bar { caveat, ..gap_from(to) })
                    }
                    (gap, Some(_)) => gap,
                    (_, None) => None,
                };
                bars.push(leader);
            }
            bars.extend(gap);
        }

        if self.unrecorded_leader().is_some() {
            bars.retain(|bar| bar.kind != BarKind::NoLeader);
        }
        for bar in bars.iter_mut().filter(|bar| bar.kind == BarKind::NoLeader) {
            let terms = self.terms_without_winner(bar);
            if !terms.is_empty() {
                bar.label += &format!("; no winner in {}", format_terms(&terms));
            }
        }
        bars
    }

    /// Returns the position at which each Raft cluster starts.
    fn cluster_starts(&self) -> BTreeMap<Option<GroupId>, usize> {
        let mut first_starts = BTreeMap::new();
        let mut clusters = BTreeMap::new();
        for (position, record) in self.records.iter().enumerate() {
            let group = self.group(record.at.node);
            // Without a state, only later records show that the server which starts runs Raft.
            if !self.has_states() && matches!(record.event, Event::ServerStart { .. }) {
                first_starts.entry(group).or_insert(position);
            }
            if is_raft(record) {
                clusters.entry(group).or_insert(*first_starts.get(&group).unwrap_or(&position));
            }
        }
        clusters
    }

    fn leader_bar(&self, leadership: &Leadership) -> Bar {
        let Leadership { server, group, term, from, end, .. } = *leadership;
        let caveat = match end {
            None if self.header.is_from_kit() => None,
            None => Some(NO_END),
            Some(end) if self.background.leaders.is_exact(end, &self.background.recording) => None,
            Some(end) if end.sign == Sign::Successor => {
                Some("the trace does not show when it ended")
            }
            Some(_) => Some("it may have ended earlier"),
        };
        let label = format!("{server} leads term {term}");
        let bar = bar_of_group(BarKind::Leader, group, from.position, label);
        Bar { to: end.map(|end| end.at.position), caveat, server: Some(server), term, ..bar }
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

    #[doc(hidden)]
    pub fn fault_bars(&self) -> Vec<Bar> {
        let mut bars = Vec::new();
        // A page can start after the last record.
        for period in self.faults.iter().filter(|period| period.from < self.records.len()) {
            let row = period.server.to_string();
            let bar = Bar::new(BarKind::Fault, row, period.from, period.text.clone());
            let has_known_end = period.to.is_some()
                || match period.fault {
                    Fault::Down => true,
                    Fault::Paused => self.records_all(Action::Resume),
                    Fault::Cut => self.records_all(Action::Heal),
                };
            // An outage counts from the server's last record, and other recorders write few.
            let is_estimate = !self.header.is_from_kit()
                && period.fault == Fault::Down
                && period.to.is_some()
                && self.records[period.from].server() == Some(period.server);
            let caveat =
                if has_known_end { is_estimate.then_some(LATER_START) } else { Some(NO_END) };
            bars.push(Bar { to: period.to, caveat, server: Some(period.server), ..bar });
        }
        for nemesis::Period { from, to, label } in nemesis::periods(self.records) {
            let bar = Bar::new(BarKind::Fault, "nemesis".to_owned(), from, label);
            bars.push(Bar { to: Some(to), ..bar });
        }
        bars
    }

    /// Returns a bar for each operation, in the row of its client. If the client wrote no trace,
    /// the bar is in the row of the server that the request reached first.
    #[doc(hidden)]
    pub fn operation_bars(&self) -> Vec<Bar> {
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
