//! A server's settings, merged from all sources.
//!
//! Invariants
//! - Options override the environment, which overrides the file, which overrides the defaults.
//! - Each value records where it was set, and errors name that source.
//! - A server that has no certificates and is reachable from other machines starts only if this is
//!   explicitly allowed.

pub(crate) mod environment;
mod file;
mod limits;
mod managed;
mod plan;
mod table;
pub(crate) mod values;
mod yaml;

pub(crate) use managed::{CERTIFICATE_REMEDY, IDENTITY_FILE};
pub(crate) use plan::Plan;
pub(crate) use table::Kind;
pub use table::{SETTINGS, Setting};

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// Where a value was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Option(String),
    Environment(String),
    File { path: PathBuf, line: usize },
    Default,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Option(flag) => write!(f, "--{flag}"),
            Origin::Environment(variable) => f.write_str(variable),
            Origin::File { path, line } => write!(f, "{}:{line}", path.display()),
            Origin::Default => f.write_str("default"),
        }
    }
}

/// The value of a setting.
#[derive(Debug)]
struct Value {
    text: String,
    origin: Origin,
}

/// All settings, with validated values. A value is empty if it is not set and has no default.
#[derive(Debug)]
pub(crate) struct Settings {
    values: BTreeMap<&'static str, Value>,
    /// Whether the server manages its own certificates, and has created its identity.
    has_identity: bool,
}

impl Settings {
    /// Combines the options, the environment and a file.
    ///
    /// # Errors
    /// Returns a message for every error, with its location.
    pub(crate) fn load(
        option: impl Fn(&Setting) -> Option<String>,
        environment: &environment::Variables,
        file: Option<&Path>,
    ) -> Result<Settings, Vec<String>> {
        // Start with the defaults, and let each further source override them.
        let mut settings = Settings { values: BTreeMap::new(), has_identity: false };
        for setting in &SETTINGS {
            settings.set(setting.name, setting.default.to_owned(), Origin::Default);
        }
        if let Some(path) = file {
            for file::FileSetting { setting, line, text } in file::load(path)? {
                settings.set(setting.name, text, Origin::File { path: path.to_owned(), line });
            }
        }

        let mut errors = Vec::new();
        for setting in &SETTINGS {
            let variable = setting.variable();
            let (text, origin) = if let Some(text) = option(setting) {
                (text, Origin::Option(setting.flag()))
            } else if let Some(text) = environment.get(&variable) {
                (text.clone(), Origin::Environment(variable))
            } else {
                continue;
            };
            match values::validate(setting, &text) {
                Ok(text) => settings.set(setting.name, text, origin),
                Err(error) => errors.push(format!("{origin}: {error:#}")),
            }
        }
        if !errors.is_empty() {
            return Err(errors);
        }

        settings.complete()?;
        Ok(settings)
    }

    fn set(&mut self, name: &'static str, text: String, origin: Origin) {
        self.values.insert(name, Value { text, origin });
    }

    /// Returns the text of a setting; empty if it has no value.
    pub(crate) fn text(&self, name: &str) -> &str {
        &self.values[table::find(name).name].text
    }

    pub(crate) fn origin(&self, name: &str) -> &Origin {
        &self.values[table::find(name).name].origin
    }

    /// Returns the parsed value of a setting.
    fn value<T>(&self, name: &str, parse: impl Fn(&str) -> Option<T>) -> T {
        parse(self.text(name))
            .expect("values are validated when they are read, and defaults are tested")
    }

    /// Returns a path, unless the setting has no value.
    pub(crate) fn path(&self, name: &str) -> Option<PathBuf> {
        match self.text(name) {
            "" => None,
            path => Some(PathBuf::from(path)),
        }
    }

    fn is_on(&self, name: &str) -> bool {
        self.value(name, values::parse_bool)
    }

    fn parsed<T: FromStr>(&self, name: &str) -> T {
        self.value(name, |text| text.parse().ok())
    }

    /// Returns the text of a setting, or `default` if it is empty.
    pub(crate) fn text_or<'a>(&'a self, name: &str, default: &'a str) -> &'a str {
        match self.text(name) {
            "" => default,
            text => text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftlab_types::Server;

    #[test]
    fn defaults_are_valid() {
        for setting in SETTINGS.iter().filter(|setting| !setting.default.is_empty()) {
            assert_eq!(
                values::validate(setting, setting.default).expect("the default is valid"),
                setting.default
            );
        }
        let settings =
            Settings::load(|_| None, &BTreeMap::new(), None).expect("the defaults are valid");
        let plan = settings.plan().expect("the settings are consistent");
        let http = plan.sockets.http.map(|socket| socket.listen_address.address);
        assert_eq!((plan.server.me, http.as_deref()), (Server(1), Some("127.0.0.1:8080")));
        assert!(plan.warnings.is_empty());
    }
}
