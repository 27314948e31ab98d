//! The parts of tokio that the labs need, for code that runs both in a simulation and on a real
//! system.
//!
//! Students' crates depend on this crate under the name `tokio`, and contain ordinary async Rust.
//! On a real system, this crate calls the real tokio. In a simulation, it uses the node whose task
//! is being polled ([`world`]): time is virtual, tasks end when their node crashes, and [`select!`]
//! derives its polling order from the seed. A run is therefore determined by its seed on any
//! platform. Rejected: forbidding tokio's functions, which students already know; tokio's own
//! seeded runtime, which needs `--cfg tokio_unstable`; a runtime for each node on a paused clock,
//! which needs tokio's internals.
//!
//! Anything that needs no time, threads or randomness comes straight from tokio: channels, locks,
//! [`join!`], and the body of [`select!`]. The latter is an internal interface, hence the pinned
//! version in `Cargo.toml`.
//!
//! This crate provides [`spawn`], [`task`] (with `JoinHandle`, `JoinSet`, `yield_now`), [`time`]
//! (sleeps, timeouts, intervals, `Instant`), [`sync`] (channels, locks, `Notify`, `Semaphore`),
//! [`select!`], [`join!`], [`try_join!`], [`pin!`] and [`task_local!`].
//!
//! `labs/book/src/async.md` lists what is missing or different. `labrpc/tests/portable` runs the
//! same programs on tokio and on this crate.
//!
//! Invariants: in a simulation, nothing here reads a clock or starts a thread, and all random
//! numbers come from the node. The crate builds with any `RUSTFLAGS`, and does not depend on the
//! simulation, which implements [`world::Node`].

pub mod sync;
pub mod task;
pub mod time;
pub mod world;

pub use real::{join, pin, task_local, try_join};
pub use task::spawn;

/// Used in the expansion of [`select!`].
#[doc(hidden)]
pub mod inner {
    pub use crate::world::first_branch;
    pub use real::select;
}

/// Waits on several branches at once, and continues with the first one that completes. The syntax
/// and rules are the same as for tokio's `select!`.
///
/// Every poll starts with a randomly chosen branch. In a simulation, the node chooses it
/// ([`world::Node::choose`]), so it is determined by the seed. With `biased;`, branches are polled
/// in the order in which they are written.
#[macro_export]
macro_rules! select {
    (biased; $($branches:tt)*) => {
        $crate::inner::select!(biased; $($branches)*)
    };
    (else => $($handler:tt)*) => {
        $crate::inner::select!(else => $($handler)*)
    };
    () => {
        ::core::compile_error!("select! requires at least one branch.")
    };
    // Like tokio's own macro, but with a different random function. BRANCHES is a constant in its
    // expansion.
    ($($branches:tt)*) => {
        $crate::inner::select!(@{ start={ $crate::inner::first_branch(BRANCHES) }; () } $($branches)*)
    };
}
