//! Runs scenarios over many seeds, in batches of a few seconds, and saves each batch before the
//! next one starts.
//!
//! Batch sizes depend on the clock, but run results do not.

use super::bar::Bar;
use super::progress::{Batch, Identity, Progress, check_directory};
use super::totals::{Failures, TimeSpent, Totals};
use crate::cli::{Format, ManySeedsArguments};
use crate::error::CliError;
use crate::python;
use crate::run::{self, Suite};
use crate::shrink::relative_path;
use crate::student_files::PYTHON_CORE;
use crate::targets::Binary;
use anyhow::Context;
use indicatif::HumanCount;
use scenario::external;
use scenario::line::{Line, Listed, RunLine, RunVerdict};
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::Xxh3;

/// The target duration of a batch. If the command is killed, the current batch is lost.
const BATCH_DURATION: Duration = Duration::from_secs(2);
/// The minimum size of a batch, even if a slow scenario then exceeds the target duration. A smaller
/// batch would leave jobs idle, and every batch runs its first seed twice.
const MIN_SEEDS_PER_JOB: u64 = 8;
/// The number of seeds in a scenario's first batch.
const INITIAL_BATCH_SIZE: u64 = 16;
/// The maximum growth factor from one batch to the next.
const MAX_GROWTH: u64 = 4;

/// The options of a `soak` or `stress` command.
pub(crate) struct Options<'a> {
    /// `soak` or `stress`.
    pub(crate) command: &'static str,
    /// Prefixes of scenario names; empty to run all scenarios.
    pub(crate) tests: &'a [String],
    pub(crate) seeds: NonZeroU64,
    pub(crate) arguments: &'a ManySeedsArguments,
    /// Whether to stop when the test program crashes. Otherwise the run is counted as not judged.
    pub(crate) stops_at_crash: bool,
}

impl Options<'_> {
    /// Validates the options before a build that may take minutes.
    pub(crate) fn check(&self) -> Result<(), CliError> {
        self.end()?;
        match &self.arguments.dir {
            Some(directory) => check_directory(&run::absolute_path(directory)?),
            None => Ok(()),
        }
    }

    /// Returns the end of the seed range (exclusive).
    fn end(&self) -> Result<u64, CliError> {
        let from = self.arguments.from;
        let seeds = self.seeds;
        from.checked_add(seeds.get()).ok_or_else(|| {
            CliError::usage(format!(
                "cannot run {seeds} seeds from {from}: the largest seed is {}",
                u64::MAX - 1
            ))
        })
    }
}

/// The scenarios of a `soak` or `stress` command, and their progress.
pub(crate) struct Session {
    pub(crate) progress: Progress,
    /// The selected tests, in program order.
    pub(crate) tests: Vec<RunnableTest>,
    /// The build directory of the test programs.
    pub(crate) target: PathBuf,
    from: u64,
    /// The end of the seed range (exclusive).
    end: u64,
    jobs: usize,
    stops_at_crash: bool,
    /// The core when the session was opened.
    core: Core,
}

/// The code that lab 2 tests.
#[derive(PartialEq, Eq)]
enum Core {
    /// It is part of the test programs.
    Rust,
    /// The contents of the student's file. Every batch reads that file again.
    Python(Vec<u8>),
    /// Nothing shows whether another program has changed, so its runs are never resumed.
    Other,
}

impl Core {
    fn current() -> Core {
        match external::command().and_then(|command| command.split_whitespace().last()) {
            None => Core::Rust,
            Some(python::SERVER) => {
                let source = raftlab_cargo::workspace_root().join(PYTHON_CORE);
                Core::Python(std::fs::read(source).unwrap_or_default())
            }
            Some(_) => Core::Other,
        }
    }
}

/// A scenario, and the session's copy of the program that contains it.
pub(crate) struct RunnableTest {
    pub(crate) program: Binary,
    pub(crate) scenario: Listed,
}

/// The size of a scenario's upcoming batches.
struct BatchSize {
    seeds: u64,
    /// The number of single-seed batches still to run after a crash in a larger batch.
    single_seed_batches: usize,
}

