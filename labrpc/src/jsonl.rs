//! Trace files: writes typed records as JSON lines through `tracing`, without dropping any.
//!
//! `tracing` can only carry typed values as `&dyn Error`, so records are passed as such. Nothing is
//! queued or dropped: [`emit`] returns once the line has been written, and [`JsonLines::finish`]
//! reports the first failed write.

use std::error::Error;
use std::fmt;
use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};
use tracecheck_schema::{Header, Record, write_header, write_record};
use tracing::dispatcher::{self, Dispatch};
use tracing::field::{Field, Visit};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::Context;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;

const TARGET: &str = "raftlab::trace";

fn is_record(metadata: &tracing::Metadata<'_>) -> bool {
    metadata.target() == TARGET
}

/// Sends a record through `tracing` to the current subscriber.
pub fn emit(record: &Record) {
    let record: &(dyn Error + 'static) = record;
    tracing::trace!(target: TARGET, record);
}

/// A `tracing` layer that writes every record as one JSON line.
pub struct JsonLines<W> {
    state: Arc<Mutex<State<W>>>,
}

struct State<W> {
    writer: W,
    line: Vec<u8>,
    /// The first failed write. Later records are not written.
    error: Option<io::Error>,
}

impl<W: Write + Send + 'static> JsonLines<W> {
    /// Writes the header immediately, and each record as it arrives.
    pub fn new(mut writer: W, header: &Header) -> io::Result<Self> {
        let mut line = Vec::with_capacity(512);
        write_header(header, &mut line);
        writer.write_all(&line)?;
        Ok(JsonLines { state: Arc::new(Mutex::new(State { writer, line, error: None })) })
    }

    /// Returns another handle to the same file.
    pub fn handle(&self) -> Self {
        JsonLines { state: self.state.clone() }
    }

    /// Returns another handle as a `tracing` layer. It only handles records, and leaves all other
    /// events to other layers.
    pub fn layer<S>(&self) -> impl Layer<S> + use<S, W>
    where
        S: tracing::Subscriber + for<'a> LookupSpan<'a>,
    {
        self.handle().with_filter(filter_fn(is_record))
    }

    /// Runs `f` and writes the records that it [`emit`]s on this thread. All other events go to the
    /// previous subscriber, such as the program's log.
    pub fn listen<T>(&self, f: impl FnOnce() -> T) -> T {
        let previous = PreviousSubscriber(dispatcher::get_default(Dispatch::clone));
        let previous =
            previous.with_filter(filter_fn(|metadata| metadata.is_event() && !is_record(metadata)));
        tracing::subscriber::with_default(
            tracing_subscriber::registry().with(self.layer()).with(previous),
            f,
        )
    }

    /// Writes a record directly, without `tracing`.
    pub fn write(&self, record: &Record) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let State { writer, line, error } = &mut *state;
        line.clear();
        write_record(record, line);
        if error.is_none() {
            *error = writer.write_all(line).err();
        }
    }

    /// Flushes the file.
    ///
    /// # Errors
    /// Returns an error if this or an earlier write failed.
    pub fn finish(&self) -> io::Result<()> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        match &state.error {
            Some(error) => Err(io::Error::new(error.kind(), error.to_string())),
            None => state.writer.flush(),
        }
    }
}

impl<S, W> Layer<S> for JsonLines<W>
where
    S: tracing::Subscriber,
    W: Write + Send + 'static,
{
    // Not filtered in `Layer::enabled`, because that would disable other events for all layers.
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        if is_record(event.metadata()) {
            event.record(&mut WriteRecord(self));
        }
    }
}

/// A layer that forwards events to the subscriber that [`JsonLines::listen`] has replaced.
struct PreviousSubscriber(Dispatch);

impl<S: tracing::Subscriber> Layer<S> for PreviousSubscriber {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        if self.0.enabled(event.metadata()) {
            self.0.event(event);
        }
    }
}

struct WriteRecord<'a, W>(&'a JsonLines<W>);

impl<W: Write + Send + 'static> Visit for WriteRecord<'_, W> {
    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}

    fn record_error(&mut self, _: &Field, value: &(dyn Error + 'static)) {
        if let Some(record) = value.downcast_ref() {
            self.0.write(record);
        }
    }
}
