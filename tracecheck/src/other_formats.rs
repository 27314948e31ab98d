//! Recognizes files that are not traces, so that an error can say what to do with them instead.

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
        return None;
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
