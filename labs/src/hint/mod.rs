//! `cargo labs hint`: hints for a function, a test or a rule, in three levels.
//!
//! This module selects the hint; the texts are in `labs/hints`. It prints only the requested level,
//! followed by the command for the next one. Hints never contain code.

mod topic;

pub use topic::{HintBook, Topic};

use crate::cli::HintArguments;
use crate::error::CliError;
use crate::layout::paragraph;
use crate::progress::{self, Course, NextTask};
use crate::targets::Workspace;
use std::process::ExitCode;

/// The number of hint levels.
const LEVELS: u8 = 3;

/// Runs the command.
pub fn main(arguments: &HintArguments) -> Result<ExitCode, CliError> {
    let workspace = Workspace::current()?;
    let course = Course::load(&workspace)?;
    let book = HintBook::read(&workspace.root, &course)?;

    // Without a name, or with that of a part, the hint is for the next task.
    let next = match &arguments.name {
        None => course.next(),
        Some(name) => {
            let Some(part) = course.parts.iter().find(|part| part.lab == name.to_lowercase())
            else {
                print!("{}", render(&book.find(name)?, arguments.level));
                return Ok(ExitCode::SUCCESS);
            };
            if matches!(part.next(), NextTask::Done) {
                println!(
                    "{} is complete: all functions are implemented and all tests passed.",
                    part.lab
                );
                return Ok(ExitCode::SUCCESS);
            }
            part.next()
        }
    };

    match book.topic_of_task(&next) {
        Some(topic) => print!("{}", render(&topic, arguments.level)),
        // There is either nothing left to do or no hint for the next task.
        None => print!("{}", progress::describe_next(&next)),
    }
    Ok(ExitCode::SUCCESS)
}

/// Renders a hint.
pub fn render(topic: &Topic<'_>, level: u8) -> String {
    let mut out = format!("{}\n", paragraph(&topic.title(), "", ""));
    let mut add = |text: &str| out.push_str(&format!("\n{}\n", paragraph(text, "  ", "  ")));
    if let Some(task) = topic.task() {
        add(&task);
    }
    add(&format!("Hint {level} of {LEVELS}: {}", topic.hint(level)));
    let (message, command) = if level < LEVELS {
        ("Next hint:", format!("cargo labs hint {} --level {}", topic.name(), level + 1))
    } else {
        topic.after_last_hint()
    };
    out.push_str(&format!("\n{message}\n  {command}\n"));
    out
}
