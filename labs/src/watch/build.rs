//! Builds the test programs for `watch`, and condenses the compiler's errors.

use crate::cargo;
use crate::error::CliError;
use crate::graded::compile::CompileError;
use crate::targets::{Binary, Workspace, select_test_programs};
use std::io::{BufRead, BufReader};
use std::process::Stdio;

/// The maximum number of errors to show after the first, one line each.
const MAX_SHORT_ERRORS: usize = 8;

/// The result of a build.
pub(crate) enum Build {
    Succeeded(Vec<Binary>),
    /// Contains the condensed compiler errors.
    Failed(String),
}

/// Builds the test programs that contain these tests or parts. `on_status` receives Cargo's
/// status lines, such as the crate being compiled or a wait for another build's lock.
pub(crate) fn build(
    workspace: &Workspace,
    tests: &[String],
    on_status: impl Fn(&str),
) -> Result<Build, CliError> {
    if workspace.is_prebuilt() {
        return workspace.build(tests).map(Build::Succeeded);
    }

    let mut command = workspace.cargo();
    command.args(["test", "--no-run", "--message-format=json", "--color=never"]);
    command
        .args(select_test_programs(workspace.packages_to_build(tests)?.iter().map(String::as_str)));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(cargo::spawn_error)?;

    // Both pipes are read at once, because Cargo stops when either is full.
    let stderr = child.stderr.take().expect("standard error is piped");
    let waiter = std::thread::spawn(|| child.wait_with_output());
    let mut cargo_errors = String::new();
    for line in BufReader::new(stderr).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        match line.split_whitespace().next() {
            Some("Blocking" | "Compiling" | "Downloading" | "Updating") => {
                // Without the package's path.
                on_status(line.split(" (").next().unwrap_or_default().trim());
            }
            _ => cargo_errors.push_str(&format!("{line}\n")),
        }
    }
    let output = waiter.join().expect("waiting does not panic").map_err(cargo::spawn_error)?;

    let messages = String::from_utf8_lossy(&output.stdout);
    if output.status.success() {
        return Ok(Build::Succeeded(workspace.binaries(&messages)));
    }
    let errors = errors(&messages);
    Ok(Build::Failed(if errors.is_empty() { cargo_errors.trim_end().to_owned() } else { errors }))
}

/// Extracts the errors from cargo's JSON messages: the first in full, the others as a location and
/// one line.
pub fn errors(messages: &str) -> String {
    let mut errors: Vec<CompileError> = Vec::new();
    for diagnostic in cargo::diagnostics(messages) {
        // Skip the summary. Other errors have no location either, for example the linker's.
        if !diagnostic.level.starts_with("error")
            || diagnostic.message.starts_with("aborting due to")
        {
            continue;
        }
        let location = diagnostic
            .primary_span()
            .map(|span| format!("{}:{}: ", span.file_name, span.line_start));
        let error = CompileError {
            summary: location.unwrap_or_default() + &diagnostic.message,
            full: diagnostic.rendered.trim_end().to_owned(),
        };
        // Skip duplicates. The compiler reports an error in a library again for its tests.
        if !errors.contains(&error) {
            errors.push(error);
        }
    }

    let Some((first, others)) = errors.split_first() else { return String::new() };
    let mut out = first.full.clone();
    if !others.is_empty() {
        out.push('\n');
    }
    for error in others.iter().take(MAX_SHORT_ERRORS) {
        out.push_str(&format!("\n{}", error.summary));
    }
    if others.len() > MAX_SHORT_ERRORS {
        out.push_str(&format!("\nand {} more errors", others.len() - MAX_SHORT_ERRORS));
    }
    out
}
