//! Renders a step of a server: its input, the fields that it changed, and the other fields.
//!
//! The only source is the text that `Debug` prints for the student's own types, so this module
//! shortens that text.
//!
//! Fields that still have their initial values are left out. That removes the settings and the
//! fields of later labs without knowing the design. Numbers and `None` stay, because they are what
//! a forgotten assignment leaves.

use crate::debug_text::{self, Composite, Field, parse};
use crate::reporting::inspection::StepFields;
use crate::reporting::report::{append_marked_row, append_row};
use crate::text::seconds;
use tracecheck::escape_control;

/// Longer collections are reduced to their length.
const MAX_ITEMS: usize = 9;
/// Lists with a longer text are reduced to their length.
const MAX_LIST_CHARS: usize = 30;
/// Maximum number of runs of similar structs in the summary of a list.
const MAX_RUNS: usize = 3;
/// Maximum length of the input and of a changed field.
const MAX_ROW_CHARS: usize = 250;
/// Maximum length of an unchanged field.
const MAX_UNCHANGED_FIELD_CHARS: usize = 170;
/// Maximum length of all unchanged fields together.
const MAX_UNCHANGED_ROW_CHARS: usize = 440;
/// Stands for the value of a field that a step has created or deleted.
const UNSET: &str = "unset";

/// Returns the rows of the report.
pub(crate) fn render(step: &StepFields) -> String {
    let StepFields { server, initial, input, before, after, t_ns } = step;
    let caption = match t_ns {
        Some(t_ns) => format!("{server}'s step at {}; * marks what it changed", seconds(*t_ns)),
        None if is_object(input) => format!("{server} before the step that raised the exception"),
        None => format!("{server} before the step that panicked"),
    };
    let mut out = String::new();
    append_row(&mut out, "fields", &caption);
    let input_row = format!("input: {}", shorten_with_name(input));
    append_row(&mut out, "", &truncate(&input_row, MAX_ROW_CHARS));

    // Give each changed field a row, and collect the others for one last row.
    let sender = value_of("from", &fields(input)).or(value_of("peer", &fields(input)));
    let initial_fields = core_fields(initial);
    let new_fields = core_fields(after.as_ref().unwrap_or(before));
    let mut old_fields = core_fields(before);
    for new in &new_fields {
        if value_of(new.name, &old_fields).is_none() {
            old_fields.push(Field { value: UNSET, ..*new });
        }
    }
    let mut unchanged = Vec::new();
    for old in old_fields {
        let new = Field { value: value_of(old.name, &new_fields).unwrap_or(UNSET), ..old };
        let text = format!("{}: {}", old.name, compare(old.value, new.value, sender));
        if old.value != new.value {
            append_marked_row(&mut out, &truncate(&text, MAX_ROW_CHARS));
        } else if !initial_fields.contains(&old) || is_number_or_none(old.value) {
            unchanged.push(truncate(&text, MAX_UNCHANGED_FIELD_CHARS));
        }
    }
    if !unchanged.is_empty() {
        append_row(&mut out, "", &truncate(&unchanged.join(", "), MAX_UNCHANGED_ROW_CHARS));
    }
    out
}

fn value_of<'a>(name: &str, fields: &[Field<'a>]) -> Option<&'a str> {
    fields.iter().find(|field| field.name == name).map(|field| field.value)
}

/// Returns whether a value is an object in Python's notation.
fn is_object(text: &str) -> bool {
    text.ends_with(')') && fields(text).first().is_some_and(|field| field.separator == "=")
}

/// Puts fields into the brackets of `original`. Only an object keeps its name.
fn enclose(original: &str, fields: &str) -> String {
    match parse(original) {
        Some(Composite { name, open: '(', .. }) => format!("{name}({fields})"),
        _ => format!("{{{fields}}}"),
    }
}

/// Abbreviates a struct to its first field.
fn abbreviate(text: &str, Field { name, separator, value }: Field<'_>) -> String {
    enclose(text, &format!("{name}{separator}{}, …", shorten(value)))
}

fn is_number_or_none(value: &str) -> bool {
    value == "None" || value.parse::<u64>().is_ok()
}

