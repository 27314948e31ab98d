//! Secret tests: the scripts and scenarios in `labs/secret`, which no starter contains.
//!
//! A file's name is the test's, and starts with its part. Its first comment says what it tests. The
//! test programs have an empty module `secret`, which [`program_files`] replaces.

use super::{find, read_file, stored_tests};
use anyhow::{Context, bail, ensure};
use labs::files::Files;
use labs::student_files::StudentFiles;
use labs::syllabus::SECRET_SOURCE;
use scenario::line::Listed;
use std::collections::BTreeMap;
use std::path::Path;

/// The folder, relative to the workspace root.
pub const DIR: &str = "labs/secret";

/// A secret test.
#[derive(Clone, Debug)]
pub struct SecretTest {
    /// Its name, part and default points.
    pub listed: Listed,
    /// The name of its file.
    pub file: String,
    /// The contents of its file.
    pub text: String,
    /// The folder of the test program that runs it.
    program_dir: &'static str,
}

/// Reads the secret tests of the workspace at `root`, ordered by name.
///
/// # Errors
/// Returns an error for a file that is not a test, so that none is skipped by accident.
pub fn load(root: &Path, list: &StudentFiles) -> anyhow::Result<Vec<SecretTest>> {
    let Some(folder) = find(root, DIR)? else { return Ok(Vec::new()) };
    let mut names: Vec<String> = stored_tests(root)?.into_iter().map(|test| test.name).collect();
    let mut tests = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(|| format!("cannot read {DIR}"))? {
        let entry = entry.with_context(|| format!("cannot read {DIR}"))?;
        let file = entry.file_name().to_string_lossy().into_owned();
        // Skip notes, and what editors and file managers leave behind.
        if file.starts_with('.') || file.ends_with('~') || file.to_lowercase().ends_with(".md") {
            continue;
        }
        let test = read(&entry.path(), &file, list, &names)
            .with_context(|| format!("invalid secret test {DIR}/{file}"))?;
        names.push(test.listed.name.clone());
        tests.push(test);
    }
    tests.sort_by(|left, right| left.file.cmp(&right.file));
    Ok(tests)
}

/// Reads one test. Its name must differ from the `taken_names`.
fn read(
    path: &Path,
    file: &str,
    list: &StudentFiles,
    taken_names: &[String],
) -> anyhow::Result<SecretTest> {
    let file = file.to_lowercase().replace(['-', ' '], "_");
    let (name, is_script) = match file.rsplit_once('.') {
        Some((name, "script")) => (name, true),
        Some((name, "rs")) => (name, false),
        _ => bail!("expected a file that ends in .script or .rs. Rename it, or move it elsewhere"),
    };
    let is_identifier = name.chars().all(|ch| ch.is_ascii_alphanumeric() || ch == '_');
    let part = match name.split_once('_') {
        Some((part, _)) if is_identifier => part,
        _ => bail!("expected a part and a name in ASCII, such as lab2a_old_vote.script. Rename it"),
    };

    // The part must exist, and support this kind of test.
    list.position(part)?;
    ensure!(!taken_names.iter().any(|taken| taken == name), "{name} already exists. Rename it");
    // Rubrics and stored grades would take it for the renamed test.
    let current = scenario::current_name(name);
    ensure!(current == name, "{name} matches a former name of {current}. Rename it");
    ensure!(list.project_of(part).is_none(), "{part} is a project, which cannot have secret tests");
    let is_raft = list.needs_only_raft(part);
    ensure!(is_raft || !is_script, "scripts only test labs 2 and 4. Write a scenario for {part}");

    let (text, _) = read_file(path)?;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let listed = Listed {
        name: name.to_owned(),
        part: part.to_owned(),
        sentence: first_comment(&text, if is_script { "#" } else { "//!" })?,
        source: SECRET_SOURCE.to_owned(),
        points: 1,
        rules: Vec::new(),
        seeded: !is_script,
    };
    let program_dir = if is_raft { "raft/tests/labs" } else { "kvserver/tests/labs" };
    Ok(SecretTest { listed, file, text, program_dir })
}

/// Returns the first paragraph of the comment at the top.
fn first_comment(text: &str, marker: &str) -> anyhow::Result<String> {
    let comment = text.trim_start().lines().map_while(|line| line.strip_prefix(marker));
    let lines: Vec<&str> = comment.map(str::trim).take_while(|line| !line.is_empty()).collect();
    ensure!(
        !lines.is_empty(),
        "it has no description. Start it with a `{marker}` line that tells students what it tests"
    );
    Ok(lines.join(" "))
}

/// Returns the files that add these tests to a starter's test programs.
pub fn program_files(tests: &[SecretTest]) -> Files {
    let mut by_program: BTreeMap<&str, Vec<&SecretTest>> = BTreeMap::new();
    let mut files = Files::new();
    for test in tests {
        by_program.entry(test.program_dir).or_default().push(test);
        files
            .insert(format!("{}/secret/{}", test.program_dir, test.file), test.text.clone().into());
    }
    for (program_dir, tests) in by_program {
        files.insert(format!("{program_dir}/secret.rs"), module(&tests).into_bytes());
    }
    files
}

/// Returns the source of a test program's module `secret`.
fn module(tests: &[&SecretTest]) -> String {
    let mut modules = String::new();
    let mut scenarios = String::new();
    for SecretTest { listed, file, program_dir, .. } in tests {
        let Listed { name, part, sentence, source, points, seeded, .. } = listed;
        // A scenario has seeds and is a Rust module. A script has none, and is included as text.
        let run = if *seeded {
            modules += &format!("mod {name};\n");
            format!("|seed| {name}::run({name:?}, seed)")
        } else {
            format!(
                "|_| crate::script::play({name:?}, {source:?}, \
                 Some(\"{program_dir}/secret/{file}\"), include_str!(\"secret/{file}\"))"
            )
        };
        scenarios += &format!(
            "        scenario::Scenario {{ name: {name:?}, part: {part:?}, sentence: {sentence:?}, \
             source: {source:?}, points: {points}, rules: &[], seeded: {seeded}, run: {run} }},\n"
        );
    }
    format!(
        "//! The course's secret tests.\n\n{modules}\n#[rustfmt::skip]\npub(crate) fn scenarios() -> \
         Vec<scenario::Scenario> {{\n    vec![\n{scenarios}    ]\n}}\n"
    )
}
