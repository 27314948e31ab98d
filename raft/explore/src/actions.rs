//! The actions between which an exploration chooses, as it tries every order of events in a small
//! cluster. Servers and messages are identified by their positions, which keeps actions small.

use raft::core::Timer;

/// A possible next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// An action that affects only the server at this position.
    Server(u8, ServerAction),
    /// Delivers the message at this position among those in flight.
    Deliver(u8),
    /// Delivers the message and keeps a copy in flight.
    Duplicate(u8),
    /// The call that the message belongs to times out.
    Fail(u8),
}

/// An action by a server, its disk or its service that involves no message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ServerAction {
    Timer(Timer),
    /// The service proposes its next command.
    Propose,
    /// The service takes a snapshot of all that it has received.
    Snapshot,
    /// An administrator requests these voters, given as a bitmask of servers.
    Change(u8),
    /// An administrator requests a leadership transfer to the server at this position.
    Transfer(u8),
    /// This many unsynced writes become durable, oldest first.
    Sync(u8),
    /// The server crashes and restarts. This many of its unsynced writes survive.
    Crash(u8),
}
