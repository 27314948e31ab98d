//! `cargo kit page`: adds new results to `grading/results`, and writes the page that summarizes
//! them.
//!
//! The page depends only on the stored results and the list of mutants and variants. Generating it
//! builds and runs nothing, so it can lag behind the code.

use crate::bench::Course;
use crate::cli::PageArguments;
use crate::corpus::DEFAULT_PACKAGE;
use crate::costs;
use crate::generated::summary::Summary;
use crate::json_lines::{MutantVerdict, VariantVerdict};
use crate::luck;
use crate::results::{self, Batch, MutantResult, Results, ResultsByPackage, VariantResult};
use indicatif::HumanCount;
use labs::error::CliError;
use labs::files::Files;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;
use std::process::ExitCode;

/// Path of the page, relative to the workspace root.
const PAGE_PATH: &str = "grading/POWER.md";
/// The page's paragraph width.
const WIDTH: usize = 130;

/// Runs the command.
pub fn main(arguments: &PageArguments) -> Result<ExitCode, CliError> {
    let course = Course::discover()?;
    let root = &course.workspace.root;
    let mut all_results = results::load(&course.files)?;
    let generated = match &arguments.generated {
        Some(file) => Summary::import(root, file)?,
        None => Summary::load(&course.files)?,
    };
    let default_path = root.join(PAGE_PATH);
    let path = arguments.out.as_deref().unwrap_or(&default_path);
    if arguments.check {
        return check(&render(&all_results, &generated, &course.files), path);
    }
    for file in arguments.matrix.iter().chain(&arguments.variants) {
        results::import::lines(&course, file, &mut all_results)?;
    }
    if let Some(file) = &arguments.soak {
        results::import::soak(&course, file, &mut all_results)?;
    }
    let has_new_results =
        arguments.matrix.is_some() || arguments.variants.is_some() || arguments.soak.is_some();
    if has_new_results || arguments.package.is_none() {
        results::drop_deleted(&course.files, &mut all_results);
        results::save(root, &all_results)?;
    }
    let Some(package) = &arguments.package else {
        return write(&render(&all_results, &generated, &course.files), path);
    };
    let results = all_results.get(package).ok_or_else(|| {
        let packages: Vec<&str> = all_results.keys().map(String::as_str).collect();
        CliError::usage(format!(
            "no results for `{package}`; packages with results: {}",
            packages.join(" and ")
        ))
    })?;
    if has_new_results {
        write(&render(&all_results, &generated, &course.files), &default_path)?;
    }
    match &arguments.out {
        Some(out) => write(&section(package, results), out),
        None => {
            print!("{}", section(package, results));
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn write(page: &str, path: &Path) -> Result<ExitCode, CliError> {
    std::fs::write(path, page).map_err(|error| {
        CliError::usage(format!("cannot write {}: {error}; choose another --out", path.display()))
    })?;
    println!("Wrote {}.", path.display());
    Ok(ExitCode::SUCCESS)
}

fn check(page: &str, path: &Path) -> Result<ExitCode, CliError> {
    let stored = std::fs::read_to_string(path)
        .map_err(|error| CliError::usage(format!("cannot read {}: {error}", path.display())))?;
    if stored != page {
        return Err(CliError::failed(format!(
            "{} does not match {}; update it with `cargo kit page`",
            path.display(),
            results::RESULTS_DIR
        )));
    }
    println!("{} matches {}.", path.display(), results::RESULTS_DIR);
    Ok(ExitCode::SUCCESS)
}

const INTRODUCTION: &str = "\
# What the graded tests catch

Tests must catch bugs and accept correct code. To measure both, they run against bugs that are planted in the reference solution one
at a time (`grading/mutants`), against correct alternatives (`grading/variants`), and against the reference itself with many seeds. The
planted bugs and the alternatives are model-written, mostly by models that knew the tests. A bug counts as caught if it costs points.

`cargo kit page` generates this page from `grading/results`. The results apply to the commits listed here; the code may be newer.

";

const COMMANDS_SECTION: &str = "
## Try it yourself

| to see | run |
|---|---|
| which scenarios catch a bug | `cargo kit mutants --only 15` |
| what every bug costs, and which rules catch them | `cargo kit page --package raft` |
| whether a bug costs points with other seeds | `cargo kit mutants --only 15 --seed-sets 10` |
| the report that a student would read | `cargo kit reports --only 15` |
| what [the adversary](ADVERSARY.md) catches alone | `cargo kit mutants --scenario adversary` |
| a correct alternative pass | `cargo kit variants --only small-chunks --seeds 10` |
| the reference pass | `cargo labs soak lab2a --seeds 100` |
| which tests catch each small mutation | `cargo kit generated --only lab2a` |
| this page with new results | `cargo kit mutants --seed-sets 10 --format json > target/mutants.jsonl`, then `cargo kit page --matrix target/mutants.jsonl` |
";

/// No command measures this, so it is not in the results.
const REPORTS_SECTION: &str = "
## Do the reports name the cause?

Language models that knew Raft but had not seen the code read the first report of each of 270 planted bugs, and named the cause. Another
model compared their answers with the bugs (model-labelled). Depending on the readers, 89 % to 91 % were right.
Most wrong answers name another bug with the same symptom. `cargo kit mutants --format json` prints these reports.
";

/// Returns the whole page.
pub fn render(all_results: &ResultsByPackage, generated: &Summary, files: &Files) -> String {
    let first = all_results.get_key_value(DEFAULT_PACKAGE).into_iter();
    let packages: Vec<_> = first
        .chain(all_results.iter().filter(|(package, _)| *package != DEFAULT_PACKAGE))
        .collect();
    let mut page = INTRODUCTION.to_owned();
    page.push_str(
        "| package | bugs caught | alternatives accepted | failed reference runs |\n\
         |---|---:|---:|---:|\n",
    );
    for (package, results) in &packages {
        let (caught, total) = count_found(results);
        let variants = flatten_batches(&results.variants);
        let accepted =
            variants.iter().filter(|variant| variant.verdict == VariantVerdict::Passed).count();
        let runs: u64 =
            flatten_batches(&results.soak).iter().map(|scenario| scenario.totals.runs).sum();
        let failed: u64 =
            flatten_batches(&results.soak).iter().map(|scenario| scenario.totals.failed).sum();
        let variant_count = variants.len();
        let labs = labs(results);
        let runs = HumanCount(runs);
        let _ = writeln!(
            page,
            "| `{package}`: {labs} | {caught} of {total} | {accepted} of {variant_count} | \
             {failed} of {runs} |"
        );
    }
    page.push_str(&unmeasured_note(all_results, files));
    page.push_str(&generated.section());
    page.push_str(REPORTS_SECTION);
    let mutants: Vec<&MutantResult> =
        all_results.values().flat_map(|results| flatten_batches(&results.mutants)).collect();
    page.push_str(&costs::section(mutants.iter().copied()));
    page.push_str(&luck::section(&mutants, WIDTH));
    for (package, results) in packages {
        let _ = write!(page, "\n{}", summary(package, results));
    }
    page + COMMANDS_SECTION
}

/// Returns a paragraph that says how many mutants and variants the table does not cover.
fn unmeasured_note(all_results: &ResultsByPackage, files: &Files) -> String {
    let mutants = all_results.values().flat_map(|results| flatten_batches(&results.mutants));
    let variants = all_results.values().flat_map(|results| flatten_batches(&results.variants));
    let measured_mutants: BTreeSet<&String> = mutants.map(|mutant| &mutant.id).collect();
    let measured_variants: BTreeSet<&String> = variants.map(|variant| &variant.id).collect();
    let count_files = |folder| {
        files.keys().filter(|path| path.starts_with(folder) && path.ends_with(".toml")).count()
    };
    format!(
        "\nThe table counts only stored results, which exist for {} of the {} planted bugs and {} \
         of the {} alternatives. An alternative\nRaft can count in both rows. Bugs that no run can \
         observe are left out.\n",
        measured_mutants.len(),
        count_files("grading/mutants/"),
        measured_variants.len(),
        count_files("grading/variants/")
    )
}

/// Returns the page's section about one package.
fn summary(package: &str, results: &Results) -> String {
    format!(
        "## The scenarios of `{package}`\n\n{}\n{}\n{}\n{}",
        bugs_section(results),
        survivors(results),
        variants_section(results),
        soak_section(results)
    )
}

/// Returns the summary of one package, and the details that the page omits.
pub fn section(package: &str, results: &Results) -> String {
    let costs = costs::list(flatten_batches(&results.mutants).into_iter());
    format!("{}\n{}\n{costs}", summary(package, results), detectors(results))
}

/// Returns the results of all batches.
fn flatten_batches<T>(batches: &[Batch<T>]) -> Vec<&T> {
    batches.iter().flat_map(|batch| &batch.results).collect()
}

/// Returns the distinct commits that the results come from.
fn commits<T>(batches: &[Batch<T>]) -> String {
    let describe_commit = |Batch { origin, .. }: &Batch<T>| match &origin.date {
        Some(date) => format!("{} of {date}", origin.commit),
        None => origin.commit.clone(),
    };
    let mut commits: Vec<String> = batches.iter().map(describe_commit).collect();
    commits.sort_unstable();
    commits.dedup();
    format!("(Commit {}.)", commits.join(", "))
}

/// Returns the parts of the course that the scenarios belong to.
fn labs(results: &Results) -> String {
    let mut labs: Vec<&str> =
        flatten_batches(&results.soak).iter().map(|scenario| part(&scenario.totals.name)).collect();
    labs.sort_unstable();
    labs.dedup();
    labs.join(", ")
}

fn part(scenario: &str) -> &str {
    scenario.split('_').next().unwrap_or_default()
}

/// Returns the number of bugs caught and the total number of bugs.
fn count_found(results: &Results) -> (usize, usize) {
    let mutants = flatten_batches(&results.mutants);
    let bugs = mutants.iter().filter(|mutant| mutant.equivalent.is_none());
    let killed = bugs.clone().filter(|mutant| mutant.is_caught());
    (killed.count(), bugs.count())
}

/// Returns how many bugs are caught.
fn bugs_section(results: &Results) -> String {
    let (caught, total) = count_found(results);
    let first_seed_kills = flatten_batches(&results.mutants)
        .iter()
        .filter(|mutant| mutant.is_caught() && mutant.seeds == Some(1))
        .count();
    format!(
        "The tests catch {caught} of {total} planted bugs, {first_seed_kills} of them with the \
         first seed. {}\n",
        commits(&results.mutants)
    )
}

/// Returns how many bugs each rule or scenario detects.
fn detectors(results: &Results) -> String {
    let mutants = flatten_batches(&results.mutants);
    let mut kinds: BTreeMap<(usize, String), usize> = BTreeMap::new();
    for kind in mutants.into_iter().filter_map(main_detector) {
        *kinds.entry(kind).or_default() += 1;
    }
    let kinds: Vec<String> =
        kinds.into_iter().map(|((_, detector), count)| format!("{detector} ({count})")).collect();
    textwrap::fill(&format!("What catches them: {}.", kinds.join("; ")), WIDTH) + "\n"
}

/// Returns the detector that catches a bug in the most scenarios, along with its sort position. The
/// judge's rules come first, in catalogue order.
fn main_detector(mutant: &MutantResult) -> Option<(usize, String)> {
    let (detector, _) =
        mutant.detected_by.iter().min_by_key(|(_, count)| std::cmp::Reverse(**count))?;
    let rules = tracecheck::rules();
    if let Some(index) = rules.iter().position(|rule| rule.id == detector) {
        return Some((index, format!("rule {detector}")));
    }
    let detector = match detector.as_str() {
        "scenario" => "an expectation in a scenario".to_owned(),
        "panic" => "a panic in the code itself".to_owned(),
        "stuck" | "livelock" | "deadlock" | "time up" => {
            "the simulation: the run does not terminate".to_owned()
        }
        other => match other.strip_suffix(" missed") {
            Some(rule) => format!("rule {rule}, which the run never exercised"),
            None => format!("the simulation: {other}"),
        },
    };
    Some((rules.len(), detector))
}

/// Returns the bugs that were missed or were caught in an unexpected way, with the reasons.
fn survivors(results: &Results) -> String {
    let mut out = "Exceptions:\n\n".to_owned();
    let heading_len = out.len();
    for mutant in flatten_batches(&results.mutants) {
        let reason = match (mutant.verdict, &mutant.equivalent) {
            (MutantVerdict::Survived, Some(reason)) => {
                format!("No run can distinguish it from the reference. {reason}")
            }
            (MutantVerdict::Killed, Some(_)) => {
                "**It is declared equivalent, but it is not.**".to_owned()
            }
            (MutantVerdict::Killed, None) if !mutant.is_caught() => {
                "**A test fails, but it costs no points.**".to_owned()
            }
            (MutantVerdict::Killed, None) if !mutant.unexpected => continue,
            (MutantVerdict::Killed, None) => {
                "**It is caught, but not by the expected rule or scenario.**".to_owned()
            }
            (MutantVerdict::Survived, None) => "**No scenario catches it.**".to_owned(),
            (MutantVerdict::NotJudged, _) => "**Some scenarios gave no verdict.**".to_owned(),
            (MutantVerdict::NotBuilt, _) => "**It does not compile.**".to_owned(),
        };
        let _ = writeln!(out, "- `{}`: {} {reason}", mutant.id, mutant.description);
    }
    if out.len() == heading_len {
        return "No planted bug survives.\n".to_owned();
    }
    out
}

/// Returns the section that lists the correct solutions that pass.
fn variants_section(results: &Results) -> String {
    let (passed, failed): (Vec<&VariantResult>, Vec<_>) = flatten_batches(&results.variants)
        .into_iter()
        .partition(|variant| variant.verdict == VariantVerdict::Passed);
    let mut seeds: BTreeMap<u64, usize> = BTreeMap::new();
    for variant in &passed {
        *seeds.entry(variant.seeds).or_default() += 1;
    }
    let seeds = seeds
        .iter()
        .rev()
        .map(|(seeds, count)| format!("{count} with {} seeds", HumanCount(*seeds)));
    let mut out = format!(
        "{} correct alternatives pass every scenario: {}. {}\n",
        passed.len(),
        seeds.collect::<Vec<_>>().join(", "),
        commits(&results.variants)
    );
    for variant in failed {
        let failed = variant.failed.join(", ");
        let _ = writeln!(
            out,
            "- **`{}` does not pass** ({failed}): {}",
            variant.id, variant.difference
        );
    }
    out
}

/// Returns how many times the reference ran, and how many runs failed.
fn soak_section(results: &Results) -> String {
    let scenarios = flatten_batches(&results.soak);
    let sum = |field: fn(&results::SoakResult) -> u64| {
        scenarios.iter().map(|scenario| field(scenario)).sum::<u64>()
    };
    let days = sum(|scenario| scenario.totals.virtual_ns / 1_000_000) as f64 / 86_400_000.0;
    let mut out = format!(
        "The reference had {} runs of {} scenarios, of which {} failed: {days:.1} days of virtual \
         time. {}\n",
        HumanCount(sum(|scenario| scenario.totals.runs)),
        scenarios.len(),
        sum(|scenario| scenario.totals.failed),
        commits(&results.soak)
    );
    for replay in scenarios.iter().flat_map(|scenario| &scenario.failures) {
        let _ = writeln!(out, "\n**Failed:** `{replay}`");
    }
    out
}
