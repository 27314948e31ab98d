//! Reads a settings file.
//!
//! Invariant: all errors are reported at once, each with its line number. An unknown name is an
//! error, and the closest match is suggested.

use super::table::{Kind, SETTINGS, Setting, closest_match, normalize};
use super::values;
use super::yaml::{LineError, YamlNode, YamlValue, parse};

/// The settings in a file, each with its line number.
pub(crate) type FileSettings = Vec<(&'static Setting, usize, String)>;

/// The fields of a server in `cluster.nodes`.
const NODE_FIELDS: [&str; 3] = ["id", "address", "http"];

/// Reads a settings file. Errors name the file and the line.
pub(super) fn load(
    path: &std::path::Path,
) -> Result<Vec<(&'static Setting, usize, String)>, Vec<String>> {
    let text = tracecheck_schema::text::read(path)
        .map_err(|error| vec![format!("cannot read {}: {error}", path.display())])?;
    let add_location = |(line, error)| format!("{}:{line}: {error}", path.display());
    read(&text).map_err(|errors| errors.into_iter().map(add_location).collect())
}

/// Parses a settings file.
pub(crate) fn read(text: &str) -> Result<FileSettings, Vec<LineError>> {
    let mut reader = Reader::default();
    match parse(text).map_err(|error| vec![error])? {
        // An empty file is more likely to have lost its contents than to be meant as a
        // single-server cluster.
        YamlNode { line, value: YamlValue::Null } => {
            reader.errors.push((line.max(1), "the file contains no settings".to_owned()));
        }
        YamlNode { value: YamlValue::Map(sections), .. } => {
            for (line, name, yaml) in sections {
                reader.parse_section(line, &name, yaml);
            }
        }
        YamlNode { line, .. } => {
            reader
                .errors
                .push((line, "expected sections, for example `cluster:` with `nodes:`".to_owned()));
        }
    }
    if reader.errors.is_empty() { Ok(reader.settings) } else { Err(reader.errors) }
}

#[derive(Default)]
struct Reader {
    settings: FileSettings,
    errors: Vec<LineError>,
}

impl Reader {
    fn parse_section(&mut self, line: usize, name: &str, yaml: YamlNode) {
        // `id` and `service` have no section.
        if let Some(setting) =
            SETTINGS.iter().find(|setting| normalize(setting.name) == normalize(name))
        {
            return self.parse_value(setting, yaml);
        }
        let sections =
            || SETTINGS.iter().filter_map(|setting| Some(setting.name.split_once('.')?.0));
        let Some(section) = sections().find(|section| normalize(section) == normalize(name)) else {
            return self.report_unknown(line, name, "", sections().chain(["id"]));
        };
        match yaml.value {
            YamlValue::Null => {}
            YamlValue::Map(settings) => {
                let section_settings = || {
                    SETTINGS
                        .iter()
                        .filter(|setting| setting.name.starts_with(&format!("{section}.")))
                };
                let short_name = |setting: &Setting| &setting.name[section.len() + 1..];
                for (line, name, yaml) in settings {
                    match section_settings()
                        .find(|setting| normalize(short_name(setting)) == normalize(&name))
                    {
                        Some(setting) => self.parse_value(setting, yaml),
                        None => self.report_unknown(
                            line,
                            &name,
                            section,
                            section_settings().map(short_name),
                        ),
                    }
                }
            }
            _ => self
                .errors
                .push((line, format!("expected settings under section {section}, one per line"))),
        }
    }

    fn report_unknown<'a>(
        &mut self,
        line: usize,
        name: &str,
        section: &str,
        known_names: impl Iterator<Item = &'a str> + Clone,
    ) {
        let misplaced_setting = SETTINGS.iter().find(|setting| {
            setting.name.split_once('.').is_some_and(|(other, short_name)| {
                other != section && normalize(short_name) == normalize(name)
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
        let location = if section.is_empty() { String::new() } else { format!(" in {section}") };
        self.errors
            .push((line, format!("unknown setting {}{location}; {hint}", name.escape_debug())));
    }

    fn parse_value(&mut self, setting: &'static Setting, yaml: YamlNode) {
        let line = yaml.line;
        let is_list = matches!(setting.kind, Kind::Nodes | Kind::Addresses | Kind::Hosts);
        let error_count = self.errors.len();
        let text = match yaml.value {
            YamlValue::Null => String::new(),
            YamlValue::Text(text) => text,
            YamlValue::List(list) if is_list => {
                let servers: Vec<String> =
                    list.into_iter().filter_map(|yaml| self.server(yaml)).collect();
                servers.join(",")
            }
            // A map from names to addresses: `s1: 10.0.0.1:7001`.
            YamlValue::Map(servers) if setting.kind == Kind::Nodes => {
                let parse_server = |(line, id, yaml)| self.parse_named_server(line, id, yaml);
                servers.into_iter().filter_map(parse_server).collect::<Vec<_>>().join(",")
            }
            YamlValue::List(_) | YamlValue::Map(_) => {
                let message = format!(
                    "{} must be a single value; expected {}",
                    setting.name,
                    setting.kind.expected()
                );
                return self.errors.push((line, message));
            }
        };
        if self.errors.len() > error_count {
            return;
        }
        match values::validate(setting, &text) {
            Ok(text) => self.settings.push((setting, line, text)),
            Err(error) => self.errors.push((line, format!("{error:#}"))),
        }
    }

    /// Parses a server whose ID is the key of a map.
    fn parse_named_server(&mut self, line: usize, id: String, yaml: YamlNode) -> Option<String> {
        let mut fields = match yaml.value {
            YamlValue::Text(address) => return Some(format!("{id}={address}")),
            YamlValue::Map(fields) => fields,
            _ => Vec::new(),
        };
        fields.push((line, "id".to_owned(), YamlNode { line, value: YamlValue::Text(id) }));
        self.server(YamlNode { line, value: YamlValue::Map(fields) })
    }

    /// Converts a server in `cluster.nodes` to the form `s1=127.0.0.1:7001`, followed by `/` and
    /// its HTTP address if it has one.
    fn server(&mut self, yaml: YamlNode) -> Option<String> {
        let line = yaml.line;
        let field_index =
            |name: &str| NODE_FIELDS.iter().position(|field| normalize(field) == normalize(name));
        let mut fields = match yaml.value {
            YamlValue::Text(text) => return Some(text),
            YamlValue::Map(fields) => fields,
            _ => Vec::new(),
        };
        // A list item written as a map: `- s1: 10.0.0.1:7001`.
        if let [(_, id, _)] = &fields[..]
            && field_index(id).is_none()
            && values::trailing_number(id).is_some()
        {
            let (line, id, yaml) = fields.remove(0);
            return self.parse_named_server(line, id, yaml);
        }
        let mut values = [None, None, None];
        let error_count = self.errors.len();
        for (line, name, yaml) in fields {
            match (field_index(&name), yaml.value) {
                (Some(index), YamlValue::Text(text)) => values[index] = Some(text),
                (Some(_), _) => self.errors.push((line, format!("{name} must be a single value"))),
                (None, _) => {
                    self.report_unknown(line, &name, "cluster.nodes", NODE_FIELDS.into_iter())
                }
            }
        }
        if self.errors.len() > error_count {
            return None;
        }
        let server = match values {
            [Some(id), Some(address), None] => format!("{id}={address}"),
            [Some(id), Some(address), Some(http)] => format!("{id}={address}/{http}"),
            _ => {
                let example = "{id: s1, address: \"127.0.0.1:7001\"}";
                self.errors.push((
                    line,
                    format!("a server needs an ID and an address, for example {example}"),
                ));
                return None;
            }
        };
        values::parse_nodes(&server)
            .map_err(|error| self.errors.push((line, format!("{error:#}"))))
            .ok()
            .map(|_| server)
    }
}
