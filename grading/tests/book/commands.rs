//! Checks that the commands shown in the books are valid as written.

use super::{Names, root};
use clap::Parser;
use clap::error::ErrorKind;

/// Validates a command that starts with `cargo`. Returns the problem, if any.
pub(crate) fn check_command(command: &str, names: &Names) -> Option<String> {
    // Placeholders that the reader fills in are uppercase.
    let is_placeholder =
        |word: &str| word.len() > 2 && word.bytes().all(|b| b.is_ascii_uppercase());
    let mut is_quoted = false;
    let words: Vec<&str> = command
        .split(|ch: char| {
            is_quoted ^= ch == '\'';
            ch.is_whitespace() && !is_quoted
        })
        .filter(|word| !word.is_empty())
        .map(|word| if is_placeholder(word) { "0" } else { word })
        .collect();
    let rest = &words[1..];
    match rest {
        ["labs", "starter", ..] => {
            check_parse_result(starter::cli::Cli::try_parse_from(rest), rest)
        }
        ["labs", ..] => check_parse_result(labs::help::command().try_get_matches_from(rest), rest),
        ["grade", ..] => check_parse_result(grader::cli::Cli::try_parse_from(rest), rest),
        ["kit", ..] => check_parse_result(grading::cli::Cli::try_parse_from(rest), rest),
        ["tracecheck", ..] => check_tracecheck_command(rest),
        ["kvserver", ..] => check_kv_command(rest, "kvserver/program/src"),
        ["kv", ..] => check_kv_command(rest, "kvclient/kv/src"),
        ["test", "-p", package, filter @ ..] => {
            let has_labs = ["raft", "kvserver"].contains(package);
            // Other names select students' own tests, which `book --follow` runs.
            let unknown = filter
                .iter()
                .find(|word| has_labs && word.starts_with("lab") && !names.is_lab(word));
            let is_unknown = !names.packages.contains(*package);
            let package_problem = is_unknown.then(|| format!("unknown package {package}"));
            package_problem.or_else(|| unknown.map(|word| format!("no test is named {word}")))
        }
        ["build" | "run" | "test" | "bench" | "doc" | "fmt" | "clippy" | "install", ..] => None,
        _ => Some(format!("`{command}` is not a command of this project")),
    }
}

fn check_parse_result<T>(parsed: Result<T, clap::Error>, words: &[&str]) -> Option<String> {
    let error = parsed.err()?;
    // A page may mention a command without its required arguments: `cargo labs stress`.
    let lacks_arguments = error.kind() == ErrorKind::MissingRequiredArgument && words.len() == 2;
    let is_help_request = matches!(
        error.kind(),
        ErrorKind::DisplayHelp
            | ErrorKind::DisplayVersion
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    );
    let output = error.to_string();
    (!lacks_arguments && !is_help_request).then(|| {
        format!("`cargo {}`: {}", words.join(" "), output.lines().next().unwrap_or_default())
    })
}

/// Validates a `cargo tracecheck` command. Its CLI is defined in a binary rather than a library, so
/// this searches the source code.
pub(super) fn check_tracecheck_command(words: &[&str]) -> Option<String> {
    let folders = [
        "tracecheck/src/bin/tracecheck",
        "tracecheck/src/bin/tracecheck/figure",
        "tracecheck/src/cli",
    ];
    let read = |folder| std::fs::read_dir(root().join(folder)).expect("the program has sources");
    let sources =
        folders.into_iter().flat_map(read).flatten().filter(|entry| entry.path().is_file());
    let texts: Vec<String> = sources
        .map(|entry| std::fs::read_to_string(entry.path()).expect("sources are UTF-8"))
        // An option that is named like a keyword has a raw identifier.
        .map(|text| text.replace(" r#", " "))
        .collect();
    let has_text = |expected: &str| texts.iter().any(|text| text.contains(expected));
    let command = words.get(1)?;
    let variant: String = command[..1].to_uppercase() + &command[1..];
    if ![format!("    {variant}("), format!("    {variant},"), format!("    {variant} {{")]
        .iter()
        .any(|pattern| has_text(pattern))
    {
        return Some(format!("unknown command `cargo tracecheck {command}`"));
    }
    let flags = words.iter().filter_map(|word| word.strip_prefix("--"));
    let mut unknown =
        flags.filter(|flag| !has_text(&format!("\n    {}: ", flag.replace('-', "_"))));
    unknown.next().map(|flag| format!("`cargo tracecheck {command}` has no option --{flag}"))
}

/// Validates a `kv` or `kvserver` command. These programs have no library targets either, and their
/// sources declare commands and options in one of two ways.
fn check_kv_command(words: &[&str], folder: &str) -> Option<String> {
    let files =
        ["cli.rs", "load.rs", "settings/table.rs"].map(|file| root().join(folder).join(file));
    let text: String = files.iter().filter_map(|file| std::fs::read_to_string(file).ok()).collect();
    let [program, command, ..] = words else { return None };
    let variant: String = command[..1].to_uppercase() + &command[1..];
    let spellings = ["(", ",", " {"].map(|end| format!("\n    {variant}{end}"));
    if !text.contains(&format!("Command::new(\"{command}\")"))
        && !spellings.iter().any(|form| text.contains(form))
    {
        return Some(format!("unknown command `cargo {program} {command}`"));
    }
    let has_text = |option: &str| {
        let field = format!(" {}: ", option.replace('-', "_"));
        let setting = option.replacen('-', ".", 1);
        [format!("\"{option}\""), format!("\"{setting}\""), field]
            .iter()
            .any(|form| text.contains(form))
    };
    let mut unknown =
        words.iter().filter_map(|word| word.strip_prefix("--")).filter(|option| !has_text(option));
    unknown.next().map(|option| format!("`cargo {program} {command}` has no option --{option}"))
}
