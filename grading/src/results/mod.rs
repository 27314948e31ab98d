//! The results for mutants, variants and soak runs: `grading/results/PACKAGE.json`, one file for
//! each package with scenarios.
//!
//! Each result records the command, commit and date that produced it, and remains valid until a
//! newer result replaces it. A full matrix or soak takes hours, and should not have to be rerun
//! just because a comment or another scenario changed. Rejected: results tied to a hash of the
//! code; results stored only in the page, which programs would have to parse.

pub mod import;

use crate::corpus::{self, MUTANTS_DIR, Mutant, VARIANTS_DIR, Variant};
use crate::json_lines::{Finding, Luck, MutantLine, MutantVerdict, VariantLine, VariantVerdict};
use anyhow::Context;
use labs::error::CliError;
use labs::files::Files;
use labs::git::Git;
use labs::many_seeds::soak::ScenarioTotals;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;

/// Directory of the result files.
pub const RESULTS_DIR: &str = "grading/results";

/// The results for one package's scenarios.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Results {
    /// Results for planted bugs.
    pub mutants: Vec<Batch<MutantResult>>,
    /// Results for correct solutions that differ from the reference.
    pub variants: Vec<Batch<VariantResult>>,
    /// Results for the reference with many seeds.
    pub soak: Vec<Batch<SoakResult>>,
}

/// The results of one command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Batch<T> {
    /// Their origin.
    #[serde(flatten)]
    pub origin: Origin,
    /// One result for each mutant, variant or scenario.
    pub results: Vec<T>,
}

/// Where a batch of results came from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The command that printed them.
    pub command: String,
    /// The commit that was tested, with the suffix `-dirty` if there were uncommitted changes;
    /// `unknown` if git could not determine it.
    pub commit: String,
    /// The date of that commit, if git could determine it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub date: Option<String>,
    /// The number of scenarios that the package had; 0 if it was not recorded.
    #[serde(default)]
    pub tests: usize,
}

impl Origin {
    /// Creates an origin for the results of running `command` at the given commit.
    pub fn new(root: &Path, command: String, commit: Option<&str>, tests: usize) -> Origin {
        let date_of = |commit: &str| {
            let commit = commit.trim_end_matches("-dirty");
            Git::at(root).run(&["show", "--no-patch", "--format=%cs", commit]).ok()
        };
        Origin {
            command,
            commit: commit.unwrap_or("unknown").to_owned(),
            date: commit.and_then(date_of),
            tests,
        }
    }
}

/// The result for a mutant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MutantResult {
    /// Its id.
    pub id: String,
    /// A one-sentence description of the bug.
    #[serde(rename = "mistake")]
    pub description: String,
    /// The verdict.
    pub verdict: MutantVerdict,
    /// Number of seeds tried until a scenario failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seeds: Option<u64>,
    /// What detected it and in how many scenarios: rules, or `scenario` for one of the scenario's
    /// own expectations.
    #[serde(rename = "named", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub detected_by: BTreeMap<String, usize>,
    /// Up to three failing scenarios: the ones that needed the fewest seeds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scenarios: Vec<String>,
    /// Why no run can distinguish it from the reference, if it is declared equivalent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub equivalent: Option<String>,
    /// Whether it was caught by something other than the expected rules or scenarios.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unexpected: bool,
    /// The part in which it must cost points, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// The points that it costs in each part. More seeds may reveal more failures.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub costs: BTreeMap<String, f64>,
    /// Whether it costs points with other seeds too, if that was checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub luck: Option<Luck>,
}

impl MutantResult {
    /// Creates the result for a mutant.
    pub fn new(line: &MutantLine, mutant: &Mutant) -> MutantResult {
        let mut failures: Vec<&Finding> =
            line.findings.iter().filter(|finding| finding.kills()).collect();
        failures.sort_by_key(|finding| finding.seeds);
        MutantResult {
            id: line.id.clone(),
            description: mutant.description.clone(),
            verdict: line.verdict,
            seeds: line.seeds,
            detected_by: line.detected_by().into_iter().collect(),
            scenarios: failures.iter().take(3).map(|finding| finding.scenario.clone()).collect(),
            equivalent: mutant.equivalent.clone(),
            unexpected: !line.as_expected,
            part: line.part.clone(),
            costs: line.costs.clone(),
            luck: line.luck.clone(),
        }
    }

    /// Returns whether it costs points: in its own part, if it has one.
    pub fn is_caught(&self) -> bool {
        let mut costs = self.costs.iter().filter(|(_, cost)| **cost > 0.0);
        self.verdict == MutantVerdict::Killed
            && costs.any(|(part, _)| self.part.as_ref().is_none_or(|own| own == part))
    }
}

