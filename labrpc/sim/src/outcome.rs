//! How a simulated run ends.

use labrpc::NotImplemented;
use labrpc::schema::Node;
use tokio::world::Refused;

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The test's own task completed.
    Completed,
    /// A trace watcher stopped the run.
    Stopped,
    /// The run could not continue.
    Aborted(Abort),
}

/// Why a run could not continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Abort {
    /// The run called a function that the student has not implemented yet.
    NotImplemented(NotImplemented),
    /// A node's code panicked.
    Panic {
        /// The node that was running.
        node: Node,
        /// The time, in virtual nanoseconds since the start of the run.
        t_ns: u64,
        /// The panic's message.
        message: String,
        /// File and line.
        place: String,
    },
    /// A node's code blocked its thread or started another one, which servers must not do.
    Misused {
        /// The node that was running.
        node: Node,
        /// The time, in virtual nanoseconds since the start of the run.
        t_ns: u64,
        /// What the code did.
        what: Misuse,
        /// File and line in the user's own code, if known.
        place: Option<String>,
    },
    /// No further event is possible, but the test is still waiting. The message lists the nodes
    /// that are waiting.
    Deadlock(String),
    /// Tasks keep waking each other without virtual time advancing. The message gives the location.
    Livelock(String),
    /// The run's virtual time limit was reached, but the test is still waiting.
    TimeUp(String),
}

/// Something that a node's code must not do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misuse {
    /// The code blocked its thread or started another one.
    Thread(labrpc_interpose::Misuse),
    /// The code called a tokio function that requires another thread.
    Tokio(Refused),
}
