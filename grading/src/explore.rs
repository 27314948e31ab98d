//! `cargo kit explore`: checks whether exploration alone catches the mutants that declare
//! exploration bounds.
//!
//! For an equivalent mutant, exploration must observe the same behaviour as for the reference. The
//! comparison is valid only if both searches covered every state.

use crate::bench;
use crate::bench::Course;
use crate::cli::ExploreArguments;
use crate::corpus::{self, DEFAULT_PACKAGE, Mutant};
use crate::edit;
use indicatif::HumanCount;
use labs::error::CliError;
use labs::run::Suite;
use mutator::tree::{BuildOutcome, Tree, spinner};
use scenario::line::{ExploredLine, Line};
use std::process::ExitCode;
use std::time::Instant;

/// Runs the command.
pub fn main(arguments: &ExploreArguments) -> Result<ExitCode, CliError> {
    let course = Course::discover()?;
    let mutants = corpus::mutants(&course.files)?;
    let selected = corpus::select(mutants, |mutant| &mutant.id, &arguments.only, "mutant")?;
    let mutants: Vec<Mutant> =
        selected.into_iter().filter(|mutant| mutant.explore.is_some()).collect();
    if mutants.is_empty() {
        return Err(CliError::usage(
            "none of these mutants has `explore = \"BOUNDS\"`, so there is nothing to explore",
        ));
    }
    let ids = mutants.iter().map(|mutant| &mutant.id);
    corpus::note_skipped(&arguments.only, ids, "it has no `explore` field");

    let mut tree = Tree::open(&course.workspace.root, &course.files)?;
    let reference = tree.build_reference(DEFAULT_PACKAGE)?;
    let mut all_ok = true;
    for mutant in &mutants {
        let BuildOutcome::Suites(suites) =
            edit::build(&mut tree, &mutant.edits, DEFAULT_PACKAGE, "job-0")?
        else {
            return Err(CliError::failed(format!(
                "{} does not compile, so it cannot be explored",
                mutant.id
            )));
        };
        let is_as_expected = check(mutant, &suites, &reference)?;
        all_ok = all_ok && is_as_expected;
    }
    Ok(if all_ok { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

/// Explores a mutant, prints the result, and returns whether it is the expected one.
fn check(mutant: &Mutant, suites: &[Suite], reference: &[Suite]) -> Result<bool, CliError> {
    let started_at = Instant::now();
    let exploration = explore(suites, mutant)?;
    let duration = started_at.elapsed().as_secs_f64();

    let verdict = if mutant.equivalent.is_some() {
        expect_equivalence(&exploration, &explore(reference, mutant)?)
    } else {
        expect_violation(&exploration)
    };
    let message = match &verdict {
        Ok(message) => message.clone(),
        Err(message) => format!("UNEXPECTED: {message}"),
    };

    let bounds = mutant.explore.as_deref().unwrap_or_default();
    let states = HumanCount(exploration.reached.states);
    println!("{}, within `{bounds}` ({states} states, {duration:.1} s)", mutant.id);
    let options = textwrap::Options::new(80).initial_indent("  ").subsequent_indent("  ");
    println!("{}", textwrap::fill(&message, options));
    Ok(verdict.is_ok())
}

/// Describes the violation that exploration found, or else why there is none.
fn expect_violation(exploration: &ExploredLine) -> Result<String, String> {
    if let Some(violation) = &exploration.broken {
        let depth = exploration.reached.depth;
        return Ok(format!("found in a history of {depth} actions. {violation}."));
    }
    match &exploration.unfinished {
        Some(reason) => Err(format!("not found, but the search was incomplete: {reason}.")),
        None => Err("not found, even though every state was explored.".to_owned()),
    }
}

/// Describes the behaviour that a mutant shares with the reference, or else how they differ.
fn expect_equivalence(
    exploration: &ExploredLine,
    reference: &ExploredLine,
) -> Result<String, String> {
    if let Some(violation) = &exploration.broken {
        return Err(format!("declared equivalent, but it is not. {violation}."));
    }
    if let Some(reason) = &exploration.unfinished {
        return Err(format!("declared equivalent, but the search was incomplete: {reason}."));
    }

    match (&exploration.reached.observed, &reference.reached.observed) {
        (Some(actual), Some(expected)) if actual == expected => {
            let (count, _) = *actual;
            Ok(format!("equivalent: the same {} externally visible states.", HumanCount(count)))
        }
        (actual, expected) => Err(format!(
            "declared equivalent, but its externally visible states are {actual:?} and the \
             reference's are {expected:?}."
        )),
    }
}

/// Runs the exploration within the mutant's bounds, using whichever of these suites supports it.
fn explore(suites: &[Suite], mutant: &Mutant) -> Result<ExploredLine, CliError> {
    let mut binary = None;
    for suite in suites {
        // Only a program that can explore has presets.
        if !suite.binary.presets()?.is_empty() {
            binary = Some(&suite.binary);
        }
    }
    let binary =
        binary.ok_or_else(|| CliError::usage("no crate in this workspace can be explored"))?;

    let bounds = mutant.explore.as_deref().unwrap_or_default();
    let spinner = spinner(String::new());
    let folder = bench::temporary_directory()?;
    let exploration =
        binary.explore(bounds, mutant.equivalent.is_some(), Some(folder.path()), |line| {
            if let Line::Reached(reached) = line {
                let states = HumanCount(reached.states);
                spinner.set_message(format!(
                    "{}: {states} states, depth {}",
                    mutant.id, reached.depth
                ));
            }
        });
    spinner.finish_and_clear();
    exploration
}