impl BatchSize {
    /// Adjusts the size based on how long the last batch took.
    fn adapt(&mut self, elapsed: Duration, jobs: usize) {
        let ideal_size =
            self.seeds as f64 * BATCH_DURATION.as_secs_f64() / elapsed.as_secs_f64().max(1e-3);
        let min_size = MIN_SEEDS_PER_JOB.saturating_mul(jobs as u64);
        self.seeds = (ideal_size as u64).max(min_size).min(self.seeds.saturating_mul(MAX_GROWTH));
        if self.single_seed_batches > 0 {
            self.single_seed_batches -= 1;
            self.seeds = 1;
        }
    }

    /// Prepares to find the seed that has crashed the program after `results` completed runs. The
    /// next batch repeats those runs. The crashing seed is among the `jobs` seeds that follow them,
    /// so these then run one at a time.
    fn narrow(&mut self, results: u64, jobs: usize) {
        if results == 0 {
            self.seeds = 1;
            self.single_seed_batches = jobs;
        } else {
            self.seeds = results;
            self.single_seed_batches = jobs.saturating_add(1);
        }
    }
}

/// The outcome of a batch.
enum Outcome {
    Finished(Batch),
    /// The program crashed after this many results.
    Crashed {
        status: ExitStatus,
        results: u64,
    },
}

impl Session {
    /// Opens the saved progress for these programs, and copies the programs so that later builds do
    /// not affect the results.
    pub(crate) fn open(options: &Options<'_>, suites: &[Suite]) -> Result<Session, CliError> {
        let selected = run::select(suites, options.tests)?;
        let ManySeedsArguments { from, jobs, dir, fresh, .. } = options.arguments;
        let core = Core::current();
        let identity = Identity::new(hash(suites, &core)?, *from);
        let target = suites.first().context("no test program was built")?.binary.target();

        let directory = match dir {
            Some(directory) => run::absolute_path(directory)?,
            None => {
                let build = &identity.fingerprint[..16];
                let name =
                    if *from == 0 { build.to_owned() } else { format!("{build}-from-{from}") };
                target.join("raftlab").join(options.command).join(name)
            }
        };
        let progress = Progress::open(&directory, identity, *fresh)?;

        let mut tests = Vec::new();
        for (index, selection) in selected.into_iter().enumerate() {
            let program = selection.suite.binary.copy_to(&progress.program_path(index))?;
            for scenario in selection.scenarios {
                tests.push(RunnableTest { program: program.clone(), scenario });
            }
        }

        Ok(Session {
            progress,
            tests,
            target,
            from: *from,
            end: options.end()?,
            jobs: jobs.map_or_else(run::default_jobs, std::num::NonZeroUsize::get),
            stops_at_crash: options.stops_at_crash,
            core,
        })
    }

    pub(crate) fn scenarios(&self) -> impl Iterator<Item = &Listed> {
        self.tests.iter().map(|test| &test.scenario)
    }

    /// Returns the total number of runs for this scenario.
    fn total_runs(&self, scenario: &Listed) -> u64 {
        if scenario.seeded { self.end - self.from } else { 1 }
    }

    /// Returns the number of remaining runs for this scenario.
    fn remaining_runs(&self, scenario: &Listed) -> u64 {
        match self.progress.next_seed(&scenario.name) {
            None => self.total_runs(scenario),
            Some(_) if !scenario.seeded => 0,
            Some(next) => self.end.saturating_sub(next),
        }
    }

    /// Returns the number of finished runs.
    fn completed_runs(&self) -> u64 {
        self.scenarios()
            .map(|scenario| self.total_runs(scenario) - self.remaining_runs(scenario))
            .sum()
    }

