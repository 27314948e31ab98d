//! Finds out when servers were down. A real process cannot record its own crash: its trace just
//! ends.
//!
//! - Choice: a first pass finds the last record of each incarnation, and a second pass adds a Crash
//!   after it. The judge never sees these records.
//! - Rejected: holding records back until each server's next one, which would keep the rest of the
//!   run in memory after a server is killed.

use crate::is_from_real_cluster;
use crate::recording::is_raft;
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

/// A time on the run's clock: the highest time, in nanoseconds, that any server has recorded so
/// far. Unlike a record's own time, it does not lag when the recording server's clock does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct RunTime(u64);

impl RunTime {
    fn plus_ns(self, ns: u64) -> RunTime {
        RunTime(self.0.saturating_add(ns))
    }
}

/// One incarnation of a server: the time from its start until it stops.
#[derive(Clone, Copy, Debug)]
struct Incarnation {
    start: RunTime,
    end: RunTime,
    last_record: Stamp,
    /// The time of the last record, on the server's own clock.
    last_record_t_ns: u64,
    runs_raft: bool,
    /// Whether a call to the server has failed since its last record.
    has_failed_call: bool,
}

impl Incarnation {
    /// Whether it may be running although it writes no more records. A Raft server is never idle,
    /// but its trace is if heartbeats are not recorded.
    fn may_be_idle(&self, has_heartbeats: bool) -> bool {
        let keeps_recording = self.runs_raft && has_heartbeats;
        !keeps_recording && !self.has_failed_call
    }
}

/// Collects the outages of a run from its records, which must arrive in causal order and with their
/// recorded times.
#[derive(Debug, Default)]
pub struct Outages {
    incarnations: BTreeMap<Server, Vec<Incarnation>>,
    /// The servers whose crashes a test has recorded, so that none need to be inferred.
    with_recorded_crashes: BTreeSet<Server>,
    now: RunTime,
    /// Whether the servers are real processes, not simulated ones.
    is_real_cluster: bool,
    /// Whether a heartbeat leaves records on both the leader and the follower.
    has_heartbeats: bool,
}

impl Outages {
    /// Adds the next record.
    pub fn observe(&mut self, record: &Record) {
        if record.server().is_some() {
            self.now = self.now.max(RunTime(record.t_ns));
            self.is_real_cluster |= is_from_real_cluster(record);
        }
        self.has_heartbeats |= matches!(record.event, Event::Send { .. } | Event::Recv { .. });
        self.observe_failure(&record.event);
        if let Some(server) = record.server() {
            self.extend_incarnation(server, record);
        }
    }

    /// Notes a recorded crash, or a failed call to a server.
    fn observe_failure(&mut self, event: &Event) {
        match *event {
            Event::Crash { server_id } => {
                self.with_recorded_crashes.insert(server_id);
            }
            Event::RpcFailed { to, .. } => {
                // Date the callee's end to the first failed call. Until then, it may have been
                // idle.
                if let Some(server) = to.server()
                    && let Some(incarnations) = self.incarnations.get_mut(&server)
                    && let Some(callee) = incarnations.last_mut()
                    && callee.may_be_idle(self.has_heartbeats)
                {
                    callee.end = self.now;
                    callee.has_failed_call = true;
                }
            }
            _ => {}
        }
    }

    /// Extends the server's current incarnation to this record, or begins its next one.
    fn extend_incarnation(&mut self, server: Server, record: &Record) {
        let incarnations = self.incarnations.entry(server).or_default();
        match incarnations.last_mut() {
            Some(current) if current.last_record.inc == record.at.inc => {
                current.end = self.now;
                current.last_record = record.at;
                current.last_record_t_ns = record.t_ns;
                current.runs_raft |= is_raft(record);
                current.has_failed_call = false;
            }
            _ => incarnations.push(Incarnation {
                start: self.now,
                end: self.now,
                last_record: record.at,
                last_record_t_ns: record.t_ns,
                runs_raft: is_raft(record),
                has_failed_call: false,
            }),
        }
    }

    /// Returns the outages, by the last record before each.
    pub fn finish(&self) -> BTreeMap<Stamp, Outage> {
        let mut outages = BTreeMap::new();
        for (&server, incarnations) in &self.incarnations {
            if self.with_recorded_crashes.contains(&server) {
                continue;
            }
            for (index, incarnation) in incarnations.iter().enumerate() {
                // An incarnation had an outage if another one follows it, or if it is a real
                // server's last one and falls silent well before the run ends.
                let Incarnation { end, last_record: last, last_record_t_ns: t_ns, .. } =
                    *incarnation;
                let deadline = end.plus_ns(MAX_STOP_SPREAD_NS);
                let fell_silent =
                    !incarnation.may_be_idle(self.has_heartbeats) && self.now > deadline;
                let is_crash = match incarnations.get(index + 1) {
                    Some(next) => self.others_go_on(server, end, deadline.min(next.start)),
                    None if self.is_real_cluster && fell_silent => {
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
    fn others_go_on(&self, server: Server, from: RunTime, until: RunTime) -> bool {
        for (other, incarnations) in &self.incarnations {
            let started = incarnations.partition_point(|incarnation| incarnation.start <= from);
            let Some(running) = incarnations[..started].last() else { continue };
            // Count a server as running if it may just be idle and does not restart later.
            let restarts_later = started < incarnations.len();
            let may_be_idle = running.may_be_idle(self.has_heartbeats) && !restarts_later;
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
