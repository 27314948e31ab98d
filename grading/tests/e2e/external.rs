//! Runs lab 2 against cores that are other programs: the solution in Python, planted bugs, and
//! programs that break the protocol.

use labs::targets::{Binary, Request, Seeds, Traces, Workspace};
use scenario::external::{COMMAND_VAR, FEATURE};
use scenario::line::{RunLine, RunVerdict};
use scenario::shell_word;
use serde::Deserialize;
use std::path::Path;
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const FIRST_TEST: &str = "lab2a_01_first_leader";
/// The edit after which the kit treats the solution like any other program.
const ANY_LANGUAGE: (&str, &str) = (", \"is_python_kit\": True", "");

static PROGRAM: LazyLock<Binary> = LazyLock::new(|| {
    let workspace = Workspace::current().expect("the test runs in the workspace");
    let mut command = workspace.build_command_for(["raft"]);
    let output = command.args(["--features", FEATURE]).output().expect("Cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    workspace.binaries(&String::from_utf8_lossy(&output.stdout)).remove(0)
});

fn run_with(binary: &Binary, test: &str, seed: u64) -> RunLine {
    let (names, traces) = (vec![test.to_owned()], Traces::Never);
    let mut lines = Vec::new();
    let request = Request { names, seeds: Seeds::Only(seed), jobs: 1, traces };
    binary.run(&request, |line| lines.push(line)).expect("the test program runs");
    lines.remove(0)
}

fn run(core: &str, test: &str) -> RunLine {
    run_with(&PROGRAM.with_variable(COMMAND_VAR, core), test, 0)
}

/// Returns a failed run's report without its line breaks.
fn report(line: &RunLine) -> String {
    assert_eq!(line.verdict, RunVerdict::Fail, "{:?}", line.report);
    Vec::from_iter(line.report.as_deref().unwrap_or_default().split_whitespace()).join(" ")
}

#[track_caller]
fn assert_report(line: &RunLine, expected: &[&str]) {
    let report = report(line);
    for text in expected {
        assert!(report.contains(text), "`{text}` is not in: {report}");
    }
}

/// A copy of the solution in Python.
struct Python(TempDir);

impl Python {
    /// Applies each edit, whose old text must occur exactly once in one of the files.
    fn with_edits(edits: &[(&str, &str)]) -> Python {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let source = testkit::workspace_root().join(labs::student_files::PYTHON_DIR);
        let mut matches = vec![0; edits.len()];
        for name in
            ["raft.py", "raftkit.py", "dispatch.py", "serve.py", "kit_fields.py", "kit_checks.py"]
        {
            let mut text = std::fs::read_to_string(source.join(name)).expect("it exists");
            for ((old, new), count) in edits.iter().zip(&mut matches) {
                *count += text.matches(old).count();
                text = text.replace(old, new);
            }
            std::fs::write(folder.path().join(name), text).expect("it is writable");
        }
        assert!(matches.iter().all(|count| *count == 1), "{edits:?}: {matches:?}");
        Python(folder)
    }

    fn command(&self) -> String {
        let server = self.0.path().join("serve.py");
        format!("python3 -S -B {}", shell_word(&server.to_string_lossy()))
    }
}

fn run_edited(edits: &[(&str, &str)], test: &str) -> RunLine {
    run(&Python::with_edits(edits).command(), test)
}

#[test]
fn the_solution_passes_each_kind_of_test() {
    let solution = Python::with_edits(&[]);
    for test in [
        FIRST_TEST,
        "lab2a_30_late_replies",
        "lab2b_05_figure8",
        "lab2c_13_all_crashes_in_replication",
        "lab2d_02_snapshot_chunks",
        "lab2d_16_adversary",
        "lab2d_19_extremes",
    ] {
        let line = run(&solution.command(), test);
        assert_eq!(line.verdict, RunVerdict::Pass, "{:?}", line.report);
    }
}

#[test]
fn the_limit_on_cpu_time_is_for_one_step_of_a_table() {
    let solution = Python::with_edits(&[]);
    let program = PROGRAM.with_variable(COMMAND_VAR, &solution.command());
    let program = program.with_variable("RAFTLAB_TURN", "300");
    for test in ["lab2b_26_long_outages", "lab2b_30_level_state"] {
        let line = run_with(&program, test, 0);
        assert_eq!(line.verdict, RunVerdict::Pass, "{:?}", line.report);
    }
}

#[test]
fn the_limit_on_cpu_time_can_be_raised() {
    let slow_once = "import os, time
while not os.path.exists(__file__ + 'x') and time.process_time() < 4: pass
open(__file__ + 'x', 'w')
class Raft(Core):";
    let solution = Python::with_edits(&[("class Raft(Core):", slow_once)]);
    let program = PROGRAM.with_variable(COMMAND_VAR, &solution.command());
    let line = run_with(&program.with_variable("RAFTLAB_TURN", "30000"), FIRST_TEST, 0);
    assert_eq!(line.verdict, RunVerdict::Pass, "{:?}", line.report);
}

#[test]
fn standard_error_starts_afresh_for_each_line() {
    let answer = "answers.write(f\"{text}\\n\".encode())";
    let run_printing = |code: &str| {
        let new =
            format!("import time; n = sys.count = getattr(sys, 'count', 0) + 1; {code}; {answer}");
        run_edited(&[ANY_LANGUAGE, (answer, &new)], FIRST_TEST)
    };

    // Only the sum exceeds the limit, which is checked during the slow answer.
    let line = run_printing("n <= 17 and os.write(2, b'x' * 2**24); n == 18 and time.sleep(2)");
    assert_eq!(line.verdict, RunVerdict::Pass, "{:?}", line.report);

    // Opening standard error by its name truncates it.
    let line = run_printing("os.system(f'echo line {n} >/dev/stderr'); n == 3 and os._exit(1)");
    assert_report(&line, &["stderr line 3"]);
}

#[test]
fn a_server_may_keep_anything_in_its_fields() {
    let top = "import collections, logging, os, threading\nNOBODY = object()\nMODE = 'a b'\n\
               class Peer:\n    __slots__ = 'owner'\nclass Raft(Core):";
    for fields in [
        "self.logger = logging.getLogger('raft'); self.handler = self.on_vote",
        "self.peer = Peer(); self.peer.owner = self; self.all = collections.deque([self])",
        "self.lock = threading.RLock(); self.file = open(os.devnull); self.os = os",
        "self.counts = collections.defaultdict(lambda: 0); self.keys = self.counts.keys()",
        "global newest; newest = self",
        "self.mode = MODE; self.get = lambda: self.mode is MODE and self",
        "self.on = threading.Event(); self.seen = []; self.get = lambda: \
         self.on.is_set() == any(self.seen) and (self.on.set() or self.seen.append(1) or self)",
    ] {
        let init = format!(
            "super().__init__(me, config); self.last = NOBODY; self.get = lambda: self; {fields}"
        );
        let edits = [
            ("class Raft(Core):", top),
            ("super().__init__(me, config)", &init),
            ("self.term += 1", "self.term += 1; assert self.last is NOBODY and self.get() is self"),
        ];
        let line = run_edited(&edits, "lab2c_12_all_crashes_in_elections");
        assert_eq!(line.verdict, RunVerdict::Pass, "{fields}: {:?}", line.report);
    }
}

#[test]
fn fields_may_have_any_cycle_of_references() {
    let top = "import dataclasses, weakref\nclass Peer: pass\n\
               @dataclasses.dataclass(unsafe_hash=True)\nclass Key:\n    id: int = 0\n\
               class Raft(Core):";
    for (peer, links, invariant) in [
        ("Peer()", "peer.others = list(self.peers)", "True"),
        ("{}", "peer['others'] = dict(enumerate(self.peers)).values()", "True"),
        // The order of these sets differs between copies.
        ("Peer()", "peer.others = set(self.peers); self.alive = set(self.peers[:3])", "True"),
        ("Key(id)", "peer.others = set(self.peers)", "self.peers[0] in self.peers[1].others"),
        ("Peer()", "peer.owner = weakref.proxy(self)", "self.peers[0].owner.term == self.term"),
    ] {
        let init = format!(
            "super().__init__(me, config); self.peers = [{peer} for id in range(1, 11)]
        for peer in self.peers: {links}"
        );
        let edits = [
            ("class Raft(Core):", top),
            ("super().__init__(me, config)", &init),
            ("self.term += 1", &format!("self.term += 1; assert {invariant}")),
        ];
        let line = run_edited(&edits, "lab2c_12_all_crashes_in_elections");
        assert_eq!(line.verdict, RunVerdict::Pass, "{links}: {:?}", line.report);
    }
}

#[derive(Deserialize)]
struct Slips {
    slips: Vec<[String; 4]>,
}

#[test]
fn everyday_mistakes_in_python_are_named() {
    let file: Slips = toml_edit::de::from_str(include_str!("slips.toml")).expect("it is valid");
    for [test, old, new, expected] in file.slips {
        let line = run_edited(&[(&old, &new)], &test);
        assert_report(&line, &[&expected]);
        for foreign in ["panic", "null", "Some(", "JSON"] {
            assert!(!report(&line).contains(foreign), "{}", report(&line));
        }
    }
}

#[test]
fn correct_lines_get_no_warnings() {
    let helpers = "
def quorum(self, out):
    self.quorum = 2
    if self.role == 'leader' and len(self.votes) >= self.quorum:
        out = out + []
    def advance():
        nonlocal commit
        commit = 1
    print(commit := 0, commit)
    if self.candidate or self.me is None:
        self.progress[2].told = -1
        self.log.base_term = 0
    index = 0
    for index in self.votes:
        print(self.vote == index or (self.vote is None and self.is_up_to_date(index, self.term)))
    print(index)
    return out
class Raft(Core):";
    let edits =
        [("\nclass Raft(Core):", helpers), ("self.term += 1", "self.trem = 1; assert False")];
    let report = report(&run_edited(&edits, FIRST_TEST));
    assert_eq!(report.matches("warning").count(), 1, "{report}");
}

#[test]
fn a_long_answer_is_quoted_in_python() {
    let edit = ("out.append(Accept(index, self.term))", "out += [StopTimer(Timer.ELECTION)] * 20");
    assert_report(&run_edited(&[edit], "lab2b_01_agree"), &["StopTimer(timer=Timer.ELECTION)"]);
}

#[test]
fn explorations_work_without_copies() {
    let test = "lab2c_12_all_crashes_in_elections";
    let line = run_edited(&[(", \"can_copy\": True", "")], test);
    assert_eq!(line.verdict, RunVerdict::Pass, "{:?}", line.report);
}

#[test]
fn lab_4_keeps_the_core_in_rust() {
    let test = PROGRAM.list().expect("it lists").into_iter().find(|test| test.part == "lab4a");
    assert_eq!(run("false", &test.expect("lab 4 has tests").name).verdict, RunVerdict::Pass);
}

#[derive(Deserialize)]
struct PortedFile {
    bug: Vec<PortedBug>,
}

#[derive(Deserialize)]
struct PortedBug {
    mutant: String,
    old: String,
    new: String,
    test: String,
    seed: u64,
    says: String,
}

#[test]
fn ported_bugs_get_the_reports_of_their_originals() {
    let file: PortedFile = toml_edit::de::from_str(include_str!("ported.toml")).expect("valid");
    assert!(file.bug.len() >= 20);
    for PortedBug { mutant, old, new, test, seed, says } in file.bug {
        let original = format!("grading/mutants/lab2/{mutant}.toml");
        assert!(testkit::workspace_root().join(original).is_file(), "{mutant}");
        let core = Python::with_edits(&[(&old, &new)]);
        let line = run_with(&PROGRAM.with_variable(COMMAND_VAR, &core.command()), &test, seed);
        assert_eq!(line.cause.map(|cause| cause.sentence), Some(says), "{mutant}");
    }
}

#[test]
fn the_order_of_sends_makes_no_difference() {
    let hash = |edits: &[(&str, &str)]| {
        let core = Python::with_edits(edits);
        let binary = PROGRAM.with_variable(COMMAND_VAR, &core.command());
        let (names, traces) = (vec!["lab2b_01_agree".to_owned()], Traces::Failing { hashes: true });
        let mut hash = None;
        let request = Request { names, seeds: Seeds::Only(0), jobs: 1, traces };
        binary.run(&request, |line| hash = line.hash.filter(|_| line.cause.is_none())).expect("ok");
        hash.expect("the run passes")
    };
    let others = "[server for server in self.voters if server != me]";
    let shuffled = format!("sorted({others}, key=lambda _: __import__('os').urandom(1))");
    assert_eq!(hash(&[]), hash(&[(others, &shuffled)]));
}

#[test]
fn python_errors_name_their_line_and_prints_are_shown() {
    let failing = "print('about to fail'); self.votes.ad(sender)\n            self.count_votes";
    let line = run_edited(
        &[("self.votes.add(sender)\n            self.count_votes", failing)],
        FIRST_TEST,
    );
    assert_report(
        &line,
        &["AttributeError", "raft/src/python/raft.py:", "about to fail", "votes:"],
    );

    let line = run_edited(&[("IN_FLIGHT = 2", "IN_FLIGHT = = 2")], FIRST_TEST);
    assert_report(&line, &["SyntaxError", "raft/src/python/raft.py:"]);

    let stub = ("self.votes = {self.me}", "raise NotImplementedError('lab2a: a task')");
    let report = run_edited(&[stub], "lab2a_23_all_message_orders").report.unwrap_or_default();
    assert!(report.starts_with("not implemented: lab2a: a task (raft/src/python/raft.py:"));
}

#[test]
fn a_breach_of_the_protocol_is_quoted() {
    let hello = r#"sent {"type":"hello","version":1}"#;
    assert_report(&run("echo Hello, world", FIRST_TEST), &["other text", hello, "Hello, world"]);
    assert_report(&run("cat", FIRST_TEST), &["unknown field `type`", hello]);
    let crash = "sh -c 'echo out of luck >&2; exit 3'";
    assert_report(&run(crash, FIRST_TEST), &["ended (exit status: 3)", "stderr out of luck"]);

    for (old, new, test, expected) in [
        ("VERSION = 1", "VERSION = 2", FIRST_TEST, "version 2 of the protocol"),
        ("\"commit\": core", "\"comit\": core", FIRST_TEST, "unknown field `comit`"),
        ("\"set_timer\"", "\"setTimer\"", FIRST_TEST, "unknown value `setTimer`"),
        ("\"term\": core.term", "\"term\": -1", FIRST_TEST, "integer `-1`"),
        ("out.append(Accept(index, self.term))", "pass", "lab2b_01_agree", "neither `accept` nor"),
        ("out[:0] = changes", "pass", "lab2b_01_agree", "according to its disk and its writes"),
        (
            "writes += changes",
            "pass",
            "lab2c_03_leaders_disk",
            "according to its disk and its writes",
        ),
        (
            "{\"fields\": describe",
            "{} and {\"fields\": describe",
            "lab2a_34_level_state",
            "`fields`",
        ),
        ("\"fields\": describe", "\"field\": describe", "lab2a_23_all_message_orders", "`field`"),
    ] {
        assert_report(
            &run_edited(&[ANY_LANGUAGE, (old, new)], test),
            &[expected, "sent {", "answer {"],
        );
    }
}

#[test]
fn a_core_that_cannot_start_is_not_judged() {
    let line = run("./no-such-core", FIRST_TEST);
    assert_eq!(line.verdict, RunVerdict::NotJudged);
    assert!(line.report.is_some_and(|report| report.contains("no-such-core")));
}

#[test]
fn loops_and_unfinished_answers_are_reported() {
    let endless = ("self.votes = {self.me}", "while True: pass");
    let expected =
        ["used up its CPU time", "Timer.ELECTION", "still running in become_pre_candidate"];
    assert_report(&run_edited(&[endless], FIRST_TEST), &expected);

    let unfinished = ("f\"{text}\\n\"", "(text + '\\n' * (program.lines_read < 3))");
    assert_report(&run_edited(&[unfinished], FIRST_TEST), &["went to sleep", "flush its output"]);
}

#[test]
fn shared_memory_and_clocks_are_told_apart() {
    let init = "super().__init__(me, config)";
    let shared = [
        ("class Raft(Core):", "class Raft(Core):\n    heard = set()"),
        (init, "super().__init__(me, config); del self.heard"),
    ];
    assert_report(
        &run_edited(&shared, "lab2a_12_leader_disconnected"),
        &["first in step", "class attribute", "replayed (effects=["],
    );

    let crash = "super().__init__(me, config); Raft.count += 1; Raft.count < 3 or os._exit(2)";
    let counted =
        [("class Raft(Core):", "import os\nclass Raft(Core):\n    count = 0"), (init, crash)];
    assert_report(&run_edited(&counted, FIRST_TEST), &["exit status: 2", "server s3", "a global"]);

    // This one passes the test itself.
    let timer = "config.election_timeout_max)";
    let clock = "config.election_timeout_max - __import__('time').time_ns() // 1000 % 100)";
    assert_report(
        &run_edited(&[(timer, clock)], "lab2a_02_votes_once"),
        &["first in step", "look for a clock"],
    );
}

#[test]
fn a_core_that_grows_fails_unless_the_field_is_for_debugging() {
    let with_field = |name: &str| {
        let init = format!("super().__init__(me, config); self.{name} = []");
        let heard = "self.heard.add(self.me)";
        let growth = format!("self.{name} += [self.term] * 10; {heard}");
        let edits = [("super().__init__(me, config)", &*init), (heard, &growth)];
        run_edited(&edits, "lab2a_34_level_state")
    };
    assert_report(&with_field("terms"), &["grew by"]);
    assert_eq!(with_field("debug_terms").verdict, RunVerdict::Pass);
}

#[cfg(target_os = "linux")]
fn await_condition(what: &str, condition: impl Fn() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < Duration::from_secs(60), "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
#[cfg(target_os = "linux")]
fn no_process_outlives_the_test_program() {
    for is_killed in [false, true] {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let pids = folder.path().join("pids");
        let core = Python::with_edits(&[]);
        let rest = if is_killed { "wait".to_owned() } else { core.command() };
        let script = format!("sleep 600 > /dev/null & echo $$ $! >> {}; {rest}", pids.display());

        let binary = PROGRAM.with_variable(COMMAND_VAR, &format!("sh -c {}", shell_word(&script)));
        let mut command = binary.command("run");
        command.args(["--names", FIRST_TEST, "--seed", "0", "--no-traces"]).stdout(Stdio::null());
        let mut program = command.spawn().expect("it starts");
        let read_pids = || std::fs::read_to_string(&pids).unwrap_or_default();
        await_condition("the core starts", || read_pids().ends_with('\n'));
        if is_killed {
            program.kill().expect("it is running");
        }
        program.wait().expect("it ends");

        for pid in read_pids().split_whitespace() {
            let status = Path::new("/proc").join(pid).join("status");
            await_condition("its processes end", || {
                std::fs::read_to_string(&status).ok().is_none_or(|text| text.contains("zombie"))
            });
        }
    }
}
