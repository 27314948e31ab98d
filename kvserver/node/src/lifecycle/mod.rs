//! Starting, creating, recovering, upgrading and stopping a server. `run` is the main function of its thread.

pub(crate) mod background;
pub(crate) mod bootstrap;
pub(crate) mod handover;
pub(crate) mod lesson;
pub(crate) mod migration;
pub(crate) mod permits;
pub(crate) mod recover;
pub(crate) mod restore;
pub(crate) mod returning;
pub(crate) mod roles;
pub(crate) mod run;
pub(crate) mod service_choice;
mod shutdown;
mod trace;
