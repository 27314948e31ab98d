//! Runs cargo for submissions: inside the sandbox, without network access, and without the user's
//! settings, except for where crates come from.
//!
//! - Choice: Cargo starts in `/`, with a home directory that links to the user's downloads.
//! - Reason: it reads the configuration in its home directory and in every parent of its working
//!   directory, and has no option to stop that.
//! - Rejected: overriding the user's settings, because some can only be added to.

use crate::sandbox::{Job, Level, Limits, Purpose, Sandbox};
use anyhow::Context;
use labs::cargo_config::{self, CargoConfig};
use labs::error::CliError;
use labs::upgrade::kit_record;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The directory for Cargo's home directories, relative to the course root. All workshops use the
/// same one, because Cargo rebuilds a crate whose path has changed.
const HOMES_DIR: &str = "target/grade/homes";
/// The folders in Cargo's home directory that hold downloaded crates.
const DOWNLOAD_DIRS: [&str; 2] = ["registry", "git"];
/// The configuration files that Cargo finds even if it starts in `/`.
const ROOT_CONFIGS: [&str; 2] = ["/.cargo/config", "/.cargo/config.toml"];

/// Environment variables for every build. The last three override settings in [`ROOT_CONFIGS`] and
/// in the starter's configuration.
const SETTINGS: [(&str, &str); 5] = [
    ("CARGO_NET_OFFLINE", "true"),
    ("CARGO_TERM_COLOR", "never"),
    ("CARGO_BUILD_WARNINGS", "warn"),
    ("RUSTC_WRAPPER", ""),
    ("RUSTC_WORKSPACE_WRAPPER", ""),
];

/// The compiler and the crate sources that it needs.
#[derive(Clone, Debug)]
pub struct Toolchain {
    /// The directory that contains `bin/cargo` and `bin/rustc`.
    sysroot: PathBuf,
    /// The home directory of the grader's Cargo. Builds cannot write to it.
    home: PathBuf,
    /// The folders that may hold crates.
    crate_folders: Vec<PathBuf>,
    /// The output of `rustc -vV`.
    pub(super) description: String,
}

impl Toolchain {
    /// Finds the toolchain used to build the course.
    ///
    /// # Errors
    /// Returns an error if there is none, or if Cargo's configuration cannot be read.
    pub fn find(root: &Path) -> Result<Toolchain, CliError> {
        let sysroot =
            rustc_output(Command::new("rustc").args(["--print", "sysroot"]).current_dir(root))?;
        let sysroot = PathBuf::from(sysroot.trim());
        if !sysroot.join("bin/cargo").is_file() {
            return Err(CliError::failed(format!(
                "cargo not found in {}. Install Rust with rustup",
                sysroot.display()
            )));
        }
        let description = rustc_output(Command::new(sysroot.join("bin/rustc")).arg("-vV"))?;

        // Create a home directory for these sources of crates. Its name is a hash of its contents.
        let sources = CargoConfig::load(root)?.crate_sources();
        let user_home = cargo_config::home();
        let downloads = DOWNLOAD_DIRS.map(|name| {
            let folder = user_home.join(name);
            folder.canonicalize().unwrap_or(folder)
        });
        let config = sources.config.to_string();
        let name = kit_record::hash(format!("{downloads:?}{config}").as_bytes());
        let home = root.join(HOMES_DIR).join(name);
        let home = create_home(&home, &config, &downloads)
            .with_context(|| format!("cannot create {}", home.display()))?;

        let crate_folders = downloads.into_iter().chain(sources.folders).collect();
        Ok(Toolchain { sysroot, home, crate_folders, description })
    }

    /// Returns the compiler's version, as `rustc --version` prints it.
    pub fn version(&self) -> &str {
        self.description.lines().next().unwrap_or_default()
    }

    /// Returns the target that the compiler builds for by default.
    pub(crate) fn host(&self) -> &str {
        self.description.lines().find_map(|line| line.strip_prefix("host: ")).unwrap_or_default()
    }

    /// Returns a command that runs a subcommand of cargo on the workspace in `tree`. It can write
    /// only under `workshop_dir`, and is killed after `timeout`.
    pub fn cargo(
        &self,
        sandbox: &Sandbox,
        subcommand: &str,
        tree: &Path,
        workshop_dir: &Path,
        timeout: Duration,
    ) -> Command {
        let mut readable = vec![self.sysroot.clone(), self.home.clone()];
        readable.extend(self.crate_folders.iter().cloned());
        // Cargo fails if it can see these files but cannot read them.
        if sandbox.level() != Level::Full {
            readable.extend(ROOT_CONFIGS.map(PathBuf::from));
        }
        readable.retain(|path| path.exists());

        let mut command = sandbox.command(&Job {
            program: &self.sysroot.join("bin/cargo"),
            directory: Path::new("/"),
            readable: &readable,
            writable: &[workshop_dir.to_owned()],
            limits: Limits { time: timeout, ..Limits::BUILD },
            purpose: Purpose::Build,
        });
        command.args([subcommand, "--manifest-path"]).arg(tree.join("Cargo.toml"));
        // The starter's configuration is part of the kit, but the course's sources take precedence.
        for config in [tree.join(".cargo/config.toml"), self.home.join("config.toml")] {
            if config.is_file() {
                command.arg("--config").arg(config);
            }
        }

        let search_path = std::env::join_paths([
            self.sysroot.join("bin"),
            "/usr/local/bin".into(),
            "/usr/bin".into(),
            "/bin".into(),
        ]);
        command
            .env("PATH", search_path.unwrap_or_default())
            .env("CARGO_HOME", &self.home)
            .env("HOME", workshop_dir)
            .env("CARGO_TARGET_DIR", workshop_dir.join("target"))
            .env("CARGO_BUILD_BUILD_DIR", workshop_dir.join("target"))
            .envs(SETTINGS)
            .envs(std::env::vars_os().filter(|(name, _)| is_inherited(&name.to_string_lossy())));
        command
    }
}

/// Returns whether a variable says where a registry is, or limits the jobs on a small machine.
fn is_inherited(name: &str) -> bool {
    let is_address = name.ends_with("_INDEX") || name.ends_with("_PROTOCOL");
    name == "CARGO_BUILD_JOBS" || (name.starts_with("CARGO_REGISTRIES_") && is_address)
}

/// Runs the compiler and returns its standard output.
fn rustc_output(rustc: &mut Command) -> Result<String, CliError> {
    raftlab_cargo::output(rustc).map_err(CliError::failed)
}

/// Creates a home directory, and returns its path without links. Other graders may be using it, or
/// creating the same one.
fn create_home(home: &Path, config: &str, downloads: &[PathBuf]) -> std::io::Result<PathBuf> {
    std::fs::create_dir_all(home)?;
    #[cfg(unix)]
    for (name, folder) in DOWNLOAD_DIRS.iter().zip(downloads) {
        match std::os::unix::fs::symlink(folder, home.join(name)) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
    }
    #[cfg(not(unix))]
    let _ = downloads;

    let path = home.join("config.toml");
    if !path.exists() {
        let file = tempfile::NamedTempFile::new_in(home)?;
        std::fs::write(&file, config)?;
        file.persist(path)?;
    }
    home.canonicalize()
}
