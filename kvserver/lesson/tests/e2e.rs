//! Tests that lesson servers never share data or a cluster with normal servers.

#![cfg(target_os = "linux")]

use labrpc::process::{Process, command, free_addresses};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::thread;
use tempfile::TempDir;

const LESSON: &str = "unsafe-no-joint";

/// Returns the path to the regular server binary.
fn normal_binary() -> PathBuf {
    kv_fixture::program("kvserver")
}

fn lesson_binary() -> PathBuf {
    testkit::built_program("kvserver-lesson")
}

/// Returns the command for a single server with this data directory.
fn server(
    program: &Path,
    subcommand: &str,
    cluster: &str,
    address: &str,
    dir: &TempDir,
) -> Command {
    let mut command = command(program);
    command.args([subcommand, "--id=s1", "--api-listen=off", "--cluster-name", cluster]);
    command.arg(format!("--cluster-nodes=s1={address}")).arg("--storage-data").arg(dir.path());
    command.stdin(Stdio::null());
    command
}

/// Checks that the command fails with a single line that contains `expected`.
fn assert_fails_with(command: &mut Command, expected: &str) {
    let Output { status, stderr, .. } = command.output().expect("the program starts");
    let message = String::from_utf8_lossy(&stderr);
    assert!(!status.success() && message.contains(expected), "{status}: {message}");
    assert_eq!(message.trim().lines().count(), 1, "expected a single line: {message}");
}

/// Starts a server and waits until it has created its data directory.
fn start(program: &Path, cluster: &str, address: &str, dir: &TempDir) -> Process {
    let log = tempfile::tempfile().expect("a file");
    let process = Process::start(&mut server(program, "run", cluster, address, dir), log);
    kv_fixture::wait_until("the server has started", || dir.path().join("s1/members").exists());
    process.expect("the program starts")
}

#[test]
fn data_directories_cannot_switch_between_lessons_and_normal_use() {
    let address = free_addresses(1).expect("a port")[0].to_string();
    let folder = || TempDir::new().expect("a folder");
    let lesson_data = folder();
    let normal_data = folder();
    drop(start(&lesson_binary(), LESSON, &address, &lesson_data));
    drop(start(&normal_binary(), "kv", &address, &normal_data));

    let normal_program = normal_binary();
    let lesson = lesson_binary();
    for (program, subcommand, cluster, folder, message) in [
        (&normal_program, "run", "kv", &lesson_data, "belongs to the cluster \"unsafe-no-joint\""),
        (
            &normal_program,
            "run",
            LESSON,
            &lesson_data,
            "is for teaching and deliberately loses data",
        ),
        (&normal_program, "recover", LESSON, &lesson_data, "is for teaching"),
        (&lesson, "run", "unsafe-early-vote", &lesson_data, "belongs to the cluster"),
        (&lesson, "run", LESSON, &normal_data, "belongs to the cluster \"kv\""),
        (&lesson, "run", "kv", &normal_data, "Choose a name that starts with"),
        (&lesson, "recover", "kv", &normal_data, "is for teaching"),
    ] {
        let mut command = server(program, subcommand, cluster, &address, folder);
        assert_fails_with(command.args((subcommand == "recover").then_some("--yes")), message);
    }
    // The data directory is unchanged.
    drop(start(&normal_binary(), "kv", &address, &normal_data));
}

#[test]
fn lesson_and_normal_servers_reject_each_other() {
    let addresses: Vec<String> =
        free_addresses(4).expect("ports").iter().map(ToString::to_string).collect();
    let assert_rejected = |(member, member_cluster): (PathBuf, &str),
                           (program, own_cluster): (PathBuf, &str),
                           addresses: &[String]| {
        let member_dir = TempDir::new().expect("a folder");
        let folder = TempDir::new().expect("a folder");
        let _running = start(&member, member_cluster, &addresses[0], &member_dir);
        let mut join_command = server(&program, "run", own_cluster, &addresses[1], &folder);
        join_command.arg(format!("--cluster-join={}", addresses[0]));
        assert_fails_with(
            &mut join_command,
            &format!("the caller expected cluster `{own_cluster}`"),
        );
    };
    // Each attempt takes ten seconds.
    thread::scope(|scope| {
        scope.spawn(|| {
            assert_rejected((lesson_binary(), LESSON), (normal_binary(), "kv"), &addresses[..2])
        });
        scope.spawn(|| {
            assert_rejected((normal_binary(), "kv"), (lesson_binary(), LESSON), &addresses[2..])
        });
    });
}
