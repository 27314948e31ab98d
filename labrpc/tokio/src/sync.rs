//! Channels, locks and signals. They are tokio's own, except for [`watch`] and [`Barrier`].
//!
//! tokio randomly distributes a `watch`'s receivers across eight lists, so their wake-up order is
//! not determined by the seed. tokio's `Barrier` is built on a `watch`.

mod barrier;
pub mod watch;

pub use barrier::{Barrier, BarrierWaitResult};
pub use real::sync::*;
