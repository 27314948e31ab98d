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
fn shrunk(folder: &Path) -> String {
    let file = path_text(&folder.join("run.toml")).to_owned();
    let (code, stdout, stderr) = labs(&["shrink", "lab2c_01_troubled", "3", "--out", &file]);
    assert_eq!(code, Some(0), "{stderr}");
    assert!(stdout.starts_with("lab2c_01_troubled, seed 3: shrunk after "), "{stdout}");
    assert!(stdout.ends_with(&format!("  replay      cargo labs replay {file}\n")), "{stdout}");
    file
}

fn replay_file(file: &str) -> (Option<i32>, String, String) {
    crate::output_of(command(&["replay", file]).env("RAFTLAB_TRACE_DIR", directory().path()))
}

fn a_shrunk_run_can_be_replayed() {
    let folder = directory();
    let file = shrunk(folder.path());
    let contents = fs::read_to_string(&file).expect("a file");
    let schedule = Schedule::parse(&contents).expect("a schedule");
    assert_eq!((&*schedule.test, schedule.seed, &*schedule.cause), ("lab2c_01_troubled", 3, "E1"));
    assert!(
        contents.contains("#   left        ") && contents.contains("  pause s2\n"),
        "{contents}"
    );
    let (code, stdout, _) = replay_file(&file);
    assert_eq!(code, Some(1));
    assert!(stdout.contains(&format!("\n  replay      cargo labs replay {file}\n")), "{stdout}");
    assert!(
        stdout.lines().last().is_some_and(|line| line.contains("cargo tracecheck log ")),
        "{stdout}"
    );
    // Without the relevant fault, the run passes.
    let no_faults = contents.replace("faults = [7, 14]", "faults = [7]");
    assert_ne!(no_faults, contents);
    fs::write(&file, &no_faults).expect("it can be written");
    let (code, stdout, _) = replay_file(&file);
    assert_eq!(code, Some(0));
    assert!(stdout.contains("\nThe original failure no longer occurs: "), "{stdout}");
    assert!(
        stdout.replace('\n', " ").contains("cargo labs replay lab2c_01_troubled 3 "),
        "{stdout}"
    );
    fs::write(&file, contents.replace("cause = \"E1\"", "cause = \"E4\""))
        .expect("it can be written");
    let (code, stdout, _) = replay_file(&file);
    assert_eq!(code, Some(1));
    assert!(
        stdout.contains("\nThis failure differs from the original one, which was: "),
        "{stdout}"
    );
    // If nothing was removed, another unmet expectation is a real failure.
    let unchanged = "schedule = 1\ntest = 'lab2c_02'\nseed = 3\ncause = 'E1'\nfailure = 'x'\n";
    fs::write(&file, unchanged).expect("it can be written");
    let (_, stdout, _) = replay_file(&file);
    assert!(stdout.contains("\nThis failure differs from the original one"), "{stdout}");
}

fn names_may_be_prefixes_and_paths_may_contain_spaces() {
    let folder = directory();
    let folder = folder.path().join("my labs");
    fs::create_dir(&folder).expect("a folder");
    // A stale trace from a run that used to fail but now passes.
    let old = folder.join("lab2c_01_troubled-2.jsonl");
    fs::write(&old, "old").expect("a file");
    let replay = |name: &str, seed: &str| {
        let (_, stdout, stderr) =
            crate::output_of(command(&["replay", name, seed]).env("RAFTLAB_TRACE_DIR", &folder));
        stdout + &stderr
    };
    let output = replay("lab2c_01", "2");
    assert!(output.starts_with("lab2c_01_troubled, seed 2, passed"), "{output}");
    assert!(!old.exists(), "the trace of the earlier failure was not deleted");
    let output = replay("lab2c_01", "3");
    assert!(output.starts_with("lab2c_01_troubled, seed 3, failed"), "{output}");
    let trace = folder.join("lab2c_01_troubled-3.jsonl");
    let quoted = if cfg!(windows) {
        format!("\"{}\"", trace.display())
    } else {
        format!("'{}'", trace.display())
    };
    assert!(output.contains(&format!("cargo tracecheck log {quoted}\n")), "{output}");
    let output = replay("lab2c", "3");
    assert!(output.starts_with("error: `lab2c` is ambiguous: lab2c_01_troubled, "), "{output}");
}

