//! `cargo grade settle`: records a decision about a held submission, a match with a released
//! solution, or a change that would lower a grade.
//!
//! A submission is *held* if some of its tests were not graded and await review. A *match* is a
//! version that contains a solution which the course has released; it earns nothing unless staff
//! accept it. A part is *kept* if the work recorded in the ledger still counts, because a newer
//! upload or class list would lower its points.

use crate::cli::SettleArguments;
use crate::commands::diff;
use crate::commands::regrade::Regrade;
use crate::grades::decisions::{Decision, Decisions, Verdict};
use crate::grades::gradebook::{Gradebook, Member, PEOPLE_FILE, Row};
use crate::grades::ledger::Ledger;
use crate::grades::lookup;
use crate::grades::record::Student;
use crate::grades::record::is_selected;
use crate::grades::released::Releases;
use crate::grades::run_state::is_pending;
use crate::grades::store::Store;
use crate::intake::Concern;
use crate::report::summary;
use crate::runner::session::Options;
use labs::error::CliError;
use std::collections::BTreeSet;
use std::process::ExitCode;

/// Runs the command.
///
/// # Errors
/// Returns an error if the student is unknown or nothing needs a decision.
pub fn main(arguments: &SettleArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let rows = match &arguments.student {
        Some(name) => lookup::rows(&store, name)?,
        None => Gradebook::load(&store)?.rows,
    };
    let before = summary::load_previous(&store)?;

    let is_settled = match arguments.verdict {
        Verdict::Keep | Verdict::Lower => settle_kept(&store, &rows, arguments)?,
        Verdict::Grade | Verdict::Zero => {
            settle_held(&store, &rows, arguments)? || settle_matches(&store, &rows, arguments)?
        }
    };
    if !is_settled {
        return Err(CliError::usage(format!(
            "{} has no results awaiting a decision of this kind. See staff.html for the open ones. \
             To add or deduct points, use `cargo grade adjust`",
            arguments.student.as_deref().unwrap_or("the class")
        )));
    }
    diff::report(&store, &summary::write(&store)?, &before);
    Ok(ExitCode::SUCCESS)
}

fn has_flag(row: &Row, part: &str, concern: &Concern) -> bool {
    row.member.flags.get(part).into_iter().flatten().any(|flag| flag.concern == *concern)
}

/// Keeps or lowers the points that a change would lower. Returns whether there were any.
fn settle_kept(store: &Store, rows: &[Row], arguments: &SettleArguments) -> Result<bool, CliError> {
    let mut ledger = Ledger::load(store)?;
    let mut is_settled = false;
    for row in rows {
        for part in row.kept.keys().filter(|part| is_selected(part, &arguments.part)) {
            // An earlier decision changes only if the student and the part are named.
            if !has_flag(row, part, &Concern::Lower) && !arguments.is_specific() {
                continue;
            }
            if arguments.verdict == Verdict::Keep {
                ledger.confirm(&row.member.id, part);
            } else {
                ledger.forget(&row.member.id, part);
                ledger.release_late_days(row);
            }
            is_settled = true;
        }
    }
    ledger.save(store)?;
    Ok(is_settled)
}

/// Accepts or rejects the versions that match a released solution. Returns whether there were any.
fn settle_matches(
    store: &Store,
    rows: &[Row],
    arguments: &SettleArguments,
) -> Result<bool, CliError> {
    let mut releases = Releases::load(store)?;
    let mut decided = Vec::new();
    for row in rows {
        for part in row.student.parts.keys().filter(|part| is_selected(part, &arguments.part)) {
            let Some(id) = row.member.usual_submission(store, part)? else { continue };
            let versions = store.versions(&id)?;
            let mut results = versions.iter().filter_map(|version| version.parts.get(part));
            let has_match = results.any(|result| releases.is_match(part, result));

            // An earlier decision changes only if the student and the part are named.
            if has_flag(row, part, &Concern::Match) || (has_match && arguments.is_specific()) {
                releases.decide(&id, part, arguments.verdict);
                decided.push((id, part));
            }
        }
    }
    if decided.is_empty() {
        return Ok(false);
    }

    // A rejected match must not keep the points that it had before.
    let mut ledger = Ledger::load(store)?;
    let members: Vec<Member> = store.read_json(PEOPLE_FILE)?.unwrap_or_default();
    if arguments.verdict == Verdict::Zero {
        for member in &members {
            for (part, entry) in ledger.entries(member, &members) {
                let is_rejected = decided.contains(&(entry.submission, &part));
                if is_rejected && releases.is_match(&part, &entry.result) {
                    ledger.forget(&member.id, &part);
                }
            }
        }
    }
    ledger.save(store)?;
    releases.save(store)?;
    Ok(true)
}

/// Grades the held tests, or awards zero points for them. Returns whether there were any.
fn settle_held(store: &Store, rows: &[Row], arguments: &SettleArguments) -> Result<bool, CliError> {
    let submissions: BTreeSet<&String> =
        rows.iter().flat_map(|row| row.member.submissions()).collect();
    let mut students = Vec::new();
    let mut parts = BTreeSet::new();
    for id in submissions {
        let Some(student) = store.student(id)? else { continue };
        let ungraded_parts = record_decision(store, &reviewed(&student, rows), arguments)?;
        if !ungraded_parts.is_empty() {
            students.push(student);
            parts.extend(ungraded_parts);
        }
    }

    if arguments.verdict == Verdict::Grade && !students.is_empty() {
        let parts = parts.into_iter().collect();
        let options = Options { parts, sandbox: arguments.sandbox, ..Options::default() };
        Regrade::load(store, &students)?.grade(store, options)?;
    }
    Ok(!students.is_empty())
}

/// Returns the results that a decision is about: those that the grades show, which may be for an
/// earlier version.
fn reviewed(student: &Student, rows: &[Row]) -> Student {
    let mut reviewed = student.clone();
    for row in rows {
        for (part, result) in &row.student.parts {
            let is_same_submission = row.member.submission_for(part) == Some(&student.id);
            if is_same_submission && result.has_ungraded_tests() && !is_pending(result) {
                reviewed.parts.insert(part.clone(), result.clone());
            }
        }
    }
    reviewed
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
    let mut parts = Vec::new();
    let mut decisions = Vec::new();
    for (name, part) in &student.parts {
        if !is_selected(name, &arguments.part) || !part.has_ungraded_tests() {
            continue;
        }
        parts.push(name.clone());
        decisions.push(Decision {
            submission: student.id.clone(),
            part: Some(name.clone()),
            files: part.files.clone(),
            notes: part.notes.clone(),
            verdict: arguments.verdict,
            reason: arguments.reason.clone().unwrap_or_default(),
        });
    }
    Decisions::add(store, decisions)?;
    Ok(parts)
}
