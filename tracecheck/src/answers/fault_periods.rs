//! The periods in which servers were down, paused or partitioned.

use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use tracecheck_judge::wording::join_and;
use tracecheck_schema::{Event, KitEvent, Record, Server};

/// The kind of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Fault {
    Down,
    Paused,
    Cut,
}

/// A fault between the events at indexes `from` and `to`. `to` is `None` if the fault lasts until
/// the end.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct FaultPeriod {
    #[serde(skip)]
    pub(crate) server: Server,
    pub(crate) fault: Fault,
    pub(crate) from: usize,
    pub(crate) to: Option<usize>,
    /// For example `cut off from s2 and s3`.
    pub(crate) text: String,
    /// The start time. Several links can be cut at the same time, each with a separate event.
    #[serde(skip)]
    since: u64,
}

#[derive(Default)]
pub(crate) struct Faults {
    servers: Vec<Server>,
    /// The cut links, as (sender, receiver) pairs.
    cut: BTreeSet<(Server, Server)>,
    current: BTreeMap<(Server, Fault), FaultPeriod>,
    ended: Vec<FaultPeriod>,
    /// The latest incarnation of each server.
    incarnations: BTreeMap<Server, u32>,
}

impl Faults {
    pub(crate) fn new(servers: &[Server]) -> Faults {
        let servers = servers.to_vec();
        Faults { servers, ..Faults::default() }
    }

    /// Adds the record with this index.
    pub(crate) fn add(&mut self, index: usize, record: &Record) {
        let now = (index, record.t_ns);
        // The start of an incarnation may be in a file that was deleted.
        if let Some(server) = record.server()
            && self
                .incarnations
                .insert(server, record.at.inc)
                .is_some_and(|inc| inc < record.at.inc)
        {
            self.set(now, (server, Fault::Down), None);
        }
        match record.event {
            Event::Crash { server_id } => {
                self.set(now, (server_id, Fault::Paused), None);
                self.set(now, (server_id, Fault::Down), Some("down".to_owned()));
            }
            Event::Logged { .. } => {
                if let Some(KitEvent::Gone { server }) = KitEvent::decode(&record.event) {
                    self.set(now, (server, Fault::Down), Some("gone for good".to_owned()));
                }
            }
            Event::ServerStart { server_id } => self.set(now, (server_id, Fault::Down), None),
            Event::NodeStart {} => {
                if let Some(server) = record.server() {
                    self.set(now, (server, Fault::Down), None);
                }
            }
            Event::Pause { server_id } => {
                self.set(now, (server_id, Fault::Paused), Some("paused".to_owned()));
            }
            Event::Resume { server_id } => self.set(now, (server_id, Fault::Paused), None),
            Event::Cut { from, to } => {
                self.cut.insert((from, to));
                self.update_links(now, [from, to]);
            }
            Event::Heal { from, to } => {
                self.cut.remove(&(from, to));
                self.update_links(now, [from, to]);
            }
            _ => {}
        }
    }

    fn update_links(&mut self, now: (usize, u64), ends: [Server; 2]) {
        for server in ends {
            let text = self.describe_cuts(server);
            self.set(now, (server, Fault::Cut), text);
        }
    }

    /// Describes a server's cut links; `None` if there are none.
    fn describe_cuts(&self, server: Server) -> Option<String> {
        let others = || self.servers.iter().copied().filter(|other| *other != server);
        let cut_incoming: Vec<Server> =
            others().filter(|other| self.cut.contains(&(*other, server))).collect();
        let cut_outgoing: Vec<Server> =
            others().filter(|other| self.cut.contains(&(server, *other))).collect();
        let names = |servers: &[Server]| {
            let names: Vec<String> = servers.iter().map(Server::to_string).collect();
            if servers.len() > 1 && servers.len() == others().count() {
                "all".to_owned()
            } else {
                join_and(&names)
            }
        };
        match (&cut_incoming[..], &cut_outgoing[..]) {
            ([], []) => None,
            (cut_incoming, cut_outgoing) if cut_incoming == cut_outgoing => {
                Some(format!("cut off from {}", names(cut_incoming)))
            }
            ([], cut_outgoing) => Some(format!("cannot reach {}", names(cut_outgoing))),
            (cut_incoming, []) => Some(format!("receives nothing from {}", names(cut_incoming))),
            (cut_incoming, cut_outgoing) => Some(format!(
                "receives nothing from {}, cannot reach {}",
                names(cut_incoming),
                names(cut_outgoing)
            )),
        }
    }

    /// Sets the current description of a server's fault. `None` ends the fault.
    fn set(&mut self, (index, time): (usize, u64), link: (Server, Fault), text: Option<String>) {
        if let Some(period) = self.current.get_mut(&link) {
            match text {
                Some(text) if period.text == text => return,
                Some(text) if period.since == time => return period.text = text,
                _ => {}
            }
        }
        if let Some(period) = self.current.remove(&link)
            && period.since != time
            && index > 0
        {
            self.ended.push(FaultPeriod { to: Some(index), ..period });
        }
        if let Some(text) = text {
            let (server, fault) = link;
            self.current.insert(
                link,
                FaultPeriod { server, fault, from: index, to: None, text, since: time },
            );
        }
    }

    /// Returns all faults, ordered by start time.
    pub(crate) fn finish(self) -> Vec<FaultPeriod> {
        let mut periods: Vec<FaultPeriod> =
            self.ended.into_iter().chain(self.current.into_values()).collect();
        periods.sort_by_key(|period| (period.from, period.server, period.fault));
        periods
    }
}
