//! `cargo labs new`: creates a crate for a user's own protocol.

use crate::cli::NewArguments;
use crate::error::CliError;
use crate::files::Files;
use crate::targets::{STORE_PREFIX, Workspace};
use scenario::PROJECTS_DIR;
use std::process::ExitCode;

/// The files of a new crate. `NAME` stands for its name, and `CRATE` for the same with underscores.
const TEMPLATE: [(&str, &str); 4] = [
    ("Cargo.toml", include_str!("template/Cargo.toml.in")),
    ("src/lib.rs", include_str!("template/lib.rs")),
    ("src/main.rs", include_str!("template/main.rs")),
    ("tests/labs/main.rs", include_str!("template/labs.rs")),
];
/// Names that Rust, Cargo or `cargo labs` use for something else.
const RESERVED_NAMES: &str = "abstract alloc as async await become box break build const continue \
                              core crate deps do dyn else enum examples extern false final fn for \
                              gen grade hunt if impl in incremental kit kv lesson let loop macro \
                              match mod move mut override priv pub ref return self static std \
                              struct super test trait true try type typeof unsafe unsized use \
                              virtual where while yield";

/// Runs the command.
pub fn main(NewArguments { name }: &NewArguments) -> Result<ExitCode, CliError> {
    let workspace = Workspace::current()?;
    let folder = workspace.root.join(PROJECTS_DIR).join(name);
    let lock = std::fs::read_to_string(workspace.root.join("Cargo.lock")).unwrap_or_default();
    let problem = if folder.exists() && !name.is_empty() {
        Some("it exists already")
    } else {
        check_name(name, &lock)
    };
    if let Some(problem) = problem {
        return Err(CliError::usage(format!(
            "cannot create `{name}`: {problem}. Choose another name, such as two-phase"
        )));
    }
    crate::files::mirror(&files(name), &folder)?;
    println!(
        "Created {PROJECTS_DIR}/{name}, a reliable broadcast with one rule and one test.\n\n  \
         test it     cargo labs run {}\n  \
         read on     labs/book/src/protocol.md",
        name.replace('-', "_")
    );
    Ok(ExitCode::SUCCESS)
}

/// Returns the files of a new crate, by their path inside it.
pub fn files(name: &str) -> Files {
    let fill = |text: &str| {
        text.replace("NAME", name).replace("CRATE", &name.replace('-', "_")).into_bytes()
    };
    TEMPLATE.iter().map(|(path, text)| ((*path).to_owned(), fill(text))).collect()
}

/// Returns why a name cannot be used in the workspace that has this lock file.
pub fn check_name(name: &str, lock: &str) -> Option<&'static str> {
    let identifier = name.replace('-', "_");
    let first_word = identifier.split('_').next().unwrap_or_default();
    let before_digits = first_word.split(|character: char| character.is_ascii_digit()).next();
    if !identifier.split('_').all(is_lowercase_word) {
        Some("a name consists of lowercase words that begin with a letter, joined by hyphens")
    } else if first_word == STORE_PREFIX || before_digits == Some("lab") {
        Some("the course's own tests begin with that word")
    } else if RESERVED_NAMES.split(' ').any(|word| word == name) {
        Some("the name is reserved")
    } else if lock.replace('-', "_").contains(&format!("name = \"{identifier}\"")) {
        Some("another crate has that name")
    } else {
        None
    }
}

/// Returns whether this is a lowercase letter, followed by lowercase letters and digits.
fn is_lowercase_word(word: &str) -> bool {
    word.starts_with(|character: char| character.is_ascii_lowercase())
        && word.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}
