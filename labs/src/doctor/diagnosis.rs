//! Derives the report lines and remedies from the facts.
//!
//! The lines depend only on the facts. An unknown fact never makes the check fail.

use super::build_settings::{self, Harm};
use super::{Facts, Guarantee, Line, Location};
use crate::error::CliError;
use scenario::line::GuaranteeLine;

const GIB: u64 = 1 << 30;
/// The peak memory needed by a first build or by a `soak` of all tests.
const RECOMMENDED_MEMORY: u64 = 2 * GIB;
/// Twice the size of a full build with all tests.
const RECOMMENDED_DISK: u64 = 4 * GIB;
/// Less than the size of one build.
const MIN_DISK: u64 = GIB / 2;
/// The major and minor version.
const MIN_PYTHON_VERSION: (u32, u32) = (3, 10);
/// The width of reports.
const COLUMNS: u16 = 80;

/// Returns a line for each fact, in the order in which problems should be fixed.
pub fn diagnose(facts: &Facts) -> Vec<Line> {
    let mut lines = match &facts.wheel {
        Some(version) => check_prebuilt(facts, version),
        None => check_source(facts),
    };

    // The student's code gets lines only if it has problems.
    for finding in &facts.held_for_review {
        let remedy = "fix this before you submit. Your results here are not affected.";
        let message = format!("The grader would hold this submission for review. {finding}.");
        lines.push(Line::warn("your code", message, remedy));
    }
    for message in &facts.not_graded {
        let remedy = "keep your work in the files that the labs name. `cargo labs submit` tests \
                      only those.";
        lines.push(Line::warn("your code", message, remedy));
    }

    lines.extend([
        check_git(facts.git.as_ref()),
        check_terminal(facts),
        check_guarantee(&facts.guarantee),
    ]);
    lines
}

/// Checks what a tree needs to build its programs.
fn check_source(facts: &Facts) -> Vec<Line> {
    let mut lines = vec![
        check_rust(facts),
        check_location(&facts.location),
        check_cores(facts.cores),
        check_memory(facts),
        check_disk(facts),
    ];
    if let Some(limits) = facts.os.and_then(scenario::platform_limits) {
        lines.insert(0, Line::warn("system", limits.missing, limits.remedy));
    }
    if let Some(version) = &facts.python {
        let remedy = "install Python 3.10 or later. If it is not called python3, change \
                      RAFTLAB_CORE in .cargo/config.toml.";
        lines.push(check_python(version.as_ref(), remedy));
    }
    lines.extend(check_build_settings(facts));
    lines
}

/// Checks what a prebuilt starter needs. `labs` has already rejected any other wheel.
fn check_prebuilt(facts: &Facts, wheel: &str) -> Vec<Line> {
    let mut lines = vec![
        Line::ok("programs", format!("Version {wheel} matches this starter.")),
        check_location(&facts.location),
    ];
    if let Some(version) = &facts.python {
        let remedy = "create the virtual environment again, with Python 3.10 or later.";
        lines.push(check_python(version.as_ref(), remedy));
    }
    lines
}

/// Returns the major and minor version: (1, 88) for `rustc 1.88.0 (…)`.
fn parse_version(version: &str) -> Option<(u32, u32)> {
    let version = version
        .split_whitespace()
        .find(|word| word.starts_with(|character: char| character.is_ascii_digit()))?;
    let mut parts = version.split(['.', '-']).map(str::parse);
    Some((parts.next()?.ok()?, parts.next()?.ok()?))
}

