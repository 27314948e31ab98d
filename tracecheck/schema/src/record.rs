//! A record (one event with its stamp, time, state and cause), and the header of a trace.

use crate::{Durability, Event, Index, Node, Role, Server, Stamp, Term};
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;

/// The first line of every trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Header {
    /// The schema version: [`crate::SCHEMA`].
    pub schema: u32,
    /// The run that was recorded.
    pub run: RunId,
    /// The version of the kit, or the name of another recorder.
    pub kit: String,
    /// All servers, including those that start later.
    pub servers: Vec<Server>,
    /// The voters of the initial configuration.
    #[serde(deserialize_with = "list_or_null")]
    pub voters: Vec<Server>,
    /// Servers that are simulated by the test. The rules do not apply to them.
    #[serde(default, deserialize_with = "list_or_null", skip_serializing_if = "Vec::is_empty")]
    pub scripted: Vec<Server>,
    /// When a write counts as durable.
    pub durability: Durability,
}

/// Go writes an empty list as `null`.
fn list_or_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Server>, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

impl Header {
    /// Whether the kit wrote the trace: `kit` is the number of this version or of an earlier one.
    pub fn is_from_kit(&self) -> bool {
        let parse = |version: &str| -> Option<Vec<u32>> {
            version.split('.').map(|number| number.parse().ok()).collect()
        };
        let (Some(version), Some(own)) = (parse(&self.kit), parse(env!("CARGO_PKG_VERSION")))
        else {
            return false;
        };
        if version.len() != own.len() {
            return false;
        }
        // A version 0.0.x counts as another recorder's.
        !version.starts_with(&[0, 0]) && version <= own
    }
}

/// Identifies a run: the test and its seed, or the cluster's name and ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunId {
    /// The name of the test or cluster.
    pub name: String,
    /// The seed. For a real cluster, a number that distinguishes it from others with the same name,
    /// such as its start time; 0 if there is none.
    pub seed: u64,
}

/// An event with its timestamp and context.
#[derive(Clone, Debug, Eq)]
pub struct Record {
    /// The node that recorded it, the node's incarnation, and the record's sequence number.
    pub at: Stamp,
    /// Nanoseconds since the start of the run, in virtual or monotonic time. Events are never
    /// ordered by time.
    pub t_ns: u64,
    /// What happened.
    pub event: Event,
    /// The server's state after the step that produced this event. Present on every Raft event.
    pub state: Option<State>,
    /// For received messages: the sender's last record before the message was sent. For the answer
    /// to a read or a membership change: the server's own last record before the request arrived.
    /// In a user's protocol, for what a handler or its tasks record: the arrival of the request.
    pub cause: Option<Stamp>,
    /// The vector clock, if the recorder writes one. For each node, it counts the records (across
    /// all incarnations) that happened before this record, including this record itself. Sorted by
    /// node; zero entries are omitted.
    pub clock: Option<Vec<(Node, u64)>>,
}

impl Record {
    /// Returns the server that wrote this record, or `None` if the node is not a server.
    pub fn server(&self) -> Option<Server> {
        self.at.node.server()
    }
}

// Not derived: a derived `eq` would be compiled into the test harness, which is not optimised and
// compares whole runs.
impl PartialEq for Record {
    fn eq(&self, other: &Record) -> bool {
        let Record { at, t_ns, event, state, cause, clock } = self;
        (at, t_ns, event, state, cause, clock)
            == (&other.at, &other.t_ns, &other.event, &other.state, &other.cause, &other.clock)
    }
}

/// A record is not an error, but `tracing` can only carry typed values as errors.
impl std::error::Error for Record {}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.at, self.event.action().name())
    }
}

/// A Raft server's view after a step. The core has a separate type, which may have more fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct State {
    /// Its current term.
    pub term: Term,
    /// Its current role.
    pub role: Role,
    /// The candidate that it voted for in `term`.
    pub voted_for: Option<Server>,
    /// The server that it believes to be the leader of `term`.
    pub leader_id: Option<Server>,
    /// The highest index that it knows to be committed.
    pub commit_index: Index,
    /// Its last log index.
    pub last_index: Index,
    /// The term of its last log entry.
    pub last_term: Term,
}
