//! The `kvserver` program. All of its code is in the library so that the lab variant can reuse it.

use std::process::ExitCode;

fn main() -> ExitCode {
    raftlab_kvserver::main()
}
