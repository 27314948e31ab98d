//! The store's test clients, and the checks of their responses. The simulation and
//! `cargo labs chaos` both run them, each in its own [`Environment`].
//!
//! Clients record what each response claims about the store's [`History`]. A watch on all keys
//! supplies the order of the changes, so no check depends on a clock. A model replays them, and
//! every claim must agree with it, including those of the clients that made the changes.

#![allow(async_fn_in_trait, reason = "clients stay on one thread")]

mod claim;
mod client;
mod clients;
mod history;
mod model;
mod reads;
mod watcher;

pub use claim::Claim;
pub use client::{Client, Error, REQUEST_TIMEOUT, execute, put};
pub use clients::{critical_section, hold_lock, put_pair, use_keys, write_pairs};
pub use history::{Compacted, Counts, History, RevisionFloor, Violation};
pub use model::{Change, text};
pub use reads::list_keys;
pub use watcher::Watcher;

use labrpc::schema::Stamp;
use std::ops::RangeInclusive;

/// A cluster, as its clients see it.
pub trait Environment {
    /// A connection to the cluster.
    type Client: Client;

    /// Opens a new connection.
    async fn connect(&self) -> Self::Client;

    /// Waits for up to this many milliseconds. Returns whether the client should go on.
    async fn pause_randomly(&self, max_ms: u64) -> bool;

    /// Returns a random number.
    fn draw(&self, range: RangeInclusive<u64>) -> u64;

    /// Records what a client has seen. A [`Violation`] refers to it by the result.
    fn note(&self, line: String) -> Stamp;

    /// Returns the history that all clients share.
    fn history(&self) -> &History;

    /// Returns a random item.
    fn pick<T: Copy>(&self, items: &[T]) -> T {
        items[self.draw(1..=items.len() as u64) as usize - 1]
    }
}
