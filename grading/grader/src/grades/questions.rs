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
        let ungraded = row.student.results().filter(|test| test.status == Status::NotGraded);
        let reasons: BTreeSet<&str> = ungraded
            .filter(|test| test.counts())
            .filter_map(|test| test.reason.as_deref())
            .collect();

        let mut questions = Vec::new();
        for reason in reasons {
            let commands = match reason {
                // This needs another run, as the row's caveat says.
                PENDING_REASON => continue,
                NEW_SEEDS_REASON => vec![format!("rerun {id}")],
                _ => vec![format!("settle {id} grade"), format!("settle {id} zero --why REASON")],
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
            let options: String = parts.iter().map(|part| format!(" --part {part}")).collect();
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
                Concern::Version | Concern::Solution(_) => [format!("{choose} COMMIT"), choose],
            };
            questions
                .push(self.question(format!("{}: {}", parts.join(", "), flag.message), &commands));
        }
        questions
    }

    /// Builds a question from subcommands such as `rerun alice`. Each gets the prefix `cargo grade`
    /// and, unless the default applies, an option that names the grades folder.
    fn question(&self, message: String, commands: &[String]) -> Question {
        let is_default = ["", "grades"].map(Path::new).contains(&self.folder.as_path());
        let folder = quote(&self.folder.to_string_lossy());
        let option = if is_default { String::new() } else { format!(" --grades {folder}") };
        let commands = commands.iter().map(|command| format!("cargo grade {command}{option}"));
        Question { message, commands: commands.collect() }
    }
}

/// Quotes a word for the shell. An ID can be any text.
fn quote(word: &str) -> String {
    if word.chars().all(|ch| ch.is_alphanumeric() || "-_./@+".contains(ch)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}
