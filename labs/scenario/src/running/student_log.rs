//! Handles `tracing::info!` and similar macros in students' code: each event becomes a printed
//! line, with its level and its fields as `tracing-subscriber` formats them. Spans are disabled.
//!
//! Only events from students' own files are recorded. Events from library crates such as tarpc stay
//! disabled and cost nothing.

use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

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
        let mut fields = String::new();
        // If a value fails to format itself, the line has the fields before it.
        let _ = DefaultFields::new().format_fields(Writer::new(&mut fields), event);
        labrpc::print(format_args!("{} {fields}\n", event.metadata().level()), true);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
