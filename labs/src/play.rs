//! `cargo labs play`: plays a script against the code in this tree. The script is either handwritten or a
//! counterexample from an exploration.

use crate::cli::PlayArguments;
use crate::error::CliError;
use crate::explore;
use crate::replay::{trace_rows, writable_file};
use crate::step::shards;
use crate::table;
use crate::targets::{Binary, Workspace};
use scenario::line::{Line, RunLine, RunVerdict};
use std::path::Path;
use std::process::ExitCode;

/// Runs the command.
pub fn main(arguments: &PlayArguments) -> Result<ExitCode, CliError> {
    let path = &arguments.script;
    let script = std::path::absolute(path).and_then(|script| std::fs::File::open(&script).map(|_| script));
    let script =
        script.map_err(|why| CliError::usage(format!("cannot open the script {}: {why}", path.display())))?;
    let trace = arguments.trace.as_deref().map(writable_file).transpose()?;
    let program = match shards::read_script(&script) {
        Some(_) => shards::build(&Workspace::current()?)?,
        None => explore::build_explorer()?.0,
    };
    let played = program.play(&script, trace.as_deref())?;
    if played.verdict != RunVerdict::Pass {
        println!("{}", played.report.as_deref().unwrap_or_default().trim_end());
        return Ok(ExitCode::from(1));
    }
    let rules = table::abbreviate_rules(played.rules.keys().map(String::as_str));
    println!("{}: all steps played, {} events, no rule broken", played.scenario, played.events);
    print!("  rules       {rules}\n{}", trace_rows(&played));
    Ok(ExitCode::SUCCESS)
}

impl Binary {
    /// Plays a script.
    pub fn play(&self, script: &Path, trace: Option<&Path>) -> Result<RunLine, CliError> {
        let mut command = self.command("play");
        command.arg("--script").arg(script);
        if let Some(trace) = trace {
            command.arg("--trace-file").arg(trace);
        }
        let mut played = None;
        let status = self.messages(command, |message| match message {
            Line::Run(line) => played = Some(Ok(line)),
            Line::Refused { sentence } => played = Some(Err(CliError::usage(sentence))),
            _ => {}
        })?;
        played.unwrap_or_else(|| Err(self.no_answer_error("play the script", status)))
    }
}
