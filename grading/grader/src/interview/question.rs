//! What an examiner asks: questions from the quiz, and an open-ended task.

use serde::{Deserialize, Serialize};

const TASKS: &str = include_str!("tasks.toml");

/// A requirements change to discuss with the student.
#[derive(Clone, Debug, Deserialize)]
pub struct Task {
    pub part: String,
    pub task: String,
    #[serde(rename = "where")]
    pub location: String,
    #[serde(rename = "breaks")]
    pub risks: String,
}

#[derive(Debug, Deserialize)]
struct Tasks {
    task: Vec<Task>,
}

/// Returns the tasks of a part.
pub fn tasks(part: &str) -> Vec<Task> {
    let tasks: Tasks = toml_edit::de::from_str(TASKS).expect("the tasks are validated by a test");
    tasks.task.into_iter().filter(|task| task.part == part).collect()
}

/// A question, as printed by `cargo labs quiz --json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Question {
    pub test: String,
    pub seed: u64,
    #[serde(rename = "before")]
    pub diagram_before: String,
    pub text: String,
    pub choices: Vec<Choice>,
    #[serde(rename = "right")]
    pub correct_choice: usize,
    #[serde(rename = "after")]
    pub diagram_after: String,
    pub lines: Vec<String>,
    pub source: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Choice {
    pub text: String,
    #[serde(rename = "why")]
    pub reason: String,
}

/// What identifies a question: what it shows, and its text.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct QuestionKey {
    pub diagram: String,
    pub text: String,
}

impl Question {
    pub fn key(&self) -> QuestionKey {
        QuestionKey { diagram: self.diagram_before.clone(), text: self.text.clone() }
    }
}
