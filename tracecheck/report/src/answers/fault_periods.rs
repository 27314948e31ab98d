//! The periods in which servers were down, paused or partitioned.

use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use tracecheck_judge::wording::join_and;
use tracecheck_schema::{Event, KitEvent, Record, Server};

/// The kind of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Fault {
    Down,
    Paused,
    Cut,
}

/// A fault between the events at indexes `from` and `to`. `to` is `None` if the fault lasts until
/// the end.
#[derive(Clone, Debug, Serialize)]
pub struct FaultPeriod {
    #[serde(skip)]
    pub server: Server,
    pub fault: Fault,
    pub from: usize,
    pub to: Option<usize>,
    /// For example `cut off from s2 and s3`.
    pub text: String,
    /// The start time. Several links can be cut at the same time, each with a separate event.
    #[serde(skip)]
    start_ns: u64,
}

/// The index and the time of a record.
#[derive(Clone, Copy)]
struct Moment {
    index: usize,
    t_ns: u64,
}

/// Collects the periods from the records of a run.
#[derive(Default)]
pub struct Faults {
    servers: Vec<Server>,
    /// The cut links, as (sender, receiver) pairs.
    cut: BTreeSet<(Server, Server)>,
    current: BTreeMap<(Server, Fault), FaultPeriod>,
    ended: Vec<FaultPeriod>,
    /// The latest incarnation of each server.
    incarnations: BTreeMap<Server, u32>,
}

impl Faults {
    pub fn new(servers: &[Server]) -> Faults {
        let servers = servers.to_vec();
        Faults { servers, ..Faults::default() }
    }

    /// Adds the record with this index.
    pub fn add(&mut self, index: usize, record: &Record) {
        let now = Moment { index, t_ns: record.t_ns };

        // Any record of a new incarnation shows that its server is up again. The record of the
        // start itself may be in a file that was deleted.
        if let Some(server) = record.server() {
            let previous = self.incarnations.insert(server, record.at.inc);
            if previous.is_some_and(|inc| inc < record.at.inc) {
                self.end(now, server, Fault::Down);
            }
        }

        match record.event {
            Event::Crash { server_id } => {
                self.end(now, server_id, Fault::Paused);
                self.begin(now, server_id, Fault::Down, "down".to_owned());
            }
            Event::Logged { .. } => {
                if let Some(KitEvent::Gone { server }) = KitEvent::decode(&record.event) {
                    self.begin(now, server, Fault::Down, "gone for good".to_owned());
                }
            }
            Event::ServerStart { server_id } => self.end(now, server_id, Fault::Down),
            Event::NodeStart {} => {
                if let Some(server) = record.server() {
                    self.end(now, server, Fault::Down);
                }
            }
            Event::Pause { server_id } => {
                self.begin(now, server_id, Fault::Paused, "paused".to_owned());
            }
            Event::Resume { server_id } => self.end(now, server_id, Fault::Paused),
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

    /// Updates the periods of both ends of a link that was cut or healed.
    fn update_links(&mut self, now: Moment, ends: [Server; 2]) {
        for server in ends {
            match self.describe_cuts(server) {
                Some(text) => self.begin(now, server, Fault::Cut, text),
                None => self.end(now, server, Fault::Cut),
            }
        }
    }

    /// Describes a server's cut links; `None` if there are none.
    fn describe_cuts(&self, server: Server) -> Option<String> {
        let mut peer_count = 0;
        let mut incoming = Vec::new();
        let mut outgoing = Vec::new();
        for &peer in self.servers.iter().filter(|peer| **peer != server) {
            peer_count += 1;
            if self.cut.contains(&(peer, server)) {
                incoming.push(peer);
            }
            if self.cut.contains(&(server, peer)) {
                outgoing.push(peer);
            }
        }
        if incoming.is_empty() && outgoing.is_empty() {
            return None;
        }
        if incoming == outgoing {
            return Some(format!("cut off from {}", name_peers(&incoming, peer_count)));
        }

        let mut parts = Vec::new();
        if !incoming.is_empty() {
            parts.push(format!("receives nothing from {}", name_peers(&incoming, peer_count)));
        }
        if outgoing.len() == peer_count {
            parts.push("cannot reach any server".to_owned());
        } else if !outgoing.is_empty() {
            parts.push(format!("cannot reach {}", name_peers(&outgoing, peer_count)));
        }
        Some(parts.join(", "))
    }

    /// Begins a period with this description, and ends the server's previous one of this kind.
    fn begin(&mut self, now: Moment, server: Server, fault: Fault, text: String) {
        // Continue the current period if nothing has changed, or if it began at this very time.
        if let Some(period) = self.current.get_mut(&(server, fault))
            && (period.text == text || period.start_ns == now.t_ns)
        {
            period.text = text;
            return;
        }

        self.end(now, server, fault);
        let period =
            FaultPeriod { server, fault, from: now.index, to: None, text, start_ns: now.t_ns };
        self.current.insert((server, fault), period);
    }

    /// Ends a server's current period of this kind, if it has one.
    fn end(&mut self, now: Moment, server: Server, fault: Fault) {
        let Some(period) = self.current.remove(&(server, fault)) else { return };
        // Drop a cut or a pause that took no time, and any period that is over by the first record.
        // Records before the first one also have index 0.
        if (period.start_ns != now.t_ns || fault == Fault::Down) && now.index > 0 {
            self.ended.push(FaultPeriod { to: Some(now.index), ..period });
        }
    }

    /// Returns all faults, ordered by start time.
    pub fn finish(self) -> Vec<FaultPeriod> {
        let mut periods: Vec<FaultPeriod> =
            self.ended.into_iter().chain(self.current.into_values()).collect();
        periods.sort_by_key(|period| (period.from, period.server, period.fault));
        periods
    }
}

/// Names some of a server's `peer_count` peers: `s2 and s3`, or `all`.
fn name_peers(peers: &[Server], peer_count: usize) -> String {
    if peers.len() > 1 && peers.len() == peer_count {
        return "all".to_owned();
    }
    let names: Vec<String> = peers.iter().map(Server::to_string).collect();
    join_and(&names)
}