/// Returns a value with `old → new` in each place that has changed. `sender` is the server that
/// the step's input came from.
fn compare(old: &str, new: &str, sender: Option<&str>) -> String {
    let old_fields = fields(old);
    let new_fields = fields(new);
    if old == new && old_fields.iter().all(|field| Some(field.name) != sender) {
        return shorten(new);
    }

    // Compare field by field only if both values have the same name and the same fields.
    let has_same_shape = !old_fields.is_empty()
        && parse(old).map(|value| value.name) == parse(new).map(|value| value.name)
        && old_fields.iter().map(|field| field.name).eq(new_fields.iter().map(|field| field.name));
    if !has_same_shape {
        return format!("{} → {}", shorten_with_name(old), shorten_with_name(new));
    }

    let mut parts = Vec::new();
    for (old_field, new_field) in old_fields.into_iter().zip(new_fields) {
        // Abbreviate an unchanged struct of three or more fields to its first one. A map can have
        // such a struct for each server, of which only the sender's is worth showing.
        let is_irrelevant = old_field.value == new_field.value && Some(old_field.name) != sender;
        let value = match fields(old_field.value)[..] {
            [first, _, _, ..] if is_irrelevant => abbreviate(old_field.value, first),
            _ => compare(old_field.value, new_field.value, sender),
        };
        parts.push(format!("{}{}{value}", old_field.name, old_field.separator));
    }
    enclose(old, &parts.join(", "))
}

/// Returns a value without `Some`, the names of structs, and the items of long collections.
fn shorten(text: &str) -> String {
    let Some(composite) = parse(text) else { return text.to_owned() };
    let content = shorten_items(&composite);
    let name = composite.name;
    match composite.open {
        '{' => format!("{{{content}}}"),
        '[' => format!("[{content}]"),
        _ if name == "Some" => content,
        _ if composite.items.len() == 1 && content.starts_with('{') => format!("{name} {content}"),
        _ => format!("{name}({content})"),
    }
}

/// Like [`shorten`], but keeps the name of the outermost struct, which may be an enum's variant.
fn shorten_with_name(text: &str) -> String {
    match parse(text) {
        Some(Composite { name, open: '{', .. }) if !name.is_empty() => {
            format!("{name} {}", shorten(text))
        }
        _ => shorten(text),
    }
}

/// Returns the text between a value's brackets: its items, a summary of them, or their number.
fn shorten_items(composite: &Composite<'_>) -> String {
    let is_list = composite.open == '[';
    let is_struct = composite.open == '{' && !composite.name.is_empty();
    if is_list && let Some(summary) = summarize_structs(&composite.items) {
        return summary;
    }

    let count = composite.items.len();
    if count <= MAX_ITEMS || is_struct {
        let items: Vec<String> = composite.items.iter().copied().map(shorten_item).collect();
        let listed = items.join(", ");
        if !is_list || listed.len() <= MAX_LIST_CHARS {
            return listed;
        }
    }
    if count == 1 { "1 item".to_owned() } else { format!("{count} items") }
}

fn shorten_item(item: &str) -> String {
    match parse_field(item) {
        Some(Field { name, separator, value }) => format!("{name}{separator}{}", shorten(value)),
        None => shorten(item),
    }
}

/// Summarizes a list of structs by their first field, which for a log is the term:
/// `3 × {term: 1, …}, 1 × {term: 2, …}`. Returns `None` for any other list.
fn summarize_structs(items: &[&str]) -> Option<String> {
    let mut first_fields = Vec::new();
    for item in items {
        first_fields.push(*fields(item).first()?);
    }
    let mut runs = Vec::new();
    for run in first_fields.chunk_by(|previous, next| previous == next) {
        runs.push(format!("{} × {}", run.len(), abbreviate(items[0], run[0])));
    }
    // Keep the last runs, because a list changes at its end.
    let omitted = runs.len().saturating_sub(MAX_RUNS);
    Some(format!("{}{}", if omitted > 0 { "…, " } else { "" }, runs[omitted..].join(", ")))
}

/// Returns the fields of a core, which may wrap its state, as in `Leader(Node { … })`.
fn core_fields(text: &str) -> Vec<Field<'_>> {
    match parse(text) {
        Some(Composite { open: '(', items, .. }) if items.len() == 1 => core_fields(items[0]),
        _ => fields(text),
    }
}

/// Returns the names and values in a struct or a map.
fn fields(text: &str) -> Vec<Field<'_>> {
    let items = parse(text).map(|value| value.items).unwrap_or_default();
    // `..` stands for the fields that a handwritten `Debug` leaves out.
    let items = items.into_iter().filter(|item| *item != "..");
    items.map(parse_field).collect::<Option<_>>().unwrap_or_default()
}

/// Returns a field, or an entry of a map whose key is a plain word.
fn parse_field(item: &str) -> Option<Field<'_>> {
    debug_text::split_field(item).filter(|field| !field.name.contains(['{', '[', '(', '"']))
}

fn truncate(text: &str, max_chars: usize) -> String {
    let ellipsis = if text.chars().count() > max_chars { "…" } else { "" };
    escape_control(&text.chars().take(max_chars).collect::<String>()) + ellipsis
}
