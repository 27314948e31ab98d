//! Priorities for the systemd journal, which reads them from a number at the start of a line, for
//! example `<4>` for a warning; see sd-daemon(3). Without this prefix, every line would have the
//! priority "info".

use std::sync::LazyLock;
use tracing::Level;

/// Whether standard error is connected to the journal rather than to a terminal or a file.
static IS_JOURNAL: LazyLock<bool> =
    LazyLock::new(|| stderr_stream().is_some_and(|stream| stream == journal_stream()));

/// Returns the line prefix for this log level.
pub(super) fn priority(level: Level) -> &'static str {
    match level {
        _ if !*IS_JOURNAL => "",
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}

/// Returns the journal's stream as reported by systemd: its device and inode.
fn journal_stream() -> String {
    std::env::var("JOURNAL_STREAM").unwrap_or_default()
}

/// Returns the device and inode of standard error.
#[cfg(unix)]
fn stderr_stream() -> Option<String> {
    use std::os::fd::AsFd;
    use std::os::unix::fs::MetadataExt;
    let descriptor = std::io::stderr().as_fd().try_clone_to_owned().ok()?;
    let file = std::fs::File::from(descriptor).metadata().ok()?;
    Some(format!("{}:{}", file.dev(), file.ino()))
}

#[cfg(not(unix))]
fn stderr_stream() -> Option<String> {
    None
}
