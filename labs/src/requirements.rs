//! The requirements file of a prebuilt starter, which tells pip and `labs` which wheel it needs.

use raftlab_cargo::Layout;
use std::path::Path;

/// The name of the wheel's package.
pub const PACKAGE: &str = "raftlab";

/// Returns the file's text. pip looks only in the file's own folder, so it never installs another
/// package of the same name.
pub fn to_text(version: &str) -> String {
    format!("--no-index\n--find-links .\n{PACKAGE}=={version}\n")
}

/// Returns the version that the tree at `root` needs, or `None` if it names no wheel.
pub(crate) fn version(root: &Path) -> Option<String> {
    if Layout::of(root) == Layout::Source {
        return None;
    }
    let text = tracecheck::text::read(root.join(Layout::REQUIREMENTS)).ok()?;
    let version = text.lines().find_map(|line| line.strip_prefix(PACKAGE)?.strip_prefix("=="))?;
    Some(version.trim().to_owned())
}

/// Returns the command that installs the wheel of the starter at `root`, from the current directory.
pub(crate) fn install_command(root: &Path) -> String {
    let file = root.join(Layout::REQUIREMENTS);
    let current_dir = std::env::current_dir().unwrap_or_default();
    let shown = file.strip_prefix(current_dir).unwrap_or(&file).to_string_lossy();
    format!("pip install -r {}", scenario::shell_word(&shown))
}
