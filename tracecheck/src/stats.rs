//! Run statistics: events, elections, leaders, commits and messages.
//!
//! Memory use grows with the number of elections, not with the number of records.

use crate::attempts::{Attempts, Phase};
use crate::leaders::{Leaders, Leadership};
use crate::outages::Outage;
use crate::recording::Recording;
use std::collections::BTreeMap;
use tracecheck_schema::{
    Action, Event, GroupId, Header, Index, Kind, KvKind, KvOutcome, Node, Record, Server, Term,
    Trace,
};

/// Statistics for one run.
#[derive(Clone, Debug)]
pub struct Stats {
    /// The trace header.
    pub header: Header,
    /// The number of records.
    pub records: u64,
    /// The time of the last record, in nanoseconds since the start of the run.
    pub end_ns: u64,
    /// Whether the trace has a RunEnd.
    pub ended: bool,
    /// The number of events by name.
    pub actions: BTreeMap<&'static str, u64>,
    /// The number of events by node.
    pub nodes: BTreeMap<Node, u64>,
    /// The highest term of any server.
    pub highest_term: Term,
    /// The number of candidacies.
    pub attempts: u64,
    /// The leaders, in election order.
    pub leaders: Vec<Reign>,
    /// The number of indexes that were committed.
    pub commits: u64,
    /// The highest committed index.
    pub committed: Index,
    /// Each server's last applied index, including its own snapshots, and the number of operations
    /// that it applied.
    pub applied: BTreeMap<Server, (Index, u64)>,
    /// Messages by kind.
    pub messages: BTreeMap<Kind, Traffic>,
    /// Client operations, by outcome.
    pub operations: Operations,
    /// Key/value service messages by kind. The trace does not show which of them were lost.
    pub kv_messages: BTreeMap<KvKind, Traffic>,
    /// The number of lost messages whose kind is not recorded in the trace.
    pub lost_unknown: u64,
    /// The time of the latest new commit.
    last_commit_ns: u64,
    /// The longest period without a new commit, up to that time.
    commit_gap: Gap,
    /// The number of crashes among the outages.
    unrecorded_crashes: u64,
    /// The highest committed index of each group.
    committed_by_group: BTreeMap<Option<GroupId>, Index>,
    recording: Recording,
    leaderships: Leaders,
    candidacies: Attempts,
}

/// The period during which a server was the leader of a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reign {
    /// The leader.
    pub server: Server,
    /// The term.
    pub term: Term,
    /// The start, in nanoseconds since the start of the run.
    pub from_ns: u64,
    /// The end, or `None` if the server was still the leader when the run ended.
    pub until_ns: Option<u64>,
}

impl Reign {
    fn of(leadership: &Leadership) -> Reign {
        let Leadership { server, term, from, end, .. } = *leadership;
        let until_ns = end.map(|end| end.at.t_ns.max(from.t_ns));
        Reign { server, term, from_ns: from.t_ns, until_ns }
    }
}

/// Client operation counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Operations {
    /// Invoked.
    pub invoked: u64,
    /// Returned with a result.
    pub answered: u64,
    /// Failed without effect.
    pub failed: u64,
    /// Returned with an unknown outcome.
    pub unknown: u64,
}

/// Message counts for one kind of message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Sent.
    pub sent: u64,
    /// Handled. A duplicate delivery counts twice.
    pub handled: u64,
    /// Lost.
    pub lost: u64,
}

/// The start and end of a period in which some event did not occur, in nanoseconds since the start
/// of the run.
pub type Gap = (u64, u64);

impl Stats {
    /// Creates empty statistics.
    pub fn new(header: Header) -> Stats {
        Stats {
            committed_by_group: BTreeMap::new(),
            recording: Recording::new(&header),
            leaderships: Leaders::new(&header),
            candidacies: Attempts::new(&header),
            header,
            records: 0,
            end_ns: 0,
            ended: false,
            actions: BTreeMap::new(),
            nodes: BTreeMap::new(),
            highest_term: 0,
            attempts: 0,
            leaders: Vec::new(),
            commits: 0,
            committed: 0,
            applied: BTreeMap::new(),
            messages: BTreeMap::new(),
            operations: Operations::default(),
            kv_messages: BTreeMap::new(),
            lost_unknown: 0,
            last_commit_ns: 0,
            commit_gap: (0, 0),
            unrecorded_crashes: 0,
        }
    }

    /// Adds the next record.
    pub fn observe(&mut self, record: &Record) {
        self.records += 1;
        self.end_ns = self.end_ns.max(record.t_ns);
        *self.actions.entry(record.event.action().name()).or_default() += 1;
        *self.nodes.entry(record.at.node).or_default() += 1;
        if let Some(state) = record.state {
            self.highest_term = self.highest_term.max(state.term);
        }
        self.recording.observe(record);
        self.follow_elections(record);
        self.count(record);
    }

    fn follow_elections(&mut self, record: &Record) {
        let position = usize::try_from(self.records).unwrap_or(usize::MAX);
        if let Some(attempt) = self.candidacies.observe(position, record)
            && attempt.phase == Phase::Election
        {
            self.attempts += 1;
            self.highest_term = self.highest_term.max(attempt.term);
        }

        // Copy only what this record can have changed.
        let unsettled: Vec<usize> = self.leaderships.unsettled().collect();
        self.leaderships.observe(position, record);
        let all = self.leaderships.all();
        self.leaders.extend(all.iter().skip(self.leaders.len()).map(Reign::of));
        for index in unsettled {
            self.leaders[index] = Reign::of(&all[index]);
        }
    }

