//! Describes the trace format: for `tracecheck explain`, as the tables of the book, and as a JSON
//! Schema. The events and their fields come from the code that reads them.

mod fields;
mod types;

use serde_json::{Map, Value, json};
use std::fmt::Write;
use tracecheck_schema::{Action, KitEvent, KitEventKind, Trace};
use types::TYPES;

pub use types::Type;

/// The description of an event.
pub struct Entry {
    /// When the event is recorded.
    pub description: String,
    /// The fields of its body.
    pub fields: Vec<Field>,
}

/// A field of the header, of a record, or of an event's body.
pub struct Field {
    /// The name in JSON.
    pub name: String,
    /// What the field contains.
    pub meaning: &'static str,
    /// The type of the value, or of its elements.
    pub base_type: &'static Type,
    is_list: bool,
    is_optional: bool,
}

impl Entry {
    /// Describes this event.
    pub fn of(action: Action) -> Entry {
        let mut description = action.description().trim().to_owned();
        let mut fields = Vec::new();
        for (name, rust_type) in action.fields() {
            let json_name = camel_case(name);
            fields.push(Field::new(&json_name, rust_type, fields::meaning(name, rust_type)));
        }

        // The description names fields as in Rust, so respell them as in JSON.
        for (name, _) in Action::ALL.iter().flat_map(|action| action.fields()) {
            description =
                description.replace(&format!("`{name}`"), &format!("`{}`", camel_case(name)));
        }
        Entry { description, fields }
    }
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut text = words.next().unwrap_or_default().to_owned();
    for word in words {
        text += &word[..1].to_ascii_uppercase();
        text += &word[1..];
    }
    text
}

/// Returns `T` if `rust_type` is `wrapper<T>`.
fn inner_type<'a>(rust_type: &'a str, wrapper: &str) -> Option<&'a str> {
    rust_type.strip_prefix(wrapper)?.strip_prefix('<')?.strip_suffix('>')
}

impl Field {
    fn new(name: &str, rust_type: &str, meaning: &'static str) -> Field {
        // Take `Option<Vec<Box<T>>>` apart. Each of the three wrappers may be missing.
        let full_type = rust_type.replace(' ', "");
        let optional_type = inner_type(&full_type, "Option");
        let value_type = optional_type.unwrap_or(&full_type);
        let element_type = inner_type(value_type, "Vec");
        let item_type = element_type.unwrap_or(value_type);
        let rust_type = inner_type(item_type, "Box").unwrap_or(item_type);
        let is_optional = optional_type.is_some();
        let is_list = element_type.is_some();

        let base_type = TYPES.iter().find(|known| known.rust_names.contains(&rust_type));
        let base_type = base_type.unwrap_or_else(|| panic!("{rust_type} is missing in TYPES"));
        Field { name: name.to_owned(), meaning, base_type, is_list, is_optional }
    }

