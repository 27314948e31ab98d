//! Handles requests to stop: Ctrl-C, SIGTERM, or a closed terminal.

/// Calls `wanted` for each request to stop.
pub(crate) fn on_signal(wanted: impl Fn() + Send + 'static) {
    ctrlc::set_handler(wanted).expect("no other handler has been set");
}
