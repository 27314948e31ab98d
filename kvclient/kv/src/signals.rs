//! Detects requests to stop this process: Ctrl-C, SIGTERM, or a closed terminal.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// Notifies tasks when the process should stop.
#[derive(Default)]
pub(crate) struct StopSignal {
    /// Stays set, because several futures may wait for it at once.
    is_requested: watch::Sender<bool>,
    /// Whether a command is running. If so, the command receives Ctrl-C directly and decides how to
    /// react.
    is_command_running: AtomicBool,
}

impl StopSignal {
    /// Installs the signal handlers.
    pub(crate) fn listen() -> io::Result<Arc<StopSignal>> {
        let stop = Arc::new(StopSignal::default());
        system::listen(stop.clone())?;
        Ok(stop)
    }

    /// Waits until the process is asked to stop.
    pub(crate) async fn requested(&self) {
        let _ = self.is_requested.subscribe().wait_for(|is_requested| *is_requested).await;
    }

    /// Lets the command handle Ctrl-C from now on.
    pub(crate) fn delegate_ctrl_c(&self) {
        self.is_command_running.store(true, Ordering::Relaxed);
    }

    fn on_signal(&self, from_keyboard: bool) {
        let is_for_command = from_keyboard && self.is_command_running.load(Ordering::Relaxed);
        if !is_for_command {
            self.is_requested.send_replace(true);
        }
    }
}

/// Lets this process wait for its children. If its parent has left SIGCHLD ignored, the system
/// discards their exit codes.
pub(crate) fn keep_exit_codes() {
    #[cfg(unix)]
    signal_hook::flag::register(signal_hook::consts::SIGCHLD, Arc::default())
        .expect("SIGCHLD can be handled");
}

#[cfg(unix)]
mod system {
    use super::*;
    use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
    use signal_hook::iterator::Signals;
    use std::fs;

    /// Returns the termination signals, excluding SIGHUP if it is ignored, as it is under `nohup`.
    fn termination_signals() -> Vec<i32> {
        let mut signals = vec![SIGINT, SIGQUIT, SIGTERM];
        if !is_ignored(SIGHUP) {
            signals.push(SIGHUP);
        }
        signals
    }

    /// Whether this process ignores a signal, as far as `/proc` says.
    fn is_ignored(signal: i32) -> bool {
        // The line holds a hexadecimal mask whose lowest bit stands for signal 1.
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let Some(mask) = status.lines().find_map(|line| line.strip_prefix("SigIgn:")) else {
            return false;
        };
        u64::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & (1 << (signal - 1)) != 0)
    }

    pub(super) fn listen(stop: Arc<StopSignal>) -> io::Result<()> {
        let mut signals = Signals::new(termination_signals())?;
        std::thread::spawn(move || {
            for signal in signals.forever() {
                let from_keyboard = [SIGINT, SIGQUIT].contains(&signal) && is_foreground();
                stop.on_signal(from_keyboard);
            }
        });
        Ok(())
    }

    /// Returns whether Ctrl-C in the terminal reaches this process, and therefore also its command.
    fn is_foreground() -> bool {
        super::stat("self").is_none_or(|stat| stat.group == stat.foreground)
    }

    /// Prevents the termination signals from killing this process.
    ///
    /// Decision: install a no-op handler. Rejected: ignoring the signals, because child processes
    /// would inherit that disposition.
    #[cfg(target_os = "linux")]
    pub(crate) fn survive_signals() -> io::Result<()> {
        for signal in termination_signals() {
            signal_hook::flag::register(signal, Arc::default())?;
        }
        Ok(())
    }
}

#[cfg(not(unix))]
mod system {
    use super::*;

    pub(super) fn listen(stop: Arc<StopSignal>) -> io::Result<()> {
        ctrlc::set_handler(move || stop.on_signal(true)).map_err(io::Error::other)
    }
}

#[cfg(target_os = "linux")]
pub(crate) use system::survive_signals;

/// The state of a process, as reported by Linux.
#[cfg(unix)]
pub(crate) struct Stat {
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))]
    pub(crate) parent: i32,
    /// The process group.
    group: i32,
    /// The foreground process group of its terminal; -1 without a terminal.
    foreground: i32,
}

/// Reads `/proc/PID/stat`. Returns `None` if the process does not exist or the system has no such
/// file.
#[cfg(unix)]
pub(crate) fn stat(pid: impl std::fmt::Display) -> Option<Stat> {
    let text = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
    let text = String::from_utf8_lossy(&text);
    // Skip the program name, which may contain any characters.
    let (_, after_name) = text.rsplit_once(')')?;
    let fields: Vec<&str> = after_name.split_whitespace().collect();
    let [_state, parent, group, _session, _terminal, foreground, ..] = fields[..] else {
        return None;
    };
    Some(Stat {
        parent: parent.parse().ok()?,
        group: group.parse().ok()?,
        foreground: foreground.parse().ok()?,
    })
}
