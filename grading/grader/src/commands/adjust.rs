//! `cargo grade adjust`: adds or deducts points, with a reason that the student can read.

use crate::cli::AdjustArguments;
use crate::grades::lookup;
use crate::grades::record::{Points, format_points, lab};
use crate::grades::store::Store;
use crate::people::{self, Adjustment, Adjustments, AppendOutcome};
use crate::report::summary;
use crate::runner::kit::Kit;
use labs::error::CliError;
use std::collections::BTreeSet;
use std::process::ExitCode;

/// The pseudo-part name that refers to the overall total.
const TOTAL: &str = "total";

/// Runs the command.
///
/// # Errors
/// Returns an error if the student or part is unknown or the points are not a number.
pub fn main(arguments: &AdjustArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    // A group name expands to all of its members.
    let ids: Vec<String> =
        lookup::rows(&store, &arguments.student)?.into_iter().map(|row| row.member.id).collect();
    let parts = parts_and_labs()?;
    let part = arguments.part.to_lowercase();
    let points = people::parse_points(&arguments.points).map_err(CliError::usage)?;

    // Add the adjustment for each student who does not have it yet.
    let mut existing = None;
    for id in &ids {
        let new = Adjustment {
            id: id.clone(),
            part: part.clone(),
            points,
            reason: arguments.reason.clone(),
            date: None,
        };
        new.check(&ids, &parts).map_err(CliError::usage)?;
        match Adjustments::append(&store.path, new).map_err(CliError::usage)? {
            AppendOutcome::Duplicate(adjustment) => existing = Some(adjustment),
            AppendOutcome::New => {}
        }
    }

    // Rewrite the grades even after a duplicate, because other members' points may have changed.
    let gradebook = summary::write(&store)?;
    summary::warn(&gradebook);
    if let Some(existing) = existing {
        return Err(CliError::usage(format!(
            "{} already has this adjustment (added {}). To apply it again, give a different reason",
            existing.id,
            existing.date.as_deref().unwrap_or("before")
        )));
    }

    for row in gradebook.rows.iter().filter(|row| ids.contains(&row.member.id)) {
        let Points { points, ungraded, .. } =
            if part == TOTAL { row.total() } else { row.points(&part) };
        let ungraded_note = if ungraded > 0.0 {
            format!("; {} points are not graded yet", format_points(ungraded))
        } else {
            String::new()
        };
        say!(
            "{} now has {} points for {part}{ungraded_note}.",
            row.member.display_name(),
            format_points(points)
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the names for which points can be given, apart from the total: all parts and their labs.
fn parts_and_labs() -> Result<Vec<String>, CliError> {
    let parts: BTreeSet<String> =
        Kit::discover()?.student_files.parts.into_iter().map(|part| part.lab).collect();
    let labs = parts.iter().map(|part| lab(part).to_owned());
    Ok(parts.iter().cloned().chain(labs).collect())
}