    /// Whether the trace shows when the reign at this index of `leaders` ended, or that it did not.
    /// Other recorders need not record that a leader steps down.
    pub fn is_end_known(&self, index: usize) -> bool {
        match self.leaderships.all().get(index).and_then(|leadership| leadership.end) {
            Some(end) => self.leaderships.is_exact(end, &self.recording),
            None => self.header.is_from_kit(),
        }
    }

    fn count(&mut self, record: &Record) {
        let server = record.server();
        match record.event {
            Event::CoordCommit { index, .. } => {
                let group = server.and_then(|server| self.leaderships.group(server));
                self.commit(group, index, record.t_ns);
            }
            Event::Apply { index, .. } => {
                if let Some(server) = server {
                    let (last_applied, count) = self.applied.entry(server).or_default();
                    *last_applied = index;
                    *count += 1;
                }
            }
            Event::SnapshotInstalled { index, .. } => {
                if let Some(server) = server {
                    let (last_applied, _) = self.applied.entry(server).or_default();
                    *last_applied = index;
                }
            }
            Event::Send { kind, .. } => self.messages.entry(kind).or_default().sent += 1,
            Event::Recv { kind, .. } => self.messages.entry(kind).or_default().handled += 1,
            Event::KvSend { kind, .. } => self.kv_messages.entry(kind).or_default().sent += 1,
            Event::KvRecv { kind, .. } => self.kv_messages.entry(kind).or_default().handled += 1,
            Event::Invoke { .. } => self.operations.invoked += 1,
            Event::Return { outcome: KvOutcome::Failed {}, .. } => self.operations.failed += 1,
            Event::Return { outcome: KvOutcome::Unknown {}, .. } => self.operations.unknown += 1,
            Event::Return { .. } => self.operations.answered += 1,
            Event::Lost { kind: Some(kind), .. } => {
                self.messages.entry(kind).or_default().lost += 1
            }
            Event::Lost { kind: None, .. } => self.lost_unknown += 1,
            Event::RunEnd { .. } => self.ended = true,
            _ => {}
        }
    }

    /// Counts a commit only if its index is higher than all previous ones of its group, because a
    /// new coordinator may commit old indexes again.
    fn commit(&mut self, group: Option<GroupId>, index: Index, t_ns: u64) {
        let highest = self.committed_by_group.entry(group).or_default();
        if index <= *highest {
            return;
        }
        *highest = index;
        self.committed = self.committed.max(index);
        self.commits += 1;
        self.commit_gap = longer_gap(self.commit_gap, (self.last_commit_ns, t_ns));
        self.last_commit_ns = self.last_commit_ns.max(t_ns);
    }

    /// Returns the number of events with this action.
    pub fn count_of(&self, action: Action) -> u64 {
        self.actions.get(action.name()).copied().unwrap_or(0)
    }

    /// Returns the number of elections that were won. A leader may be older than the trace.
    pub fn wins(&self) -> u64 {
        self.count_of(Action::CoordElected).max(self.count_of(Action::ProposalAccepted))
    }

    /// Returns the number of events in this family.
    pub fn count_in(&self, trace: Trace) -> u64 {
        let actions = Action::ALL.iter().filter(|action| action.trace() == trace);
        actions.map(|action| self.count_of(*action)).sum()
    }

    /// Adds an outage, after all records. Its time must count from the same start as theirs.
    pub fn add_outage(&mut self, outage: &Outage) {
        if outage.is_crash {
            self.unrecorded_crashes += 1;
        }
        self.leaderships.add_outage(outage.server, outage.t_ns);
        self.leaders = self.leaderships.all().iter().map(Reign::of).collect();
    }

    /// Returns the number of crashes, including those among the outages.
    pub fn crashes(&self) -> u64 {
        self.count_of(Action::Crash) + self.unrecorded_crashes
    }

    /// Returns the longest period without a leader.
    pub fn leaderless(&self) -> Gap {
        let mut reigns: Vec<(u64, u64)> = self
            .leaders
            .iter()
            .map(|reign| (reign.from_ns, reign.until_ns.unwrap_or(self.end_ns)))
            .collect();
        reigns.sort_unstable();

        let mut longest = (0, 0);
        let mut leadership_end = 0;
        for (from, until) in reigns {
            longest = longer_gap(longest, (leadership_end, from));
            leadership_end = leadership_end.max(until);
        }
        longer_gap(longest, (leadership_end, self.end_ns))
    }

    /// Returns the longest period without a new commit.
    pub fn longest_commit_gap(&self) -> Gap {
        longer_gap(self.commit_gap, (self.last_commit_ns, self.end_ns))
    }
}

/// Returns the longer of two gaps, or the first if they are equal.
fn longer_gap(first: Gap, second: Gap) -> Gap {
    let length_of = |(from, to): Gap| to.saturating_sub(from);
    if length_of(second) > length_of(first) { second } else { first }
}
