//! The server's log: one line per event, on standard error and optionally in a directory.
//!
//! Decision: a small custom layer that escapes control characters and line breaks in untrusted
//! values. Rejected: the `tracing-subscriber` layer, in which a value can start a new line.

mod daily;
mod journal;

use crate::Failure;
use serde_json::{Map, Value};
use std::fmt;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Instant, SystemTime};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id};
use tracing::{Event, Level, Subscriber};
use tracing_appender::non_blocking::{NonBlocking, WorkerGuard};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;

/// The log settings.
#[derive(Debug)]
pub(crate) struct Settings {
    /// The minimum severity.
    pub(crate) level: LevelFilter,
    /// Where to write log files, if at all.
    pub(crate) folder: Option<Folder>,
    /// Whether each line is a JSON object.
    pub(crate) json: bool,
}

/// A directory for log files.
#[derive(Debug)]
pub(crate) struct Folder {
    pub(crate) path: PathBuf,
    /// The number of previous days to keep.
    pub(crate) days: usize,
}

/// The writer for the files in a [`Folder`].
struct LogFile {
    writer: NonBlocking,
    /// Flushes the remaining lines when it is dropped, which must happen after `writer`.
    _guard: WorkerGuard,
}

impl LogFile {
    fn open(Folder { path, days }: &Folder) -> Result<LogFile, Failure> {
        let (writer, guard) = daily::open(path.clone(), *days).map_err(|error| {
            Failure::failed(format!("cannot write the log to {}: {error}", path.display()))
        })?;
        Ok(LogFile { writer, _guard: guard })
    }
}

/// The active log. Dropping it flushes all remaining lines.
pub(crate) struct Log {
    file: Option<LogFile>,
    json: bool,
}

impl Log {
    /// Writes the exit reason to the log directory. The program prints it to standard error
    /// separately.
    pub(crate) fn log_failure(&mut self, Failure { messages, .. }: &Failure) {
        let Some(LogFile { writer: file, .. }) = &mut self.file else { return };
        for message in messages {
            let line = if self.json {
                let mut line = JsonLine::new(Level::ERROR);
                line.add("message", message.as_str().into());
                line.finish()
            } else {
                format!("{} ERROR {message}\n", now())
            };
            // Write errors are reported by `DailyLog`.
            let _ = file.write_all(line.as_bytes());
        }
    }
}

/// Prints a complete line to standard output, which the reader may have closed.
pub(crate) fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Prints an error message.
pub(crate) fn error(message: &str) {
    // This fails if standard error is closed, which must not keep the program from exiting.
    let _ = writeln!(std::io::stderr(), "{}error: {message}", journal::priority(Level::ERROR));
}

fn now() -> impl fmt::Display {
    humantime::format_rfc3339_millis(SystemTime::now())
}

/// Starts logging with these settings.
pub(crate) fn start(Settings { level, folder, json }: &Settings) -> Result<Log, Failure> {
    let level = *level;
    let file = folder.as_ref().map(LogFile::open).transpose()?;

    // The RPC library logs every call, which is only useful when debugging the library itself.
    let rpc_level = if level == LevelFilter::TRACE { level } else { level.min(LevelFilter::WARN) };
    let filter = Targets::new().with_default(level).with_target("tarpc", rpc_level);
    // The server decides what to audit, and no level hides that.
    let filter = filter.with_target("audit", LevelFilter::INFO);
    let lines = LineLayer { file: file.as_ref().map(|file| file.writer.clone()), json: *json };
    let subscriber = tracing_subscriber::registry().with(lines.with_filter(filter));
    tracing::subscriber::set_global_default(subscriber).expect("no other subscriber has been set");
    Ok(Log { file, json: *json })
}

struct LineLayer {
    file: Option<NonBlocking>,
    json: bool,
}

/// What the log keeps of an open span.
struct OpenSpan {
    fields: JsonLine,
    opened_at: Instant,
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for LineLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        self.write(event.metadata().level(), |line| event.record(line));
    }

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        if span.metadata().target().starts_with("tarpc") {
            return;
        }
        let mut fields = JsonLine { fields: Map::new() };
        attributes.record(&mut fields);
        span.extensions_mut().insert(OpenSpan { fields, opened_at: Instant::now() });
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let Some(span) = context.span(&id) else { return };
        let Some(OpenSpan { fields, opened_at }) = span.extensions_mut().remove() else { return };
        let metadata = span.metadata();
        let duration = opened_at.elapsed();
        self.write(metadata.level(), |line| {
            line.add("message", format!("{} ended", metadata.name()).into());
            for (name, value) in &fields.fields {
                line.add(name, value.clone());
            }
            line.add("duration_us", (duration.as_micros() as u64).into());
        });
    }
}

/// A line in either format.
trait LogLine: Visit {
    fn add(&mut self, name: &str, value: Value);
}

impl LineLayer {
    fn write(&self, level: &Level, record: impl Fn(&mut dyn LogLine)) {
        let line = if self.json {
            let mut line = JsonLine::new(*level);
            record(&mut line);
            line.finish()
        } else {
            let mut line = TextLine { text: format!("{} {level:5}", now()) };
            record(&mut line);
            line.text + "\n"
        };
        let priority = journal::priority(*level);
        // This fails if standard error is closed.
        let _ = std::io::stderr().lock().write_all(format!("{priority}{line}").as_bytes());
        if let Some(mut file) = self.file.clone() {
            let _ = file.write_all(line.as_bytes());
        }
    }
}

/// An event as text: the time, the level, the message, and `name=value` for each other field.
struct TextLine {
    text: String,
}

impl Visit for TextLine {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field.name(), format!("{value:?}").into());
    }
}

impl LogLine for TextLine {
    fn add(&mut self, name: &str, value: Value) {
        let value = match value {
            Value::String(text) => text,
            other => other.to_string(),
        };

        self.text.push(' ');
        if name != "message" {
            self.text.push_str(name);
            self.text.push('=');
        }

        // Escape control characters, so that an untrusted value cannot start a new line.
        for character in value.chars() {
            if character.is_control() {
                self.text.extend(character.escape_default());
            } else {
                self.text.push(character);
            }
        }
    }
}

/// An event as a JSON object: `time`, `level`, `message`, and the fields of the event.
struct JsonLine {
    fields: Map<String, Value>,
}

impl JsonLine {
    fn new(level: Level) -> JsonLine {
        let mut line = JsonLine { fields: Map::new() };
        line.add("time", now().to_string().into());
        line.add("level", level.to_string().into());
        line
    }

    fn finish(self) -> String {
        Value::Object(self.fields).to_string() + "\n"
    }
}

impl LogLine for JsonLine {
    fn add(&mut self, name: &str, value: Value) {
        self.fields.insert(name.to_owned(), value);
    }
}

impl Visit for JsonLine {
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field.name(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field.name(), value.into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field.name(), value.into());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field.name(), format!("{value:?}").into());
    }
}
