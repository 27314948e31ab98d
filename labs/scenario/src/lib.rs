//! The test harness for the labs: turns a list of scenarios into a test binary.
//!
//! It runs scenarios with seeds, decides whether they pass, and writes the report that students
//! read after a failure. A scenario describes a single run and belongs to the crate that it tests.
//!
//! `scenario` defines the types. `running` runs a scenario once, usually in a simulated world, and
//! `process` moves the code under test to separate processes. `reporting` decides why a run failed
//! and describes the failure. `judged_run` combines these steps. `commands` serves `cargo test`, and
//! also `cargo labs` and the grader, which read its output as [`mod@line`]s.
//!
//! Test binaries have their own `main`, based on libtest-mimic, so that a failure prints a full
//! report and `cargo labs` can drive the same binary. Rejected: libtest, which can only report a
//! panic message, and whose output other programs would have to scrape.
//!
//! Invariants: a run passes only if it completed, no rule failed or stayed undecided, and every
//! rule that the scenario must exercise was exercised. The output depends only on the scenario and
//! the seed.
//!
//! This crate uses no type of Raft or the key/value service, and no verdict depends on a real clock.

mod book_order;
mod commands;
#[doc(hidden)]
pub mod debug_text;
pub mod external;
mod judged_run;
pub mod last_program;
pub mod last_result;
pub mod line;
mod packages;
mod process;
mod raft_mode;
mod renamed;
mod reporting;
mod running;
mod scenario;
mod shrink;
pub mod summary;
mod text;
mod tools;

use anyhow::anyhow;
use commands::filters::CommandLine;
use commands::no_match::{self, NoMatch};
use commands::{machine, tool_commands, trials};
use reporting::report;
use running::{guarantee, output, panics, student_log, supervisor, watchdog};
use std::process::ExitCode;
use std::sync::atomic::Ordering;

#[doc(hidden)]
pub use book_order::StepClaim;
pub use book_order::{first_in_book_order, sort_in_book_order};
pub use commands::moment::moment as report_moment;
pub use commands::trials::ExtraTest;
pub use external::connect;
pub use labrpc_interpose::{Stuck, allocated, total_allocated};
pub use labrpc_sim::{Abort, Fault, Misuse, Plan, report_progress, run_standalone};
pub use line::ExplorationProgress;
pub use packages::{PROJECTS_DIR, packages_with_part};
#[cfg(target_os = "linux")]
#[doc(hidden)]
pub use process::socket;
pub use process::{RequestHandler, program};
pub use raft_mode::RaftMode;
pub use renamed::current_name;
pub use running::panics::catch_panic;
pub use running::platform::{PlatformLimits, platform_limits};
pub use running::thread_errors::{StuckThread, describe_abort};
pub use running::world::{ScenarioFuture, ScenarioResult, Setting, judged, running};
pub use scenario::{Ending, Expectation, Run, Scenario, unmet};
pub use shrink::ddmin;
pub use text::{list, shell_word};
pub use tools::{Exploration, ExplorationOutcome, Explore, Play, Preset, Tools};
#[doc(hidden)]
pub use tracecheck::UNGRADED_RULES;

/// The `main` of a test target with `harness = false`.
///
/// By default it behaves like any Rust test binary and supports filters, `--exact`, `--list` and
/// `--test-threads`. Each scenario runs with seeds 0 to 9. The first seed runs twice and must
/// produce the same trace both times. `labs/PLATFORMS.md` lists the environment variables that
/// change the seeds and the limits.
///
/// With `--raftlab` as the first argument, the program serves `cargo labs` and the grader, and
/// prints one JSON object per line.
pub fn main(scenarios: &[Scenario], extra_tests: Vec<ExtraTest>) -> ExitCode {
    main_with(scenarios, extra_tests, None)
}

/// The list of student-written files, with each path in quotes.
const STUDENT_FILES: &str = include_str!("../../student-files.toml");