    /// Executes the remaining runs.
    ///
    /// # Errors
    /// Returns an error if a batch cannot be saved, or if the test program crashes and the options
    /// say to stop on a crash.
    pub(crate) fn run(&mut self) -> Result<(), CliError> {
        let runs = self.scenarios().map(|scenario| self.total_runs(scenario));
        let total = runs.fold(0, u64::saturating_add);
        let completed = self.completed_runs();
        announce(completed, total, &self.core);
        eprintln!("Progress: {}", relative_path(self.progress.directory()));
        if completed == total {
            return Ok(());
        }

        self.progress.delete_report()?;
        let mut bar = Bar::new(total, completed);
        let mut sizes: Vec<BatchSize> = self
            .tests
            .iter()
            .map(|_| BatchSize { seeds: INITIAL_BATCH_SIZE, single_seed_batches: 0 })
            .collect();
        while let Some(next) = self.next_scenario() {
            bar.begin_batch(&self.tests[next].scenario.name, self.completed_runs());
            let start = Instant::now();
            let size = &mut sizes[next];

            // If the program crashes, retry in smaller batches until a single seed is to blame.
            let batch = match self.run_batch(next, size.seeds, &mut bar)? {
                Outcome::Finished(batch) => batch,
                Outcome::Crashed { status, .. } if size.seeds == 1 => {
                    self.crashed_batch(next, status, &bar)?
                }
                Outcome::Crashed { results, .. } => {
                    size.narrow(results, self.jobs);
                    continue;
                }
            };
            if batch.scenario.starts_with("lab2") && Core::current() != self.core {
                return Err(CliError::failed(format!(
                    "cannot continue: {PYTHON_CORE} has changed. Run the command again to test the \
                     new version"
                )));
            }
            self.progress.record(batch)?;
            size.adapt(start.elapsed(), self.jobs);
        }
        Ok(())
    }

    /// Returns the scenario with the most remaining runs, so that all advance evenly. Scripts,
    /// which run only once, come first.
    fn next_scenario(&self) -> Option<usize> {
        let unfinished =
            self.scenarios().enumerate().filter(|(_, scenario)| self.remaining_runs(scenario) > 0);
        let (index, _) = unfinished.max_by_key(|(index, scenario)| {
            let is_script = !scenario.seeded;
            (is_script, self.remaining_runs(scenario), std::cmp::Reverse(*index))
        })?;
        Some(index)
    }

    /// Returns the first seed of the scenario's next batch.
    fn first_seed(&self, scenario: &Listed) -> u64 {
        if scenario.seeded {
            self.progress.next_seed(&scenario.name).unwrap_or(self.from)
        } else {
            0
        }
    }

    /// Runs the next seeds of a scenario.
    fn run_batch(&self, index: usize, seeds: u64, bar: &mut Bar) -> Result<Outcome, CliError> {
        let RunnableTest { program, scenario } = &self.tests[index];
        let from = self.first_seed(scenario);
        let to = from + seeds.min(self.remaining_runs(scenario));
        let start = Instant::now();
        let cpu_before = children_cpu();
        let command = self.batch_command(program, scenario, from, to);

        let mut totals = Totals::default();
        let mut failures = Vec::new();
        let mut has_ended = false;
        let status = program.messages(command, |message| match message {
            Line::Run(run) => {
                totals.add(&Totals::from_run(&run));
                bar.add_run();
                if run.verdict != RunVerdict::Pass {
                    self.add_failure(&run, &mut failures, bar);
                }
            }
            Line::End { .. } => has_ended = true,
            _ => {}
        })?;
        if !has_ended || totals.runs != to - from {
            return Ok(Outcome::Crashed { status, results: totals.runs });
        }

        let cpu_ms = children_cpu()
            .zip(cpu_before)
            .map(|(after, before)| millis(after.saturating_sub(before)));
        let time_spent = TimeSpent { wall_ms: millis(start.elapsed()), cpu_ms };
        Ok(Outcome::Finished(Batch {
            scenario: scenario.name.clone(),
            from,
            to,
            totals,
            spent: time_spent,
            failures,
        }))
    }

    fn batch_command(&self, program: &Binary, scenario: &Listed, from: u64, to: u64) -> Command {
        let mut command = program.command("run");
        command
            .args(["--names", &scenario.name])
            .args(["--seed-range", &format!("{from}..{to}")])
            .arg("--no-hash")
            .args(["--jobs", &self.jobs.to_string()])
            .env("RAFTLAB_TRACE_DIR", self.progress.traces_dir());
        command
    }

    /// Adds a failing run to its batch's failures. Keeps the trace only for the first run with each
    /// cause: thousands of traces would fill the disk, and any run can be replayed.
    fn add_failure(&self, run: &RunLine, failures: &mut Vec<Failures>, bar: &Bar) {
        let failure = Failures::from_run(run);
        let is_known = failures.iter().any(|known| known.cause == failure.cause)
            || self.progress.has_failed(&failure.scenario, &failure.cause);
        if is_known {
            let trace =
                self.progress.traces_dir().join(format!("{}-{}.jsonl", run.scenario, run.seed));
            // If the trace cannot be deleted, it only wastes disk space.
            let _ = std::fs::remove_file(trace);
        } else {
            bar.print(&format!("{}, seed {}, failed: {}", run.scenario, run.seed, failure.cause));
        }
        Failures::merge(failures, failure);
    }

