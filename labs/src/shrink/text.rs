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
    // Commands are not wrapped, so that they can be copied.
    out.push_str(&format!(
        "  {:<12}cargo labs replay {}{}\n",
        "replay",
        shell_word(path),
        core_option()
    ));
    out
}

/// Renders the file's header comment, without comment prefixes.
pub(super) fn comment(shrunk: &ShrunkLine, path: &str) -> String {
    let mut out = format!("A shrunk failing run of {}, seed {}.\n\n", shrunk.scenario, shrunk.seed);
    summarize(&mut out, shrunk, usize::MAX);
    out.push_str(&format!(
        "  {:<12}cargo labs replay {}{}\n",
        "replay",
        shell_word(path),
        core_option()
    ));
    out.push_str(&format!(
        "  {:<12}cargo labs replay {} {}{}\n",
        "whole",
        shrunk.scenario,
        shrunk.seed,
        core_option()
    ));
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
    let budget_note = shrunk
        .exhausted
        .then(|| "A smaller run may exist. Use --runs to search longer.".to_owned());
    shrunk.note.iter().cloned().chain(budget_note).collect()
}
