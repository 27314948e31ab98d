//! Attributes compile errors to a student's files.

use crate::cargo;
use crate::files::Files;
use crate::points::{Test, TestResult};
use crate::signatures;
use crate::student_files::StudentFiles;
use std::collections::BTreeMap;

/// A compiler error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompileError {
    /// The location and the first line.
    pub summary: String,
    /// The complete message.
    pub full: String,
}

impl CompileError {
    /// Returns the result of a test that needs the file with this error.
    pub fn to_result(&self, test: &Test) -> TestResult {
        TestResult {
            report: Some(format!("The code does not compile:\n\n{}", self.full)),
            cause: Some("does not compile".to_owned()),
            ..TestResult::not_run(test, &format!("does not compile: {}", self.summary))
        }
    }
}

/// Returns the errors in cargo's JSON messages, each with its file. An error inside a macro is
/// attributed to the call site.
pub fn errors(messages: &str) -> Vec<(String, CompileError)> {
    let mut errors = Vec::new();
    for error in cargo::diagnostics(messages).filter(|diagnostic| diagnostic.level == "error") {
        let Some(span) = error.primary_span().and_then(|span| span.with_call_sites().last()) else {
            continue;
        };
        let path = span.file_name.replace('\\', "/");
        let summary = format!("{path}:{}: {}", span.line_start, error.message);
        errors.push((path, CompileError { summary, full: error.rendered.trim_end().to_owned() }));
    }
    errors
}

/// Returns all that a failed build has reported: the errors in cargo's JSON messages, and then
/// `stderr`. Those of the linker, for example, belong to no file and are not among [`errors`].
pub fn full_output(messages: &str, stderr: &[u8]) -> String {
    let errors = cargo::diagnostics(messages).filter(|error| error.level.starts_with("error"));
    errors.map(|error| error.rendered).collect::<String>() + &String::from_utf8_lossy(stderr)
}

/// Returns the students' files that prevent the tree from compiling, each with the error to report.
/// `stub_of` returns the starter's version of a file.
pub fn culprits(
    list: &StudentFiles,
    files: &Files,
    errors: &[(String, CompileError)],
    stub_of: impl Fn(&str) -> Option<Vec<u8>>,
) -> BTreeMap<String, CompileError> {
    // Blame each student's file that has an error, with its first one.
    let mut culprits = BTreeMap::new();
    for (path, error) in errors.iter().filter(|(path, _)| files.contains_key(path)) {
        culprits.entry(path.clone()).or_insert_with(|| error.clone());
    }
    if !culprits.is_empty() {
        return culprits;
    }

    // The errors are all in the kit's files. Blame the files that lack an item that the kit uses.
    for (path, bytes) in files {
        if let Some(message) = stub_of(path).and_then(|stub| missing_item(&stub, bytes)) {
            let message = format!(
                "{path}: the kit uses an item that this file no longer provides: {message}"
            );
            culprits.insert(path.clone(), CompileError { full: message.clone(), summary: message });
        }
    }

    // As a last resort, blame the last file, on which the fewest parts depend.
    if culprits.is_empty()
        && let (Some(path), Some((_, error))) = (last_file(list, files), errors.first())
    {
        culprits.insert(path, error.clone());
    }

    culprits
}

/// Returns the last student file in course order.
fn last_file(list: &StudentFiles, files: &Files) -> Option<String> {
    let mut paths = list.parts.iter().rev().flat_map(|part| part.files.iter().rev());
    paths.find(|path| files.contains_key(*path)).cloned()
}

/// Describes the first item of the stub that is missing from a student's file.
fn missing_item(stub: &[u8], file: &[u8]) -> Option<String> {
    let interface_of = |bytes| signatures::interface(&String::from_utf8_lossy(bytes)).ok();
    signatures::missing(&interface_of(stub)?, &interface_of(file)?).into_iter().next()
}