/// Like [`main`], for a test target that also offers `tools` to `cargo labs`.
pub fn main_with(
    scenarios: &[Scenario],
    extra_tests: Vec<ExtraTest>,
    tools: Option<&Tools>,
) -> ExitCode {
    initialize_and_run(|| run_command_line(scenarios, extra_tests, tools))
}

/// Like [`main`], for a test target that can play scripts but has no other [`Tools`].
pub fn main_with_scripts(
    scenarios: &[Scenario],
    extra_tests: Vec<ExtraTest>,
    play: Play,
) -> ExitCode {
    tool_commands::PLAY.get_or_init(|| play);
    main(scenarios, extra_tests)
}

/// The `main` of a program that only supports `--raftlab cores SOCKET`.
pub fn serve_cores(new_handler: fn() -> RequestHandler) -> ExitCode {
    initialize_and_run(|| {
        let arguments: Vec<String> = std::env::args().skip(1).collect();
        let result = match &arguments[..] {
            [raftlab, cores, socket] if raftlab == "--raftlab" && cores == "cores" => {
                output::reserve_stdout();
                process::serve(socket, new_handler)
            }
            _ => Err(anyhow!("invalid arguments; usage: --raftlab cores SOCKET")),
        };
        machine::exit_code(result)
    })
}

/// Performs the initialization that all programs with this harness share, then calls `action`,
/// which returns the exit code.
fn initialize_and_run(action: impl FnOnce() -> u8) -> ExitCode {
    panics::install_hook();
    student_log::install();
    labrpc_sim::prefer_student_files(|file| STUDENT_FILES.contains(&format!("\"{file}\"")));
    if let Err(error) = watchdog::read_environment() {
        eprintln!("error: {error:#}");
        return ExitCode::from(2);
    }
    labrpc_interpose::end_program(action())
}

/// Executes the command line and returns the exit code.
fn run_command_line(
    scenarios: &[Scenario],
    extra_tests: Vec<ExtraTest>,
    tools: Option<&Tools>,
) -> u8 {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    report::SUPPORTS_STEP.store(tools.is_some(), Ordering::Relaxed);
    if let Some(rest) = arguments.strip_prefix(&["--raftlab".to_owned()]) {
        output::reserve_stdout();
        return machine::exit_code(machine::main(scenarios, tools, rest));
    }
    run_tests(scenarios, extra_tests)
}

/// Runs the tests that the arguments of `cargo test` select, and returns the exit code.
fn run_tests(scenarios: &[Scenario], extra_tests: Vec<ExtraTest>) -> u8 {
    let command_line = CommandLine::parse();
    let names = scenarios.iter().map(|scenario| scenario.name);
    let names: Vec<&str> = names.chain(extra_tests.iter().map(|(name, _)| name.as_str())).collect();
    let unmatched = command_line.unmatched_filters(&names);
    let selects_nothing = unmatched.len() == command_line.filters.len();
    let arguments = command_line.to_arguments(&names);

    // Explain filters that name a lab but match no test, which libtest would report as "ok".
    let problems: Vec<NoMatch> = unmatched.into_iter().filter_map(no_match::explain).collect();
    let report_problems = |label: &str| {
        for problem in &problems {
            eprintln!("{label}: {}", problem.message);
        }
    };
    if selects_nothing && !problems.is_empty() {
        if problems.iter().all(|problem| problem.is_error) {
            report_problems("error");
            return supervisor::FAILURE_EXIT_CODE;
        }
        report_problems("note");
        return trials::main(&arguments, &[], Vec::new());
    }

    // Run the tests. Only scenarios need a supervised child process.
    if scenarios.is_empty() || arguments.list {
        return trials::main(&arguments, scenarios, extra_tests);
    }
    supervisor::supervise(|| {
        report_problems("note");
        last_program::save_running();
        if let Some(PlatformLimits { missing, remedy }) = platform_limits(std::env::consts::OS) {
            eprintln!("note: {missing}\nhelp: {remedy}");
        } else if let Some(message) = guarantee::missing_protection() {
            eprintln!("note: {message}");
        }
        trials::main(&arguments, scenarios, extra_tests)
    })
}
