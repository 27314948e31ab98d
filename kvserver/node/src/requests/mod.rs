//! The client request path, from `engine` to the store or the lab service, and its metrics.

pub(crate) mod data_view;
pub(crate) mod engine;
pub(crate) mod health;
pub(crate) mod meter;
pub(crate) mod node_machine;
pub(crate) mod node_service;
mod on_behalf;
pub(crate) mod operations;
pub(crate) mod reads;
pub(crate) mod store_server;
