//! The corpus: mutants in `grading/mutants` and correct variants in `grading/variants`, one file
//! each.
//!
//! The id of a mutant or variant is its file name without the extension: `01-votes-twice`,
//! `small-chunks`. The subfolders, one for each lab, have no meaning, and a file need not be in one.
//! Reading the corpus verifies that every edit applies to the workspace and every expected rule
//! exists.

use crate::edit::{self, Change, Edit, Sources};
use anyhow::{Context, anyhow, bail};
use labs::error::CliError;
use labs::files::Files;
use labs::student_files::{self, StudentFiles};
use labs::{fingerprint, suggest};
use scenario::RaftMode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};

/// Directory of the mutants.
pub const MUTANTS_DIR: &str = "grading/mutants";
/// Directory of the correct variants.
pub const VARIANTS_DIR: &str = "grading/variants";
/// The default package for mutants and variants. It is the only package that supports exploration,
/// and it also runs the demos.
pub const DEFAULT_PACKAGE: &str = "raft";

/// A bug planted in the reference.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mutant {
    /// Its number and name, such as `01-votes-twice`.
    #[serde(skip)]
    pub id: String,
    /// The package whose scenarios test it.
    #[serde(default = "default_package")]
    pub package: String,
    /// A one-sentence description of the bug.
    #[serde(rename = "sentence")]
    pub description: String,
    /// The section of the paper or the book that the bug violates, for example `§5.2`.
    pub paper: String,
    /// The rules and scenarios expected to catch it; at least one of them must. Empty only if it is
    /// `equivalent`.
    #[serde(default)]
    pub expect: Vec<String>,
    /// The part in which it must cost points. By default, the last part in which students write one
    /// of the edited functions; `None` if the kit provides all of them.
    pub part: Option<String>,
    /// For an equivalent mutant: why no run can distinguish it from the reference. Every scenario
    /// must then pass.
    pub equivalent: Option<String>,
    /// Why a course with `raft = "paper"` need not catch it. It must then cost no points in its own
    /// part in that mode.
    pub exempt_in_paper_mode: Option<String>,
    /// Whether it edits a kit file rather than a student file.
    #[serde(skip)]
    pub kit: bool,
    /// The bounds within which exploration must catch it. If it is `equivalent`, exploration must
    /// find no difference within those bounds.
    pub explore: Option<String>,
    /// Its edits.
    #[serde(rename = "edit", default)]
    pub edits: Vec<Edit>,
}

/// A correct solution that differs from the reference; every scenario must accept it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Variant {
    /// Its name, such as `small-chunks`.
    #[serde(skip)]
    pub id: String,
    /// The package whose scenarios test it.
    #[serde(default = "default_package")]
    pub package: String,
    /// A one-sentence description of the difference.
    #[serde(rename = "sentence")]
    pub description: String,
    /// Why it is correct, with the passage of the paper that permits it.
    #[serde(rename = "allows")]
    pub justification: String,
    /// The mode of the tests that must accept it.
    #[serde(default)]
    pub raft: RaftMode,
    /// Whether it starts from the thesis reference instead of the paper's solution.
    #[serde(default)]
    pub thesis_reference: bool,
    /// The variants whose edits come before its own. Each is applied once.
    #[serde(default)]
    pub with: Vec<String>,
    /// The tests that it must fail, because they demand speed, or code of a later lab.
    #[serde(default)]
    pub fails: Vec<String>,
    /// Its edits. Once the corpus is read, they include those that it starts from.
    #[serde(rename = "edit", default)]
    pub edits: Vec<Edit>,
}

fn default_package() -> String {
    DEFAULT_PACKAGE.to_owned()
}

impl Mutant {
    /// Returns the mutant's name, package and edits.
    pub fn change(&self) -> Change<'_> {
        Change { id: &self.id, package: &self.package, edits: &self.edits }
    }
}

impl Variant {
    /// Returns the variant's name, package and edits.
    pub fn change(&self) -> Change<'_> {
        Change { id: &self.id, package: &self.package, edits: &self.edits }
    }
}

