//! Builds and runs the commands `cargo labs`, `cargo tracecheck`, `cargo kvserver`, `cargo kv`,
//! `cargo grade` and `cargo kit`.
//!
//! This is a separate small program that builds in a second. A cargo alias would either show
//! nothing during the minutes of a first build, or print two extra lines before every command.
//!
//! It has no dependencies.

use std::env;
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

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
    match build(program, extra_programs).and_then(|is_built| {
        if is_built { run(program, arguments) } else { Ok(ExitCode::from(101)) }
    }) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: cannot build and start {program}: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Builds a program, and the `extra_programs` that it needs. Returns false if the build failed;
/// cargo has already printed the reason.
fn build(program: &str, extra_programs: &[&str]) -> io::Result<bool> {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--color", if io::stderr().is_terminal() { "always" } else { "auto" }]);
    cargo.args([program].iter().chain(extra_programs).flat_map(|program| ["--bin", program]));
    let manifest_dir = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let root = manifest_dir.ancestors().nth(2).unwrap_or(Path::new(""));
    cargo.arg("--manifest-path").arg(root.join("Cargo.toml"));
    let is_starter = !root.join("labs/starter/Cargo.toml").is_file();
    cargo.args(packages(program, is_starter));
    // `cargo run` describes this package in variables. Some build scripts, such as ring's, run
    // again if those change.
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(|name| {
            name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
        }) {
            cargo.env_remove(name);
        }
    }
    let mut child =
        cargo.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let stderr = BufReader::new(child.stderr.take().expect("stderr is piped"));
    for line in stderr.split(b'\n') {
        let line = line?;
        // The only line that cargo prints if everything is up to date.
        if !String::from_utf8_lossy(&line).contains("Finished") {
            io::stderr().write_all(&[&line[..], b"\n"].concat())?;
        }
    }
    Ok(child.wait()?.success())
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

/// Runs the program, which cargo has built next to this executable.
fn run(program: &str, arguments: impl Iterator<Item = OsString>) -> io::Result<ExitCode> {
    let path =
        env::current_exe()?.with_file_name(program).with_extension(env::consts::EXE_EXTENSION);
    let mut command = Command::new(path);
    command.args(arguments);
    #[cfg(unix)]
    return Err(std::os::unix::process::CommandExt::exec(&mut command));
    #[cfg(not(unix))]
    Ok(ExitCode::from(command.status()?.code().map_or(1, |code| code as u8)))
}
