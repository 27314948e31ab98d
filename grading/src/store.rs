//! `cargo kit store-mutants`: checks that the simulated workload finds bugs planted in the
//! production server.
//!
//! Only the workload runs. The scenarios with a fixed story were written for known bugs, so they
//! would prove nothing.

use crate::attempt;
use crate::bench::Course;
use crate::cli::StoreMutantsArguments;
use crate::corpus;
use crate::edit::{self, Change, Edit, Sources};
use crate::json_lines::{Finding, Observation};
use labs::error::CliError;
use labs::files::Files;
use labs::run::{Suite, default_jobs};
use labs::targets::{Request, STORE_PACKAGE, Seeds, Traces};
use mutator::tree::Tree;
use serde::Deserialize;
use std::process::ExitCode;
use std::time::Instant;

const FOLDER: &str = "kvserver/tests/simulation/mutants";
const WORKLOAD: &str = "store_workload";

/// A bug planted in the server or its client.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreMutant {
    /// Its number and name.
    #[serde(skip)]
    pub id: String,
    /// A one-sentence description of the bug.
    #[serde(rename = "sentence")]
    pub description: String,
    /// Its edits.
    #[serde(rename = "edit")]
    pub edits: Vec<Edit>,
}

/// Reads the mutants from these workspace files.
///
/// # Errors
/// Returns an error that names the file of the first invalid mutant.
pub fn read(files: &Files) -> Result<Vec<StoreMutant>, CliError> {
    let sources = Sources::parse(files).map_err(CliError::usage)?;
    let mut mutants = Vec::new();
    for corpus::Entry { id, path, content: mut mutant } in
        corpus::read::<StoreMutant>(files, FOLDER)?
    {
        edit::assign(&mut mutant.edits, STORE_PACKAGE);
        if let Err(error) = corpus::edited_files(&mutant.edits, &sources) {
            return Err(corpus::invalid_file_error(path, error));
        }
        mutants.push(StoreMutant { id, ..mutant });
    }
    Ok(mutants)
}

/// Runs the command.
pub fn main(arguments: &StoreMutantsArguments) -> Result<ExitCode, CliError> {
    let course = Course::discover()?;
    let mutants =
        corpus::select(read(&course.files)?, |mutant| &mutant.id, &arguments.only, "mutant")?;
    let mut tree = Tree::open(&course.workspace.root, &course.files)?;
    let reference = tree.build_reference(STORE_PACKAGE)?;

    let mut survivors = 0;
    for mutant in &mutants {
        let change = Change { id: &mutant.id, package: STORE_PACKAGE, edits: &mutant.edits };
        let suites = edit::build_mutant(&mut tree, change, "job-0")?;
        let start = Instant::now();
        let finding = first_failure(&suites, Seeds::UntilFailure(arguments.seeds.get()))?;
        let seconds = start.elapsed().as_secs();

        let Some(Finding { seeds, observation: Observation::Failed(cause), .. }) =
            finding.filter(Finding::kills)
        else {
            println!("{}: NOT FOUND in {seconds} s\n  {}", mutant.id, mutant.description);
            survivors += 1;
            continue;
        };

        // The failure counts only if the planted bug caused it.
        let seed = seeds - 1;
        if first_failure(&reference, Seeds::Only(seed))?.is_some() {
            return Err(CliError::failed(format!(
                "the server fails seed {seed} without a planted bug; see `cargo labs replay \
                 {WORKLOAD} {seed}`"
            )));
        }
        println!("{}: found with seed {seed}, in {seconds} s\n  {}", mutant.id, cause.sentence);
    }

    println!(
        "\nThe workload found {} of {} planted bugs.",
        mutants.len() - survivors,
        mutants.len()
    );
    Ok(if survivors == 0 { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

/// Runs the workload on all processors.
fn first_failure(suites: &[Suite], seeds: Seeds) -> Result<Option<Finding>, CliError> {
    let request = Request {
        names: vec![WORKLOAD.to_owned()],
        seeds,
        jobs: default_jobs(),
        traces: Traces::Never,
    };
    let mut lines = Vec::new();
    for suite in suites {
        lines.extend(attempt::run_to_end(&suite.binary, &request, None)?);
    }
    Ok(lines.into_iter().find_map(attempt::failure))
}
