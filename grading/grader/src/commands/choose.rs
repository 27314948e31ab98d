//! `cargo grade choose`: lets staff decide which commit counts for a part, and when it was handed
//! in.
//!
//! The grader *flags* a submission if the wrong version or time may count. Given a commit, this
//! command grades it instead of the newest version. Without one, it dismisses the flags.

use crate::cli::ChooseArguments;
use crate::commands::regrade::Regrade;
use crate::commands::{course_files, diff};
use crate::dates::{self, ParsedDate};
use crate::grades::choices::{Choice, Choices, ChosenVersion};
use crate::grades::gradebook::{Gradebook, Member, PEOPLE_FILE, RUBRIC_FILE, Row};
use crate::grades::ledger::Ledger;
use crate::grades::lookup;
use crate::grades::record::Student;
use crate::grades::run_state::RunState;
use crate::grades::store::Store;
use crate::intake::{Concern, Flag, History, TimeSource};
use crate::people::{Rubric, format_time};
use crate::report::summary;
use crate::runner::kit::Kit;
use crate::runner::session::{Options, Work};
use crate::runner::submission::SubmittedFiles;
use anyhow::{Context, anyhow, bail};
use labs::error::CliError;
use std::collections::BTreeMap;
use std::process::ExitCode;

/// Runs the command.
///
/// # Errors
/// Returns an error if the student, the part or the commit is unknown, or the time is invalid.
pub fn main(arguments: &ChooseArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let prefix = arguments.part.to_lowercase();
    let parts = std::slice::from_ref(&prefix);
    let row = lookup::rows_in(&store, &arguments.student, parts)?.swap_remove(0);
    let students = assigned_results(&store, &row, &prefix)?;

    let before = summary::load_previous(&store)?;
    let gradebook = match (&students[..], &arguments.commit) {
        ([], _) => {
            return Err(CliError::usage(format!(
                "{} has no results for `{prefix}`. Grade that part first with `cargo grade run`",
                row.member.id
            )));
        }
        (_, None) => {
            for student in &without_unrelated_choices(&store, &students, &row)? {
                dismiss_flags(&store, student, &row)?;
            }
            summary::write(&store)?
        }
        ([student], Some(commit)) => choose_commit(&store, student, commit, arguments)?,
        (_, Some(_)) => {
            return Err(CliError::usage(format!(
                "cannot choose one commit for `{prefix}`: {} has different submissions for its \
                 parts. Name a single part",
                row.member.id
            )));
        }
    };
    diff::report(&store, &gradebook, &before);
    Ok(ExitCode::SUCCESS)
}

/// Returns the results that the runs have assigned to a student in the parts with this prefix, by
/// submission. There are several if the student has changed teams.
fn assigned_results(store: &Store, row: &Row, prefix: &str) -> Result<Vec<Student>, CliError> {
    let mut by_id: BTreeMap<String, BTreeMap<_, _>> = BTreeMap::new();
    for part in row.student.parts.keys().filter(|part| part.starts_with(prefix)) {
        if let Some(id) = row.member.usual_submission(store, part)?
            && let Some(result) = store.student(&id)?.unwrap_or_default().parts.remove(part)
        {
            by_id.entry(id).or_default().insert(part.clone(), result);
        }
    }
    Ok(by_id.into_iter().map(|(id, parts)| Student { id, parts }).collect())
}

/// Records that a commit counts for the parts of these results, and grades it.
fn choose_commit(
    store: &Store,
    student: &Student,
    commit: &str,
    arguments: &ChooseArguments,
) -> Result<Gradebook, CliError> {
    // Check everything first, because a choice without results takes the student's points.
    let kit = course_files::complete_kit(store)?;
    let parts: Vec<String> = student.parts.keys().cloned().collect();
    let options =
        Options { parts: parts.clone(), sandbox: arguments.sandbox, ..Options::default() };
    options.check(&kit)?;
    let version =
        read_version(store, &kit, &student.id, commit, arguments).map_err(CliError::usage)?;

    for part in &parts {
        allow_lower_points(store, &student.id, part)?;
        Choices::add(store, &student.id, part, Choice::Version(version.clone()))?;
    }

    // Grade the commit under the same conditions as the version that it replaces.
    let mut regrade = Regrade::load(store, std::slice::from_ref(student))?;
    let files = SubmittedFiles::from_choice(store, &student.id, &version)?;
    regrade.work = vec![Work::Stored { files, parts }];
    regrade.grade(store, options)
}

