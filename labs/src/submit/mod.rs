//! `cargo labs submit`: shows the points that the grader would give, and writes the archive to
//! upload.
//!
//! It chooses files ([`crate::graded`]) and counts points ([`crate::points`]) with the grader's
//! code. Unlike the grader, it uses no sandbox, and runs all servers in one process. It uploads
//! nothing and changes no source file.
//!
//! Each test runs with the course's *usual* seeds, which start at 0, and with random *fresh* ones,
//! because final grades may use secret seeds.

mod archive;
mod build;
mod git_state;
mod report;
mod runs;
pub mod starter_tree;

use crate::cli::SubmitArguments;
use crate::error::CliError;
use crate::graded;
use crate::layout::paragraph;
use crate::results::summary;
use crate::syllabus::Syllabus;
use crate::targets::{self, Workspace};
use anyhow::Context;
use labrpc::atomic;
use starter_tree::StarterTree;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::process::ExitCode;

/// The archive's default name. It is in the build directory, which git and the grader ignore, so an
/// old archive is never graded in place of newer work.
const ARCHIVE: &str = "submission.zip";
/// The first fresh seed is chosen at random among this many after the usual ones.
const FRESH_SEED_CHOICES: u64 = 1_000_000;

/// Runs the command.
pub fn main(arguments: &SubmitArguments) -> Result<ExitCode, CliError> {
    let workspace = Workspace::current()?;
    let tree = StarterTree::read(&workspace.root).map_err(CliError::usage)?;
    let syllabus = Syllabus::load(&workspace.root).map_err(CliError::usage)?;
    let parts = select_parts(&tree, &syllabus, &arguments.parts)?;

    // Write the archive first, so that a student can hand in on time even if the tests cannot run.
    let default_path = || targets::directory(&workspace.root).join(ARCHIVE);
    let path = arguments.out.clone().unwrap_or_else(default_path);
    let result = std::fs::create_dir_all(path.parent().unwrap_or(&path)).and_then(|()| {
        atomic::write(&path, &archive::zip(&tree.graded), atomic::Options::default())
    });
    result.with_context(|| format!("cannot write {}", path.display())).map_err(CliError::usage)?;

    // Build and run the tests. An error is returned only after the messages below.
    let fresh = choose_fresh_seeds(&syllabus, arguments.fresh_seeds);
    let outcome = runs::run(&workspace, &tree, &syllabus, &parts, fresh);
    if let Ok(results) = &outcome {
        println!("{}", report::render(results));
    }

    // Warn about work that will not be graded, and say what to do with the archive.
    let held = graded::review_findings(&tree.graded).map(|finding| {
        format!("The grader will hold the tests that need this file for review: {finding}.")
    });
    for warning in held.chain(tree.warnings()).chain(git_state::warnings(&tree)) {
        println!("{}\n", paragraph(&warning, "warning: ", "  "));
    }
    let shown = path.strip_prefix(&workspace.root).unwrap_or(&path).display();
    println!("Wrote {shown} with the graded files of all parts.");
    match &syllabus.hand_in {
        Some(sentence) => println!("Nothing was uploaded. {sentence}"),
        None => println!("Nothing was uploaded: your instructor says where to hand it in."),
    }

    let results = outcome?;
    print!("{}", summary(&workspace.root, results.counted_failures()));
    Ok(if results.has_full_points() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns `count` consecutive seeds, at a random distance after the usual ones.
fn choose_fresh_seeds(syllabus: &Syllabus, count: u64) -> Range<u64> {
    // A new hasher has random keys, which makes any hash a random number.
    let random = RandomState::new().hash_one(());
    let first = syllabus.seed_count() + random % FRESH_SEED_CHOICES;
    first..first.saturating_add(count)
}

/// Returns the parts to test. By default, these are the grader's, and the optional ones that the
/// student has started.
fn select_parts(
    tree: &StarterTree,
    syllabus: &Syllabus,
    prefixes: &[String],
) -> Result<Vec<String>, CliError> {
    let mut parts = tree.list.select_parts(prefixes)?;
    if prefixes.is_empty() {
        for part in &tree.list.parts {
            let is_started = part.files.iter().any(|path| tree.is_changed(path));
            if (is_started || syllabus.parts.contains(&part.lab)) && !parts.contains(&part.lab) {
                parts.push(part.lab.clone());
            }
        }
    }
    parts.sort_by_key(|part| tree.list.position(part).ok());
    Ok(parts)
}
