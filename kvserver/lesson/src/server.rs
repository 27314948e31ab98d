//! The `kvserver-lesson` binary: a server that omits one step of a membership change and therefore
//! loses data. It is otherwise identical to `kvserver`.

use raft::core::UnsafeMode;
use std::process::ExitCode;

fn main() -> ExitCode {
    UnsafeMode::allow();
    raftlab_kvserver::main()
}
