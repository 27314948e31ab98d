//! Writes the log to a directory, with one file per day, and deletes those that have expired.
//!
//! Days are in UTC. A write error is reported once, and the terminal still receives every line.
//!
//! Rejected: the rolling files of `tracing-appender`. It keeps writing to a deleted file, and its
//! cleanup ignores dates and deletes any file whose name ends in `log`.
//!
//! Invariant: no server thread blocks on the log disk. If more than 100,000 lines are queued,
//! further lines are dropped from the file.

use super::journal::priority;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use tracing::Level;
use tracing_appender::non_blocking::{NonBlocking, WorkerGuard};

const DATE_LENGTH: usize = "2026-01-31".len();

/// Starts logging to a directory, keeping the files for the previous `days` days. The guard must be
/// dropped last; dropping it blocks until everything has been flushed.
pub(crate) fn open(folder: PathBuf, days: usize) -> io::Result<(NonBlocking, WorkerGuard)> {
    let path = todays_path(&folder);
    let file = open_file(&folder, &path, days)?;
    Ok(tracing_appender::non_blocking(DailyLog { folder, days, file, path, error_reported: false }))
}

fn todays_path(folder: &Path) -> PathBuf {
    let now = humantime::format_rfc3339(SystemTime::now()).to_string();
    folder.join(&now[..DATE_LENGTH]).with_extension("log")
}

fn open_file(folder: &Path, path: &Path, days: usize) -> io::Result<File> {
    fs::create_dir_all(folder)?;
    let oldest_day = day_number(SystemTime::now()).saturating_sub(days as u64);
    for file in fs::read_dir(folder).into_iter().flatten().flatten() {
        let is_expired =
            file.file_name().to_str().and_then(day_in_name).is_some_and(|day| day < oldest_day);
        if is_expired && file.file_type().is_ok_and(|kind| kind.is_file()) {
            // If this fails, it is tried again the next day.
            let _ = fs::remove_file(file.path());
        }
    }
    File::options().append(true).create(true).open(path)
}

/// Returns the number of days since the Unix epoch.
fn day_number(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() / (24 * 3600)
}

/// Returns the day of a log file, or `None` if the server does not write files with this name.
fn day_in_name(name: &str) -> Option<u64> {
    let date = name.strip_suffix(".log").filter(|date| date.len() == DATE_LENGTH)?;
    humantime::parse_rfc3339(&format!("{date}T00:00:00Z")).ok().map(day_number)
}

struct DailyLog {
    folder: PathBuf,
    days: usize,
    file: File,
    path: PathBuf,
    /// Whether the current write error has been reported.
    error_reported: bool,
}

impl DailyLog {
    fn try_write(&mut self, line: &[u8]) -> io::Result<()> {
        // Open another file on a new day, which deletes expired files, or if this one is gone.
        let path = todays_path(&self.folder);
        if path != self.path || !path.exists() {
            self.file = open_file(&self.folder, &path, self.days)?;
            self.path = path;
        }
        self.file.write_all(line)
    }
}

impl Write for DailyLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let result = self.try_write(line);
        if let Err(error) = &result
            && !self.error_reported
        {
            let folder = self.folder.display();
            let priority = priority(Level::ERROR);
            // This fails if standard error is closed.
            let _ = writeln!(
                io::stderr(),
                "{priority}cannot write the log to {folder}: {error}. Logging continues on \
                 standard error"
            );
        }
        self.error_reported = result.is_err();
        // Report success, because the caller cannot handle the error.
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
