//! Checks that each chapter correctly lists which tests pass after each step.
//!
//! In a copy of the project, an environment variable turns each student-written function into a
//! stub, so one build serves all steps. After a step, the functions named in that step and in all
//! earlier steps and parts are implemented. A function that students come back to is replaced by
//! its version in `grading/drafts.toml` until they do.
//!
//! Each stub and each draft has a *switch*: a name that the variable lists while it is in use.

use super::BOOK_DIR;
use crate::attempt::{self, Limits};
use crate::edit::{self, Edit};
use anyhow::{Context, bail};
use labs::error::CliError;
use labs::files::Files;
use labs::fingerprint;
use labs::run::Suite;
use labs::student_files::{self, StudentFiles};
use mutator::regions;
use mutator::tree::{BuildOutcome, Tree};
use scenario::last_result::SEEDS;
use scenario::{RaftMode, StepClaim};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const DRAFTS_PATH: &str = "grading/drafts.toml";
/// The internal environment variable that lists the switches that are on.
const SWITCHES_VAR: &str = "RAFTLAB_SWITCHES";

/// A step of a chapter.
struct Step {
    title: String,
    /// The switches that this step turns off.
    switches: Vec<String>,
    claim: StepClaim,
}

/// The students' files, with switches.
struct SwitchedFiles {
    texts: BTreeMap<String, String>,
    switches: BTreeSet<String>,
}

/// Returns a message for every incorrect claim in the chapters. `files` are those of this mode.
pub(super) fn find_mismatches(
    root: &Path,
    files: &Files,
    mode: RaftMode,
) -> Result<Vec<String>, CliError> {
    let mut parts = StudentFiles::parse(&text(files, student_files::PATH))?.parts;
    parts.retain(|part| mode.has_part(&part.lab));
    let SwitchedFiles { texts, mut switches } = insert_switches(files)?;
    let mut tree = Tree::open(root, files)?;
    let suites = build_all_packages(&mut tree, &texts)?;

    // Go through the course with all switches on at first, and turn them off step by step.
    let mut mismatches = Vec::new();
    for part in parts {
        let page = format!("{BOOK_DIR}src/{}.md", part.lab);
        let scenarios = suites.iter().flat_map(|suite| &suite.scenarios);
        let mut failing: BTreeSet<String> = scenarios
            .filter(|scenario| scenario.part == part.lab)
            .map(|scenario| scenario.name.clone())
            .collect();
        for step in steps(&part.lab, &text(files, &page)) {
            let mut report = |problem: String| {
                mismatches.push(format!("{page}: after \"{}\", {problem}", step.title));
            };
            for switch in &step.switches {
                let was_on = switches.remove(switch);
                if !was_on && switch.starts_with("draft") {
                    report(format!("{DRAFTS_PATH} lacks the {switch}"));
                }
            }

            // Compare what the step claims with the tests that failed before it.
            let still_failing = failing_tests(&suites, &failing, &switches)?;
            for name in &failing {
                let should_pass = step.claim.covers(name);
                match still_failing.get(name) {
                    Some(cause) if should_pass => {
                        report(format!("{name} does not pass yet: {cause}"))
                    }
                    None if !should_pass => report(format!("{name} passes, but is not listed")),
                    _ => {}
                }
            }
            failing = still_failing.into_keys().collect();
        }
    }
    Ok(mismatches)
}

/// Builds the tests of every package, with these files replaced.
fn build_all_packages(
    tree: &mut Tree<'_>,
    texts: &BTreeMap<String, String>,
) -> Result<Vec<Suite>, CliError> {
    let mut suites = Vec::new();
    for package in fingerprint::packages(tree.files()) {
        match tree.build_with(texts, &package, &format!("switched-{package}"))? {
            BuildOutcome::Suites(built) => suites.extend(built),
            BuildOutcome::CompileError(errors) => {
                return Err(CliError::failed(format!("{DRAFTS_PATH} does not compile:\n{errors}")));
            }
        }
    }
    Ok(suites)
}

fn text(files: &Files, path: &str) -> String {
    files.get(path).map(|bytes| String::from_utf8_lossy(bytes).into_owned()).unwrap_or_default()
}

