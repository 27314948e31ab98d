//! What staff must decide about a student, with the commands that settle it.
//!
//! There are two sources of questions: tests that could not be graded, and *flags*, which are
//! doubts about the version, the time or the points that count for a part.

use crate::grades::gradebook::{Gradebook, Row};
use crate::grades::keep::NEW_SEEDS_REASON;
use crate::grades::record::Status;
use crate::grades::run_state::PENDING_REASON;
use crate::intake::{Concern, Flag};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Something that staff must decide.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// What was found.
    pub message: String,
    /// The commands to choose from. Words in capitals are placeholders.
    pub commands: Vec<String>,
}

/// A flag, and the parts that it concerns.
pub(super) struct FlagGroup<'a> {
    pub(super) flag: &'a Flag,
    pub(super) parts: Vec<&'a str>,
}

impl Row {
    /// Groups the flags that have the same message.
    pub(super) fn grouped_flags(&self) -> Vec<FlagGroup<'_>> {
        let mut groups: BTreeMap<&str, FlagGroup<'_>> = BTreeMap::new();
        for (part, flags) in &self.member.flags {
            for flag in flags {
                let group =
                    groups.entry(&flag.message).or_insert(FlagGroup { flag, parts: Vec::new() });
                group.parts.push(part);
            }
        }
        groups.into_values().collect()
    }
}

impl Gradebook {
    /// Returns the questions about a student's ungraded tests and flags.
    pub fn questions(&self, row: &Row) -> Vec<Question> {
        let id = quote(&row.member.id);
        let mut reasons: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        let mut ungraded_parts = BTreeSet::new();
        for (name, part) in &row.student.parts {
            for test in part.results.iter().filter(|test| test.status == Status::NotGraded) {
                ungraded_parts.insert(name.as_str());
                if test.counts()
                    && let Some(reason) = &test.reason
                {
                    reasons.entry(reason).or_default().insert(name);
                }
            }
        }

        let mut questions = Vec::new();
        for (reason, parts) in reasons {
            // Without --part, `settle` would also decide the parts that have another reason.
            let options = if parts == ungraded_parts { String::new() } else { part_options(parts) };
            let commands = match reason {
                // This needs another run, as the row's caveat says.
                PENDING_REASON => continue,
                NEW_SEEDS_REASON => vec![format!("rerun {id}")],
                _ => vec![
                    format!("settle {id} grade{options}"),
                    format!("settle {id} zero{options} --why REASON"),
                ],
            };
            questions.push(self.question(reason.to_owned(), &commands));
        }
        questions.extend(self.flag_questions(row));
        questions
    }

    /// Returns a question for each of a student's flags.
    pub(super) fn flag_questions(&self, row: &Row) -> Vec<Question> {
        let id = quote(&row.member.id);
        let mut questions = Vec::new();
        for FlagGroup { flag, parts } in row.grouped_flags() {
            let options = part_options(parts.iter().copied());
            let choose = format!("choose {id} {}", parts[0]);
            let commands = match &flag.concern {
                Concern::Backdated(commit) => [format!("{choose} {commit:.12}"), choose],
                Concern::Lower => {
                    ["keep", "lower"].map(|verdict| format!("settle {id} {verdict}{options}"))
                }
                Concern::Held | Concern::Match => {
                    ["grade", "zero"].map(|verdict| format!("settle {id} {verdict}{options}"))
                }
                Concern::Time { .. } => [format!("{choose} COMMIT --time TIME"), choose],
                _ => [format!("{choose} COMMIT"), choose],
            };
            let mut message = format!("{}: {}", parts.join(", "), flag.message);
            if flag.concern == Concern::Version {
                message += " If the submission is not a repository, you can correct its files in \
                            the class folder and repeat the run.";
            }
            questions.push(self.question(message, &commands));
        }
        questions
    }

    /// Builds a question from subcommands such as `rerun alice`.
    fn question(&self, message: String, commands: &[String]) -> Question {
        let commands = commands.iter().map(|words| command(&self.folder, words));
        Question { message, commands: commands.collect() }
    }
}

/// Completes a subcommand such as `rerun alice`, so that it runs on this grades folder.
pub(crate) fn command(folder: &Path, words: &str) -> String {
    if ["", "grades"].map(Path::new).contains(&folder) {
        return format!("cargo grade {words}");
    }
    format!("cargo grade {words} --grades {}", quote(&folder.to_string_lossy()))
}

fn part_options<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    parts.into_iter().map(|part| format!(" --part {part}")).collect()
}

/// Quotes a word for the shell. An ID can be any text.
pub(crate) fn quote(word: &str) -> String {
    if word.chars().all(|ch| ch.is_alphanumeric() || "-_./@+".contains(ch)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}
