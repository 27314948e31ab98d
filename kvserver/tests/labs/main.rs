//! The test program of labs 1, 3, 5 and 6. The tests are the library in this folder, so that they
//! are built without the optimisation that `kvserver` gets.

fn main() -> std::process::ExitCode {
    // `cargo kit variants` asks what a real server would conclude about this core.
    if std::env::args_os().skip(1).eq(["--raftlab", "capabilities"]) {
        println!("reads: {}, membership changes: {}", raft::can_read(), raft::can_change_members());
        return std::process::ExitCode::SUCCESS;
    }
    kvserver_labs::main()
}
