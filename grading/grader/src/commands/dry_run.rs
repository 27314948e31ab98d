//! `cargo grade run --dry-run`: lists who submitted what and when, without building or grading
//! anything.

use crate::grades::choices::{Choice, Choices};
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::member::{Member, Timing, with_unlisted};
use crate::grades::record::lab;
use crate::grades::store::Store;
use crate::intake::{self, ClassContents, Fetches, History, Platform, Submission};
use crate::people::{
    LateRule, MatchedClass, MatchedStudent, Person, Rubric, days_late, format_time,
};
use crate::text::single_line as one_line;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use labs::error::CliError;
use labs::files::Files;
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
    store: &Store,
) -> Result<(), CliError> {
    let choices = &Choices::load(store)?;
    let fetches = read_fetches(contents, store)?;

    say!("{}", table(contents, matches, student_files, rubric, parts, &fetches).trim_end());
    for rule in &describe_rules(rubric) {
        say!("{rule}");
    }
    for line in &matches.details {
        say!("{}", one_line(line));
    }
    for note in notes(contents, matches, rubric, parts, choices) {
        note!("{note}");
    }
    Ok(())
}

/// Returns the fetches of each repository, by the ID of its submission.
///
/// # Errors
/// Returns an error if a record of fetches is damaged.
pub fn read_fetches(
    contents: &ClassContents,
    store: &Store,
) -> Result<BTreeMap<String, Fetches>, CliError> {
    let mut by_id = BTreeMap::new();
    for submission in &contents.submissions {
        if let Some(fetches) = store.fetches(submission)? {
            by_id.insert(submission.id.clone(), fetches);
        }
    }
    Ok(by_id)
}

/// Returns the notes about times, and about the flags that staff have not decided yet.
pub fn notes(
    contents: &ClassContents,
    matches: &MatchedClass,
    rubric: &Rubric,
    parts: &[String],
    choices: &Choices,
) -> Vec<String> {
    // A gradebook has these notes even without results.
    let mut rows = Vec::new();
    for student in with_unlisted(matches, &contents.submissions) {
        let Some(submission) = submission_of(&student, contents) else { continue };
        let mut member = Member { id: student.person.id.clone(), ..Member::default() };
        for part in parts.iter().filter(|part| counts_for(&student.person, part)) {
            member.record_submission(part, &student.person, submission, rubric);
            let Some(flags) = member.flags.get_mut(part) else { continue };
            match choices.get(&submission.id, part) {
                Some(Choice::Version(_)) => flags.clear(),
                Some(Choice::Dismissed(dismissed)) => {
                    flags.retain(|flag| !dismissed.contains(flag))
                }
                None => {}
            }
        }
        member.localize_flags(rubric);
        rows.push(Row { member, ..Row::default() });
    }

    let gradebook = Gradebook { rows, rubric: rubric.clone(), ..Gradebook::default() };
    [gradebook.time_notes(), gradebook.flag_notes()].concat()
}

/// Returns one line for each student, and one for each submission that matches no student. It says
/// for each deadline of these parts how late the submission is.
pub fn table(
    contents: &ClassContents,
    matches: &MatchedClass,
    student_files: &StudentFiles,
    rubric: &Rubric,
    parts: &[String],
    fetches: &BTreeMap<String, Fetches>,
) -> String {
    // The stand-ins for unmatched submissions follow the class list. Label them with `?`.
    let mut students = with_unlisted(matches, &contents.submissions);
    for unlisted in &mut students[matches.people.len()..] {
        unlisted.person.id = "?".to_owned();
    }

    let mut rows = Vec::new();
    for student in &students {
        let label = one_line(format!("{}  {}", student.person.id, student.person.name).trim_end());
        let mut description = match submission_of(student, contents) {
            None => "nothing".to_owned(),
            Some(submission) => {
                let person = &student.person;
                let fetches = fetches.get(&submission.id);
                describe(submission, student_files, rubric)
                    + &describe_deadlines(person, submission, fetches, student_files, rubric, parts)
            }
        };
        if !student.person.group.is_empty() {
            description += &format!("; group `{}`", one_line(&student.person.group));
        }
        if let Some(standing) = student.person.standing.describe() {
            description += &format!(". {standing}");
        }
        rows.push([label, description]);
    }
    raftlab_table::render(&[raftlab_table::LEFT], &rows)
}

fn counts_for(person: &Person, part: &str) -> bool {
    !person.standing.has_left && !person.standing.is_excused(part)
}

fn submission_of<'a>(
    student: &MatchedStudent,
    contents: &'a ClassContents,
) -> Option<&'a Submission> {
    let id = student.submission.as_ref()?;
    contents.submissions.iter().find(|submission| submission.id == *id)
}

