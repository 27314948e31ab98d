//! Handles shutdown requests: Ctrl-C, SIGTERM, or a closed terminal.

/// Calls `handler` on each shutdown request.
pub(crate) fn on_signal(handler: impl Fn() + Send + 'static) {
    ctrlc::set_handler(handler).expect("no other handler has been set");
}
