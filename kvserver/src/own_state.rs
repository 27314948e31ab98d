//! Finds the type of a server's `own` field. Solutions written for released kits do not define
//! `OwnState`. A name that is imported into a block hides the one outside it, and a glob import may
//! find nothing.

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
