//! Channels, locks and signals. They are tokio's own, except for [`watch`], [`Barrier`] and the
//! sender of a bounded [`mpsc`] channel.
//!
//! tokio randomly distributes a `watch`'s receivers across eight lists, so their wake-up order is
//! not determined by the seed. tokio's `Barrier` is built on a `watch`.

mod barrier;
pub mod mpsc;
pub mod watch;

pub use barrier::{Barrier, BarrierWaitResult};
pub use real::sync::*;
