//! Explains a filter that names a lab but selects no test, which libtest reports as "ok".

use crate::packages::packages_with_part;
use std::path::PathBuf;

/// A filter that selected no test.
pub(crate) struct NoMatch {
    pub(crate) message: String,
    /// Whether it is certain that the command runs no test. Without `-p`, cargo also starts the
    /// other packages' tests.
    pub(crate) is_error: bool,
}

/// Returns the explanation if `filter` looks like the name of a part or a test, such as `lab6a_01`.
pub(crate) fn explain(filter: &str) -> Option<NoMatch> {
    if !filter.strip_prefix("lab")?.starts_with(|character: char| character.is_ascii_digit()) {
        return None;
    }

    // Find out whether another package has the part.
    let manifest_dir = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR")?);
    let package = manifest_dir.file_name()?.to_string_lossy();
    let part = filter.split('_').next().unwrap_or(filter);
    let owners = packages_with_part(raftlab_cargo::workspace_root(), filter);
    let other_owner = owners.iter().find(|owner| **owner != package);
    let message = match other_owner {
        Some(other) => format!(
            "no test of `{package}` matches `{filter}`: {part} is in the package `{other}`.\n\
             Run: cargo test -p {other} {filter}"
        ),
        None if owners.is_empty() => format!(
            "no test matches `{filter}`: {part} does not exist, or has not been released yet.\n\
             List the parts: cargo labs progress"
        ),
        None => {
            format!(
                "no test matches `{filter}`.\nList the tests: cargo test -p {package} {part} -- \
                 --list"
            )
        }
    };

    // It is an error only if cargo was told to test this package, but not the one with the part.
    let selected = selected_packages();
    let is_selected = |name: &str| selected.iter().any(|selected| selected == name);
    let is_owner_selected = other_owner.is_some_and(|owner| is_selected(owner));
    Some(NoMatch { message, is_error: is_selected(&package) && !is_owner_selected })
}

/// Returns the packages that the command line of cargo selects. Cargo does not tell a test program,
/// so this reads the parent's command line, which only Linux offers as a file.
fn selected_packages() -> Vec<String> {
    #[cfg(unix)]
    let command = std::fs::read(format!("/proc/{}/cmdline", std::os::unix::process::parent_id()));
    #[cfg(not(unix))]
    let command = std::io::Result::Ok(Vec::new());
    let command = String::from_utf8_lossy(&command.unwrap_or_default()).into_owned();

    // The words are separated by NUL bytes. Those after `--` are for the test program.
    let mut words = command.split('\0').take_while(|word| *word != "--");
    let mut packages = Vec::new();
    while let Some(word) = words.next() {
        let package = match word {
            "-p" | "--package" => words.next(),
            _ => word.strip_prefix("--package=").or(word.strip_prefix("-p")),
        };
        if let Some(package) = package {
            packages.push(package.to_owned());
        }
    }
    packages
}
