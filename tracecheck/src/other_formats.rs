//! Recognizes files that are not traces of events, so that another reader can take them, or an error
//! can say what to do with them instead.

use crate::escape_control;
use crate::text::Text;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;
use std::fmt;
use std::io::BufRead;

/// The maximum number of characters that a message quotes from a line.
const MAX_QUOTED: usize = 40;

/// A format of compressed files.
struct Archive {
    /// The first bytes of such a file.
    magic: &'static [u8],
    name: &'static str,
    unpack_command: &'static str,
}

const ARCHIVES: [Archive; 5] = [
    Archive { magic: b"\x1f\x8b", name: "gzip", unpack_command: "gunzip" },
    Archive { magic: b"\x28\xb5\x2f\xfd", name: "zstd", unpack_command: "unzstd" },
    Archive { magic: b"\xfd7zXZ\0", name: "xz", unpack_command: "unxz" },
    Archive { magic: b"BZh", name: "bzip2", unpack_command: "bunzip2" },
    Archive { magic: b"PK\x03\x04", name: "zip", unpack_command: "unzip" },
];

/// Recognizes a compressed file by its first bytes, before they are decoded as text.
pub(crate) fn archive(start: &[u8]) -> Option<String> {
    let Archive { name, unpack_command, .. } =
        ARCHIVES.iter().find(|archive| start.starts_with(archive.magic))?;
    Some(format!("it is compressed with {name}; unpack it with `{unpack_command}` first"))
}

/// Recognizes a file that is a program's output, and that no `tracecheck` command reads.
pub(crate) fn output(start: &str) -> Option<String> {
    let start = start.trim_start();
    let has_fields = |names: &[&str]| {
        start.starts_with(['{', '['])
            && names.iter().all(|name| start.contains(&format!("\"{name}\":")))
    };
    let is_markup = |tags: &[&str]| {
        start.starts_with('<') && tags.iter().any(|tag| start.to_ascii_lowercase().contains(tag))
    };
    let advice = if start.starts_with("(?<") && start.contains("(?<clock>") {
        "it is a ShiViz log; open it in ShiViz, or pass the trace or the tracing server's JSON log \
         that it was made from"
    } else if has_fields(&["resourceSpans"]) {
        "it is an OpenTelemetry (OTLP) export; send it to a collector, or pass the trace that it \
         was made from"
    } else if has_fields(&["format", "students"]) {
        "it contains the grades of a class; show them with `cargo grade show STUDENT`"
    } else if has_fields(&["tests", "score"]) || is_markup(&["<testsuite"]) {
        "it is a test report for a course platform; record a failed test's trace with `cargo labs \
         replay TEST SEED`"
    } else if has_fields(&["file", "overall"]) || has_fields(&["file", "stats"]) {
        "it is the JSON output of tracecheck; pass the file that its `file` field names"
    } else if is_markup(&["<!doctype html", "<html"]) {
        "it is a web page; open it in a browser"
    } else {
        return log_line(start.lines().next()?);
    };
    Some(advice.to_owned())
}

/// Recognizes another tool's record of a run, in a form that cannot be read as a trace.
pub(crate) fn history(start: &str) -> Option<String> {
    let is_json = start.trim_start().starts_with(['{', '[']) && start.contains("\":");
    if is_json && start.contains("\"TracerIdentity\":") {
        let advice = "it is a DistributedClocks log, but does not have one object per line; \
                      convert it with `jq -c 'arrays[], objects' FILE`";
        return Some(advice.to_owned());
    }

    let name = if start.contains(":process ") && start.contains(":invoke") {
        "a Jepsen, Knossos or Maelstrom history"
    } else if is_json && start.contains("\"process\":") && start.contains("invoke\"") {
        "a Jepsen history in JSON"
    } else if !is_json && (start.contains(":invoke") || start.contains(" jepsen.")) {
        "a Jepsen log"
    } else {
        return None;
    };
    Some(format!(
        "it is {name}, not a trace; judge it with `tracecheck linearizable`, or draw it with \
         `tracecheck view`"
    ))
}

/// Recognizes a line that a logger or a container runtime has written or changed.
pub(crate) fn log_line(line: &str) -> Option<String> {
    let (prefix, json) = line.split_at(line.find('{')?);
    let object: Value = serde_json::from_str(json).ok()?;
    let has = |name: &str| object.get(name).is_some();
    let is_trace_line = has("schema") || (has("action") && has("seq"));

    if is_trace_line {
        let prefix = quote(prefix);
        return (!prefix.is_empty()).then(|| format!(
            "it has the prefix `{prefix}` before its JSON; remove the prefixes of a logger or of \
             Docker with `sed 's/^[^{{]*//'`"
        ));
    }
    let advice = if has("log") && has("stream") {
        "it is wrapped in Docker's JSON log format; unwrap the file with `jq -j .log`"
    } else if has("level") && (has("fields") || has("target")) {
        "it is a log message in the JSON format of tracing-subscriber; write the header and the \
         records to a separate file, as `tracecheck schema` describes"
    } else if has("level") && (has("msg") || has("message")) {
        "it is a log message in JSON; write the trace to a separate file"
    } else {
        return None;
    };
    Some(advice.to_owned())
}

/// Returns the start of a text, for a message.
pub(crate) fn quote(text: &str) -> String {
    escape_control(&text.trim().chars().take(MAX_QUOTED).collect::<String>())
}

/// Recognizes a `t_ns` that would be a recent date in a larger unit.
pub(crate) fn time_unit(t_ns: u64) -> Option<String> {
    const YEARS_2020_TO_2100: std::ops::Range<u64> = 1_577_836_800..4_102_444_800;

    let units = [("milliseconds", 1_000), ("microseconds", 1_000_000)];
    let (unit, per_second) =
        units.iter().find(|(_, per_second)| YEARS_2020_TO_2100.contains(&(t_ns / per_second)))?;
    Some(format!(
        "has `t_ns` {t_ns}, which looks like {unit} since 1970. A real run needs nanoseconds; \
         multiply the times by {}",
        1_000_000_000 / per_second
    ))
}

/// Whether the input starts like a step, even a malformed one. Consumes nothing.
pub fn has_steps(input: &mut dyn BufRead) -> bool {
    let Ok(start) = input.fill_buf() else { return false };
    let mut lines = Text::new(start).split(b'\n').map_while(Result::ok);
    let Some(line) = lines.find(|line| !line.trim_ascii().is_empty()) else {
        return false;
    };

    // The line may be longer than the buffer, so use the fields up to any error.
    let mut fields = Vec::new();
    let _ = serde_json::Deserializer::from_slice(&line).deserialize_map(FieldNames(&mut fields));
    let has = |name: &str| fields.iter().any(|field| field == name);
    let has_own_field = ["step", "writes", "sent", "applied"].into_iter().any(has);
    (has_own_field || (has("server") && has("state")))
        && !["schema", "node", "process", "TracerIdentity"].into_iter().any(has)
}

/// Collects the names of an object's fields.
struct FieldNames<'a>(&'a mut Vec<String>);

impl<'de> Visitor<'de> for FieldNames<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(name) = map.next_key()? {
            self.0.push(name);
            map.next_value::<IgnoredAny>()?;
        }
        Ok(())
    }
}
