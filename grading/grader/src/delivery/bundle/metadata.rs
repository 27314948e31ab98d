//! `submission_metadata.json`: when Gradescope received a submission, and whether its students have
//! an extension there.

use crate::grades::member::{Member, Timing};
use crate::intake::{SubmissionTime, TimeSource};
use crate::people::{Extension, Length, Person, Rubric};
use jiff::Timestamp;
use serde_json::Value;

/// The name of the file, which is next to the submission.
pub(super) const FILE: &str = "submission_metadata.json";

/// Returns the submitter, with the timing of these parts. Without usable metadata, the time is
/// unknown.
pub fn member<'a>(
    id: &str,
    metadata: &[u8],
    rubric: &Rubric,
    parts: impl Iterator<Item = &'a String>,
) -> Member {
    let metadata: Value = serde_json::from_slice(metadata).unwrap_or_default();
    let submitted = parse_time(&metadata["created_at"]).map(|time| SubmissionTime {
        time,
        source: TimeSource::Platform,
        commit: None,
    });

    // Each user has a copy of the assignment, with a due date that includes their extension. Turn
    // each later due date into an extension for all parts, which is one with an empty scope.
    let course_due = parse_time(&metadata["assignment"]["due_date"]);
    let mut person = Person::default();
    for user in metadata["users"].as_array().into_iter().flatten() {
        if let Some(due) = parse_time(&user["assignment"]["due_date"])
            && course_due.is_none_or(|course_due| due > course_due)
        {
            person.extensions.push(Extension { scope: String::new(), length: Length::Until(due) });
        }
    }

    let mut member =
        Member { id: id.to_owned(), submission: Some(id.to_owned()), ..Member::default() };
    for part in parts {
        if let Some(timing) = Timing::new(rubric, part, &person, submitted.clone()) {
            member.set_timing(part, timing);
        }
    }
    member
}

fn parse_time(value: &Value) -> Option<Timestamp> {
    value.as_str()?.parse().ok()
}
