//! Chooses the type of a server's `own` field: `OwnState` from the student's `server.rs`, or `()`
//! for solutions written for earlier kits, which do not define it.
//!
//! The block below imports everything from `server.rs`. If that includes an `OwnState`, it hides
//! the fallback outside the block. If not, the import is still valid, and the fallback applies.

use crate::start::{HasOwnState, KvServer};

#[allow(dead_code, reason = "used only if `server.rs` has no such type")]
type OwnState = ();

const _: () = {
    #[allow(unused_imports, reason = "`server.rs` may have nothing to import")]
    use crate::server::*;
    impl HasOwnState for KvServer {
        type OwnState = OwnState;
    }
};
