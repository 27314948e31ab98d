//! The other servers: their addresses, the connections to them, and whether a restarted one may
//! take part.

pub(crate) mod address_book;
pub(crate) mod admission;
pub(crate) mod cluster_id;
pub(crate) mod connections;
pub(crate) mod control;
pub(crate) mod counted;
pub(crate) mod disk_history;
pub(crate) mod disks;
mod durability_reports;
mod gossip;
pub(crate) mod peer_rpc;
pub(crate) mod profiles;
mod returning;
pub(crate) mod revocable;
pub(crate) mod rights;
pub(crate) mod roster;