/// Reads the mutants from these workspace files, ordered by number.
///
/// # Errors
/// Returns an error that names the file of the first invalid mutant.
pub fn mutants(files: &Files) -> Result<Vec<Mutant>, CliError> {
    let text = files
        .get(student_files::PATH)
        .map(|bytes| String::from_utf8_lossy(bytes))
        .unwrap_or_default();
    let student_files = StudentFiles::parse(&text).map_err(CliError::usage)?;
    let student_paths = student_files.files();
    let sources = Sources::parse(files).map_err(CliError::usage)?;
    let scenarios = scenarios_by_package(files);
    let parts = parts_of_functions(files, &student_files);

    let mut mutants: BTreeMap<u32, Mutant> = BTreeMap::new();
    for Entry { id, path, content: mut mutant } in read::<Mutant>(files, MUTANTS_DIR)? {
        edit::assign(&mut mutant.edits, &mutant.package);
        let file_error = |error| invalid_file_error(path, error);
        let number = number(&id)
            .context(
                "the file name must be at least two digits followed by words, for example \
                 01-votes-twice",
            )
            .map_err(file_error)?;
        check(&mutant, &scenarios).map_err(file_error)?;

        let edited = edited_files(&mutant.edits, &sources).map_err(file_error)?;
        let kit = edited.iter().any(|file| !student_paths.contains(&file.as_str()));
        let part = own_part(&mutant, &edited, &parts);
        if let Some(part) = &part {
            check_part(part, &mutant.package, &scenarios).map_err(file_error)?;
        }

        if let Some(other) = mutants.get(&number) {
            return Err(file_error(anyhow!(
                "{} has the same number; choose a different one",
                other.id
            )));
        }
        mutants.insert(number, Mutant { id, kit, part, ..mutant });
    }
    Ok(mutants.into_values().collect())
}

/// The part in which students write each function, by file and unqualified name.
type Parts = BTreeMap<(String, String), String>;

fn parts_of_functions(files: &Files, student_files: &StudentFiles) -> Parts {
    let mut parts = Parts::new();
    for path in student_files.files() {
        let text = files.get(path).map(|bytes| String::from_utf8_lossy(bytes)).unwrap_or_default();
        // `cargo labs check-starter` reports invalid markers.
        for region in mutator::regions::find(&text).unwrap_or_default() {
            parts.insert((path.to_owned(), region.function), region.lab);
        }
    }
    parts
}

/// Returns the part in which a mutant must cost points; see [`Mutant::part`].
fn own_part(mutant: &Mutant, edited_files: &[String], parts: &Parts) -> Option<String> {
    if mutant.part.is_some() || mutant.equivalent.is_some() {
        return mutant.part.clone();
    }

    // Find the last part among those of the edited functions. The parts' names sort in the order of
    // the course, and `None`, for a function of the kit, sorts before all of them.
    let mut last_part = None;
    for edit in &mutant.edits {
        let function = edit.item.rsplit("::").next().unwrap_or_default();
        for file in edited_files {
            last_part = last_part.max(parts.get(&(file.clone(), function.to_owned())));
        }
    }
    last_part.cloned()
}

/// Rejects a part that has no tests in this package.
fn check_part(part: &str, package: &str, scenarios: &Scenarios) -> anyhow::Result<()> {
    let prefix = format!("{part}_");
    if scenarios[package].iter().any(|name| name.starts_with(&prefix)) {
        return Ok(());
    }
    bail!(
        "the mutant must cost points in {part}, but the package {package} has no tests of that \
         part; change `package`, or set `part` to the first part in which the bug does harm"
    )
}

/// Reads the variants of the default mode from these workspace files.
///
/// # Errors
/// Returns an error that names the file of the first invalid variant.
pub fn variants(files: &Files) -> Result<Vec<Variant>, CliError> {
    variants_in(files, RaftMode::default())
}

