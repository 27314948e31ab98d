//! An event in a third-party history: its process, operation, key and time.

use super::LoadError;
use super::edn::Edn;
use super::time::Time;

/// The type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Type {
    Invoke,
    /// The operation took effect.
    Ok,
    /// The operation did not take effect.
    Fail,
    /// It is unknown whether the operation took effect.
    Info,
}

impl Type {
    /// Returns the type with this name, without the colon.
    pub(super) fn from_name(name: &str) -> Option<Type> {
        Some(match name {
            "invoke" => Type::Invoke,
            "ok" => Type::Ok,
            "fail" => Type::Fail,
            "info" => Type::Info,
            _ => return None,
        })
    }
}

/// An event as it appears in the file.
#[derive(Clone, Debug)]
pub(super) struct Event {
    /// The process ID, usually a number.
    pub(super) process: String,
    pub(super) kind: Type,
    /// The function without the colon, for example `read` or `cas`.
    pub(super) function: String,
    pub(super) key: Option<Edn>,
    pub(super) value: Option<Edn>,
    pub(super) clock: Clock,
}

/// What a line says about its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Clock {
    Absent,
    Unreadable,
    /// Its `:time`.
    Recorded(Time),
    /// The time at which a logger printed it, which is too imprecise to order the lines.
    Logged(Time),
}

impl Clock {
    /// Returns the time by which the line is ordered.
    pub(super) fn recorded(self) -> Option<Time> {
        if let Clock::Recorded(time) = self { Some(time) } else { None }
    }

    /// Returns the time to show.
    pub(super) fn as_ns(self) -> Option<u64> {
        match self {
            Clock::Recorded(time) | Clock::Logged(time) => time.as_ns(),
            Clock::Absent | Clock::Unreadable => None,
        }
    }
}

impl Event {
    /// Converts a map to an event.
    pub(super) fn from_map(line: u64, map: &Edn) -> Result<Event, LoadError> {
        if !matches!(map, Edn::Map(_)) {
            return Err(LoadError::new(
                line,
                "is not a map such as {:process 0, :type :invoke, …}",
            ));
        }

        let process = match map.get("process") {
            Some(Edn::Keyword(word) | Edn::Word(word) | Edn::Text(word)) => word.clone(),
            Some(_) => {
                return Err(LoadError::new(
                    line,
                    "has a :process that is neither a number nor a name",
                ));
            }
            None => return Err(LoadError::new(line, "has no :process")),
        };
        let value = map.get("value").cloned();
        let clock = match map.get("time") {
            None | Some(Edn::Nil) => Clock::Absent,
            Some(time) => Time::of(time).map_or(Clock::Unreadable, Clock::Recorded),
        };
        if is_nemesis(&process) {
            let function = map.get("f").map(Edn::text).unwrap_or_default();
            return Ok(Event { process, kind: Type::Info, function, key: None, value, clock });
        }

        let kind = word(line, map, "type")?;
        let kind = Type::from_name(&kind).ok_or_else(|| {
            LoadError::new(
                line,
                format!("has an unknown :type `:{kind}`; expected :invoke, :ok, :fail or :info"),
            )
        })?;
        let function = word(line, map, "f")?;
        let key = map.get("key").filter(|key| **key != Edn::Nil).cloned();
        Ok(Event { process, kind, function, key, value, clock })
    }
}

/// Returns a map's field that must be a word, in lower case and without the colon.
fn word(line: u64, map: &Edn, name: &str) -> Result<String, LoadError> {
    match map.get(name) {
        Some(Edn::Keyword(word) | Edn::Word(word) | Edn::Text(word)) => {
            Ok(word.trim().trim_start_matches(':').to_ascii_lowercase())
        }
        Some(_) => Err(LoadError::new(line, format!("has a :{name} that is not a word"))),
        None => Err(LoadError::new(line, format!("has no :{name}"))),
    }
}

/// Whether a process is the nemesis, which injects faults and is not a client.
pub(super) fn is_nemesis(process: &str) -> bool {
    process.trim_start_matches(':').eq_ignore_ascii_case("nemesis")
}
