//! Checks that the lab 2 chapters correctly list which tests pass after each step.
//!
//! In a copy of the project, each student-written function can be disabled through an environment
//! variable, so one build serves all steps. After a step, the functions named in that step and in
//! all earlier steps and parts are treated as implemented. Labs 1 and 3 are not checked, because
//! students first write a simplified version there, which a switch cannot imitate.

use super::BOOK_DIR;
use super::tables::tests;
use crate::corpus::DEFAULT_PACKAGE;
use anyhow::Context;
use labs::error::CliError;
use labs::files::Files;
use labs::student_files::{self, StudentFiles};
use mutants::regions;
use mutants::tree::{BuildOutcome, Tree};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Environment variable that lists the disabled functions.
const DISABLED_FUNCTIONS_VAR: &str = "RAFTLAB_HIDDEN";
/// The function that reads the variable in the copy.
const SWITCH_SOURCE: &str = "
/// Returns whether this function counts as not implemented.
pub fn hidden(name: &str) -> bool {
    static HIDDEN: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    let all = HIDDEN.get_or_init(|| std::env::var(\"RAFTLAB_HIDDEN\").unwrap_or_default());
    all.split(',').any(|function| function == name)
}
";

/// A step of a chapter.
#[derive(Debug, Default, PartialEq, Eq)]
struct Step {
    title: String,
    functions: BTreeSet<String>,
    /// Name prefixes of the tests that pass from this step on; `None` means all remaining tests.
    passing_prefixes: Option<Vec<String>>,
}

/// Returns a message for every incorrect claim in lab 2's chapters.
pub(super) fn find_mismatches(root: &Path, files: &Files) -> Result<Vec<String>, CliError> {
    let text = files
        .get(student_files::PATH)
        .map(|bytes| String::from_utf8_lossy(bytes))
        .unwrap_or_default();
    let student_files = StudentFiles::parse(&text)?;
    let (instrumented, regions) = insert_switches(files)?;
    let mut tree = Tree::open(root, &instrumented)?;
    let program = match tree.build_with(&BTreeMap::new(), DEFAULT_PACKAGE, "switched")? {
        BuildOutcome::Suites(suites) if !suites.is_empty() => {
            let program = tree.root().join("switched");
            suites[0].binary.copy_to(&program)?;
            program
        }
        BuildOutcome::Suites(_) => {
            return Err(CliError::failed(
                "the package has no scenarios, so no step can be checked",
            ));
        }
        BuildOutcome::CompileError(errors) => {
            return Err(CliError::failed(format!(
                "the instrumented copy does not compile:\n{errors}"
            )));
        }
    };
    let folder = tree.root().join(DEFAULT_PACKAGE);
    let mut mismatches = Vec::new();
    for (index, part) in
        student_files.parts.iter().enumerate().filter(|(_, part)| part.lab.starts_with("lab2"))
    {
        let page = format!("{BOOK_DIR}src/{}.md", part.lab);
        let text = files.get(&page).map(|bytes| String::from_utf8_lossy(bytes)).unwrap_or_default();
        let later_parts: BTreeSet<&str> =
            student_files.parts[index + 1..].iter().map(|part| part.lab.as_str()).collect();
        let all_tests: BTreeSet<String> = tests(files).into_iter().map(|test| test.name).collect();
        let mut failing: BTreeSet<String> =
            all_tests.into_iter().filter(|name| name.starts_with(&part.lab)).collect();
        let mut implemented = BTreeSet::new();
        for step in steps(&text) {
            implemented.extend(step.functions.iter().cloned());
            let disabled = regions.iter().filter(|(lab, function)| {
                later_parts.contains(lab.as_str())
                    || (*lab == part.lab && !implemented.contains(function))
            });
            let disabled: Vec<String> =
                disabled.map(|(lab, function)| format!("{lab}:{function}")).collect();
            let passed = passing_tests(&program, &folder, &part.lab, &disabled.join(","))?;
            let expected: BTreeSet<String> = match &step.passing_prefixes {
                None => failing.clone(),
                Some(prefixes) => {
                    let is_listed = |name: &&String| {
                        prefixes.iter().any(|prefix| name.starts_with(prefix.as_str()))
                    };
                    failing.iter().filter(is_listed).cloned().collect()
                }
            };
            let now: BTreeSet<String> = failing.intersection(&passed).cloned().collect();
            let format_mismatch = |name: &String, detail| {
                format!("{page}: after \"{}\", {name} {detail}", step.title)
            };
            mismatches.extend(
                expected.difference(&now).map(|name| format_mismatch(name, "does not pass yet")),
            );
            let unlisted_detail = "passes, but the step does not list it";
            mismatches.extend(
                now.difference(&expected).map(|name| format_mismatch(name, unlisted_detail)),
            );
            failing.retain(|name| !now.contains(name));
        }
    }
    Ok(mismatches)
}

/// Returns the steps of a chapter.
fn steps(page: &str) -> Vec<Step> {
    let section =
        page.split("## In small steps").nth(1).and_then(|rest| rest.split("\n## ").next());
    let mut steps: Vec<Step> = Vec::new();
    let code_spans_in =
        |text: &str| text.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
    for line in section.unwrap_or_default().lines() {
        if let Some(title) = line.strip_prefix("### ") {
            steps.push(Step { title: title.to_owned(), ..Step::default() });
        }
        let Some(step) = steps.last_mut() else { continue };
        if let Some(rest) = line.strip_prefix("- `") {
            step.functions
                .extend(code_spans_in(&format!("`{}", rest.split(':').next().unwrap_or_default())));
        } else if let Some(passes) = line.strip_prefix("**Passes now:**") {
            step.passing_prefixes =
                Some(code_spans_in(passes)).filter(|prefixes| !prefixes.is_empty());
        }
    }
    steps
}

/// Returns the files with a switch inserted into every region, and the regions by part and
/// function.
fn insert_switches(files: &Files) -> Result<(Files, BTreeSet<(String, String)>), CliError> {
    let mut instrumented = files.clone();
    let mut functions = BTreeSet::new();
    let source_dir = format!("{DEFAULT_PACKAGE}/src/");
    for (path, bytes) in
        files.iter().filter(|(path, _)| path.starts_with(&source_dir) && path.ends_with(".rs"))
    {
        let text = String::from_utf8_lossy(bytes);
        let regions = regions::find(&text).map_err(|error| {
            CliError::failed(format!("{path}:{}: {}", error.line, error.message))
        })?;
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        for region in regions {
            // The body starts after the first line below the marker that ends with `{`.
            let Some(line) = lines[region.line..].iter_mut().find(|line| line.ends_with('{'))
            else {
                continue;
            };
            let name = format!("{}:{}", region.lab, region.function);
            line.push_str(&format!(
                " if labrpc::hidden({name:?}) {{ labrpc::not_implemented!({name:?}) }}"
            ));
            functions.insert((region.lab, region.function));
        }
        instrumented.insert(path.clone(), (lines.join("\n") + "\n").into_bytes());
    }
    let library = instrumented.get_mut("labrpc/src/lib.rs");
    let library = library.ok_or_else(|| {
        CliError::failed("labrpc has no library file, so functions cannot be disabled")
    })?;
    library.extend_from_slice(SWITCH_SOURCE.as_bytes());
    Ok((instrumented, functions))
}

/// Returns the tests in this part that pass when these functions are treated as unimplemented.
fn passing_tests(
    program: &PathBuf,
    folder: &Path,
    part: &str,
    disabled: &str,
) -> Result<BTreeSet<String>, CliError> {
    let mut tests = Command::new(program);
    tests.arg(part).current_dir(folder).env(DISABLED_FUNCTIONS_VAR, disabled).stderr(Stdio::null());
    let output = tests.output().context("cannot start the test program")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let passed = text.lines().filter_map(|line| line.strip_prefix("test ")?.strip_suffix("... ok"));
    Ok(passed.map(|name| name.trim().to_owned()).collect())
}
