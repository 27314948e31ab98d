//! `cargo grade settle`: records the decision about a submission that was held for review.

use crate::cli::SettleArguments;
use crate::commands::regrade::Regrade;
use crate::grades::decisions::{Decision, Decisions, Verdict};
use crate::grades::gradebook::Row;
use crate::grades::record::Student;
use crate::grades::record::is_selected;
use crate::grades::store::Store;
use crate::runner::session::Options;
use crate::{commands::diff, commands::show, grades::summary};
use labs::error::CliError;
use std::collections::BTreeSet;
use std::process::ExitCode;

/// Runs the command.
///
/// # Errors
/// Returns an error if the student is unknown or nothing needs a decision.
pub fn main(arguments: &SettleArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let rows = show::rows(&store, &arguments.student)?;
    let submissions: BTreeSet<&String> =
        rows.iter().flat_map(|row| row.member.submissions()).collect();
    let mut students = Vec::new();
    let mut parts = BTreeSet::new();
    for id in submissions {
        let Some(student) = store.student(id)? else { continue };
        // The decision is about the files that the grades show, which may be those of an earlier
        // attempt.
        let mut reviewed_student = student.clone();
        let attempts = store.attempts(id)?;
        for (part, result) in attempts.iter().flat_map(|attempt| &attempt.results.parts) {
            let is_counted = |row: &Row| {
                row.student.parts.get(part).is_some_and(|graded| graded.files == result.files)
            };
            if rows.iter().any(is_counted) && result.has_ungraded_tests() {
                reviewed_student.parts.insert(part.clone(), result.clone());
            }
        }
        let ungraded_parts = record_decision(&store, &reviewed_student, arguments)?;
        if !ungraded_parts.is_empty() {
            students.push(student);
            parts.extend(ungraded_parts);
        }
    }
    if students.is_empty() {
        return Err(CliError::usage(format!(
            "{} has no results awaiting a decision. To add or deduct points, use `cargo grade \
             adjust`",
            arguments.student
        )));
    }
    let before = summary::load_previous(&store)?;
    let gradebook = match arguments.verdict {
        Verdict::Zero => summary::write(&store)?,
        Verdict::Grade => {
            let parts = parts.into_iter().collect();
            let options = Options { parts, sandbox: arguments.sandbox, ..Options::default() };
            Regrade::load(&store, &students)?.grade(&store, options)?
        }
    };
    diff::report(&store, &gradebook, &before);
    Ok(ExitCode::SUCCESS)
}

/// Stores the decision for each part that needs one, and returns those parts.
///
/// # Errors
/// Returns an error if it cannot be written.
pub fn record_decision(
    store: &Store,
    student: &Student,
    arguments: &SettleArguments,
) -> Result<Vec<String>, CliError> {
    let selected = student.parts.iter().filter(|(name, _)| is_selected(name, &arguments.part));
    let ungraded: Vec<_> = selected.filter(|(_, part)| part.has_ungraded_tests()).collect();
    let decisions = ungraded.iter().map(|(name, part)| Decision {
        submission: student.id.clone(),
        part: Some((*name).clone()),
        files: part.files.clone(),
        notes: part.notes.clone(),
        verdict: arguments.verdict,
        reason: arguments.reason.clone().unwrap_or_default(),
    });
    Decisions::add(store, decisions)?;
    Ok(ungraded.into_iter().map(|(name, _)| name.clone()).collect())
}
