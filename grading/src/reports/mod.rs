//! `cargo kit reports`: the student-facing failure reports for planted bugs, stored as text in
//! `grading/reports`.
//!
//! `ID.txt` is the report from the first scenario that fails with that mutant, and
//! `ID.SCENARIO.txt` is the report from another scenario. The folder has one file for each kind of
//! report; the reports for individual rules are in `labs/scenario/tests/reports`.
//!
//! Reports are stored as text so that wording changes show up in review. They come from programs
//! that actually contain the bug, so they describe real failures. Rejected: reports from made-up
//! runs; a file for each mutant, because there would be too many to review.

mod sentences;

use crate::attempt::Limits;
use crate::bench::{self, Course};
use crate::cli::ReportsArguments;
use crate::combined;
use crate::corpus::{self, Mutant};
use crate::edit;
use crate::parallel;
use crate::update_status;
use labs::error::CliError;
use labs::files::Files;
use labs::run::Suite;
use labs::targets::{Request, Seeds, Termination, Traces};
use mutants::tree::Tree;
use scenario::line::{RunLine, RunVerdict};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Mutex;

pub use sentences::{KIT_ONLY_FILES, untriggered_messages};

/// Directory of the reports.
pub const REPORTS_DIR: &str = "grading/reports";
/// Maximum number of seeds to try when looking for a failure, as in `cargo test`.
const MAX_SEEDS: u64 = 10;
/// The directory where students find the traces of failing runs.
const TRACES_DIR: &str = "target/raftlab";

/// A file in [`REPORTS_DIR`].
struct ReportFile {
    /// The file name without its extension.
    name: String,
    /// Its current content, if the file exists.
    old_content: Option<String>,
    /// The scenario whose report it contains; `None` for the first scenario that fails.
    scenario: Option<String>,
}

/// Runs the command.
pub fn main(arguments: &ReportsArguments) -> Result<ExitCode, CliError> {
    let course = Course::discover()?;
    if let Some(file) = &arguments.sentences {
        return sentences::main(&course.files, file);
    }
    let mutants = selected_mutants(&course.files, arguments)?;
    let root = &course.workspace.root;
    let jobs = bench::jobs(arguments.jobs, mutants.len());
    let mut tree = Tree::open(root, &course.files)?;
    let changes = Vec::from_iter(mutants.iter().map(Mutant::change));
    let mut programs = Vec::new();
    for package in corpus::packages(mutants.iter().map(|mutant| &mutant.package)) {
        programs.extend(combined::build(&mut tree, &course.files, &package, &changes)?);
    }
    let traces = tree.root().with_file_name("traces");
    let tree = Mutex::new(tree);
    let generate_reports = |job: usize, mutant: &Mutant, suites: &[Suite]| {
        // Two mutants may fail the same run of a scenario, so each job has its own directory for
        // traces.
        let traces = format!("{}-{job}", traces.display());
        let suites = Vec::from_iter(
            suites.iter().map(|suite| suite.with_variable("RAFTLAB_TRACE_DIR", &traces)),
        );
        let texts = selected_reports(&course.files, mutant, arguments.scenario.as_deref())
            .into_iter()
            .map(|text| {
                let report = report(&suites, mutant, select_run(&text, arguments.check))?;
                Ok((text, format!("{}\n{report}", header(mutant))))
            });
        texts.collect::<Result<Vec<(ReportFile, String)>, CliError>>()
    };
    let work = |job: usize, mutant: &Mutant| {
        if let Some((suites, _)) = programs.iter().find_map(|program| program.mutant(&mutant.id)) {
            let texts = generate_reports(job, mutant, &suites)?;
            // A combined program has the wrong line numbers.
            if !texts.iter().any(|(_, text)| text.contains(".rs:")) {
                return Ok(texts);
            }
        }
        generate_reports(job, mutant, &build(&tree, job, mutant)?)
    };
    let mut changed = Vec::new();
    let mut first_error = None;
    parallel::for_each(
        jobs,
        &mutants,
        &parallel::progress_bar(mutants.len(), "reports"),
        work,
        |texts| {
            for (text, new) in
                texts.into_iter().filter(|(text, new)| text.old_content.as_ref() != Some(new))
            {
                if arguments.check {
                    println!("{}", difference(&text, &new));
                } else if let Err(error) = write(root, &text, &new) {
                    first_error.get_or_insert(error);
                }
                changed.push(text.name);
            }
        },
    )?;
    first_error.map_or_else(
        || Ok(update_status::finish(&changed, arguments.check, "cargo kit reports")),
        Err,
    )
}

