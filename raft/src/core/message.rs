//! The core's inputs and effects, and the RPC messages of Figure 2. All of them are serializable,
//! so that a core and its driver can run in separate processes.

use super::{Change, Entry, Hard, Index, Log, Membership, Server, Term, Timer};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// Milliseconds.
pub type Ms = u64;
/// Identifies a request until it is answered. Assigned by the driver.
pub type Call = u64;

/// An event that a server must handle.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Input {
    /// Another server sent a request.
    Request {
        /// The sender.
        from: Server,
        /// Identifies the request in the reply.
        call: Call,
        /// The request.
        req: Req,
    },
    /// Another server replied, or the call failed.
    Reply {
        /// The server that was called.
        from: Server,
        /// The original request.
        req: Req,
        /// The reply. `None` means that the call failed or timed out; the server may still have
        /// handled the request.
        rep: Option<Rep>,
        /// Whether this reply arrived after the call had already been reported as failed (`None`).
        late: bool,
    },
    /// A timer fired.
    Timer(Timer),
    /// The service proposes a command.
    Propose {
        /// The proposal ID, which is returned with the answer.
        id: u64,
        /// The command.
        #[serde(with = "serde_bytes")]
        command: Vec<u8>,
    },
    /// The service requests a linearizable read.
    Read {
        /// The read ID, which is returned with the answer.
        id: u64,
    },
    /// Another server has just started.
    Joined {
        /// The server that started.
        server: Server,
    },
    /// The service provides a snapshot of its state as of `index`. The log up to that index is no
    /// longer needed. Ignore it if `index` has not been delivered, or is not beyond your snapshot.
    Snapshot {
        /// The last index that the snapshot covers.
        index: Index,
        /// The service's state, opaque to Raft.
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    /// A sync has completed, and this state is durable.
    Written(Durable),
    /// An administrator requests a membership change (lab 4A).
    Change {
        /// The request ID, which is returned with the answer.
        id: u64,
        /// The requested voters and learners.
        members: Membership,
    },
    /// An administrator requests a leadership transfer (lab 4A).
    Transfer {
        /// The request ID, which is returned with the answer.
        id: u64,
        /// The next leader; `None` selects the voter with the most complete log.
        to: Option<Server>,
    },
}

/// An action for the driver. Effects are ordered: a `Send` or `Reply` waits until every preceding
/// `Write` is durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Effect {
    /// Write this to disk.
    Write(Write),
    /// Send a request to another server.
    Send {
        /// The receiver.
        to: Server,
        /// The request.
        req: Req,
        /// Send without waiting for writes. Only for a leader's AppendEntries (thesis §10.2.1).
        now: bool,
    },
    /// Reply to a request.
    Reply {
        /// Identifies the request.
        call: Call,
        /// The reply.
        rep: Rep,
    },
    /// Set the timer to a duration chosen at random from the range. Replaces an earlier setting.
    SetTimer(Timer, RangeInclusive<Ms>),
    /// Stop the timer.
    StopTimer(Timer),
    /// Answer a proposal with its position in the log, or report that this server does not lead.
    Answer {
        /// Identifies the proposal.
        id: u64,
        /// The index and term of the entry. It is not committed yet and may never be.
        result: Result<(Index, Term), NotLeader>,
    },
    /// Answer a read with an index. The read is linearizable once the service has applied all
    /// entries up to that index.
    ReadAt {
        /// Identifies the read.
        id: u64,
        /// The index, or an error if this server lost its leadership or never had it.
        result: Result<Index, NotLeader>,
    },
    /// Deliver a committed command to the service, in log order. No-ops are not delivered.
    Apply {
        /// The command's index.
        index: Index,
        /// The command's term.
        term: Term,
        /// The command.
        #[serde(with = "serde_bytes")]
        command: Vec<u8>,
    },
    /// Deliver a snapshot to the service. It replaces all state up to its index.
    Restore(Snap),
    /// Reports a log change when durability is assumed and therefore no `Write` is emitted. Used
    /// only for the trace.
    Changed(Change),
    /// Report whether a membership change or leadership transfer succeeded.
    Settled {
        /// Identifies the request.
        id: u64,
        /// The outcome.
        result: Result<(), ChangeError>,
    },
}

/// The state that is durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Durable {
    /// The term and vote.
    pub hard: Hard,
    /// The index and term of the last entry, or of the last entry that the snapshot covers.
    pub last: (Index, Term),
    /// The last index that the snapshot covers; 0 without a snapshot.
    pub snap: Index,
}