/// The result for a variant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VariantResult {
    /// Its id.
    pub id: String,
    /// Whether it passed.
    pub verdict: VariantVerdict,
    /// Number of seeds for each scenario.
    pub seeds: u64,
    /// Number of runs.
    pub runs: u64,
    /// A one-sentence description of the difference.
    pub difference: String,
    /// The scenarios that failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<String>,
}

impl VariantResult {
    /// Creates the result for a variant.
    pub fn new(line: &VariantLine, variant: &Variant) -> VariantResult {
        let failures = line.findings.iter().filter(|finding| finding.kills());
        VariantResult {
            id: line.id.clone(),
            verdict: line.verdict,
            seeds: line.seeds,
            runs: line.runs,
            difference: variant.description.clone(),
            failed: failures.map(|finding| finding.scenario.clone()).collect(),
        }
    }
}

/// The result for a scenario over many seeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SoakResult {
    /// The totals of its runs.
    #[serde(flatten)]
    pub totals: ScenarioTotals,
    /// Commands that reproduce the failures.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<String>,
}

/// A named result.
pub trait NamedResult {
    /// Returns the name of the mutant, variant or scenario.
    fn name(&self) -> &str;
}

impl NamedResult for MutantResult {
    fn name(&self) -> &str {
        &self.id
    }
}

impl NamedResult for VariantResult {
    fn name(&self) -> &str {
        &self.id
    }
}

impl NamedResult for SoakResult {
    fn name(&self) -> &str {
        &self.totals.name
    }
}

/// Removes the results whose names `keep` rejects.
fn retain_results<T: NamedResult>(batches: &mut Vec<Batch<T>>, keep: impl Fn(&str) -> bool) {
    for batch in batches.iter_mut() {
        batch.results.retain(|result| keep(result.name()));
    }
    batches.retain(|batch| !batch.results.is_empty());
}

/// Removes the results for mutants and variants whose files were deleted.
pub fn drop_deleted(files: &Files, all_results: &mut ResultsByPackage) {
    let mutants = corpus::ids(files, MUTANTS_DIR);
    let variants = corpus::ids(files, VARIANTS_DIR);
    for results in all_results.values_mut() {
        retain_results(&mut results.mutants, |id| mutants.contains(id));
        retain_results(&mut results.variants, |id| variants.contains(id));
    }
}

/// Adds a result, replacing an existing one with the same name.
pub fn replace<T: NamedResult>(batches: &mut Vec<Batch<T>>, origin: &Origin, result: T) {
    retain_results(batches, |name| name != result.name());
    match batches.iter_mut().find(|batch| batch.origin == *origin) {
        Some(batch) => batch.results.push(result),
        None => batches.push(Batch { origin: origin.clone(), results: vec![result] }),
    }
}

/// The results for all packages, keyed by package name.
pub type ResultsByPackage = BTreeMap<String, Results>;

/// Reads the results from these workspace files.
///
/// # Errors
/// Returns an error if a file does not contain results.
pub fn load(files: &Files) -> Result<ResultsByPackage, CliError> {
    let prefix = format!("{RESULTS_DIR}/");
    let mut all_results = ResultsByPackage::new();
    for (path, bytes) in files {
        let Some(file_name) = path.strip_prefix(&prefix) else { continue };
        let Some(package) = file_name.strip_suffix(".json") else { continue };
        let results = serde_json::from_slice(bytes).map_err(|error| {
            CliError::usage(format!("{path} does not contain results: {error}"))
        })?;
        all_results.insert(package.to_owned(), results);
    }
    Ok(all_results)
}

/// Writes the results of every package.
pub fn save(root: &Path, all_results: &ResultsByPackage) -> Result<(), CliError> {
    let folder = root.join(RESULTS_DIR);
    for (package, results) in all_results {
        let path = folder.join(format!("{package}.json"));
        let result = std::fs::create_dir_all(&folder)
            .and_then(|()| std::fs::write(&path, results.to_json()));
        result.with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

impl Results {
    /// Returns the results as JSON, one per line, so that diffs are readable.
    pub fn to_json(&self) -> String {
        let mutants = batches_to_json(&self.mutants);
        let variants = batches_to_json(&self.variants);
        let soak = batches_to_json(&self.soak);
        format!("{{\n\"mutants\": {mutants},\n\"variants\": {variants},\n\"soak\": {soak}\n}}\n")
    }
}

fn batches_to_json<T: Serialize>(batches: &[Batch<T>]) -> String {
    let mut objects = Vec::new();
    for Batch { origin, results } in batches {
        // Reopen the origin's object, and add the results as its last field.
        let origin_json = json(origin);
        let unclosed_origin = origin_json.trim_end_matches('}');
        let lines: Vec<String> = results.iter().map(json).collect();
        objects.push(format!("{unclosed_origin},\"results\":[\n{}\n]}}", lines.join(",\n")));
    }
    format!("[\n{}\n]", objects.join(",\n"))
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("strings and numbers serialize")
}
