//! `cargo grade doctor`: exercises the sandbox and reports which protections work.
//!
//! A test program attempts everything that a student's program must not do, against files, listeners and processes that
//! the doctor itself has created. Without a sandbox every attempt succeeds. Tests check this, because otherwise a
//! missing protection could look like a working one.

mod attempt;

pub use attempt::attempt;

use super::{Job, Level, LimitKind, Limits, Outcome, Purpose, Sandbox, inside};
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
    what: &'static str,
    arguments: Vec<String>,
    limits: Limits,
    holds: &'a dyn Fn(Outcome) -> bool,
}

/// Runs the command.
pub fn main() -> ExitCode {
    let mut best = None;
    for level in [Level::Full, Level::Contained, Level::Chroot] {
        println!("{level}");
        let findings = Sandbox::at(level).and_then(|sandbox| examine(&sandbox));
        match &findings {
            Err(why) => println!("  missing  {why}"),
            Ok(findings) => findings.iter().for_each(|one| match one.works {
                true => println!("  ok       {}", one.description),
                false => println!("  FAILS    {}: {}", one.description, one.observed),
            }),
        }
        if findings.is_ok_and(|findings| findings.iter().all(|one| one.works)) {
            best = best.or(Some(level));
        }
    }
    match best {
        Some(Level::Full) => println!("\nStudents' programs run in the `full` sandbox."),
        Some(Level::Chroot) => println!(
            "\nOnly the `chroot` sandbox works on this machine. Select it with `--sandbox chroot`. It isolates \
             students' programs, but the compiler can read your files."
        ),
        Some(level) => println!(
            "\nStudents' programs run in the `{level}` sandbox. Fix the problems above to use `full`."
        ),
        None => println!(
            "\nNo sandbox works on this machine. Fix the problems above, or grade on another machine."
        ),
    }
    if best.is_some() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Checks whether a program can be started in this sandbox.
///
/// # Errors
/// Returns an error that says what is missing and how to fix it.
pub(super) fn check_starts(sandbox: &Sandbox) -> Result<(), String> {
    let (ended, said) = run_in_sandbox(sandbox, &["nothing".to_owned()], &[], Limits::RUN)?;
    let advice = match sandbox.level {
        Level::Full
            if said.contains("namespace") || said.contains("ermission") || said.contains("not permitted") =>
        {
            ". Most containers forbid namespaces. Docker allows them with --cap-add SYS_ADMIN \
             --security-opt apparmor=unconfined. On Ubuntu, users other than root need the setting \
             kernel.apparmor_restrict_unprivileged_userns=0"
        }
        _ => "",
    };
    match ended {
        Outcome::Code(0) => Ok(()),
        ended => Err(format!(
            "the `{}` sandbox does not work on this machine ({ended}): {}{advice}",
            sandbox.level,
            said.trim()
        )),
    }
}

/// Runs every check in this sandbox.
///
/// # Errors
/// Returns an error if the checks cannot be run.
pub fn examine(sandbox: &Sandbox) -> Result<Vec<Finding>, String> {
    let told = |why: std::io::Error| format!("cannot prepare the sandbox tests: {why}");
    let folder = tempfile::tempdir().map_err(told)?;
    let place = |name: &str| folder.path().join(name);
    let outside = place("outside");
    let own = place("own");
    // Make sure that no attempt fails merely because of file permissions.
    for folder in [folder.path(), &outside, &own] {
        fs::create_dir_all(folder).map_err(told)?;
        fs::set_permissions(folder, fs::Permissions::from_mode(0o777)).map_err(told)?;
    }
    let secret = outside.join("secret");
    fs::write(&secret, "the hidden tests").map_err(told)?;
    let internet = TcpListener::bind("127.0.0.1:0").map_err(told)?;
    let port = internet.local_addr().map_err(told)?.port().to_string();
    let socket = outside.join("socket");
    let _local = UnixListener::bind(&socket).map_err(told)?;
    fs::set_permissions(&socket, fs::Permissions::from_mode(0o777)).map_err(told)?;

    let text = |path: &Path| path.to_string_lossy().into_owned();
    let limits = Limits::RUN;
    let refused = |ended| matches!(ended, Outcome::Code(attempt::DENIED_EXIT_CODE));
    let no_more = |ended| !matches!(ended, Outcome::Code(0) | Outcome::NotStarted);
    let attempt = |what, arguments: &[&str], limits, holds| Attempt {
        what,
        arguments: arguments.iter().map(|&one| one.to_owned()).collect(),
        limits,
        holds,
    };
    let few = Limits { processes: 16, ..limits };
    let small = Limits { memory: 256 << 20, ..limits };
    let short = Limits { time: Duration::from_millis(300), ..limits };
    let quiet = Limits { output: 1 << 20, ..limits };
    let late = own.join("late");
    let ended_too = |_| {
        std::thread::sleep(Duration::from_millis(800));
        !late.exists()
    };
    let own_file = text(&own.join("file"));
    let new_file = text(&outside.join("new"));
    let [secret, socket] = [secret, socket].map(|path| text(&path));
    let pid = std::process::id().to_string();
    let succeeded = |ended| ended == Outcome::Code(0);
    let tries = [
        attempt("a program can write to its own folder", &["write", &own_file], limits, &succeeded),
        attempt("a program cannot read files outside its folder", &["read", &secret], limits, &refused),
        attempt("a program cannot write files outside its folder", &["write", &new_file], limits, &refused),
        attempt("a program cannot connect to servers on this machine", &["connect", &port], limits, &refused),
        attempt(
            "a program cannot connect to sockets outside its folder",
            &["knock", &socket],
            limits,
            &refused,
        ),
        attempt("a program cannot send signals to other processes", &["signal", &pid], limits, &refused),
        attempt("the process limit is enforced", &["processes", "40"], few, &refused),
        attempt("the memory limit is enforced", &["memory", &(1u64 << 30).to_string()], small, &no_more),
        attempt("the time limit is enforced", &["wait", "5000"], short, &|ended| {
            ended == Outcome::Exceeded(LimitKind::Time)
        }),
        attempt("the output limit is enforced", &["print", &(8u64 << 20).to_string()], quiet, &|ended| {
            ended == Outcome::Exceeded(LimitKind::Output)
        }),
        attempt("background processes are killed", &["leave", "400", &text(&late)], limits, &ended_too),
    ];
    let mut findings = Vec::new();
    for one in tries {
        let (ended, said) = run_in_sandbox(sandbox, &one.arguments, std::slice::from_ref(&own), one.limits)?;
        let happened = format!("{ended}. {}", said.trim());
        findings.push(Finding { description: one.what, works: (one.holds)(ended), observed: happened });
    }
    Ok(findings)
}

/// Runs the test program in the sandbox. Returns its outcome and standard error.
fn run_in_sandbox(
    sandbox: &Sandbox,
    arguments: &[String],
    own: &[PathBuf],
    limits: Limits,
) -> Result<(Outcome, String), String> {
    let work = Job {
        program: &sandbox.helper,
        directory: own.first().map_or(Path::new("/"), PathBuf::as_path),
        readable: &[],
        writable: own,
        limits,
        purpose: Purpose::Run,
    };
    let output = sandbox.command(&work).args([inside::COMMAND, inside::TRY]).args(arguments).output();
    let output = output.map_err(|why| format!("cannot start {}: {why}", sandbox.helper.display()))?;
    Ok((Outcome::from_status(output.status), String::from_utf8_lossy(&output.stderr).into_owned()))
}
