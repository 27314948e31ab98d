//! `Debug` output as a tree, which prints more briefly.

use scenario::debug_text;
use std::fmt;

/// Text that is nested more deeply than this is not parsed.
const MAX_DEPTH: usize = 32;

/// A value in `Debug` notation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A number, a string, a variant without fields, or text that cannot be parsed.
    Atom(String),
    /// `Name { key: value }`, `Name(value)`, `[value]`, `{key: value}` and so on.
    Group {
        /// The name before the bracket, or an empty string.
        name: String,
        /// The opening bracket.
        bracket: char,
        /// The values, with their field names or keys if they have any.
        items: Vec<(Option<String>, Value)>,
    },
}

impl Value {
    /// Parses a value. Text in any other notation becomes a single atom.
    pub fn parse(text: &str) -> Value {
        parse_value(text.trim(), 0)
    }

    /// Returns the name of the struct or variant, or the text of an atom.
    pub fn name(&self) -> &str {
        let (Value::Atom(name) | Value::Group { name, .. }) = self;
        name
    }

    /// Returns the values in a group, with their field names or keys.
    pub fn items(&self) -> &[(Option<String>, Value)] {
        match self {
            Value::Atom(_) => &[],
            Value::Group { items, .. } => items,
        }
    }

    /// Returns the value of a field.
    pub fn field(&self, name: &str) -> Option<&Value> {
        self.items().iter().find(|(key, _)| key.as_deref() == Some(name)).map(|(_, value)| value)
    }

    /// Returns the first value in a group, such as the content of `Append(…)`.
    pub fn first(&self) -> Option<&Value> {
        self.items().first().map(|(_, value)| value)
    }

    /// Whether this is `None`, zero, `false`, an empty collection, or a struct or tuple of such
    /// values.
    pub fn is_empty(&self) -> bool {
        match self {
            Value::Atom(text) => matches!(text.as_str(), "None" | "0" | "false" | "\"\""),
            Value::Group { name, bracket, items } => {
                let has_fields =
                    (*bracket == '{' && !name.is_empty()) || (*bracket == '(' && name.is_empty());
                if has_fields {
                    items.iter().all(|(_, value)| value.is_empty())
                } else {
                    items.is_empty()
                }
            }
        }
    }

    /// Whether this contains a name with fields that may be a variant, and so must be printed.
    pub(super) fn may_contain_variant(&self) -> bool {
        let Value::Group { name, items, .. } = self else { return false };
        (!name.is_empty() && !is_obvious(name))
            || items.iter().any(|(_, value)| value.may_contain_variant())
    }

    /// Formats a log as `[1: t1 no-op, 2: t1 "a"]`. Its list of configurations only repeats its
    /// entries.
    fn format_log(&self) -> Option<String> {
        let [(_, index), (_, term)] = self.field("base")?.items() else { return None };
        let base: u64 = index.name().parse().ok()?;
        let entries = (base.saturating_add(1)..).zip(self.field("entries")?.items());
        let entries: Vec<String> =
            entries.map(|(index, (_, entry))| format!("{index}: {entry}")).collect();
        let start = if base == 0 { String::new() } else { format!("base ({base}, {term}), then ") };
        Some(format!("{start}[{}]", entries.join(", ")))
    }

    /// Formats an entry as `t1 "a"`.
    fn format_entry(&self) -> Option<String> {
        let command =
            self.field("command")?.first().map_or_else(|| "no-op".to_owned(), Value::to_string);
        Some(format!("t{} {command}", self.field("term")?))
    }
}

/// Prints the value without the names of structs and without `Some`.
impl fmt::Display for Value {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Value::Group { name, bracket, items } = self else {
            return formatter.write_str(self.name());
        };
        let custom_format = match name.as_str() {
            "Some" => self.first().map(Value::to_string),
            "Log" => self.format_log(),
            "Entry" => self.format_entry(),
            _ => None,
        };
        if let Some(custom_format) = custom_format {
            return formatter.write_str(&custom_format);
        }

        let mut texts = Vec::new();
        for (key, value) in items {
            // Leave out the empty parts of a membership.
            if name == "Membership" && value.is_empty() {
                continue;
            }
            texts.push(match key {
                Some(key) => format!("{key}: {value}"),
                None => value.to_string(),
            });
        }
        let items = texts.join(", ");

        match bracket {
            '{' if is_obvious(name) || name.is_empty() => write!(formatter, "{{{items}}}"),
            '{' => write!(formatter, "{name} {{{items}}}"),
            _ => write!(formatter, "{name}{bracket}{items}{}", closing_bracket(*bracket)),
        }
    }
}

/// Whether a name belongs to one of the kit's structs, which the field or variant that contains
/// them identifies. Other names may be variants, so they must be printed.
fn is_obvious(name: &str) -> bool {
    let is_message =
        ["Args", "Reply"].iter().any(|end| name.len() > end.len() && name.ends_with(end));
    is_message || OBVIOUS_NAMES.contains(&name)
}

const OBVIOUS_NAMES: [&str; 11] = [
    "Config",
    "Conflict",
    "Durable",
    "Hard",
    "Incoming",
    "Log",
    "Membership",
    "Progress",
    "Reads",
    "Saved",
    "Snap",
];

fn closing_bracket(bracket: char) -> char {
    match bracket {
        '(' => ')',
        '[' => ']',
        _ => '}',
    }
}

fn parse_value(text: &str, depth: usize) -> Value {
    let Some(composite) = debug_text::parse(text).filter(|_| depth < MAX_DEPTH) else {
        return Value::Atom(text.to_owned());
    };
    let mut items = Vec::new();
    for item in composite.items {
        let field = debug_text::split_field(item);
        let key = field.map(|field| parse_value(field.name, depth + 1).to_string());
        items.push((key, parse_value(field.map_or(item, |field| field.value), depth + 1)));
    }
    Value::Group { name: composite.name.to_owned(), bracket: composite.open, items }
}
