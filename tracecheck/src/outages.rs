//! Finds out when servers were down. A real process cannot record its own crash: its trace just
//! ends.
//!
//! - Choice: a first pass finds the last record of each incarnation, and a second pass adds a Crash
//!   after it. The judge never sees these records.
//! - Rejected: holding records back until each server's next one, which would keep the rest of the
//!   run in memory after a server is killed.

use crate::is_from_real_cluster;
use std::collections::{BTreeMap, BTreeSet};
use tracecheck_schema::{Event, Record, Server, Stamp};

/// Servers whose traces end within this many nanoseconds were stopped together.
const MAX_STOP_SPREAD_NS: u64 = 2_000_000_000;

/// A server that went down without a record of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outage {
    /// The server.
    pub server: Server,
    /// Its last record before it went down.
    pub last: Stamp,
    /// The time of that record.
    pub t_ns: u64,
    /// Whether other servers went on. If not, the whole cluster was stopped and later restarted.
    pub is_crash: bool,
}

/// One incarnation of a server. Its times are those of [`Outages::now`].
#[derive(Clone, Copy, Debug)]
struct Incarnation {
    start: u64,
    end: u64,
    last: Stamp,
    last_t_ns: u64,
    runs_raft: bool,
    /// Whether it would have more records if it were running: it runs Raft, whose timers keep
    /// firing, or a call to it has failed. Other nodes may just be idle.
    is_missed: bool,
}

/// Collects the outages of a run from its records, which must arrive in causal order and with their
/// recorded times.
#[derive(Debug, Default)]
pub struct Outages {
    incarnations: BTreeMap<Server, Vec<Incarnation>>,
    /// The servers whose crashes the trace records, as a test does.
    controlled: BTreeSet<Server>,
    /// The highest time of any server so far. Unlike a record's own time, it is not behind if that
    /// server's clock is.
    now: u64,
    is_real: bool,
}

impl Outages {
    /// Adds the next record.
    pub fn observe(&mut self, record: &Record) {
        if record.server().is_some() {
            self.now = self.now.max(record.t_ns);
        }
        match record.event {
            Event::Crash { server_id } => {
                self.controlled.insert(server_id);
            }
            Event::RpcFailed { to, .. } => {
                let callee = to.server().and_then(|to| self.incarnations.get_mut(&to)?.last_mut());
                if let Some(callee) = callee.filter(|callee| !callee.is_missed) {
                    // Date its end to the first failed call. Until then, it may have been idle.
                    callee.end = self.now;
                    callee.is_missed = true;
                }
            }
            _ => {}
        }

        // Extend the server's current incarnation to this record, or begin its next one.
        let Some(server) = record.server() else { return };
        let incarnations = self.incarnations.entry(server).or_default();
        let current = incarnations.pop_if(|current| current.last.inc == record.at.inc);
        let runs_raft = record.state.is_some() || current.is_some_and(|current| current.runs_raft);
        incarnations.push(Incarnation {
            start: current.map_or(self.now, |current| current.start),
            end: self.now,
            last: record.at,
            last_t_ns: record.t_ns,
            runs_raft,
            is_missed: runs_raft,
        });
        self.is_real |= is_from_real_cluster(record);
    }

    /// Returns the outages, by the last record before each.
    pub fn finish(&self) -> BTreeMap<Stamp, Outage> {
        let mut outages = BTreeMap::new();
        for (&server, incarnations) in &self.incarnations {
            if self.controlled.contains(&server) {
                continue;
            }
            for (index, incarnation) in incarnations.iter().enumerate() {
                // An incarnation had an outage if another one follows it, or if it is a real
                // server's last one and falls silent well before the run ends.
                let Incarnation { end, last, last_t_ns: t_ns, is_missed, .. } = *incarnation;
                let deadline = end.saturating_add(MAX_STOP_SPREAD_NS);
                let is_crash = match incarnations.get(index + 1) {
                    Some(next) => self.others_go_on(server, end, deadline.min(next.start)),
                    None if self.is_real && is_missed && self.now > deadline => {
                        self.others_go_on(server, end, deadline)
                    }
                    None => continue,
                };
                outages.insert(last, Outage { server, last, t_ns, is_crash });
            }
        }
        outages
    }

    /// Whether another server that had started at time `from` still ran after `until`.
    fn others_go_on(&self, server: Server, from: u64, until: u64) -> bool {
        for (other, incarnations) in &self.incarnations {
            let started = incarnations.partition_point(|incarnation| incarnation.start <= from);
            let Some(running) = incarnations[..started].last() else { continue };
            // A server that never restarts and is never missed may be idle, so it counts as
            // running.
            let may_be_idle = started == incarnations.len() && !running.is_missed;
            if *other != server && (running.end > until || may_be_idle) {
                return true;
            }
        }
        false
    }
}

impl Outage {
    /// Returns the record that shows the outage: a Crash that the server itself seems to record.
    pub fn record(&self) -> Record {
        let at = Stamp { seq: self.last.seq.saturating_add(1), ..self.last };
        let event = Event::Crash { server_id: self.server };
        Record { at, t_ns: self.t_ns, event, state: None, cause: None, clock: None }
    }
}
