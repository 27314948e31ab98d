//! Runs a submission's Python core. The judge starts it in the sandbox whenever it needs a process.

use crate::grades::record::Seeds;
use crate::sandbox::{Job, Limits, Outcome, Purpose, Sandbox};
use anyhow::{Context, bail};
use labs::student_files::PYTHON_DIR;
use labs::targets::Binary;
use scenario::external::{COMMAND_VAR, SAMPLE_VAR};
use scenario::shell_word;
use starter::python::{OPTIONS, SERVER};
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The interpreters to try. The system's own come first, because the sandbox's user cannot read one
/// in a home directory.
const INTERPRETERS: [&str; 3] = ["/usr/bin/python3", "/usr/local/bin/python3", "python3"];
/// Prints the interpreter's path and that of its library, if it is recent enough.
const PROBE: &str = "import os, sys; assert sys.version_info >= (3, 10); \
                     print(os.path.realpath(sys.executable)); print(os.path.dirname(os.__file__))";
/// Imports modules that the kit's server needs. Some are shared libraries in some installations.
const IMPORTS: &str = "import binascii, dataclasses, json, pickle, signal, typing";

/// Returns the command that runs the core of the workspace at `root` in the sandbox, which may use
/// the empty folder `scratch`.
pub(crate) fn command(
    sandbox: &Sandbox,
    root: &Path,
    limits: Limits,
    scratch: &Path,
) -> anyhow::Result<String> {
    let mut command = find_python()?.command(sandbox, &root.join(PYTHON_DIR), limits, scratch)?;
    command.arg(root.join(SERVER));

    let mut words = Vec::new();
    for word in std::iter::once(command.get_program()).chain(command.get_args()) {
        words.push(shell_word(&word.to_string_lossy()).into_owned());
    }
    Ok(words.join(" "))
}

/// Checks that Python starts in the sandbox as it does for a submission. Returns the interpreter.
pub(crate) fn check(sandbox: &Sandbox) -> anyhow::Result<PathBuf> {
    let python = find_python()?;
    let scratch = tempfile::tempdir().context("cannot create a temporary folder")?;
    let mut command = python.command(sandbox, &python.library, Limits::RUN, scratch.path())?;
    command.args(["-c", IMPORTS]).env_clear();

    let output = command.output().context("cannot start the sandbox")?;
    let outcome = Outcome::from_status(output.status);
    if outcome != Outcome::Code(0) {
        bail!(
            "{} fails in the `{}` sandbox ({outcome}): {}\nInstall the system's Python 3.10 or \
             later (Debian, Ubuntu: apt-get install python3)",
            python.interpreter.display(),
            sandbox.level(),
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(python.interpreter)
}

/// The paths of a Python installation.
struct Installation {
    interpreter: PathBuf,
    /// The folder with the standard library.
    library: PathBuf,
}

impl Installation {
    /// Returns the command that starts the interpreter in the sandbox, in a folder that it may read.
    fn command(
        &self,
        sandbox: &Sandbox,
        folder: &Path,
        limits: Limits,
        scratch: &Path,
    ) -> anyhow::Result<Command> {
        let job = Job {
            program: &self.interpreter,
            directory: folder,
            readable: &[folder.to_owned(), self.library.clone()],
            writable: &[],
            // Lift the output limit, because the core's replies count as output. The judge limits
            // each reply instead.
            limits: Limits { output: u64::MAX / 2, ..limits },
            purpose: Purpose::Run,
        };
        let mut command = sandbox.reusable_command(&job, scratch)?;
        command.args(OPTIONS);
        Ok(command)
    }
}

fn find_python() -> anyhow::Result<Installation> {
    for name in INTERPRETERS {
        let Ok(output) = Command::new(name).args(["-I", "-S", "-c", PROBE]).output() else {
            continue;
        };
        let text = String::from_utf8(output.stdout).context("Python's path is not UTF-8")?;
        if let Some((interpreter, library)) = text.trim_end().split_once('\n') {
            return Ok(Installation { interpreter: interpreter.into(), library: library.into() });
        }
    }
    bail!("Python 3.10 or later is not installed (Debian, Ubuntu: apt-get install python3)")
}

/// Returns the judge for the core that `command` starts.
pub(crate) fn judge(judge: &Binary, command: &str, seeds: Seeds) -> Binary {
    // A correct core passes with any sample. With secret seeds, a regrade repeats the same one.
    let sample_seed = if seeds.secret { seeds.first } else { RandomState::new().hash_one(()) };
    // Start the judge without the grader's environment, which the core would inherit.
    let judge = judge.with_launcher(Vec::new());
    judge.with_variable(COMMAND_VAR, command).with_variable(SAMPLE_VAR, &sample_seed.to_string())
}
