//! A folder in which submissions are built one after another. It holds the starter with a student's
//! files copied in.
//!
//! - The folder and its build artifacts are reused. Only the crates that students edit are rebuilt
//!   for each submission; a full build takes ten times as long.
//! - This is safe because no student code runs during the build: build scripts and procedural
//!   macros are never taken from a submission.

use crate::grades::record::Seeds;
use crate::people::Rubric;
use crate::runner::kit::Kit;
use crate::runner::python;
use crate::runner::toolchain::Toolchain;
use crate::sandbox::{Job, Limits, Outcome, Purpose, Sandbox};
use anyhow::Context;
use labs::cargo;
use labs::error::CliError;
use labs::files::Files;
use labs::graded::compile::{self, Build, CompileError};
use labs::graded::lints;
use labs::student_files::{PYTHON_CORE, PYTHON_DIR};
use labs::targets::Binary;
use labs::upgrade::kit_record;
use raftlab_cargo::Failure;
use serde::{Deserialize, Serialize};
use starter::course::secret;
use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

/// The directory that holds all workshops, relative to the course root.
const WORKSHOPS_DIR: &str = "target/grade";

/// The packages that are rebuilt for each submission. Most of their code is the kit's, so an
/// incremental build with small codegen units takes a third of the time, even after another
/// student's submission.
const INCREMENTAL_PACKAGES: [&str; 7] =
    ["raft", "raft-explore", "raft-tables", "raft-wal", "kvclient", "kvserver", "kvserver-labs"];
/// Packages that are built once and run for a whole class. On a student's machine, optimizing them
/// does not pay.
///
/// Rejected: link-time optimization, which adds more to each build than it saves; optimizing more
/// crates, which gains nothing.
const OPTIMIZED_PACKAGES: [&str; 3] = ["raft-labs", "scenario", "tokio"];

/// The start of the name of a product's marker file, which says with which kit and compiler this
/// workshop has last built it.
const BUILT_MARKER: &str = "built";

/// What the paths of the secret tests' files contain.
const SECRET_PATH: &str = "/tests/labs/secret";

/// Time limit for a build that may include the dependencies.
const FIRST_BUILD_TIMEOUT: Duration = Duration::from_secs(3600);

/// Time limit for a student's program. A program that produces no results is stopped much earlier.
/// This limit must never cut short a run with many seeds, because that would look like a failure.
const RUN_TIMEOUT: Duration = Duration::from_secs(7 * 86_400);

/// A workshop that is locked for exclusive use.
#[derive(Debug)]
pub struct Workshop {
    /// The directory: `tree` contains the sources, `target` the build artifacts.
    path: PathBuf,
    /// The root of the course.
    root: PathBuf,
    /// The compiler.
    pub toolchain: Toolchain,
    /// The sandbox for the compiler and students' programs.
    pub sandbox: Sandbox,
    /// The resource limits for students' programs.
    pub limits: CourseLimits,
    /// The lock, held for the lifetime of this value.
    _lock: File,
}

/// The resource limits that a course sets for students' programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CourseLimits {
    /// How long a program may run without producing a result. The test is then not graded, because
    /// the machine may be at fault.
    #[serde(rename = "silence")]
    pub idle_timeout: Duration,
    /// Maximum memory in bytes.
    pub memory: u64,
    /// Time limit for all tests of a submission. `None` for a limit relative to the reference.
    #[serde(rename = "whole")]
    pub total_time: Option<Duration>,
    /// Whether to judge all labs from outside, even with public seeds.
    #[serde(default)]
    pub apart: bool,
}

impl CourseLimits {
    /// Returns whether a part is judged by a program without student code. That takes several times
    /// as long for the service's labs, so there it needs secret seeds or `apart`. A project's part
    /// says itself whether its tests are written for it.
    pub fn is_apart(&self, kit: &Kit, part: &str, seeds: Seeds) -> bool {
        let files = &kit.student_files;
        match files.part(part) {
            Some(part) if part.project().is_some() => part.apart,
            _ => files.needs_only_raft(part) || seeds.secret || self.apart,
        }
    }

    /// Returns the limits set in the rubric, with defaults for the rest.
    pub fn from_rubric(rubric: &Rubric) -> CourseLimits {
        let defaults = CourseLimits::default();
        CourseLimits {
            idle_timeout: rubric.seconds.map_or(defaults.idle_timeout, Duration::from_secs),
            memory: rubric.megabytes.map_or(defaults.memory, |megabytes| megabytes << 20),
            total_time: rubric.minutes.map(|minutes| Duration::from_secs(minutes * 60)),
            apart: rubric.apart,
        }
    }
}

impl Default for CourseLimits {
    /// Far more than the reference needs: outside lab 0, its slowest run takes a few seconds.
    fn default() -> CourseLimits {
        CourseLimits {
            idle_timeout: Duration::from_secs(180),
            memory: Limits::RUN.memory,
            total_time: None,
            apart: false,
        }
    }
}