fn check_rust(facts: &Facts) -> Line {
    let required = facts.min_rust_version.as_deref();
    let requirement = match required {
        Some(required) => format!("; the course needs {required} or later"),
        None => String::new(),
    };
    let remedy = "install Rust from https://rustup.rs, then open a new terminal";

    let mut short_versions = Vec::new();
    for (name, version) in [("rustc", &facts.rustc), ("cargo", &facts.cargo)] {
        let version = match version {
            Some(Ok(version)) => version,
            Some(Err(error)) => {
                let remedy = format!("fix this error, or {remedy}.");
                return Line::fail("rust", error.to_string(), remedy);
            }
            None => {
                let message = format!("{name} is not in the PATH{requirement}.");
                return Line::fail("rust", message, format!("{remedy}."));
            }
        };

        let (Some(actual), Some(minimum)) =
            (parse_version(version), required.and_then(parse_version))
        else {
            let message =
                format!("{version}: cannot tell whether this is new enough{requirement}.");
            let remedy = "run `rustup update` if the code does not compile.";
            return Line::warn("rust", message, remedy);
        };
        if actual < minimum {
            let message = format!("{version} is too old{requirement}.");
            let remedy = format!("run `rustup update`; without rustup, {remedy}.");
            return Line::fail("rust", message, remedy);
        }

        short_versions.push(version.split_whitespace().take(2).collect::<Vec<_>>().join(" "));
    }
    Line::ok("rust", format!("{}{requirement}.", short_versions.join(" and ")))
}

fn check_location(location: &Location) -> Line {
    match location {
        Location::Course(parts) => {
            Line::ok("course", format!("Found a course with {}.", parts.join(", ")))
        }
        Location::BrokenCourse(reason) => {
            let remedy = "fix the file, or restore it from your starter.";
            Line::fail("course", format!("The course cannot be read: {reason}."), remedy)
        }
        Location::OtherWorkspace => {
            let message = "This Rust workspace is not a course: it has no labs/student-files.toml.";
            Line::fail("course", message, "change to the course directory.")
        }
        Location::NoWorkspace => {
            let message = "There is no Cargo.toml in this directory or any parent directory.";
            Line::fail("course", message, "change to the course directory.")
        }
    }
}

fn check_cores(cores: Option<usize>) -> Line {
    match cores {
        None => Line::warn(
            "processors",
            "The number of processors is unknown, so only one seed runs at a time.",
            "set the number of parallel runs, for example `cargo labs run --jobs 4`.",
        ),
        Some(1) => Line::warn(
            "processors",
            "Only one processor is available. Everything works, but slowly: the first build takes \
             several minutes.",
            "nothing. More processors would be faster, but the results are the same.",
        ),
        Some(cores) => Line::ok("processors", format!("Runs {cores} seeds in parallel.")),
    }
}

fn format_gib(bytes: u64) -> String {
    format!("{:.1} GiB", bytes as f64 / GIB as f64)
}

fn check_memory(facts: &Facts) -> Line {
    let Some(memory) = facts.memory else {
        let remedy = "make sure about 2 GiB is free before the first build.";
        return Line::warn("memory", "Cannot determine how much memory is available.", remedy);
    };
    let message =
        format!("{} of {} available", format_gib(memory.available), format_gib(memory.total));
    if memory.available >= RECOMMENDED_MEMORY {
        return Line::ok("memory", format!("{message}."));
    }
    Line::warn(
        "memory",
        format!("{message}: the first build may be very slow, or be killed by the system."),
        "close other programs, or build with `cargo build -j 1`.",
    )
}

fn check_disk(facts: &Facts) -> Line {
    let Some((folder, free)) = &facts.disk else {
        let remedy = "make sure about 4 GiB is free.";
        return Line::warn("disk", "Cannot determine how much disk space is free.", remedy);
    };
    let message = format!("{} free for builds in {}", format_gib(*free), folder.display());
    if *free >= RECOMMENDED_DISK {
        return Line::ok("disk", format!("{message}."));
    }
    let remedy = "free up some space (`cargo clean` in other projects), or set CARGO_TARGET_DIR to \
                  a directory on another disk.";
    if *free < MIN_DISK {
        return Line::fail("disk", format!("{message}: not enough for a build."), remedy);
    }
    Line::warn("disk", format!("{message}: a full build may fill the disk."), remedy)
}