    fn from_table(table: &[[&'static str; 3]]) -> Vec<Field> {
        table
            .iter()
            .map(|[name, rust_type, meaning]| Field::new(name, rust_type, meaning))
            .collect()
    }

    /// Returns the type in words, such as `optional list of server`.
    pub fn describe_type(&self) -> String {
        let optional = if self.is_optional { "optional " } else { "" };
        let list = if self.is_list { "list of " } else { "" };
        format!("{optional}{list}{}", self.base_type.name)
    }

    fn schema(&self) -> Value {
        let mut schema = json!({ "$ref": format!("#/$defs/{}", self.base_type.name) });
        if self.is_list {
            schema = json!({ "type": "array", "items": schema });
        }
        if self.is_optional || self.is_list {
            schema = json!({ "anyOf": [schema, { "type": "null" }] });
        }
        schema["description"] = self.meaning.into();
        schema
    }
}

fn object_schema(fields: &[Field]) -> Value {
    let properties: Map<_, _> = fields.iter().map(|it| (it.name.clone(), it.schema())).collect();
    let required = fields.iter().filter(|field| !field.is_optional).map(|field| &field.name);
    json!({ "type": "object", "properties": properties, "required": required.collect::<Vec<_>>() })
}

/// Returns a JSON Schema that every line of a trace satisfies.
pub fn json_schema() -> Value {
    let mut definitions = Map::new();
    for Type { name, description, schema, .. } in TYPES {
        let mut schema = schema();
        schema["description"] = (*description).into();
        definitions.insert((*name).to_owned(), schema);
    }

    let mut bodies = Vec::new();
    for action in Action::ALL {
        let Entry { description, fields } = Entry::of(*action);
        let mut body = object_schema(&fields);
        body["description"] = description.into();
        definitions.insert(action.name().to_owned(), body);
        bodies.push(json!({
            "if": { "properties": { "action": { "const": action.name() } } },
            "then": { "properties": {
                "trace": { "const": action.trace().name() },
                "body": { "$ref": format!("#/$defs/{}", action.name()) },
            } },
        }));
    }

    let mut record = object_schema(&Field::from_table(fields::RECORD));
    record["allOf"] = bodies.into();
    definitions.insert("record".to_owned(), record);
    definitions.insert("header".to_owned(), object_schema(&Field::from_table(fields::HEADER)));
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "A line of a raftlab trace: the header, or a record",
        "if": { "required": ["schema"] },
        "then": { "$ref": "#/$defs/header" },
        "else": { "$ref": "#/$defs/record" },
        "$defs": definitions,
    })
}

/// Returns a table of the book in Markdown: `header`, `record`, `state`, `types`, `additions`, or the
/// events of a family such as `etrace`.
pub fn table(name: &str) -> Option<String> {
    let (titles, rows): (_, Vec<[String; 3]>) = match name {
        "header" => (["field", "type", "meaning"], field_rows(&Field::from_table(fields::HEADER))),
        "record" => (["field", "type", "meaning"], field_rows(&Field::from_table(fields::RECORD))),
        "state" => (["field", "type", "meaning"], field_rows(&Field::from_table(fields::STATE))),
        "additions" => {
            (["name", "meaning", "fields"], KitEvent::KINDS.iter().map(addition_row).collect())
        }
        "types" => (["type", "description", "example"], TYPES.iter().map(type_row).collect()),
        _ => {
            let family = Trace::ALL.iter().find(|family| family.name() == name)?;
            let actions = Action::ALL.iter().filter(|action| action.trace() == *family);
            (["event", "fields of `body`", "meaning"], actions.map(event_row).collect())
        }
    };

    let mut text = format!("| {} |\n|---|---|---|\n", titles.join(" | "));
    for row in rows {
        let _ = writeln!(text, "| {} |", row.join(" | "));
    }
    Some(text)
}

fn field_rows(fields: &[Field]) -> Vec<[String; 3]> {
    let row = |it: &Field| [format!("`{}`", it.name), it.describe_type(), it.meaning.to_owned()];
    fields.iter().map(row).collect()
}

fn addition_row(kind: &KitEventKind) -> [String; 3] {
    let suffix = if kind.is_field { " (a field)" } else { "" };
    let fields = kind.fields.iter().map(|(name, meaning)| format!("`{name}`: {meaning}"));
    let fields: Vec<String> = fields.collect();
    [format!("`{}`{suffix}", kind.name), kind.description.to_owned(), fields.join("; ")]
}

fn type_row(known: &Type) -> [String; 3] {
    [known.name.to_owned(), known.description.to_owned(), format!("`{}`", known.example)]
}

fn event_row(action: &Action) -> [String; 3] {
    let Entry { description, fields } = Entry::of(*action);
    let name = action.name();
    let title =
        if Action::DESIGN.contains(action) { format!("**{name}**") } else { name.to_owned() };
    let mut names = Vec::new();
    for field in fields {
        names.push(format!("`{}`{}", field.name, if field.is_optional { "?" } else { "" }));
    }
    [title, names.join(" "), description]
}
