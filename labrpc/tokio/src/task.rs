//! Spawning, awaiting and aborting tasks. See tokio's documentation, and the [crate
//! documentation](crate) for the differences.
//!
//! This module does not run tasks itself; the simulation or the real tokio does.

mod error;
mod handle;
mod set;

pub use error::JoinError;
pub use handle::{AbortHandle, JoinHandle};
pub use real::task::coop::{consume_budget, unconstrained};
pub use real::task::{LocalKey, coop, futures, yield_now};
pub use set::JoinSet;

use crate::world::{ORIGIN, Refused, current_node};
use std::future::Future;
use std::panic::Location;

/// Runs a future concurrently on the same thread, even if the handle is dropped. The task ends with
/// its node.
///
/// # Panics
/// Panics on a real system outside a `LocalSet`.
#[track_caller]
pub fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + 'static,
    F::Output: 'static,
{
    let inherited_origin = ORIGIN.try_get().ok().flatten();
    let future = ORIGIN.scope(inherited_origin, future);
    match current_node() {
        Some(node) => handle::spawn_on(&*node, future),
        None => JoinHandle::real(real::task::spawn_local(future)),
    }
}

/// Works like [`spawn`], because every task of a node is local to its thread.
///
/// # Panics
/// Panics on a real system outside a `LocalSet`.
#[track_caller]
pub fn spawn_local<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future + 'static,
    F::Output: 'static,
{
    spawn(future)
}

/// Runs a closure on a thread for blocking work. In a simulation, the run fails after the current
/// poll. The closure is still called, so the handle is valid until then.
///
/// # Panics
/// Panics on a real system outside a runtime.
#[track_caller]
pub fn spawn_blocking<F, R>(work: F) -> JoinHandle<R>
where
    F: FnOnce() -> R + Send + 'static,
    R: Send + 'static,
{
    match current_node() {
        Some(node) => {
            node.refuse(Refused::SpawnBlocking, Location::caller());
            handle::finished(Ok(work()))
        }
        None => JoinHandle::real(real::task::spawn_blocking(work)),
    }
}

/// Runs blocking work on this thread, and moves the other tasks to other threads. In a simulation,
/// the run fails.
///
/// # Panics
/// Panics on a real system, as tokio's function does on the single-threaded runtime that nodes use.
#[track_caller]
pub fn block_in_place<F, R>(work: F) -> R
where
    F: FnOnce() -> R,
{
    match current_node() {
        Some(node) => {
            node.refuse(Refused::BlockInPlace, Location::caller());
            work()
        }
        None => panic!(
            "can call blocking only when running on the multi-threaded runtime, but a node has \
             only one thread"
        ),
    }
}
