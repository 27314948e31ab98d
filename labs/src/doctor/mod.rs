//! `cargo labs doctor`: checks whether this machine is ready for the labs.
//!
//! [`Facts`] describes the machine, [`diagnose`] derives the report from the facts, and [`render`]
//! prints it.
//!
//! An unknown fact is reported as unknown, never as healthy. Every problem comes with a remedy. The
//! command changes nothing, and builds only on request.

mod build_settings;
mod diagnosis;
mod facts;

pub use build_settings::Setting;
pub use diagnosis::diagnose;
pub use facts::{Facts, Guarantee, Location, Memory, Terminal};

use crate::cli::DoctorArguments;
use crate::error::CliError;
use crate::layout::paragraph;
use std::process::ExitCode;

/// The column where the message text starts.
const INDENT: usize = 21;

/// The severity of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// No action is needed.
    Ok,
    /// The labs work, but not as well as they could.
    Warn,
    /// The labs do not work until this is fixed.
    Fail,
}

impl Health {
    fn label(self) -> &'static str {
        match self {
            Health::Ok => "ok",
            Health::Warn => "warn",
            Health::Fail => "fail",
        }
    }
}

/// One line of the report, covering a single fact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The name of the fact.
    pub name: &'static str,
    /// The severity.
    pub health: Health,
    /// What was found, and what it means: one or more sentences.
    pub message: String,
    /// What to do about it, as a sentence.
    pub remedy: Option<String>,
}

impl Line {
    fn ok(name: &'static str, message: impl Into<String>) -> Line {
        Line { name, health: Health::Ok, message: message.into(), remedy: None }
    }

    fn warn(name: &'static str, message: impl Into<String>, remedy: impl Into<String>) -> Line {
        Line { name, health: Health::Warn, message: message.into(), remedy: Some(remedy.into()) }
    }

    fn fail(name: &'static str, message: impl Into<String>, remedy: impl Into<String>) -> Line {
        Line { health: Health::Fail, ..Line::warn(name, message, remedy) }
    }
}

/// Runs the command.
pub fn main(arguments: &DoctorArguments) -> Result<ExitCode, CliError> {
    let lines = diagnose(&Facts::gather(arguments.build));
    print!("{}", render(&lines));
    let has_failure = lines.iter().any(|line| line.health == Health::Fail);
    Ok(if has_failure { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Renders the lines, followed by a summary.
pub fn render(lines: &[Line]) -> String {
    let mut out = String::new();
    let mut add = |prefix: &str, text: &str| {
        out.push_str(&format!("{}\n", paragraph(text, prefix, &" ".repeat(INDENT))));
    };
    for line in lines {
        add(&format!("{:<13}{:<8}", line.name, line.health.label()), &line.message);
        if let Some(remedy) = &line.remedy {
            add(&format!("{:13}to do   ", ""), remedy);
        }
    }
    let count = |health| lines.iter().filter(|line| line.health == health).count();
    out.push_str(&format!("\n{}\n", summary(count(Health::Fail), count(Health::Warn))));
    out
}

fn summary(failures: usize, warning_count: usize) -> String {
    let format_problems = |count: usize| match count {
        1 => "1 problem is".to_owned(),
        count => format!("{count} problems are"),
    };
    let warnings = match warning_count {
        0 => String::new(),
        1 => " 1 warning.".to_owned(),
        warning_count => format!(" {warning_count} warnings."),
    };
    match failures {
        0 => format!("This machine is ready for the labs.{warnings}"),
        failures => {
            format!("The labs cannot run here until {} fixed.{warnings}", format_problems(failures))
        }
    }
}
