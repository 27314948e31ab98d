//! Decides who may do what.
//!
//! ```text
//! kv, HTTP, etcd clients ─▶ session (who is it? logins, tokens) ─▶ rpc (what does it need?) ─▶ the server ─▶ audit
//! ```
//!
//! Invariants
//! - Every client request passes through a [`Session`](session::Session). Only other servers call
//!   the server directly.
//! - A write carries its caller into the log, and is authorized when it is executed. A linearizable
//!   read is authorized against the state that it reads. Checks before that only save work.
//! - Passwords never reach the log. Tokens and hashes never reach the server's log files, traces or
//!   metrics.

pub(crate) mod audit;
pub(crate) mod logins;
mod manage;
mod recent;
mod rpc;
pub(crate) mod session;
mod tokens;
