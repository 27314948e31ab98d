//! `cores --raftlab cores SOCKET`: runs each server's core, and each exploration, in a separate
//! process. It behaves like `raft`'s test program with the same arguments, but builds in a fraction
//! of the time. It is built once per submission.

use std::process::ExitCode;

fn main() -> ExitCode {
    scenario::serve_cores(raft_explore::answer)
}
