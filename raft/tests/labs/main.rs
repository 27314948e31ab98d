//! The test program of labs 2 and 4. The tests are the library in this folder, so that they are
//! built without the optimisation that `raft` gets.

fn main() -> std::process::ExitCode {
    raft_labs::main()
}
