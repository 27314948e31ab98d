//! Asks Cargo for the paths of the workspace, its target directory and its programs. A prebuilt
//! starter has no Cargo, and its [`Layout`] has the answers.
//!
//! - Choice: all paths come from Cargo's JSON output, or from variables that it sets at run time.
//! - Reason: the layout of a build depends on Cargo's version and the user's settings. And if a
//!   checkout is copied or renamed, Cargo rebuilds nothing, so paths that were compiled in are stale.
//! - Rejected: deriving directories from the running executable; searching the build directory.

mod error;
mod json;
mod layout;

pub use error::{Error, Failure};
pub use layout::Layout;

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{LazyLock, Mutex, PoisonError};

/// Followed by a program's name, the variable that holds its path. Cargo 1.94 and later set it for
/// integration tests, and the cargo aliases set it for the programs that a command needs.
pub const PROGRAM_VAR_PREFIX: &str = "CARGO_BIN_EXE_";

/// The option that makes a build report its [`executables`], and print messages as usual.
pub const JSON_MESSAGES: &str = "--message-format=json-render-diagnostics";

/// Returns a command for the Cargo that started this program, or else for the one in the `PATH`.
pub fn command() -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // These variables describe the running package. Some build scripts, such as ring's, run again
    // if they change.
    let prefixes = ["CARGO_PKG_", "CARGO_MANIFEST_", PROGRAM_VAR_PREFIX];
    for (name, _) in env::vars_os() {
        if prefixes.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
}

/// Returns the root of the workspace that this program belongs to. If Cargo did not start the
/// program, that is the workspace of the current directory.
pub fn workspace_root() -> &'static Path {
    static ROOT: LazyLock<PathBuf> = LazyLock::new(|| {
        let package_dir = match env::var_os("CARGO_MANIFEST_DIR") {
            Some(directory) => PathBuf::from(directory),
            None => env::current_dir().unwrap_or_default(),
        };
        workspace_of(&package_dir).to_owned()
    });
    &ROOT
}

/// Returns the root of the workspace that contains `directory`, or `directory` if there is none.
///
/// This starts no process and reads no file, so it also works in the grader's sandbox.
pub fn workspace_of(directory: &Path) -> &Path {
    let is_root = |folder: &&Path| folder.join(Layout::of(folder).root_marker()).is_file();
    directory.ancestors().find(is_root).unwrap_or(directory)
}

/// Returns whether the workspace at `root` is a students' starter, as opposed to the whole kit.
pub fn is_starter(root: &Path) -> bool {
    !root.join("labs/starter/Cargo.toml").is_file()
}

/// Returns whether the workspace at `root` has the production store. A course can leave it out.
pub fn has_store(root: &Path) -> bool {
    root.join("kvserver/program/Cargo.toml").is_file()
}

/// Returns the target directory of the workspace at `root`. It may not exist yet.
///
/// # Errors
/// Returns an error if Cargo cannot read the workspace.
pub fn target_dir(root: &Path) -> Result<PathBuf, Error> {
    if Layout::of(root) == Layout::Prebuilt {
        return Ok(root.join("target"));
    }
    let mut cargo = command();
    cargo.args(["metadata", "--no-deps", "--offline", "--format-version", "1"]).current_dir(root);
    let directory = json::string_field(&output(&mut cargo)?, "target_directory");
    directory.map(PathBuf::from).ok_or_else(|| Error::NotReported("its target directory".into()))
}

/// Returns the path of one of the running workspace's programs. Unless Cargo or an alias has passed
/// the path, or pip has installed it, the first call builds the program.
///
/// # Errors
/// Returns an error with Cargo's output if the build fails.
pub fn program(name: &str) -> Result<PathBuf, Error> {
    static BUILT: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());
    if let Some(path) = env::var_os(format!("{PROGRAM_VAR_PREFIX}{name}")) {
        return Ok(path.into());
    }
    if Layout::of(workspace_root()) == Layout::Prebuilt {
        let folder = Layout::installed_dir()
            .map_err(|source| Error::Start { program: name.into(), source })?;
        return Ok(folder.join(format!("{name}{}", env::consts::EXE_SUFFIX)));
    }

    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    if !built.contains_key(name) {
        let path = build_programs(workspace_root(), &[name])?.remove(0);
        built.insert(name.to_owned(), path);
    }
    Ok(built[name].clone())
}

/// Builds these programs of the workspace at `root`, and returns their paths in the same order.
/// After `cargo test`, they are already up to date.
///
/// # Errors
/// Returns an error with Cargo's output if the build fails.
pub fn build_programs(root: &Path, names: &[&str]) -> Result<Vec<PathBuf>, Error> {
    // No package is selected, so that dependencies get the same features as under `cargo test`.
    let mut cargo = build_command(root);
    // A starter's default packages are only the labs, which have no programs.
    if is_starter(root) {
        cargo.arg("--workspace");
    }
    for name in names {
        cargo.args(["--bin", name]);
    }
    let messages = build(&mut cargo)?;
    names.iter().map(|name| executable(&messages, name)).collect()
}

/// Returns a quiet `cargo build` for the workspace at `root`, with the caller's own profile.
pub fn build_command(root: &Path) -> Command {
    let mut cargo = command();
    cargo.args(["build", "--quiet"]).current_dir(root);
    if !cfg!(debug_assertions) {
        cargo.arg("--release");
    }
    cargo
}

/// Runs a Cargo command that builds something, and returns its JSON messages.
///
/// # Errors
/// Returns an error with Cargo's output if the build fails.
pub fn build(cargo: &mut Command) -> Result<String, Error> {
    output(cargo.arg(JSON_MESSAGES))
}

/// Returns the paths of the executables in a build's JSON messages.
pub fn executables(messages: &str) -> Vec<PathBuf> {
    let paths = messages.lines().filter_map(|line| json::string_field(line, "executable"));
    paths.map(PathBuf::from).collect()
}

/// Returns the path of the program with this name in a build's JSON messages.
///
/// # Errors
/// Returns an error if the messages do not mention it.
pub fn executable(messages: &str, name: &str) -> Result<PathBuf, Error> {
    let mut paths = executables(messages).into_iter();
    let path = paths.find(|path| path.file_stem().is_some_and(|stem| stem == name));
    path.ok_or_else(|| Error::NotReported(format!("the path of the program `{name}`")))
}

/// Runs Cargo or any other program without input, and returns its standard output.
///
/// # Errors
/// Returns an error with the command line and the program's own message if it fails.
pub fn output(command: &mut Command) -> Result<String, Error> {
    let output = match command.stdin(Stdio::null()).output() {
        Ok(output) => output,
        Err(source) => return Err(Error::Start { program: command.get_program().into(), source }),
    };
    if !output.status.success() {
        return Err(Error::Failed(Failure::new(command, output.status, &output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
