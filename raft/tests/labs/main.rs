//! The test program of labs 2 and 4. The tests are the library in this folder, so that they are
//! built without the optimisation that `raft` gets.

fn main() -> std::process::ExitCode {
    // `cargo kit variants` asks what a real server would conclude about this core.
    if std::env::args_os().skip(1).eq(["--raftlab", "capabilities"]) {
        println!("reads: {}, membership changes: {}", raft::can_read(), raft::can_change_members());
        return std::process::ExitCode::SUCCESS;
    }
    raft_labs::main()
}
