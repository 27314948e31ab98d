//! Which events a recorder writes, and which rules can be checked with them.
//!
//! The kit records everything, so in its traces the absence of an event is evidence. Another
//! recorder may omit a kind of event altogether. A rule that needs it is then not checked.

use tracecheck_schema::{Action, Event, Kind, Record, Trace};

/// The kinds of events that a trace records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Coverage {
    /// One bit for each action.
    actions: u128,
    /// Whether the kit wrote the trace.
    pub(crate) is_kit: bool,
    /// Whether the header lists SystemReady, which is otherwise optional.
    pub(crate) promises_readiness: bool,
    has_states: bool,
    has_restarts: bool,
    has_snapshots: bool,
    has_membership_changes: bool,
    /// Whether the header says that a crash can lose writes.
    has_real_disks: bool,
}

/// Something that a rule needs.
#[derive(Clone, Copy)]
enum Need {
    Events(&'static [Action]),
    /// The `state` of records.
    States,
    /// Everything that changes a server's log.
    Logs,
    /// The configurations in the logs, if they ever change.
    Voters,
    /// What a server had on its disk, if it ever restarts.
    Disks,
}

/// The events that show when a write is on disk, and when a message leaves.
const DURABILITY: &[Action] = &[Action::LogWrite, Action::Durable, Action::Send];
/// The events that link an answer to the contents of its request.
const DELIVERIES: &[Action] = &[Action::AppendEntry, Action::Send, Action::Recv];

/// Returns what the rule with this ID needs from a trace.
fn needs(id: &str) -> &'static [Need] {
    use Action as A;
    use Need::{Disks, Events, Logs, States, Voters};
    match id {
        "S1" => &[Events(&[A::ServerStart])],
        "S2" => &[Events(&[A::ServerJoining])],
        "S3" | "DS1" => &[Events(&[A::CoordFail, A::Proposal]), Voters],
        "C1" => &[Events(&[A::SystemReady, A::ServerJoined, A::CoordElected]), Voters],
        "C2" | "DS8" => &[States],
        "E1" => &[Events(&[A::Proposal]), States, Disks],
        "E2" => &[Events(&[A::VoteRequest])],
        "E3" => &[Events(&[A::VoteConfirm]), Disks],
        "E4" => &[Events(&[A::VoteConfirm]), Voters],
        "E5" | "E6" | "DS5" => &[Events(&[A::CoordElected])],
        "E7" => &[Events(&[A::VoteRequest, A::VoteConfirm]), States],
        "E8" | "E9" => &[Events(&[A::Recv, A::VoteReject, A::CoordFail]), States],
        "E10" => &[Events(&[A::Recv, A::VoteRequest, A::VoteConfirm]), States, Voters],
        "E11" => &[Events(&[A::PreVoteConfirm]), States, Voters],
        "D1" => {
            &[Events(DURABILITY), Events(DELIVERIES), Events(&[A::AppendConfirm]), States, Logs]
        }
        "L1" => &[States, Logs],
        "L2" | "L11" => &[Events(DELIVERIES), States, Logs],
        "L3" => &[Logs, Voters],
        "L4" => &[Events(&[A::CoordCommit])],
        "L5" => &[Events(&[A::AppendEntry])],
        "L6" => &[Events(&[A::CoordElected, A::CoordCommit]), Logs],
        "L8" => &[Events(&[A::Apply]), States, Logs],
        "L9" => &[Events(DURABILITY), Events(&[A::Restored]), States, Logs],
        "L10" | "L12" => &[
            Events(&[A::SnapshotTaken, A::SnapshotWrite, A::SnapshotInstalled, A::CoordCommit]),
            States,
            Logs,
        ],
        "M1" | "M2" | "M3" | "M4" | "M5" => &[
            Events(&[A::ConfigEntry, A::ConfigChange, A::CoordCommit, A::AppendConfirm]),
            Events(DELIVERIES),
            States,
            Logs,
        ],
        "K1" => &[Events(&[A::KvslibStart])],
        "K2" => &[Events(&[A::KvslibStop])],
        "K3" => &[Events(&[A::PutRecvd, A::GetRecvd, A::PutFwd, A::PutFwdRecvd])],
        "K4" => &[
            Events(&[A::Invoke, A::Executed, A::Apply, A::ReadPoint, A::CoordCommit]),
            Events(DELIVERIES),
            States,
            Logs,
            Voters,
        ],
        "K5" => &[Events(&[A::Invoke, A::Executed, A::Apply]), Logs],
        "K6" | "K7" => &[Events(&[A::Invoke, A::Return])],
        "G1" | "G2" | "G3" | "G4" | "G5" | "G6" => &[Events(&[A::LayoutStored, A::ShardState])],
        "DS2" => &[Events(&[A::Proposal, A::VoteConfirm]), Voters],
        "DS3" => &[Events(&[A::Proposal])],
        "DS4" => &[Events(&[A::AppendEntry])],
        "DS6" => &[Events(&[A::AppendEntry, A::AppendConfirm]), Voters],
        _ => &[],
    }
}