/// Like [`variants`], for any mode. Their edits apply to the files after [`convert`].
pub fn variants_in(files: &Files, mode: RaftMode) -> Result<Vec<Variant>, CliError> {
    let mut files = files.clone();
    let thesis = convert(&mut files, mode)?;
    let sources = Sources::parse(&files).map_err(CliError::usage)?;
    let tests = scenarios_by_package(&files).into_values().collect::<Vec<_>>().concat();
    let mut entries = read::<Variant>(&files, VARIANTS_DIR)?;
    entries.retain(|entry| entry.content.raft == mode);

    let mut variants = Vec::new();
    for Entry { id, path, content: variant } in &entries {
        let file_error = |error| invalid_file_error(path, error);
        check_package(&variant.package, &fingerprint::packages(&files)).map_err(file_error)?;
        if let Some(name) = variant.fails.iter().find(|name| !tests.contains(name)) {
            return Err(file_error(anyhow!("in `fails`: {}", suggest::unknown_test(name, &tests))));
        }
        let mut edits =
            all_edits(id, &entries, &thesis, &mut BTreeSet::new()).map_err(file_error)?;
        edit::assign(&mut edits, &variant.package);
        edited_files(&edits, &sources).map_err(file_error)?;
        variants.push(Variant { id: id.clone(), edits, ..variant.clone() });
    }
    Ok(variants)
}

/// Converts the kit's files to this mode. Returns the edits that restore the thesis reference.
///
/// # Errors
/// Returns an error if the solution cannot be converted.
pub fn convert(files: &mut Files, mode: RaftMode) -> Result<Vec<Edit>, CliError> {
    let original = files.clone();
    starter::paper::convert(files, mode).map_err(CliError::usage)?;

    let mut edits = Vec::new();
    for (path, bytes) in original {
        if path.starts_with("raft/src/core/") && files.get(&path) != Some(&bytes) {
            let new = String::from_utf8_lossy(&bytes).into_owned();
            edits.push(Edit { item: path, new, ..Edit::default() });
        }
    }
    Ok(edits)
}

/// Returns a variant's edits, after those that it starts from. Skips the variants in `applied`.
fn all_edits<'a>(
    id: &'a str,
    entries: &'a [Entry<'_, Variant>],
    thesis: &[Edit],
    applied: &mut BTreeSet<&'a str>,
) -> anyhow::Result<Vec<Edit>> {
    let Some(Entry { content: variant, .. }) = entries.iter().find(|entry| entry.id == id) else {
        bail!("unknown variant `{id}` in `with`; name a variant with the same value of `raft`");
    };
    if !applied.insert(id) {
        return Ok(Vec::new());
    }

    let mut edits = if variant.thesis_reference { thesis.to_vec() } else { Vec::new() };
    for other in &variant.with {
        edits.extend(all_edits(other, entries, thesis, applied)?);
    }
    edits.extend_from_slice(&variant.edits);
    Ok(edits)
}

/// Returns how many variants belong to the paper mode, without checking their edits.
pub(crate) fn paper_variant_count(files: &Files) -> usize {
    let entries = read::<Variant>(files, VARIANTS_DIR).unwrap_or_default();
    entries.iter().filter(|entry| entry.content.raft == RaftMode::Paper).count()
}

pub(crate) fn invalid_file_error(path: &str, error: anyhow::Error) -> CliError {
    CliError::usage(format!("{path}: {error:#}"))
}

/// Returns the id of the mutant or variant at `path`, if that is a TOML file below `folder`.
pub fn id_in<'a>(folder: &str, path: &'a str) -> Option<&'a str> {
    let relative_path = path.strip_prefix(folder)?.strip_prefix('/')?;
    relative_path.rsplit('/').next()?.strip_suffix(".toml")
}

/// Returns the ids of the files below a folder, without reading them.
pub fn ids<'a>(files: &'a Files, folder: &str) -> BTreeSet<&'a str> {
    files.keys().filter_map(|path| id_in(folder, path)).collect()
}

/// The file of a mutant or variant.
pub(crate) struct Entry<'a, T> {
    pub(crate) id: String,
    pub(crate) path: &'a str,
    pub(crate) content: T,
}