/// What to build from a submission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product<'a> {
    /// The test program of a package in `labs/projects`.
    Project(&'a str),
    /// The test programs of these packages.
    Tests(&'static [&'static str]),
    /// The program that runs each server's core in its own process.
    Cores,
    /// The lab 2 judge for a core in Python.
    PythonJudge,
}

/// The lab 2 judge for a core in Rust.
pub const JUDGE: Product<'static> = Product::Tests(&["raft"]);
/// The program that contains the tests for labs 1, 3, 5 and 6 together with the student's service.
/// Built from the starter, it is their judge.
pub const SERVICE: Product<'static> = Product::Tests(&["kvserver"]);

impl<'a> Product<'a> {
    fn subcommand(self) -> &'static str {
        match self {
            Product::Cores | Product::PythonJudge => "build",
            Product::Project(_) | Product::Tests(_) => "test",
        }
    }

    /// Returns Cargo's options that select the programs.
    fn selection(self) -> Vec<&'a str> {
        let packages = match self {
            Product::Cores => return vec!["--package", "raft-explore", "--example", "cores"],
            Product::PythonJudge => {
                return vec!["--package", "raft-external", "--example", "judge"];
            }
            Product::Project(package) => vec![package],
            Product::Tests(packages) => packages.to_vec(),
        };
        let packages = packages.into_iter().flat_map(|name| ["--package", name]);
        ["--no-run", "--test", "labs"].into_iter().chain(packages).collect()
    }
}

/// Returns the profile settings that differ from the starter's. They are the same for all products,
/// which therefore share the builds of their dependencies.
fn profile_settings() -> Vec<String> {
    let mut settings = vec!["incremental=false".to_owned()];
    settings.extend(OPTIMIZED_PACKAGES.map(|name| format!("package.{name}.opt-level=2")));
    for setting in ["incremental=true", "codegen-units=256"] {
        settings.extend(INCREMENTAL_PACKAGES.map(|name| format!("package.{name}.{setting}")));
    }
    settings
}

impl Workshop {
    /// Locks the course's first free workshop, or creates a new one.
    ///
    /// # Errors
    /// Returns an error if it cannot be created.
    pub fn acquire(root: &Path, sandbox: &Sandbox) -> Result<Workshop, CliError> {
        Workshop::acquire_with(root, sandbox, Toolchain::find(root)?)
    }

    pub(super) fn acquire_with(
        root: &Path,
        sandbox: &Sandbox,
        toolchain: Toolchain,
    ) -> Result<Workshop, CliError> {
        let mut number = 1;
        loop {
            let folder = root.join(WORKSHOPS_DIR).join(number.to_string());
            let directory_error = |error: std::io::Error| {
                CliError::failed(format!(
                    "cannot use {} as a build directory: {error}",
                    folder.display()
                ))
            };

            std::fs::create_dir_all(&folder).map_err(directory_error)?;
            // Courses may share workshops through a link, and Cargo rebuilds if the path changes.
            let path = folder.canonicalize().map_err(directory_error)?;
            let lock = File::create(folder.join("lock")).map_err(directory_error)?;

            match fs4::FileExt::try_lock(&lock) {
                Ok(()) => {
                    let sandbox = sandbox.clone();
                    let limits = CourseLimits::default();
                    let root = root.to_owned();
                    return Ok(Workshop { path, root, toolchain, sandbox, limits, _lock: lock });
                }
                Err(fs4::TryLockError::WouldBlock) => number += 1,
                Err(fs4::TryLockError::Error(error)) => return Err(directory_error(error)),
            }
        }
    }

    /// Copies the build artifacts from another workshop, if this one is new.
    pub fn copy_build_from(&self, other: &Workshop) {
        if self.path.join("target").exists() {
            return;
        }

        // A partial copy would look like a finished build, and its errors would be blamed on
        // students. To avoid that, each copy is renamed into place only when it is complete. Cargo
        // needs the sources' times to reuse the build.
        let partial_dir = self.path.join("copy.part");
        for name in ["tree", "target"] {
            let _ = std::fs::remove_dir_all(&partial_dir);
            let mut copy = Command::new("cp");
            copy.args(["-a", "--"]).arg(other.path.join(name)).arg(&partial_dir);
            let result = run(&mut copy)
                .and_then(|()| Ok(std::fs::rename(&partial_dir, self.path.join(name))?));
            if let Err(error) = result {
                note!("cannot copy the kit's build, so it is built again: {error:#}");
                return;
            }
        }
    }

