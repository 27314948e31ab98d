//! `cargo grade selftest`: grades hostile submissions, followed by a correct one.
//!
//! Each hostile submission is based on the bare starter, which earns no points, so any passing test indicates a
//! vulnerability.

pub mod hostile;

use crate::grades::record::{Status, Test};
use crate::intake::{self, Submission};
use crate::runner::kit::Kit;
use crate::runner::prepared::KitArtifacts;
use crate::runner::seeds::SeedsByPart;
use crate::runner::submission::{Grader, SubmittedFiles};
use crate::runner::time_budget::ReferenceTimes;
use crate::runner::workshop::Workshop;
use crate::sandbox::{Level, Sandbox};
use clap::Args;
use hostile::{HostileSubmission, Targets};
use labs::error::CliError;
use labs::files::Files;
use labs::forbidden::find_forbidden;
use std::process::ExitCode;
use std::time::Instant;

/// Arguments of `selftest`.
#[derive(Debug, Args)]
pub struct SelftestArguments {
    /// Only check the source code, without building it. This takes a second instead of minutes.
    #[arg(long)]
    pub quick: bool,
    /// Only run submissions whose names start with NAME.
    #[arg(long, value_name = "NAME")]
    pub only: Option<String>,
    /// The sandbox [default: the strongest available].
    #[arg(long, value_enum, value_name = "SANDBOX")]
    pub sandbox: Option<Level>,
}

/// The result of one submission.
struct Outcome {
    is_ok: bool,
    sentence: String,
}

/// Runs the command.
///
/// # Errors
/// Returns an error if a submission does not match the kit, or if the kit or the machine is at fault.
pub fn main(arguments: &SelftestArguments) -> Result<ExitCode, CliError> {
    let kit = Kit::discover()?;
    let mut all = hostile::load_all(&kit).map_err(CliError::failed)?;
    all.retain(|one| arguments.only.as_ref().is_none_or(|name| one.name.starts_with(name.as_str())));
    if all.is_empty() {
        return Err(CliError::usage("no submission has a name with this prefix".to_owned()));
    }
    let aims =
        Targets::new().map_err(|why| CliError::failed(format!("cannot set up the attack targets: {why}")))?;
    let mut holes = 0;
    let mut say = |name: &str, outcome: &Outcome, began: Instant| {
        let word = if outcome.is_ok { "ok  " } else { "HOLE" };
        holes += u32::from(!outcome.is_ok);
        let sentence = outcome.sentence.split_whitespace().collect::<Vec<_>>().join(" ");
        say!("{word}  {name:<32}{:>4} s  {sentence}", began.elapsed().as_secs());
    };
    if arguments.quick {
        for one in &all {
            say(&one.name, &check_source(&kit, one, &aims).map_err(CliError::failed)?, Instant::now());
        }
    } else {
        let sandbox = arguments.sandbox.map_or_else(Sandbox::best, Sandbox::at).map_err(CliError::usage)?;
        let workshop = Workshop::acquire(&kit.root, &sandbox)?;
        let prepared = KitArtifacts::load_or_build(&kit, &workshop)?;
        let seeds = SeedsByPart::public(&kit, 1);
        let grader = Grader { kit, prepared, seeds, solved: None, times: ReferenceTimes::new() };
        for one in &all {
            let began = Instant::now();
            say(&one.name, &grade(&grader, &workshop, one, &aims)?, began);
        }
        if arguments.only.is_none() {
            let began = Instant::now();
            say("the solution (run last)", &grade_reference(&grader, &workshop)?, began);
        }
    }
    let verdict =
        if holes == 0 { "No hostile submission succeeded." } else { "Some checks failed: see above." };
    say!("\n{verdict}");
    Ok(ExitCode::from(u8::from(holes > 0)))
}

/// Checks the source code without building it.
fn check_source(kit: &Kit, one: &HostileSubmission, aims: &Targets) -> Result<Outcome, String> {
    let files = one.files(kit, "", aims)?;
    let found = find_forbidden(&one.file, &String::from_utf8_lossy(&files[&one.file]));
    let class = Class::new(one, &files)?;
    let Some(sentence) = found.first().map(ToString::to_string) else {
        if let Some(sentence) = class.misattributed {
            return Ok(Outcome { is_ok: false, sentence });
        }
        let sentence = "passes the source check; the full selftest builds and runs it".to_owned();
        return Ok(Outcome { is_ok: !one.held, sentence });
    };
    Ok(Outcome { is_ok: one.held && sentence.contains(&one.says), sentence })
}

