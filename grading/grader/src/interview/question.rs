//! What an examiner asks: questions from the quiz, and an open-ended task.

use serde::{Deserialize, Serialize};

const TASKS: &str = include_str!("tasks.toml");

/// A requirements change to discuss with the student.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Task {
    pub(super) part: String,
    pub(super) task: String,
    #[serde(rename = "where")]
    pub(super) location: String,
    #[serde(rename = "breaks")]
    pub(super) risks: String,
}

#[derive(Debug, Deserialize)]
struct Tasks {
    task: Vec<Task>,
}

/// Returns the tasks of a part.
pub(super) fn tasks(part: &str) -> Vec<Task> {
    let tasks: Tasks = toml_edit::de::from_str(TASKS).expect("the tasks are validated by a test");
    tasks.task.into_iter().filter(|task| task.part == part).collect()
}

/// A question, as printed by `cargo labs quiz --json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Question {
    pub(super) test: String,
    pub(super) seed: u64,
    #[serde(rename = "before")]
    pub(super) diagram_before: String,
    pub(super) text: String,
    pub(super) choices: Vec<Choice>,
    #[serde(rename = "right")]
    pub(super) correct_choice: usize,
    #[serde(rename = "after")]
    pub(super) diagram_after: String,
    pub(super) lines: Vec<String>,
    pub(super) source: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Choice {
    pub(super) text: String,
    #[serde(rename = "why")]
    pub(super) reason: String,
}

/// What identifies a question: what it shows, and its text.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QuestionKey {
    pub(super) diagram: String,
    pub(super) text: String,
}

impl Question {
    pub(super) fn key(&self) -> QuestionKey {
        QuestionKey { diagram: self.diagram_before.clone(), text: self.text.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::{TASKS, Tasks};

    #[test]
    fn every_part_has_a_task() {
        let tasks: Tasks = toml_edit::de::from_str(TASKS).expect("the tasks can be parsed");
        let list = labs::student_files::StudentFiles::load(testkit::workspace_root());
        for part in list.expect("it is valid").parts {
            let part = part.lab;
            // An instructor's own labs need none.
            if !part.starts_with("lab") || part == "lab0" {
                continue;
            }
            assert!(tasks.task.iter().any(|task| task.part == part), "{part}");
        }
    }
}
