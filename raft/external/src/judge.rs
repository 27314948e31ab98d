//! The tests of lab 2 with support for an external core, as the grader runs them.
//!
//! It does the same as `raft`'s test program with the feature `raft-labs/external`, which would
//! need a second build of `raft-labs`. It is in `src` because starters have no `examples`.

fn main() -> std::process::ExitCode {
    raft_external::install();
    raft_labs::main()
}
