//! The simulated world: a whole cluster with its network, disks and test, on one thread, in virtual
//! time, determined by one seed.
//!
//! From the bottom up: `random` and `clock`; `executor` runs the tasks of every node `incarnation`;
//! `trace` stores the records. `disk` and `host` are a node's view of the world. `nodes` starts and
//! crashes nodes, `network` carries their calls over `link`s unless a test `intercept`s them, and
//! `plan` determines which faults happen. Production programs use `sockets` on the same links,
//! through `system`. `world` runs everything, and tests call `sim` and `faults`. `external` serves
//! nodes in other processes.
//!
//! Invariants
//! - The same seed and code give the same trace, byte for byte. Events at the same instant run in
//!   the order in which they were scheduled, and tasks in the order in which they were woken. Every
//!   random number comes from a stream that is derived from the seed and a label.
//! - A crash ends all tasks of its node at once. Unsent messages are never sent, and only a prefix
//!   of the unsynced records survives.
//! - Time advances only when no task can run. If no task can run and nothing is scheduled, that is
//!   a deadlock, and it is reported immediately.
//!
//! This crate never reads the real clock or starts a thread, and contains nothing specific to Raft
//! or the key/value service.

mod clock;
mod disk;
mod executor;
mod external;
mod faults;
mod fifo;
mod host;
mod incarnation;
mod intercept;
mod link;
mod location;
mod network;
mod nodes;
mod outcome;
mod panics;
mod plan;
mod printed;
mod random;
mod sim;
mod sockets;
mod standalone;
mod system;
mod trace;
mod turn;
mod world;

pub use external::{ExternalNode, IdleTask};
pub use intercept::{Handling, Latch, Message, MessageType};
pub use link::{Link, Ms};
pub use location::{
    IsStudentFile, file_and_line, find_functions, find_location, is_user_file, prefer_student_files,
};
pub use network::{Counters, Describe};
pub use outcome::{Abort, Misuse, Outcome};
pub use plan::{Fault, FaultLog, Loss, Plan};
pub use random::Stream;
pub use sim::Sim;
pub use standalone::run_standalone;
pub use tokio::world::{Budget, Refused, with_budget};
pub use trace::FinishedTrace;
pub use turn::{Turn, count_turns, current_turn, on_progress, report_progress};
pub use world::Options;
