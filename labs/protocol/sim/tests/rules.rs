//! Rules and their reports.

use crate::Case;

pub(crate) fn cases() -> Vec<Case> {
    vec![]
}
