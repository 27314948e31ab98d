//! The calls of the server's own protocol. They check no permissions, and pass the work on to the
//! other components.

pub(crate) mod control_service;
pub(crate) mod health;
pub(crate) mod node_service;
