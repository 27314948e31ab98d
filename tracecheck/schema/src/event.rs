//! All events that the kit records, with their fields.
//!
//! To add an event, add a line with its trace, name and fields to the list at the end of this file.
//! The macro above the list generates the enum, the names, and the JSON serialization code.

use crate::body;
use crate::{GroupId, Holding, Kind, KvKind, Layout, RejectReason, Says, Shard};
use crate::{Index, KvCall, KvOutcome, Node, Op, Server, Stamp, Term, Timer};
use serde::de::SeqAccess;
use serde::ser::SerializeTuple;
use serde::{Deserialize, Serialize, Serializer};

/// Which of the course's traces an event belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Trace {
    /// Servers: start, join, election timeouts.
    Strace,
    /// The coordinator and the system: failed servers, readiness.
    Ctrace,
    /// Elections.
    Etrace,
    /// The log and its durability.
    Ltrace,
    /// Clients and single operations.
    Ktrace,
    /// Messages and faults.
    Ntrace,
    /// The `tracing` events and spans of a user's own protocol.
    Utrace,
}

impl Trace {
    /// All families, starting with the five of the course design.
    pub const ALL: &[Trace] = &[
        Trace::Strace,
        Trace::Ctrace,
        Trace::Etrace,
        Trace::Ltrace,
        Trace::Ktrace,
        Trace::Ntrace,
        Trace::Utrace,
    ];

    /// Describes the family's events.
    pub fn contents(self) -> &'static str {
        match self {
            Trace::Strace => "servers: starts, joins and election timeouts",
            Trace::Ctrace => "the coordinator and the system: failed servers, readiness",
            Trace::Etrace => "elections: pre-votes, votes, candidates and winners",
            Trace::Ltrace => "the log: entries sent, confirmed, written, committed and applied",
            Trace::Ktrace => "key/value clients: puts and gets received, forwarded and answered",
            Trace::Ntrace => "the network: messages sent, received and lost; faults",
            Trace::Utrace => "the `tracing` events and spans of your own protocol",
        }
    }

    /// Returns the name used in records.
    pub fn name(self) -> &'static str {
        match self {
            Trace::Strace => "strace",
            Trace::Ctrace => "ctrace",
            Trace::Etrace => "etrace",
            Trace::Ltrace => "ltrace",
            Trace::Ktrace => "ktrace",
            Trace::Ntrace => "ntrace",
            Trace::Utrace => "utrace",
        }
    }
}

/// The fields of a `tracing` event or span: numbers, booleans and strings, by name.
pub type Fields = std::collections::BTreeMap<String, serde_json::Value>;

/// The field that has the level of a `tracing` event, such as `WARN`. It is left out for `INFO`.
pub const LEVEL_FIELD: &str = "raftlab::level";

/// Formats fields as `commit=true txn=7`, followed by the level, such as `[WARN]`. Omits the
/// kit's other fields, whose names also start with `raftlab::`.
pub fn format_fields(fields: &Fields) -> String {
    let mut parts = Vec::new();
    for (name, value) in fields {
        if name.starts_with("raftlab::") {
            continue;
        }
        // Text is shown without quotes, unless it is empty.
        parts.push(match value.as_str() {
            Some(text) if !text.is_empty() => format!("{name}={text}"),
            _ => format!("{name}={value}"),
        });
    }
    if let Some(level) = fields.get(LEVEL_FIELD).and_then(|level| level.as_str()) {
        parts.push(format!("[{level}]"));
    }
    parts.join(" ")
}

/// The reason a run failed, as stated in its report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failed {
    /// What happened, in one sentence.
    pub sentence: String,
    /// What should have happened and the source of that requirement, or what to do instead.
    pub expected: Option<String>,
    /// The records that demonstrate the failure, each with a note.
    pub witnesses: Vec<(Stamp, String)>,
}

/// A log entry as it appears in a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EntryId(
    /// The index.
    pub Index,
    /// The term.
    pub Term,
    /// The digest of the operation; 0 for a leader's no-op.
    pub u64,
);

/// Reads the next field of a tuple. Not inlined, so that the code is compiled once for each type
/// of field.
#[inline(never)]
fn next_element<'de, T: Deserialize<'de>>(elements: &mut impl SeqAccess<'de>) -> Option<T> {
    elements.next_element().ok()?
}

