//! Reads a settings file.
//!
//! Invariant: all errors are reported at once, each with its line number. An unknown name is an
//! error, and the closest match is suggested.

use super::table::{Kind, SETTINGS, Setting, closest_match, normalize};
use super::values;
use super::yaml::{LineError, MapEntry, YamlNode, YamlValue, parse};
use std::collections::BTreeMap;
use std::path::Path;

/// A setting in a file, with its validated value.
pub(super) struct FileSetting {
    pub(super) setting: &'static Setting,
    pub(super) line: usize,
    pub(super) text: String,
}

/// The fields of a server in `cluster.nodes`.
const NODE_FIELDS: [&str; 3] = ["id", "address", "http"];

/// Reads a settings file. Errors name the file and the line.
pub(super) fn load(path: &Path) -> Result<Vec<FileSetting>, Vec<String>> {
    let text = tracecheck_schema::text::read(path)
        .map_err(|error| vec![format!("cannot read {}: {error}", path.display())])?;
    let add_location =
        |LineError { line, message }| format!("{}:{line}: {message}", path.display());
    read(&text).map_err(|errors| errors.into_iter().map(add_location).collect())
}

/// Parses a settings file.
fn read(text: &str) -> Result<Vec<FileSetting>, Vec<LineError>> {
    let mut reader = Reader::default();
    let YamlNode { line, value } = parse(text).map_err(|error| vec![error])?;
    match value {
        // An empty file is more likely to have lost its contents than to be meant as a
        // single-server cluster.
        YamlValue::Null => reader.report(line.max(1), "the file contains no settings"),
        YamlValue::Map(sections) => {
            for section in sections {
                reader.parse_section(section);
            }
        }
        _ => reader.report(line, "expected sections, for example `cluster:` with `nodes:`"),
    }
    if reader.errors.is_empty() { Ok(reader.settings) } else { Err(reader.errors) }
}

/// Whether two names are equal apart from their spelling style.
fn is_same_name(first: &str, second: &str) -> bool {
    normalize(first) == normalize(second)
}

/// Returns the section of each setting that has one, with repetitions.
fn section_names() -> impl Iterator<Item = &'static str> + Clone {
    SETTINGS.iter().filter_map(|setting| setting.name.split_once('.')).map(|(section, _)| section)
}

/// Returns a setting's name within this section, or `None` if it belongs elsewhere.
fn name_in_section(setting: &Setting, section: &str) -> Option<&'static str> {
    setting.name.strip_prefix(section)?.strip_prefix('.')
}

/// Returns the name in [`NODE_FIELDS`] that this is a spelling of.
fn node_field(name: &str) -> Option<&'static str> {
    NODE_FIELDS.into_iter().find(|field| is_same_name(field, name))
}

/// Collects the settings and the errors of a file.
#[derive(Default)]
struct Reader {
    settings: Vec<FileSetting>,
    errors: Vec<LineError>,
}

impl Reader {
    fn report(&mut self, line: usize, message: impl Into<String>) {
        self.errors.push(LineError::new(line, message));
    }

    /// Parses a top-level entry: a section, or a setting that has none, such as `id`.
    fn parse_section(&mut self, MapEntry { line, key, node }: MapEntry) {
        if let Some(setting) = SETTINGS.iter().find(|setting| is_same_name(setting.name, &key)) {
            self.parse_value(setting, node);
            return;
        }
        let Some(section) = section_names().find(|section| is_same_name(section, &key)) else {
            self.report_unknown(line, &key, None, section_names().chain(["id"]));
            return;
        };

        match node.value {
            YamlValue::Null => {}
            YamlValue::Map(entries) => {
                for entry in entries {
                    self.parse_setting(section, entry);
                }
            }
            _ => self
                .report(line, format!("expected settings under section {section}, one per line")),
        }
    }

    /// Parses an entry within a section.
    fn parse_setting(&mut self, section: &str, MapEntry { line, key, node }: MapEntry) {
        let setting = SETTINGS.iter().find(|setting| {
            name_in_section(setting, section).is_some_and(|name| is_same_name(name, &key))
        });
        match setting {
            Some(setting) => self.parse_value(setting, node),
            None => {
                let known_names =
                    SETTINGS.iter().filter_map(|setting| name_in_section(setting, section));
                self.report_unknown(line, &key, Some(section), known_names);
            }
        }
    }

