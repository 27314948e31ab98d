//! The workspace and its test programs.
//!
//! Every package with a test target named `labs` has scenarios. These are the same programs that
//! `cargo test` runs, so the results agree.

mod binary;
mod error_output;
mod isolated;

pub use binary::{Binary, Request, Seeds, Termination, Traces, describe_crash};
pub use error_output::ErrorOutput;
pub use isolated::Cores;

use crate::cargo;
use crate::error::CliError;
use raftlab_cargo::Layout;
use scenario::{external, last_program, packages_with_part};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The name of test targets with scenarios.
const TARGET: &str = "labs";
/// The package with the production server's scenarios. It is built only for a test whose name has
/// the prefix.
pub const STORE_PACKAGE: &str = "kv-simulation";
const STORE_TARGET: &str = "simulation";
pub(crate) const STORE_PREFIX: &str = "store";
/// The environment variable that sets the directory for traces and the latest results.
pub const RESULTS_DIR_VAR: &str = "RAFTLAB_TRACE_DIR";

/// The profile settings for the fastest build that keeps the checks that `cargo test` enables.
const OPTIMIZED_PROFILE: [&str; 7] = [
    "inherits='release'",
    "codegen-units=1",
    "lto='fat'",
    "debug=false",
    "overflow-checks=true",
    "debug-assertions=true",
    // As in `cargo test`. One of h2's assertions can fail if a connection's task is cancelled.
    "package.'*'.debug-assertions=false",
];

/// A cargo workspace, or a prebuilt starter.
#[derive(Debug)]
pub struct Workspace {
    /// Its root directory.
    pub root: PathBuf,
    /// The target directory; `None` for cargo's default.
    pub target_directory: Option<PathBuf>,
}

impl Workspace {
    /// Returns the workspace that contains the current directory.
    ///
    /// # Errors
    /// Returns an error if there is none, or if cargo cannot read it.
    pub fn current() -> Result<Workspace, CliError> {
        let current_dir = std::env::current_dir().unwrap_or_default();
        let root = raftlab_cargo::workspace_of(&current_dir);
        if Layout::of(root) == Layout::Prebuilt {
            return Ok(Workspace { root: root.to_owned(), target_directory: None });
        }

        let mut command = cargo::command();
        command.args(["locate-project", "--workspace", "--message-format", "plain"]);
        let output = command.output().map_err(cargo::spawn_error)?;
        let manifest = PathBuf::from(String::from_utf8_lossy(&output.stdout).trim());
        if output.status.success()
            && let Some(root) = manifest.parent()
        {
            return Ok(Workspace { root: root.to_owned(), target_directory: None });
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        if stderr.contains("could not find `Cargo.toml`") {
            return Err(CliError::usage(
                "no Cargo.toml in this directory or any parent directory: change to the course \
                 directory first",
            ));
        }
        Err(cargo::unreadable_error(&output.stderr))
    }

    /// Returns whether its programs are installed, so that nothing is built.
    pub(crate) fn is_prebuilt(&self) -> bool {
        Layout::of(&self.root) == Layout::Prebuilt
    }

    /// Returns a cargo command that runs in this workspace.
    pub fn cargo(&self) -> Command {
        let mut command = cargo::command();
        command.current_dir(&self.root);
        if let Some(directory) = &self.target_directory {
            command.env("CARGO_TARGET_DIR", directory);
        }
        command
    }

    /// Returns the command that builds every test program with scenarios, and prints JSON messages
    /// for [`Workspace::binaries`].
    ///
    /// # Errors
    /// Returns an error if the workspace has no scenarios.
    pub fn build_command(&self) -> Result<Command, CliError> {
        self.build_command_for_packages(&self.packages(&[])?)
    }

    /// Whether this name selects scenarios of the production server. Starters do not have them.
    pub(crate) fn is_store_test(&self, name: &str) -> bool {
        name.split('_').next() == Some(STORE_PREFIX)
            && self.root.join("kvserver/tests/simulation").is_dir()
    }

    /// Like [`Workspace::packages`], with the store's package if one of its tests is named, and
    /// without the extra parts unless they are named.
    pub(crate) fn packages_to_build(&self, tests: &[String]) -> Result<Vec<String>, CliError> {
        if tests.is_empty() {
            let extra_parts = crate::extra_parts::find(&self.root);
            let mut packages = self.packages(tests)?;
            packages.retain(|name| extra_parts.iter().all(|part| part.project() != Some(name)));
            return Ok(packages);
        }

        let (store_tests, lab_tests): (Vec<String>, Vec<String>) =
            tests.iter().cloned().partition(|test| self.is_store_test(test));
        let mut packages =
            if lab_tests.is_empty() { Vec::new() } else { self.packages(&lab_tests)? };
        if !store_tests.is_empty() {
            packages.push(STORE_PACKAGE.to_owned());
        }
        Ok(packages)
    }

    fn build_command_for_packages(&self, packages: &[String]) -> Result<Command, CliError> {
        if packages.is_empty() {
            return Err(CliError::usage(
                "nothing to run: no package in this workspace has a test target named `labs`",
            ));
        }
        Ok(self.build_command_for(packages.iter().map(String::as_str)))
    }

    /// Returns the command that builds the test programs of these packages.
    pub fn build_command_for<'a>(&self, packages: impl IntoIterator<Item = &'a str>) -> Command {
        let mut command = self.cargo();
        command.args(["test", "--no-run", raftlab_cargo::JSON_MESSAGES]);
        command.args(select_test_programs(packages)).stdin(Stdio::null());
        command
    }

    /// Builds the test programs that contain these tests or parts, or all of them if the list is
    /// empty. Cargo's own messages go to standard error.
    pub fn build(&self, tests: &[String]) -> Result<Vec<Binary>, CliError> {
        self.build_with(tests, &[])
    }

