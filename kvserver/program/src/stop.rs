//! Handles shutdown requests: Ctrl-C, SIGTERM, or a closed terminal.

/// Calls `handler` on each shutdown request.
#[cfg(unix)]
pub(crate) fn on_signal(handler: impl Fn() + Send + 'static) {
    use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
    use signal_hook::iterator::Signals;

    // A handler for SIGHUP would undo `nohup`, so leave that signal alone in case of doubt.
    let mut requests = vec![SIGINT, SIGTERM];
    if is_ignored(SIGHUP) == Some(false) {
        requests.push(SIGHUP);
    }
    let mut signals = Signals::new(requests).expect("these signals can be handled");
    std::thread::spawn(move || signals.forever().for_each(|_| handler()));
}

/// Whether this process ignores a signal; `None` on a system without `/proc`.
#[cfg(unix)]
fn is_ignored(signal: i32) -> Option<bool> {
    // The line holds a hexadecimal mask whose lowest bit stands for signal 1.
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    let mask = u64::from_str_radix(mask.trim(), 16).ok()?;
    Some(mask & (1 << (signal - 1)) != 0)
}

/// Calls `handler` on each shutdown request.
#[cfg(not(unix))]
pub(crate) fn on_signal(handler: impl Fn() + Send + 'static) {
    ctrlc::set_handler(handler).expect("no other handler has been set");
}
