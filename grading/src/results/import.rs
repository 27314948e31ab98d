//! Imports the output of other commands into the results.

use super::{MutantResult, Origin, ResultsByPackage, SoakResult, VariantResult, replace};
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
/// Returns an error if the file is not output from these commands, or has results for mutants or variants that do not
/// exist.
pub fn lines(course: &Course, file: &Path, all: &mut ResultsByPackage) -> Result<(), CliError> {
    let mutants = corpus::mutants(&course.files)?;
    let variants = corpus::variants(&course.files)?;
    let mut origins = BTreeMap::new();
    let mut points = BTreeMap::new();
    for (number, line) in (1..).zip(read(file)?.lines()) {
        let wrong = |why: &str| {
            wrong_format_error(file, "cargo kit … --format json", &format!("line {number}: {why}"))
        };
        let origin = |package: &String| {
            origins.get(package).ok_or_else(|| wrong("missing header line before the results"))
        };
        let gone = |id: &str| wrong(&format!("{id} is not in grading/mutants or grading/variants"));
        match serde_json::from_str(line).map_err(|why| wrong(&why.to_string()))? {
            Line::Matrix(head) | Line::Variants(head) => {
                if head.command.contains("--scenario") {
                    return Err(wrong("it covers only some scenarios; run the command without --scenario"));
                }
                let origin = Origin::new(&course.workspace.root, head.command, head.commit.as_deref());
                origins.insert(head.package, origin);
                points.extend(head.points);
            }
            Line::Mutant(line) => {
                let mutant = mutants.iter().find(|one| one.id == line.id).ok_or_else(|| gone(&line.id))?;
                let results = &mut all.entry(line.package.clone()).or_default().mutants;
                let result = MutantResult::new(&line, mutant).with_costs(&line, &points);
                replace(results, origin(&line.package)?, result);
            }
            Line::Variant(line) => {
                let variant = variants.iter().find(|one| one.id == line.id).ok_or_else(|| gone(&line.id))?;
                let results = &mut all.entry(line.package.clone()).or_default().variants;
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
pub fn soak(course: &Course, file: &Path, all: &mut ResultsByPackage) -> Result<(), CliError> {
    let wrong = |why: &str| wrong_format_error(file, "cargo labs soak --format json", why);
    let report: Report = serde_json::from_str(&read(file)?).map_err(|why| wrong(&why.to_string()))?;
    if report.soak_report != FORMAT_VERSION {
        return Err(wrong("it was written by a different version"));
    }
    let labs: String = report.labs.iter().map(|lab| format!(" {lab}")).collect();
    let from = if report.from == 0 { String::new() } else { format!(" --from {}", report.from) };
    let command = format!("cargo labs soak{labs}{from} --seeds {}", report.seeds);
    let origin = Origin::new(&course.workspace.root, command, report.commit.as_deref());
    for totals in report.scenarios {
        let package = package_of(&course.files, &totals.name)
            .ok_or_else(|| wrong(&format!("unknown scenario {}", totals.name)))?;
        let failures = report.failures.iter().filter(|failing| failing.failures.scenario == totals.name);
        let failures = failures.map(|failing| failing.replay.clone()).collect();
        replace(&mut all.entry(package).or_default().soak, &origin, SoakResult { totals, failures });
    }
    Ok(())
}

/// Returns the package whose tests contain the scenario.
fn package_of(files: &Files, scenario: &str) -> Option<String> {
    let name = format!("\"{scenario}\"");
    files.iter().find_map(|(path, bytes)| {
        let (package, _) = path.split_once("/tests/labs/")?;
        String::from_utf8_lossy(bytes).contains(&name).then(|| package.to_owned())
    })
}

fn read(file: &Path) -> Result<String, CliError> {
    tracecheck::text::read(file)
        .map_err(|why| CliError::usage(format!("cannot read {}: {why}", file.display())))
}

fn wrong_format_error(file: &Path, command: &str, why: &str) -> CliError {
    CliError::usage(format!("{} is not the output of `{command}`: {why}", file.display()))
}
