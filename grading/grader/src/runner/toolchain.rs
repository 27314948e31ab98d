//! Runs cargo for submissions: inside the sandbox and without network access.

use crate::sandbox::{Job, Level, Limits, Purpose, Sandbox};
use labs::cargo;
use labs::error::CliError;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const SETTINGS: [(&str, &str); 2] = [("CARGO_NET_OFFLINE", "true"), ("CARGO_TERM_COLOR", "never")];

/// The compiler and the crate sources that it needs.
#[derive(Clone, Debug)]
pub struct Toolchain {
    /// The directory that contains `bin/cargo` and `bin/rustc`.
    sysroot: PathBuf,
    /// Cargo's home directory, which holds the crate sources.
    home: PathBuf,
    /// The compiler's version and the user's Cargo settings.
    pub(super) description: String,
}

impl Toolchain {
    /// Finds the toolchain used to build the course.
    ///
    /// # Errors
    /// Returns an error if there is none.
    pub fn find(root: &Path) -> Result<Toolchain, CliError> {
        let output = Command::new("rustc")
            .args(["--print", "sysroot"])
            .current_dir(root)
            .output()
            .map_err(cargo::spawn_error)?;
        let sysroot = PathBuf::from(String::from_utf8_lossy(&output.stdout).trim());
        let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
        let home = home.or_else(|| Some(std::env::home_dir()?.join(".cargo"))).unwrap_or_default();

        if !sysroot.join("bin/cargo").is_file() {
            return Err(CliError::failed(format!(
                "cargo not found in {}. Install Rust with rustup",
                sysroot.display()
            )));
        }

        let version = Command::new(sysroot.join("bin/rustc"))
            .arg("-vV")
            .output()
            .map_err(cargo::spawn_error)?;
        let settings = std::fs::read_to_string(home.join("config.toml")).unwrap_or_default();
        let description = String::from_utf8_lossy(&version.stdout).into_owned() + &settings;
        Ok(Toolchain { sysroot, home, description })
    }

    /// Returns a command that runs cargo in this directory. It can write only under `workshop_dir`,
    /// and is killed after `timeout`.
    pub fn cargo(
        &self,
        sandbox: &Sandbox,
        directory: &Path,
        workshop_dir: &Path,
        timeout: Duration,
    ) -> Command {
        // Cargo reads the configuration in every parent directory and fails if access is denied.
        // With namespaces, those directories are not visible.
        let ancestors = directory.ancestors().skip(1).filter(|_| sandbox.level() != Level::Full);
        let settings = ancestors.map(|folder| folder.join(".cargo/config.toml"));
        let readable: Vec<PathBuf> =
            [self.sysroot.clone(), self.home.join("registry"), self.home.join("config.toml")]
                .into_iter()
                .chain(settings)
                .filter(|path| path.exists())
                .collect();

        let mut command = sandbox.command(&Job {
            program: &self.sysroot.join("bin/cargo"),
            directory,
            readable: &readable,
            writable: &[workshop_dir.to_owned()],
            limits: Limits { time: timeout, ..Limits::BUILD },
            purpose: Purpose::Build,
        });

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
            .envs(SETTINGS);

        // Honour any job limit that the user has set for a small machine.
        if let Some(jobs) = std::env::var_os("CARGO_BUILD_JOBS") {
            command.env("CARGO_BUILD_JOBS", jobs);
        }
        command
    }
}
