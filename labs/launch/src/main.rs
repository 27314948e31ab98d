//! Builds and runs the commands `cargo labs`, `cargo tracecheck`, `cargo kvserver`, `cargo kv`,
//! `cargo grade` and `cargo kit`.
//!
//! This is a separate small program that builds in a second. A cargo alias would either show
//! nothing during the minutes of a first build, or print two extra lines before every command.

use raftlab_cargo::{JSON_MESSAGES, PROGRAM_VAR_PREFIX};
use std::env;
use std::error::Error;
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::process::{Command, ExitCode, Stdio};
use std::thread;

/// Subcommands that moved from `cargo grade` to `cargo kit`, and still work under the old name.
const MOVED_TO_KIT: [&str; 8] =
    ["mutants", "variants", "book", "explore", "shrink", "demos", "reports", "page"];

fn main() -> ExitCode {
    let mut arguments = env::args_os().skip(1).peekable();
    let package = arguments.next().unwrap_or_default();
    let is_kit_command =
        arguments.peek().is_some_and(|first| MOVED_TO_KIT.iter().any(|name| first == name));
    // `cargo labs chaos` is a separate binary, because compiling the real-server code would slow
    // down every student's first build.
    let is_chaos = package == "labs" && arguments.next_if(|first| first == "chaos").is_some();
    if is_chaos && !raftlab_cargo::has_store(raftlab_cargo::workspace_root()) {
        eprintln!("error: cannot run chaos: your course does not include the real servers");
        return ExitCode::from(2);
    }
    let is_quiz = package == "labs" && arguments.next_if(|first| first == "quiz").is_some();
    let is_lesson = package == "grading" && arguments.next_if(|first| first == "lesson").is_some();
    let is_hunt = package == "labs" && arguments.next_if(|first| first == "hunt").is_some();
    let cluster: &[&str] = &["kvserver", "kv"];
    let (program, extra_programs): (&str, &[&str]) = match package.to_str() {
        _ if is_lesson => ("lesson", &["kvserver-lesson", "kvserver"]),
        Some("grading") => ("kit", &[]),
        Some("grader") if is_kit_command => ("kit", &[]),
        Some("grader") => ("grade", &[]),
        // These commands are used together.
        Some("raftlab-kvserver") => ("kvserver", cluster),
        Some("raftlab-kv") => ("kv", cluster),
        Some("tracecheck") => ("tracecheck", &[]),
        _ if is_chaos => ("chaos", &["kvserver"]),
        _ if is_quiz => ("quiz", &[]),
        _ if is_hunt => ("hunt", &[]),
        // The debugger shows a run with `tracecheck view`.
        _ if arguments.peek().is_some_and(|first| first == "step") => ("labs", &["tracecheck"]),
        _ => ("labs", &[]),
    };
    let result = match build(program, extra_programs) {
        Ok(Some(messages)) => run(&messages, program, extra_programs, arguments),
        Ok(None) => Ok(ExitCode::from(101)),
        Err(error) => Err(error.into()),
    };
    match result {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: cannot build and start {program}: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Builds a program, and the `extra_programs` that it needs. Returns cargo's JSON messages, or
/// `None` if the build failed; cargo has then printed the reason.
fn build(program: &str, extra_programs: &[&str]) -> io::Result<Option<String>> {
    let root = raftlab_cargo::workspace_root();
    let mut cargo = raftlab_cargo::command();
    cargo.args(["build", JSON_MESSAGES]);
    cargo.args(["--color", if io::stderr().is_terminal() { "always" } else { "auto" }]);
    cargo.args([program].iter().chain(extra_programs).flat_map(|program| ["--bin", program]));
    cargo.arg("--manifest-path").arg(root.join("Cargo.toml"));
    cargo.args(packages(program, raftlab_cargo::is_starter(root)));

    let mut child =
        cargo.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let stdout = child.stdout.take().expect("stdout is piped");
    let messages = thread::spawn(|| io::read_to_string(stdout));
    let stderr = BufReader::new(child.stderr.take().expect("stderr is piped"));
    for line in stderr.split(b'\n') {
        let line = line?;
        // The only line that cargo prints if everything is up to date.
        if !String::from_utf8_lossy(&line).contains("Finished") {
            io::stderr().write_all(&[&line[..], b"\n"].concat())?;
        }
    }

    if !child.wait()?.success() {
        return Ok(None);
    }
    messages.join().expect("reading does not panic").map(Some)
}

/// Returns the options that select the packages to build a program from. Students' commands select
/// little, because cargo downloads the dependencies of all that is selected.
fn packages(program: &str, is_starter: bool) -> &'static [&'static str] {
    match program {
        "labs" | "tracecheck" => &["--package", "labs", "--package", "tracecheck"],
        // With the default packages, dependencies get the same features as under `cargo test`, and
        // are not built again.
        _ if !is_starter => &[],
        // A starter's default packages are only the labs, which have no programs.
        "quiz" | "hunt" => &["--package", "labs", "--package", "tracecheck", "--package", "quiz"],
        _ => &["--workspace"],
    }
}

/// Runs the program, and tells it where the `extra_programs` are.
fn run(
    messages: &str,
    program: &str,
    extra_programs: &[&str],
    arguments: impl Iterator<Item = OsString>,
) -> Result<ExitCode, Box<dyn Error>> {
    let mut command = Command::new(raftlab_cargo::executable(messages, program)?);
    command.args(arguments);
    for name in extra_programs {
        let path = raftlab_cargo::executable(messages, name)?;
        command.env(format!("{PROGRAM_VAR_PREFIX}{name}"), path);
    }
    #[cfg(unix)]
    return Err(std::os::unix::process::CommandExt::exec(&mut command).into());
    #[cfg(not(unix))]
    Ok(ExitCode::from(command.status()?.code().map_or(1, |code| code as u8)))
}
