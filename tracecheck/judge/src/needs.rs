//! What a rule needs from a trace. Each rule lists its needs in its `RuleInfo`.
//!
//! The kit records everything, but another recorder may omit a kind of event or an optional field.
//! If a rule could then accuse a correct run, it is not checked. If it could only overlook a
//! violation, it is checked [in part](Need::InPart). `tests/reductions.rs` tests both promises.

use Need::{All, Events, If, Shows};
use tracecheck_schema::Action;

/// Something that a rule needs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Need {
    /// Each of these kinds of events.
    Events(&'static [Action]),
    /// An optional field.
    Shows(Detail),
    All(&'static [Need]),
    /// Needs that arise only in some runs, so that an event which did not happen is not missed.
    If(Occasion, &'static [Need]),
    /// Needs without which the rule finds fewer violations, but no false ones.
    InPart(&'static [Need]),
}

/// What the optional fields of a trace can show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Detail {
    State,
    /// The `votedFor` of states, if there are any.
    VotedFor,
    /// The causes of messages between servers.
    Causes,
    /// The causes of clients' requests.
    RequestCauses,
    /// The causes of forwarded requests.
    ForwardCauses,
    /// The causes of reports to the run's controller.
    ReportCauses,
    /// The causes of ReadPoints.
    ReadCauses,
    /// The causes of reports that a membership change is done.
    ChangeCauses,
    /// The `votesFor` of replies that grant a vote.
    VotesFor,
    /// The `matchIndex` of replies that accept entries.
    MatchIndex,
    /// The `says` of messages.
    Says,
    /// The `reason` of refusals.
    Reason,
    /// The timers that a message resets.
    Timers,
    /// The `digest` of snapshots, which is 0 if it is not recorded.
    Digests,
}

impl Detail {
    /// Returns the name of the field in a trace.
    pub(crate) fn field(self) -> &'static str {
        match self {
            Detail::State => "state",
            Detail::VotedFor => "state.votedFor",
            Detail::Causes => "cause",
            Detail::RequestCauses => "cause of requests",
            Detail::ForwardCauses => "cause of forwarded requests",
            Detail::ReportCauses => "cause of SystemReady",
            Detail::ReadCauses => "cause of ReadPoint",
            Detail::ChangeCauses => "cause of change done",
            Detail::VotesFor => "Send.votesFor",
            Detail::MatchIndex => "Send.matchIndex",
            Detail::Says => "says",
            Detail::Reason => "reason",
            Detail::Timers => "timers",
            Detail::Digests => "digest",
        }
    }
}

/// Something that is true of some runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Occasion {
    /// The trace contains one of these events.
    Any(&'static [Action]),
    /// The header says that a crash can lose writes.
    RealDisks,
    /// The test plays a server, which records little but its messages.
    Scripted,
    /// The order of the lines need not be the order in which things happened.
    Unordered,
    /// Only its events show where a step begins.
    UnmarkedSteps,
    /// A server receives a message from another.
    Delivery,
    /// A server becomes a candidate because of a pre-vote.
    PreVote,
    Restart,
    /// A server may have restarted with a term on its disk.
    RestoredTerm,
    /// A server may have started with entries on its disk.
    RestoredLog,
    /// A server may have stored a snapshot during the run.
    Snapshot,
    /// A server may have installed a snapshot.
    Install,
    /// A server stores a snapshot that it did not just receive.
    OwnSnapshot,
    /// A server forwards a get.
    ForwardedGet,
    /// An entry other than a no-op is committed.
    Operation,
    /// The servers run Raft, and not only a service.
    Raft,
    /// A ShardState is about an entry whose execution is not recorded.
    UnexplainedShardState,
}

const MEMBERSHIP_CHANGE: Occasion = Occasion::Any(&[Action::ConfigEntry, Action::ConfigChange]);

/// Each server's state, from its start.
pub(crate) const STATES: Need = All(&[Events(&[Action::ServerStart]), Shows(Detail::State)]);

/// Each server's state, including its vote.
pub(crate) const VOTES: Need = All(&[STATES, Shows(Detail::VotedFor)]);

/// Which records of different servers happened before each other.
pub(crate) const CAUSES: Need = Shows(Detail::Causes);

/// The arrival of each message, which also shows where a step begins.
pub(crate) const ARRIVALS: Need = Events(&[Action::Recv]);

/// Where a step begins that no message causes.
pub(crate) const TIMEOUTS: Need = If(Occasion::UnmarkedSteps, &[Events(&[Action::CoordFail])]);

/// The link from an answer to the contents of its AppendEntries.
pub(crate) const REQUESTS: Need =
    All(&[Events(&[Action::AppendEntry, Action::Send]), ARRIVALS, CAUSES]);

/// When a write is on disk, and when a message leaves.
pub(crate) const SYNCS: Need =
    All(&[Events(&[Action::LogWrite, Action::Durable, Action::Send]), Shows(Detail::State)]);

/// What a server had on its disk when it crashed.
pub(crate) const DISKS: Need = If(Occasion::RealDisks, &[If(Occasion::Restart, &[SYNCS])]);

/// Which entries a scripted server has, which only its replies show.
pub(crate) const SCRIPTED_LOGS: Need =
    If(Occasion::Scripted, &[REQUESTS, Shows(Detail::MatchIndex)]);

/// The entries with which a server starts.
const RESTORES: Need = If(Occasion::RestoredLog, &[Events(&[Action::Restored])]);

/// The snapshots that a server passes to its service.
pub(crate) const INSTALLS: Need = If(Occasion::Install, &[Events(&[Action::SnapshotInstalled])]);

/// The snapshots that a server stores.
const STORED_SNAPSHOTS: Need = If(Occasion::Snapshot, &[Events(&[Action::SnapshotWrite])]);

/// Everything that adds to a server's log. Its own snapshots add nothing.
pub(crate) const LOGS: Need = All(&[
    Events(&[Action::LogWrite]),
    RESTORES,
    If(Occasion::Install, &[Events(&[Action::SnapshotWrite])]),
]);

/// Like [`LOGS`], for a rule that also asks which entries a sync has covered.
pub(crate) const STORED_LOGS: Need =
    All(&[LOGS, If(Occasion::Any(&[Action::Durable]), &[STORED_SNAPSHOTS])]);

/// The configurations in the logs. Which one applies depends on where a step begins.
pub(crate) const CONFIGURATIONS: Need = All(&[
    Events(&[Action::ConfigEntry]),
    LOGS,
    STORED_SNAPSHOTS,
    ARRIVALS,
    Shows(Detail::State),
    // A snapshot has the last configuration that was committed.
    If(Occasion::Snapshot, &[Events(&[Action::CoordCommit])]),
]);

/// Who the voters are. The header says so, unless they change.
pub(crate) const VOTERS: Need = If(MEMBERSHIP_CHANGE, &[CONFIGURATIONS]);

/// What each group has of each shard, and which entry changed that.
pub(crate) const HOLDINGS: Need = All(&[
    Events(&[Action::GroupFormed, Action::LayoutStored, Action::ShardsRestored]),
    Events(&[Action::ShardState]),
    If(Occasion::UnexplainedShardState, &[Events(&[Action::Executed, Action::ShardCommand])]),
]);

impl Need {
    /// Whether events of this kind are needed in every run.
    pub(crate) fn always_includes(&self, action: Action) -> bool {
        match self {
            // Rules need a start only for its state.
            Events([Action::ServerStart]) => false,
            Events(actions) => actions.contains(&action),
            All(needs) => needs.iter().any(|need| need.always_includes(action)),
            Shows(_) | If(..) | Need::InPart(_) => false,
        }
    }
}
