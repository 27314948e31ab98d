//! The tests of `labrpc`, `labrpc-sim` and `raftlab-tokio`. They are a separate package because a
//! profile applies to a package's tests too, and optimising these would take longer than running
//! them.

mod portable;
mod real;
mod sim;
