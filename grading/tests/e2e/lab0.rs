//! Runs the kit's projects with real processes: as the grader does, and as students do over TCP.

use labrpc::process::{Process, build_programs, free_addresses};
use labs::run::suites;
use labs::targets::{Binary, Request, Seeds, Traces, Workspace};
use scenario::line::RunVerdict;
use std::io::BufRead;
use std::process::Command;

fn hashes(binary: &Binary, names: Vec<String>) -> Vec<(String, Option<String>)> {
    let traces = Traces::Failing { hashes: true };
    let mut hashes = Vec::new();
    let result = binary.run(&Request { names, seeds: Seeds::Only(1), jobs: 1, traces }, |line| {
        assert_eq!(line.verdict, RunVerdict::Pass, "{:?}", line.report);
        hashes.push((line.scenario, line.hash));
    });
    result.expect("the tests run");
    hashes
}

#[test]
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn separate_processes_give_the_same_traces() {
    let workspace = Workspace::current().expect("the test runs in the workspace");
    let suites =
        suites(&workspace, &["lab0".to_owned(), "locks".to_owned()]).expect("the programs build");
    assert_eq!(suites.len(), 3);
    for suite in suites {
        // Tables are slow in separate processes, so one stands for all.
        let tests = suite
            .scenarios
            .into_iter()
            .filter(|test| test.seeded || test.name.ends_with("_ten_times"));
        let names = Vec::from_iter(tests.map(|test| test.name));
        let together = hashes(&suite.binary, names.clone());
        assert!(together.len() == names.len() && together.iter().all(|(_, hash)| hash.is_some()));
        let (apart, _cores) = suite.binary.isolated().expect("its processes start");
        assert_eq!(hashes(&apart, names), together);
    }
}

#[test]
#[cfg(unix)]
fn words_are_counted_although_servers_are_killed() {
    let programs = build_programs(testkit::workspace_root(), &["lab0b"]).expect("it builds");
    let folder = tempfile::tempdir().expect("a temporary directory");
    let utf16: Vec<u8> =
        "\u{feff}Größe, the\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let inputs = [("a", &b"The cat and the dog"[..]), ("b", &utf16), ("empty", b"")];
    let mut command = Command::new(programs.join("lab0b"));
    command.current_dir(folder.path()).arg("my run");
    for (name, bytes) in inputs {
        std::fs::write(folder.path().join(name), bytes).expect("it is writable");
        command.arg(name);
    }

    let (_process, output) = Process::start_piped(&mut command).expect("it starts");
    let mut lines = output.lines().map(|line| line.expect("it prints text"));
    // Every map task takes two seconds, so the job is still running.
    for line in Vec::from_iter(lines.by_ref().take(2)) {
        let (_, kill) = line.split_once("To crash it: ").expect("it names the command");
        let status = Command::new("sh").args(["-c", kill]).status();
        assert!(status.is_ok_and(|status| status.success()));
    }
    let rest = Vec::from_iter(lines).join("\n");
    for expected in ["s1 was killed", "s2 was killed", "all 5 words equal", "3 the", "1 größe"] {
        assert!(rest.contains(expected), "{rest}");
    }

    let entries = std::fs::read_dir(folder.path().join("my run")).expect("it exists").flatten();
    let traces: String =
        entries.filter_map(|entry| std::fs::read_to_string(entry.path()).ok()).collect();
    for event in ["Map", "Write", "Rename", "Read"] {
        assert!(traces.contains(&format!(r#""name":"{event}""#)), "no trace has {event}");
    }
}

/// A stack overflow ends a process with SIGABRT.
#[test]
#[cfg(unix)]
fn a_server_that_aborts_is_not_restarted() {
    let programs = build_programs(testkit::workspace_root(), &["lab0b"]).expect("it builds");
    let folder = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(folder.path().join("input"), "word").expect("it is writable");
    for signal in ["ABRT", "ILL"] {
        let mut command = Command::new(programs.join("lab0b"));
        command.current_dir(folder.path()).args([signal, "input"]);
        let (_process, output) = Process::start_piped(&mut command).expect("it starts");
        let mut lines = output.lines().map(|line| line.expect("it prints text"));
        let first = lines.next().expect("it starts the coordinator");
        let (_, id) = first.split_once("kill -9 ").expect("it names the command");
        let status = Command::new("sh").args(["-c", &format!("kill -{signal} {id}")]).status();
        assert!(status.is_ok_and(|status| status.success()));
        assert!(!lines.any(|line| line.contains("was killed")));
    }
}

#[test]
#[cfg(unix)]
fn paused_holder_is_fenced_off_over_tcp() {
    let programs = build_programs(testkit::workspace_root(), &["locks"]).expect("it builds");
    let folder = tempfile::tempdir().expect("a temporary directory");
    let addresses = free_addresses(3).expect("there are free ports");
    let start = |node: &str| {
        let mut command = Command::new(programs.join("locks"));
        command.arg(node).arg(folder.path()).args(addresses.iter().map(ToString::to_string));
        Process::start_piped(&mut command).expect("it starts")
    };
    let signal = |name: &str, process: &Process| {
        let status = Command::new("kill").args([name, &process.id().to_string()]).status();
        assert!(status.expect("kill runs").success());
    };

    let (_storage, output) = start("c1");
    let mut lines = output.lines().map(|line| line.expect("it prints text"));
    let mut await_line = |start: &str| {
        let line = lines.find(|line| line.starts_with(start) || line.contains("LOST"));
        line.expect("c1 keeps running")
    };
    let server = start("s1");
    let (holder, _output) = start("s2");
    assert_eq!(await_line("s2"), "s2 reads 0 with token 1");

    // The lock server restarts while the holder is paused, and must not reuse its token.
    signal("-STOP", &holder);
    drop(server);
    let _others = [start("s1"), start("s3")];
    assert_eq!(await_line("s3"), "s3 reads 0 with token 2");
    signal("-CONT", &holder);
    assert_eq!(await_line("s2"), "s2 writes with token 1: rejected");
    assert!(!await_line("s2 reads").contains("LOST"));
}
