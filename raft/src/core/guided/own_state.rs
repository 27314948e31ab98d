//! Finds the type of `Core::own`. Solutions written for released kits do not define `OwnState`. A
//! name that is imported into a block hides the one outside it, and a glob import may find nothing.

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
