//! Finds the mutants that compile, and builds all of them as one program.

use crate::program::{self, Program, Version};
use crate::sources::{GeneratedMutant, Sources};
use crate::tree::{BuildOutcome, Tree, spinner};
use labs::error::CliError;
use labs::run::Suite;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of compiler runs. Several are needed, because the borrow checker runs only after type checking
/// succeeds, and reports errors in some functions only after others are fixed.
const MAX_ROUNDS: usize = 12;

/// Returns the mutants that compile, in order, and the test suites of the single program that contains them all.
/// Mutants are numbered from 1. The next build with the same `name` overwrites this program.
pub fn build(
    tree: &mut Tree<'_>,
    sources: &Sources,
    package: &str,
    name: &str,
    mut mutants: Vec<GeneratedMutant>,
) -> Result<(Vec<GeneratedMutant>, Vec<Suite>), CliError> {
    let spinner = spinner(String::new());
    let changed: BTreeSet<String> = mutants.iter().map(|one| sources.package(&one.path)).collect();
    for round in 1..=MAX_ROUNDS {
        spinner.set_message(format!("{package}: checking {} changes, round {round}", mutants.len()));
        let programs = combine_mutants(sources, &mutants)?;
        let texts = texts(&programs);
        let errors = tree.errors(&texts, &changed)?;
        if errors.is_empty() {
            spinner.set_message(format!("{package}: building {} mutants", mutants.len()));
            let built = tree.build_with(&texts, package, name)?;
            spinner.finish_and_clear();
            return match built {
                BuildOutcome::Suites(suites) => Ok((mutants, suites)),
                BuildOutcome::CompileError(said) => Err(CliError::failed(format!(
                    "the mutants fail to compile when combined into one \
                        program:\n{said}"
                ))),
            };
        }
        let mut refused = BTreeSet::new();
        for error in &errors {
            let place = error.spans.iter().find_map(|(path, bytes)| programs.get(path)?.mutant_at(bytes));
            refused.extend(place);
        }
        if refused.is_empty() {
            return Err(CliError::failed(format!(
                "the solution does not compile with the mutants, and the errors do not point to any of \
                 them:\n{}",
                errors[0].text
            )));
        }
        let mut number = 0;
        mutants.retain(|_| {
            number += 1;
            !refused.contains(&number)
        });
    }
    Err(CliError::failed(format!("the mutants of {package} still do not compile after {MAX_ROUNDS} rounds")))
}

fn texts(programs: &BTreeMap<String, Program>) -> BTreeMap<String, String> {
    programs.iter().map(|(path, program)| (path.clone(), program.text.clone())).collect()
}

/// Returns the source files with all the given mutants combined, numbered from 1.
fn combine_mutants(
    sources: &Sources,
    mutants: &[GeneratedMutant],
) -> Result<BTreeMap<String, Program>, CliError> {
    let mut versions: BTreeMap<&str, Vec<Version>> = BTreeMap::new();
    for (number, one) in (1..).zip(mutants) {
        let (text, body) = (sources.text(&one.path), one.mutant.body);
        let text = one.mutant.body(text, &sources.bodies(&one.path)[body]);
        versions.entry(&one.path).or_default().push(Version { body, mutant: number, text });
    }
    let program = |(path, versions): (&str, Vec<Version>)| {
        let program = program::with_versions(sources.text(path), &versions, Some(path))
            .map_err(|why| CliError::usage(format!("{path}: {why}")))?;
        Ok((path.to_owned(), program))
    };
    versions.into_iter().map(program).collect()
}