fn invalid_files_are_rejected() {
    let folder = directory();
    let file = shrunk(folder.path());
    let contents = fs::read_to_string(&file).expect("a file");
    for (text, expected) in [
        ("schedule = ".to_owned(), " is not a valid schedule: invalid TOML: "),
        ("seed = 3\n".to_owned(), " is not a shrunk-run schedule: it has no `schedule = 1` line."),
        (
            contents.replace("schedule = 1", "schedule = 2"),
            " was written by another version of raftlab: shrink",
        ),
        (
            contents.replace("seed = 3", "seed = \"x\""),
            "invalid `seed`; expected a whole number, 0 or greater",
        ),
        (contents.replace("seed = 3", "seed = 3\nseeds = 4"), "unknown field `seeds`"),
        (contents.replace("prompt = true", "prompts = true"), "unknown field `prompts`"),
        (
            contents.replace("lab2c_01_troubled\"", "lab2c_01_double\""),
            ": no test starts with `lab2c_01_double`;",
        ),
    ] {
        assert_ne!(text, contents, "{expected}");
        fs::write(&file, text).expect("it can be written");
        let (code, stdout, stderr) = replay_file(&file);
        assert!(code == Some(2) && stderr.contains(expected), "{expected}: {stderr}");
        assert!(stdout.is_empty(), "{stderr}");
        assert!(stderr.starts_with("error: ") && stderr.lines().count() == 1, "{stderr}");
    }
    let (code, _, stderr) = replay_file("gone.toml");
    assert!(
        code == Some(2) && stderr.starts_with("error: cannot read the schedule gone.toml: "),
        "{stderr}"
    );
    let (code, _, stderr) = replay_file("lab2c_01_troubled");
    assert!(code == Some(2), "{stderr}");
    assert!(stderr.starts_with("error: missing seed: specify one, for example "), "{stderr}");
    let (code, _, stderr) = labs(&["replay", &file, "3"]);
    assert!(
        code == Some(2) && stderr.contains("contains its own seed: omit the argument 3"),
        "{stderr}"
    );
    let seed = contents.replace("seed = 3", "seed = \"18446744073709551615\"");
    let last = Schedule::parse(&seed).expect("seeds too large for TOML are strings");
    assert_eq!(last.seed, u64::MAX);
    let (_, _, stderr) =
        labs(&["shrink", "lab2c_01_troubled", "3", "--out", path_text(folder.path())]);
    assert!(stderr.starts_with("error: --out expects a file, but "), "{stderr}");
    let (_, _, stderr) = labs(&["shrink", "lab2c_01_troubled", "2"]);
    assert_eq!(stderr, "error: nothing to shrink: lab2c_01_troubled passes with seed 2\n");
    let (_, _, stderr) = labs(&["shrink", "lab2a_03", "7"]);
    assert_eq!(stderr, "error: nothing to shrink: lab2a_03_script passes with seed 0\n");
}

/// Returns the scenario, the seed and the trace hash of every run, as printed by the test program.
fn hashes(arguments: &[&str]) -> Vec<(String, u64, String)> {
    use scenario::line::Line;
    let folder = directory();
    let executable = std::env::current_exe().expect("a running program has a path");
    let mut command = Command::new(executable);
    command.args([&["--raftlab", "run"], arguments].concat()).env("RAFTLAB_SUITE", "all");
    let (_, stdout, _) = crate::output_of(command.env("RAFTLAB_TRACE_DIR", folder.path()));
    let parse_hash = |line| match serde_json::from_str(line) {
        Ok(Line::Run(run)) => Some((run.scenario, run.seed, run.hash.expect("a hash"))),
        _ => None,
    };
    let mut hashes: Vec<_> = stdout.lines().filter_map(parse_hash).collect();
    hashes.sort();
    hashes
}

fn a_run_does_not_depend_on_other_runs() {
    let names = "lab2c_01_troubled,lab2c_02_expects_trouble";
    let reversed = "lab2c_02_expects_trouble,lab2c_01_troubled";
    let run = |names| hashes(&["--names", names, "--seeds", "12"]);
    let expected = run(names);
    assert_eq!(expected.len(), 24);
    assert_eq!(run(names), expected, "the hashes differ in another process");
    assert_eq!(run(reversed), expected, "the hashes differ in another order");
    let parallel = hashes(&["--names", names, "--seeds", "12", "--jobs", "2"]);
    assert_eq!(parallel, expected, "the hashes differ with parallel runs");
    let isolated = hashes(&["--names", "lab2c_01_troubled", "--seed", "11"]);
    assert!(expected.contains(&isolated[0]), "the hash differs without other runs");
    for jobs in ["1", "2"] {
        let seeds = u64::MAX.to_string();
        let runs =
            hashes(&["--names", names, "--seeds", &seeds, "--until-failure", "--jobs", jobs]);
        assert_eq!(runs, [0, 1, 12].map(|index| expected[index].clone()), "with many seeds");
    }
}
