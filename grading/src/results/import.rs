//! Imports the output of other commands into the results.

use super::{MutantResult, Origin, ResultsByPackage, SoakResult, VariantResult};
use super::{replace, retain_results};
use crate::bench::Course;
use crate::corpus;
use crate::json_lines::Line;
use labs::error::CliError;
use labs::files::Files;
use labs::many_seeds::soak::{FORMAT_VERSION, Report};
use std::collections::BTreeMap;
use std::path::Path;

/// Adds the lines that `cargo kit mutants` or `cargo kit variants` printed with `--format json`.
///
/// # Errors
/// Returns an error if the file is not output from these commands, or has results for mutants or
/// variants that do not exist.
pub fn lines(
    course: &Course,
    file: &Path,
    all_results: &mut ResultsByPackage,
) -> Result<(), CliError> {
    // Checking the edits takes a second, and a file usually has results of only one kind.
    let (mut mutants, mut variants) = (Vec::new(), Vec::new());
    let mut origins = BTreeMap::new();
    for (number, line) in (1..).zip(read(file)?.lines()) {
        let format_error = |reason: &str| {
            wrong_format_error(
                file,
                "cargo kit … --format json",
                &format!("line {number}: {reason}"),
            )
        };
        let origin = |package: &String| {
            origins
                .get(package)
                .ok_or_else(|| format_error("missing header line before the results"))
        };
        let unknown_id_error =
            |id: &str| format_error(&format!("{id} is not in grading/mutants or grading/variants"));
        match serde_json::from_str(line).map_err(|error| format_error(&error.to_string()))? {
            Line::Matrix(header) | Line::Variants(header) => {
                if header.command.contains("--scenario") {
                    return Err(format_error(
                        "it covers only some scenarios; run the command without --scenario",
                    ));
                }
                let (commit, tests) = (header.commit.as_deref(), header.scenarios.len());
                let origin = Origin::new(&course.workspace.root, header.command, commit, tests);
                origins.insert(header.package, origin);
            }
            Line::Mutant(line) => {
                if mutants.is_empty() {
                    mutants = corpus::mutants(&course.files)?;
                }
                let mutant = mutants
                    .iter()
                    .find(|mutant| mutant.id == line.id)
                    .ok_or_else(|| unknown_id_error(&line.id))?;
                // The mutant may have moved from another package.
                for results in all_results.values_mut() {
                    retain_results(&mut results.mutants, |id| id != line.id);
                }
                let results = &mut all_results.entry(line.package.clone()).or_default().mutants;
                replace(results, origin(&line.package)?, MutantResult::new(&line, mutant));
            }
            Line::Variant(line) => {
                if variants.is_empty() {
                    variants = corpus::variants(&course.files)?;
                }
                let variant = variants
                    .iter()
                    .find(|variant| variant.id == line.id)
                    .ok_or_else(|| unknown_id_error(&line.id))?;
                let results = &mut all_results.entry(line.package.clone()).or_default().variants;
                replace(results, origin(&line.package)?, VariantResult::new(&line, variant));
            }
            Line::End { .. } => {}
        }
    }
    Ok(())
}

/// Adds the report of `cargo labs soak`.
///
/// # Errors
/// Returns an error if the file is not a soak report, or names a scenario that does not exist.
pub fn soak(
    course: &Course,
    file: &Path,
    all_results: &mut ResultsByPackage,
) -> Result<(), CliError> {
    let format_error =
        |reason: &str| wrong_format_error(file, "cargo labs soak --format json", reason);
    let report: Report =
        serde_json::from_str(&read(file)?).map_err(|error| format_error(&error.to_string()))?;
    if report.soak_report != FORMAT_VERSION {
        return Err(format_error("it was written by a different version"));
    }
    let labs: String = report.labs.iter().map(|lab| format!(" {lab}")).collect();
    let from = if report.from == 0 { String::new() } else { format!(" --from {}", report.from) };
    let command = format!("cargo labs soak{labs}{from} --seeds {}", report.seeds);
    let origin = Origin::new(&course.workspace.root, command, report.commit.as_deref(), 0);
    for totals in report.scenarios {
        let package = package_of(&course.files, &totals.name)
            .ok_or_else(|| format_error(&format!("unknown scenario {}", totals.name)))?;
        let failures =
            report.failures.iter().filter(|failing| failing.failures.scenario == totals.name);
        let failures = failures.map(|failing| failing.replay.clone()).collect();
        let tests = corpus::test_count(&course.files, &package);
        let origin = Origin { tests, ..origin.clone() };
        replace(
            &mut all_results.entry(package).or_default().soak,
            &origin,
            SoakResult { totals, failures },
        );
    }
    Ok(())
}

/// Returns the package whose tests contain the scenario.
fn package_of(files: &Files, scenario: &str) -> Option<String> {
    let mut packages = labs::fingerprint::packages(files).into_iter();
    packages.find(|package| corpus::scenarios(files, package).contains(scenario))
}

fn read(file: &Path) -> Result<String, CliError> {
    tracecheck::text::read(file)
        .map_err(|error| CliError::usage(format!("cannot read {}: {error}", file.display())))
}

fn wrong_format_error(file: &Path, command: &str, reason: &str) -> CliError {
    CliError::usage(format!("{} is not the output of `{command}`: {reason}", file.display()))
}
