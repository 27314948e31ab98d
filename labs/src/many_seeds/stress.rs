//! `cargo labs stress`, and the types of its `report.json`.
//!
//! The report depends only on the test programs and the seeds.

use super::{Group, Options, Progress, Session, group_by_cause, text};
use crate::cli::StressArguments;
use crate::error::CliError;
use crate::shrink::{self, Schedule};
use scenario::line::Listed;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::process::ExitCode;

/// The version of the report format. Readers reject other versions.
pub const FORMAT_VERSION: u32 = 1;
/// The maximum number of groups to shrink a run for. The largest groups come first.
const MAX_SHRUNK_GROUPS: usize = 8;

/// The report of a completed `stress` command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The version of this format: [`FORMAT_VERSION`].
    pub stress_report: u32,
    /// The hash of the test programs.
    pub fingerprint: String,
    /// The first seed.
    pub from: u64,
    /// All scenarios that ran.
    pub tests: Vec<Test>,
    /// The number of runs.
    pub runs: u64,
    /// The number of failed runs.
    pub failed: u64,
    /// The number of runs that could not be judged.
    pub not_judged: u64,
    /// The failures, by cause.
    pub groups: Vec<Group>,
}

/// The results of one scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Test {
    /// The name of the scenario.
    pub name: String,
    /// Whether runs depend on the seed. If not, the scenario ran once.
    pub seeded: bool,
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that did not pass.
    pub failed: u64,
}

/// Runs the command.
pub fn main(arguments: &StressArguments) -> Result<ExitCode, CliError> {
    let options = Options {
        command: "stress",
        tests: &arguments.tests,
        seeds: arguments.seeds,
        arguments: &arguments.common,
        stops_at_crash: false,
    };
    options.check()?;
    let (suites, kit_fingerprint) =
        shrink::suites(arguments.common.binary.as_deref(), &arguments.tests)?;
    let mut session = Session::open(&options, &suites)?;
    session.run()?;
    let mut report = Report::from_progress(&session.progress, session.scenarios());

    // Shrink one run for each of the most frequent causes.
    if !arguments.no_shrink {
        let folder = match arguments.common.dir {
            Some(_) => session.progress.shrunk_dir(),
            None => shrink::default_dir(&session.target),
        };
        for group in
            report.groups.iter_mut().filter(|group| !group.not_judged).take(MAX_SHRUNK_GROUPS)
        {
            shrink_run(group, &session, kit_fingerprint.clone(), &folder)?;
        }
    }
    session.finish(&text::json(&report), arguments.common.format, |file| render(&report, file))?;
    let has_passed = report.failed == 0 && report.not_judged == 0;
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Shrinks the representative run of a group and writes its file, or records why it could not be
/// shrunk.
fn shrink_run(
    group: &mut Group,
    session: &Session,
    kit_fingerprint: Option<String>,
    folder: &Path,
) -> Result<(), CliError> {
    let Some(test) = session.tests.iter().find(|test| test.scenario.name == group.test) else {
        return Ok(());
    };
    match test.program.shrink(&group.test, group.seed, None) {
        Ok(shrunk) => {
            let path = folder.join(shrink::file_name(&group.test, group.seed));
            shrink::write(&Schedule::from_shrunk(&shrunk, kit_fingerprint), &shrunk, &path)?;
            group.file = Some(shrink::relative_path(&path));
            group.shrunk = Some(shrunk);
        }
        Err(error) => group.not_shrunk = Some(error.message),
    }
    Ok(())
}

impl Report {
    /// Creates the report for these scenarios once all their runs have finished.
    pub fn from_progress<'a>(
        progress: &Progress,
        scenarios: impl IntoIterator<Item = &'a Listed>,
    ) -> Report {
        let mut tests = Vec::new();
        let mut failures = Vec::new();
        for listed in scenarios {
            let scenario_progress = progress.scenario(&listed.name);
            let runs = scenario_progress.totals.runs;
            let failed = scenario_progress.totals.failed;
            tests.push(Test { name: listed.name.clone(), seeded: listed.seeded, runs, failed });
            failures.extend(scenario_progress.failures);
        }
        let groups = group_by_cause(failures);
        let (not_judged, failed): (Vec<&Group>, Vec<&Group>) =
            groups.iter().partition(|group| group.not_judged);
        Report {
            stress_report: FORMAT_VERSION,
            fingerprint: progress.identity().fingerprint.clone(),
            from: progress.identity().from,
            runs: tests.iter().map(|test| test.runs).sum(),
            failed: failed.iter().map(|group| group.runs).sum(),
            not_judged: not_judged.iter().map(|group| group.runs).sum(),
            tests,
            groups,
        }
    }
}

/// Renders a readable summary. `file` is the path of the complete report.
fn render(report: &Report, file: &str) -> String {
    let seeds =
        report.tests.iter().filter(|test| test.seeded).map(|test| test.runs).min().unwrap_or(0);
    let extent = text::Extent {
        runs: report.runs,
        scenarios: report.tests.len(),
        first_seed: report.from,
        seeds,
    };
    let mut out = text::failures(&report.groups, extent);
    out.push_str(&format!("\n  {:<12}{file}\n", "report"));
    out
}
