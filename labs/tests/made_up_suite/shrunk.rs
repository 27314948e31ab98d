//! Tests of `shrink` and `replay`: saving shrunk runs to files and replaying them.

use crate::{command, directory, labs, path_text};
use labs::shrink::Schedule;
use std::fs;
use std::path::Path;
use std::process::Command;

tests![
    a_shrunk_run_can_be_replayed,
    names_may_be_prefixes_and_paths_may_contain_spaces,
    invalid_files_are_rejected,
    a_run_does_not_depend_on_other_runs
];

/// Shrinks seed 3 of `lab2c_01_troubled`. Returns the path of the file.
fn shrunk(there: &Path) -> String {
    let file = path_text(&there.join("run.toml")).to_owned();
    let (code, said, wrong) = labs(&["shrink", "lab2c_01_troubled", "3", "--out", &file]);
    assert_eq!(code, Some(0), "{wrong}");
    assert!(said.starts_with("lab2c_01_troubled, seed 3: shrunk after "), "{said}");
    assert!(said.ends_with(&format!("  replay      cargo labs replay {file}\n")), "{said}");
    file
}

fn replayed(file: &str) -> (Option<i32>, String, String) {
    let there = directory();
    let output = command(&["replay", file]).env("RAFTLAB_TRACE_DIR", there.path()).output();
    let output = output.expect("it starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

fn a_shrunk_run_can_be_replayed() {
    let there = directory();
    let file = shrunk(there.path());
    let written = fs::read_to_string(&file).expect("a file");
    let schedule = Schedule::parse(&written).expect("a schedule");
    assert_eq!(
        (schedule.test.as_str(), schedule.seed, schedule.cause.as_str()),
        ("lab2c_01_troubled", 3, "E1")
    );
    assert!(written.contains("#   left        ") && written.contains("  pause s2\n"), "{written}");
    let (code, said, _) = replayed(&file);
    assert_eq!(code, Some(1));
    assert!(said.contains(&format!("\n  replay      cargo labs replay {file}\n")), "{said}");
    assert!(said.lines().last().is_some_and(|line| line.contains("cargo tracecheck log ")), "{said}");
    // Without the relevant fault, the run passes.
    let no_faults = written.replace("faults = [7, 14]", "faults = [7]");
    assert_ne!(no_faults, written);
    fs::write(&file, &no_faults).expect("it can be written");
    let (code, said, _) = replayed(&file);
    assert_eq!(code, Some(0));
    assert!(said.contains("\nThe original failure no longer occurs: "), "{said}");
    assert!(said.replace('\n', " ").contains("cargo labs replay lab2c_01_troubled 3 "), "{said}");
    fs::write(&file, written.replace("cause = \"E1\"", "cause = \"E4\"")).expect("it can be written");
    let (code, said, _) = replayed(&file);
    assert_eq!(code, Some(1));
    assert!(said.contains("\nThis failure differs from the original one, which was: "), "{said}");
}

fn names_may_be_prefixes_and_paths_may_contain_spaces() {
    let there = directory();
    let folder = there.path().join("my labs");
    fs::create_dir(&folder).expect("a folder");
    // A stale trace from a run that used to fail but now passes.
    let old = folder.join("lab2c_01_troubled-2.jsonl");
    fs::write(&old, "old").expect("a file");
    let replay = |name: &str, seed: &str| {
        let output = command(&["replay", name, seed]).env("RAFTLAB_TRACE_DIR", &folder).output();
        let output = output.expect("it starts");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let said = replay("lab2c_01", "2");
    assert!(said.starts_with("lab2c_01_troubled, seed 2, passed"), "{said}");
    assert!(!old.exists(), "the trace of the earlier failure was not deleted");
    let said = replay("lab2c_01", "3");
    assert!(said.starts_with("lab2c_01_troubled, seed 3, failed"), "{said}");
    let trace = folder.join("lab2c_01_troubled-3.jsonl");
    let quoted =
        if cfg!(windows) { format!("\"{}\"", trace.display()) } else { format!("'{}'", trace.display()) };
    assert!(said.contains(&format!("cargo tracecheck log {quoted}\n")), "{said}");
    let said = replay("lab2c", "3");
    assert!(said.starts_with("error: `lab2c` is ambiguous: lab2c_01_troubled, "), "{said}");
}

fn invalid_files_are_rejected() {
    let there = directory();
    let file = shrunk(there.path());
    let written = fs::read_to_string(&file).expect("a file");
    for (text, sentence) in [
        ("schedule = ".to_owned(), " is not a valid schedule: invalid TOML: "),
        ("seed = 3\n".to_owned(), " is not a shrunk-run schedule: it has no `schedule = 1` line."),
        (
            written.replace("schedule = 1", "schedule = 2"),
            " was written by another version of raftlab: shrink",
        ),
        (
            written.replace("seed = 3", "seed = \"x\""),
            "invalid `seed`; expected a whole number, 0 or greater",
        ),
        (written.replace("seed = 3", "seed = 3\nseeds = 4"), "unknown field `seeds`"),
        (written.replace("prompt = true", "prompts = true"), "unknown field `prompts`"),
        (
            written.replace("lab2c_01_troubled\"", "lab2c_01_double\""),
            ": no test starts with `lab2c_01_double`;",
        ),
    ] {
        assert_ne!(text, written, "{sentence}");
        fs::write(&file, text).expect("it can be written");
        let (code, out, said) = replayed(&file);
        assert!(code == Some(2) && said.contains(sentence), "{sentence}: {said}");
        assert!(out.is_empty() && said.starts_with("error: ") && said.lines().count() == 1, "{said}");
    }
    let (code, _, said) = replayed("gone.toml");
    assert!(code == Some(2) && said.starts_with("error: cannot read the schedule gone.toml: "), "{said}");
    let (code, _, said) = replayed("lab2c_01_troubled");
    assert!(code == Some(2) && said.starts_with("error: missing seed: specify one, for example "), "{said}");
    let (code, _, said) = labs(&["replay", &file, "3"]);
    assert!(code == Some(2) && said.contains("contains its own seed: omit the argument 3"), "{said}");
    let seed = written.replace("seed = 3", "seed = \"18446744073709551615\"");
    let last = Schedule::parse(&seed).expect("seeds too large for TOML are strings");
    assert_eq!(last.seed, u64::MAX);
    let (_, _, said) = labs(&["shrink", "lab2c_01_troubled", "3", "--out", path_text(there.path())]);
    assert!(said.starts_with("error: --out expects a file, but "), "{said}");
    let (_, _, said) = labs(&["shrink", "lab2c_01_troubled", "2"]);
    assert_eq!(said, "error: nothing to shrink: lab2c_01_troubled passes with seed 2\n");
}

/// Returns the scenario, the seed and the trace hash of every run, as printed by the test program.
fn hashes(arguments: &[&str]) -> Vec<(String, u64, String)> {
    use scenario::line::Line;
    let there = directory();
    let me = std::env::current_exe().expect("a running program has a path");
    let mut command = Command::new(me);
    command.args([&["--raftlab", "run"], arguments].concat()).env("RAFTLAB_SUITE", "all");
    let out = command.env("RAFTLAB_TRACE_DIR", there.path()).output().expect("it starts");
    let lines = String::from_utf8_lossy(&out.stdout).into_owned();
    let mut hashes: Vec<_> = lines
        .lines()
        .filter_map(|line| match serde_json::from_str(line) {
            Ok(Line::Run(run)) => Some((run.scenario, run.seed, run.hash.expect("a hash"))),
            _ => None,
        })
        .collect();
    hashes.sort();
    hashes
}

fn a_run_does_not_depend_on_other_runs() {
    let names = "lab2c_01_troubled,lab2c_02_expects_trouble";
    let turned = "lab2c_02_expects_trouble,lab2c_01_troubled";
    let all = hashes(&["--names", names, "--seeds", "12"]);
    assert_eq!(all.len(), 24);
    assert_eq!(hashes(&["--names", names, "--seeds", "12"]), all, "the hashes differ in another process");
    assert_eq!(hashes(&["--names", turned, "--seeds", "12"]), all, "the hashes differ in another order");
    assert_eq!(
        hashes(&["--names", names, "--seeds", "12", "--jobs", "2"]),
        all,
        "the hashes differ with parallel runs"
    );
    let alone = hashes(&["--names", "lab2c_01_troubled", "--seed", "11"]);
    assert!(all.contains(&alone[0]), "the hash differs without other runs");
}
