//! Writes the log to a directory, with one file per day and a limited number of files.
//!
//! `tracing-appender` names the files, starts a new one each day (in UTC) and removes the oldest.
//! It does not report write errors and keeps writing to a deleted file, so this module checks for
//! both and reports an error once. The terminal still receives every line.
//!
//! Invariant: no server thread blocks on the log disk. If more than 100,000 lines are queued,
//! further lines are dropped from the file.

use super::journal::priority;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use tracing::Level;
use tracing_appender::non_blocking::{NonBlocking, WorkerGuard};
use tracing_appender::rolling::{RollingFileAppender, Rotation};

/// Starts logging to a directory, keeping the files for the previous `days` days. The guard must be
/// dropped last; dropping it blocks until everything has been flushed.
pub(crate) fn open(folder: PathBuf, days: usize) -> io::Result<(NonBlocking, WorkerGuard)> {
    let file = open_appender(&folder, days)?;
    Ok(tracing_appender::non_blocking(DailyLog { folder, days, file, error_reported: false }))
}

fn open_appender(folder: &Path, days: usize) -> io::Result<RollingFileAppender> {
    fs::create_dir_all(folder)?;
    // Keep one extra file for the current day.
    let appender = RollingFileAppender::builder().rotation(Rotation::DAILY).max_log_files(days + 1);
    appender.filename_suffix("log").build(folder).map_err(io::Error::other)
}

struct DailyLog {
    folder: PathBuf,
    days: usize,
    file: RollingFileAppender,
    /// Whether the current write error has been reported.
    error_reported: bool,
}

impl DailyLog {
    fn try_write(&mut self, line: &[u8]) -> io::Result<()> {
        if !self.folder.exists() {
            self.file = open_appender(&self.folder, self.days)?;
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
            // This fails if standard error is closed.
            let priority = priority(Level::ERROR);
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
