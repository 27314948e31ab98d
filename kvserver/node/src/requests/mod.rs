//! The path of a request, from `engine` to the store or the lab service, and the snapshots of their
//! state.

pub(crate) mod backups;
mod capabilities;
pub(crate) mod capacity;
pub(crate) mod engine;
mod history_limit;
pub(crate) mod lab_hooks;
pub(crate) mod message_size;
pub(crate) mod metadata;
pub(crate) mod node_machine;
mod on_behalf;
pub(crate) mod operations;
mod quotas;
mod reads;
mod result_memory;
pub(crate) mod results;
mod retention;
pub(crate) mod router;
pub(crate) mod snapshots;
pub(crate) mod store_server;