    /// Returns the batch for a single run in which the program crashed.
    ///
    /// # Errors
    /// Returns an error if the options say to stop after a crash.
    fn crashed_batch(
        &self,
        index: usize,
        status: ExitStatus,
        bar: &Bar,
    ) -> Result<Batch, CliError> {
        let RunnableTest { program, scenario } = &self.tests[index];
        let name = &scenario.name;
        let seed = self.first_seed(scenario);
        // The user has seen the program's own error.
        let failure = program.failure("run", status, "");
        if self.stops_at_crash {
            return Err(CliError::failed(format!(
                "the test program crashed in {name} with seed {seed}: {failure}. Earlier progress \
                 is saved. To reproduce the crash, run `cargo labs replay {name} {seed}{}`",
                external::option()
            )));
        }
        bar.print(&format!("{name}, seed {seed}: the test program crashed: {failure}"));
        let message = format!("the test program crashed ({status})");
        Ok(Batch {
            scenario: name.clone(),
            from: seed,
            to: seed + 1,
            totals: Totals { runs: 1, failed: 1, ..Totals::default() },
            spent: TimeSpent::default(),
            failures: vec![Failures::from_crash(name, seed, message)],
        })
    }

    /// Writes and prints the report, and deletes the copied programs. `render_text` renders the
    /// report, given the path of its file.
    pub(crate) fn finish(
        self,
        json: &str,
        format: Format,
        render_text: impl FnOnce(&str) -> String,
    ) -> Result<(), CliError> {
        self.progress.write_report(json)?;
        for RunnableTest { program, .. } in &self.tests {
            // If a program cannot be deleted, it only wastes disk space. Several scenarios may
            // share a program.
            let _ = std::fs::remove_file(program.path());
        }
        match format {
            Format::Json => print!("{json}"),
            Format::Human => {
                print!("{}", render_text(&relative_path(&self.progress.report_path())))
            }
        }
        Ok(())
    }
}

/// Tells the user whether the command starts, resumes or has nothing left to do.
fn announce(completed: u64, total: u64, core: &Core) {
    let count = HumanCount(total);
    if *core == Core::Other {
        eprintln!("Starting {count} runs. Runs of this core cannot be resumed.");
    } else if completed == 0 {
        eprintln!(
            "Starting {count} runs. Press Ctrl-C to stop, and run the same command again to resume."
        );
    } else if completed == total {
        eprintln!("All {count} runs are already done. Use --fresh to repeat them.");
    } else {
        let completed = HumanCount(completed);
        eprintln!("Resuming after {completed} of {count} runs. Use --fresh to start over.");
    }
}

/// Returns the hash of the programs' contents and of the core.
fn hash(suites: &[Suite], core: &Core) -> Result<String, CliError> {
    let mut hasher = Xxh3::new();
    for path in suites.iter().map(|suite| suite.binary.path()) {
        let bytes = std::fs::read(path)
            .with_context(|| format!("cannot read the test program {}", path.display()))?;
        hasher.update(&bytes);
    }

    hasher.update(external::command().unwrap_or_default().as_bytes());
    match core {
        Core::Rust => {}
        Core::Python(source) => hasher.update(source),
        Core::Other => hasher.update(format!("{:?}", std::time::SystemTime::now()).as_bytes()),
    }
    Ok(format!("{:032x}", hasher.digest128()))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the CPU time of all finished child processes; `None` if the system does not report it.
#[cfg(unix)]
fn children_cpu() -> Option<Duration> {
    use nix::sys::resource::{UsageWho, getrusage};
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).ok()?;
    let times = [usage.user_time(), usage.system_time()];
    // The types of these fields differ between systems.
    let micros =
        times.iter().map(|time| i128::from(time.tv_sec()) * 1_000_000 + i128::from(time.tv_usec()));
    u64::try_from(micros.sum::<i128>()).ok().map(Duration::from_micros)
}

#[cfg(not(unix))]
fn children_cpu() -> Option<Duration> {
    None
}