/// A snapshot of the service's state.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Snap {
    /// The last index that the snapshot covers.
    pub index: Index,
    /// The term of the entry at that index.
    pub term: Term,
    /// The service's state, opaque to Raft.
    #[serde(with = "serde_bytes")]
    pub data: Vec<u8>,
}

/// The error for a proposal or read on a server that is not the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[error(
    "this server is not the leader; {}",
    .leader.map_or("the leader is unknown".to_owned(), |leader| format!("the leader is {leader}"))
)]
pub struct NotLeader {
    /// The current leader, if this server knows it.
    pub leader: Option<Server>,
}

/// The reason a membership change or leadership transfer failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
pub enum ChangeError {
    /// This server is not, or is no longer, the leader. The next leader may complete a change that
    /// this one started.
    #[error(transparent)]
    NotLeader(#[from] NotLeader),
    /// The previous change is incomplete, or the leader has not yet committed an entry in its term.
    #[error("another change is in progress, or the leader was just elected; retry in a moment")]
    Busy,
    /// A server did not catch up with the log in time. The membership is unchanged.
    #[error("{server} has not caught up with the log; check that it is running and reachable")]
    Behind {
        /// The server that did not catch up.
        server: Server,
    },
    /// The new configuration has no voters, or the requested leader is not a voter.
    #[error("only a voter can become the leader, and a cluster needs at least one voter")]
    NoVote,
    /// The membership of this cluster is fixed.
    #[error(
        "this cluster does not support membership changes, because its servers were built without \
         lab 4A"
    )]
    Fixed,
}

/// A write that must survive a crash.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Write {
    /// The term and vote.
    Hard(Hard),
    /// A change to the log.
    Log(Change),
    /// A snapshot. It replaces the previous one.
    Snapshot(Snap),
    /// Deletes the log up to `upto`, which the latest snapshot covers.
    Compact {
        /// The last index to delete.
        upto: Index,
    },
}

/// The state that a server finds on its disk when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Saved {
    /// The term and vote.
    pub hard: Hard,
    /// The latest snapshot, if there is one.
    pub snap: Option<Snap>,
    /// The log. It may still contain entries that the snapshot covers, if the server crashed
    /// between the two writes.
    pub log: Log,
}

/// A request between servers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Req {
    /// Asks whether the receiver would vote for this server in the next term (thesis §9.6).
    PreVote(VoteArgs),
    /// RequestVote (Figure 2).
    Vote(VoteArgs),
    /// AppendEntries (Figure 2); a heartbeat if it contains no entries.
    Append(AppendArgs),
    /// InstallSnapshot (Figure 13).
    Install(InstallArgs),
    /// TimeoutNow (thesis §3.10): tells the target of a leadership transfer to start an election
    /// without waiting for its timer.
    TimeoutNow(TimeoutArgs),
    /// RequestVote from a server that received TimeoutNow. Voters handle it even if they still
    /// hear from the leader.
    VoteNow(VoteArgs),
}

/// The reply to a request of the same kind.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Rep {
    /// The reply to a pre-vote.
    PreVote(VoteReply),
    /// The reply to RequestVote.
    Vote(VoteReply),
    /// The reply to AppendEntries.
    Append(AppendReply),
    /// The reply to InstallSnapshot.
    Install(InstallReply),
    /// The reply to TimeoutNow.
    TimeoutNow(TimeoutReply),
}

/// Arguments of TimeoutNow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeoutArgs {
    /// The leader's term.
    pub term: Term,
    /// The leader that is transferring its leadership.
    pub leader: Server,
}

/// The reply to TimeoutNow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TimeoutReply {
    /// The receiver's term, which may already be the term of the election that it has just started.
    pub term: Term,
}

/// Arguments of RequestVote and of pre-vote requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VoteArgs {
    /// The candidate's term; in a pre-vote, the term in which it would start an election.
    pub term: Term,
    /// The candidate requesting the vote.
    pub candidate: Server,
    /// The index of the candidate's last log entry.
    pub last_index: Index,
    /// The term of that entry.
    pub last_term: Term,
}

/// The reply to RequestVote and to a pre-vote request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VoteReply {
    /// The voter's current term, for the candidate to update itself.
    pub term: Term,
    /// Whether the candidate received the vote.
    pub granted: bool,
}

