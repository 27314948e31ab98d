//! The report that students read when a run fails: one screen of plain text.
//!
//! The order is fixed: the purpose of the scenario, what happened and what should have happened,
//! the violated rule, the few events that prove it, the writes or attempts behind them, the code's
//! warnings, the failing server's fields, the state of every server at that time, and the commands
//! to reproduce and inspect the run. What happened comes before the rule, because students learn
//! about servers and messages before they learn the rules.

use crate::external;
use crate::line::CauseKind;
use crate::reporting::evidence::{self, Evidence};
use crate::reporting::judge::Failure;
use crate::reporting::questions::{self, Diagnosis};
use crate::reporting::{event_table, hash_order, server_states, trace_file, warnings};
use crate::running::guard::GuardError;
use crate::running::{guarantee, rerun};
use crate::scenario::{Run, Scenario};
use crate::text::{Row, shell_word, with_citation};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use tracecheck::answers::Inquiry;

/// A failed run and how to reproduce it.
pub(crate) struct FailedRun<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) seed: u64,
    pub(crate) run: &'a Run,
    /// Where a second run with the same seed diverged, if it did.
    pub(crate) difference: Option<&'a str>,
    /// The command that reproduces the run, if `cargo labs replay` cannot.
    pub(crate) command: Option<&'a str>,
    /// The path of the trace file, or why it could not be written. `None` if no trace was
    /// requested.
    pub(crate) trace: Option<&'a anyhow::Result<PathBuf>>,
}

/// Whether `cargo labs step` supports this program's runs.
pub(crate) static SUPPORTS_STEP: AtomicBool = AtomicBool::new(false);
/// Reports suggest shrinking runs with more events than this.
const MIN_EVENTS_TO_SHRINK: usize = 1_000;
/// The height of a screen.
const MAX_LINES: usize = 45;
/// The number of lines that the table of events keeps next to a server's fields.
const MIN_TABLE_LINES: usize = 10;
/// The number of lines by which a table that is too long is shortened at a time.
const TABLE_LINES_STEP: usize = 2;
/// The limits of the number of items in a list of writes or attempts.
const MAX_ITEMS: usize = 8;
const MIN_ITEMS: usize = 3;
/// Minimum number of lines of fields. Fewer would show only the input.
const MIN_FIELD_LINES: usize = 6;
/// Maximum width of a report.
const WIDTH: usize = 80;
/// Width of the label column.
const LABEL_WIDTH: usize = 14;
/// Indentation of the events.
const INDENT: &str = "  ";

/// What the trace adds to the description of a failure.
struct Findings<'a> {
    inquiry: Inquiry<'a>,
    diagnosis: Option<Diagnosis>,
    evidence: Option<Evidence>,
    warnings: Vec<Row>,
}

