//! Machine mode (`--raftlab`), used by `cargo labs` and the grader. It prints one JSON object per
//! line.
//!
//! Invariants: lines are ordered by scenario and seed, regardless of the number of threads. Without
//! `--timings`, they depend only on the scenario and the seed. A panic in the kit is reported as an
//! ordinary result.

use crate::commands::planted_violation::plant_and_judge;
use crate::commands::tool_commands;
use crate::commands::trials::Seeds;
use crate::judged_run::{TracePolicy, run_and_judge};
use crate::last_result::SEEDS;
use crate::line::{Line, Listed, RunLine, RunVerdict};
use crate::process;
use crate::reporting::trace_file;
use crate::running::output::{print, write_line};
use crate::running::{guarantee, thread_plan};
use crate::scenario::Scenario;
use crate::shrink::shrink;
use crate::tools::Tools;
use anyhow::{Context, anyhow, bail};
use labrpc_sim::Plan;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError, mpsc};
use std::time::Instant;

/// Maximum number of runs for shrinking. `--budget` overrides it.
const DEFAULT_BUDGET: u64 = 600;
/// Number of runs between progress reports while shrinking.
const PROGRESS_INTERVAL: u64 = 5;

/// The options of `run`, `plant` and `shrink`.
#[derive(Debug)]
struct Options {
    names: Vec<String>,
    seeds: Seeds,
    jobs: usize,
    traces: TracePolicy,
    timings: bool,
    /// Whether to skip a scenario's remaining seeds after the first failure.
    until_failure: bool,
    /// Whether to include trace hashes. Computing them takes over a third of a run's time.
    hashes: bool,
    /// What to omit from every run.
    plan: Plan,
    /// The command that reproduces a run with this plan.
    replay_command: Option<String>,
    /// Maximum number of runs for shrinking.
    budget: u64,
}

/// Executes one command.
pub(crate) fn main(
    scenarios: &[Scenario],
    tools: Option<&Tools>,
    arguments: &[String],
) -> anyhow::Result<()> {
    let arguments = arguments.split_first().map(|(command, rest)| (command.as_str(), rest));
    match arguments {
        Some(("list", [])) => {
            scenarios.iter().try_for_each(|scenario| print(&Listed::from(scenario)))
        }
        Some(("plant", rest)) => {
            let (selected, _) = parse_options(scenarios, rest)?;
            print(&Line::Planted(plant_and_judge(&selected)?))
        }
        Some(("run", rest)) => {
            let (selected, options) = parse_options(scenarios, rest)?;
            run_all(&selected, &options).context("cannot write the results")
        }
        Some(("shrink", rest)) => {
            let (selected, options) = parse_options(scenarios, rest)?;
            shrink_one(&selected, &options)
        }
        Some(("play", rest)) => tool_commands::play(tools, rest).or_else(print_error),
        Some(("retell", [name, seed])) => {
            tool_commands::convert_to_script(tools, name, seed).or_else(print_error)
        }
        Some(("cores", [socket])) => tool_commands::cores(tools, socket),
        Some(("guarantee", [])) => print(&Line::Guarantee(guarantee::line().clone())),
        Some(("bounds", [])) => tool_commands::bounds(tools),
        Some(("explore", rest)) => tool_commands::explore(tools, rest).or_else(print_error),
        _ => bail!(
            "missing or unknown command after --raftlab; known commands: list, guarantee, plant, \
             run, shrink, play, retell, bounds, explore, cores SOCKET"
        ),
    }
}

/// Prints an error as an output line, which `cargo labs` shows.
fn print_error(error: anyhow::Error) -> anyhow::Result<()> {
    print(&Line::Refused { sentence: format!("{error:#}") })
}

/// Prints the error, if any, and returns the exit code.
pub(crate) fn exit_code(result: anyhow::Result<()>) -> u8 {
    match result {
        Ok(()) => 0,
        Err(error) => {
            eprintln!("error: {error:#}");
            2
        }
    }
}