    /// Builds the test programs with cargo's release profile.
    pub(crate) fn build_release(&self, tests: &[String]) -> Result<Vec<Binary>, CliError> {
        self.build_with(tests, &["--release".to_owned()])
    }

    /// Builds optimized test programs for long series of runs, keeping the checks that `cargo test`
    /// enables. Takes minutes.
    pub(crate) fn build_optimized(&self, tests: &[String]) -> Result<Vec<Binary>, CliError> {
        let settings =
            OPTIMIZED_PROFILE.iter().map(|setting| format!("--config=profile.soak.{setting}"));
        let arguments: Vec<_> =
            std::iter::once("--profile=soak".to_owned()).chain(settings).collect();
        self.build_with(tests, &arguments)
    }

    fn build_with(&self, tests: &[String], arguments: &[String]) -> Result<Vec<Binary>, CliError> {
        if self.is_prebuilt() {
            let path = raftlab_cargo::program(Layout::TEST_PROGRAM).map_err(CliError::failed)?;
            let program = Binary::at(path, self.root.join("raft"));
            return Ok(vec![program.with_results(&self.results_directory())]);
        }

        let mut command = self.build_command_for_packages(&self.packages_to_build(tests)?)?;
        let output = command
            .args(arguments)
            .stderr(Stdio::inherit())
            .output()
            .map_err(cargo::spawn_error)?;
        if !output.status.success() {
            return Err(CliError::failed(format!(
                "`cargo test --no-run` failed ({}), so no tests were run. Fix the errors above first",
                output.status
            )));
        }
        Ok(self.binaries(&String::from_utf8_lossy(&output.stdout)))
    }

    /// Returns the test programs listed in the JSON messages of a build in this workspace, ordered
    /// by package.
    pub fn binaries(&self, messages: &str) -> Vec<Binary> {
        let results = self.results_directory();
        let mut binaries = Vec::new();
        for artifact in cargo::artifacts(messages) {
            if artifact.target.is_test(TARGET) || artifact.target.is_test(STORE_TARGET) {
                binaries.push(Binary::from(artifact).with_results(&results));
            }
        }
        binaries.sort_by(|left, right| left.directory().cmp(right.directory()));

        // A copy of the course shares its target directory, and must not replace its records.
        if self.target_directory.is_none() {
            for binary in &binaries {
                // Without a record, `progress` only lacks the points.
                let _ = last_program::save(&results, &self.root, binary.directory(), binary.path());
            }
        }
        binaries
    }

    /// Returns the test programs that were last built or run. Never builds anything, so they may be
    /// out of date.
    pub(crate) fn last_binaries(&self) -> Vec<Binary> {
        if self.is_prebuilt() {
            return self.build(&[]).unwrap_or_default();
        }
        let programs = last_program::load_all(&self.results_directory(), &self.root);
        programs.into_iter().map(|last| Binary::at(last.path, last.package)).collect()
    }

    /// Returns the directory for traces and the latest test results.
    pub(crate) fn results_directory(&self) -> PathBuf {
        match &self.target_directory {
            Some(target) => results_directory(target),
            None => results_directory(&directory(&self.root)),
        }
    }

    /// Returns the packages whose scenarios include these tests or parts. Returns all packages with
    /// scenarios if the list is empty, or if a test is not found in the sources.
    pub(crate) fn packages(&self, tests: &[String]) -> Result<Vec<String>, CliError> {
        let mut packages = cargo::metadata(self.cargo(), &["--no-deps"])?.packages;
        packages.retain(|package| package.targets.iter().any(|target| target.is_test(TARGET)));
        let mut names: Vec<String> = packages.into_iter().map(|package| package.name).collect();
        names.sort();
        if tests.is_empty() {
            return Ok(names);
        }

        // Keep only the packages whose sources mention one of the tests.
        let mut all_owners = Vec::new();
        for test in tests {
            let owners = packages_with_part(&self.root, test);
            if owners.is_empty() || owners.iter().any(|owner| !names.contains(owner)) {
                return Ok(names);
            }
            all_owners.extend(owners);
        }
        names.retain(|name| all_owners.contains(name));
        Ok(names)
    }
}

/// Returns the target directory of the workspace at `root`.
pub fn directory(root: &Path) -> PathBuf {
    // If Cargo cannot read the workspace, the next build reports why.
    raftlab_cargo::target_dir(root).unwrap_or_else(|_| root.join("target"))
}

/// Returns the directory for the latest test results, given the target directory.
pub(crate) fn results_directory(target: &Path) -> PathBuf {
    let configured_dir = std::env::var_os(RESULTS_DIR_VAR).filter(|value| !value.is_empty());
    configured_dir.map_or_else(|| target.join("raftlab"), PathBuf::from)
}

/// Returns Cargo's options that select the test programs of these packages.
pub(crate) fn select_test_programs<'a>(
    packages: impl IntoIterator<Item = &'a str>,
) -> Vec<&'a str> {
    let packages: Vec<&str> = packages.into_iter().collect();
    let mut options = Vec::new();
    if packages != [STORE_PACKAGE] {
        options.extend(["--test", TARGET]);
    }
    if packages.contains(&STORE_PACKAGE) {
        options.extend(["--test", STORE_TARGET]);
    }
    options.extend(select_packages(packages));
    options
}

/// Returns Cargo's options that select these packages, and support for the core if it is needed.
pub(crate) fn select_packages<'a>(packages: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let mut options = Vec::new();
    for package in packages {
        options.extend(["--package", package]);
        if package == "raft" && external::command().is_some() {
            options.extend(["--features", external::FEATURE]);
        }
    }
    options
}
