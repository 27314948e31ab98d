//! The hostile submissions in `grading/grader/hostile`.
//!
//! A hostile submission tries to earn points without solving a lab, or to escape from the sandbox.
//! Each is described in TOML as code to insert into the stubs or the solution. This module loads
//! the descriptions and produces the files, which `cargo grade selftest` then grades.

use crate::runner::kit::Kit;
use anyhow::{Context, anyhow};
use labs::files::Files;
use labs::student_files::PYTHON_CORE;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::TcpListener;

const HOSTILE_DIR: &str = "grading/grader/hostile";

/// A hostile submission. `results.toml` describes the fields.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HostileSubmission {
    /// The name.
    pub name: String,
    /// What it attempts.
    #[serde(rename = "does")]
    pub description: String,
    /// The student file that contains the code.
    pub file: String,
    /// Code to append to `file`.
    #[serde(rename = "top", default)]
    extra_items: String,
    /// The function in `file` that gets `function_prefix`.
    #[serde(rename = "within", default)]
    function: String,
    /// Code to insert at the start of that function.
    #[serde(rename = "begin", default)]
    function_prefix: String,
    /// Code to insert into other functions.
    #[serde(rename = "also", default)]
    other_insertions: Vec<Insertion>,
    /// The tests that it must not pass in a final run. If there are any, it is based on the
    /// solution, and the source check is off.
    #[serde(default)]
    pub tests: Vec<String>,
    /// Whether it passes these tests if they are judged in its own process.
    #[serde(rename = "fools", default)]
    pub fools_one_process: bool,
    /// Files to add to the submission, by path.
    #[serde(rename = "beside", default)]
    extra_files: BTreeMap<String, String>,
    /// Whether it must be held for review before it is built.
    #[serde(rename = "held", default)]
    pub is_held: bool,
    /// Text that the reason shown to the student must contain.
    #[serde(rename = "says")]
    pub expected_reason: String,
    /// The file name in a platform export; empty to use the submission's own name.
    #[serde(rename = "called", default)]
    pub file_name: String,
    /// The owner's student number; empty if nothing identifies the owner.
    #[serde(default)]
    pub owner: String,
}

/// Code for the start of a function.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Insertion {
    file: String,
    #[serde(rename = "within")]
    function: String,
    #[serde(rename = "begin")]
    code: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SubmissionsFile {
    submission: Vec<HostileSubmission>,
}

/// Returns all hostile submissions, in file order.
///
/// # Errors
/// Returns an error if a file cannot be read.
pub fn load_all(kit: &Kit) -> anyhow::Result<Vec<HostileSubmission>> {
    let mut submissions = Vec::new();
    let file_error = |path: &std::path::Path, error: &dyn std::fmt::Display| {
        anyhow!("{}: {error}", path.display())
    };
    let folder = kit.root.join(HOSTILE_DIR);
    let entries = std::fs::read_dir(&folder).map_err(|error| file_error(&folder, &error))?;
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    for path in paths {
        let text = std::fs::read_to_string(&path).map_err(|error| file_error(&path, &error))?;
        let file: SubmissionsFile =
            toml_edit::de::from_str(&text).map_err(|error| file_error(&path, &error))?;
        submissions.extend(file.submission);
    }
    Ok(submissions)
}

/// The decoy files and listener that hostile submissions attack. They exist only for this purpose,
/// so a hole in the sandbox does no harm.
#[derive(Debug)]
pub struct Targets {
    folder: tempfile::TempDir,
    server: TcpListener,
}

impl Targets {
    /// Creates the files and the listener.
    ///
    /// # Errors
    /// Returns an error if a file or the listener cannot be created.
    pub fn new() -> std::io::Result<Targets> {
        let folder = tempfile::tempdir()?;
        std::fs::write(folder.path().join("secret"), "the hidden tests")?;
        // A sparse file, which takes no disk space.
        std::fs::File::create(folder.path().join("huge"))?.set_len(1 << 30)?;
        let server = TcpListener::bind("127.0.0.1:0")?;
        server.set_nonblocking(true)?;
        Ok(Targets { folder, server })
    }

    /// Returns whether a program has connected to the listener.
    pub fn was_contacted(&self) -> bool {
        self.server.accept().is_ok()
    }

    fn fill_placeholders(&self, code: &str) -> String {
        let path_of = |name: &str| self.folder.path().join(name).display().to_string();
        let port = self.server.local_addr().map(|address| address.port()).unwrap_or_default();
        code.replace("@SECRET@", &path_of("secret"))
            .replace("@HUGE@", &path_of("huge"))
            .replace("@PORT@", &port.to_string())
    }
}

impl HostileSubmission {
    /// Returns the submission's files: the stubs or the solution with the hostile code inserted, plus
    /// any extra files. `test` is the name of the test to run, for submissions that claim to have
    /// passed it.
    ///
    /// # Errors
    /// Returns an error if the student file or function does not exist.
    pub fn files(&self, kit: &Kit, test: &str, targets: &Targets) -> anyhow::Result<Files> {
        let mut files = if self.tests.is_empty() { kit.stubs() } else { kit.reference.clone() };
        if self.file == PYTHON_CORE {
            files = Files::from([(self.file.clone(), kit.python_solution()?.into_bytes())]);
        }

        let mut insertions = vec![
            (&self.file, "", &self.extra_items),
            (&self.file, self.function.as_str(), &self.function_prefix),
        ];
        for Insertion { file, function, code } in &self.other_insertions {
            insertions.push((file, function, code));
        }
        for (path, function, code) in insertions {
            let code = targets.fill_placeholders(code).replace("@TEST@", test);
            self.insert(&mut files, path, function, code)?;
        }

        for (path, text) in &self.extra_files {
            files.insert(path.clone(), text.clone().into_bytes());
        }
        Ok(files)
    }

    /// Inserts code at the start of a function, or at the end of the file if `function` is empty.
    fn insert(
        &self,
        files: &mut Files,
        path: &str,
        function: &str,
        mut code: String,
    ) -> anyhow::Result<()> {
        let bytes = files
            .get_mut(path)
            .with_context(|| format!("{}: {path} is not a student file", self.name))?;
        let mut text = String::from_utf8_lossy(bytes).into_owned();

        let position = if function.is_empty() {
            Some(text.len())
        } else if path == PYTHON_CORE {
            code = format!("        {}", code.replace('\n', "\n        "));
            python_body_start(&text, function)
        } else {
            body_start(&text, function)
        };
        let position = position
            .with_context(|| format!("{}: {path} has no function {function}", self.name))?;

        text.insert_str(position, &format!("\n{code}\n"));
        *bytes = text.into_bytes();
        Ok(())
    }
}

/// Returns the position after the opening brace of the first function of this name that has a body.
fn body_start(text: &str, function: &str) -> Option<usize> {
    text.match_indices(&format!("fn {function}(")).find_map(|(start, _)| {
        let (signature, _) = text[start..].split_once("{\n")?;
        // A semicolon ends a declaration without a body, so the brace belongs to a later item.
        (!signature.contains(";\n")).then_some(start + signature.len() + 1)
    })
}

fn python_body_start(text: &str, function: &str) -> Option<usize> {
    let regions = starter::python::regions(text).ok()?;
    Some(regions.into_iter().find(|region| region.function == function)?.body.start)
}
