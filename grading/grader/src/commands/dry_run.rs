//! `cargo grade run --dry-run`: lists who submitted what and when, without building or grading
//! anything.

use crate::delivery::text::single_line as one_line;
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::member::{Member, Timing, with_unlisted};
use crate::grades::record::lab;
use crate::intake::{self, ClassContents, History, Platform, Submission};
use crate::people::{MatchedClass, MatchedStudent, Person, Rubric, days_late, format_time};
use jiff::Timestamp;
use labs::student_files::StudentFiles;
use std::cell::OnceCell;
use std::collections::BTreeMap;

/// Prints the submissions, the rules, and what is doubtful about the times. `parts` are those that
/// would be graded.
pub fn print(
    contents: &ClassContents,
    matches: &MatchedClass,
    student_files: &StudentFiles,
    rubric: &Rubric,
    parts: &[String],
) {
    say!("{}", table(contents, matches, student_files, rubric, parts).trim_end());
    for rule in &describe_rules(rubric) {
        say!("{rule}");
    }
    let row_for = |student: MatchedStudent| {
        let submission = contents
            .submissions
            .iter()
            .find(|other| Some(&other.id) == student.submission.as_ref())?;
        let mut member = Member { id: student.person.id.clone(), ..Member::default() };
        for part in parts {
            member.record_submission(part, &student.person, submission, rubric);
        }
        member.localize_flags(rubric);
        Some(Row { member, ..Row::default() })
    };
    let rows =
        with_unlisted(matches, &contents.submissions).into_iter().filter_map(row_for).collect();
    let gradebook = Gradebook { rows, rubric: rubric.clone(), ..Gradebook::default() };
    for note in [gradebook.time_notes(), gradebook.flag_notes()].concat() {
        note!("{note}");
    }
}

/// Returns one line for each student, and one for each submission that matches no student. It says
/// for each deadline of these parts how late the submission is.
pub fn table(
    contents: &ClassContents,
    matches: &MatchedClass,
    student_files: &StudentFiles,
    rubric: &Rubric,
    parts: &[String],
) -> String {
    let mut students = with_unlisted(matches, &contents.submissions);
    for unlisted in &mut students[matches.people.len()..] {
        unlisted.person.id = "?".to_owned();
    }
    let label = |student: &MatchedStudent| {
        one_line(format!("{}  {}", student.person.id, student.person.name).trim_end())
    };
    let to_row = |student: &MatchedStudent| {
        let submission = contents
            .submissions
            .iter()
            .find(|other| Some(&other.id) == student.submission.as_ref());
        let description = match submission {
            None => "nothing".to_owned(),
            Some(submission) => {
                describe(submission, student_files, rubric)
                    + &describe_deadlines(&student.person, submission, student_files, rubric, parts)
            }
        };
        [label(student), description]
    };
    raftlab_table::render(&[raftlab_table::LEFT], &Vec::from_iter(students.iter().map(to_row)))
}

/// Lists the deadlines, late rules, teams and seeds as they were read from the rubric, one per
/// line.
pub fn describe_rules(rubric: &Rubric) -> Vec<String> {
    let mut parts: BTreeMap<Timestamp, Vec<&str>> = BTreeMap::new();
    for (part, deadline) in &rubric.deadlines {
        parts.entry(*deadline).or_default().push(part);
    }
    let zone = rubric.time_zone();
    let deadline = |(time, parts): (Timestamp, Vec<&str>)| {
        let time =
            time.to_zoned_datetime(zone.clone()).strftime("%Y-%m-%d %H:%M:%S %:z").to_string();
        format!("deadline of {}: {time}", parts.join(", "))
    };
    let late = rubric.late.map(|rule| format!("late: {}", String::from(rule)));
    let grace = (!rubric.grace.is_zero())
        .then(|| format!("grace period after each deadline: {:#}", rubric.grace));
    let days = rubric.late_days.map(|days| format!("late days per term: {days}"));
    let limit = rubric.late_days_per_deadline.map(|days| format!("late days per deadline: {days}"));
    let last_day = rubric.last_day.map(|day| format!("last day: {day}"));
    let teams = rubric.teams.as_ref().map(|teams| format!("team name prefix: {teams}"));
    let seeds = rubric.seeds.map(|seeds| format!("seeds per test: {seeds}"));
    parts
        .into_iter()
        .map(deadline)
        .chain(grace)
        .chain(late)
        .chain(days)
        .chain(limit)
        .chain(last_day)
        .chain(teams)
        .chain(seeds)
        .collect()
}

