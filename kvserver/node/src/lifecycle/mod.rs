//! Starting, recovering and stopping a server. `process` is what a real thread and a simulated
//! machine both run.

pub(crate) mod assemble;
pub(crate) mod open;
pub(crate) mod process;
pub(crate) mod recover;
pub(crate) mod restore;
mod roles;
mod shutdown;