/// Leaves out the parts with a chosen commit if another one has a flag. The command then answers
/// that flag, and must not undo an earlier decision.
fn without_unrelated_choices(
    store: &Store,
    students: &[Student],
    row: &Row,
) -> Result<Vec<Student>, CliError> {
    let has_flags =
        |part: &String| row.member.flags.get(part).is_some_and(|flags| !flags.is_empty());
    let mut students = students.to_vec();
    if !students.iter().flat_map(|student| student.parts.keys()).any(has_flags) {
        return Ok(students);
    }

    let choices = Choices::load(store)?;
    for Student { id, parts } in &mut students {
        for part in Vec::from_iter(parts.keys().cloned()) {
            if choices.version(id, &part).is_some() && !has_flags(&part) {
                note!("the choice for {part} still applies. To withdraw it, name only that part");
                parts.remove(&part);
            }
        }
    }
    Ok(students)
}

/// Dismisses the flags of these results, and withdraws any earlier choice of a commit.
fn dismiss_flags(store: &Store, student: &Student, row: &Row) -> Result<(), CliError> {
    let Student { id, parts } = student;
    // Read the stored flags, because the gradebook omits those that were dismissed before.
    let members: Vec<Member> = store.read_json(PEOPLE_FILE)?.unwrap_or_default();
    for part in parts.keys() {
        let owners = members.iter().filter(|member| member.submission_for(part) == Some(id));
        let mut flags: Vec<Flag> =
            owners.filter_map(|member| member.flags.get(part)).flatten().cloned().collect();

        // The flags of backdated and earlier commits are calculated with the grades.
        let choices = Choices::load(store)?;
        let known =
            row.member.flags.get(part).into_iter().flatten().chain(choices.dismissed(id, part));
        flags.extend(
            known
                .filter(|flag| matches!(flag.concern, Concern::Backdated(_) | Concern::Version))
                .cloned(),
        );

        if choices.version(id, part).is_some() {
            allow_lower_points(store, id, part)?;
            note!("the choice for {part} is withdrawn. Repeat `cargo grade run` to grade it again");
        }
        Choices::add(store, id, part, Choice::Dismissed(flags))?;
    }
    Ok(())
}

/// Removes a submission's recorded work for a part from the ledger. Otherwise that work would still
/// count wherever it earns more than the version that staff chose.
fn allow_lower_points(store: &Store, id: &String, part: &str) -> Result<(), CliError> {
    let members: Vec<Member> = store.read_json(PEOPLE_FILE)?.unwrap_or_default();
    let mut ledger = Ledger::load(store)?;
    for member in members.iter().filter(|member| member.submission_for(part) == Some(id)) {
        if ledger.entries(member).get(part).is_some_and(|entry| entry.submission == *id) {
            ledger.forget(&member.id, part);
        }
    }
    ledger.save(store)
}

/// Copies a commit's lab files from the class into the grades folder.
fn read_version(
    store: &Store,
    kit: &Kit,
    id: &str,
    name: &str,
    arguments: &ChooseArguments,
) -> anyhow::Result<ChosenVersion> {
    let state = RunState::load(store)?;
    let class = arguments.class.clone().unwrap_or(state.inputs.locate(store).class);
    let no_repository = || {
        format!(
            "cannot find a repository of {id}. Specify the folder with the submissions with --class"
        )
    };
    let submissions = super::class::submissions_of(&class, store, kit, &arguments.part)
        .with_context(no_repository)?;
    let submission =
        submissions.iter().find(|submission| submission.id == id).with_context(no_repository)?;
    let history = History::open(submission, &kit.student_files)
        .with_context(|| format!("cannot read the repository of {id}"))?
        .with_context(no_repository)?;

    let mut submitted = history.resolve(name).map_err(|error| {
        anyhow!(
            "cannot find the commit `{name}` in the repository of {id}: {error}. Specify a \
             revision that git accepts there, and fetch it first if it is new"
        )
    })?;
    let commit = submitted.commit.clone().unwrap_or_default();
    let extracted = history
        .read(&commit, &kit.student_files)
        .with_context(|| format!("cannot read commit {commit:.8}"))?;
    if let Some(reason) = &extracted.review_reason {
        bail!("cannot grade commit {commit:.8}: {reason}");
    }

    let zone = store.read_json::<Rubric>(RUBRIC_FILE)?.unwrap_or_default().time_zone();
    if let Some(text) = &arguments.time {
        submitted.source = TimeSource::List;
        submitted.time = match dates::parse(text, &zone) {
            Ok(ParsedDate::Local(time) | ParsedDate::Exact(time)) => time,
            Ok(ParsedDate::Day(_)) => {
                bail!(
                    "invalid time `{text}`: the time of day is missing. Write it as 2026-10-01 \
                     23:59"
                )
            }
            Err(cause) => bail!("invalid time `{text}`: {cause}. Write it as 2026-10-01 23:59"),
        };
    }

    let SubmittedFiles { files, mut notes, .. } = SubmittedFiles::new(id, extracted, kit);
    let time = format_time(&zone, submitted.time);
    notes.push(format!(
        "For {}, staff chose commit {commit:.8}, which counts as handed in on {time}.",
        arguments.part
    ));
    Ok(ChosenVersion { submitted, files: store.save_files(&files)?, notes })
}
