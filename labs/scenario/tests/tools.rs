//! What a target offers in addition to its scenarios: script playback and bounded exploration.

use crate::{assert_contains, fake::scenarios, run_fake_suite, temp_dir, text};
use scenario::line::{ExploredLine, Line, RunVerdict};
use scenario::{
    Ending, Expectation, Exploration, ExplorationOutcome, ExplorationProgress, Run, Tools,
};
use std::path::Path;

tests! {
    outdated_counterexamples_do_not_fail,
    counterexamples_have_separate_files,
    empty_explorations_do_not_pass,
    explorations_detect_endless_loops,
}

/// Tools that report a failure for almost every input.
pub(crate) const FAKE_TOOLS: Tools = Tools {
    play: |script| Ok(run_with_unmet_expectation(script.lines().last().unwrap_or_default())),
    presets: Vec::new,
    to_script: |_, _| anyhow::bail!("not supported here"),
    explore: |bounds, _, progress| {
        match bounds {
            "endless" => loop {
                std::hint::spin_loop();
            },
            "long" => explore_slowly(progress),
            _ => {}
        }
        let name = if bounds.starts_with("log") { "log" } else { "own" };
        let violation = ExplorationOutcome::Violation {
            property: "Log Matching".to_owned(),
            source: "Figure 3".to_owned(),
            sentence: "the logs differ\n  left: 1\n\n right: 2".to_owned(),
            script: "timeout s1 election\n".to_owned(),
            run: Box::new(run_with_unmet_expectation("Figure 3")),
        };
        let is_empty = bounds == "nothing";
        let reached =
            ExplorationProgress { states: 1, steps: u64::from(!is_empty), ..Default::default() };
        Ok(Exploration {
            name: name.to_owned(),
            bounds: "servers=2 timeouts=3".to_owned(),
            numbers: Vec::new(),
            reached,
            found: if is_empty { ExplorationOutcome::NoViolation } else { violation },
        })
    },
    answer: || Box::new(<[u8]>::to_vec),
};

/// Explores for longer than the CPU time limit between two turns, but reports its progress.
fn explore_slowly(progress: &mut dyn FnMut(&ExplorationProgress)) {
    for states in 0..500 {
        for turn in 0..2_000_000 {
            std::hint::black_box(turn);
        }
        progress(&ExplorationProgress { states, ..ExplorationProgress::default() });
    }
}

/// Returns a run in which an expectation with this `source` is not met.
fn run_with_unmet_expectation(source: &str) -> Run {
    let expectation =
        scenario::unmet(source, "s1's election timer is not set.", "It should be.", Vec::new());
    let line = Some("line 7: timeout s1 election".into());
    let ending = Ending::Expectation(Expectation { line, ..expectation });
    Run { ending, ..(scenarios()[0].run)(0) }
}

fn last_line(arguments: &[&str], directory: &Path) -> Line {
    // The CPU time limit between two turns is therefore 200 ms.
    let environment = [("RAFTLAB_FAKE", "tools"), ("RAFTLAB_TURN", "5")];
    let output = run_fake_suite(&[&["--raftlab"], arguments].concat(), &environment, directory);
    assert!(output.status.success(), "{}", text(&output.stderr));
    serde_json::from_str(text(&output.stdout).lines().last().expect("a line"))
        .expect("a line of the machine mode")
}

/// After a fix, the code no longer follows the counterexample's history. That must not be reported
/// as a new bug.
fn outdated_counterexamples_do_not_fail() {
    let directory = temp_dir();
    let play = |script: &str| {
        let file = directory.path().join("a.script");
        std::fs::write(&file, script).expect("a file");
        last_line(&["play", "--script", &file.display().to_string()], directory.path())
    };
    let header = "# A shortest history that breaks Log Matching (Figure 3):\n";
    let line = play(&format!("{header}the script"));
    let Line::Refused { sentence } = line else { panic!("{line:?}") };
    let expected =
        "no longer applies, because the code behaves differently now (line 7: timeout s1 election)";
    assert_contains(&sentence, expected);
    // A violated property is still reported, and so is an impossible step in a handwritten script.
    for script in [format!("{header}Figure 3"), "the script".to_owned()] {
        let line = play(&script);
        assert!(matches!(&line, Line::Run(run) if run.verdict == RunVerdict::Fail), "{line:?}");
    }
}

fn explore(bounds: &str, directory: &Path) -> ExploredLine {
    match last_line(
        &["explore", "--bounds", bounds, "--out", &directory.display().to_string()],
        directory,
    ) {
        Line::Explored(line) => line,
        other => panic!("{other:?}"),
    }
}

fn counterexamples_have_separate_files() {
    let directory = temp_dir();
    let files = ["log", "log timeouts=3", "servers=2 timeouts=3"].map(|bounds| {
        let script = explore(bounds, directory.path()).script.expect("a counterexample");
        Path::new(&script).file_name().expect("a name").to_string_lossy().into_owned()
    });
    assert_eq!(
        files,
        ["log.script", "log-servers2-timeouts3.script", "own-servers2-timeouts3.script"]
    );
    // A panic's message can have several lines, none of which is a step.
    for file in files {
        let script = std::fs::read_to_string(directory.path().join(file)).expect("it exists");
        let steps: Vec<&str> = script.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(steps, ["timeout s1 election"]);
    }
}

fn empty_explorations_do_not_pass() {
    let line = explore("nothing", temp_dir().path());
    assert!(!line.covered);
    let reason = line.unfinished.expect("an empty exploration must not pass");
    assert!(reason.starts_with("nothing can happen within these bounds"), "{reason}");
}

fn explorations_detect_endless_loops() {
    let line = explore("endless", temp_dir().path());
    let violation = line.broken.expect("endless code must not pass");
    assert_contains(&violation, "is stuck in an endless loop");
    assert!(!line.covered);
    // An exploration that reports its progress may take longer.
    assert!(explore("long", temp_dir().path()).script.is_some());
}
