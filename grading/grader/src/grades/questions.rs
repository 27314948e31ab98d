//! What staff must decide about a student, with the commands that settle it.
//!
//! There are two sources of questions: tests that could not be graded, and *flags*, which are
//! doubts about the version, the time or the points that count for a part.

use crate::command_line::CommandLine;
use crate::grades::actions::Action;
use crate::grades::decisions::Verdict;
use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::keep::NEW_SEEDS_REASON;
use crate::grades::record::Status;
use crate::grades::run_state::PENDING_REASON;
use crate::grades::term::Term;
use crate::people::format_time;
use crate::submissions::{Concern, Flag, TimeSource};
use std::collections::{BTreeMap, BTreeSet};

/// Something that staff must decide.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// What was found.
    pub message: String,
    /// The options to choose from.
    pub answers: Vec<Answer>,
}

/// One way to decide a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// What it does.
    pub label: String,
    /// The complete line for the shell.
    pub command: String,
    /// The resulting points, if they are known.
    pub outcome: Option<String>,
}

/// A flag, and the parts that it concerns.
pub(super) struct FlagGroup<'a> {
    pub(super) flag: &'a Flag,
    pub(super) parts: Vec<&'a str>,
}

impl Row {
    fn is_held(&self, part: &str) -> bool {
        let mut flags = self.member.flags.get(part).into_iter().flatten();
        self.student.points(part).ungraded > 0.0 || flags.any(|flag| flag.concern == Concern::Held)
    }

    /// Groups the flags that differ only in their part.
    pub(super) fn grouped_flags(&self) -> Vec<FlagGroup<'_>> {
        let mut groups: Vec<FlagGroup<'_>> = Vec::new();
        for (part, flags) in &self.member.flags {
            for flag in flags {
                match groups.iter_mut().find(|group| group.flag == flag) {
                    Some(group) => group.parts.push(part),
                    None => groups.push(FlagGroup { flag, parts: vec![part] }),
                }
            }
        }
        groups.sort_by_key(|group| &group.flag.message);
        groups
    }
}

impl Gradebook {
    /// Returns the questions about a student's ungraded tests and flags. With the `term`, the answers
    /// have their points.
    pub fn questions(&self, row: &Row, term: Option<&Term>) -> Vec<Question> {
        let mut reasons: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (name, part) in &row.student.parts {
            for test in part.results.iter().filter(|test| test.status == Status::NotGraded) {
                if test.counts()
                    && let Some(reason) = &test.reason
                {
                    reasons.entry(reason).or_default().insert(name);
                }
            }
        }

        let mut questions = Vec::new();
        for (reason, parts) in reasons {
            let options = match reason {
                // This needs another run, as the row's caveat says.
                PENDING_REASON => continue,
                NEW_SEEDS_REASON => {
                    let rerun = CommandLine::new("rerun")
                        .word(&row.member.id)
                        .grades(&self.folder)
                        .to_string();
                    vec![("Grade it again".to_owned(), Action::Repeat(vec![rerun]))]
                }
                _ => held_options(),
            };
            questions.push(self.question(row, &Vec::from_iter(parts), reason, options, term));
        }
        questions.extend(self.flag_questions(row, term));
        questions
    }

    /// Returns a question for each of a student's flags.
    pub(super) fn flag_questions(&self, row: &Row, term: Option<&Term>) -> Vec<Question> {
        let mut questions = Vec::new();
        for FlagGroup { flag, parts } in row.grouped_flags() {
            let options = match flag.concern {
                Concern::Lower => vec![
                    ("Keep the points".to_owned(), Action::Kept(Verdict::Keep)),
                    ("Accept the change".to_owned(), Action::Kept(Verdict::Lower)),
                ],
                // The same command would decide on the held tests, so those come first.
                Concern::Match if parts.iter().any(|part| row.is_held(part)) => continue,
                Concern::Match => vec![
                    ("Accept that version".to_owned(), Action::Match(Verdict::Grade)),
                    ("Reject that version".to_owned(), Action::Match(Verdict::Zero)),
                ],
                Concern::Held => held_options(),
                _ => self.version_options(flag),
            };
            questions.push(self.question(row, &parts, &flag.message, options, term));
        }
        questions
    }

