//! `cargo labs add-tests`: adds a course's published secret tests to a starter, so that students
//! can replay their failures.
//!
//! The files become part of the kit, so they do not count as edits, and an upgrade removes them.
//! Rejected: an archive, because Cargo does not rebuild for unpacked files with older dates.

use crate::cli::AddTestsArguments;
use crate::error::CliError;
use crate::files::{self, Files};
use crate::targets::Workspace;
use crate::upgrade::kit_record::{self, KitRecord};
use anyhow::{Context, anyhow, ensure};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

/// The modules that hold secret tests, without their extension.
const MODULES: [&str; 2] = ["raft/tests/labs/secret", "kvserver/tests/labs/secret"];

/// Runs the command.
pub fn main(arguments: &AddTestsArguments) -> Result<ExitCode, CliError> {
    let names = add(&Workspace::current()?.root, &arguments.file).map_err(CliError::usage)?;
    println!("Added {}. To run them:\n  cargo labs run {}", names.join(", "), names.join(" "));
    Ok(ExitCode::SUCCESS)
}

/// Adds the tests in `file`, a JSON object of paths and their contents, to the starter at `root`.
/// Returns their names.
///
/// # Errors
/// Returns an error if this is not a starter, or the file contains anything but tests.
pub fn add(root: &Path, file: &Path) -> anyhow::Result<Vec<String>> {
    let context = || format!("cannot read the tests in {}", file.display());
    let text = tracecheck::text::read(file).with_context(context)?;
    let texts: BTreeMap<String, String> = serde_json::from_str(&text).with_context(context)?;
    let record_text = tracecheck::text::read(root.join(kit_record::PATH))
        .with_context(|| format!("this tree is not a starter: cannot read {}", kit_record::PATH))?;
    let mut record =
        KitRecord::parse(&record_text).map_err(|error| anyhow!("{} {error}", kit_record::PATH))?;

    let mut names = Vec::new();
    let mut files = Files::new();
    for (path, text) in texts {
        // Accept only a module's own file, and the files directly in its folder, which are tests.
        if let Some(name) = test_name(&path) {
            names.push(name.to_owned());
        } else {
            ensure!(is_module_file(&path), "{}: {path} is not a secret test", context());
        }

        record.files.insert(path.clone(), kit_record::hash(text.as_bytes()));
        files.insert(path, text.into_bytes());
    }
    ensure!(!names.is_empty(), "{}: there are none", context());

    files.insert(kit_record::PATH.to_owned(), record.to_text().into_bytes());
    files::write(&files, root)?;
    Ok(names)
}

fn is_module_file(path: &str) -> bool {
    path.strip_suffix(".rs").is_some_and(|module| MODULES.contains(&module))
}

/// Returns the name of the test in a file, or `None` if the file is not directly in the folder of
/// one of the [`MODULES`].
fn test_name(path: &str) -> Option<&str> {
    let (folder, file_name) = path.rsplit_once('/')?;
    if !MODULES.contains(&folder) || file_name.contains(['\\', ':']) {
        return None;
    }
    file_name.split('.').next()
}
