//! Reads a settings file.
//!
//! Invariant: all errors are reported at once, each with its line number. An unknown name is an error, and the closest
//! match is suggested.

use super::table::{Kind, SETTINGS, Setting, nearest, normalize};
use super::values;
use super::yaml::{LineError, YamlNode, YamlValue, parse};

/// The settings in a file, each with its line number.
pub(crate) type FileSettings = Vec<(&'static Setting, usize, String)>;

/// The fields of a server in `cluster.nodes`.
const NODE_FIELDS: [&str; 3] = ["id", "address", "http"];

/// Reads a settings file. Errors name the file and the line.
pub(super) fn load(path: &std::path::Path) -> Result<Vec<(&'static Setting, usize, String)>, Vec<String>> {
    let text = tracecheck_schema::text::read(path)
        .map_err(|why| vec![format!("cannot read {}: {why}", path.display())])?;
    let at = |(line, why)| format!("{}:{line}: {why}", path.display());
    read(&text).map_err(|mistakes| mistakes.into_iter().map(at).collect())
}

/// Parses a settings file.
pub(crate) fn read(text: &str) -> Result<FileSettings, Vec<LineError>> {
    let mut reader = Reader::default();
    match parse(text).map_err(|mistake| vec![mistake])? {
        // An empty file is more likely to have lost its contents than to be meant as a single-server cluster.
        YamlNode { line, what: YamlValue::Nothing } => {
            reader.mistakes.push((line.max(1), "the file contains no settings".to_owned()));
        }
        YamlNode { what: YamlValue::Map(sections), .. } => {
            for (line, name, yaml) in sections {
                reader.section(line, &name, yaml);
            }
        }
        YamlNode { line, .. } => {
            reader
                .mistakes
                .push((line, "expected sections, for example `cluster:` with `nodes:`".to_owned()));
        }
    }
    if reader.mistakes.is_empty() { Ok(reader.found) } else { Err(reader.mistakes) }
}

#[derive(Default)]
struct Reader {
    found: FileSettings,
    mistakes: Vec<LineError>,
}

impl Reader {
    fn section(&mut self, line: usize, name: &str, yaml: YamlNode) {
        // `id` and `service` have no section.
        if let Some(setting) = SETTINGS.iter().find(|setting| normalize(setting.name) == normalize(name)) {
            return self.value(setting, yaml);
        }
        let sections = || SETTINGS.iter().filter_map(|setting| Some(setting.name.split_once('.')?.0));
        let Some(section) = sections().find(|section| normalize(section) == normalize(name)) else {
            return self.report_unknown(line, name, "", sections().chain(["id"]));
        };
        match yaml.what {
            YamlValue::Nothing => {}
            YamlValue::Map(settings) => {
                let known =
                    || SETTINGS.iter().filter(|setting| setting.name.starts_with(&format!("{section}.")));
                let own = |setting: &Setting| &setting.name[section.len() + 1..];
                for (line, name, yaml) in settings {
                    match known().find(|setting| normalize(own(setting)) == normalize(&name)) {
                        Some(setting) => self.value(setting, yaml),
                        None => self.report_unknown(line, &name, section, known().map(own)),
                    }
                }
            }
            _ => {
                self.mistakes.push((line, format!("expected settings under section {section}, one per line")))
            }
        }
    }

    fn report_unknown<'a>(
        &mut self,
        line: usize,
        name: &str,
        section: &str,
        known: impl Iterator<Item = &'a str> + Clone,
    ) {
        let elsewhere = SETTINGS.iter().find(|setting| {
            setting
                .name
                .split_once('.')
                .is_some_and(|(other, own)| other != section && normalize(own) == normalize(name))
        });
        let instead = match (nearest(name, known.clone()), elsewhere) {
            (Some(near), _) => format!("did you mean {near}?"),
            (None, Some(setting)) => format!("use {}", setting.name),
            (None, None) => {
                let mut known: Vec<&str> = known.collect();
                known.dedup();
                format!("expected one of {}", known.join(", "))
            }
        };
        let place = if section.is_empty() { String::new() } else { format!(" in {section}") };
        self.mistakes.push((line, format!("unknown setting {}{place}; {instead}", name.escape_debug())));
    }

    fn value(&mut self, setting: &'static Setting, yaml: YamlNode) {
        let line = yaml.line;
        let is_list = matches!(setting.kind, Kind::Nodes | Kind::Addresses | Kind::Hosts);
        let before = self.mistakes.len();
        let text = match yaml.what {
            YamlValue::Nothing => String::new(),
            YamlValue::Text(text) => text,
            YamlValue::List(list) if is_list => {
                let servers: Vec<String> = list.into_iter().filter_map(|yaml| self.server(yaml)).collect();
                servers.join(",")
            }
            // A map from names to addresses: `s1: 10.0.0.1:7001`.
            YamlValue::Map(servers) if setting.kind == Kind::Nodes => {
                let named = |(line, id, yaml)| self.named_server(line, id, yaml);
                servers.into_iter().filter_map(named).collect::<Vec<_>>().join(",")
            }
            YamlValue::List(_) | YamlValue::Map(_) => {
                let said =
                    format!("{} must be a single value; expected {}", setting.name, setting.kind.expected());
                return self.mistakes.push((line, said));
            }
        };
        if self.mistakes.len() > before {
            return;
        }
        match values::validate(setting, &text) {
            Ok(text) => self.found.push((setting, line, text)),
            Err(why) => self.mistakes.push((line, why)),
        }
    }

    /// Parses a server whose ID is the key of a map.
    fn named_server(&mut self, line: usize, id: String, yaml: YamlNode) -> Option<String> {
        let mut fields = match yaml.what {
            YamlValue::Text(address) => return Some(format!("{id}={address}")),
            YamlValue::Map(fields) => fields,
            _ => Vec::new(),
        };
        fields.push((line, "id".to_owned(), YamlNode { line, what: YamlValue::Text(id) }));
        self.server(YamlNode { line, what: YamlValue::Map(fields) })
    }

    /// Converts a server in `cluster.nodes` to the form `s1=127.0.0.1:7001`, followed by `/` and its HTTP address if it
    /// has one.
    fn server(&mut self, yaml: YamlNode) -> Option<String> {
        let line = yaml.line;
        let known = |name: &str| NODE_FIELDS.iter().position(|known| normalize(known) == normalize(name));
        let mut fields = match yaml.what {
            YamlValue::Text(text) => return Some(text),
            YamlValue::Map(fields) => fields,
            _ => Vec::new(),
        };
        // A list item written as a map: `- s1: 10.0.0.1:7001`.
        if let [(_, id, _)] = &fields[..]
            && known(id).is_none()
            && values::trailing_number(id).is_some()
        {
            let (line, id, yaml) = fields.remove(0);
            return self.named_server(line, id, yaml);
        }
        let (mut said, before) = ([None, None, None], self.mistakes.len());
        for (line, name, yaml) in fields {
            match (known(&name), yaml.what) {
                (Some(at), YamlValue::Text(text)) => said[at] = Some(text),
                (Some(_), _) => self.mistakes.push((line, format!("{name} must be a single value"))),
                (None, _) => self.report_unknown(line, &name, "cluster.nodes", NODE_FIELDS.into_iter()),
            }
        }
        if self.mistakes.len() > before {
            return None;
        }
        let server = match said {
            [Some(id), Some(address), None] => format!("{id}={address}"),
            [Some(id), Some(address), Some(http)] => format!("{id}={address}/{http}"),
            _ => {
                let example = "{id: s1, address: \"127.0.0.1:7001\"}";
                self.mistakes
                    .push((line, format!("a server needs an ID and an address, for example {example}")));
                return None;
            }
        };
        values::parse_nodes(&server).map_err(|why| self.mistakes.push((line, why))).ok().map(|_| server)
    }
}