/// Returns the requested mutants; without `--only`, those that have a report.
fn selected_mutants(files: &Files, arguments: &ReportsArguments) -> Result<Vec<Mutant>, CliError> {
    let mutants = corpus::mutants(files)?;
    let mut mutants = corpus::select(mutants, |mutant| &mutant.id, &arguments.only, "mutant")?;
    if arguments.only.is_empty() {
        mutants.retain(|mutant| !existing_reports(files, &mutant.id).is_empty());
    }
    if let Some(mutant) = mutants.iter().find(|mutant| mutant.equivalent.is_some()) {
        return Err(CliError::usage(format!(
            "{} is declared equivalent to the reference, so it has no failure to report; choose \
             another mutant",
            mutant.id
        )));
    }
    let without_report = mutants
        .iter()
        .find(|mutant| arguments.check && existing_reports(files, &mutant.id).is_empty());
    match (without_report, mutants.is_empty()) {
        (Some(mutant), _) => Err(CliError::usage(format!(
            "{REPORTS_DIR} has no report for {id}; create it with `cargo kit reports --only {id}`",
            id = mutant.id
        ))),
        (None, true) => Err(CliError::usage(format!(
            "{REPORTS_DIR} has no reports; select mutants with --only"
        ))),
        (None, false) => Ok(mutants),
    }
}

/// Returns the existing reports for a mutant.
fn existing_reports(files: &Files, id: &str) -> Vec<ReportFile> {
    let to_report_file = |(path, bytes): (&String, &Vec<u8>)| {
        let name = path.strip_prefix(REPORTS_DIR)?.strip_prefix('/')?.strip_suffix(".txt")?;
        let old = String::from_utf8_lossy(bytes).into_owned();
        let scenario = parse_run(&old).map(|(scenario, _)| scenario.to_owned());
        (mutant_of(name) == id).then(|| ReportFile {
            name: name.to_owned(),
            old_content: Some(old),
            scenario,
        })
    };
    files.iter().filter_map(to_report_file).collect()
}

/// Returns the mutant id for a report file name.
pub fn mutant_of(name: &str) -> &str {
    name.split_once('.').map_or(name, |(id, _)| id)
}

/// Returns the reports to write or check: all of the mutant's reports, or only the one for the
/// given scenario.
fn selected_reports(files: &Files, mutant: &Mutant, scenario: Option<&str>) -> Vec<ReportFile> {
    let mut reports = existing_reports(files, &mutant.id);
    let name = match scenario {
        Some(scenario) if !reports.is_empty() => format!("{}.{scenario}", mutant.id),
        _ => mutant.id.clone(),
    };
    reports.retain(|text| scenario.is_none() || text.scenario.as_deref() == scenario);
    if reports.is_empty() {
        reports.push(ReportFile { name, old_content: None, scenario: scenario.map(str::to_owned) });
    }
    reports
}

/// Returns the first lines of a report, which describe the bug. Students do not see them.
pub fn header(mutant: &Mutant) -> String {
    let text = format!("{} ({})", mutant.description, mutant.paper);
    let options = textwrap::Options::new(80).initial_indent("# ").subsequent_indent("# ");
    format!("# {}\n{}\n", mutant.id, textwrap::fill(&text, options))
}

/// Returns the scenario and the seed of a report.
pub fn parse_run(text: &str) -> Option<(&str, u64)> {
    let first_line = text.lines().find(|line| !line.is_empty() && !line.starts_with('#'))?;
    let (name, rest) = first_line.split_once(", seed ")?;
    Some((name, rest.split(',').next()?.parse().ok()?))
}

/// Selects the failing run to report.
#[derive(Clone, Copy, Debug)]
enum RunSelector<'a> {
    /// This scenario with this seed.
    Run(&'a str, u64),
    /// The first failing seed of this scenario.
    Scenario(&'a str),
    /// The first failing seed of the first scenario that fails.
    First,
}

/// Returns which run to report: the existing report's run when checking, otherwise the scenario's
/// first failing seed.
fn select_run(file: &ReportFile, check: bool) -> RunSelector<'_> {
    match (file.old_content.as_deref().and_then(parse_run), file.scenario.as_deref()) {
        (Some((name, seed)), _) if check => RunSelector::Run(name, seed),
        (_, Some(scenario)) => RunSelector::Scenario(scenario),
        (_, None) => RunSelector::First,
    }
}

