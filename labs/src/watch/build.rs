//! Builds the test programs for `watch`, and condenses the compiler's errors.

use crate::error::CliError;
use crate::targets::{Binary, Workspace, binaries, cargo_spawn_error};
use serde_json::Value;
use std::process::Stdio;

/// The maximum number of errors to show after the first, one line each.
const MAX_SHORT_ERRORS: usize = 8;

/// The result of a build.
pub(crate) enum Build {
    Succeeded(Vec<Binary>),
    /// Contains the condensed compiler errors.
    Failed(String),
}

/// Builds the test programs that contain these tests or parts.
pub(crate) fn build(workspace: &Workspace, tests: &[String]) -> Result<Build, CliError> {
    let mut command = workspace.cargo();
    command.args(["test", "--no-run", "--test", "labs", "--message-format=json", "--quiet"]);
    command.args(workspace.packages(tests)?.iter().flat_map(|name| ["--package", name]));
    let output =
        command.stdin(Stdio::null()).stderr(Stdio::piped()).output().map_err(cargo_spawn_error)?;
    let messages = String::from_utf8_lossy(&output.stdout);
    if output.status.success() {
        return Ok(Build::Succeeded(binaries(&messages)));
    }
    let errors = errors(&messages);
    let stderr = String::from_utf8_lossy(&output.stderr);
    Ok(Build::Failed(if errors.is_empty() { stderr.trim_end().to_owned() } else { errors }))
}

/// Extracts the errors from cargo's JSON messages: the first in full, the others as a location and
/// one line.
pub fn errors(messages: &str) -> String {
    // The compiler reports an error in a library twice: once for the library and once for its
    // tests.
    let mut errors: Vec<(String, String)> = Vec::new();
    for line in messages.lines() {
        let message = serde_json::from_str::<Value>(line).unwrap_or_default()["message"].take();
        // An error without a location is just a summary of the others.
        let has_location = message["spans"].as_array().is_some_and(|spans| !spans.is_empty());
        if message["level"] == "error" && has_location {
            let rendered = message["rendered"].as_str().unwrap_or_default().trim_end().to_owned();
            let error = (one_line(&message), rendered);
            if !errors.contains(&error) {
                errors.push(error);
            }
        }
    }
    let Some(((_, first), others)) = errors.split_first() else { return String::new() };
    let mut out = first.clone();
    if !others.is_empty() {
        out.push('\n');
    }
    for (short_message, _) in others.iter().take(MAX_SHORT_ERRORS) {
        out.push_str(&format!("\n{short_message}"));
    }
    if others.len() > MAX_SHORT_ERRORS {
        out.push_str(&format!("\nand {} more errors", others.len() - MAX_SHORT_ERRORS));
    }
    out
}

/// Returns the location and the message of an error in one line.
fn one_line(error: &Value) -> String {
    let spans = error["spans"].as_array();
    let primary = spans.into_iter().flatten().find(|span| span["is_primary"] == true);
    let location = primary.map(|span| {
        format!("{}:{}: ", span["file_name"].as_str().unwrap_or_default(), span["line_start"])
    });
    format!("{}{}", location.unwrap_or_default(), error["message"].as_str().unwrap_or_default())
}
