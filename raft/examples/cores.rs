//! `cores --raftlab cores SOCKET`: runs each server's core, and each exploration, in a separate process. It behaves
//! like `raft`'s test program with the same arguments, but builds in a fraction of the time. It is built once per
//! submission.

// The exploration logic belongs to the tests. This program only needs its replies.
#[allow(dead_code, reason = "only the test program uses the rest")]
#[path = "../tests/labs/explore/engine/mod.rs"]
mod explore;
#[allow(dead_code, reason = "only the test program uses the rest")]
#[path = "../tests/labs/properties/mod.rs"]
mod properties;
#[allow(dead_code, unused_imports, reason = "only the test program uses the rest")]
#[path = "../tests/labs/script/language/mod.rs"]
mod script;

use std::process::ExitCode;

fn main() -> ExitCode {
    scenario::serve_cores(explore::answer)
}