/// Reads every TOML file below a folder, ordered by id.
pub(crate) fn read<'a, T: DeserializeOwned>(
    files: &'a Files,
    folder: &str,
) -> Result<Vec<Entry<'a, T>>, CliError> {
    let mut entries = BTreeMap::new();
    for (path, bytes) in files {
        let Some(id) = id_in(folder, path) else { continue };
        let content = toml_edit::de::from_slice(bytes).map_err(|error| {
            let cause = error.to_string();
            invalid_file_error(path, anyhow!("cannot read the file: {}", cause.trim_end()))
        })?;
        if let Some(other) = entries.insert(id, Entry { id: id.to_owned(), path, content }) {
            let error = anyhow!("{} has the same name; rename or delete one of them", other.path);
            return Err(invalid_file_error(path, error));
        }
    }
    if entries.is_empty() {
        return Err(CliError::usage(format!(
            "{folder} contains no .toml files, so there is nothing to run"
        )));
    }
    Ok(entries.into_values().collect())
}

/// Returns the number at the start of a mutant's id.
fn number(id: &str) -> Option<u32> {
    let (number, words) = id.split_once('-')?;
    let is_numeric = number.len() >= 2 && number.bytes().all(|byte| byte.is_ascii_digit());
    if !is_numeric || words.is_empty() {
        return None;
    }
    number.parse().ok()
}

/// Names of scenarios, by package.
type Scenarios = BTreeMap<String, Vec<String>>;

fn scenarios_by_package(files: &Files) -> Scenarios {
    let mut by_package = Scenarios::new();
    for package in fingerprint::packages(files) {
        let names = scenarios(files, &package).into_iter().collect();
        by_package.insert(package, names);
    }
    by_package
}

/// Rejects a mutant whose fields contradict each other or refer to something that does not exist.
fn check(mutant: &Mutant, scenarios: &Scenarios) -> anyhow::Result<()> {
    check_package(&mutant.package, &scenarios.keys().cloned().collect::<Vec<_>>())?;
    mutant.expect.iter().try_for_each(|name| check_expected(name, &scenarios[&mutant.package]))?;

    let is_equivalent = mutant.equivalent.is_some();
    if !is_equivalent && mutant.expect.is_empty() {
        bail!("`expect` is missing; name the rule or scenario that must catch the mutant");
    }
    if is_equivalent && !mutant.expect.is_empty() {
        bail!(
            "`expect` conflicts with `equivalent`, because an equivalent mutant cannot be caught; \
             remove one of them"
        );
    }
    if is_equivalent && mutant.explore.is_none() {
        bail!(
            "`equivalent` requires `explore`: specify the bounds within which the behaviour is the \
             same"
        );
    }
    if mutant.explore.is_some() && mutant.package != DEFAULT_PACKAGE {
        bail!("`explore` is only supported for raft; remove it");
    }
    Ok(())
}

fn check_package(package: &String, packages: &[String]) -> anyhow::Result<()> {
    if packages.contains(package) {
        return Ok(());
    }
    bail!(
        "unknown package `{package}`, or it has no scenarios; packages with scenarios: {}",
        packages.join(" and ")
    )
}

/// Rejects a name that is neither a rule nor one of these scenarios.
fn check_expected(expected: &str, scenarios: &[String]) -> anyhow::Result<()> {
    let rules = tracecheck::rules().iter().map(|rule| rule.id);
    if rules.clone().any(|rule| rule == expected) || scenarios.iter().any(|name| name == expected) {
        return Ok(());
    }
    if expected.starts_with("lab") {
        bail!("in `expect`: {}", suggest::unknown_test(expected, scenarios));
    }
    bail!(
        "unknown rule or scenario `{expected}` in `expect`; the rules are {}, and scenario names \
         start with lab",
        labs::table::abbreviate_rules(rules)
    )
}

/// Returns the files that these edits change.
pub(crate) fn edited_files(edits: &[Edit], sources: &Sources<'_>) -> anyhow::Result<Vec<String>> {
    if edits.is_empty() {
        bail!(
            "at least one [[edit]] is required; otherwise the code is identical to the reference"
        );
    }
    Ok(sources.apply(edits)?.into_keys().collect())
}

/// Returns these packages without duplicates, in order.
pub fn packages<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    names.into_iter().cloned().collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns the names of a package's scenarios, read from its sources.
pub fn scenarios(files: &Files, package: &str) -> BTreeSet<String> {
    let project = format!("{}/{package}", scenario::PROJECTS_DIR);
    let is_project = files.contains_key(&format!("{project}/Cargo.toml"));
    let folder = format!("{}/tests/labs/", if is_project { &project } else { package });

    // Split the tests' sources at quotes, and keep the pieces that look like a scenario's name.
    let mut names = BTreeSet::new();
    for (_, bytes) in
        files.range(folder.clone()..).take_while(|(path, _)| path.starts_with(&folder))
    {
        let text = String::from_utf8_lossy(bytes);
        let pieces = text.split('"').filter(|piece| is_scenario_name(piece, is_project));
        names.extend(pieces.map(str::to_owned));
    }
    names
}