/// Builds the scenarios with the bug.
fn build(tree: &Mutex<Tree<'_>>, job: usize, mutant: &Mutant) -> Result<Vec<Suite>, CliError> {
    let mut tree = tree.lock().expect("building does not panic");
    edit::build_mutant(&mut tree, mutant.change(), &format!("job-{job}"))
}

/// Returns the report of the selected run.
fn report(
    suites: &[Suite],
    mutant: &Mutant,
    selector: RunSelector<'_>,
) -> Result<String, CliError> {
    let scenarios = suites
        .iter()
        .flat_map(|suite| suite.scenarios.iter().map(move |scenario| (suite, &*scenario.name)));
    let (requested, seeds) = match selector {
        RunSelector::Run(name, seed) => (Some(name), Seeds::Only(seed)),
        RunSelector::Scenario(name) => (Some(name), Seeds::UntilFailure(MAX_SEEDS)),
        RunSelector::First => (None, Seeds::UntilFailure(MAX_SEEDS)),
    };
    for (suite, name) in
        scenarios.filter(|(_, name)| requested.is_none_or(|requested| *name == requested))
    {
        if let Some(text) = first_failure_report(suite, name, seeds)? {
            return Ok(text);
        }
    }
    match selector {
        RunSelector::Run(name, seed) => Ok(format!("{name} no longer fails with seed {seed}\n")),
        RunSelector::Scenario(name) => Err(CliError::failed(format!(
            "{name} does not fail with {}; delete its report, or choose another scenario",
            mutant.id
        ))),
        RunSelector::First => {
            Err(CliError::failed(format!("no scenario fails with {}", mutant.id)))
        }
    }
}

/// Returns the report for the scenario's first failing run, if there is one.
fn first_failure_report(
    suite: &Suite,
    name: &str,
    seeds: Seeds,
) -> Result<Option<String>, CliError> {
    let traces = Traces::Failing { hashes: false };
    let request = Request { names: vec![name.to_owned()], seeds, jobs: 1, traces };
    let mut lines: Vec<RunLine> = Vec::new();
    let timeout = Limits::new(MAX_SEEDS, 1).per_run;
    match suite.binary.run_within(&request, Some(timeout), |line| lines.push(line))? {
        Termination::Finished => {}
        Termination::Crashed(message) => return Ok(Some(format!("{name}: {message}\n"))),
        Termination::Stopped => {
            return Err(CliError::failed(format!(
                "{name} timed out without a verdict; the machine may be busy"
            )));
        }
    }
    let failed = lines.into_iter().find(|line| line.verdict != RunVerdict::Pass);
    Ok(failed.map(|line| {
        let report = line.report.unwrap_or_default();
        let folder = line.trace.as_deref().and_then(|path| Path::new(path).parent());
        let report = folder.map_or(report.clone(), |folder| {
            report.replace(&folder.display().to_string(), TRACES_DIR)
        });
        format!("{}\n", report.trim_end())
    }))
}

fn write(root: &Path, file: &ReportFile, new: &str) -> Result<(), CliError> {
    let folder = root.join(REPORTS_DIR);
    let path = folder.join(format!("{}.txt", file.name));
    let result = std::fs::create_dir_all(&folder).and_then(|()| std::fs::write(&path, new));
    result.map_err(|error| CliError::failed(format!("cannot write {}: {error}", path.display())))
}

/// Returns the lines that differ, omitting the common prefix and suffix of the two texts.
fn difference(file: &ReportFile, new: &str) -> String {
    let old: Vec<&str> = file.old_content.as_deref().unwrap_or_default().lines().collect();
    let new: Vec<&str> = new.lines().collect();
    let prefix_len = old.iter().zip(&new).take_while(|(left, right)| left == right).count();
    let tail = old[prefix_len..].iter().rev().zip(new[prefix_len..].iter().rev());
    let tail = tail.take_while(|(left, right)| left == right).count();
    let format_side = |sign: char, lines: &[&str]| {
        let lines = lines[prefix_len..lines.len() - tail].iter();
        lines.map(|line| format!("\n{sign} {line}")).collect::<String>()
    };
    format!(
        "{}, from line {}:{}{}",
        file.name,
        prefix_len + 1,
        format_side('-', &old),
        format_side('+', &new)
    )
}
