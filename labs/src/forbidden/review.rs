//! Warns students about code that the grader would hold for review. The warning does not affect any
//! result.

use super::find_forbidden;
use crate::layout::paragraph;
use crate::source_text;
use crate::student_files::StudentFiles;
use std::path::Path;

/// Returns a sentence for each construct in the student's files that the grader would hold for
/// review, with its location.
pub fn held_for_review(root: &Path) -> Vec<String> {
    // Without the list, there is no way to tell which files belong to the student.
    let Ok(list) = StudentFiles::load(root) else { return Vec::new() };
    let findings_in = |path: &str| {
        let text = source_text::to_text(&std::fs::read(root.join(path)).unwrap_or_default());
        find_forbidden(path, &text)
            .into_iter()
            .map(|finding| format!("{path}:{finding}"))
            .collect::<Vec<_>>()
    };
    list.files().into_iter().flat_map(findings_in).collect()
}

/// Formats the first finding as a note for the terminal, with a count of the rest.
pub(crate) fn note(root: &Path) -> Option<String> {
    let messages = held_for_review(root);
    let first = messages.first()?;
    let suffix = match messages.len() {
        1 => String::new(),
        count => format!(" Run `cargo labs doctor` to see {} more.", count - 1),
    };
    let text = format!(
        "The grader will hold your code for review, even if it passes all tests: {first}.{suffix}"
    );
    Some(format!("{}\n", paragraph(&text, "note: ", "      ")))
}
