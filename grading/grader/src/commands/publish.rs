//! `cargo grade publish`: reveals a final run's results and seeds, and the hidden tests.
//!
//! This cannot be undone, so the command publishes nothing before it has given all its warnings.

use crate::cli::PublishArguments;
use crate::commands::{course_files, time_left};
use crate::grades::gradebook::{Gradebook, RUBRIC_FILE};
use crate::grades::store::Store;
use crate::people::Rubric;
use crate::report::{staleness, summary};
use crate::runner::{hidden, seeds};
use crate::say::some_of;
use anyhow::Context;
use labs::error::CliError;
use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::process::ExitCode;

/// What the command is about to publish.
#[derive(Default)]
struct Plan {
    /// The parts with a final run.
    final_parts: Vec<String>,
    /// Those, and the parts of the tests below.
    parts: BTreeSet<String>,
    /// The hidden and secret tests to show in full.
    revealed: BTreeSet<String>,
    /// The secret tests of which only the points are shown.
    returned: BTreeSet<String>,
}

/// Runs the command.
///
/// # Errors
/// Returns an error if there is nothing to publish, or the user declines.
pub fn main(arguments: &PublishArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let rubric: Rubric = store.read_json(RUBRIC_FILE)?.unwrap_or_default();
    let plan = Plan::new(&store, &rubric, arguments)?;

    // Only the checkout has the text of the secret tests.
    let reveals_secrets = !plan.revealed.is_disjoint(&rubric.secret);
    let kit = if reveals_secrets { Some(course_files::complete_kit(&store)?) } else { None };
    confirm(&plan.warnings(&store)?)?;

    staleness::check(&store, None)?;
    seeds::publish(&store, &arguments.part)?;
    hidden::publish(&store, &plan.revealed)?;
    hidden::return_points(&store, &plan.returned)?;
    summary::warn(&summary::write(&store)?);

    plan.report(&store);
    if let Some(kit) = kit {
        say!(
            "Send {} to your students. With `cargo labs add-tests FILE`, they can replay failures \
             of the secret tests.",
            hidden::write_secret_tests(&store, &kit)?.display()
        );
    }
    Ok(ExitCode::SUCCESS)
}

impl Plan {
    fn new(store: &Store, rubric: &Rubric, arguments: &PublishArguments) -> Result<Plan, CliError> {
        let final_parts = seeds::used(store, &arguments.part)?;
        let parts = final_parts.iter().cloned().collect();
        let mut plan = Plan { final_parts, parts, ..Plan::default() };

        let published = store.published_tests()?;
        let kept_before = hidden::returned(store)?;
        for (part, tests) in hidden::by_part(store, rubric)? {
            // Students may still be working on a part without a final run, so it must be named.
            let is_named = arguments.part.iter().any(|prefix| part.starts_with(prefix));
            if !is_named && !plan.final_parts.contains(&part) {
                continue;
            }

            // Publishing the next lab must not reveal what was kept secret in this one, even if it
            // has been renamed since.
            let was_kept = kept_before.iter().any(|test| test.starts_with(&format!("{part}_")));
            let is_kept = arguments.keep_secret || (was_kept && !is_named);
            plan.parts.insert(part);
            for test in tests {
                if !is_kept || !rubric.secret.contains(&test) {
                    plan.revealed.insert(test);
                } else if published.contains(&test) {
                    note!("{test} is no longer secret: it has already been published");
                } else {
                    plan.returned.insert(test);
                }
            }
        }

        if plan.parts.is_empty() {
            return Err(CliError::usage(
                "nothing to publish: only `cargo grade run --final` uses secret seeds, and these \
                 parts have none. To publish the hidden tests of another run, name their part with \
                 --part",
            ));
        }
        for prefix in &arguments.part {
            if !plan.parts.iter().any(|part| part.starts_with(prefix)) {
                note!("nothing to publish for `{prefix}`");
            }
        }
        Ok(plan)
    }

    /// Returns the reasons not to publish yet.
    fn warnings(&self, store: &Store) -> Result<Vec<String>, CliError> {
        let parts = Vec::from_iter(self.parts.clone());
        let mut warnings = time_left::warnings(store, &Gradebook::load(store)?, &parts);

        let kept_before = &hidden::returned(store)? & &self.revealed;
        if !kept_before.is_empty() {
            warnings.push(format!(
                "without --keep-secret, this reveals what you have kept secret so far: {}",
                list(&kept_before)
            ));
        }
        Ok(warnings)
    }

    fn report(&self, store: &Store) {
        let reports = format!("The reports in {}", store.path.join(summary::PAGES_DIR).display());
        if !self.final_parts.is_empty() {
            say!("{reports} now include the seeds of {}.", self.final_parts.join(", "));
        }
        if !self.revealed.is_empty() {
            say!("{reports} now show {}.", list(&self.revealed));
        }
        if !self.returned.is_empty() {
            say!("{reports} show only the points of the secret tests: {}.", list(&self.returned));
        }
    }
}

fn list(tests: &BTreeSet<String>) -> String {
    some_of(&Vec::from_iter(tests), "tests")
}

/// Prints the warnings. If there are any, a user at a terminal must agree to continue.
fn confirm(warnings: &[String]) -> anyhow::Result<()> {
    for warning in warnings {
        note!("{warning}");
    }
    if warnings.is_empty() || !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
        return Ok(());
    }

    progress!("Publishing cannot be undone. Publish anyway? [y/N]");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).context("cannot read the answer")?;
    let is_yes = matches!(answer.trim().to_lowercase().as_str(), "y" | "yes");
    anyhow::ensure!(is_yes, "nothing was published");
    Ok(())
}
