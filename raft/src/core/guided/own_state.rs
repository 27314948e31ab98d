//! Chooses the type of `Core::own`: `OwnState` from the student's `election.rs`, or `()` for
//! solutions written for earlier kits, which do not define it.
//!
//! The block below imports everything from `election.rs`. If that includes an `OwnState`, it hides
//! the fallback outside the block. If not, the import is still valid, and the fallback applies.

use super::Core;

/// `OwnState` from `election.rs`, or `()` if it has none.
pub(super) type Own = <Core as HasOwnState>::OwnState;

pub(super) trait HasOwnState {
    type OwnState;
}

#[allow(dead_code, reason = "used only if `election.rs` has no such type")]
type OwnState = ();

const _: () = {
    #[allow(unused_imports, reason = "`election.rs` may have nothing to import")]
    use super::election::*;
    impl HasOwnState for Core {
        type OwnState = OwnState;
    }
};
