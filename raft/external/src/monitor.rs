//! Kills a *program*, which is a student's Raft core in another language, if it does not answer a
//! line. The thread that sent the line is blocked and has no real clock, so a separate monitor
//! thread checks all programs periodically.
//!
//! A busy machine never causes a verdict: a program is stopped for the CPU time that it has used,
//! or because it was asleep at every check. In all other cases, the watchdog abandons the run.

use crate::family::Family;
use std::collections::BTreeSet;
use std::fs::File;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use sysinfo::{Pid, ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, System};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Listing processes is slow, so it starts only after this many checks without an answer.
const QUIET_CHECKS: u32 = 2;
/// The CPU time that a sleeping program may use between two checks, for its runtime's timers.
const MAX_IDLE_CPU_MS: u64 = 10;
/// A program that writes more than this to standard error for one line is stopped.
pub(crate) const MAX_ERROR_BYTES: u64 = 256 << 20;

/// How long a program may take for a line.
#[derive(Clone, Copy)]
struct Limit {
    cpu_ms: u64,
    sleeping_checks: u32,
}

const STEP_LIMIT: Limit = Limit { cpu_ms: 3_000, sleeping_checks: 50 };
/// The first line includes the start of the program, and the compiler in the case of `go run`.
const START_LIMIT: Limit = Limit { cpu_ms: 60_000, sleeping_checks: 100 };
/// Applies to a type of line on which a program has already hung. Otherwise a hundred tests would
/// each wait for seconds.
const REPEAT_HANG_LIMIT: Limit = Limit { cpu_ms: 500, sleeping_checks: 5 };

static WATCHES: Mutex<Vec<Weak<Watch>>> = Mutex::new(Vec::new());

/// Why a program was stopped.
#[derive(Clone, Copy)]
pub(crate) enum Hang {
    /// It has used up its CPU time.
    Loop,
    /// It was asleep at too many checks in a row.
    Asleep,
    /// It has written too much to standard error.
    Flood,
}

/// What the monitor knows about one program.
pub(crate) struct Watch {
    family: Mutex<Family>,
    pid: Pid,
    stderr: File,
    wait: Mutex<Wait>,
}

/// The wait for one answer.
#[derive(Default)]
struct Wait {
    is_active: bool,
    line_type: String,
    /// The number of checks since the line was sent.
    checks: u32,
    sleeping_checks: u32,
    /// The program's CPU time at the first measurement.
    first_cpu_ms: Option<u64>,
    /// Its CPU time at the last measurement.
    last_cpu_ms: Option<u64>,
    hang: Option<Hang>,
}

