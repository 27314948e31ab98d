//! `cargo grade adjust`: adds or deducts points, with a reason that the student can read.

use crate::cli::AdjustArguments;
use crate::grades::record::{Points, format_points, lab};
use crate::grades::store::Store;
use crate::people::{self, Adjustment, Adjustments, AppendOutcome};
use crate::runner::kit::Kit;
use crate::{commands::show, grades::summary};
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
        show::rows(&store, &arguments.student)?.into_iter().map(|row| row.member.id).collect();
    let parts: BTreeSet<String> = Kit::discover()?.list.parts.into_iter().map(|part| part.lab).collect();
    // Points can also be given for a whole lab.
    let labs = parts.iter().map(|part| lab(part).to_owned());
    let parts: Vec<String> = parts.iter().cloned().chain(labs).collect();
    let part = arguments.part.to_lowercase();
    let points = people::parse_points(&arguments.points).map_err(CliError::usage)?;
    let mut known = None;
    for id in &ids {
        let new =
            Adjustment { id: id.clone(), part: part.clone(), points, why: arguments.why.clone(), date: None };
        new.check(&ids, &parts).map_err(CliError::usage)?;
        match Adjustments::append(&store.path, new).map_err(CliError::usage)? {
            AppendOutcome::Duplicate(one) => known = Some(one),
            AppendOutcome::New => {}
        }
    }
    let book = summary::write(&store)?;
    summary::warn(&book);
    if let Some(one) = known {
        return Err(CliError::usage(format!(
            "{} already has this adjustment (added {}). To apply it again, give a different reason",
            one.id,
            one.date.as_deref().unwrap_or("before")
        )));
    }
    let name = if part == TOTAL { "" } else { &part };
    for row in book.rows.iter().filter(|row| ids.contains(&row.member.id)) {
        let Points { points, open, .. } = row.points(name);
        let open = if open > 0.0 {
            format!("; {} points are not graded yet", format_points(open))
        } else {
            String::new()
        };
        say!("{} now has {} points for {part}{open}.", row.member.display_name(), format_points(points));
    }
    Ok(ExitCode::SUCCESS)
}