macro_rules! events {
    ($( $(#[doc = $doc:literal])* $trace:ident $name:ident { $( $(#[$fdoc:meta])* $field:ident : $type:ty ),* $(,)? } )*) => {
        /// What happened: the action and its fields, which are `action` and `body` in JSON.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the field names are part of the trace format and describe themselves")]
        pub enum Event { $( $(#[doc = $doc])* $name { $( $(#[$fdoc])* $field: $type ),* } ),* }

        /// The name of an event, without its fields.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Action { $( $(#[doc = $doc])* $name ),* }

        impl Event {
            /// Returns the name of the event.
            pub fn action(&self) -> Action {
                match self { $( Event::$name { .. } => Action::$name ),* }
            }

            /// Writes the fields as one JSON object, the `body` of a record.
            ///
            /// # Errors
            ///
            /// Never fails in practice, because an event can always be serialized into memory.
            pub fn write_body(&self, out: &mut Vec<u8>) -> serde_json::Result<()> {
                match self { $(
                    Event::$name { $( $field ),* } => body::write(out, &[$( (stringify!($field), $field) ),*])
                ),* }
            }

            /// Writes the action's number and the fields as a tuple. Unlike JSON, this changes between versions.
            #[doc(hidden)]
            pub fn serialize_tuple<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let mut tuple = serializer.serialize_tuple(0)?;
                tuple.serialize_element(&(self.action() as u8))?;
                match self { $( Event::$name { $( $field ),* } => { $( tuple.serialize_element($field)?; )* } ),* }
                tuple.end()
            }

            /// Reads what `serialize_tuple` wrote.
            #[doc(hidden)]
            pub fn from_tuple<'de>(elements: &mut impl SeqAccess<'de>) -> Option<Event> {
                let number: u8 = next_element(elements)?;
                Some(match Action::ALL.get(usize::from(number))? {
                    $( Action::$name => Event::$name { $( $field: next_element(elements)? ),* } ),*
                })
            }

            /// Reads the fields of `action` from a JSON object.
            pub(crate) fn read_body(action: Action, mut body: body::Fields<'_>) -> serde_json::Result<Event> {
                match action { $(
                    Action::$name => Ok(Event::$name { $( $field: body.get(stringify!($field))? ),* })
                ),* }
            }
        }

        impl Action {
            /// All actions in this version of the schema.
            pub const ALL: &[Action] = &[ $( Action::$name ),* ];

            /// Returns the name used in records.
            pub fn name(self) -> &'static str {
                match self { $( Action::$name => stringify!($name) ),* }
            }

            /// Returns the trace that the action belongs to.
            pub fn trace(self) -> Trace {
                match self { $( Action::$name => Trace::$trace ),* }
            }

            /// Describes the event. Field names are spelled as in Rust.
            #[doc(hidden)]
            pub fn description(self) -> &'static str {
                match self { $( Action::$name => concat!($( $doc ),*) ),* }
            }

            /// Returns the name and the type of each field, as in Rust.
            #[doc(hidden)]
            pub fn fields(self) -> &'static [(&'static str, &'static str)] {
                match self { $( Action::$name => &[$( (stringify!($field), stringify!($type)) ),*] ),* }
            }

            /// Returns the action with this name.
            pub fn from_name(name: &str) -> Option<Action> {
                match name { $( stringify!($name) => Some(Action::$name), )* _ => None }
            }
        }
    };
}

impl Action {
    /// The events of the course design. The kit added the others.
    pub const DESIGN: &[Action] = &[
        Action::ServerStart,
        Action::ServerJoining,
        Action::ServerJoined,
        Action::CoordFail,
        Action::ServerFail,
        Action::SystemReady,
        Action::Proposal,
        Action::VoteRequest,
        Action::VoteConfirm,
        Action::VoteReject,
        Action::ProposalAccepted,
        Action::ProposalRejected,
        Action::CoordElected,
        Action::AppendEntry,
        Action::AppendConfirm,
        Action::AppendReject,
        Action::CoordCommit,
        Action::ServerCommit,
        Action::KvslibStart,
        Action::KvslibStop,
        Action::PutRecvd,
        Action::PutFwd,
        Action::PutFwdRecvd,
        Action::PutResult,
        Action::GetRecvd,
        Action::GetResult,
    ];
}

