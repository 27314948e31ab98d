//! Decides who may do what.
//!
//! ```text
//! kv, HTTP, etcd clients ─▶ session (who is it? logins, tokens) ─▶ rpc (what does it need?) ─▶ the server ─▶ audit
//! ```
//!
//! Invariants
//! - Every client request passes through a [`Session`](session::Session). Only other servers call
//!   the server directly.
//! - Every client request holds one [`Ticket`](kv_http::metrics::Ticket), which counts and times
//!   it. It gets it where its protocol enters the server: in `gate`, in `etcd::methods`, or on the
//!   HTTP thread. Nothing behind the session counts, because one request may make several calls.
//! - A write carries its caller into the log, and is authorized when it is executed. A linearizable
//!   read is authorized against the state that it reads. Checks before that only save work.
//! - Passwords never reach the log. Tokens and hashes never reach the server's log files, traces or
//!   metrics.

pub(crate) mod audit;
pub(crate) mod gate;
pub(crate) mod logins;
mod manage;
mod recent;
mod revocation;
mod rpc;
pub(crate) mod session;
mod tokens;
pub(crate) mod usage;
