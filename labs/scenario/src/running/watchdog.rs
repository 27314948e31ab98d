//! Detects runs that hang. This is the only module in which real time matters.
//!
//! A *turn* is one uninterrupted execution of a node's code in the simulation.
//!
//! The simulation itself ends a run in which nothing can happen, or in which too much happens at
//! one instant, but it cannot stop a function that never returns. The watchdog detects such a
//! function from the CPU time that its thread has used since the last turn started or ended. A
//! thread that uses no CPU time, because the machine is busy or the code is waiting for something
//! outside the simulation, is abandoned after a longer real-time timeout, and its run is not
//! judged.
//!
//! Real time alone never makes a run fail.

use crate::running::{endless_loops, supervisor};
use anyhow::Context;
use labrpc_interpose::ThreadMonitor;
use std::io::{IsTerminal, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Once, PoisonError};
use std::time::{Duration, Instant};

/// Real time after which a scenario is first reported on standard error as still running.
/// `RAFTLAB_PATIENCE` overrides it.
const REPORT_DELAY: Duration = Duration::from_secs(20);
/// Interval between subsequent reports for the same run.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// How often the runs are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum CPU time for one turn of a node's code. `RAFTLAB_TURN` overrides it. Correct code needs
/// well under 1% of it.
const MAX_TURN_CPU: Duration = Duration::from_secs(3);
/// The limit that applies instead once a function is known to loop forever.
const MAX_TURN_CPU_IF_KNOWN: Duration = Duration::from_millis(100);
/// Multiplier for the CPU time limit between turns, because an exploration takes seconds.
const CPU_FACTOR_BETWEEN_TURNS: u32 = 40;
/// Maximum real time that a turn can wait for a lock or for a message from another thread. After
/// that, the run is abandoned and retried on its own. If the per-turn CPU time limit is lower, it
/// caps this wait too.
const MAX_LOCK_WAIT: Duration = Duration::from_secs(1);
/// Maximum real time that a turn can last without using any CPU time. `RAFTLAB_STILL` overrides it.
const MAX_IDLE_TIME: Duration = Duration::from_secs(60);
/// Multiplier for the idle time limit between turns.
const IDLE_FACTOR_BETWEEN_TURNS: u32 = 20;
/// A thread that used less CPU time than this counts as idle.
const MIN_CPU_IF_ACTIVE: Duration = Duration::from_millis(200);

/// A watched run.
pub(crate) struct WatchedRun {
    pub(crate) name: &'static str,
    /// `None` if this is not a scenario run. Other work reports its own progress, so the watchdog
    /// prints no notices for it.
    pub(crate) seed: Option<u64>,
    /// Whether the full timeouts apply even if another run has already revealed an infinite loop.
    pub(crate) full_limits: bool,
    /// Incremented whenever a turn starts or ends; odd during a turn.
    pub(crate) turns: Arc<AtomicU64>,
    /// `None` on platforms that cannot monitor a thread.
    pub(crate) monitor: Option<ThreadMonitor>,
    /// Abandons the run. The argument is the reason.
    pub(crate) give_up: Box<dyn Fn(String) + Send>,
}

/// A run in progress.
struct ActiveRun {
    number: u64,
    subject: WatchedRun,
    started_at: Instant,
    /// When the next report about the run is due, relative to its start.
    next_report: Duration,
    /// The number of checks so far. It measures idle time, because unlike a clock it stands still
    /// while a debugger has stopped the program.
    checks: u32,
    /// When the run last started or ended a turn.
    progress: Sample,
    /// When it last did that, or had used another [`MIN_CPU_IF_ACTIVE`].
    activity: Sample,
}

/// The state of a run at one check.
#[derive(Clone, Copy)]
struct Sample {
    /// See [`WatchedRun::turns`].
    turns: u64,
    /// See [`ActiveRun::checks`].
    checks: u32,
    cpu_time: Duration,
}

/// The watched runs, and the limits that apply to them.
struct Registry {
    active_runs: Vec<ActiveRun>,
    next_number: u64,
    report_delay: Duration,
    max_turn_cpu: Duration,
    max_idle_time: Duration,
    max_virtual_time: Duration,
}

static REGISTRY: Mutex<Registry> = Mutex::new(Registry {
    active_runs: Vec::new(),
    next_number: 0,
    report_delay: REPORT_DELAY,
    max_turn_cpu: MAX_TURN_CPU,
    max_idle_time: MAX_IDLE_TIME,
    max_virtual_time: Duration::MAX,
});
static THREAD: Once = Once::new();

/// The run is watched until this guard is dropped.
pub(crate) struct WatchGuard(u64);

impl Drop for WatchGuard {
    fn drop(&mut self) {
        with_registry(|registry| registry.active_runs.retain(|run| run.number != self.0));
    }
}

/// Reads the limits from the environment. Returns an error if a value is invalid.
pub(crate) fn read_environment() -> anyhow::Result<()> {
    if let Some(report_delay) = env_number("RAFTLAB_PATIENCE", "seconds", 20)? {
        with_registry(|registry| registry.report_delay = Duration::from_secs(report_delay));
    }
    if let Some(max_idle_time) = env_number("RAFTLAB_STILL", "seconds", 60)? {
        with_registry(|registry| registry.max_idle_time = Duration::from_secs(max_idle_time));
    }
    if let Some(max_virtual_time) = env_number("RAFTLAB_LONGEST", "seconds", 60)? {
        with_registry(|registry| registry.max_virtual_time = Duration::from_secs(max_virtual_time));
    }
    if let Some(turn_ms) = env_number("RAFTLAB_TURN", "milliseconds", 3_000)? {
        with_registry(|registry| registry.max_turn_cpu = Duration::from_millis(turn_ms));
    }
    Ok(())
}

