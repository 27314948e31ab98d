//! The messages between a *guest*, which is a process that runs one student-written server or
//! client, and its *proxy* in the process that runs the simulation.
//!
//! After a [`Setup`], each [`Request`] lets the guest's code run for one *turn*. The response lists
//! the [`Action`]s that the code took, in order, for the proxy to perform in the simulation.

use labrpc::Packet;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;
use std::fmt;
use std::time::Duration;
use tarpc::ServerError;
use tracecheck_schema::{Event, Server, Stamp, State};

/// The prefix of a [`Setup`]. Requests to a core never start with this byte.
pub(super) const SETUP_PREFIX: &[u8] = b"program ";

/// What a report says about a guest that violates this protocol.
pub(super) const INVALID_RESPONSE: &str = "sent an invalid response";

/// Identifies a task. The proxy chooses odd numbers, and the guest even ones.
pub(super) type TaskId = u64;
/// The distance between the IDs that one side chooses, which keeps them all odd or all even.
pub(super) const ID_STEP: u64 = 2;
/// The proxy's IDs follow this one. The guest's follow 0.
pub(super) const PROXY_ID_BASE: TaskId = 1;

/// Returns whether only the proxy may choose this ID.
pub(super) fn is_proxy_id(id: TaskId) -> bool {
    id % ID_STEP == PROXY_ID_BASE
}

/// Identifies something that the guest waits for: a sleep, a sync or a call.
pub(super) type WaitId = u64;
pub(super) type CallResult = Result<BytePacket, CallError>;

/// An error that travels as JSON. tarpc serializes its kind as `i32` and deserializes it as `u32`,
/// so postcard would change the kind.
pub(super) struct CallError(pub(super) ServerError);

impl Serialize for CallError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serde_json::to_string(&self.0).map_err(serde::ser::Error::custom)?.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for CallError {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = String::deserialize(deserializer)?;
        serde_json::from_str(&json).map(CallError).map_err(D::Error::custom)
    }
}

/// A packet whose body is copied as a whole. A plain `Vec<u8>` is serialized byte by byte, which
/// takes seconds for a few megabytes.
pub(super) type BytePacket = Packet<ByteBuf>;

pub(super) fn pack(Packet { from, stamp, body }: Packet<Vec<u8>>) -> BytePacket {
    Packet { from, stamp, body: ByteBuf::from(body) }
}

pub(super) fn unpack(Packet { from, stamp, body }: BytePacket) -> Packet<Vec<u8>> {
    Packet { from, stamp, body: body.into_vec() }
}

/// Like [`labrpc::encode`], but faster for many small fields.
pub(super) fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(message, Vec::with_capacity(512)).expect("every length is known")
}

/// The first request.
#[derive(Serialize, Deserialize)]
pub(super) struct Setup {
    /// The incarnation's position in the trace.
    pub(super) position: Stamp,
    /// Whether the run records a trace.
    pub(super) is_recorded: bool,
    /// The keys of the random streams for `Host::draw` and for `select!`. They do not reveal the
    /// seed, and with it the faults.
    pub(super) stream_keys: [u64; 2],
    /// The records on the node's disk, each with its number.
    pub(super) records: Vec<(u64, ByteBuf)>,
    /// The number of the last record that was written to the disk.
    pub(super) last_written: u64,
}

/// A request for one turn.
#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) now: Duration,
    /// The number of the node's last record. Scenarios also record on a node's behalf.
    pub(super) last_record: u64,
    /// What has completed since the last request. Only calls have a result.
    pub(super) completed: Vec<(WaitId, Option<CallResult>)>,
    /// Whether the guest may go on with the tasks that it wakes, because nothing else could run
    /// before them. This halves the number of requests.
    pub(super) may_continue: bool,
    pub(super) command: Command,
}

/// What the guest should do in a turn.
#[derive(Serialize, Deserialize)]
pub(super) enum Command {
    /// Calls a function in a new task.
    Call {
        task: TaskId,
        function: String,
        #[serde(with = "serde_bytes")]
        argument: Vec<u8>,
    },
    /// Handles a request in a new task.
    Handle {
        task: TaskId,
        service: String,
        request: BytePacket,
    },
    Poll(TaskId),
    Cancel(TaskId),
    DropProgram,
}

/// Something that the guest's code has done.
#[derive(Serialize, Deserialize)]
pub(super) enum Action {
    Record {
        event: CompactEvent,
        state: Option<State>,
        cause: Option<Stamp>,
    },
    /// A `tracing` event or span, as a line of a trace. Its fields can be read only as JSON.
    Traced(String),
    Print(String),
    /// The code has registered a handler for this service.
    Serve(String),
    Spawn(TaskId),
    Wake(TaskId),
    /// A task has ended with this encoded result.
    Finish(TaskId, #[serde(with = "serde_bytes")] Vec<u8>),
    Sleep {
        id: WaitId,
        until: Duration,
    },
    Call {
        id: WaitId,
        to: Server,
        service: String,
        stamp: Option<Stamp>,
        #[serde(with = "serde_bytes")]
        body: Vec<u8>,
    },
    Sync(WaitId),
    /// The code has seen that a sync is complete. This is a crash point.
    Synced(WaitId),
    /// This task must run when the wait is over.
    Await(WaitId, TaskId),
    /// The code has dropped the future of this wait.
    Abandon(WaitId),
    Write(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The disk may discard the records with lower numbers.
    ForgetBefore(u64),
    /// The code has ended its process. The next frame has the reason.
    Interrupted,
}

/// An event as a tuple. Its JSON would take longer to write and read than the rest of a turn.
pub(super) struct CompactEvent(pub(super) Event);

impl Serialize for CompactEvent {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize_tuple(serializer)
    }
}

impl<'de> Deserialize<'de> for CompactEvent {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // postcard does not store a tuple's length, so this is only a limit.
        deserializer.deserialize_tuple(usize::MAX, EventVisitor).map(CompactEvent)
    }
}

struct EventVisitor;

impl<'de> Visitor<'de> for EventVisitor {
    type Value = Event;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an event")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Event, A::Error> {
        Event::from_tuple(&mut elements).ok_or_else(|| A::Error::custom("invalid event"))
    }
}
