//! Golden transcripts: a text listing of every event in selected scripts, as played by the
//! reference solution.
//!
//! They show reviewers how a change affects the protocol. There is at least one for each part.
//!
//! `RAFTLAB_UPDATE_GOLDEN=1 cargo test -p raft golden` updates them. To add one, create an empty
//! file named after a scenario.

use anyhow::{Context, bail};
use labrpc::schema::Record;
use raft::core::Server;
use raft_explore::language::role_word;
use scenario::{Ending, ExtraTest, Run, Scenario};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use tracecheck::phrase;

/// Returns a test for each transcript. Starters have none.
pub(crate) fn tests(scenarios: &[Scenario]) -> Vec<ExtraTest> {
    let folder = raftlab_cargo::workspace_root().join("raft/tests/labs/scripts/golden");
    let files = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let test = |file: PathBuf| -> ExtraTest {
        let name =
            file.file_stem().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let scenario = scenarios.iter().copied().find(|scenario| scenario.name == name);
        let test = move || match scenario {
            Some(scenario) => compare(&transcript(&(scenario.run)(0)), &file),
            None => bail!("{} is not named after a scenario", file.display()),
        };
        (format!("golden_{}", name.trim_start_matches("lab")), Box::new(test))
    };
    let mut files: Vec<PathBuf> = files.collect();
    files.sort();
    files.into_iter().map(test).collect()
}

fn compare(transcript: &str, file: &Path) -> anyhow::Result<()> {
    if std::env::var_os("RAFTLAB_UPDATE_GOLDEN").is_some() {
        return Ok(fs::write(file, transcript)?);
    }
    let golden = fs::read_to_string(file).with_context(|| format!("{}", file.display()))?;
    if golden == transcript {
        return Ok(());
    }
    let line = golden.lines().zip(transcript.lines()).take_while(|(old, new)| old == new).count();
    let line_of = |text: &str| text.lines().nth(line).unwrap_or("(the end)").to_owned();
    let before = line_of(&golden);
    let actual = line_of(transcript);
    bail!(
        "the transcript differs from {} at line {}:\n  was  {before}\n  is   {actual}",
        file.display(),
        line + 1
    )
}

/// Returns all events of a run, one per line, each with the state after it.
fn transcript(run: &Run) -> String {
    let mut out = String::new();
    let mut millisecond = 0;
    for record in &run.records {
        if record.t_ns / 1_000_000 != millisecond {
            millisecond = record.t_ns / 1_000_000;
            out.push('\n');
        }
        writeln!(out, "{}", line(record)).expect("writing to a string cannot fail");
    }
    if !matches!(run.ending, Ending::Completed) {
        writeln!(out, "ended with {:?}", run.ending).expect("writing to a string cannot fail");
    }
    out
}

fn line(record: &Record) -> String {
    let mut line = format!("{:<7} {:<34}", record.at.to_string(), phrase(record));
    if let Some(cause) = record.cause {
        write!(line, " <- {cause}").expect("writing to a string cannot fail");
    }
    if let Some(state) = record.state {
        let name_of =
            |server: Option<Server>| server.map_or("-".to_owned(), |server| server.to_string());
        let term = state.term;
        let role = role_word(state.role);
        let vote = name_of(state.voted_for);
        let leader = name_of(state.leader_id);
        let index = state.last_index;
        let last_term = state.last_term;
        write!(line, "  [t{term} {role} vote={vote} leader={leader} log={index}:{last_term}]")
            .expect("writing to a string cannot fail");
    }
    line.trim_end().to_owned()
}
