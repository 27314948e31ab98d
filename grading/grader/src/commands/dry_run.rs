//! `cargo grade run --dry-run`: lists who submitted what, without building or grading anything.

use crate::delivery::text::single_line as one_line;
use crate::intake::{self, ClassContents, Submission};
use crate::people::{MatchedClass, MatchedStudent, Person, Rubric};
use jiff::Timestamp;
use labs::student_files::StudentFiles;
use std::collections::BTreeMap;
use unicode_width::UnicodeWidthStr;

/// Returns one line for each student, and one for each submission that matches no student.
pub fn table(found: &ClassContents, linked: &MatchedClass, list: &StudentFiles) -> String {
    let unmatched = linked.unmatched.iter().map(|id| MatchedStudent {
        person: Person { id: "?".to_owned(), ..Person::default() },
        submission: Some(id.clone()),
    });
    let all: Vec<MatchedStudent> = linked.people.iter().cloned().chain(unmatched).collect();
    let who = |one: &MatchedStudent| one_line(format!("{}  {}", one.person.id, one.person.name).trim_end());
    let widest = all.iter().map(|one| who(one).width()).max().unwrap_or(0);
    let line = |one: &MatchedStudent| {
        let submission = found.submissions.iter().find(|other| Some(&other.id) == one.submission.as_ref());
        let what = submission.map_or_else(|| "nothing".to_owned(), |submission| describe(submission, list));
        let who = who(one);
        format!("{who}{}  {what}\n", " ".repeat(widest - who.width()))
    };
    all.iter().map(line).collect()
}

/// Lists the deadlines, late rules, teams and seeds as they were read from the rubric, one per line.
pub fn rules(rubric: &Rubric) -> Vec<String> {
    let mut parts: BTreeMap<Timestamp, Vec<&str>> = BTreeMap::new();
    for (part, deadline) in &rubric.deadlines {
        parts.entry(*deadline).or_default().push(part);
    }
    let zone = rubric.time_zone();
    let deadline = |(time, parts): (Timestamp, Vec<&str>)| {
        let time = time.to_zoned_datetime(zone.clone()).strftime("%Y-%m-%d %H:%M:%S %:z").to_string();
        format!("deadline of {}: {time}", parts.join(", "))
    };
    let late = rubric.late.map(|rule| format!("late: {}", String::from(rule)));
    let days = rubric.late_days.map(|days| format!("late days per term: {days}"));
    let teams = rubric.teams.as_ref().map(|teams| format!("team name prefix: {teams}"));
    let seeds = rubric.seeds.map(|seeds| format!("seeds per test: {seeds}"));
    parts.into_iter().map(deadline).chain(late).chain(days).chain(teams).chain(seeds).collect()
}

/// Describes a submission: its name, time and contents.
fn describe(submission: &Submission, list: &StudentFiles) -> String {
    let taken = intake::extract(submission, list);
    let name = submission.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let time = submission.submitted_at.map(|time| format!(", {}", time.strftime("%Y-%m-%d %H:%M UTC")));
    let late = if submission.marked_late { ", late" } else { "" };
    let files = match (&taken.review_reason, taken.files.len()) {
        (Some(why), _) => format!("held: {why}"),
        (None, 1) => "1 file".to_owned(),
        (None, count) => format!("{count} files"),
    };
    one_line(&format!("{}  ({name}{}{late}): {files}", submission.id, time.unwrap_or_default()))
}
