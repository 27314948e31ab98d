//! Tests the etcd protocol from a client's perspective.

mod calls;
mod client;
mod comparison;
mod documented;
mod operations;
mod random;
mod server;
mod watches;
