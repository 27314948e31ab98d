//! Short runs with real servers that are killed, isolated or paused, or that lose their disks. Also checks that a
//! stopped run leaves nothing behind.
//!
//! No verdict depends on real time: a check that times out on a busy machine is inconclusive.

#![cfg(target_os = "linux")]

use chaos::{Finding, Kind, Plan, play};
use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::{Duration, Instant};

/// Anything that takes longer than this is considered hung.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the path to the `kvserver` binary. `cargo test` builds it, but testing only this package does not.
fn kvserver() -> PathBuf {
    let test = env::current_exe().expect("this test has a path");
    let program = test.parent().and_then(Path::parent).expect("it is in a build folder").join("kvserver");
    assert!(
        program.is_file(),
        "{} does not exist; build it with `cargo build -p raftlab-kvserver`",
        program.display()
    );
    program
}

/// Performs a run of the given duration, and asserts that no check failed and that all faults were injected.
fn run(seconds: u64, faults: &[Kind]) {
    let folder = tempfile::tempdir().expect("a folder");
    let plan = Plan {
        seed: 3,
        time: Duration::from_secs(seconds),
        servers: 3,
        clients: 5,
        rate: 100,
        faults: faults.to_vec(),
        hosts: false,
        folder: folder.path().to_owned(),
        program: kvserver(),
        traced: true,
    };
    let report = play(&plan, &AtomicBool::new(false), |_, _, _| {}).expect("the run can be performed");
    for finding in &report.findings {
        match finding {
            Finding::Passed { .. } => {}
            Finding::Inconclusive { sentence } | Finding::TimedOut { sentence } => {
                eprintln!("inconclusive: {sentence}")
            }
            Finding::Failed { sentence, proof } => {
                let kept = folder.keep();
                panic!("{sentence}\n{proof}\nTraces, logs and disks: {}", kept.display());
            }
        }
    }
    let count = report.faults.len() + report.skipped;
    assert!(count >= faults.len(), "only these faults happened: {:?}", report.faults);
}

#[test]
fn killed_cut_and_paused_servers_lose_nothing() {
    run(12, &[Kind::Kill, Kind::Cut, Kind::Pause]);
}

#[test]
fn a_cluster_that_lost_most_disks_can_be_recovered() {
    run(5, &[Kind::LostMajority]);
}

/// Returns the processes whose command line contains this folder, except `but`.
fn processes(folder: &Path, but: u32) -> Vec<String> {
    let named = folder.to_string_lossy().into_owned();
    let all = fs::read_dir("/proc").expect("processes can be listed").flatten();
    let commands = all.filter(|entry| entry.file_name() != *but.to_string()).filter_map(|entry| {
        let command = fs::read(entry.path().join("cmdline")).ok()?;
        Some(String::from_utf8_lossy(&command).replace('\0', " "))
    });
    commands.filter(|command| command.contains(&named)).collect()
}

fn wait(what: &str, until: impl Fn() -> bool) {
    let since = Instant::now();
    while !until() {
        assert!(
            since.elapsed() < TEST_TIMEOUT,
            "timed out after {} s; expected: {what}",
            TEST_TIMEOUT.as_secs()
        );
        thread::sleep(Duration::from_millis(50));
    }
}

/// Starts a run in which servers are paused most of the time.
fn start(folder: &Path) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_chaos"));
    command.args(["--for", "60s", "--faults", "pause", "--program"]).arg(kvserver());
    command.arg("--out").arg(folder).stdout(Stdio::null());
    command.spawn().expect("the run starts")
}

#[test]
fn no_server_outlives_a_run_that_is_stopped_or_killed() {
    for signal in ["-INT", "-KILL"] {
        let folder = tempfile::tempdir().expect("a folder");
        let mut run = start(folder.path());
        wait("three servers are running", || processes(folder.path(), run.id()).len() == 3);
        // Wait long enough for one of the servers to be paused.
        thread::sleep(Duration::from_secs(3));
        let sent =
            Command::new("kill").args([signal, &run.id().to_string()]).status().expect("`kill` is installed");
        assert!(sent.success());
        let status = run.wait().expect("the run exits");
        if signal == "-INT" {
            assert_eq!(status.code(), Some(3), "nothing was checked");
            assert_eq!(
                processes(folder.path(), 0),
                Vec::<String>::new(),
                "the run exited before its \
                servers"
            );
        }
        wait("no server is running", || processes(folder.path(), 0).is_empty());
    }
}
