//! Students' own tests: the scripts in `tests/labs/mine`, where `cargo labs step` saves them.
//! `cargo test -p raft mine` plays them.
//!
//! A script passes if every step is possible and no rule is violated.

use crate::explore::play;
use anyhow::{Context, bail};
use scenario::{Ending, ExtraTest, Run, describe_abort};
use std::fs;
use std::path::PathBuf;
use tracecheck::Overall;

/// Returns a test for each script.
pub(crate) fn tests() -> Vec<ExtraTest> {
    let folder = raftlab_cargo::workspace_root().join("raft/tests/labs/mine");
    let files = fs::read_dir(folder).into_iter().flatten().flatten().map(|file| file.path());
    let mut files: Vec<PathBuf> = files
        .filter(|file| file.extension().is_some_and(|extension| extension == "script"))
        .collect();
    files.sort();
    files.into_iter().map(test).collect()
}

fn test(file: PathBuf) -> ExtraTest {
    let name = file.file_stem().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let play_file = move || {
        let text = tracecheck::text::read(&file).with_context(|| file.display().to_string())?;
        let run = play(&text).with_context(|| file.display().to_string())?;
        let Some(problem) = describe_problem(run) else { return Ok(()) };
        let (number, line) = failing_line(&text, &problem);
        let path = file.display().to_string();
        let word = scenario::shell_word(&path);
        bail!("{path}:{number}: {line}\n{problem}\nTo see it, run `cargo labs step {word}`")
    };
    (format!("mine_{name}"), Box::new(play_file))
}

/// Returns why the script failed, or `None` if it passed.
fn describe_problem(run: Run) -> Option<String> {
    match run.ending {
        Ending::Completed if run.verdicts.overall() == Overall::Pass => None,
        Ending::Expectation(unmet) => Some(format!("{} {}", unmet.sentence, unmet.expected)),
        Ending::Violation(violation) => {
            Some(format!("Rule {} is broken: {}", violation.rule.id, violation.sentence))
        }
        Ending::Aborted(abort) => Some(format!("The run stopped: {}", describe_abort(abort))),
        _ => Some("The run violated a rule, left one undecided, or did not finish.".to_owned()),
    }
}

/// Returns the number and the text of the line at which the problem arises. A broken rule or a
/// panic does not record its line, so this searches for the shortest prefix with the same problem.
fn failing_line<'a>(text: &'a str, problem: &str) -> (usize, &'a str) {
    let lines: Vec<&str> = text.lines().collect();
    let is_before_problem = |number: &usize| {
        let run = play(&lines[..*number].join("\n"));
        run.ok().and_then(describe_problem).is_none_or(|other| other != problem)
    };
    let index = Vec::from_iter(1..lines.len()).partition_point(is_before_problem);
    (index + 1, lines.get(index).map_or("", |line| line.trim()))
}
