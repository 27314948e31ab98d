//! Makes a simulated run depend only on its seed, no matter what its code calls, and detects stuck
//! code.
//!
//! The standard library calls the C library for the time, random bytes (and thus the order of a
//! `HashMap`), sleep, locks and threads. This crate overrides those functions, but only on threads
//! that have called [`protect`]. Students can therefore write ordinary Rust. Rejected: patched
//! crates; lints alone; one process per run, which takes 3 ms to start and still has a real clock.
//!
//! Code that is stuck or tries to terminate the program is reported, and its thread is parked
//! forever so that all other tests can continue. Such code is intercepted by a signal, in the
//! allocator, during a lock wait, in `exit`, or in the fault handler.
//! Rejected: terminating the process; a process for each test; unwinding out of a signal handler,
//! which is undefined behaviour.
//!
//! This crate never terminates a thread, and is never part of a production server.

#[allow(unsafe_code)]
mod allocator;
#[cfg(all(target_os = "linux", target_env = "gnu", not(target_feature = "crt-static")))]
mod kernel;
// A statically linked program has no C library that our functions could forward calls to.
#[cfg(all(target_os = "linux", target_env = "gnu", not(target_feature = "crt-static")))]
#[allow(unsafe_code)]
#[path = "linux.rs"]
mod platform;
#[cfg(not(all(target_os = "linux", target_env = "gnu", not(target_feature = "crt-static"))))]
#[path = "unsupported.rs"]
mod platform;
mod protect;
#[cfg(all(target_os = "linux", target_env = "gnu", not(target_feature = "crt-static")))]
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod seccomp;
#[cfg_attr(
    not(all(target_os = "linux", target_env = "gnu")),
    allow(dead_code, reason = "only linux.rs uses some of it")
)]
mod state;

/// Marker that a test searches for to determine which programs link this crate.
#[used]
static LINK_MARKER: [u8; 36] = *b"labrpc-interpose is part of this one";

pub use platform::{ThreadMonitor, confine, divert_output, end_program, fork};
pub use protect::{Guarantee, Limits, ProtectionGuard, protect};
pub use state::{
    Misuse, OnStuck, Stuck, allocated, clock_offset, forbid_blocking, hide_first_hash,
    set_clock_offset, set_now, take_misuse, total_allocated,
};
