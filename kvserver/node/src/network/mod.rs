//! Listeners, and the handshake for incoming connections.

pub(crate) mod acceptor;
pub(crate) mod clients;
mod connection_limit;
pub(crate) mod etcd_listener;
pub(crate) mod listeners;
