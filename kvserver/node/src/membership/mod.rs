//! Which servers belong to the cluster: adding and removing them, their addresses, and whether a restarted one may
//! return.

pub(crate) mod address_book;
pub(crate) mod admission;
pub(crate) mod capabilities;
pub(crate) mod changes;
pub(crate) mod control;
pub(crate) mod control_service;
pub(crate) mod disk_history;
pub(crate) mod disks;
pub(crate) mod durability_reports;
pub(crate) mod join;
pub(crate) mod members;
