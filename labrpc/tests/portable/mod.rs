//! Tests of `raftlab-tokio`, both in a minimal simulation and on the real system.

mod real_world;
mod select;
mod sync;
mod tasks;
mod time;
mod world;

pub(crate) use world::{World, ms, new_log, run, run_with};