/// Arguments of AppendEntries.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AppendArgs {
    /// The leader's term.
    pub term: Term,
    /// The leader, so that followers can redirect clients.
    pub leader: Server,
    /// The index of the entry immediately before the new ones; 0 if the new entries start the log,
    /// and in heartbeats.
    pub prev_index: Index,
    /// The term of that entry; 0 for index 0.
    pub prev_term: Term,
    /// The entries to store; empty in a heartbeat.
    pub entries: Vec<Entry>,
    /// The leader's commit index.
    pub commit: Index,
    /// The number of the leader's latest heartbeat round for confirming reads (lab 3A); 0 before
    /// the first round.
    pub round: u64,
}

/// The reply to AppendEntries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AppendReply {
    /// The follower's current term, for the leader to update itself.
    pub term: Term,
    /// Whether the follower's log matches the leader's up to the last entry of the message.
    pub success: bool,
    /// If the logs differ at `prev_index`, a hint about where they might match (end of §5.3).
    pub conflict: Option<Conflict>,
}

/// The hint that a follower returns when it rejects AppendEntries. It lets the leader skip a whole
/// term at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Conflict {
    /// The term of the follower's entry at `prev_index`; `None` if its log is shorter.
    pub term: Option<Term>,
    /// The follower's first index with that term, or the index after its last entry.
    pub index: Index,
}

/// Arguments of InstallSnapshot: one chunk of the leader's snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstallArgs {
    /// The leader's term.
    pub term: Term,
    /// The leader, so that followers can redirect clients.
    pub leader: Server,
    /// The last index that the snapshot covers.
    pub last_index: Index,
    /// The term of the entry at that index.
    pub last_term: Term,
    /// The byte offset of this chunk in the snapshot.
    pub offset: u64,
    /// The bytes of the chunk.
    #[serde(with = "serde_bytes")]
    pub data: Vec<u8>,
    /// Whether this is the last chunk.
    pub done: bool,
}

/// The reply to InstallSnapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstallReply {
    /// The follower's current term, for the leader to update itself.
    pub term: Term,
    /// The number of snapshot bytes that the follower has received, which is also the offset of the
    /// next chunk.
    pub received: u64,
    /// Whether the follower has all the state that the snapshot covers.
    pub installed: bool,
}

impl Req {
    /// Returns the request's term; for a pre-vote, the term of the election that would follow.
    pub fn term(&self) -> Term {
        match self {
            Req::PreVote(args) | Req::Vote(args) | Req::VoteNow(args) => args.term,
            Req::TimeoutNow(args) => args.term,
            Req::Append(args) => args.term,
            Req::Install(args) => args.term,
        }
    }

    /// Returns whether the request replicates log entries or a snapshot.
    ///
    /// A leader limits the number of such requests in flight to each server, so the driver must
    /// report missing replies promptly.
    pub fn replicates(&self) -> bool {
        match self {
            Req::Append(args) => !args.is_bare(),
            Req::Install(_) => true,
            Req::PreVote(_) | Req::Vote(_) | Req::VoteNow(_) | Req::TimeoutNow(_) => false,
        }
    }

    /// Returns the number of bytes of commands or snapshot data in the request.
    pub fn bytes(&self) -> usize {
        match self {
            Req::Append(args) => {
                args.entries.iter().filter_map(|entry| entry.command.as_ref()).map(Vec::len).sum()
            }
            Req::Install(args) => args.data.len(),
            Req::PreVote(_) | Req::Vote(_) | Req::VoteNow(_) | Req::TimeoutNow(_) => 0,
        }
    }
}

impl Rep {
    /// Returns the term of the server that replied.
    pub fn term(&self) -> Term {
        match self {
            Rep::PreVote(rep) | Rep::Vote(rep) => rep.term,
            Rep::Append(rep) => rep.term,
            Rep::Install(rep) => rep.term,
            Rep::TimeoutNow(rep) => rep.term,
        }
    }
}

impl AppendArgs {
    /// Returns whether this is a plain heartbeat. It refers to no entry, so every log accepts it.
    pub fn is_bare(&self) -> bool {
        self.prev_index == 0 && self.entries.is_empty()
    }

    /// Returns the message without the entries up to `base`, the end of a snapshot. Those entries
    /// are committed, so the logs are known to match up to that point.
    ///
    /// A message that starts exactly at `base` gives the same result whether or not it is trimmed,
    /// so no test distinguishes the two.
    pub(super) fn above(mut self, base: (Index, Term)) -> Self {
        let (base_index, base_term) = base;
        if self.prev_index < base_index {
            let covered = (base_index - self.prev_index).min(self.entries.len() as Index);
            self.entries.drain(..covered as usize);
            self.prev_index = base_index;
            self.prev_term = base_term;
        }
        self
    }
}
