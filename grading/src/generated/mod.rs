//! `cargo kit generated`: generates all small mutations of the solution, and reports which ones the tests catch.
//!
//! The hand-written mutants cover the bugs that their authors thought of. The generated ones cover the rest.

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
    let wanted = |one: &GeneratedMutant| {
        one.is_student_code
            && (arguments.only.is_empty() || arguments.only.iter().any(|only| one.matches(only)))
    };
    let all = sources.generate(wanted)?;
    if all.is_empty() {
        return Err(CliError::usage(format!(
            "no function or part is named {}; expected a part such as lab2a or a function such as \
             Core::on_vote",
            arguments.only.join(" or ")
        )));
    }
    let arguments_for = Explanations::load(&course.files)?;
    let mut tree = Tree::open(&course.workspace.root, &course.files)?;
    let mut rows: Vec<(GeneratedMutant, Outcome)> = Vec::new();
    for package in sources::packages(&all) {
        let generated: Vec<GeneratedMutant> =
            all.iter().filter(|one| one.package == package).cloned().collect();
        rows.extend(run_all(&mut tree, &sources, &arguments_for, arguments, &package, generated)?);
    }
    // The services build on Raft and exercise more of it than its own tests do. In addition, students write some Raft
    // functions in lab 3.
    for (package, other) in [(RAFT, SERVICES), (SERVICES, RAFT)] {
        let is_missed = |(one, outcome): &&(GeneratedMutant, Outcome)| {
            one.package == package
                && one.path.starts_with(RAFT)
                && matches!(outcome, Outcome::Survived { .. })
                && arguments_for.reason_for(one, &sources).is_none()
        };
        let missed: Vec<GeneratedMutant> =
            rows.iter().filter(is_missed).map(|(one, _)| one.clone()).collect();
        if missed.is_empty() {
            continue;
        }
        for (one, outcome) in run_all(&mut tree, &sources, &arguments_for, arguments, other, missed)? {
            let is_same = |row: &&mut (GeneratedMutant, Outcome)| {
                (&row.0.path, &row.0.mutant) == (&one.path, &one.mutant)
            };
            if let (Some(row), Outcome::Killed(_)) = (rows.iter_mut().find(is_same), &outcome) {
                row.1 = outcome;
            }
        }
    }
    if arguments.format == Format::Json {
        rows.iter().for_each(|row| println!("{}", table::json(&row.0, &row.1, &sources, &arguments_for)));
    }
    if arguments.format == Format::Human {
        print!("{}", table::render_text(&rows, &sources, &arguments_for));
    }
    Ok(ExitCode::SUCCESS)
}

/// Builds these mutants together, and runs the package's scenarios on each.
fn run_all(
    tree: &mut Tree<'_>,
    sources: &Sources,
    arguments_for: &Explanations,
    arguments: &GeneratedArguments,
    package: &str,
    generated: Vec<GeneratedMutant>,
) -> Result<Vec<(GeneratedMutant, Outcome)>, CliError> {
    let tried = generated.len();
    let (mutants, suites) = compile::build(tree, sources, package, "generated", generated)?;
    eprintln!("{package}: {} of {tried} changes compile", mutants.len());
    let runner = run::Runner::new(&suites, arguments.seeds.get(), arguments.full)?;
    let jobs = bench::jobs(arguments.jobs, mutants.len());
    let numbered: Vec<(usize, GeneratedMutant)> = (1..).zip(mutants).collect();
    let work = |_, (number, one): &(usize, GeneratedMutant)| {
        let argued = arguments_for.reason_for(one, sources).is_some();
        runner.run(*number, one, argued).map(|outcome| (one.clone(), outcome))
    };
    let mut rows = Vec::new();
    parallel::for_each(jobs, &numbered, &parallel::progress_bar(numbered.len(), "mutants"), work, |row| {
        rows.push(row)
    })?;
    Ok(rows)
}
