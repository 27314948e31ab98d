//! The basic types of Raft: servers, terms, indexes, roles and timers. `raft::core` re-exports
//! them.

use crate::server_names;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;

/// A Raft term; 0 before the first election.
pub type Term = u64;
/// A position in the log. Indexes start at 1; 0 means "before the first entry".
pub type Index = u64;

/// The ID of a server, numbered from 1 and written `s1`, `s2`, ….
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Server(pub u8);

/// A server's role. The course's design calls the leader the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Role {
    /// Follows a leader or waits for one.
    Follower,
    /// Asks the other voters whether it could win an election before it starts one (pre-vote).
    PreCandidate,
    /// Requests votes in an election.
    Candidate,
    /// Leads the cluster in its term.
    Leader,
}

/// One of a server's timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Timer {
    /// Fires when no message from a leader has arrived in time, or when an election had no winner.
    Election,
    /// Fires when a leader must send heartbeats.
    Heartbeat,
    /// Fires when a leader must check that it is still receiving replies from a quorum.
    Quorum,
    /// Fires once new servers have been given one election timeout to catch up (lab 4A).
    CatchUp,
    /// Fires if the target of a leadership transfer has not been elected in time (lab 4A).
    Transfer,
}

impl Timer {
    /// Returns the name of the timer for use in messages.
    pub fn phrase(self) -> &'static str {
        match self {
            Timer::Election => "election timer",
            Timer::Heartbeat => "heartbeat timer",
            Timer::Quorum => "quorum timer",
            Timer::CatchUp => "catch-up timer",
            Timer::Transfer => "transfer timer",
        }
    }
}

/// When a write counts as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Durability {
    /// Immediately. Servers that use this mode must not crash (labs 2A and 2B).
    Assumed,
    /// Once a disk sync has completed.
    Real,
}

/// The error for an invalid server ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseServerError(String);

impl fmt::Display for ParseServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid server ID `{}`; expected s1 to s255", self.0)
    }
}

impl std::error::Error for ParseServerError {}

impl FromStr for Server {
    type Err = ParseServerError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(number) = server_names::find(text) {
            return Ok(Server(number));
        }
        let digits = text.strip_prefix('s').filter(|digits| {
            !digits.starts_with('0') && digits.bytes().all(|digit| digit.is_ascii_digit())
        });
        let number = digits.and_then(|digits| digits.parse().ok());
        number.map(Server).ok_or_else(|| ParseServerError(text.to_owned()))
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match server_names::of(self.0) {
            Some(name) => f.write_str(&name),
            None => write!(f, "s{}", self.0),
        }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The first byte of a server's binary encoding. Traces contain other kinds of nodes, which have
/// different first bytes.
const SERVER_TAG: u8 = 2;

impl Serialize for Server {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            (SERVER_TAG, self.0).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Server {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return deserializer.deserialize_str(ServerVisitor);
        }
        match Deserialize::deserialize(deserializer)? {
            (SERVER_TAG, number) => Ok(Server(number)),
            _ => Err(de::Error::custom("invalid server")),
        }
    }
}

/// Deserializes a server's name.
struct ServerVisitor;

impl de::Visitor<'_> for ServerVisitor {
    type Value = Server;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a server ID, for example \"s1\"")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Server, E> {
        text.parse().map_err(E::custom)
    }
}
