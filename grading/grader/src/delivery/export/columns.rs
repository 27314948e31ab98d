//! Selects the gradebook column for each lab or part.

use labs::error::CliError;
use labs::suggest;

/// The pseudo-part name that refers to the overall total.
pub(super) const TOTAL: &str = "total";

/// A column index, and the lab or part whose points go in that column.
pub(super) type ColumnAssignment = (usize, String);

/// Matches columns to labs and parts, either by title or according to `asked`, the instructor's list of `PART=COLUMN`
/// pairs.
///
/// # Errors
/// Returns an error if the column or part is unknown or ambiguous. The message lists the candidates.
pub(super) fn choose(
    titles: &[(usize, String)],
    graded: &[String],
    asked: &[String],
) -> Result<Vec<ColumnAssignment>, CliError> {
    let all = || titles.iter().map(|(_, title)| format!("`{title}`")).collect::<Vec<_>>().join(", ");
    if asked.is_empty() {
        let mut chosen: Vec<ColumnAssignment> = Vec::new();
        for (column, title) in titles {
            // `Lab 2b` matches lab2b, but not lab2.
            let Some(part) = graded.iter().find(|part| mentions(title, part)) else { continue };
            if let Some((other, _)) = chosen.iter().find(|(_, one)| one == part) {
                let other = titles.iter().find(|(one, _)| one == other).map_or("", |(_, title)| title);
                return Err(CliError::usage(format!(
                    "both `{other}` and `{title}` match {part}. Select one with --column '{part}={title}'"
                )));
            }
            chosen.push((*column, part.clone()));
        }
        if chosen.is_empty() {
            let part = graded.first().map_or(TOTAL, String::as_str);
            return Err(CliError::usage(format!(
                "no column matches {}. Select one, for example with --column '{part}=NAME'. The file \
                 contains {}",
                graded.join(", "),
                if titles.is_empty() { "no grade columns".to_owned() } else { all() }
            )));
        }
        return Ok(chosen);
    }
    let mut chosen = Vec::new();
    for pair in asked {
        let Some((part, title)) = pair.split_once('=') else {
            return Err(CliError::usage(format!(
                "invalid column `{pair}`; expected PART=COLUMN, for example --column 'lab2=Lab 2'"
            )));
        };
        let part = part.trim();
        let title = title.trim();
        if part != TOTAL && !graded.iter().any(|one| one == part) {
            let known: Vec<String> = graded.iter().cloned().chain([TOTAL.to_owned()]).collect();
            return Err(CliError::usage(suggest::unknown_prefix(part, &known)));
        }
        let same = |exact: bool| {
            let like = |other: &str| {
                if exact { other == title } else { other.to_lowercase().contains(&title.to_lowercase()) }
            };
            titles.iter().filter(|(_, other)| like(other)).map(|(column, _)| *column).collect::<Vec<_>>()
        };
        let found = [same(true), same(false)].into_iter().find(|found| !found.is_empty()).unwrap_or_default();
        match found[..] {
            [column] => chosen.push((column, part.to_owned())),
            [] => {
                return Err(CliError::usage(format!(
                    "unknown column `{title}`; the file contains {}",
                    all()
                )));
            }
            _ => {
                return Err(CliError::usage(format!(
                    "several columns match `{title}`. Specify one of these full titles: {}",
                    all()
                )));
            }
        }
    }
    Ok(chosen)
}

/// Returns whether a title contains this name, ignoring case and spacing: `Lab 2: Raft (Real)` matches `lab2`.
fn mentions(title: &str, name: &str) -> bool {
    let title = title.to_lowercase();
    let is_blank = |letter: char| " -_.".contains(letter);
    let begins = title.char_indices().filter(|(at, _)| !title[..*at].ends_with(char::is_alphanumeric));
    begins.into_iter().any(|(at, _)| {
        let mut letters = title[at..].chars().peekable();
        for wanted in name.chars() {
            while letters.next_if(|letter| is_blank(*letter)).is_some() {}
            if letters.next() != Some(wanted) {
                return false;
            }
        }
        // `Lab 2 b` does not match `lab2`, but `Lab 2 basics` does.
        !letters.next().is_some_and(char::is_alphanumeric)
    })
}
