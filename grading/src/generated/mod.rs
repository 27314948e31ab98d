//! `cargo kit generated`: generates all small mutations of the solution, and reports which ones the
//! tests catch.
//!
//! The hand-written mutants cover the bugs that their authors thought of. The generated ones cover
//! the rest.

mod harmless;
mod run;
pub mod summary;
mod table;

use crate::bench::{self, Course};
use crate::cli::GeneratedArguments;
use crate::parallel;
use harmless::Explanations;
use labs::cli::Format;
use labs::error::CliError;
use mutants::compile;
use mutants::sources::{self, GeneratedMutant, Sources};
use mutants::tree::Tree;
use std::collections::BTreeSet;
use std::process::ExitCode;

/// The packages with scenarios.
const RAFT: &str = "raft";
const SERVICES: &str = "kvserver";

pub use harmless::stale_explanations;
use run::Outcome;

/// Runs the command.
pub fn main(arguments: &GeneratedArguments) -> Result<ExitCode, CliError> {
    let course = Course::discover()?;
    let sources = Sources::read(&course.workspace.root, &course.files)?;
    let is_selected = |generated: &GeneratedMutant| {
        // The sample and its explanations cover only the labs that have a fixed design.
        let is_sampled = [RAFT, SERVICES].contains(&generated.package.as_str());
        generated.is_student_code
            && (arguments.only.is_empty() && is_sampled
                || arguments.only.iter().any(|filter| generated.matches(filter)))
    };
    let selected = sources.generate(is_selected)?;
    if selected.is_empty() {
        return Err(CliError::usage(format!(
            "no function or part is named {}; expected a part such as lab2a or a function such as \
             Core::on_vote",
            arguments.only.join(" or ")
        )));
    }
    let explanations = Explanations::load(&course.files)?;
    let mut tree = Tree::open(&course.workspace.root, &course.files)?;
    let mut rows: Vec<(GeneratedMutant, Outcome)> = Vec::new();
    for package in sources::packages(&selected) {
        let generated: Vec<GeneratedMutant> =
            selected.iter().filter(|mutant| mutant.package == package).cloned().collect();
        rows.extend(run_all(&mut tree, &sources, &explanations, arguments, &package, generated)?);
    }
    // The services build on Raft and exercise more of it than its own tests do. In addition,
    // students write some Raft functions in lab 3.
    for (package, other_package) in [(RAFT, SERVICES), (SERVICES, RAFT)] {
        let is_missed = |(generated, outcome): &&(GeneratedMutant, Outcome)| {
            generated.package == package
                && generated.path.starts_with(RAFT)
                && matches!(outcome, Outcome::Survived { .. })
                && explanations.reason_for(generated, &sources).is_none()
        };
        let missed: Vec<GeneratedMutant> =
            rows.iter().filter(is_missed).map(|(generated, _)| generated.clone()).collect();
        if missed.is_empty() || arguments.own_part {
            continue;
        }
        for (generated, outcome) in
            run_all(&mut tree, &sources, &explanations, arguments, other_package, missed)?
        {
            let is_same = |row: &&mut (GeneratedMutant, Outcome)| {
                (&row.0.path, &row.0.mutant) == (&generated.path, &generated.mutant)
            };
            if let (Some(row), Outcome::Killed(_)) = (rows.iter_mut().find(is_same), &outcome) {
                row.1 = outcome;
            }
        }
    }
    if arguments.format == Format::Json {
        for row in &rows {
            println!("{}", table::json(&row.0, &row.1, &sources, &explanations));
        }
    }
    if arguments.format == Format::Human {
        print!("{}", table::render_text(&rows, &sources, &explanations));
    }
    if arguments.check {
        check(&rows, &sources, &explanations)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Fails if a mutant has no verdict, or survives without an entry in `grading/harmless.toml`.
fn check(
    rows: &[(GeneratedMutant, Outcome)],
    sources: &Sources,
    explanations: &Explanations,
) -> Result<(), CliError> {
    let mut problems = Vec::new();
    for (mutant, outcome) in rows {
        let problem = match outcome {
            Outcome::Survived { .. } if !explanations.lists(mutant, sources) => "survives",
            Outcome::NotJudged(_) => "has no verdict",
            Outcome::Survived { .. } | Outcome::Killed(_) => continue,
        };
        let change = mutant.key(sources.text(&mutant.path));
        problems.push(format!("{}: {change} {problem}", mutant.function));
    }
    if problems.is_empty() {
        return Ok(());
    }
    Err(CliError::failed(format!(
        "the tests do not catch these mutants; add a test, or explain them in \
         grading/harmless.toml:\n{}",
        problems.join("\n")
    )))
}

/// Builds these mutants together, and runs the package's scenarios on each.
fn run_all(
    tree: &mut Tree<'_>,
    sources: &Sources,
    explanations: &Explanations,
    arguments: &GeneratedArguments,
    package: &str,
    generated: Vec<GeneratedMutant>,
) -> Result<Vec<(GeneratedMutant, Outcome)>, CliError> {
    let candidate_count = generated.len();
    let (mutants, mut suites) = compile::build(tree, sources, package, "generated", generated)?;
    eprintln!("{package}: {} of {candidate_count} changes compile", mutants.len());
    if arguments.own_part {
        let parts = BTreeSet::from_iter(mutants.iter().map(|mutant| &mutant.lab));
        for suite in &mut suites {
            suite.scenarios.retain(|scenario| !scenario.seeded && parts.contains(&scenario.part));
        }
    }
    let runner = run::Runner::new(&suites, sources, arguments)?;
    let jobs = bench::jobs(arguments.jobs, mutants.len());
    let numbered_mutants: Vec<(usize, GeneratedMutant)> = (1..).zip(mutants).collect();
    let work = |_, (number, mutant): &(usize, GeneratedMutant)| {
        let is_harmless = explanations.reason_for(mutant, sources).is_some();
        runner.run(*number, mutant, is_harmless).map(|outcome| (mutant.clone(), outcome))
    };
    let mut rows = Vec::new();
    parallel::for_each(
        jobs,
        &numbered_mutants,
        &parallel::progress_bar(numbered_mutants.len(), "mutants"),
        work,
        |row| rows.push(row),
    )?;
    Ok(rows)
}
