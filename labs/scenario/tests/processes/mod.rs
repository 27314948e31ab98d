//! Servers in separate processes: runs and reports are the same as for servers in one process, and
//! every invalid or missing response produces an error message.

mod hostile;
pub(crate) mod programs;
pub(crate) mod suite;

use crate::{command, temp_dir};
use labrpc::process::Process;
use scenario::line::{CauseKind, RunLine, RunVerdict};
use std::path::Path;

tests! {
    separate_processes_give_the_same_reports,
    separate_processes_share_no_statics,
    only_the_steps_count_towards_the_cpu_limit,
    programs_give_the_same_traces,
    programs_cannot_act_for_others,
    only_responses_are_limited_in_size,
    hostile::frames_can_arrive_in_pieces,
    hostile::invalid_responses_are_reported,
}

/// Starts the program that starts the processes.
fn cores(socket: &Path) -> Process {
    let mut command = command(&["--raftlab", "cores"], &ENVIRONMENT, Path::new("."));
    Process::start(command.arg(socket), tempfile::tempfile().expect("a file"))
        .expect("the suite starts")
}

const ENVIRONMENT: [(&str, &str); 2] = [("RAFTLAB_FAKE", "processes"), ("RAFTLAB_TURN", "300")];

/// Runs these scenarios, with servers in separate processes if there is a socket.
fn runs(names: &str, seeds: &str, socket: Option<&Path>, traces: &Path) -> Vec<RunLine> {
    let mut command =
        command(&["--raftlab", "run", "--names", names, "--seeds", seeds], &ENVIRONMENT, traces);
    if let Some(socket) = socket {
        command.arg("--cores").arg(socket);
    }
    crate::reported_runs(&command.output().expect("the suite starts"))
}

fn separate_processes_give_the_same_reports() {
    let folder = temp_dir();
    let socket = folder.path().join("cores");
    let _cores = cores(&socket);
    let names = "echoes,prints,reads_clock,panics,stub,sleeps,loops,recurses,hoards,exits,aborts";
    let in_process = runs(names, "1", None, folder.path());
    let isolated = runs(names, "1", Some(&socket), folder.path());
    for (in_process, isolated) in in_process.iter().zip(&isolated) {
        let name = &in_process.scenario;
        // In a single process, a turn in which the thread sleeps runs to completion and may record
        // more events.
        if name == "sleeps" {
            assert_eq!(in_process.cause, isolated.cause);
        } else if name == "loops" {
            // The loop can be interrupted at any instruction, so the line number varies.
            let report_prefix_of =
                |run: &RunLine| Some(run.report.as_ref()?.split_once("suite.rs:")?.0.to_owned());
            assert!(report_prefix_of(in_process).is_some(), "{in_process:?}\n{isolated:?}");
            assert!(
                report_prefix_of(in_process) == report_prefix_of(isolated),
                "{in_process:?}\n{isolated:?}"
            );
        } else {
            let report = isolated.report.as_ref().map(|report| report.replace(" --apart", ""));
            assert_eq!(in_process.report, report, "the reports on {name} differ");
        }
        assert_eq!(in_process.verdict, isolated.verdict, "{name}");
        let should_pass = ["echoes", "prints", "reads_clock"].contains(&name.as_str());
        assert_eq!(in_process.verdict == RunVerdict::Pass, should_pass, "{in_process:?}");
        if in_process.verdict == RunVerdict::Pass {
            assert_eq!(in_process, isolated);
        }
    }
    assert_eq!(in_process.len(), isolated.len());
}

/// In a single process, a static counter is shared by all servers and their later incarnations.
/// Hash order depends only on the seed.
fn separate_processes_share_no_statics() {
    let folder = temp_dir();
    // The path is too long for a socket's address.
    let directory = folder.path().join("long".repeat(30));
    std::fs::create_dir(&directory).expect("the folder is writable");
    let socket = directory.join("cores");
    let _cores = cores(&socket);
    let verdicts_with = |socket| {
        let runs = runs("counts,draws", "1", socket, folder.path());
        runs.into_iter().map(|run| run.verdict).collect::<Vec<_>>()
    };
    assert_eq!(verdicts_with(Some(&socket)), [RunVerdict::Pass, RunVerdict::Pass]);
    assert_eq!(verdicts_with(None), [RunVerdict::NotReproducible, RunVerdict::Pass]);
    let hashes_for = |seeds| {
        let runs = runs("draws", seeds, Some(&socket), folder.path());
        runs.into_iter().filter_map(|run| run.hash).collect::<Vec<_>>()
    };
    let first = hashes_for("4");
    assert_eq!(first, hashes_for("4"));
}

