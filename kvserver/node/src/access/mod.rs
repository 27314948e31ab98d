//! Decides who may do what, and who may join.
//!
//! ```text
//! kv, HTTP, etcd clients ─▶ session (who is it? logins, tokens) ─▶ rpc (what does it need?) ─▶ the server ─▶ audit
//! ```
//!
//! Invariants
//! - Every client request passes through a [`Session`](session::Session). Only other servers call the server directly.
//! - A write carries its caller into the log, and is authorized when it is executed. A linearizable read is authorized
//!   against the state that it reads. Checks before that only save work.
//! - Passwords never reach the log. Tokens and hashes never reach the server's log files, traces or metrics.

mod audit;
mod enrollment;
pub(crate) mod logins;
mod manage;
mod rotation;
mod rpc;
pub(crate) mod secrets;
pub(crate) mod session;
mod tokens;
