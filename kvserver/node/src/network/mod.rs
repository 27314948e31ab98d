//! Sockets: listeners, the handshake for incoming connections, and connections to the other servers.

pub(crate) mod acceptor;
pub(crate) mod clients;
pub(crate) mod counted;
pub(crate) mod etcd_listener;
pub(crate) mod listeners;
pub(crate) mod peer_rpc;
pub(crate) mod peers;
pub(crate) mod resolve;
pub(crate) mod revocable;
