//! Summarizes a run's `tracing::warn!` and `error!` events for its report. They often name the
//! cause of a failure, long before the few events that the table shows.
//!
//! Events that differ only in their numbers and spans are *repeats*, and share a row.

use crate::reporting::failure_key::mask_numbers;
use crate::text::{Row, seconds};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tracecheck::escape_control;
use tracecheck_schema::{Event, Fields, LEVEL_FIELD, Record, Stamp, format_fields};

/// Maximum number of rows with events.
const MAX_ROWS: usize = 4;
/// Maximum length of an event's text. With its time and count, that fills three lines.
const MAX_CHARS: usize = 130;

/// The more severe level comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Error,
    Warning,
}

/// A warning or an error.
struct Warning<'a> {
    record: &'a Record,
    /// Its index in the records.
    position: usize,
    level: Level,
    /// Its message and its own fields.
    text: String,
    /// The fields that it has inherited from its spans.
    context: String,
}

/// A warning and its repeats.
struct Group<'a> {
    last: Warning<'a>,
    first_ns: u64,
    count: usize,
}

/// Returns the rows for a run's warnings and errors, oldest first.
pub(crate) fn rows(records: &[Record]) -> Vec<Row> {
    let warnings = collect(records);
    let total = warnings.len();
    let groups = select(fold(warnings));

    let mut rows: Vec<Row> = groups.iter().map(describe).collect();
    match total - groups.iter().map(|group| group.count).sum::<usize>() {
        0 => {}
        1 => rows.push(Row::new("", "The trace has 1 more warning or error.")),
        more => rows.push(Row::new("", format!("The trace has {more} more warnings or errors."))),
    }
    rows
}

fn collect(records: &[Record]) -> Vec<Warning<'_>> {
    let mut spans: BTreeMap<Stamp, Fields> = BTreeMap::new();
    let mut warnings = Vec::new();
    for (position, record) in records.iter().enumerate() {
        if let Event::SpanStart { fields, parent, .. } = &record.event {
            let mut all = parent.and_then(|parent| spans.get(&parent)).cloned().unwrap_or_default();
            all.extend(fields.clone());
            spans.insert(record.at, all);
        }

        let Event::Logged { name, fields, span } = &record.event else { continue };
        let level = match fields.get(LEVEL_FIELD).and_then(|level| level.as_str()) {
            Some("ERROR") => Level::Error,
            Some("WARN") => Level::Warning,
            _ => continue,
        };
        let mut inherited = span.and_then(|span| spans.get(&span)).cloned().unwrap_or_default();
        let mut own = fields.clone();
        own.retain(|name, value| name != LEVEL_FIELD && inherited.get(name) != Some(value));
        inherited.retain(|name, _| !own.contains_key(name));

        let text = format!("{name} {}", format_fields(&own)).trim().to_owned();
        warnings.push(Warning {
            record,
            position,
            level,
            text,
            context: format_fields(&inherited),
        });
    }
    warnings
}

fn fold(warnings: Vec<Warning<'_>>) -> Vec<Group<'_>> {
    let mut groups: BTreeMap<(Level, String), Group<'_>> = BTreeMap::new();
    for last in warnings {
        let key = (last.level, mask_numbers(&last.text));
        let group = match groups.remove(&key) {
            Some(earlier) => Group { last, count: earlier.count + 1, ..earlier },
            None => Group { first_ns: last.record.t_ns, last, count: 1 },
        };
        groups.insert(key, group);
    }
    groups.into_values().collect()
}

/// Chooses the groups to show. It prefers errors, then frequent events, then recent ones.
fn select(mut groups: Vec<Group<'_>>) -> Vec<Group<'_>> {
    groups.sort_by_key(|Group { last, count, .. }| (last.level, Reverse((*count, last.position))));

    // One statement can produce thousands of different texts. Groups that begin with the same word
    // therefore take turns with the others.
    let mut turns: BTreeMap<String, usize> = BTreeMap::new();
    let mut queue = Vec::new();
    for group in groups {
        let word = group.last.text.split([' ', '=']).next().unwrap_or_default();
        let turn = turns.entry(word.to_owned()).or_default();
        *turn += 1;
        queue.push((*turn, group));
    }
    queue.sort_by_key(|(turn, _)| *turn);

    let mut selected: Vec<_> = queue.into_iter().take(MAX_ROWS).map(|(_, group)| group).collect();
    selected.sort_by_key(|group| (group.first_ns, group.last.position));
    selected
}

fn describe(Group { last, first_ns, count }: &Group<'_>) -> Row {
    let mut text = escape_control(format!("{} {}", last.text, last.context).trim());
    if text.chars().count() > MAX_CHARS {
        text = shorten(&escape_control(&last.text));
    }
    if *count > 1 {
        text += &format!(" (and {} like it since {})", count - 1, seconds(*first_ns));
    }
    let label = match last.level {
        Level::Error => "error",
        Level::Warning => "warning",
    };
    Row::new(label, format!("{} at {}: {text}", last.record.at.node, seconds(last.record.t_ns)))
}

/// Cuts out the middle of a long text, because a chain of errors ends with its cause.
fn shorten(text: &str) -> String {
    let mut characters: Vec<char> = text.chars().collect();
    if characters.len() > MAX_CHARS {
        characters.splice(MAX_CHARS / 2..characters.len() - MAX_CHARS / 2, ['…']);
    }
    characters.into_iter().collect()
}
