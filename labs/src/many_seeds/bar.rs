//! Shows the progress of a long series of runs on standard error: a bar on a terminal, otherwise
//! one line per minute.

use super::text::duration;
use crate::layout::WIDTH;
use indicatif::{HumanCount, ProgressBar, ProgressState, ProgressStyle};
use std::fmt::Write;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// The interval between progress lines when the output is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(60);
/// Below this speed, no remaining time is estimated.
const MIN_RUNS_PER_S: f64 = 0.1;

pub(super) struct Bar {
    bar: ProgressBar,
    speed: Speed,
    /// The time of the last progress line; `None` on a terminal.
    last_line: Option<Instant>,
}

/// The speed, averaged since the command started because scenario durations differ by a factor
/// of 100.
#[derive(Clone, Copy)]
struct Speed {
    started_at: Instant,
    /// The number of runs that were already done at the start.
    completed_before: u64,
}

impl Speed {
    /// Returns the runs per second and the remaining time.
    fn describe(self, completed: u64, total: u64) -> String {
        let new_runs = completed.saturating_sub(self.completed_before) as f64;
        let elapsed_s = self.started_at.elapsed().as_secs_f64().max(0.001);
        let runs_per_s = new_runs / elapsed_s;
        if runs_per_s < MIN_RUNS_PER_S {
            return "starting".to_owned();
        }
        let remaining_s = total.saturating_sub(completed) as f64 / runs_per_s;
        format!("{runs_per_s:.0} runs/s, {} left", duration(remaining_s))
    }
}

impl Bar {
    /// Creates a bar for `runs` runs, of which `completed` are already done.
    pub(super) fn new(runs: u64, completed: u64) -> Bar {
        let speed = Speed { started_at: Instant::now(), completed_before: completed };
        let describe = move |state: &ProgressState, out: &mut dyn Write| {
            // An error here only means that the bar cannot be drawn.
            let _ = write!(out, "{}", speed.describe(state.pos(), state.len().unwrap_or(0)));
        };
        let style = ProgressStyle::with_template(
            "{bar:14} {human_pos} of {human_len} runs, {speed}  {wide_msg}",
        );
        let style =
            style.unwrap_or_else(|_| ProgressStyle::default_bar()).with_key("speed", describe);
        let bar = ProgressBar::new(runs).with_style(style).with_position(completed);
        let last_line = if std::io::stderr().is_terminal() { None } else { Some(Instant::now()) };
        Bar { bar, speed, last_line }
    }

    /// Starts a batch for this scenario, with `completed` runs completed. Resets the position,
    /// because runs from an aborted batch are repeated.
    pub(super) fn begin_batch(&self, scenario: &str, completed: u64) {
        self.bar.set_position(completed);
        self.bar.set_message(scenario.to_owned());
    }

    /// Counts a finished run.
    pub(super) fn add_run(&mut self) {
        self.bar.inc(1);
        if self.last_line.is_some_and(|last| last.elapsed() >= LINE_INTERVAL) {
            self.last_line = Some(Instant::now());
            let completed = self.bar.position();
            let total = self.bar.length().unwrap_or(0);
            let speed = self.speed.describe(completed, total);
            eprintln!("{} of {} runs, {speed}", HumanCount(completed), HumanCount(total));
        }
    }

    /// Prints lines above the bar.
    pub(super) fn print(&self, text: &str) {
        self.bar.suspend(|| eprintln!("{}", textwrap::fill(text, WIDTH)));
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