/// A whole search takes longer than the limit, and so does finding a failure's line in a backtrace.
fn only_the_steps_count_towards_the_cpu_limit() {
    let folder = temp_dir();
    let socket = folder.path().join("cores");
    let _cores = cores(&socket);
    for (name, turn_ms, expected) in [
        ("searches", "15", None),
        ("sleeps", "40", Some(CauseKind::Misused)),
        ("overflows", "40", Some(CauseKind::Panic)),
    ] {
        let arguments = ["--raftlab", "run", "--names", name, "--seeds", "1", "--cores"];
        let environment = [ENVIRONMENT[0], ("RAFTLAB_TURN", turn_ms)];
        let output = command(&arguments, &environment, folder.path()).arg(&socket).output();
        let run = crate::reported_runs(&output.expect("the suite starts")).remove(0);
        assert_eq!(run.cause.as_ref().map(|cause| cause.kind), expected, "{run:?}");
    }
}

fn programs_give_the_same_traces() {
    let folder = temp_dir();
    let socket = folder.path().join("cores");
    let _cores = cores(&socket);
    let in_process = runs("works", "20", None, folder.path());
    let isolated = runs("works", "20", Some(&socket), folder.path());
    for (seed, run) in in_process.iter().enumerate() {
        assert!(run.verdict == RunVerdict::Pass && run.rpcs > 50, "{run:?}");
        assert_eq!(Some(run), isolated.get(seed));
    }

    // Graded tests count tasks, so a future that outlives its task must not leave one behind.
    let moves = |socket| runs("moves_sleeps,moves_calls", "1", socket, folder.path());
    let in_process = moves(None);
    assert!(in_process.iter().all(|run| run.verdict == RunVerdict::Pass), "{in_process:?}");
    assert_eq!(in_process, moves(Some(&socket)));

    // A failure has the events of its own turn too.
    let summaries = |socket| {
        let runs = runs("gives_up,spins,blocks", "1", socket, folder.path()).into_iter();
        Vec::from_iter(
            runs.map(|run| (run.cause.expect("it fails").kind, run.virtual_ns, run.rpcs)),
        )
    };
    assert_eq!(summaries(None), summaries(Some(&socket)));
    let report = runs("gives_up", "1", Some(&socket), folder.path()).remove(0).report;
    for text in ["there is no entry 7", "prints: gives_up", "replay gives_up 0 --apart"] {
        crate::assert_contains(report.as_deref().expect("it fails"), text);
    }
}

fn programs_cannot_act_for_others() {
    let folder = temp_dir();
    let socket = folder.path().join("cores");
    let _cores = cores(&socket);
    for (name, text) in [
        ("fakes_crash", "s1's process recorded an event that did not happen"),
        ("fakes_operation", "s1's process recorded an event that did not happen"),
        ("writes", "Operation not permitted"),
    ] {
        let run = runs(name, "1", Some(&socket), folder.path()).remove(0);
        crate::assert_contains(&run.cause.expect("it fails").sentence, text);
    }
    assert_eq!(runs("writes", "1", None, folder.path())[0].verdict, RunVerdict::Pass);
}

/// A server restarts from a disk of 65 MiB, but cannot write that much in a single turn.
fn only_responses_are_limited_in_size() {
    let folder = temp_dir();
    let socket = folder.path().join("cores");
    let _cores = cores(&socket);
    let names = "fills_disk,floods_disk";
    let arguments = ["--raftlab", "run", "--names", names, "--seed", "1", "--cores"];
    let output = command(&arguments, &[ENVIRONMENT[0]], folder.path()).arg(&socket).output();
    let runs = crate::reported_runs(&output.expect("the suite starts"));
    assert_eq!(runs[0].verdict, RunVerdict::Pass, "{:?}", [&runs[0].cause, &runs[1].cause]);
    crate::assert_contains(&runs[1].cause.as_ref().expect("it fails").sentence, "sent more data");
}
