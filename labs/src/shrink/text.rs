//! Describes a shrunk run, both on the terminal and in the file's header comment.

use crate::layout::row;
use scenario::external::option as core_option;
use scenario::line::{RunSize, ShrunkLine};
use scenario::shell_word;

/// The maximum number of remaining faults to list.
const MAX_LISTED: usize = 12;

/// Renders the description for the terminal.
pub fn render(shrunk: &ShrunkLine, path: &str) -> String {
    let mut out =
        format!("{}, seed {}: shrunk after {} runs\n\n", shrunk.scenario, shrunk.seed, shrunk.runs);
    summarize(&mut out, shrunk, MAX_LISTED);
    for note in notes(shrunk) {
        row(&mut out, "note", &note);
    }
    replay_row(&mut out, "replay", &shell_word(path));
    out
}

/// Renders the file's header comment, without comment prefixes.
pub(super) fn comment(shrunk: &ShrunkLine, path: &str) -> String {
    let mut out = format!("A shrunk failing run of {}, seed {}.\n\n", shrunk.scenario, shrunk.seed);
    summarize(&mut out, shrunk, usize::MAX);
    replay_row(&mut out, "replay", &shell_word(path));
    replay_row(&mut out, "whole", &format!("{} {}", shrunk.scenario, shrunk.seed));
    out
}

/// Returns the reduction, for example `events 1003 → 117, faults 5 → 0`. Omits counts that were
/// zero to begin with.
pub fn changes(shrunk: &ShrunkLine) -> String {
    let ShrunkLine { before, after, .. } = shrunk;
    if before == after {
        return "nothing could be removed".to_owned();
    }
    let format_seconds = |size: &RunSize| format!("{:.1} s", size.virtual_ns as f64 / 1e9);
    let mut parts = vec![format!("events {} → {}", before.events, after.events)];
    parts.push(format!("time {} → {}", format_seconds(before), format_seconds(after)));
    for (label, before, after) in [
        ("faults", before.faults, after.faults),
        ("lost or delayed messages", before.losses, after.losses),
        ("clients", before.clients, after.clients),
    ] {
        if before > 0 {
            parts.push(format!("{label} {before} → {after}"));
        }
    }
    // Use non-breaking spaces around the arrows, so that wrapping does not split a pair.
    parts.join(", ").replace(" → ", "\u{a0}→\u{a0}")
}

/// Describes what remains in the run, one item per line: at most `max_faults` faults, and the
/// restrictions of the plan.
pub(crate) fn describe_remaining(shrunk: &ShrunkLine, max_faults: usize) -> Vec<String> {
    let format_fault =
        |fault: &scenario::Fault| format!("{:.3} s\u{a0} {}", fault.t_ns as f64 / 1e9, fault.what);
    let mut lines: Vec<String> = shrunk.faults.iter().take(max_faults).map(format_fault).collect();
    match shrunk.faults.len() {
        0 => lines.push("no faults".to_owned()),
        count if count > max_faults => lines.push(format!("… and {} more", count - max_faults)),
        _ => {}
    }
    if shrunk.plan.prompt {
        lines.push("every message arrives with the minimum delay".to_owned());
    }
    if let Some(wait) = shrunk.plan.wait_ms {
        lines.push(format!("each wait in the test is limited to {wait} ms"));
    }
    let idle_clients: Vec<String> =
        shrunk.plan.idle_clients.iter().map(|client| format!("c{client}")).collect();
    if !idle_clients.is_empty() {
        let verb = if idle_clients.len() == 1 { "does" } else { "do" };
        lines.push(format!("{} {verb} nothing", idle_clients.join(", ")));
    }
    lines
}

fn summarize(out: &mut String, shrunk: &ShrunkLine, max_faults: usize) {
    row(out, "happened", &shrunk.sentence);
    row(out, "smaller", &changes(shrunk));
    for line in &describe_remaining(shrunk, max_faults) {
        row(out, "left", line);
    }
}

fn notes(shrunk: &ShrunkLine) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(note) = &shrunk.note {
        notes.push(note.clone());
    }
    if shrunk.exhausted {
        notes.push("A smaller run may exist. Use --runs to search longer.".to_owned());
    }
    notes
}

/// Adds a row with a `cargo labs replay` command. It is not wrapped, so that it can be copied.
fn replay_row(out: &mut String, label: &str, arguments: &str) {
    out.push_str(&format!("  {label:<12}cargo labs replay {arguments}{}\n", core_option()));
}
