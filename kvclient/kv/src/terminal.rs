//! Saves and restores the terminal settings, because a killed command cannot do so itself.

use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::termios::{SetArg, Termios, tcgetattr, tcsetattr};
use nix::unistd::{Pid, getpgrp, tcgetpgrp, tcsetpgrp};
use std::fs::File;

/// The saved state of a terminal.
pub(crate) struct Terminal {
    device: File,
    settings: Termios,
    /// The foreground process group.
    foreground_group: Pid,
}

impl Terminal {
    /// Saves the terminal state. Returns `None` if there is no terminal or this process is running
    /// in the background.
    pub(crate) fn save() -> Option<Terminal> {
        let device = File::open("/dev/tty").ok()?;
        let foreground = tcgetpgrp(&device).ok().filter(|group| *group == getpgrp())?;
        let settings = tcgetattr(&device).ok()?;
        Some(Terminal { device, settings, foreground_group: foreground })
    }

    /// Restores the settings, unless another program has since taken control of the terminal.
    pub(crate) fn restore(&self) {
        // The foreground group must be the saved one, or one that no longer exists.
        let Ok(group) = tcgetpgrp(&self.device) else { return };
        if group != self.foreground_group && killpg(group, None) != Err(Errno::ESRCH) {
            return;
        }

        // Block SIGTTOU. Otherwise, the kernel suspends a background process that changes the
        // terminal settings.
        let stop_signals = SigSet::from(Signal::SIGTTOU);
        let Ok(old_mask) = stop_signals.thread_swap_mask(nix::sys::signal::SigmaskHow::SIG_BLOCK)
        else {
            return;
        };
        // If this fails, the terminal is gone and its settings no longer matter.
        let _ = tcsetpgrp(&self.device, self.foreground_group);
        let _ = tcsetattr(&self.device, SetArg::TCSADRAIN, &self.settings);
        let _ = old_mask.thread_set_mask();
    }
}
