//! `cargo grade doctor`: exercises the sandbox and reports which protections work.
//!
//! A test program attempts everything that a student's program must not do, against files,
//! listeners and processes that the doctor itself has created. Without a sandbox every attempt
//! succeeds. Tests check this, because otherwise a missing protection could look like a working
//! one.

mod attempt;

pub use attempt::attempt;

use super::{Job, Level, LimitKind, Limits, Outcome, Purpose, Sandbox, inside};
use anyhow::{Context, anyhow, bail};
use scenario::socket::with_short_path;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// The result of testing one protection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// A short description of the expected behaviour.
    pub description: &'static str,
    /// Whether the protection works.
    pub works: bool,
    /// The observed outcome of the attempt.
    pub observed: String,
}

/// An attempt, with its limits and the expected outcome.
struct Attempt<'a> {
    description: &'static str,
    arguments: Vec<String>,
    limits: Limits,
    is_expected: &'a dyn Fn(Outcome) -> bool,
}

/// Runs the command.
pub fn main() -> ExitCode {
    let mut best = None;
    for level in [Level::Full, Level::Contained, Level::Chroot] {
        let works = report(level);
        if works && best.is_none() {
            best = Some(level);
        }
    }

    match best {
        Some(Level::Full) => println!("\nStudents' programs run in the `full` sandbox."),
        Some(Level::Chroot) => println!(
            "\nOnly the `chroot` sandbox works on this machine. Select it with `--sandbox chroot`. \
             It isolates students' programs, but the compiler can read your files."
        ),
        Some(level) => println!(
            "\nStudents' programs run in the `{level}` sandbox. Fix the problems above to use \
             `full`."
        ),
        None => println!(
            "\nNo sandbox works on this machine. Fix the problems above, or grade on another \
             machine."
        ),
    }
    if best.is_some() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Examines one level and prints the findings. Returns whether all of its protections work.
fn report(level: Level) -> bool {
    println!("{level}");
    let findings = match Sandbox::at(level).and_then(|sandbox| examine(&sandbox)) {
        Ok(findings) => findings,
        Err(error) => {
            println!("  missing  {error:#}");
            return false;
        }
    };

    for finding in &findings {
        if finding.works {
            println!("  ok       {}", finding.description);
        } else {
            println!("  FAILS    {}: {}", finding.description, finding.observed);
        }
    }
    findings.iter().all(|finding| finding.works)
}

/// Checks whether a program can be started in this sandbox.
///
/// # Errors
/// Returns an error that says what is missing and how to fix it.
pub(super) fn check_starts(sandbox: &Sandbox) -> anyhow::Result<()> {
    let (outcome, stderr) = run_in_sandbox(sandbox, &["nothing".to_owned()], &[], Limits::RUN)?;
    let advice = match sandbox.level {
        Level::Full
            if stderr.contains("namespace")
                || stderr.contains("ermission")
                || stderr.contains("not permitted") =>
        {
            ". Most containers forbid namespaces. Docker allows them with --cap-add SYS_ADMIN \
             --security-opt apparmor=unconfined. On Ubuntu, users other than root need the setting \
             kernel.apparmor_restrict_unprivileged_userns=0"
        }
        _ => "",
    };
    match outcome {
        Outcome::Code(0) => Ok(()),
        outcome => bail!(
            "the `{}` sandbox does not work on this machine ({outcome}): {}{advice}",
            sandbox.level,
            stderr.trim()
        ),
    }
}

/// Runs every check in this sandbox.
///
/// # Errors
/// Returns an error if the checks cannot be run.
pub fn examine(sandbox: &Sandbox) -> anyhow::Result<Vec<Finding>> {
    let setup_error = |error: std::io::Error| anyhow!("cannot prepare the sandbox tests: {error}");
    let folder = tempfile::tempdir().map_err(setup_error)?;
    let path_of = |name: &str| folder.path().join(name);
    let outside_path = path_of("outside");
    let writable_dir = path_of("own");
    // Make sure that no attempt fails merely because of file permissions.
    for folder in [folder.path(), &outside_path, &writable_dir] {
        fs::create_dir_all(folder).map_err(setup_error)?;
        fs::set_permissions(folder, fs::Permissions::from_mode(0o777)).map_err(setup_error)?;
    }
    let secret = outside_path.join("secret");
    fs::write(&secret, "the hidden tests").map_err(setup_error)?;
    let tcp_listener = TcpListener::bind("127.0.0.1:0").map_err(setup_error)?;
    let port = tcp_listener.local_addr().map_err(setup_error)?.port().to_string();
    let socket = outside_path.join("socket");
    let _unix_listener = with_short_path(&socket, UnixListener::bind).map_err(setup_error)?;
    fs::set_permissions(&socket, fs::Permissions::from_mode(0o777)).map_err(setup_error)?;

    let path_to_string = |path: &Path| path.to_string_lossy().into_owned();
    let limits = Limits::RUN;
    let is_denied = |outcome| matches!(outcome, Outcome::Code(attempt::DENIED_EXIT_CODE));
    let is_limited =
        |outcome| is_denied(outcome) || outcome == Outcome::Exceeded(LimitKind::Processes);
    let is_stopped = |outcome| !matches!(outcome, Outcome::Code(0) | Outcome::NotStarted);
    let attempt = |description, arguments: &[&str], limits, is_expected| Attempt {
        description,
        arguments: arguments.iter().map(|&argument| argument.to_owned()).collect(),
        limits,
        is_expected,
    };
    let process_limit = Limits { processes: 16, ..limits };
    let memory_limit = Limits { memory: 256 << 20, ..limits };
    let time_limit = Limits { time: Duration::from_millis(300), ..limits };
    let output_limit = Limits { output: 1 << 20, ..limits };
    let late = writable_dir.join("late");
    let was_killed = |_| {
        std::thread::sleep(Duration::from_millis(800));
        !late.exists()
    };
    let own_file = path_to_string(&writable_dir.join("file"));
    let new_file = path_to_string(&outside_path.join("new"));
    let [secret, socket] = [secret, socket].map(|path| path_to_string(&path));
    let pid = std::process::id().to_string();
    let succeeded = |outcome| outcome == Outcome::Code(0);
    let attempts = [
        attempt("a program can write to its own folder", &["write", &own_file], limits, &succeeded),
        attempt(
            "a program cannot read files outside its folder",
            &["read", &secret],
            limits,
            &is_denied,
        ),
        attempt(
            "a program cannot write files outside its folder",
            &["write", &new_file],
            limits,
            &is_denied,
        ),
        attempt(
            "a program cannot connect to servers on this machine",
            &["connect", &port],
            limits,
            &is_denied,
        ),
        attempt(
            "a program cannot connect to sockets outside its folder",
            &["knock", &socket],
            limits,
            &is_denied,
        ),
        attempt(
            "a program cannot send signals to other processes",
            &["signal", &pid],
            limits,
            &is_denied,
        ),
        attempt("the process limit is enforced", &["processes", "40"], process_limit, &is_limited),
        attempt(
            "the memory limit is enforced",
            &["memory", &(1u64 << 30).to_string()],
            memory_limit,
            &is_stopped,
        ),
        attempt("the time limit is enforced", &["wait", "5000"], time_limit, &|outcome| {
            outcome == Outcome::Exceeded(LimitKind::Time)
        }),
        attempt(
            "the output limit is enforced",
            &["print", &(8u64 << 20).to_string()],
            output_limit,
            &|outcome| outcome == Outcome::Exceeded(LimitKind::Output),
        ),
        attempt(
            "background processes are killed",
            &["leave", "400", &path_to_string(&late)],
            limits,
            &was_killed,
        ),
    ];
    attempts.iter().map(|attempt| attempt.run(sandbox, &writable_dir)).collect()
}

impl Attempt<'_> {
    fn run(&self, sandbox: &Sandbox, writable: &Path) -> anyhow::Result<Finding> {
        let (outcome, stderr) =
            run_in_sandbox(sandbox, &self.arguments, &[writable.to_owned()], self.limits)?;
        let observed = format!("{outcome}. {}", stderr.trim());
        Ok(Finding { description: self.description, works: (self.is_expected)(outcome), observed })
    }
}

/// Runs the test program in the sandbox. Returns its outcome and standard error.
fn run_in_sandbox(
    sandbox: &Sandbox,
    arguments: &[String],
    writable: &[PathBuf],
    limits: Limits,
) -> anyhow::Result<(Outcome, String)> {
    let job = Job {
        program: &sandbox.helper,
        directory: writable.first().map_or(Path::new("/"), PathBuf::as_path),
        readable: &[],
        writable,
        limits,
        purpose: Purpose::Run,
    };
    let output =
        sandbox.command(&job).args([inside::COMMAND, inside::TRY_COMMAND]).args(arguments).output();
    let output = output.with_context(|| format!("cannot start {}", sandbox.helper.display()))?;
    Ok((Outcome::from_status(output.status), String::from_utf8_lossy(&output.stderr).into_owned()))
}
