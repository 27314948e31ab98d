//! Cluster membership: adding and removing servers, tracking their addresses, and deciding whether a restarted server
//! may rejoin.

pub(crate) mod address_book;
pub(crate) mod admission;
pub(crate) mod announcements;
pub(crate) mod capabilities;
pub(crate) mod changes;
pub(crate) mod control;
pub(crate) mod control_service;
pub(crate) mod disk_history;
pub(crate) mod disks;
pub(crate) mod durability_reports;
pub(crate) mod join;
pub(crate) mod members;
pub(crate) mod metadata;
pub(crate) mod rights;
pub(crate) mod roster;
pub(crate) mod stops;