    /// Reports an unknown name, with a similar one, the section it belongs in, or all known ones.
    fn report_unknown<'a>(
        &mut self,
        line: usize,
        name: &str,
        section: Option<&str>,
        known_names: impl Iterator<Item = &'a str> + Clone,
    ) {
        let misplaced_setting = SETTINGS.iter().find(|setting| {
            setting.name.split_once('.').is_some_and(|(other, short_name)| {
                Some(other) != section && is_same_name(short_name, name)
            })
        });
        let hint = match (closest_match(name, known_names.clone()), misplaced_setting) {
            (Some(suggestion), _) => format!("did you mean {suggestion}?"),
            (None, Some(setting)) => format!("use {}", setting.name),
            (None, None) => {
                let mut known_names: Vec<&str> = known_names.collect();
                known_names.dedup();
                format!("expected one of {}", known_names.join(", "))
            }
        };
        let location = match section {
            Some(section) => format!(" in {section}"),
            None => String::new(),
        };
        self.report(line, format!("unknown setting {}{location}; {hint}", name.escape_debug()));
    }

    /// Converts a value to the text that an option would have, and validates it.
    fn parse_value(&mut self, setting: &'static Setting, YamlNode { line, value }: YamlNode) {
        let expected = setting.kind.expected();
        let error_count = self.errors.len();
        let mut items = Vec::new();
        match value {
            YamlValue::Null => {}
            YamlValue::Text(text) => items.push(text),
            YamlValue::List(list) if setting.kind == Kind::Nodes => {
                items.extend(list.into_iter().filter_map(|item| self.parse_item(item)));
            }
            YamlValue::List(list) if matches!(setting.kind, Kind::Addresses | Kind::Hosts) => {
                for YamlNode { line, value } in list {
                    let YamlValue::Text(text) = value else {
                        let name = setting.name;
                        self.report(
                            line,
                            format!(
                                "each item of {name} must be a single value; expected {expected}"
                            ),
                        );
                        continue;
                    };
                    items.push(text);
                }
            }
            // A map from names to addresses: `s1: 10.0.0.1:7001`.
            YamlValue::Map(servers) if setting.kind == Kind::Nodes => {
                items.extend(servers.into_iter().filter_map(|item| self.parse_named_server(item)));
            }
            YamlValue::List(_) | YamlValue::Map(_) => {
                self.report(
                    line,
                    format!("{} must be a single value; expected {expected}", setting.name),
                );
            }
        }
        if self.errors.len() > error_count {
            return;
        }

        // To YAML, two spellings of a name are different keys.
        let first = self.settings.iter().find(|first| first.setting.name == setting.name);
        match (values::validate(setting, &items.join(",")), first) {
            (Ok(text), Some(first)) if first.text != text => {
                let name = setting.name;
                self.report(line, format!("duplicate {name}; first set on line {}", first.line));
            }
            (Ok(text), _) => self.settings.push(FileSetting { setting, line, text }),
            (Err(error), _) => self.report(line, format!("{error:#}")),
        }
    }

    /// Parses a server whose ID is the key of a map.
    fn parse_named_server(&mut self, MapEntry { line, key: id, node }: MapEntry) -> Option<String> {
        let mut fields = match node.value {
            YamlValue::Text(address) => return Some(format!("{id}={address}")),
            YamlValue::Map(fields) => fields,
            _ => Vec::new(),
        };
        let node = YamlNode { line, value: YamlValue::Text(id) };
        fields.push(MapEntry { line, key: "id".to_owned(), node });
        self.parse_server_fields(line, fields)
    }

    /// Parses an item of `cluster.nodes`: text, or a server that is written as a map.
    fn parse_item(&mut self, YamlNode { line, value }: YamlNode) -> Option<String> {
        let mut fields = match value {
            YamlValue::Text(text) => return Some(text),
            YamlValue::Map(fields) => fields,
            _ => Vec::new(),
        };

        // The map's only key may be the server's ID: `- s1: 10.0.0.1:7001`.
        if let [MapEntry { key, .. }] = &fields[..]
            && node_field(key).is_none()
            && values::trailing_number(key).is_some()
        {
            return self.parse_named_server(fields.remove(0));
        }
        self.parse_server_fields(line, fields)
    }

    /// Converts a server in `cluster.nodes` to the form `s1=127.0.0.1:7001`, followed by `/` and
    /// its HTTP address if it has one.
    fn parse_server_fields(&mut self, line: usize, fields: Vec<MapEntry>) -> Option<String> {
        let mut texts = BTreeMap::new();
        let error_count = self.errors.len();
        for MapEntry { line, key, node } in fields {
            match (node_field(&key), node.value) {
                (Some(field), YamlValue::Text(text)) => {
                    texts.insert(field, text);
                }
                (Some(_), _) => self.report(line, format!("{key} must be a single value")),
                (None, _) => {
                    self.report_unknown(line, &key, Some("cluster.nodes"), NODE_FIELDS.into_iter())
                }
            }
        }
        if self.errors.len() > error_count {
            return None;
        }

        let server = match (texts.get("id"), texts.get("address"), texts.get("http")) {
            (Some(id), Some(address), None) => format!("{id}={address}"),
            (Some(id), Some(address), Some(http)) => format!("{id}={address}/{http}"),
            _ => {
                let example = "{id: s1, address: \"127.0.0.1:7001\"}";
                self.report(
                    line,
                    format!("a server needs an ID and an address, for example {example}"),
                );
                return None;
            }
        };

        // Validate the server now, so that an error has its own line number.
        if let Err(error) = values::parse_nodes(&server) {
            self.report(line, format!("{error:#}"));
            return None;
        }
        Some(server)
    }
}
