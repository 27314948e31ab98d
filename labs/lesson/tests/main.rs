//! Tests that lesson servers never share data or a cluster with normal servers.

#![cfg(target_os = "linux")]

use labrpc::process::{Process, command, free_addresses};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const LESSON: &str = "unsafe-no-joint";

/// Returns the path to the regular server binary.
fn normal_binary() -> PathBuf {
    let program = Path::new(env!("CARGO_BIN_EXE_kvserver-lesson")).with_file_name("kvserver");
    assert!(
        program.is_file(),
        "{} is missing; build it with `cargo build -p raftlab-kvserver`",
        program.display()
    );
    program
}

fn lesson_binary() -> PathBuf {
    env!("CARGO_BIN_EXE_kvserver-lesson").into()
}

/// Returns the command for a single server with this data directory.
fn server(program: &Path, what: &str, cluster: &str, address: &str, folder: &TempDir) -> Command {
    let mut command = command(program);
    command.args([what, "--id=s1", "--api-listen=off", "--cluster-name", cluster]);
    command.arg(format!("--cluster-nodes=s1={address}")).arg("--storage-data").arg(folder.path());
    command.stdin(Stdio::null());
    command
}

/// Checks that the command fails with a single line that contains `why`.
fn assert_fails_with(command: &mut Command, why: &str) {
    let Output { status, stderr, .. } = command.output().expect("the program starts");
    let said = String::from_utf8_lossy(&stderr);
    assert!(!status.success() && said.contains(why), "{status}: {said}");
    assert_eq!(said.trim().lines().count(), 1, "expected a single line: {said}");
}

/// Starts a server and waits until it has created its data directory.
fn start(program: &Path, cluster: &str, address: &str, folder: &TempDir) -> Process {
    let says = tempfile::tempfile().expect("a file");
    let process = Process::start(&mut server(program, "run", cluster, address, folder), says);
    let since = Instant::now();
    while !folder.path().join("s1/members").exists() {
        assert!(since.elapsed() < Duration::from_secs(60), "the server does not start");
        thread::sleep(Duration::from_millis(20));
    }
    process.expect("the program starts")
}

#[test]
fn data_directories_cannot_switch_between_lessons_and_normal_use() {
    let address = free_addresses(1).expect("a port")[0].to_string();
    let folder = || TempDir::new().expect("a folder");
    let (taught, kept) = (folder(), folder());
    drop(start(&lesson_binary(), LESSON, &address, &taught));
    drop(start(&normal_binary(), "kv", &address, &kept));

    let run = |program: &Path, what, cluster, folder| server(program, what, cluster, &address, folder);
    assert_fails_with(
        &mut run(&normal_binary(), "run", "kv", &taught),
        "belongs to the cluster \"unsafe-no-joint\"",
    );
    assert_fails_with(
        &mut run(&normal_binary(), "run", LESSON, &taught),
        "is for teaching and deliberately loses data",
    );
    assert_fails_with(run(&normal_binary(), "recover", LESSON, &taught).arg("--yes"), "is for teaching");
    assert_fails_with(
        &mut run(&lesson_binary(), "run", "unsafe-early-vote", &taught),
        "belongs to the cluster",
    );
    assert_fails_with(&mut run(&lesson_binary(), "run", LESSON, &kept), "belongs to the cluster \"kv\"");
    assert_fails_with(&mut run(&lesson_binary(), "run", "kv", &kept), "Choose a name that starts with");
    assert_fails_with(run(&lesson_binary(), "recover", "kv", &kept).arg("--yes"), "is for teaching");
    // The data directory is unchanged.
    drop(start(&normal_binary(), "kv", &address, &kept));
}

#[test]
fn no_server_joins_a_cluster_of_the_other_kind() {
    let addresses: Vec<String> = free_addresses(4).expect("ports").iter().map(ToString::to_string).collect();
    let refused = |(here, theirs): (PathBuf, &str), (program, own): (PathBuf, &str), at: &[String]| {
        let (running, folder) = (TempDir::new().expect("a folder"), TempDir::new().expect("a folder"));
        let _running = start(&here, theirs, &at[0], &running);
        let mut newcomer = server(&program, "run", own, &at[1], &folder);
        newcomer.arg(format!("--cluster-join={}", at[0]));
        assert_fails_with(&mut newcomer, &format!("the caller expected cluster `{own}`"));
    };
    // Each attempt takes ten seconds.
    thread::scope(|scope| {
        scope.spawn(|| refused((lesson_binary(), LESSON), (normal_binary(), "kv"), &addresses[..2]));
        scope.spawn(|| refused((normal_binary(), "kv"), (lesson_binary(), LESSON), &addresses[2..]));
    });
}
