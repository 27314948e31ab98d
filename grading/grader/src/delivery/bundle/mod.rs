//! `cargo grade bundle`: creates an autograder for a course platform, which grades every submission
//! as it arrives.
//!
//! ```text
//! setup.sh, autograde         what the platform runs: once, and for each submission
//! bundle.json                 parts, seeds and time limit
//! starter/                    the starter with all parts
//! labs/secret/                the course's secret tests
//! grading/, labs/starter/     the grader
//! ```
//!
//! [`hosts`] adds the files that a platform expects.
//!
//! Invariant: a bundle contains neither unreleased solutions nor secret seeds. The reference must
//! pass with its seeds before the file is written, because on the platform a bug in the kit would
//! look like a bug in the student's code.

pub mod autograder;
pub mod hosts;
pub mod metadata;
pub mod tree;

use crate::delivery::cli::{BundleArguments, Host};
use crate::grades::record::Seeds;
use crate::grades::store::Store;
use crate::people::Rubric;
use crate::runner::kit::Kit;
use crate::runner::seeds::SeedsByPart;
use crate::runner::session::{Options, PreparedKit};
use crate::runner::workshop::CourseLimits;
use crate::sandbox::Level;
use anyhow::Context;
use labrpc::atomic::{self, Replacement};
use labs::error::CliError;
use labs::files::Files;
use scenario::last_result::SEEDS;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

/// The file that describes how the bundle grades.
const CONFIG_FILE: &str = "bundle.json";

/// The grading configuration of a bundle.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BundleConfig {
    /// The platform.
    #[serde(default)]
    host: Host,
    /// The kit version that the bundle was built from.
    kit: String,
    /// The parts to grade, with their seeds.
    parts: BTreeMap<String, Seeds>,
    /// The platform's time limit for one submission, in seconds.
    seconds: u64,
    /// The course's grading rules.
    #[serde(default)]
    rubric: Rubric,
    /// The sandbox for students' programs; `None` for the strongest one that works on the platform.
    #[serde(default)]
    sandbox: Option<Level>,
    /// The last part whose Raft solution is released and included.
    #[serde(default)]
    solved: Option<String>,
}

/// Runs the command.
///
/// # Errors
/// Returns an error if the reference fails or the file cannot be written.
pub fn main(arguments: &BundleArguments) -> Result<ExitCode, CliError> {
    let host = arguments.host;
    let max_minutes = host.max_minutes();
    if arguments.minutes > max_minutes {
        return Err(CliError::usage(format!(
            "--minutes {} is too long: this platform would stop the grader first. Use at most \
             {max_minutes}",
            arguments.minutes
        )));
    }

    // Check the kit before it is built, which takes minutes.
    let mut kit = Kit::discover()?;
    check_secret_tests(&mut kit, host)?;
    check_solved(&kit, arguments.solved.as_deref())?;

    // Build the kit, and decide how the bundle grades.
    let options = Options { parts: arguments.part.clone(), ..Options::default() };
    let mut prepared_kit = PreparedKit::new(kit.clone(), options)?;
    let mut rubric = load_rubric(arguments, &prepared_kit)?;
    rubric.apart |= arguments.apart;
    prepared_kit.limits = CourseLimits::from_rubric(&rubric);
    let count = arguments.seeds.or(rubric.seeds).unwrap_or(SEEDS);
    let seeds = Seeds { first: arguments.first_seed, count, secret: false };
    let config = BundleConfig {
        host,
        kit: kit.version.clone(),
        parts: prepared_kit.parts.iter().map(|part| (part.clone(), seeds)).collect(),
        seconds: arguments.minutes * 60,
        rubric,
        sandbox: arguments.sandbox,
        solved: arguments.solved.clone(),
    };

    // Write the bundle only if the reference solution passes with these settings.
    grade_reference(prepared_kit, &config)?;
    let path = &arguments.out;
    hosts::files(tree::files(&kit, &config)?, &config, &arguments.image)
        .and_then(|files| write(&files, path))
        .map_err(|error| CliError::usage(format!("cannot write {}: {error}", path.display())))?;

    // Tell the instructor what to do with it.
    if let Some(message) = labs::kit_files::describe_left_out(&kit.root)? {
        say!("{message}\n");
    }
    say!(
        "{} grades {}, running each test with seeds {} to {}.\n\n{}\nThen make a test submission, \
         so that you know before the deadline whether the platform can isolate students' programs.",
        path.display(),
        format_parts(&config),
        seeds.first,
        seeds.first + seeds.count - 1,
        host.next_steps(&arguments.image, config.seconds)
    );
    Ok(ExitCode::SUCCESS)
}

