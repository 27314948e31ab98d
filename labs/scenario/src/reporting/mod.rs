//! Decides why a run failed, and writes its report and its trace.

pub(crate) mod event_table;
pub(crate) mod evidence;
pub(crate) mod failure_key;
pub(crate) mod false_acknowledgement;
pub(crate) mod field_changes;
pub(crate) mod hash_order;
pub(crate) mod inspection;
pub(crate) mod judge;
pub(crate) mod questions;
pub(crate) mod report;
pub(crate) mod server_states;
pub(crate) mod stranded;
pub(crate) mod trace_file;
pub(crate) mod warnings;