/// Returns the steps of a chapter. A short chapter may have a single step without a heading.
fn steps(part: &str, page: &str) -> Vec<Step> {
    let section =
        page.split("## In small steps").nth(1).and_then(|rest| rest.split("\n## ").next());
    let mut steps: Vec<Step> = Vec::new();
    for text in section.unwrap_or_default().split("\n### ") {
        let step = parse_step(part, text);
        if !step.switches.is_empty() {
            steps.push(step);
        } else if let Some(earlier) = steps.last_mut()
            && !earlier.claim.lists_exceptions
            && !step.claim.lists_exceptions
        {
            // This step extends the earlier one's functions, which the solution has only in their
            // final form. So the claims are checked together.
            earlier.claim.tests.extend(step.claim.tests);
        }
    }
    steps
}

/// Parses the text of a step, which starts with its title.
fn parse_step(part: &str, text: &str) -> Step {
    let title = text.lines().next().unwrap_or_default().to_owned();
    let claim = StepClaim::find_all(text).into_iter().next().unwrap_or_default();
    let mut step = Step { title, switches: Vec::new(), claim };

    // A list item names functions before its colon. With ", again", students come back to the
    // first one and replace its draft.
    for item in text.lines().filter(|line| line.starts_with("- `")) {
        let head = item.split(':').next().unwrap_or_default();
        let functions = code_spans(head);
        if head.contains("`, again") {
            if let Some(function) = functions.first() {
                step.switches.push(switch("draft", part, function));
            }
        } else {
            step.switches.extend(functions.iter().map(|function| switch("stub", part, function)));
        }
    }
    step
}

/// Returns the pieces of text between backticks.
fn code_spans(text: &str) -> Vec<String> {
    text.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Returns the name of a switch. `kind` is `stub` or `draft`, and starts the name.
fn switch(kind: &str, part: &str, function: &str) -> String {
    format!("{kind} of `{function}` for {part}")
}

/// Returns a Rust expression that is true if a switch is on.
fn condition(switch: &str) -> String {
    format!(
        "({{ static ON: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| \
         std::env::var({SWITCHES_VAR:?}).unwrap().split(',').any(|name| name == {switch:?})); \
         *ON }})"
    )
}

/// Adds the drafts to the students' files, and a stub to each of their functions.
fn insert_switches(files: &Files) -> anyhow::Result<SwitchedFiles> {
    let drafts_by_part: BTreeMap<String, Vec<Edit>> =
        toml_edit::de::from_str(&text(files, DRAFTS_PATH)).context(DRAFTS_PATH)?;
    let mut switches = BTreeSet::new();
    let mut edits = Vec::new();
    for (part, drafts) in drafts_by_part {
        for draft in drafts {
            let name = switch("draft", &part, draft.item.rsplit("::").next().unwrap_or_default());
            edits.push(Edit { new: draft.new.replace("IS_DRAFT", &condition(&name)), ..draft });
            switches.insert(name);
        }
    }
    let mut texts = edit::apply(&edits, files).context(DRAFTS_PATH)?;

    // Make each function run its stub while its switch is on.
    let parts = StudentFiles::parse(&text(files, student_files::PATH))?.parts;
    for path in parts.into_iter().flat_map(|part| part.files).collect::<BTreeSet<_>>() {
        let source = texts.remove(&path).unwrap_or_else(|| text(files, &path));
        let regions = match regions::find(&source) {
            Ok(regions) => regions,
            Err(error) => bail!("{path}:{}: {}", error.line, error.message),
        };
        let name = |region: &regions::Region| switch("stub", &region.lab, &region.function);
        switches.extend(regions.iter().map(name));
        let switched = regions::replace_bodies(&source, &regions, |region, body| {
            format!("{{ if {} {} else {body} }}", condition(&name(region)), regions::stub(region))
        });
        texts.insert(path, switched);
    }
    Ok(SwitchedFiles { texts, switches })
}

/// Runs these tests as `cargo test` does, and returns those that fail, with the cause.
fn failing_tests(
    suites: &[Suite],
    tests: &BTreeSet<String>,
    switches: &BTreeSet<String>,
) -> Result<BTreeMap<String, String>, CliError> {
    let switches = Vec::from_iter(switches.iter().cloned()).join(",");
    let suites: Vec<Suite> =
        suites.iter().map(|suite| suite.with_variable(SWITCHES_VAR, &switches)).collect();
    let limits = Limits::new(SEEDS, 1);
    let attempt = attempt::run_matching(&suites, SEEDS, limits, |test| tests.contains(&test.name))?;
    let findings = attempt.findings.iter();
    Ok(findings.map(|finding| (finding.scenario.clone(), finding.message().to_owned())).collect())
}
