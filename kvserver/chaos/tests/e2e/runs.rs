//! Runs in which real servers suffer faults. Also checks that a stopped run leaves nothing behind.

use chaos::{Finding, Kind, Plan, check_fault_supported, check_hosts_supported, play, schedule};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::Duration;
use testkit::wait_until;

const SERVERS: u8 = 3;

static KVSERVER: LazyLock<PathBuf> = LazyLock::new(|| kv_fixture::program("kvserver"));

/// Performs a run, and asserts that every kind of fault was injected and every check passed.
fn run(seed: u64, time: Duration, faults: &[Kind]) {
    // Throttling needs a real disk, which the temporary directory may not be on.
    let target = raftlab_cargo::target_dir(testkit::workspace_root()).expect("a workspace");
    let folder = tempfile::tempdir_in(target).expect("a folder");
    // Proxies can only imitate lost packets.
    let use_hosts = faults.contains(&Kind::Vanish) || faults.contains(&Kind::Loss);
    if use_hosts && let Err(error) = check_hosts_supported() {
        testkit::missing(format!("this fault {error}"));
    }
    if let Err(error) =
        faults.iter().try_for_each(|kind| check_fault_supported(*kind, folder.path(), use_hosts))
    {
        testkit::missing(format!("this fault {error}"));
    }
    let plan = Plan {
        seed,
        time,
        servers: SERVERS,
        clients: 5,
        rate: 100,
        faults: faults.to_vec(),
        needs_every_fault: true,
        hosts: use_hosts,
        folder: folder.path().to_owned(),
        program: KVSERVER.clone(),
        traced: true,
    };
    let report =
        play(&plan, &AtomicBool::new(false), |_, _, _| {}).expect("the run can be performed");
    let problem_of = |finding: &Finding| match finding {
        Finding::Passed { .. } => None,
        // Limits in real time can be missed on a busy machine. Servers that never recover also fail
        // the other checks.
        Finding::TimedOut { .. } => None,
        Finding::Inconclusive { message } => Some(format!("inconclusive: {message}")),
        Finding::Failed { message, proof } => Some(format!("{message}\n{proof}")),
    };
    let mut problems: Vec<String> = report.findings.iter().filter_map(problem_of).collect();
    let omitted_kinds =
        faults.iter().filter(|kind| !report.faults.iter().any(|fault| fault.kind == **kind));
    problems.extend(omitted_kinds.map(|kind| format!("the fault `{kind}` was not injected")));
    if !report.timings.iter().any(|(_, _, succeeded)| *succeeded) {
        problems.push("no operation succeeded".to_owned());
    }
    assert!(
        problems.is_empty(),
        "{}\nTraces, logs and disks: {}",
        problems.join("\n"),
        folder.keep().display()
    );
}

pub(crate) fn kills_partitions_and_pauses_lose_no_data() {
    run(3, Duration::from_secs(12), &[Kind::Kill, Kind::Cut, Kind::Pause]);
}

/// This seed plans the only rolling restart while a server is down.
pub(crate) fn a_requested_fault_waits_for_an_earlier_one() {
    let kinds = [Kind::Rolling, Kind::Kill];
    let time = Duration::from_secs(8);
    let planned = schedule(1, time, SERVERS, &kinds);
    assert!(planned[1].kind == Kind::Rolling && planned[1].at_ms < planned[0].ends_ms());
    run(1, time, &kinds);
}

/// These seeds restart or stop the only server that keeps its disk, just before the recovery.
pub(crate) fn a_survivor_that_has_just_started_is_recovered() {
    for seed in [6, 7] {
        run(seed, Duration::from_secs(5), &[Kind::LostMajority]);
    }
}

/// Performs the shortest run that has this fault.
pub(crate) fn assert_survives(kind: Kind) {
    let mut durations = (4..20).map(Duration::from_secs);
    let fits = |time: &Duration| {
        schedule(3, *time, SERVERS, &[kind])
            .first()
            .is_some_and(|fault| fault.ends_ms() < time.as_millis() as u64)
    };
    run(3, durations.find(fits).expect("every fault fits into 20 s"), &[kind]);
}

/// Returns the processes whose command line contains this folder, except `excluded`.
fn processes(folder: &Path, excluded: u32) -> Vec<String> {
    let folder_name = folder.to_string_lossy().into_owned();
    let entries = fs::read_dir("/proc").expect("processes can be listed").flatten();
    let commands =
        entries.filter(|entry| entry.file_name() != *excluded.to_string()).filter_map(|entry| {
            let command = fs::read(entry.path().join("cmdline")).ok()?;
            Some(String::from_utf8_lossy(&command).replace('\0', " "))
        });
    commands.filter(|command| command.contains(&folder_name)).collect()
}

/// Starts a run in which servers are paused most of the time.
fn start(folder: &Path) -> Child {
    let mut command = Command::new(testkit::built_program("chaos"));
    command.args(["--for", "60s", "--faults", "pause", "--program"]).arg(&*KVSERVER);
    command.arg("--out").arg(folder).stdout(Stdio::null());
    command.spawn().expect("the run starts")
}

pub(crate) fn no_server_outlives_a_run_that_is_stopped_or_killed() {
    for signal in ["-INT", "-KILL"] {
        let folder = tempfile::tempdir().expect("a folder");
        let mut run = start(folder.path());
        wait_until("three servers are running", || processes(folder.path(), run.id()).len() == 3);
        // Wait long enough for one of the servers to be paused.
        thread::sleep(Duration::from_secs(3));
        let status = Command::new("kill")
            .args([signal, &run.id().to_string()])
            .status()
            .expect("`kill` is installed");
        assert!(status.success());
        let status = run.wait().expect("the run exits");
        if signal == "-INT" {
            assert_eq!(status.code(), Some(3), "nothing was checked");
            assert_eq!(
                processes(folder.path(), 0),
                Vec::<String>::new(),
                "the run exited before its servers"
            );
        }
        wait_until("no server is running", || processes(folder.path(), 0).is_empty());
    }
}
