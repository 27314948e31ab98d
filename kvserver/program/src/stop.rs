//! Handles shutdown requests: Ctrl-C, SIGTERM, or a closed terminal.

/// Calls `wanted` on each shutdown request.
pub(crate) fn on_signal(wanted: impl Fn() + Send + 'static) {
    ctrlc::set_handler(wanted).expect("no other handler has been set");
}
