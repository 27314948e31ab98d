//! Selects the gradebook column for each lab or part.

use labs::error::CliError;
use labs::suggest;

/// The pseudo-part name that refers to the overall total.
pub(super) const TOTAL: &str = "total";

/// A column index, and the lab or part whose points go in that column.
pub(super) type ColumnAssignment = (usize, String);

/// Matches columns to labs and parts, either by title or according to `requested`, the instructor's
/// list of `PART=COLUMN` pairs.
///
/// # Errors
/// Returns an error if the column or part is unknown or ambiguous. The message lists the
/// candidates.
pub(super) fn choose(
    titles: &[(usize, String)],
    graded_parts: &[String],
    requested: &[String],
) -> Result<Vec<ColumnAssignment>, CliError> {
    let format_titles =
        || titles.iter().map(|(_, title)| format!("`{title}`")).collect::<Vec<_>>().join(", ");
    if requested.is_empty() {
        let mut assignments: Vec<ColumnAssignment> = Vec::new();
        for (column, title) in titles {
            // `Lab 2b` matches lab2b, but not lab2.
            let Some(part) = graded_parts.iter().find(|part| mentions(title, part)) else {
                continue;
            };
            if let Some((other, _)) = assignments.iter().find(|(_, assigned)| assigned == part) {
                let other = titles
                    .iter()
                    .find(|(column, _)| column == other)
                    .map_or("", |(_, title)| title);
                return Err(CliError::usage(format!(
                    "both `{other}` and `{title}` match {part}. Select one with --column \
                     '{part}={title}'"
                )));
            }
            assignments.push((*column, part.clone()));
        }
        if assignments.is_empty() {
            let part = graded_parts.first().map_or(TOTAL, String::as_str);
            return Err(CliError::usage(format!(
                "no column matches {}. Select one, for example with --column '{part}=NAME'. The \
                 file contains {}",
                graded_parts.join(", "),
                if titles.is_empty() { "no grade columns".to_owned() } else { format_titles() }
            )));
        }
        return Ok(assignments);
    }
    let mut assignments = Vec::new();
    for pair in requested {
        let Some((part, title)) = pair.split_once('=') else {
            return Err(CliError::usage(format!(
                "invalid column `{pair}`; expected PART=COLUMN, for example --column 'lab2=Lab 2'"
            )));
        };
        let part = part.trim();
        let title = title.trim();
        if part != TOTAL && !graded_parts.iter().any(|name| name == part) {
            let known_parts: Vec<String> =
                graded_parts.iter().cloned().chain([TOTAL.to_owned()]).collect();
            return Err(CliError::usage(suggest::unknown_prefix(part, &known_parts)));
        }
        let find_columns = |exact: bool| {
            let is_match = |other: &str| {
                if exact {
                    other == title
                } else {
                    other.to_lowercase().contains(&title.to_lowercase())
                }
            };
            titles
                .iter()
                .filter(|(_, other)| is_match(other))
                .map(|(column, _)| *column)
                .collect::<Vec<_>>()
        };
        let columns = [find_columns(true), find_columns(false)]
            .into_iter()
            .find(|columns| !columns.is_empty())
            .unwrap_or_default();
        match columns[..] {
            [column] => assignments.push((column, part.to_owned())),
            [] => {
                return Err(CliError::usage(format!(
                    "unknown column `{title}`; the file contains {}",
                    format_titles()
                )));
            }
            _ => {
                return Err(CliError::usage(format!(
                    "several columns match `{title}`. Specify one of these full titles: {}",
                    format_titles()
                )));
            }
        }
    }
    Ok(assignments)
}

/// Returns whether a title contains this name, ignoring case and spacing: `Lab 2: Raft (Real)`
/// matches `lab2`.
fn mentions(title: &str, name: &str) -> bool {
    let title = title.to_lowercase();
    let is_blank = |ch: char| " -_.".contains(ch);
    let word_starts =
        title.char_indices().filter(|(start, _)| !title[..*start].ends_with(char::is_alphanumeric));
    word_starts.into_iter().any(|(start, _)| {
        let mut chars = title[start..].chars().peekable();
        for expected in name.chars() {
            while chars.next_if(|ch| is_blank(*ch)).is_some() {}
            if chars.next() != Some(expected) {
                return false;
            }
        }
        // `Lab 2 b` does not match `lab2`, but `Lab 2 basics` does.
        !chars.next().is_some_and(char::is_alphanumeric)
    })
}
