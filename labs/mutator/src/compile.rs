//! Finds the mutants that compile, and builds all of them as one program.

use crate::program::{self, Program, Version};
use crate::sources::{GeneratedMutant, Sources};
use crate::tree::{BuildOutcome, Diagnostic, Tree, spinner};
use labs::error::CliError;
use labs::run::Suite;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of compiler runs. Several are needed, because the borrow checker runs only
/// after type checking succeeds, and reports errors in some functions only after others are fixed.
const MAX_ROUNDS: usize = 12;

/// Returns the mutants that compile, in order, and the test suites of the single program that
/// contains them all. Mutants are numbered from 1. The next build with the same `name` overwrites
/// this program.
pub fn build(
    tree: &mut Tree<'_>,
    sources: &Sources,
    package: &str,
    name: &str,
    mutants: Vec<GeneratedMutant>,
) -> Result<(Vec<GeneratedMutant>, Vec<Suite>), CliError> {
    let spinner = spinner(String::new());
    let changed_packages: BTreeSet<String> =
        mutants.iter().map(|generated| sources.package(&generated.path)).collect();

    // Each round replaces the texts, so those of the last round are the ones that compile.
    let mut valid_texts = BTreeMap::new();
    let mutants = keep_valid(mutants, |mutants| {
        spinner.set_message(format!("{package}: checking {} changes", mutants.len()));
        let programs = combine(sources, mutants, |text, versions, path| {
            program::with_versions(text, versions, Some(path))
        })?;
        valid_texts = texts(&programs);
        Ok((programs, tree.errors(&valid_texts, &changed_packages)?))
    })?;

    spinner.set_message(format!("{package}: building {} mutants", mutants.len()));
    let outcome = tree.build_with(&valid_texts, package, name)?;
    spinner.finish_and_clear();
    match outcome {
        BuildOutcome::Suites(suites) => Ok((mutants, suites)),
        BuildOutcome::CompileError(stderr) => Err(CliError::failed(format!(
            "the mutants fail to compile when combined into one program:\n{stderr}"
        ))),
    }
}

/// Removes the mutants that the compiler rejects, until it accepts the rest. `compile` returns the
/// combined source files, and the errors in them.
///
/// # Errors
/// Returns an error if the code does not compile even without the mutants.
pub fn keep_valid<T>(
    mut mutants: Vec<T>,
    mut compile: impl FnMut(&[T]) -> Result<(BTreeMap<String, Program>, Vec<Diagnostic>), CliError>,
) -> Result<Vec<T>, CliError> {
    for _ in 0..MAX_ROUNDS {
        let (programs, errors) = compile(&mutants)?;
        if errors.is_empty() {
            return Ok(mutants);
        }

        // Blame each error on the mutant in whose code it occurs.
        let mut invalid = BTreeSet::new();
        for error in &errors {
            let culprit =
                error.spans.iter().find_map(|(path, bytes)| programs.get(path)?.mutant_at(bytes));
            if let Some(number) = culprit {
                invalid.insert(number);
            }
        }
        if invalid.is_empty() {
            return Err(CliError::failed(format!(
                "the code does not compile, and the errors do not point to any mutant. Run `cargo \
                 check` on the unchanged code; the line numbers below are those of a generated \
                 copy:\n{}",
                errors[0].text
            )));
        }
        mutants = (1..)
            .zip(mutants)
            .filter(|(number, _)| !invalid.contains(number))
            .map(|(_, mutant)| mutant)
            .collect();
    }
    Err(CliError::failed(format!("the mutants still do not compile after {MAX_ROUNDS} rounds")))
}

/// Returns the text of each file.
pub fn texts(programs: &BTreeMap<String, Program>) -> BTreeMap<String, String> {
    programs.iter().map(|(path, program)| (path.clone(), program.text.clone())).collect()
}

/// Returns the source files with all the given mutants combined, numbered from 1. `generate`
/// receives a file's text, its versions and its path.
///
/// # Errors
/// Returns an error if a file is not valid Rust.
pub fn combine<'a>(
    sources: &Sources,
    mutants: impl IntoIterator<Item = &'a GeneratedMutant>,
    generate: impl Fn(&str, &[Version], &str) -> syn::Result<Program>,
) -> Result<BTreeMap<String, Program>, CliError> {
    let mut versions: BTreeMap<&str, Vec<Version>> = BTreeMap::new();
    for (number, generated) in (1..).zip(mutants) {
        let GeneratedMutant { path, mutant, .. } = generated;
        let text = mutant.body(sources.text(path), &sources.bodies(path)[mutant.body]);
        versions.entry(path).or_default().push(Version { body: mutant.body, mutant: number, text });
    }

    let mut programs = BTreeMap::new();
    for (path, versions) in versions {
        let program = generate(sources.text(path), &versions, path)
            .map_err(|error| CliError::usage(format!("{path}: {error}")))?;
        programs.insert(path.to_owned(), program);
    }
    Ok(programs)
}