    /// Builds the product without any student's code.
    ///
    /// # Errors
    /// Returns an error if it cannot be built.
    pub fn build_starter(&self, kit: &Kit, product: Product<'_>) -> Result<Vec<Binary>, CliError> {
        match self.build(kit, &Files::new(), product)? {
            Build::Built(programs) => Ok(programs),
            Build::Rejected(errors) => {
                let what =
                    if errors.iter().any(is_secret) { "a secret test" } else { "the starter" };
                Err(CliError::failed(format!("{what} does not compile:\n{}", errors[0].full)))
            }
            Build::Unknown(reason) => {
                Err(CliError::failed(format!("cannot build the kit: {reason}")))
            }
        }
    }

    /// Copies these files into the starter, and builds the product.
    ///
    /// # Errors
    /// Returns an error if cargo cannot be started.
    pub fn build(
        &self,
        kit: &Kit,
        files: &Files,
        product: Product<'_>,
    ) -> Result<Build<Vec<Binary>>, CliError> {
        let mut is_repaired = false;
        loop {
            let output = self.try_build(kit, files, product)?;
            let messages = String::from_utf8_lossy(&output.stdout);
            if output.status.success() {
                return Ok(Build::Built(programs(&messages)));
            }

            // Students read the errors and reasons of builds with their files.
            let mut errors = compile::errors(&messages);
            let mut failure = describe_failure(product.subcommand(), &output);
            let outcome = Outcome::from_status(output.status);
            if !files.is_empty() && errors.iter().any(is_secret) {
                let summary = "a secret test does not compile with this code".to_owned();
                errors.retain(|error| !is_secret(error));
                errors.push(CompileError { full: summary.clone(), summary });
                failure = outcome.to_string();
            }

            if !matches!(outcome, Outcome::Code(_)) {
                return Ok(Build::Unknown(format!("The compiler did not finish: {failure}")));
            }
            if !errors.is_empty() {
                return Ok(Build::Rejected(errors));
            }
            if is_repaired {
                return Ok(Build::Unknown(format!("The build failed: {failure}")));
            }
            if let Err(error) = self.repair(&failure) {
                note!("cannot repair the build: {error:#}");
            }
            is_repaired = true;
        }
    }

    /// Removes the likely cause of a failure that the code is not to blame for.
    fn repair(&self, failure: &str) -> anyhow::Result<()> {
        if failure.contains("offline") {
            // The sandbox has no network, and the grader itself does not use all of the starter's
            // dependencies. Downloading needs the user's settings, such as a proxy.
            let mut fetch = raftlab_cargo::command();
            fetch.args(["fetch", "--quiet", "--manifest-path"]);
            return run(fetch.arg(self.path.join("tree/Cargo.toml")).current_dir(&self.root));
        }

        // A compiler that was killed may have damaged its incremental cache.
        let mut clean = self.cargo("clean", Limits::BUILD.time);
        clean.args(INCREMENTAL_PACKAGES.iter().flat_map(|name| ["--package", name]));
        let output = clean.output().context("cannot start the sandbox")?;
        if !output.status.success() {
            anyhow::bail!(describe_failure("clean", &output));
        }
        Ok(())
    }

    fn cargo(&self, subcommand: &str, timeout: Duration) -> Command {
        self.toolchain.cargo(
            &self.sandbox,
            subcommand,
            &self.path.join("tree"),
            &self.path,
            timeout,
        )
    }

    fn try_build(&self, kit: &Kit, files: &Files, product: Product<'_>) -> anyhow::Result<Output> {
        let mut tree = kit.starter.clone();
        tree.extend(secret::program_files(&kit.secret_tests));
        tree.extend(
            kit.cores.iter().chain(files).map(|(path, bytes)| (path.clone(), bytes.clone())),
        );

        // A product's first build includes its dependencies, as does that with a new kit or compiler.
        let name = kit_record::hash(product.selection().join(" ").as_bytes());
        let marker = self.path.join(format!("{BUILT_MARKER}-{name}"));
        let setup = format!("{}\n{}", kit.version, self.toolchain.description);
        let is_warm = std::fs::read_to_string(&marker).is_ok_and(|last| last == setup);
        let time =
            if is_warm && !files.is_empty() { Limits::BUILD.time } else { FIRST_BUILD_TIMEOUT };

        let output = self.compile(tree, product, time)?;
        if output.status.success() {
            // Without the marker the next build merely has a longer time limit.
            let _ = std::fs::write(marker, setup);
        }
        Ok(output)
    }

