//! Checks that every command that a message, a hint or a page recommends exists, with its options.

use super::assert_no_problems;
use super::commands::check_tracecheck_command;
use crate::files;
use clap::{Command, CommandFactory};

/// Returns the problem with each of the project's commands in a text.
fn check_text(text: &str) -> Vec<String> {
    // Strings and comments continue on the next line.
    let mut joined = String::new();
    for line in text.lines() {
        let line =
            line.trim_start().trim_start_matches("//!").trim_start_matches("///").trim_start();
        joined += line.strip_suffix('\\').unwrap_or(line);
        joined += if line.ends_with('\\') { "" } else { "\n" };
    }

    let mut problems = Vec::new();
    for rest in joined.replace("-->", "").split("cargo ").skip(1) {
        let end = rest.find(['`', '"', '\n', '\\', '|', '&', ';', ',', '(', ')', '<']);
        let words: Vec<&str> = rest[..end.unwrap_or(rest.len())].split_whitespace().collect();
        problems.extend(check_words(&words));
    }
    problems
}

/// Checks the words after `cargo`. Arguments are often placeholders, so only names are checked.
fn check_words(words: &[&str]) -> Option<String> {
    let [alias, name, arguments @ ..] = words else { return None };
    let name = name.split(['.', ':', '{']).next()?;
    if !name.starts_with(|ch: char| ch.is_ascii_lowercase()) || name == "help" {
        return None;
    }
    let program = match (*alias, name) {
        ("labs", "starter" | "check-starter") => starter::cli::Cli::command(),
        ("labs", _) => labs::help::command(),
        ("grade", _) => grader::cli::Cli::command(),
        ("kit", _) => grading::cli::Cli::command(),
        ("tracecheck", _) => return check_tracecheck_command(&[alias, name]),
        _ => return None,
    };
    let Some(command) = program.find_subcommand(name) else {
        return Some(format!("`cargo {alias} {name}` is not a command"));
    };

    let options = arguments.iter().filter_map(|word| word.strip_prefix("--"));
    let mut options = options.map(|option| option.split(['=', '.', ':']).next().unwrap_or(option));
    let unknown = options.find(|option| *option != "help" && !accepts(command, option))?;
    Some(format!("`cargo {alias} {name}` has no option --{unknown}"))
}

/// Returns whether a command or one of its subcommands has an option, or passes all options on.
fn accepts(command: &Command, option: &str) -> bool {
    let mut arguments = command.get_arguments();
    arguments.any(|known| known.get_long() == Some(option) || known.is_trailing_var_arg_set())
        || command.get_subcommands().any(|command| accepts(command, option))
}

#[test]
fn recommended_commands_exist() {
    let mut problems = Vec::new();
    for (path, bytes) in files() {
        // The kit's own tests contain invalid commands on purpose.
        let is_kit_test = path.contains("/tests/") && !path.contains("/tests/labs/");
        if !is_kit_test && let Ok(text) = std::str::from_utf8(&bytes) {
            problems.extend(check_text(text).iter().map(|problem| format!("{path}: {problem}")));
        }
    }
    assert_no_problems(&problems);
}

#[test]
fn unknown_commands_and_options_are_found() {
    let valid = "\"Run `cargo grade run {} --part {part}`, or cargo labs quiz --page.\"";
    assert_eq!(check_text(valid), [""; 0]);
    for (text, expected) in [
        ("`cargo labs list` shows all names", "`cargo labs list` is not a command"),
        ("\"Run `cargo \\\n     grade undo`\"", "`cargo grade undo` is not a command"),
        ("\"cargo grade run {class} --all\"", "`cargo grade run` has no option --all"),
        ("`cargo tracecheck draw FILE`", "unknown command `cargo tracecheck draw`"),
    ] {
        assert_eq!(check_text(text), [expected]);
    }
}