/// Validates `--solved`, and recommends it if `./grades` records a release. That record alone never
/// adds a solution to the bundle, because the folder may belong to an earlier course.
fn check_solved(kit: &Kit, solved: Option<&str>) -> Result<(), CliError> {
    kit.check_solved(solved)?;

    let released = Store::open(Path::new("grades")).and_then(|store| store.released());
    if solved.is_none()
        && let Ok(Some(part)) = released
    {
        note!(
            "solutions have been released up to {part}. For the same points as in `cargo grade \
             run`, add --solved {part}"
        );
    }
    Ok(())
}

/// Fails unless the reference solution passes. Grading a class without submissions does just that.
fn grade_reference(prepared_kit: PreparedKit, config: &BundleConfig) -> Result<(), CliError> {
    let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
    let store = Store::create(folder.path())?;
    prepared_kit
        .grade(&store, SeedsByPart::reuse(config.parts.clone()), &[])
        .map(drop)
        .map_err(|error| CliError { message: format!("no bundle was written: {error}"), ..error })
}

/// Says who can read the secret tests, and leaves them out where students could.
fn check_secret_tests(kit: &mut Kit, host: Host) -> Result<(), CliError> {
    if kit.secret_tests.is_empty() {
        return Ok(());
    }
    if host == Host::Classroom50 {
        note!(
            "the bundle leaves out the secret tests, because anyone can read its image. Only \
             `cargo grade run` counts them"
        );
        kit.remove_secret_tests()?;
    } else {
        note!("the bundle contains the secret tests, so keep it and any image of it private");
    }
    Ok(())
}

/// Reads the rubric, and says which of its rules the platform cannot apply.
fn load_rubric(
    arguments: &BundleArguments,
    prepared_kit: &PreparedKit,
) -> Result<Rubric, CliError> {
    let PreparedKit { kit, artifacts, .. } = prepared_kit;
    let path = arguments.rubric.as_deref();
    let mut rubric = kit.rubric(&artifacts.listed_tests, path, Rubric::default())?;
    for note in &rubric.notes {
        note!("{note}");
    }

    // Name the time zone, because the platform's machine may be in another one.
    rubric.zone = rubric.time_zone().iana_name().map(str::to_owned);
    if arguments.host != Host::Gradescope && !rubric.deadlines.is_empty() {
        note!(
            "the autograder ignores the rubric's deadlines. Set deadlines and late penalties on \
             the platform"
        );
        rubric.deadlines.clear();
    } else if rubric.late_days.is_some() {
        note!(
            "the platform knows neither the class list nor other labs, so it assumes that every \
             student has all late days left. `cargo grade run` calculates the final grades"
        );
    }

    if arguments.host == Host::Classroom50 {
        check_whole_points(prepared_kit, &rubric)?;
    }
    Ok(rubric)
}

/// Fails if a graded test is worth a fraction of a point, which Classroom 50 cannot represent.
fn check_whole_points(prepared_kit: &PreparedKit, rubric: &Rubric) -> Result<(), CliError> {
    for test in &prepared_kit.artifacts.listed_tests {
        let points = rubric.points_for(test);
        if prepared_kit.parts.contains(&test.part) && (points - points.round()).abs() > 1e-6 {
            return Err(CliError::usage(format!(
                "Classroom 50 only accepts whole points, but {} is worth {points}. Change the \
                 points in the rubric",
                test.name
            )));
        }
    }
    Ok(())
}

fn format_parts(config: &BundleConfig) -> String {
    config.parts.keys().cloned().collect::<Vec<_>>().join(", ")
}

/// Writes the archive. Files that start with `#!` are executable.
pub(super) fn write(files: &Files, path: &Path) -> std::io::Result<()> {
    let replacement = Replacement::create(path, atomic::Options::default())?;
    let mut archive = ZipWriter::new(replacement.file());
    for (path, bytes) in files {
        let mode = if bytes.starts_with(b"#!") { 0o755 } else { 0o644 };
        archive.start_file(path.as_str(), SimpleFileOptions::default().unix_permissions(mode))?;
        archive.write_all(bytes)?;
    }
    archive.finish()?.sync_all()?;
    replacement.commit()
}