events! {
    /// A server starts, for the first time or as a new incarnation.
    Strace ServerStart { server_id: Server }
    /// The server has read its disk and is ready to join.
    Strace ServerJoining { server_id: Server }
    /// The server has caught up to a coordinator's commit index for the first time in this
    /// incarnation.
    Strace ServerJoined { server_id: Server }
    /// The server's election timer fired: it assumes that the coordinator has failed.
    Strace CoordFail { server_id: Server }

    /// The coordinator assumes that an unresponsive server has failed, but keeps sending it
    /// messages.
    Ctrace ServerFail { server_id: Server }
    /// Every server has joined and there is a coordinator, so clients may start. Recorded by the
    /// run's controller.
    Ctrace SystemReady {}

    /// The server asks whether it could win an election in `term`. This does not change any
    /// server's term and is not a vote.
    Etrace PreVoteRequest { server_id: Server, term: Term }
    /// The server would vote for the candidate in `term`.
    Etrace PreVoteConfirm { server_id: Server, candidate_server_id: Server, term: Term }
    /// The server would not vote for the candidate in `term`.
    Etrace PreVoteReject { server_id: Server, candidate_server_id: Server, term: Term, reason: Option<RejectReason> }
    /// The server becomes a candidate in a new term.
    Etrace Proposal { server_id: Server, term: Term }
    /// The server requests votes from the other servers.
    Etrace VoteRequest { server_id: Server, term: Term }
    /// The server votes for the candidate, in answer to its request for `term`. A candidate records
    /// this for itself after its Proposal.
    Etrace VoteConfirm { server_id: Server, candidate_server_id: Server, term: Term }
    /// The server refuses to grant its vote. `term` is that of the request. In the kit's traces,
    /// `reason` is null if there was no valid reason.
    Etrace VoteReject { server_id: Server, candidate_server_id: Server, term: Term, reason: Option<RejectReason> }
    /// The server received votes from a quorum.
    Etrace ProposalAccepted { server_id: Server, term: Term }
    /// The server's candidacy in that term ended without a win.
    Etrace ProposalRejected { server_id: Server, term: Term }
    /// The server becomes the coordinator (Raft's leader) of the term.
    Etrace CoordElected { server_id: Server, term: Term }
    /// The server is no longer the coordinator of that term.
    Etrace CoordStepDown { server_id: Server, term: Term }

    /// The server sends an AppendEntries, with or without entries. One event per message.
    Ltrace AppendEntry { to: Server, term: Term, prev_index: Index, prev_term: Term, entries: Vec<EntryId>, leader_commit: Index }
    /// The server accepted an AppendEntries from the coordinator of `term`; its log matches up to
    /// `match_index`, which is the request's `prev_index` plus the number of its entries.
    Ltrace AppendConfirm { to: Server, term: Term, match_index: Index }
    /// The server rejected an AppendEntries. `term` is that of the request, even if the server's own
    /// term is higher.
    Ltrace AppendReject { to: Server, term: Term }
    /// The state on disk when this incarnation started. Recorded immediately after ServerStart,
    /// unless the disk was empty. `entries` follow the snapshot, which covers everything up to
    /// `snap_index` (0 if there is none).
    Ltrace Restored { term: Term, voted_for: Option<Server>, snap_index: Index, snap_term: Term, entries: Vec<EntryId> }
    /// A write was handed to storage, or made in memory if durability is assumed. If `from` is 0,
    /// only the term and vote are written. Otherwise, `entries` replace the log from index `from`
    /// on; the term and vote are the current ones.
    Ltrace LogWrite { term: Term, voted_for: Option<Server>, from: Index, entries: Vec<EntryId> }
    /// The coordinator of `term` considers the entry at `index` committed. One event per index, in
    /// order.
    Ltrace CoordCommit { term: Term, index: Index, entry_term: Term, operation: u64 }
    /// A non-coordinator learned in `term` that the entry at `index` is committed. One event per
    /// index, in order.
    Ltrace ServerCommit { term: Term, index: Index, entry_term: Term, operation: u64 }
    /// The server passed the operation at `index` to its service. A leader's no-op has digest 0 and
    /// is never passed to the service.
    Ltrace Apply { index: Index, operation: u64 }
    /// The service created a snapshot of everything up to `index`; `digest` is the digest of the
    /// snapshot's data.
    Ltrace SnapshotTaken { index: Index, term: Term, digest: u64 }
    /// The server passed a snapshot to its service, whose state now includes everything up to
    /// `index`.
    Ltrace SnapshotInstalled { index: Index, term: Term, digest: u64 }
    /// A snapshot was handed to storage to be written.
    Ltrace SnapshotWrite { index: Index, term: Term, digest: u64 }
    /// Storage may delete the entries up to `upto`.
    Ltrace LogCompact { upto: Index }
    /// A sync completed, and this state is on disk.
    Ltrace Durable { term: Term, voted_for: Option<Server>, last_index: Index, last_term: Term, snap_index: Index }

    /// The coordinator has confirmed its leadership for read `id`. A server that has applied
    /// everything up to `index` may serve the read.
    Ltrace ReadPoint { id: u64, index: Index }

    /// The entry at `index` contains this configuration. Recorded before each write of the entry.
    /// At startup, `index` may instead be the last index of a snapshot, in which case this is the
    /// configuration as of that index.
    Ltrace ConfigEntry { index: Index, entry_term: Term, voters: Vec<Server>, voters_outgoing: Vec<Server>, learners: Vec<Server> }
    /// The server uses this configuration from now on. `voters_outgoing` contains the old voters
    /// while the configuration is joint.
    Ltrace ConfigChange { voters: Vec<Server>, voters_outgoing: Vec<Server>, learners: Vec<Server> }

    /// A client starts. Recorded before all its other events.
    Ktrace KvslibStart { client_id: u32 }
    /// A client stops. Recorded after all its other events.
    Ktrace KvslibStop { client_id: u32 }
    /// A client operation is invoked. Recorded by the kit.
    Ktrace Invoke { op: Op, call: Box<KvCall> }
    /// A client operation returns. Recorded by the kit.
    Ktrace Return { op: Op, outcome: KvOutcome }
    /// The client considers a server unavailable and switches to another one.
    Ktrace Unavailable { server_id: Server }
    /// The client learns that the server is available again.
    Ktrace Available { server_id: Server }
    /// A server received a client's write (put, append, cas, delete).
    Ktrace PutRecvd { op: Op }
    /// The server forwards a client's write to the server that it believes to be the coordinator.
    Ktrace PutFwd { op: Op, to: Server }
    /// A server received a write that another server forwarded.
    Ktrace PutFwdRecvd { op: Op, from: Server }
    /// The server sends the result of a write to the client, or to the server that forwarded it.
    Ktrace PutResult { op: Op, outcome: KvOutcome }
    /// A server received a client's get.
    Ktrace GetRecvd { op: Op }
    /// The server forwards a client's get to the server that it believes to be the coordinator.
    Ktrace GetFwd { op: Op, to: Server }
    /// A server received a get that another server forwarded.
    Ktrace GetFwdRecvd { op: Op, from: Server }
    /// The server sends the result of a get to the client, or to the server that forwarded it.
    Ktrace GetResult { op: Op, outcome: KvOutcome }
    /// A server's service executed the operation that Raft applied at `index`; `operation` is the
    /// digest used in the log events. Recorded by the kit, along with the service's result.
    Ktrace Executed { index: Index, operation: u64, op: Op, call: Box<KvCall>, outcome: KvOutcome }
    /// A server's store executed a command that Raft applied at `index` and that does not belong to
    /// a client session, such as a transaction. `operation` is the same as in `Executed`. The
    /// command's keys do not overlap with those of other clients.
    Ktrace StoreExecuted { index: Index, operation: u64 }
    /// A service created a snapshot of its state after the entry at `index`; `digest` is the digest
    /// of its keys and values. Recorded by the kit.
    Ltrace StateSaved { index: Index, digest: u64 }
    /// A service restored the state up to `index` from a snapshot; `digest` is the digest of its
    /// keys and values. Recorded by the kit.
    Ktrace StateRestored { index: Index, digest: u64 }

    /// A key/value service message is sent.
    Ntrace KvSend { kind: KvKind, to: Node, op: Op }
    /// A key/value service message was delivered and is being handled.
    Ntrace KvRecv { kind: KvKind, from: Node, op: Op }
    /// A server reported to the run's controller whether it has joined, and the term of its known
    /// coordinator.
    Ntrace Told { from: Server, joined: bool, coord_term: Option<Term> }
    /// A message is sent. `votes_for` and `match_index` hold the vote it grants and the index it
    /// acknowledges, if any.
    Ntrace Send { kind: Kind, to: Server, term: Term, votes_for: Option<Server>, match_index: Option<Index>, says: Option<Says> }
    /// A message was delivered and is being handled. `armed` lists the timers that were reset as a
    /// result.
    Ntrace Recv { kind: Kind, from: Server, term: Term, armed: Vec<Timer>, says: Option<Says> }
    /// A timer fired and changed the server's state, and the step produced no other event.
    Ntrace TimerFired { timer: Timer }
    /// A message was lost: at random, on a cut link, or because its receiver was down.
    Ntrace Lost { kind: Option<Kind>, from: Server, to: Server, why: String }
    /// The link from one server to another was cut, in this direction only.
    Ntrace Cut { from: Server, to: Server }
    /// The link from one server to another was restored, in this direction only.
    Ntrace Heal { from: Server, to: Server }
    /// A server is paused: it does not run, and its timers do not fire.
    Ntrace Pause { server_id: Server }
    /// A paused server resumes.
    Ntrace Resume { server_id: Server }
    /// A server crashed and lost its tasks and all unsynced data.
    Ntrace Crash { server_id: Server }
    /// A node's code printed a line. No rule uses it.
    Ntrace Printed { by: Node, line: String }
    /// The reason the run failed, which is not necessarily a rule violation.
    Ntrace RunFailed { why: Box<Failed> }
    /// The run ended after `records` records, not counting this one. A trace without this record is
    /// truncated.
    Ntrace RunEnd { records: u64, completed: bool }

    /// These servers form a Raft cluster of their own. Recorded by the test before they start, or
    /// in a project by each of them before it starts Raft.
    Strace GroupFormed { group: GroupId, servers: Vec<Server> }
    /// The configuration server stored a layout at the request of `by`.
    Ctrace LayoutStored { by: Node, layout: Box<Layout> }
    /// A client or controller read the layout, whose configurations have these numbers.
    Ktrace LayoutRead { current: u64, next: Option<u64> }
    /// A shard controller starts to work on a task, such as `join g2`.
    Ctrace ControllerStart { task: String }
    /// A shard controller crashes.
    Ctrace ControllerCrash {}
    /// A shard controller is cut off from all servers, or reconnected. Its messages wait in the
    /// network meanwhile.
    Ctrace ControllerCut { is_cut: bool }
    /// A server executed a command that Raft applied at `index` and that moves a shard. `step` and
    /// `reply` are the names that the student's code gave them; no verdict depends on them.
    Ktrace ShardCommand { index: Index, from: Node, shard: Shard, config: u64, step: String, reply: String }
    /// What a server has of a shard after the entry at `index`. Recorded for the shard that the
    /// entry refers to, and for any other shard that changed.
    Ktrace ShardState { index: Index, shard: Shard, holding: Holding }
    /// The shards in a snapshot that a server created for `index`. The others are absent.
    Ltrace ShardsSaved { index: Index, shards: Vec<(Shard, Holding)> }
    /// The shards that a server has after it restored a snapshot, or at startup if `index` is 0.
    /// The others are absent.
    Ktrace ShardsRestored { index: Index, shards: Vec<(Shard, Holding)> }
    /// A group told the client that it does not serve the operation's shard.
    Ktrace WrongGroup { op: Op, shard: Shard, group: GroupId }
    /// The groups have had enough time to delete the shards that they gave away. Recorded by the
    /// test.
    Ctrace ShardsSettled {}
    /// A command that moves a shard, or the reply to one, is sent.
    Ntrace ShardSend { to: Node, shard: Shard, what: String }
    /// A command that moves a shard, or the reply to one, was delivered.
    Ntrace ShardRecv { from: Node, shard: Shard, what: String }

    /// A node of a user's protocol starts, for the first time or after a crash.
    Utrace NodeStart {}
    /// A `tracing` event. `name` is its message, and `span` the SpanStart of the span around it.
    Utrace Logged { name: String, fields: Fields, span: Option<Stamp> }
    /// A `tracing` span begins. Its parent may be on the node whose request is being handled.
    Utrace SpanStart { name: String, fields: Fields, parent: Option<Stamp> }
    /// A `tracing` span ends.
    Utrace SpanEnd { name: String, span: Stamp }
    /// A node publishes its state.
    Utrace Published { fields: Fields }
    /// A request or a reply is sent. `text` has its arguments or its result, shortened.
    Ntrace RpcSend { to: Node, method: String, is_reply: bool, text: String }
    /// A request or a reply was delivered.
    Ntrace RpcRecv { from: Node, method: String, is_reply: bool, text: String }
    /// A request or a reply was lost. The cause is its RpcSend.
    Ntrace RpcLost { from: Node, to: Node, method: String, is_reply: bool, why: String }
    /// A call ended without a reply. The cause is the request's RpcSend.
    Ntrace RpcFailed { to: Node, method: String, error: String }
    /// The test has ended all faults.
    Ntrace FaultsEnd {}
}