/// Whether the rule with this ID needs events of this kind, in a run without restarts, snapshots
/// and membership changes.
pub(crate) fn is_needed(id: &str, action: Action) -> bool {
    let mut needs = needs(id).iter().filter(|need| !matches!(need, Need::States));
    needs.any(|need| Coverage::KIT.events_for(*need).contains(&action))
}

const fn bit(action: Action) -> u128 {
    1 << action as u32
}

impl Coverage {
    /// The coverage of the kit's own traces.
    pub(crate) const KIT: Coverage = Coverage {
        actions: u128::MAX,
        is_kit: true,
        promises_readiness: false,
        has_states: true,
        has_restarts: false,
        has_snapshots: false,
        has_membership_changes: false,
        has_real_disks: false,
    };

    /// Creates the coverage of another recorder, whose header may list the events that it writes.
    /// Without such a list, it is expected to write the design's events.
    pub(crate) fn new(declared: Option<&[Action]>, has_real_disks: bool) -> Coverage {
        let expected = declared.unwrap_or(Action::DESIGN);
        Coverage {
            actions: expected.iter().fold(0, |actions, action| actions | bit(*action)),
            is_kit: false,
            promises_readiness: declared
                .is_some_and(|actions| actions.contains(&Action::SystemReady)),
            has_states: false,
            has_real_disks,
            ..Coverage::KIT
        }
    }

    /// Adds a record of the trace.
    pub(crate) fn add(&mut self, record: &Record) {
        let action = record.event.action();
        self.actions |= bit(action);
        self.has_states |= record.state.is_some() && action.trace() != Trace::Utrace;
        self.has_restarts |= record.server().is_some() && record.at.inc > 1;
        match record.event {
            Event::ConfigEntry { .. } | Event::ConfigChange { .. } => {
                self.has_membership_changes = true;
            }
            Event::SnapshotTaken { .. }
            | Event::SnapshotInstalled { .. }
            | Event::LogCompact { .. }
            | Event::Recv { kind: Kind::InstallRequest, .. } => self.has_snapshots = true,
            _ => {}
        }
    }

    /// Whether events of this kind are recorded.
    #[inline]
    pub(crate) fn has(&self, action: Action) -> bool {
        self.actions & bit(action) != 0
    }

    /// Whether the trace shows when writes reach the disk.
    pub(crate) fn shows_disks(&self) -> bool {
        self.has_states && DURABILITY.iter().all(|action| self.has(*action))
    }

    /// Whether each server's log can be reconstructed.
    #[inline]
    pub(crate) fn shows_logs(&self) -> bool {
        self.is_kit || self.events_for(Need::Logs).into_iter().all(|action| self.has(action))
    }

    /// Returns the names of what a rule needs, but the trace does not record.
    pub(crate) fn missing_for(&self, id: &str) -> Vec<&'static str> {
        let needs = needs(id);
        let needed: Vec<Action> = needs.iter().flat_map(|need| self.events_for(*need)).collect();
        let mut missing = Vec::new();
        for action in Action::ALL {
            if needed.contains(action) && !self.has(*action) {
                missing.push(action.name());
            }
        }

        if !self.has_states && needs.iter().any(|need| self.requires_states(*need)) {
            missing.push("state");
        }
        missing
    }

    /// Whether a need can be met only if records have a `state`.
    fn requires_states(&self, need: Need) -> bool {
        match need {
            Need::States => true,
            // These matter only in runs in which they also need events.
            Need::Voters | Need::Disks => !self.events_for(need).is_empty(),
            Need::Events(_) | Need::Logs => false,
        }
    }

    /// Returns the events that must be recorded to meet a need in this run.
    fn events_for(&self, need: Need) -> Vec<Action> {
        let mut events = Vec::new();
        match need {
            Need::Events(actions) => events.extend(actions),
            Need::Logs => {
                events.push(Action::LogWrite);
                if self.has_snapshots {
                    events.extend([Action::SnapshotWrite, Action::SnapshotInstalled]);
                }
                if self.has_restarts {
                    events.push(Action::Restored);
                }
            }
            Need::Voters if self.has_membership_changes => {
                events = self.events_for(Need::Logs);
                // Which configuration applies depends on where a step begins.
                events.extend([Action::ConfigEntry, Action::Recv]);
            }
            Need::Disks if self.has_restarts && self.has_real_disks => events.extend(DURABILITY),
            Need::States => events.push(Action::ServerStart),
            Need::Voters | Need::Disks => {}
        }
        events
    }
}
