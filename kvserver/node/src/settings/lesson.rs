//! Teaching clusters, which deliberately lose acknowledged writes.
//!
//! The name of such a cluster starts with its unsafe mode. Everything that distinguishes clusters
//! by name (the files in the data directory and the handshake) therefore keeps it separate from
//! normal clusters.
//!
//! Rejected: a separate setting and file for the mode, because servers of earlier versions would
//! ignore both.

use crate::error::StartError;
use raft::core::UnsafeMode;

/// Returns the unsafe mode of a cluster with this name, or `None` for a normal cluster.
pub(crate) fn mode(cluster: &str) -> Option<UnsafeMode> {
    UnsafeMode::ALL.into_iter().find(|mode| cluster.starts_with(&mode.to_string()))
}

/// Checks that this program may run servers of a cluster with this name.
pub(crate) fn check(cluster: &str) -> Result<(), StartError> {
    let message = match (mode(cluster), UnsafeMode::is_allowed()) {
        (Some(_), true) | (None, false) => return Ok(()),
        (Some(_), false) => format!(
            "cluster `{cluster}` is for teaching and deliberately loses data; run it with \
             `kvserver-lesson`, or choose another name"
        ),
        (None, true) => format!(
            "this program is for teaching and deliberately loses data, so it cannot run cluster \
             `{cluster}`. Choose a name that starts with {} or {}, and use an empty data directory",
            UnsafeMode::NoJoint,
            UnsafeMode::EarlyVote
        ),
    };
    Err(StartError::Other(message))
}
