//! Turns the kit into one for the Raft of the paper: its tests' mode, its solution and its text.
//!
//! - Choice: the differences are [passages] in `labs/paper`, which are replaced
//!   before anything else is done with the kit's files.
//! - Reason: starters, the grader and mutants then need to know no more about the mode.
//! - Rejected: markers in the solution, which students would read; a second copy of it, which would
//!   drift.

use crate::open::HINTS_DIR;
use crate::passages::{self, Passages};
use anyhow::{Context, bail, ensure};
use labs::files::Files;
use labs::student_files::{self, PYTHON_CORE, StudentFiles};
use scenario::RaftMode;
use std::fmt;
use std::path::Path;
use toml_edit::{DocumentMut, Item};

/// The folder with the passages. It contains solution code, so no starter or bundle may have it.
pub const DIR: &str = "labs/paper/";
/// The file with the constant that both test programs read.
const MODE_FILE: &str = "raft/tables/src/mode.rs";
/// The value of that constant in a converted kit.
const PAPER_MODE: &str = "RaftMode::Paper";

/// A passage that its file no longer has, because somebody has rewritten that text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingPassage {
    /// The file in [`DIR`] that lists the passage.
    pub list: String,
    /// The file that lacks it.
    pub path: String,
    /// Its first line.
    pub start: String,
}

impl fmt::Display for MissingPassage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MissingPassage { list, path, start } = self;
        write!(f, "{path} lacks the passage that starts with `{start}`. Update it in {list}")
    }
}

/// Converts the kit's files to this mode. Returns the passages that pages, hints and the kit's
/// comments lack; their text stays as it is.
///
/// # Errors
/// Returns an error if the tests' mode or the solution cannot be converted.
pub fn convert(kit: &mut Files, mode: RaftMode) -> anyhow::Result<Vec<MissingPassage>> {
    if mode.requires_extensions() {
        return Ok(Vec::new());
    }
    set_mode(kit)?;

    let mut missing = Vec::new();
    let lists = Vec::from_iter(kit.keys().filter(|path| path.starts_with(DIR)).cloned());
    if lists.is_empty() {
        bail!("cannot use the Raft of the paper: {DIR} is missing. Restore it from the kit");
    }
    for list in lists {
        let passages: Passages = toml_edit::de::from_str(&read(kit, &list)?)
            .with_context(|| format!("cannot read {list}"))?;
        for (path, passages) in passages {
            // An instructor may have deleted a page.
            let mut text = if kit.contains_key(&path) { read(kit, &path)? } else { String::new() };
            for old in passages::replace(&mut text, &passages) {
                let start = old.trim().lines().next().unwrap_or_default().to_owned();
                missing.push(MissingPassage { list: list.clone(), path: path.clone(), start });
            }
            if let Some(bytes) = kit.get_mut(&path) {
                *bytes = text.into_bytes();
            }
        }
    }

    remove_hints_for_omitted_tests(kit, mode)?;

    // A solution with only some of its passages replaced would be wrong, or would not compile.
    let list = StudentFiles::parse(&read(kit, student_files::PATH)?)?;
    let is_solution = |path: &str| path == PYTHON_CORE || list.files().contains(path);
    if let Some(passage) = missing.iter().find(|passage| is_solution(&passage.path)) {
        bail!("cannot convert the solution to the Raft of the paper: {passage}");
    }
    Ok(missing)
}

/// Reads the files of the kit at `root`, converted to this mode.
///
/// # Errors
/// Returns an error if they cannot be read or [converted](convert).
pub fn kit_files(root: &Path, mode: RaftMode) -> anyhow::Result<Files> {
    let mut kit = crate::read_kit(root)?;
    convert(&mut kit, mode)?;
    Ok(kit)
}

/// Returns these files of the solution in this mode. That is quicker than converting the whole kit.
///
/// # Errors
/// See [`convert`].
pub fn solution(kit: &Files, paths: &[String], mode: RaftMode) -> anyhow::Result<Files> {
    let mut files = Files::new();
    for (path, bytes) in kit {
        let is_setting = [MODE_FILE, student_files::PATH].contains(&path.as_str());
        if is_setting || path.starts_with(DIR) || paths.contains(path) {
            files.insert(path.clone(), bytes.clone());
        }
    }
    convert(&mut files, mode)?;
    files.retain(|path, _| paths.contains(path));
    Ok(files)
}

/// Returns the mode of the tests in a starter or a kit.
pub fn mode_of(files: &Files) -> RaftMode {
    let is_paper = read(files, MODE_FILE).is_ok_and(|text| text.contains(PAPER_MODE));
    if is_paper { RaftMode::Paper } else { RaftMode::Thesis }
}

/// Checks that a course in this mode can have this part.
///
/// # Errors
/// Returns an error that names what the part needs.
pub fn check_part(mode: RaftMode, part: &str) -> anyhow::Result<()> {
    ensure!(
        mode.has_part(part),
        "{part} needs pre-vote and check-quorum, which `raft = \"{mode}\"` leaves out"
    );
    Ok(())
}

fn set_mode(kit: &mut Files) -> anyhow::Result<()> {
    let text = read(kit, MODE_FILE)?;
    let Some((before, after)) = text.split_once("RaftMode::Thesis") else {
        bail!("cannot set the tests' mode: {MODE_FILE} has been edited. Restore it from the kit");
    };
    kit.insert(MODE_FILE.to_owned(), format!("{before}{PAPER_MODE}{after}").into_bytes());
    Ok(())
}

fn remove_hints_for_omitted_tests(kit: &mut Files, mode: RaftMode) -> anyhow::Result<()> {
    let is_hints = |path: &&String| path.starts_with(HINTS_DIR) && path.ends_with(".toml");
    for path in Vec::from_iter(kit.keys().filter(is_hints).cloned()) {
        let mut hints: DocumentMut =
            read(kit, &path)?.parse().with_context(|| format!("cannot read {path}"))?;
        if let Some(tests) = hints.get_mut("test").and_then(Item::as_array_of_tables_mut) {
            tests.retain(|test| {
                test.get("name").and_then(Item::as_str).is_none_or(|name| mode.has_test(name))
            });
        }
        kit.insert(path, hints.to_string().into_bytes());
    }
    Ok(())
}

/// Returns a file's text with Unix line endings.
fn read(kit: &Files, path: &str) -> anyhow::Result<String> {
    let bytes = kit.get(path).with_context(|| format!("{path} does not exist"))?;
    let text = tracecheck::text::decode(bytes).with_context(|| format!("cannot read {path}"))?;
    Ok(text.replace("\r\n", "\n"))
}