/// A project's parts can have any name, so its tests are recognized by their number.
fn is_scenario_name(text: &str, is_in_project: bool) -> bool {
    let is_number = |word: &str| word.parse::<u32>().is_ok();
    (text.starts_with("lab") || (is_in_project && text.split('_').skip(1).any(is_number)))
        && text.contains('_')
        && text.chars().all(|ch| ch.is_ascii_alphanumeric() || ch == '_')
}

/// Returns how many graded scenarios a package has. Their names have a number after the part.
pub fn test_count(files: &Files, package: &str) -> usize {
    let names = scenarios(files, package);
    let numbers = names.iter().filter_map(|name| name.split('_').nth(1));
    numbers.filter(|number| number.parse::<u32>().is_ok()).count()
}

/// Returns the items that `--only` selects by id or number, or all of them if it is not given.
///
/// # Errors
/// Returns an error for an unknown name. The message suggests the closest matches.
pub fn select<T>(
    items: Vec<T>,
    id_of: impl Fn(&T) -> &str,
    requested: &[String],
    kind: &str,
) -> Result<Vec<T>, CliError> {
    let is_match = |item: &T, name: &str| is_named(id_of(item), name);
    for name in requested {
        if !items.iter().any(|item| is_match(item, name)) {
            let ids: Vec<String> = items.iter().map(|item| id_of(item).to_owned()).collect();
            let suggestions = suggest::nearest(name, &ids);
            let hint = match &suggestions[..] {
                [] => format!("valid names range from {} to {}", ids[0], ids[ids.len() - 1]),
                suggestions => format!("did you mean {}?", suggestions.join(" or ")),
            };
            return Err(CliError::usage(format!("unknown {kind} `{name}`; {hint}")));
        }
    }
    let is_selected =
        |item: &T| requested.is_empty() || requested.iter().any(|name| is_match(item, name));
    Ok(items.into_iter().filter(is_selected).collect())
}

/// Only the number counts, so a mutant's former name still selects it.
fn is_named(id: &str, name: &str) -> bool {
    let number_of = |name: &str| name.split('-').next()?.parse::<u32>().ok();
    id == name || number_of(name).is_some_and(|number| number_of(id) == Some(number))
}

/// Prints a note for each name given with `--only` that is not among the `ids` that will run.
pub(crate) fn note_skipped<'a>(
    requested: &[String],
    ids: impl Iterator<Item = &'a String>,
    reason: &str,
) {
    let ids = Vec::from_iter(ids);
    for name in requested {
        if !ids.iter().any(|id| is_named(id, name)) {
            eprintln!("note: skipping `{name}`: {reason}");
        }
    }
}

/// Keeps the mutants or variants whose package has a scenario with one of these texts in its name.
/// Keeps all if there is no text.
///
/// # Errors
/// Returns an error if a text matches no scenario of their packages.
pub fn keep_with_scenarios<T>(
    changes: &mut Vec<T>,
    package_of: fn(&T) -> &String,
    files: &Files,
    filters: &[String],
) -> Result<(), CliError> {
    if filters.is_empty() {
        return Ok(());
    }
    let mut names_by_package = BTreeMap::new();
    for package in packages(changes.iter().map(package_of)) {
        let names = scenarios(files, &package);
        names_by_package.insert(package, names);
    }

    let all_names: Vec<String> = names_by_package.values().flatten().cloned().collect();
    for filter in filters {
        if !all_names.iter().any(|name| name.contains(filter)) {
            return Err(CliError::usage(suggest::unknown_prefix(filter, &all_names)));
        }
    }

    let is_wanted = |name: &String| filters.iter().any(|filter| name.contains(filter));
    changes.retain(|change| names_by_package[package_of(change)].iter().any(is_wanted));
    Ok(())
}
