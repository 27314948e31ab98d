//! Renders a step of a server: its input, the fields that it changed, and the other fields.
//!
//! Fields that still have their initial values are left out. That removes the settings and the
//! fields of later labs without knowing the design.

use crate::inspection::StepFields;
use crate::report::{append_marked_row, append_row};
use crate::text::seconds;
use tracecheck::escape_control;

/// Longer collections are reduced to their length.
const MAX_ITEMS: usize = 9;
const MAX_LIST_CHARS: usize = 30;
const MAX_RUNS: usize = 3;
/// Maximum length of the input and of a changed field.
const MAX_ROW_CHARS: usize = 250;
/// Maximum length of an unchanged field, and of all of them together.
const MAX_UNCHANGED_CHARS: (usize, usize) = (170, 380);

/// Returns the rows of the report.
pub(crate) fn render(step: &StepFields) -> String {
    let StepFields { server, initial, input, before, after, t_ns } = step;
    let caption = match t_ns {
        Some(t_ns) => format!("{server}'s step at {}; * marks what it changed", seconds(*t_ns)),
        None => format!("{server} before the step that panicked"),
    };
    let mut out = String::new();
    append_row(&mut out, "fields", &caption);
    let name = parse(input).filter(|input| input.open == '{').map_or("", |input| input.name);
    let sender = fields(input).into_iter().find(|(name, _)| *name == "from").map(|field| field.1);
    let input = format!("input: {name} {}", shorten(input)).replace("  ", " ");
    append_row(&mut out, "", &truncate(&input, MAX_ROW_CHARS));

    let initial = fields(initial);
    let after = fields(after.as_ref().unwrap_or(before));
    let mut unchanged = Vec::new();
    for ((name, old), (_, new)) in fields(before).into_iter().zip(after) {
        let text = format!("{name}: {}", compare(old, new, sender));
        if old != new {
            append_marked_row(&mut out, &truncate(&text, MAX_ROW_CHARS));
        } else if !initial.contains(&(name, old)) {
            unchanged.push(truncate(&text, MAX_UNCHANGED_CHARS.0));
        }
    }
    if !unchanged.is_empty() {
        append_row(&mut out, "", &truncate(&unchanged.join(", "), MAX_UNCHANGED_CHARS.1));
    }
    out
}

/// Returns a value with `old → new` in each place that has changed. `sender` is the server that
/// the step's input came from.
fn compare(old: &str, new: &str, sender: Option<&str>) -> String {
    let (old_fields, new_fields) = (fields(old), fields(new));
    if old == new && old_fields.iter().all(|(name, _)| Some(*name) != sender) {
        return shorten(new);
    }
    let has_same_shape = !old_fields.is_empty()
        && parse(old).map(|value| value.name) == parse(new).map(|value| value.name)
        && old_fields.iter().map(|field| field.0).eq(new_fields.iter().map(|field| field.0));
    if !has_same_shape {
        return format!("{} → {}", shorten(old), shorten(new));
    }

    let mut parts = Vec::new();
    for ((name, old), (_, new)) in old_fields.into_iter().zip(new_fields) {
        // A map can have a struct for each server. Those that have not changed are abbreviated,
        // except for the sender's.
        let value = match fields(old)[..] {
            [(first, value), _, _, ..] if old == new && Some(name) != sender => {
                format!("{{{first}: {}, …}}", shorten(value))
            }
            _ => compare(old, new, sender),
        };
        parts.push(format!("{name}: {value}"));
    }
    format!("{{{}}}", parts.join(", "))
}

/// Returns a value without `Some`, the names of structs, and the items of long collections.
fn shorten(text: &str) -> String {
    let Some(Composite { name, open, items }) = parse(text) else { return text.to_owned() };
    let count = items.len();
    let is_struct = open == '{' && !name.is_empty();
    let mut content = if count == 1 { "1 item".to_owned() } else { format!("{count} items") };
    if count <= MAX_ITEMS || is_struct {
        let shorten_item = |item: &&str| match split_name(item) {
            Some((name, value)) => format!("{name}: {}", shorten(value)),
            None => shorten(item),
        };
        let listed = Vec::from_iter(items.iter().map(shorten_item)).join(", ");
        if open != '[' || listed.len() <= MAX_LIST_CHARS {
            content = listed;
        }
    }
    if open == '['
        && let Some(runs) = summarize_structs(&items)
    {
        content = runs;
    }
    match open {
        '{' => format!("{{{content}}}"),
        '[' => format!("[{content}]"),
        _ if name == "Some" => content,
        _ if count == 1 && content.starts_with('{') => format!("{name} {content}"),
        _ => format!("{name}({content})"),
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
        let (name, value) = run[0];
        runs.push(format!("{} × {{{name}: {}, …}}", run.len(), shorten(value)));
    }
    // The end of a list is what changes.
    let omitted = runs.len().saturating_sub(MAX_RUNS);
    Some(format!("{}{}", if omitted > 0 { "…, " } else { "" }, runs[omitted..].join(", ")))
}

/// The `Debug` output of a struct, a tuple or a collection.
struct Composite<'a> {
    name: &'a str,
    open: char,
    items: Vec<&'a str>,
}

fn parse(text: &str) -> Option<Composite<'_>> {
    let (name, rest) = text.split_at(text.find(['{', '[', '(', '"'])?);
    let open = rest.chars().next().filter(|open| *open != '"')?;
    let content = rest[1..].strip_suffix(['}', ']', ')'])?;

    let mut items = Vec::new();
    let mut start = 0;
    let mut depth = 0;
    let mut is_quoted = false;
    let mut characters = content.char_indices();
    while let Some((offset, character)) = characters.next() {
        match character {
            '\\' => _ = characters.next(),
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '{' | '[' | '(' => depth += 1,
            '}' | ']' | ')' => depth -= 1,
            ',' if depth == 0 => {
                items.push(content[start..offset].trim());
                start = offset + 1;
            }
            _ => {}
        }
    }
    items.extend(Some(content[start..].trim()).filter(|last| !last.is_empty()));
    Some(Composite { name: name.trim(), open, items })
}

/// Returns the names and values in a struct or a map.
fn fields(text: &str) -> Vec<(&str, &str)> {
    let items = parse(text).map(|value| value.items).unwrap_or_default();
    items.into_iter().map(split_name).collect::<Option<_>>().unwrap_or_default()
}

fn split_name(item: &str) -> Option<(&str, &str)> {
    item.split_once(": ").filter(|(name, _)| !name.contains(['{', '[', '(', '"']))
}

fn truncate(text: &str, max_chars: usize) -> String {
    let ellipsis = if text.chars().count() > max_chars { "…" } else { "" };
    escape_control(&text.chars().take(max_chars).collect::<String>()) + ellipsis
}