/// Lists the deadlines, late rules, teams and seeds as they were read from the rubric, one per
/// line.
pub fn describe_rules(rubric: &Rubric) -> Vec<String> {
    let mut parts: BTreeMap<Timestamp, Vec<&str>> = BTreeMap::new();
    for (part, deadline) in &rubric.deadlines {
        parts.entry(*deadline).or_default().push(part);
    }

    let mut lines = Vec::new();
    for (time, parts) in parts {
        let time = time
            .to_zoned_datetime(rubric.time_zone())
            .strftime("%Y-%m-%d %H:%M:%S %:z")
            .to_string();
        lines.push(format!("deadline of {}: {time}", parts.join(", ")));
    }
    if !rubric.grace.is_zero() {
        lines.push(format!("grace period after each deadline: {:#}", rubric.grace));
    }
    if rubric.late == Some(LateRule::NOT_ACCEPTED) {
        lines.push("late: not accepted".to_owned());
    } else if let Some(rule) = rubric.late {
        lines.push(format!("late: {}", String::from(rule)));
    }
    if let Some(days) = rubric.late_days {
        lines.push(format!("late days per term: {days}"));
    }
    if let Some(days) = rubric.late_days_per_deadline {
        lines.push(format!("late days per deadline: {days}"));
    }
    if let Some(day) = rubric.last_day {
        lines.push(format!("last day: {day}"));
    }
    if let Some(teams) = &rubric.teams {
        lines.push(format!("team name prefix: {teams}"));
    }
    if let Some(seeds) = rubric.seeds {
        lines.push(format!("seeds per test: {seeds}"));
    }
    lines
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
        (Some(reason), _) => format!("held: {}", reason.trim_end_matches('.')),
        (None, 1) => "1 file".to_owned(),
        (None, count) => format!("{count} files"),
    };
    one_line(&format!("{}  ({name}{}{late}): {files}", submission.id, time.unwrap_or_default()))
}

/// Describes when these parts were due for a person, and how late the submission is.
fn describe_deadlines(
    person: &Person,
    submission: &Submission,
    fetches: Option<&Fetches>,
    student_files: &StudentFiles,
    rubric: &Rubric,
    parts: &[String],
) -> String {
    // Group the parts by the person's due time and the course's deadline.
    let mut groups: BTreeMap<(Timestamp, Timestamp), Vec<&str>> = BTreeMap::new();
    for part in parts.iter().filter(|part| counts_for(person, part)) {
        if let Some(Timing { deadline, due, .. }) = Timing::new(rubric, part, person, None) {
            groups.entry((due, deadline)).or_default().push(part);
        }
    }

    let zone = rubric.time_zone();
    let history = OnceCell::new();
    let mut text = String::new();
    for ((due, deadline), group) in &groups {
        let names = group_prefix(group, parts);
        let extension_note = if *due > *deadline + rubric.grace { " (extended)" } else { "" };
        let verdict = describe_lateness(submission, fetches, *due, &zone, student_files, &history);
        text += &format!("; {names}due {}{extension_note}: {verdict}", format_time(&zone, *due));
    }
    if let Some(days) = person.late_days {
        text += &format!("; {days} late days for the term");
    }
    text
}

/// Names the labs and parts in a group, followed by a space. Returns nothing if the group contains
/// all `parts`.
fn group_prefix(group: &[&str], parts: &[String]) -> String {
    if group.len() == parts.len() {
        return String::new();
    }

    let mut names = Vec::new();
    for &part in group {
        let is_whole_lab =
            parts.iter().all(|other| lab(other) != lab(part) || group.contains(&other.as_str()));
        names.push(if is_whole_lab { lab(part) } else { part });
    }
    names.dedup();
    names.join(", ") + " "
}

/// Says whether a submission meets a deadline. Its `history` is read only if it is late.
fn describe_lateness(
    submission: &Submission,
    fetches: Option<&Fetches>,
    due: Timestamp,
    zone: &TimeZone,
    student_files: &StudentFiles,
    history: &OnceCell<Option<History>>,
) -> String {
    let late = match submission.submitted_at.map(|time| days_late(zone, due, time)) {
        None if submission.marked_late => return "late by an unknown time".to_owned(),
        None if submission.platform == Platform::Canvas => {
            return "on time according to Canvas".to_owned();
        }
        None => return "no time known".to_owned(),
        Some(0) => return "on time".to_owned(),
        Some(1) => "1 day late".to_owned(),
        Some(days) => format!("{days} days late"),
    };

    let history = history.get_or_init(|| History::for_submission(submission, student_files));
    let on_time = history
        .as_ref()
        .and_then(|history| last_version_before(history, fetches, due, student_files));
    let Some((files, time)) = on_time else { return late };

    let time = format_time(zone, time);
    if files == intake::extract(submission, student_files).files {
        format!("on time, unchanged since the commit of {time}")
    } else {
        format!("{late}, unless the commit of {time} earns as much")
    }
}

/// Returns the files and the time of the last commit before a deadline.
fn last_version_before(
    history: &History,
    fetches: Option<&Fetches>,
    due: Timestamp,
    student_files: &StudentFiles,
) -> Option<(Files, Timestamp)> {
    // As in a real run, a commit counts no earlier than the last fetch that lacked it.
    let mut commits = history.lines().concat();
    if let Some(fetches) = fetches {
        for commit in &mut commits {
            fetches.correct(commit);
        }
    }

    let commit = commits.into_iter().find(|commit| commit.time <= due)?;
    let extracted = history.files(commit.commit.as_ref()?, student_files)?;
    Some((extracted.files, commit.time))
}
