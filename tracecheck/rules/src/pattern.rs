//! Selects the events that a rule is about.

use crate::trace::{Event, Trace, Violation};
use crate::values::prints_like;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use tracecheck_schema::{Fields, format_fields};

/// The values of the fields in [`per`](crate::RuleBuilder::per).
pub(crate) type Key = Vec<String>;

/// Selects events by their name, and optionally by fields. A string converts to a pattern.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pattern {
    pub(crate) name: String,
    fields: Fields,
}

/// Returns the pattern for events with this message: `event("Decided").with("commit", true)`.
pub fn event(name: &'static str) -> Pattern {
    Pattern { name: name.to_owned(), fields: Fields::new() }
}

impl From<&'static str> for Pattern {
    fn from(name: &'static str) -> Pattern {
        event(name)
    }
}

impl Pattern {
    /// Selects only the events in which a field prints like this value.
    #[must_use]
    pub fn with(mut self, field: &str, value: impl Into<Value>) -> Pattern {
        self.fields.insert(field.to_owned(), value.into());
        self
    }

    /// Returns the matching events, each with the values of its `key_fields`.
    pub(crate) fn select<'a>(
        &self,
        trace: &'a Trace<'_>,
        key_fields: &[String],
    ) -> Result<Vec<(Key, &'a Event)>, Violation> {
        let mut selected = Vec::new();
        trace.note_lookup(&self.name);
        for event in trace.events.iter().filter(|event| event.name == self.name) {
            // Read every field even after a mismatch, so that a missing one is always reported.
            let mut matches = true;
            for (field, value) in &self.fields {
                if !prints_like(&event.text(field)?, value) {
                    matches = false;
                }
            }
            if matches {
                selected.push((event.key(key_fields)?, event));
            }
        }
        Ok(selected)
    }

    /// Returns the matching events by their key.
    pub(crate) fn group<'a>(
        &self,
        trace: &'a Trace<'_>,
        key_fields: &[String],
    ) -> Result<BTreeMap<Key, Vec<&'a Event>>, Violation> {
        let mut groups: BTreeMap<Key, Vec<&Event>> = BTreeMap::new();
        for (key, event) in self.select(trace, key_fields)? {
            groups.entry(key).or_default().push(event);
        }
        Ok(groups)
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.fields.is_empty() {
            write!(formatter, "\"{}\"", self.name)
        } else {
            write!(formatter, "\"{}\" ({})", self.name, format_fields(&self.fields))
        }
    }
}