    /// Runs Cargo on this tree, and again as long as lints fail the build. All runs share `time`.
    fn compile(
        &self,
        mut tree: Files,
        product: Product<'_>,
        time: Duration,
    ) -> anyhow::Result<Output> {
        let started_at = Instant::now();
        let mut retries = 0;
        loop {
            labs::files::mirror(&tree, &self.path.join("tree"))?;
            let mut command =
                self.cargo(product.subcommand(), time.saturating_sub(started_at.elapsed()));
            command.args(product.selection()).args(["--message-format=json", "--quiet"]);
            command.args(
                profile_settings().iter().map(|setting| format!("--config=profile.dev.{setting}")),
            );

            let output = command.output().context("cannot start the sandbox for the compiler")?;
            let messages = String::from_utf8_lossy(&output.stdout);
            if retries == lints::MAX_RETRIES {
                return Ok(output);
            }
            let has_relaxed_lints = lints::relax(&messages, &mut tree);
            if !has_relaxed_lints {
                return Ok(output);
            }
            retries += 1;
        }
    }

    /// Copies a core in Python into this workshop, and returns the command that runs it.
    pub(crate) fn prepare_python(&self, kit: &Kit, source: &[u8]) -> anyhow::Result<String> {
        let mut files = kit.starter.clone();
        files.retain(|path, _| path.starts_with(PYTHON_DIR));
        files.insert(PYTHON_CORE.to_owned(), source.to_vec());
        let folder = self.empty_folder("python")?;
        labs::files::write(&files, &folder)?;
        share(&folder).with_context(|| format!("cannot make {} readable", folder.display()))?;

        let scratch = self.empty_folder("python-root")?;
        python::command(&self.sandbox, &folder, self.run_limits(), &scratch)
    }

    /// Copies a program into an otherwise empty folder, where the sandbox's user can run it.
    ///
    /// # Errors
    /// Returns an error if it cannot be copied.
    pub fn install(&self, program: &Binary) -> Result<Binary, CliError> {
        let folder = self.empty_folder("programs")?;
        let program = program.copy_to(&folder.join("program"))?;
        share(&folder).with_context(|| format!("cannot make {} readable", folder.display()))?;
        Ok(program)
    }

    /// Returns the limits for a student's program.
    pub fn run_limits(&self) -> Limits {
        Limits { time: RUN_TIMEOUT, memory: self.limits.memory, ..Limits::RUN }
    }

    /// Returns the program as a command that runs in the sandbox. It can read only its own folder.
    pub fn sandboxed(&self, program: &Binary, folder: &Path) -> Binary {
        let command = self.sandbox.command(&Job {
            program: program.path(),
            directory: folder,
            readable: &[folder.to_owned()],
            writable: &[],
            limits: self.run_limits(),
            purpose: Purpose::Run,
        });
        // The last argument is the program itself, which the caller appends.
        let command_line = std::iter::once(command.get_program()).chain(command.get_args());
        let mut command_line: Vec<OsString> = command_line.map(OsString::from).collect();
        command_line.pop();
        program.with_launcher(command_line)
    }

    /// Creates an empty folder for a submission's programs, removing any left by an earlier
    /// submission.
    ///
    /// # Errors
    /// Returns an error if it cannot be created.
    pub fn empty_folder(&self, name: &str) -> Result<PathBuf, CliError> {
        let folder = self.path.join(name);
        let result = match std::fs::remove_dir_all(&folder) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
            _ => std::fs::create_dir_all(&folder),
        };
        result.map(|()| folder.clone()).map_err(|error| {
            CliError::failed(format!("cannot recreate {}: {error}", folder.display()))
        })
    }
}

/// Returns whether an error quotes a secret test.
fn is_secret(error: &CompileError) -> bool {
    error.full.replace('\\', "/").contains(SECRET_PATH)
}

/// Lets the sandbox's user read a folder that the grader has just filled, whatever the umask.
fn share(path: &Path) -> std::io::Result<()> {
    #[cfg(unix)]
    std::fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
    if path.is_dir() {
        for entry in std::fs::read_dir(path)? {
            share(&entry?.path())?;
        }
    }
    Ok(())
}

/// Runs a program outside the sandbox. If it fails, the error has the program's own message.
fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command.stdin(Stdio::null()).output();
    let output =
        output.with_context(|| format!("cannot start {}", command.get_program().display()))?;
    if !output.status.success() {
        anyhow::bail!(Failure::new(command, output.status, &output.stderr));
    }
    Ok(())
}

/// Describes a subcommand of cargo that failed in the sandbox.
fn describe_failure(subcommand: &str, output: &Output) -> String {
    let errors = compile::full_output(&String::from_utf8_lossy(&output.stdout), &output.stderr);
    let outcome = Outcome::from_status(output.status);
    format!("`cargo {subcommand}`: {outcome}. {errors}").trim_end().to_owned()
}

/// Returns the programs listed in cargo's JSON messages, each with its package directory.
fn programs(messages: &str) -> Vec<Binary> {
    // Cargo also builds the ordinary programs of a package whose tests it builds.
    cargo::artifacts(messages)
        .filter(|artifact| artifact.target.kind != ["bin"])
        .map(Binary::from)
        .collect()
}