    /// Returns the labeled actions for a flag about which work counts, or its time.
    fn version_options(&self, flag: &Flag) -> Vec<(String, Action)> {
        let zone = self.rubric.time_zone();
        let mut options = Vec::new();
        for submitted in flag.commits.iter().cloned() {
            let Some(commit) = &submitted.commit else { continue };
            let time = format_time(&zone, submitted.time);
            let label = format!("Count commit {commit:.8} as handed in on {time}");
            let is_newest = submitted.commit == flag.newest_commit;
            options.push((label, Action::Commit { submitted, is_newest }));
        }
        if let Concern::Lateness { other: Some(time) } = flag.concern {
            let label = format!("Count the files as handed in on {}", format_time(&zone, time));
            options.push((label, Action::Time(time)));
        }

        if let Some(run) = &flag.run
            && flag.commits.is_empty()
        {
            let mut commands =
                vec![CommandLine::stored(run).folder("--out", &self.folder, "grades").to_string()];
            let first_step = match &flag.concern {
                Concern::Clone { command } => {
                    commands.insert(0, command.clone());
                    "Fix the cause, clone again"
                }
                Concern::Owner => "Assign the upload",
                Concern::Team => {
                    "Put that lab's teams in a column such as `Lab 2 team` of the class list"
                }
                Concern::Lateness { .. } | Concern::Order => {
                    "Correct the time in submissions.csv, or without an import in the list"
                }
                Concern::Penalty { .. } => {
                    "Add the extension to the class list, or import the right list of times"
                }
                Concern::Sources => "Delete or correct the wrong row in submissions.csv",
                Concern::Untimed => "Enter the time of each of the student's uploads",
                _ => "Correct or delete the wrong upload, or its row in submissions.csv",
            };
            options.push((format!("{first_step}, and repeat the run"), Action::Repeat(commands)));
        }

        let label = match flag.concern {
            Concern::Owner | Concern::Clone { .. } => "Grade the student without that work",
            Concern::Team => "Count the work for the current team",
            Concern::Penalty { .. } => "Keep the penalty",
            Concern::Sources => "Count what is there now",
            Concern::Lateness { .. } => "Keep the time that counts now",
            _ => "Keep the version and time that count now",
        };
        options.push((label.to_owned(), Action::Dismiss));
        options
    }

    fn question(
        &self,
        row: &Row,
        parts: &[&str],
        message: &str,
        options: Vec<(String, Action)>,
        term: Option<&Term>,
    ) -> Question {
        let mut answers = Vec::new();
        for (label, action) in options {
            // Not `&&`: a clone also fails because of other students.
            let command = self.commands(&row.member.id, parts, &action).join("; ");
            let change =
                |term: &mut Term| parts.iter().try_for_each(|part| term.apply(row, part, &action));
            let after = term.and_then(|term| term.preview(row, change));
            let outcome = after.map(|after| describe_outcome(row, &after, parts));
            answers.push(Answer { label, command, outcome });
        }
        Question { message: format!("{}: {message}", parts.join(", ")), answers }
    }

    /// Returns the commands that apply an action to all these parts.
    fn commands(&self, id: &str, parts: &[&str], action: &Action) -> Vec<String> {
        let (commit, time) = match action {
            Action::Repeat(commands) => return commands.clone(),
            Action::Kept(verdict) | Action::Match(verdict) | Action::Held(verdict) => {
                let settle = CommandLine::new("settle")
                    .word(id)
                    .word(&format!("{verdict:?}").to_lowercase());
                return vec![settle.option("--part", parts).grades(&self.folder).to_string()];
            }
            Action::Dismiss => (None, None),
            Action::Time(time) => (None, Some(*time)),
            Action::Commit { submitted, .. } => (
                submitted.commit.as_ref(),
                (submitted.source != TimeSource::Commit).then_some(submitted.time),
            ),
        };
        let local = time.map(|time| time.to_zoned_datetime(self.rubric.time_zone()));
        let time = local.map(|local| local.strftime("%Y-%m-%dT%H:%M:%S%:z").to_string());

        let mut commands = Vec::new();
        for part in parts {
            let mut choose = CommandLine::new("choose").word(id).word(part);
            if let Some(commit) = commit {
                choose = choose.word(&format!("{commit:.12}"));
            }
            commands.push(choose.option("--time", &time).grades(&self.folder).to_string());
        }
        commands
    }
}

fn held_options() -> Vec<(String, Action)> {
    vec![
        ("Run the held tests".to_owned(), Action::Held(Verdict::Grade)),
        ("Give no points for them".to_owned(), Action::Held(Verdict::Zero)),
    ]
}

/// Lists the points in these parts and in total, and any change to the late days.
fn describe_outcome(before: &Row, after: &Row, parts: &[&str]) -> String {
    let points = |part: &&str| format!("{part}: {}", after.points(part).format_short());
    let mut clauses = Vec::from_iter(parts.iter().map(points));
    clauses.push(format!("total: {}", after.total().format_short()));
    if let Some(days) = &after.late_days
        && after.late_days != before.late_days
    {
        clauses.push(format!("late days left: {}", days.remaining));
    }
    clauses.join(", ")
}