/// Parses the options for `run` and looks up the scenarios.
fn parse_options(
    scenarios: &[Scenario],
    arguments: &[String],
) -> anyhow::Result<(Vec<Scenario>, Options)> {
    // Look up the default trace directory only if no option overrides it below. The lookup starts
    // Cargo, which takes longer than most runs.
    let has_trace_option = arguments
        .iter()
        .any(|option| ["--no-traces", "--trace-dir", "--trace-file"].contains(&option.as_str()));
    let traces = if has_trace_option {
        TracePolicy::None
    } else {
        TracePolicy::Failing(trace_file::directory())
    };
    let mut options = Options {
        names: Vec::new(),
        seeds: Seeds::UpTo(SEEDS),
        jobs: 1,
        traces,
        timings: false,
        until_failure: false,
        hashes: true,
        plan: Plan::default(),
        replay_command: None,
        budget: DEFAULT_BUDGET,
    };

    let mut rest = arguments.iter();
    while let Some(option) = rest.next() {
        match option.as_str() {
            "--timings" => options.timings = true,
            "--until-failure" => options.until_failure = true,
            "--no-hash" => options.hashes = false,
            "--no-traces" => options.traces = TracePolicy::None,
            _ => {
                let value = rest.next().with_context(|| format!("{option} needs a value"))?;
                set_option(option, value, &mut options)?;
            }
        }
    }

    let selected = select(scenarios, &options.names)?;
    let is_single_run =
        matches!((&selected[..], options.seeds), ([_], Seeds::Only(_) | Seeds::UpTo(1)));
    if matches!(options.traces, TracePolicy::File(_)) && !is_single_run {
        bail!("--trace-file requires a single run: specify one scenario and one seed");
    }
    Ok((selected, options))
}

/// Returns the scenarios with these names, or all if there are no names.
fn select(scenarios: &[Scenario], names: &[String]) -> anyhow::Result<Vec<Scenario>> {
    if names.is_empty() {
        return Ok(scenarios.to_vec());
    }
    let mut selected = Vec::new();
    for name in names {
        let scenario = scenarios.iter().find(|scenario| scenario.name == crate::current_name(name));
        selected.push(*scenario.with_context(|| format!("unknown scenario {name}"))?);
    }
    Ok(selected)
}

/// Sets an option that takes a value.
fn set_option(option: &str, value: &str, options: &mut Options) -> anyhow::Result<()> {
    match option {
        "--names" => options.names.extend(value.split(',').map(str::to_owned)),
        "--seeds" => options.seeds = Seeds::UpTo(parse_positive(option, value)?),
        "--seed" => options.seeds = Seeds::Only(parse_number(option, value)?),
        "--seed-range" => options.seeds = parse_seed_range(value)?,
        "--jobs" => {
            options.jobs = usize::try_from(parse_positive(option, value)?).unwrap_or(usize::MAX)
        }
        "--trace-dir" => options.traces = TracePolicy::All(PathBuf::from(value)),
        "--plan" => {
            options.plan = serde_json::from_str(value).context("invalid plan for --plan")?
        }
        "--cores" => process::use_cores(value)?,
        "--again" => options.replay_command = Some(value.to_owned()),
        "--budget" => options.budget = parse_positive(option, value)?,
        "--trace-file" => options.traces = TracePolicy::File(PathBuf::from(value)),
        _ => bail!("unknown option {option}"),
    }
    Ok(())
}

fn parse_number(option: &str, value: &str) -> anyhow::Result<u64> {
    value
        .parse()
        .map_err(|_| anyhow!("invalid value for {option}: `{value}`; expected a whole number"))
}

fn parse_positive(option: &str, value: &str) -> anyhow::Result<u64> {
    match parse_number(option, value)? {
        0 => bail!("{option} must be at least 1"),
        number => Ok(number),
    }
}

/// Shrinks the selected run.
fn shrink_one(scenarios: &[Scenario], options: &Options) -> anyhow::Result<()> {
    let ([scenario], Seeds::Only(seed)) = (scenarios, options.seeds) else {
        bail!(
            "shrink requires a single run: specify one scenario with --names and one seed with \
             --seed"
        );
    };
    let mut report_progress = |runs: u64, left| {
        if runs.is_multiple_of(PROGRESS_INTERVAL) {
            // If this fails, printing the result fails too, and that error is reported.
            let _ = write_line(&Line::Shrinking { runs, left }.to_json());
        }
    };
    match shrink(scenario, seed, options.budget, &mut report_progress) {
        Ok(shrunk) => print(&Line::Shrunk(shrunk)),
        Err(error) => print_error(error),
    }
}

/// Parses a half-open range of seeds, such as `20..30`.
fn parse_seed_range(text: &str) -> anyhow::Result<Seeds> {
    if let Some((start, end)) = text.split_once("..")
        && let (Ok(start), Ok(end)) = (start.parse(), end.parse())
        && start < end
    {
        return Ok(Seeds::Range { start, end });
    }
    bail!("invalid value for --seed-range: `{text}`; expected a range of seeds, for example 20..30")
}

