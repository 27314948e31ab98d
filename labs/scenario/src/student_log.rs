//! Handles `tracing::info!` and similar macros in students' code: each event becomes a printed
//! line.
//!
//! Only events from students' own files are recorded. Events from library crates such as tarpc stay
//! disabled and cost nothing.

use std::fmt::{self, Write};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

struct PrintSubscriber;

/// Starts recording students' events.
pub(crate) fn install() {
    // If another subscriber is already installed, it receives the events instead.
    let _ = tracing::subscriber::set_global_default(PrintSubscriber);
}

impl Subscriber for PrintSubscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.file().is_some_and(labrpc_sim::is_user_file)
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = EventText(event.metadata().level().to_string());
        event.record(&mut text);
        labrpc::print(format_args!("{}\n", text.0), true);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// The level, the message and the other fields with their names.
struct EventText(String);

impl Visit for EventText {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let name =
            if field.name() == "message" { String::new() } else { format!("{}=", field.name()) };
        // Writing to a string cannot fail.
        let _ = write!(self.0, " {name}{value:?}");
    }
}