impl<'a> Findings<'a> {
    fn new(failed: &FailedRun<'a>, failure: &Failure) -> Findings<'a> {
        let run = failed.run;
        let inquiry = Inquiry::new(&run.header, &run.records);
        let diagnosis = questions::diagnose(run, &inquiry, failure);
        let evidence = evidence::find(&run.records, &inquiry, failure);
        let mut warnings = warnings::rows(&run.records);
        warnings.extend(external::warnings(failed.scenario));
        Findings { inquiry, diagnosis, evidence, warnings }
    }

    /// Renders the table of events. That of a wrong value omits the operations on other keys.
    fn render_events(&self, run: &Run, failure: &Failure, max_lines: usize) -> String {
        let width = WIDTH - INDENT.len();
        let key = self.evidence.as_ref().and_then(|evidence| evidence.key.as_deref());
        let is_related = |position| match (key, self.inquiry.key_at(position)) {
            (Some(key), Some(other)) => key == other,
            _ => true,
        };
        event_table::render_shard_history(run, failure, key, width, max_lines).unwrap_or_else(
            || event_table::render(run, &failure.focus, is_related, width, max_lines),
        )
    }
}

/// Renders the report. The table of events gives up some rows for a diagnosis, a list and the
/// server's fields. The last two are cut short if the report would still not fit on a screen.
pub(crate) fn render(failed: &FailedRun<'_>, failure: &Failure) -> String {
    let findings = Findings::new(failed, failure);

    // Shorten the table, and then the list, until the report fits without the fields.
    let mut table_lines = event_table::MAX_LINES;
    let mut items = MAX_ITEMS;
    let mut without_fields = render_with(failed, failure, &findings, table_lines, items, "");
    while without_fields.lines().count() > MAX_LINES {
        if table_lines > MIN_TABLE_LINES {
            table_lines -= TABLE_LINES_STEP;
        } else if items > MIN_ITEMS {
            items -= 1;
        } else {
            break;
        }
        without_fields = render_with(failed, failure, &findings, table_lines, items, "");
    }
    let render = |table_lines, fields: &str| {
        render_with(failed, failure, &findings, table_lines, items, fields)
    };
    let Some(fields) = &failure.fields else { return without_fields };
    let mut rows: Vec<&str> = fields.split_inclusive('\n').collect();

    // Shorten it further to make room for the fields.
    let mut free_lines = MAX_LINES.saturating_sub(without_fields.lines().count());
    while free_lines < rows.len() && table_lines > MIN_TABLE_LINES {
        table_lines -= TABLE_LINES_STEP;
        let length = render(table_lines, "").lines().count();
        free_lines = MAX_LINES.saturating_sub(length);
    }

    // If they still do not fit, cut them short or leave them out.
    if free_lines < rows.len() {
        if free_lines < MIN_FIELD_LINES {
            return without_fields;
        }
        rows.truncate(free_lines - 1);
        rows.push("              …\n");
    }
    render(table_lines, &rows.concat())
}

/// Renders the report with a table of at most `table_lines` lines, a list of at most `items` items,
/// and these rows of fields.
fn render_with(
    failed: &FailedRun<'_>,
    failure: &Failure,
    findings: &Findings<'_>,
    table_lines: usize,
    items: usize,
    fields: &str,
) -> String {
    let FailedRun { scenario, seed, run, difference, command, trace } = failed;
    let Findings { diagnosis, evidence, warnings, .. } = findings;

    // The title, and what happened.
    let verdict = match difference {
        Some(_) if failure.kind == CauseKind::NotReproducible => ", is not reproducible here",
        Some(_) => ", failed and is not reproducible here",
        None => ", failed",
    };
    let seed = if command.is_some() { String::new() } else { format!(", seed {seed}") };
    let mut out = format!("{}{seed}{verdict}\n\n", scenario.name);
    append_row(&mut out, "tried", &with_citation(scenario.sentence, scenario.source));
    for Row { label, text } in &failure.rows {
        append_row(&mut out, label, text);
    }

    // The events that prove it, and notes on them.
    let events = findings.render_events(run, failure, table_lines);
    if !events.is_empty() {
        out.push_str(&format!("\n{}\n", textwrap::indent(events.trim_end_matches('\n'), INDENT)));
    }
    out.push('\n');
    if let Some(evidence) = evidence {
        append_list(&mut out, evidence, items);
    }
    for Row { label, text } in warnings {
        append_row(&mut out, label, text);
    }
    if !events.is_empty()
        && let Some(faults) =
            tracecheck::describe_faults(&run.records, failure.witnesses().unwrap_or_default())
    {
        append_row(&mut out, "faults", &faults);
    }
    if let Some(diagnosis) = diagnosis {
        append_row(&mut out, diagnosis.label, &diagnosis.text);
    }
    let print_count = event_table::print_positions(&run.records).count();
    if print_count > event_table::MAX_PRINTS && !events.is_empty() {
        let text = format!(
            "The code printed {print_count} lines. The last few are shown above; the trace \
             contains all of them."
        );
        append_row(&mut out, "printed", &text);
    }

    // The state of the servers.
    out.push_str(fields);
    for (index, state) in server_states::lines(run, &failure.focus).iter().enumerate() {
        append_unwrapped_row(&mut out, if index == 0 { "state" } else { "" }, state);
    }

    // How to reproduce and inspect the run.
    if let Some(difference) = difference {
        let text =
            format!("A second run with the same seed produced a different trace. {difference}");
        append_row(&mut out, "differs", &text);
        append_causes(&mut out, scenario);
    }
    if let Some(trace) = trace {
        append_commands(&mut out, failed, failure.rule, trace);
        if let (Ok(path), Some(diagnosis)) = (trace, diagnosis) {
            append_unwrapped_row(&mut out, "details", &diagnosis.command(path));
        }
        if let (Ok(path), Some(shard)) = (trace, event_table::shard(run, failure)) {
            let command = format!(
                "cargo tracecheck shard {} {shard}",
                shell_word(&trace_file::display(path))
            );
            append_unwrapped_row(&mut out, "story", &command);
        }
    }
    out
}

/// Appends the last `max_items` items of a list, each with its time.
fn append_list(out: &mut String, Evidence { label, list, .. }: &Evidence, max_items: usize) {
    let omitted = list.lines.len().saturating_sub(max_items);
    let ending = match list.lines.len() {
        0 => String::new(),
        _ if omitted == 0 => ":".to_owned(),
        count => format!(" (the last {max_items} of {count}):"),
    };
    append_row(out, label, &format!("{}{ending}", list.title));

    // The times line up with those in the table of events.
    for line in &list.lines[omitted..] {
        append_row(out, &format!("{:>9}", line.time), &line.text);
    }
}

/// Appends the likely causes of a run that is not reproducible.
fn append_causes(out: &mut String, scenario: &Scenario) {
    if external::is_active() {
        append_row(out, "why", rerun::EXTERNAL_CAUSES);
        return;
    }
    append_row(out, "why", guarantee::missing_protection().unwrap_or(rerun::NONDETERMINISM_CAUSES));
    let replacements = hash_order::replacements(scenario.part);
    if !replacements.is_empty() {
        append_row(out, "fix", hash_order::ADVICE);
        for line in &replacements {
            append_unwrapped_row(out, "", line);
        }
    }
}

/// Appends the commands that reproduce and inspect the run. Paths and commands are not wrapped, so
/// that they can be copied.
fn append_commands(
    out: &mut String,
    failed: &FailedRun<'_>,
    rule: Option<&str>,
    trace: &anyhow::Result<PathBuf>,
) {
    let FailedRun { scenario, seed, .. } = failed;
    match failed.command {
        Some(command) => append_unwrapped_row(out, "replay", command),
        None => {
            append_unwrapped_row(out, "seed", &seed.to_string());
            append_unwrapped_row(out, "replay", &replay_command(scenario, *seed));
            if scenario.seeded
                && SUPPORTS_STEP.load(Ordering::Relaxed)
                && failed.run.header.scripted.is_empty()
            {
                append_unwrapped_row(
                    out,
                    "step",
                    &format!("cargo labs step {} {seed}{}", scenario.name, external::option()),
                );
            }
            if scenario.seeded && failed.run.records.len() > MIN_EVENTS_TO_SHRINK {
                append_unwrapped_row(
                    out,
                    "shrink",
                    &format!("cargo labs shrink {} {seed}{}", scenario.name, external::option()),
                );
            }
        }
    }
    if let Some(rule) = rule.and_then(tracecheck::rule).map(|rule| rule.id) {
        append_unwrapped_row(out, "explain", &format!("cargo tracecheck explain {rule}"));
    }
    match trace {
        Ok(path) => {
            let path = trace_file::display(path);
            append_unwrapped_row(out, "trace", &path);
            let path = shell_word(&path);
            append_unwrapped_row(out, "view", &format!("cargo tracecheck view {path} --open"));
            append_unwrapped_row(out, "log", &format!("cargo tracecheck log {path}"));
        }
        Err(error) => append_row(out, "trace", &error.to_string()),
    }
}

/// Renders the report for cases where there is no run to judge.
pub(crate) fn render_no_run(scenario: &Scenario, seed: u64, error: &GuardError) -> String {
    let (verdict, description, advice) = match error {
        GuardError::KitPanic(panic) => (
            "could not be run",
            format!("The test kit itself panicked: {panic}"),
            "This is a bug in the kit, not in your code. Please report it and include the line \
             above.",
        ),
        GuardError::Stuck(stuck) => {
            let reason = match stuck.turn {
                Some(_) => "the code got stuck while the kit was recording events",
                None => "no simulation was running",
            };
            let description = format!("{} There is no trace, because {reason}.", stuck.message());
            ("failed", description, stuck.remedy())
        }
        GuardError::NoProgress(reason) => (
            "was not judged",
            format!(
                "{reason}. The run was attempted twice, the second time with no other runs in \
                 parallel."
            ),
            "Your code is not at fault unless it waits for something outside the simulation, such \
             as a file, a socket or standard input. If the machine was busy, run this scenario on \
             its own.",
        ),
        GuardError::NotStarted => (
            "was not judged",
            "The run was not started because stuck code from earlier runs is still holding too \
             much memory."
                .to_owned(),
            "Fix the stuck runs first, or run this scenario on its own.",
        ),
    };
    let mut out = format!("{}, seed {seed}, {verdict}\n\n", scenario.name);
    append_row(&mut out, "happened", &description);
    append_row(&mut out, "next", advice);
    append_unwrapped_row(&mut out, "replay", &replay_command(scenario, seed));
    out
}

fn replay_command(scenario: &Scenario, seed: u64) -> String {
    // Only `--apart` reproduces a run that used separate processes or the grader's sample.
    let needs_apart_option =
        crate::process::uses_separate_processes() || external::sample() != external::Sample::Small;
    let option = if needs_apart_option { " --apart" } else { "" };
    format!("cargo labs replay {} {seed}{option}{}", scenario.name, external::option())
}

/// Appends a label, with its text wrapped in a column next to it.
pub(crate) fn append_row(out: &mut String, label: &str, text: &str) {
    let first_prefix = format!("  {label:<width$}", width = LABEL_WIDTH - 2);
    let indent = " ".repeat(LABEL_WIDTH);
    let options =
        textwrap::Options::new(WIDTH).initial_indent(&first_prefix).subsequent_indent(&indent);
    // Words such as `pre-candidate` and `lab2a-7.jsonl` are not split.
    let options = options.word_splitter(textwrap::WordSplitter::NoHyphenation);
    out.push_str(&textwrap::fill(text, options));
    out.push('\n');
}

/// Appends a row without a label, and with `*` in front of its text.
pub(crate) fn append_marked_row(out: &mut String, text: &str) {
    let start = out.len() + LABEL_WIDTH - 2;
    append_row(out, "", text);
    out.replace_range(start..=start, "*");
}

pub(crate) fn append_unwrapped_row(out: &mut String, label: &str, text: &str) {
    out.push_str(&format!("  {label:<width$}{text}\n", width = LABEL_WIDTH - 2));
}
