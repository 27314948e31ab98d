//! `cargo labs soak`, and the types of its `report.json`.
//!
//! Fields and lists are in a fixed order, and everything except the two timings depends only on the
//! test programs and the seeds. Rules that were never exercised are listed with a count of 0.

use super::totals::{Failures, TimeSpent, Totals};
use super::{Options, Progress, Session, group_by_cause, text};
use crate::cli::SoakArguments;
use crate::error::CliError;
use crate::git::Git;
use crate::layout::row;
use crate::run::{self, Suite};
use crate::targets::Workspace;
use crate::{fingerprint, table};
use indicatif::HumanCount;
use scenario::line::Listed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

/// The version of the report format. Readers reject other versions.
pub const FORMAT_VERSION: u32 = 2;

/// The report of a completed `soak` command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The version of this format: [`FORMAT_VERSION`].
    pub soak_report: u32,
    /// The version of the kit.
    pub kit: String,
    /// The hash of the test programs (xxh3-128, hexadecimal).
    pub fingerprint: String,
    /// The fingerprint of the source code ([`crate::fingerprint::code`]), which does not depend on
    /// comments; `None` if the program was built elsewhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The commit of the source code ([`Git::head_commit`]); `None` if the program was built
    /// elsewhere or git is not available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The requested prefixes of scenario names; empty for all scenarios.
    pub labs: Vec<String>,
    /// The first seed.
    pub from: u64,
    /// The minimum number of seeds run for each seeded scenario, starting at `from`.
    pub seeds: u64,
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that did not pass.
    pub failed: u64,
    /// The number of records in all traces.
    pub events: u64,
    /// The virtual time of all runs, in nanoseconds.
    pub virtual_ns: u64,
    /// The number of RPCs.
    pub rpcs: u64,
    /// The total size of those RPCs in bytes, excluding stamps.
    pub bytes: u64,
    /// The elapsed time in milliseconds.
    pub wall_ms: u64,
    /// The CPU time in milliseconds; `None` if the system does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_ms: Option<u64>,
    /// The obligations for each rule, in catalogue order.
    pub obligations: Vec<Obligations>,
    /// The failures, by scenario and cause.
    pub failures: Vec<FailureEntry>,
    /// Per-scenario totals, in test program order.
    pub scenarios: Vec<ScenarioTotals>,
}

/// The number of times that a rule was exercised and held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obligations {
    /// The ID of the rule.
    pub rule: String,
    /// The count; 0 if no run triggered the rule.
    pub met: u64,
}

/// One scenario's failures with a single cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureEntry {
    /// The command that replays the first failure.
    pub replay: String,
    /// The failures.
    #[serde(flatten)]
    pub failures: Failures,
}

/// The totals over one scenario's runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScenarioTotals {
    /// The name of the scenario.
    pub name: String,
    /// Whether runs depend on the seed. If not, the scenario ran once.
    pub seeded: bool,
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that did not pass.
    pub failed: u64,
    /// The number of records in the traces.
    pub events: u64,
    /// The virtual time in nanoseconds.
    pub virtual_ns: u64,
    /// The number of RPCs.
    pub rpcs: u64,
    /// How often each rule was exercised and held. Rules that were never triggered are omitted.
    pub rules: BTreeMap<String, u64>,
}

/// What is known about the test programs' source code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    /// The source fingerprint ([`crate::fingerprint::code`]).
    pub code: Option<String>,
    /// The source commit.
    pub commit: Option<String>,
}

impl Sources {
    /// Returns the sources of the workspace at `root`.
    pub fn from_workspace(root: &Path) -> Sources {
        let code = crate::kit_files::read(root).and_then(|files| fingerprint::code(&files));
        Sources { code: code.ok(), commit: Git::at(root).head_commit().ok() }
    }
}

