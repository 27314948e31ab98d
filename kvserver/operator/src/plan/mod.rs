//! Decides what the Kubernetes operator does next: [`plan`] compares the observed state with the
//! desired one and returns a single step.
//!
//! The operator's only persistent state is the [`Record`], which is stored in Kubernetes. The
//! operator can therefore be killed between any two steps, and another instance can take over.
//! `tests/explore` explores every interleaving of steps and failures, including two concurrent
//! operators acting on stale information.
//!
//! Invariants
//! - A server ID is used only once. It belongs to one volume, and a server without that volume is
//!   permanently lost.
//! - A used volume is deleted only if the record has the decision to remove its server, and after
//!   that server has left the cluster and stopped.
//! - Only servers that have their recorded disks say who the members are.
//! - A membership change starts only after the previous one has finished.
//! - Healthy servers are stopped one at a time, and a leader first transfers leadership.
//! - A pod is created from its server's recorded [`Template`], so a lost pod comes back as it was.
//! - A pod that Kubernetes refuses does not keep the other servers from starting.
//!
//! This crate uses no clock, no network and no Kubernetes API.

mod erased;
mod planner;
mod situation;
mod state;
mod step;
mod upgrade;

pub use planner::plan;
pub use state::{
    Cluster, DesiredState, Erased, Failure, Newcomer, ObservedState, Pod, Record, Recovery, Stage,
    Task, Template, Volume,
};
pub use step::{Problem, StartMode, Step, WaitReason};