/// `RAFTLAB_TURN` can only raise this limit, because a step may include an import or a garbage
/// collection.
fn step_limit() -> Limit {
    let turn_ms = scenario::external::max_turn_cpu().as_millis() as u64;
    Limit { cpu_ms: STEP_LIMIT.cpu_ms.max(turn_ms), ..STEP_LIMIT }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Watch {
    pub(crate) fn new(family: Family, stderr: File) -> Arc<Watch> {
        let pid = Pid::from_u32(family.program.id());
        let watch = Arc::new(Watch { family: family.into(), pid, stderr, wait: Mutex::default() });
        lock(&WATCHES).push(Arc::downgrade(&watch));
        watch
    }

    /// Starts the wait for the answer to a line. Reuses the last wait's string.
    pub(crate) fn begin(&self, line: &str) {
        let mut wait = lock(&self.wait);
        let mut line_type = std::mem::take(&mut wait.line_type);
        line_type.clear();
        line_type += crate::wire::line_type(line);
        *wait = Wait { is_active: true, line_type, ..Wait::default() };
    }

    /// Ends the wait. Returns why the program was stopped, if it was.
    pub(crate) fn end(&self) -> Option<Hang> {
        let mut wait = lock(&self.wait);
        wait.is_active = false;
        wait.hang
    }

    /// Returns the status of a program that has closed its output, once it exits or is stopped.
    pub(crate) fn wait_for_exit(&self) -> Option<ExitStatus> {
        loop {
            if let Some(status) = lock(&self.family).program.try_wait().ok()? {
                return Some(status);
            }
            // Poll without sleeping, because the simulation does not let a run's thread sleep.
            // The monitor limits this wait, which is not a loop in the student's code.
            labrpc_sim::report_progress();
            std::thread::yield_now();
        }
    }

    pub(crate) fn kill(&self) {
        lock(&self.family).kill();
    }

    /// Stops the program if it hangs, and adds the type of its line to `hung_types`.
    fn check(&self, system: &mut System, hung_types: &mut BTreeSet<String>) {
        let mut wait = lock(&self.wait);
        wait.checks += 1;
        let checks = wait.checks;
        if !wait.is_active || checks <= QUIET_CHECKS {
            return;
        }

        // Measure without the lock, because that is slow. Give up if the answer arrives meanwhile.
        drop(wait);
        let usage = measure(system, self.pid);
        let is_flood = self.stderr.metadata().is_ok_and(|file| file.len() > MAX_ERROR_BYTES);
        let mut wait = lock(&self.wait);
        if !wait.is_active || wait.checks != checks {
            return;
        }

        let limit = match wait.line_type.as_str() {
            line_type if hung_types.contains(line_type) => REPEAT_HANG_LIMIT,
            "hello" => START_LIMIT,
            _ => step_limit(),
        };
        wait.hang = if is_flood { Some(Hang::Flood) } else { wait.find_hang(&usage, limit) };
        if wait.hang.is_some() {
            hung_types.insert(wait.line_type.clone());
            drop(wait);
            self.kill();
        }
    }
}

impl Wait {
    /// Adds a measurement, and returns how the program hangs if it has exceeded the limit.
    fn find_hang(&mut self, usage: &Usage, limit: Limit) -> Option<Hang> {
        let first_cpu_ms = self.first_cpu_ms.unwrap_or(usage.cpu_ms);
        let previous_cpu_ms = self.last_cpu_ms.unwrap_or(usage.cpu_ms);
        self.first_cpu_ms = Some(first_cpu_ms);
        self.last_cpu_ms = Some(usage.cpu_ms);

        if usage.is_asleep && usage.cpu_ms <= previous_cpu_ms + MAX_IDLE_CPU_MS {
            self.sleeping_checks += 1;
        } else {
            self.sleeping_checks = 0;
        }

        if usage.cpu_ms > first_cpu_ms + limit.cpu_ms {
            Some(Hang::Loop)
        } else if self.sleeping_checks > limit.sleeping_checks {
            Some(Hang::Asleep)
        } else {
            None
        }
    }
}

/// What a process and its descendants are doing.
struct Usage {
    cpu_ms: u64,
    /// Whether none of their threads could run, or is waiting for the disk.
    is_asleep: bool,
}

fn measure(system: &mut System, root: Pid) -> Usage {
    let details = ProcessRefreshKind::nothing().with_cpu().with_tasks();
    system.refresh_processes_specifics(ProcessesToUpdate::All, true, details);

    let mut usage = Usage { cpu_ms: 0, is_asleep: true };
    let mut pending = vec![root];
    while let Some(pid) = pending.pop() {
        let Some(process) = system.process(pid) else { continue };
        // Linux lists threads too, whose time is included in that of their process.
        if process.thread_kind().is_none() {
            usage.cpu_ms += process.accumulated_cpu_time();
        }
        usage.is_asleep &= matches!(process.status(), ProcessStatus::Sleep | ProcessStatus::Zombie);

        let children = system.processes().values().filter(|other| other.parent() == Some(pid));
        pending.extend(children.map(sysinfo::Process::pid));
    }
    usage
}

/// Starts the thread that checks all programs.
pub(crate) fn start() {
    // Without the thread, the watchdog abandons a run whose program does not answer.
    drop(std::thread::Builder::new().name("core monitor".to_owned()).spawn(check_forever));
}

fn check_forever() {
    // By default, sysinfo keeps a file open for every process on the machine.
    sysinfo::set_open_files_limit(0);
    let mut system = System::new();
    let mut hung_types = BTreeSet::new();
    loop {
        std::thread::sleep(CHECK_INTERVAL);
        lock(&WATCHES).retain(|watch| watch.strong_count() > 0);
        let watches = lock(&WATCHES).clone();
        for watch in watches.iter().filter_map(Weak::upgrade) {
            watch.check(&mut system, &mut hung_types);
        }
    }
}
