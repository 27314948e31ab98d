//! An event in a third-party history: its process, operation, key and time.

use super::LoadError;
use super::edn::Edn;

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
    /// The time, in billionths of the file's time unit.
    pub(super) time: Option<i128>,
}

impl Event {
    /// Converts a map to an event. Returns `None` if it is not a client event.
    pub(super) fn from_map(line: u64, map: &Edn) -> Result<Option<Event>, LoadError> {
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
        if is_nemesis(&process) {
            return Ok(None);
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
        let value = map.get("value").cloned();
        let time = map.get("time").and_then(parse_time);
        Ok(Some(Event { process, kind, function, key, value, time }))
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

/// Converts a number or a UTC timestamp to a number that sorts chronologically.
fn parse_time(value: &Edn) -> Option<i128> {
    let value = if let Edn::Tagged(_, value) = value { value } else { value };
    let text = match value {
        Edn::Word(text) => text.clone(),
        Edn::Text(text) => {
            // The digits of `2024-03-01T10:00:00.5Z` sort chronologically, because the year comes
            // first.
            let (date, clock) = text.split_once(['T', ' '])?;
            let utc = ["Z", "-00:00", "+00:00"].iter().find_map(|zone| clock.strip_suffix(zone));
            let digits = format!("{date}{}", utc.unwrap_or(clock).replace(',', "."));
            digits.replace(['-', ':'], "")
        }
        _ => return None,
    };

    // Scale the number to billionths, by padding or cutting its fraction to nine digits.
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let fraction: i128 = format!("{fraction:0<9}").get(..9)?.parse().ok()?;
    let whole: i128 = whole.parse().ok()?;
    whole.checked_mul(1_000_000_000)?.checked_add(fraction)
}