/// Runs the command.
pub fn main(arguments: &SoakArguments) -> Result<ExitCode, CliError> {
    let options = Options {
        command: "soak",
        tests: &arguments.labs,
        seeds: arguments.seeds,
        arguments: &arguments.common,
        stops_at_crash: true,
    };
    options.check()?;
    let (suites, sources) = suites(arguments)?;
    let mut session = Session::open(&options, &suites)?;
    session.run()?;
    let scenarios = session.scenarios();
    let report = Report::from_progress(&session.progress, scenarios, &arguments.labs, sources);
    session.finish(&text::json(&report), arguments.common.format, |file| render(&report, file))?;
    Ok(if report.failed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Returns the test programs: either the one given, or the workspace's programs along with their
/// source information.
fn suites(arguments: &SoakArguments) -> Result<(Vec<Suite>, Sources), CliError> {
    if let Some(path) = &arguments.common.binary {
        return Ok((run::suite_at(path)?, Sources::default()));
    }
    let workspace = Workspace::current()?;
    run::check_labs(&workspace, &arguments.labs)?;
    let binaries = if arguments.optimized {
        workspace.build_optimized(&arguments.labs)?
    } else {
        workspace.build(&arguments.labs)?
    };
    Ok((run::list_suites(binaries)?, Sources::from_workspace(&workspace.root)))
}

impl Report {
    /// Creates the report for these scenarios once all their runs have finished.
    pub fn from_progress<'a>(
        progress: &Progress,
        scenarios: impl IntoIterator<Item = &'a Listed>,
        labs: &[String],
        sources: Sources,
    ) -> Report {
        let mut totals = Totals::default();
        let mut time_spent = TimeSpent::default();
        let mut failures = Vec::new();
        let mut by_scenario = Vec::new();
        for scenario in scenarios {
            let saved = progress.scenario(&scenario.name);
            totals.add(&saved.totals);
            time_spent.add(saved.time_spent);
            failures.extend(saved.failures.into_iter().map(failure_entry));
            by_scenario.push(scenario_totals(scenario, saved.totals));
        }

        let seeded_scenarios = by_scenario.iter().filter(|scenario| scenario.seeded);
        Report {
            soak_report: FORMAT_VERSION,
            kit: env!("CARGO_PKG_VERSION").to_owned(),
            fingerprint: progress.identity().fingerprint.clone(),
            code: sources.code,
            commit: sources.commit,
            labs: labs.to_vec(),
            from: progress.identity().from,
            seeds: seeded_scenarios.map(|scenario| scenario.runs).min().unwrap_or(0),
            runs: totals.runs,
            failed: totals.failed,
            events: totals.events,
            virtual_ns: totals.virtual_ns,
            rpcs: totals.rpcs,
            bytes: totals.bytes,
            wall_ms: time_spent.wall_ms,
            cpu_ms: time_spent.cpu_ms,
            obligations: obligations(&totals.rules),
            failures,
            scenarios: by_scenario,
        }
    }
}

fn scenario_totals(scenario: &Listed, totals: Totals) -> ScenarioTotals {
    ScenarioTotals {
        name: scenario.name.clone(),
        seeded: scenario.seeded,
        runs: totals.runs,
        failed: totals.failed,
        events: totals.events,
        virtual_ns: totals.virtual_ns,
        rpcs: totals.rpcs,
        rules: totals.rules,
    }
}

fn failure_entry(failures: Failures) -> FailureEntry {
    let first = failures.seeds.first().copied().unwrap_or_default();
    let option = scenario::external::option();
    FailureEntry {
        replay: format!("cargo labs replay {} {first}{option}", failures.scenario),
        failures,
    }
}

/// Lists the counts of all the judge's rules, followed by those of a project's own rules.
fn obligations(counts: &BTreeMap<String, u64>) -> Vec<Obligations> {
    let custom_rules =
        counts.keys().map(String::as_str).filter(|id| tracecheck::rule(id).is_none());
    let ids = tracecheck::rules().iter().map(|rule| rule.id).chain(custom_rules);
    ids.map(|id| Obligations { rule: id.to_owned(), met: counts.get(id).copied().unwrap_or(0) })
        .collect()
}

/// Renders a readable summary. `file` is the path of the complete report.
fn render(report: &Report, file: &str) -> String {
    let groups = group_by_cause(report.failures.iter().map(|entry| entry.failures.clone()));
    let extent = text::Extent {
        runs: report.runs,
        scenarios: report.scenarios.len(),
        first_seed: report.from,
        seeds: report.seeds,
    };
    let mut out = text::failures(&groups, extent);
    out.push('\n');

    row(&mut out, "virtual", &text::duration(report.virtual_ns as f64 / 1e9));
    row(&mut out, "events", &HumanCount(report.events).to_string());
    let rpcs = format!("{} ({} bytes)", HumanCount(report.rpcs), HumanCount(report.bytes));
    row(&mut out, "RPCs", &rpcs);
    let wall = text::duration(report.wall_ms as f64 / 1e3);
    let cpu = report.cpu_ms.map_or("unknown".to_owned(), |cpu| text::duration(cpu as f64 / 1e3));
    row(&mut out, "took", &format!("{wall} (CPU time: {cpu})"));

    let (met, unmet): (Vec<_>, Vec<_>) = report.obligations.iter().partition(|count| count.met > 0);
    let total = HumanCount(met.iter().map(|count| count.met).sum());
    let counts: Vec<String> =
        met.iter().map(|count| format!("{}\u{a0}{}", count.rule, HumanCount(count.met))).collect();
    let rules = text::plural(met.len() as u64, "rule");
    row(&mut out, "rules", &format!("{total} obligations of {rules} met: {}", counts.join(", ")));
    if !unmet.is_empty() {
        let ids = table::abbreviate_rules(unmet.iter().map(|count| count.rule.as_str()));
        row(&mut out, "not checked", &ids);
    }

    row(&mut out, "build", &report.fingerprint);
    // Paths are not wrapped, so that they can be copied.
    out.push_str(&format!("  {:<12}{file}\n", "report"));
    out
}