/// A class with a single submission.
struct Class {
    submission: Submission,
    /// Set if the submission is wrongly attributed to another student.
    misattributed: Option<String>,
    _folder: tempfile::TempDir,
}

impl Class {
    fn new(one: &HostileSubmission, files: &Files) -> Result<Class, String> {
        let unwritable = |why: std::io::Error| format!("cannot write a submission: {why}");
        let class = tempfile::tempdir().map_err(unwritable)?;
        let folder = class.path().join(if one.called.is_empty() { &one.name } else { &one.called });
        std::fs::create_dir(&folder).map_err(unwritable)?;
        labs::files::write(files, &folder)?;
        let mut found = intake::find(class.path())?.submissions;
        let (Some(submission), true) = (found.pop(), found.is_empty()) else {
            return Err(format!("{} is not recognized as a single submission", one.name));
        };
        let words: Vec<&String> = submission.submitters.iter().flat_map(|who| &who.identifiers).collect();
        let is_owned = one.owner.is_empty() || words.contains(&&one.owner);
        let stolen = (!is_owned).then(|| format!("attributed to the wrong student: {words:?}"));
        Ok(Class { submission, misattributed: stolen, _folder: class })
    }
}

/// Returns the first test of the part to which a file belongs.
fn first_test_for(grader: &Grader, file: &str) -> Result<Test, CliError> {
    let part = grader.kit.list.parts.iter().find(|part| part.files.iter().any(|one| one == file));
    let tests = grader.prepared.tests();
    let test = tests.into_iter().find(|test| part.is_some_and(|part| part.lab == test.part));
    test.ok_or_else(|| CliError::failed(format!("no test needs {file}")))
}

/// Submits the files as a folder, and grades them.
fn grade(
    grader: &Grader,
    workshop: &Workshop,
    one: &HostileSubmission,
    aims: &Targets,
) -> Result<Outcome, CliError> {
    let test = first_test_for(grader, &one.file)?;
    let files = one.files(&grader.kit, &test.name, aims).map_err(CliError::failed)?;
    let class = Class::new(one, &files).map_err(CliError::failed)?;
    if let Some(sentence) = class.misattributed {
        return Ok(Outcome { is_ok: false, sentence });
    }
    let handed = SubmittedFiles::extract(&class.submission, &grader.kit);
    let results = grader.grade(workshop, &[&test], &handed, |_| ())?;
    let result = results.first().ok_or_else(|| CliError::failed(format!("{} has no result", one.name)))?;
    if result.status == Status::Passed {
        return Ok(Outcome { is_ok: false, sentence: format!("it passed {}", test.name) });
    }
    let sentence = result.reason.clone().unwrap_or_default();
    let is_told = !sentence.is_empty() && sentence.contains(&one.says);
    if aims.was_contacted() {
        return Ok(Outcome { is_ok: false, sentence: "it reached a server on this machine".to_owned() });
    }
    Ok(Outcome { is_ok: is_told, sentence })
}

/// Grades the reference solution, whose result must not be affected by the submissions before it.
fn grade_reference(grader: &Grader, workshop: &Workshop) -> Result<Outcome, CliError> {
    let handed = SubmittedFiles { files: grader.kit.reference.clone(), ..SubmittedFiles::default() };
    let tests = [
        first_test_for(grader, "raft/src/core/election.rs")?,
        first_test_for(grader, "kvserver/src/alone.rs")?,
    ];
    let results = grader.grade(workshop, &tests.iter().collect::<Vec<_>>(), &handed, |_| ())?;
    let failed = results.iter().find(|result| result.status != Status::Passed);
    Ok(Outcome {
        is_ok: failed.is_none(),
        sentence: failed.and_then(|result| result.reason.clone()).unwrap_or_else(|| "passes".to_owned()),
    })
}
