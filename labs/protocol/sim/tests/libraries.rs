//! What a node's code can expect of tarpc, `tracing`, clocks and the disk.

use crate::Case;

pub(crate) fn cases() -> Vec<Case> {
    vec![]
}