/// Describes a submission: its name, time and contents.
fn describe(submission: &Submission, student_files: &StudentFiles, rubric: &Rubric) -> String {
    let extracted = intake::extract(submission, student_files);
    let name = submission.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let time = submission.submitted().map(|submitted| {
        format!(", {} by {}", format_time(&rubric.time_zone(), submitted.time), submitted.source)
    });
    let late = if submission.marked_late { ", late" } else { "" };
    let files = match (&extracted.review_reason, extracted.files.len()) {
        (Some(reason), _) => format!("held: {reason}"),
        (None, 1) => "1 file".to_owned(),
        (None, count) => format!("{count} files"),
    };
    one_line(&format!("{}  ({name}{}{late}): {files}", submission.id, time.unwrap_or_default()))
}

/// Describes when these parts were due for a person, and how late the submission is.
fn describe_deadlines(
    person: &Person,
    submission: &Submission,
    student_files: &StudentFiles,
    rubric: &Rubric,
    parts: &[String],
) -> String {
    let mut groups: BTreeMap<(Timestamp, Timestamp), Vec<&str>> = BTreeMap::new();
    for part in parts {
        if let Some(Timing { deadline, due, .. }) = Timing::new(rubric, part, person, None) {
            groups.entry((due, deadline)).or_default().push(part);
        }
    }
    let zone = rubric.time_zone();
    let history = OnceCell::new();
    // The files of the last commit before a deadline.
    let last_on_time_version = |due| {
        let history =
            history.get_or_init(|| History::for_submission(submission, student_files)).as_ref()?;
        let last_commit =
            history.lines().into_iter().flatten().find(|commit| commit.time <= due)?;
        Some((
            history.files(last_commit.commit.as_ref()?, student_files)?.files,
            format_time(&zone, last_commit.time),
        ))
    };
    let mut text = String::new();
    for ((due, deadline), group) in &groups {
        let is_whole_lab = |name: &str| {
            parts.iter().all(|part| lab(part) != name || group.contains(&part.as_str()))
        };
        let mut names: Vec<&str> = group
            .iter()
            .map(|part| if is_whole_lab(lab(part)) { lab(part) } else { part })
            .collect();
        names.dedup();
        let names = if group.len() == parts.len() { String::new() } else { names.join(", ") + " " };
        let extension_note = if *due > *deadline + rubric.grace { " (extended)" } else { "" };
        let verdict = match submission.submitted_at.map(|time| days_late(&zone, *due, time)) {
            None if submission.marked_late => "late by an unknown time".to_owned(),
            None if submission.platform == Platform::Canvas => {
                "on time according to Canvas".to_owned()
            }
            None => "no time known".to_owned(),
            Some(0) => "on time".to_owned(),
            Some(days) => {
                let late = format!("{days} day{} late", if days == 1 { "" } else { "s" });
                match last_on_time_version(*due) {
                    Some((files, time))
                        if files == intake::extract(submission, student_files).files =>
                    {
                        format!("on time, unchanged since the commit of {time}")
                    }
                    Some((_, time)) => format!("{late}, unless the commit of {time} earns as much"),
                    None => late,
                }
            }
        };
        text += &format!("; {names}due {}{extension_note}: {verdict}", format_time(&zone, *due));
    }
    text + &person
        .late_days
        .map(|days| format!("; {days} late days for the term"))
        .unwrap_or_default()
}