/// Returns a line for each harmful setting, or a single line if there is none.
fn check_build_settings(facts: &Facts) -> Vec<Line> {
    let mut lines = Vec::new();
    for setting in &facts.settings {
        let Some(harm) = build_settings::harmful_effect(setting) else { continue };
        let (location, remedy) = match &setting.file {
            Some(file) => (
                format!("in {}", file.display()),
                format!("remove {} from that file.", setting.name),
            ),
            None => (
                "in the environment".to_owned(),
                format!("unset {} while you work on the labs.", setting.name),
            ),
        };
        let cause = format!("{} is set to `{}` {location}", setting.name, setting.value);
        lines.push(match harm {
            Harm::Fatal(effect) => Line::fail("build", format!("{cause}, {effect}."), remedy),
            Harm::Minor(effect) => Line::warn("build", format!("{cause}, {effect}."), remedy),
        });
    }
    if lines.is_empty() {
        let names: Vec<&str> = facts.settings.iter().map(|setting| setting.name.as_str()).collect();
        let message = match &names[..] {
            [] => "No external build settings.".to_owned(),
            names => format!("{}: set, but harmless.", names.join(", ")),
        };
        lines.push(Line::ok("build", message));
    }
    lines
}

fn check_python(python: Option<&Result<String, CliError>>, remedy: &str) -> Line {
    let problem = match python {
        Some(Ok(version)) if parse_version(version) >= Some(MIN_PYTHON_VERSION) => {
            return Line::ok("python", format!("{version}."));
        }
        Some(Ok(version)) => format!("{version} is too old."),
        Some(Err(error)) => error.message.clone(),
        None => "Python is not in the PATH.".to_owned(),
    };
    Line::fail("python", problem, remedy)
}

fn check_git(git: Option<&Result<String, CliError>>) -> Line {
    let problem = match git {
        Some(Ok(version)) => return Line::ok("git", format!("{version}.")),
        Some(Err(error)) => error.message.trim_end_matches('.'),
        None => "git is not in the PATH",
    };
    Line::warn(
        "git",
        format!(
            "{problem}. The labs run without it, but your work will not be under version control."
        ),
        "install git from https://git-scm.com.",
    )
}

fn check_terminal(facts: &Facts) -> Line {
    let Some(terminal) = facts.terminal else {
        let message = "Output is not a terminal, so colours and interactive prompts are disabled.";
        return Line::ok("terminal", message);
    };
    let colors = if terminal.colors { "with colours" } else { "without colours" };
    match terminal.columns {
        Some(columns) if columns < COLUMNS => Line::warn(
            "terminal",
            format!(
                "{columns} columns, {colors}. Reports need {COLUMNS} columns; longer lines wrap."
            ),
            format!("make the window at least {COLUMNS} columns wide, or use a smaller font."),
        ),
        Some(columns) => Line::ok("terminal", format!("{columns} columns, {colors}.")),
        None => Line::ok(
            "terminal",
            format!("Unknown width, {colors}; reports need {COLUMNS} columns."),
        ),
    }
}

fn check_guarantee(guarantee: &Guarantee) -> Line {
    let build = "run `cargo labs doctor --build`.";
    let (message, remedy) = match guarantee {
        Guarantee::Known(line) => return check_protections(line),
        Guarantee::NotBuilt => ("Unknown: the test program has not been built yet.", build),
        Guarantee::BuildFailed => (
            "Unknown: the test program cannot be built.",
            "fix the errors above, then run this command again.",
        ),
        Guarantee::NoResponse { fresh: true } => (
            "Unknown: the test program does not report whether runs are reproducible. \
             Non-reproducible runs are still detected.",
            "do not use the clock, threads or hash map iteration order in your code.",
        ),
        Guarantee::NoResponse { fresh: false } => (
            "Unknown: the test program does not report whether runs are reproducible. It may be \
             out of date.",
            build,
        ),
    };
    Line::warn("guarantee", message, remedy)
}

fn check_protections(line: &GuaranteeLine) -> Line {
    if line.protected {
        return Line::ok("guarantee", line.sentence.clone());
    }

    let protections = [
        ("the clock", line.clock),
        ("randomness", line.randomness),
        ("the iteration order of hash maps", line.hash_order),
        ("threads", line.threads),
    ];
    let unprotected: Vec<&str> = protections
        .iter()
        .filter(|(_, is_protected)| !is_protected)
        .map(|(name, _)| *name)
        .collect();
    let remedy = match &unprotected[..] {
        [] => "if a run is not reproducible, the cause lies outside the simulation.".to_owned(),
        unprotected => {
            format!("do not use these in your code on this machine: {}.", unprotected.join(", "))
        }
    };
    Line::warn("guarantee", line.sentence.clone(), remedy)
}
