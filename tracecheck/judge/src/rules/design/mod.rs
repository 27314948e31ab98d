//! The sentences of the course design that no other rule checks on the design's own events (DS1 to
//! DS6), and the agreement of each event with its node, its state and other events (DS7 to DS9).
//!
//! The other rules trust the recorder. These do not, so they matter most for traces that the kit
//! did not write. If a bug violates one of them and another rule, the other rule explains it
//! better. They therefore come last in the catalogue, and do not end a test early.

pub(super) mod agreement;
pub(super) mod candidacies;
pub(super) mod contradictions;
pub(super) mod coordinators;
pub(super) mod replication;
pub(crate) mod requests;

/// Whether this is one of the rules of this module.
pub(crate) fn is_design_rule(id: &str) -> bool {
    id.starts_with("DS")
}