/// Returns the maximum virtual time of a run.
pub(crate) fn max_virtual_time() -> Duration {
    with_registry(|registry| registry.max_virtual_time)
}

/// Returns the maximum real time for which a turn may wait for a lock.
pub(crate) fn lock_wait() -> Duration {
    with_registry(|registry| registry.max_turn_cpu.min(MAX_LOCK_WAIT))
}

/// Returns the maximum CPU time of a turn.
pub(crate) fn max_turn_cpu(full_limits: bool) -> Duration {
    turn_limit(with_registry(|registry| registry.max_turn_cpu), full_limits)
}

fn turn_limit(max_cpu: Duration, full_limits: bool) -> Duration {
    if !full_limits && endless_loops::is_any_known() {
        max_cpu.min(MAX_TURN_CPU_IF_KNOWN)
    } else {
        max_cpu
    }
}

/// Returns the real-time timeout for responses from a server's process. It is slightly shorter than
/// the limit for idle runs.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub(crate) fn response_timeout() -> Duration {
    with_registry(|registry| registry.max_idle_time) * 5 / 6
}

fn env_number(variable: &str, unit: &str, example: u64) -> anyhow::Result<Option<u64>> {
    let Some(text) = std::env::var_os(variable).filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let text = text.to_string_lossy();
    let number = text.trim().parse().ok().filter(|number| *number > 0);
    let number = number.with_context(|| {
        format!(
            "invalid {variable} `{text}`; expected a number of {unit}, at least 1, for example \
             {variable}={example}"
        )
    })?;
    Ok(Some(number))
}

/// Starts watching a run.
pub(crate) fn watch(subject: WatchedRun) -> WatchGuard {
    THREAD.call_once(|| {
        // If this thread cannot be started, stuck code goes undetected, but such a machine has
        // bigger problems.
        drop(std::thread::Builder::new().name("watchdog".to_owned()).spawn(check_forever));
    });

    with_registry(|registry| {
        let number = registry.next_number;
        let next_report = registry.report_delay;
        registry.next_number += 1;
        let progress = Sample { turns: 0, checks: 0, cpu_time: Duration::ZERO };
        registry.active_runs.push(ActiveRun {
            number,
            subject,
            started_at: Instant::now(),
            next_report,
            checks: 0,
            progress,
            activity: progress,
        });
        WatchGuard(number)
    })
}

/// The watchdog's thread.
fn check_forever() {
    loop {
        std::thread::sleep(CHECK_INTERVAL);
        supervisor::exit_with_parent();
        with_registry(|registry| {
            for run in &mut registry.active_runs {
                run.check(registry.max_turn_cpu, registry.max_idle_time);
            }
        });
    }
}

impl ActiveRun {
    /// Reports the run if it is slow, and stops or abandons it if it has exceeded a limit.
    fn check(&mut self, max_cpu: Duration, max_idle_time: Duration) {
        let WatchedRun { name, seed, full_limits, turns, monitor, give_up } = &self.subject;
        let elapsed = self.started_at.elapsed();
        if let Some(seed) = seed
            && elapsed >= self.next_report
        {
            self.next_report = elapsed + REPORT_INTERVAL;
            report(name, *seed, elapsed);
        }

        // A run that has started or ended a turn since the last check is making progress.
        self.checks += 1;
        let turns = turns.load(Ordering::Relaxed);
        let cpu_time = monitor.as_ref().and_then(ThreadMonitor::cpu_time);
        let now = Sample { turns, checks: self.checks, cpu_time: cpu_time.unwrap_or_default() };
        if turns != self.progress.turns {
            self.progress = now;
            self.activity = now;
            return;
        }

        // Stop a thread that has used too much CPU time. The limits are higher between turns.
        let in_turn = turns % 2 == 1;
        let (max_cpu, max_idle_time) = if in_turn {
            (turn_limit(max_cpu, *full_limits), max_idle_time)
        } else {
            (max_cpu * CPU_FACTOR_BETWEEN_TURNS, max_idle_time * IDLE_FACTOR_BETWEEN_TURNS)
        };
        if let Some(monitor) = monitor
            && now.cpu_time >= self.progress.cpu_time + max_cpu
        {
            // The thread then reports itself as stuck.
            monitor.stop_loop();
        }

        // Abandon a thread that has been idle for too long. An infinite loop is never idle, because
        // it gets some CPU time even on a busy machine.
        if now.cpu_time >= self.activity.cpu_time + MIN_CPU_IF_ACTIVE {
            self.activity = now;
        } else if CHECK_INTERVAL * (now.checks - self.activity.checks) >= max_idle_time {
            let seconds = max_idle_time.as_secs();
            give_up(format!(
                "The run made no progress for {seconds} s of real time and used no CPU time"
            ));
        }
    }
}

fn report(name: &str, seed: u64, elapsed: Duration) {
    let mut out = std::io::stderr().lock();
    // Clears the progress bar from the terminal's last line. It is redrawn later.
    let clear_line = if out.is_terminal() { "\r\x1b[K" } else { "" };
    // If standard error is closed, there is nowhere to report it.
    let _ = writeln!(
        out,
        "{clear_line}{name}, seed {seed} has been running for {} s; press Ctrl-C to stop",
        elapsed.as_secs()
    );
}

fn with_registry<T>(action: impl FnOnce(&mut Registry) -> T) -> T {
    action(&mut REGISTRY.lock().unwrap_or_else(PoisonError::into_inner))
}