/// One run to execute.
#[derive(Clone, Copy)]
struct Task {
    scenario_index: usize,
    seed: u64,
}

/// Executes tasks, on any number of threads.
struct Runner<'a> {
    scenarios: &'a [Scenario],
    options: &'a Options,
    /// The lowest seed with which each scenario has failed so far; `u64::MAX` if it has not.
    first_failures: Vec<AtomicU64>,
}

impl Runner<'_> {
    /// Returns whether `--until-failure` omits this task, because a lower seed has failed.
    fn is_skipped(&self, Task { scenario_index, seed }: Task) -> bool {
        self.options.until_failure
            && seed > self.first_failures[scenario_index].load(Ordering::Relaxed)
    }

    /// Returns the tasks that are not skipped when their turn comes. There may be billions.
    fn tasks(&self) -> impl Iterator<Item = Task> + Send {
        self.scenarios.iter().enumerate().flat_map(move |(scenario_index, scenario)| {
            let seeds = self.options.seeds.for_scenario(scenario);
            let tasks = seeds.map(move |seed| Task { scenario_index, seed });
            tasks.take_while(move |task| !self.is_skipped(*task))
        })
    }

    fn run(&self, task: Task) -> RunLine {
        let options = self.options;
        let line = thread_plan::with_plan(&options.plan, options.replay_command.as_deref(), || {
            run_line(&self.scenarios[task.scenario_index], task.seed, options)
        });
        if line.verdict != RunVerdict::Pass {
            self.first_failures[task.scenario_index].fetch_min(task.seed, Ordering::Relaxed);
        }
        line
    }
}

/// Runs every scenario with every seed on `jobs` threads. Prints each result as soon as all earlier
/// ones are printed.
fn run_all(scenarios: &[Scenario], options: &Options) -> io::Result<()> {
    let first_failures = scenarios.iter().map(|_| AtomicU64::new(u64::MAX)).collect();
    let runner = Runner { scenarios, options, first_failures };

    let mut runs = 0;
    let mut print = |task, line: RunLine| {
        // Check again whether the task is skipped. All earlier results are known here, so which
        // lines are omitted does not depend on thread timing.
        if runner.is_skipped(task) {
            return Ok(());
        }
        runs += 1;
        write_line(&Line::Run(line).to_json())
    };

    if options.jobs == 1 {
        // Print each result before the next run starts, so that if the program crashes, the output
        // shows which run was in progress.
        for task in runner.tasks() {
            print(task, runner.run(task))?;
        }
    } else {
        let jobs = runner.tasks().take(options.jobs).count();
        run_in_parallel(runner.tasks(), jobs, |task| runner.run(task), print)?;
    }
    write_line(&Line::End { runs }.to_json())
}

/// Executes the tasks on `jobs` threads and prints the results in task order.
fn run_in_parallel<T: Copy + Send, R: Send>(
    tasks: impl Iterator<Item = T> + Send,
    jobs: usize,
    work: impl Fn(T) -> R + Sync,
    mut print: impl FnMut(T, R) -> io::Result<()>,
) -> io::Result<()> {
    let tasks = Mutex::new(tasks.enumerate());
    let next_task = || tasks.lock().unwrap_or_else(PoisonError::into_inner).next();
    let (sender, receiver) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            let sender = sender.clone();
            let next_task = &next_task;
            let work = &work;
            scope.spawn(move || {
                while let Some((index, task)) = next_task() {
                    // The receiver is dropped only if standard output is closed, in which case the
                    // remaining results are useless.
                    if sender.send((index, (task, work(task)))).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);

        // Hold back each result until all earlier ones have been printed.
        let mut waiting = BTreeMap::new();
        let mut next_to_print = 0;
        for (index, result) in receiver {
            waiting.insert(index, result);
            while let Some((task, result)) = waiting.remove(&next_to_print) {
                print(task, result)?;
                next_to_print += 1;
            }
        }
        Ok(())
    })
}

fn run_line(scenario: &Scenario, seed: u64, options: &Options) -> RunLine {
    // Used only to find slow scenarios. No verdict depends on it.
    let started = Instant::now();
    let judged_run =
        run_and_judge(scenario, seed, options.seeds.repeat(scenario, seed), &options.traces);
    let elapsed = started.elapsed().as_micros();
    let wall_us = options.timings.then(|| u64::try_from(elapsed).unwrap_or(u64::MAX));
    RunLine { wall_us, ..judged_run.into_line(scenario, seed, options.hashes) }
}
