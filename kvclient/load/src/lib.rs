//! A load generator. It runs clients against a store and reports throughput, latency, errors, and
//! the longest interruption.
//!
//! [`run`] takes a [`Plan`] and a [`Store`]: the native protocol ([`Native`]), the HTTP API
//! ([`Http`]), or any other store that provides a [`Client`]. It returns a [`Report`], which can be
//! printed as text, JSON or a chart.
//!
//! Invariants
//! - Every operation that started during the measurement period is reported with its outcome, even
//!   if it was slow or failed.
//! - At a fixed rate, latency is measured from the time at which an operation was due, so delays
//!   caused by a slow store are not hidden (no coordinated omission). Operations that are still
//!   waiting for a client at the end of the run count as failed.

mod chart;
mod history;
mod http;
mod native;
mod pace;
mod plan;
mod report;
mod run;
mod store;
mod tally;
mod work;

pub use chart::draw;
pub use http::{Http, HttpClient};
pub use native::{Native, NativeClient};
pub use plan::{Length, Plan};
pub use report::{Latency, Report, Slice};
pub use run::{LoadError, run};
pub use store::{Client, OperationError, Store};
pub use work::{KeyDistribution, Kind, Mix, Workload};
