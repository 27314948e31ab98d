//! The lines of a log, and their order.

use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The tracer that recorded an event, and the event's vector clock.
#[derive(Clone, Debug)]
pub(crate) struct Moment {
    pub(crate) tracer: String,
    pub(super) clock: BTreeMap<String, u64>,
}

impl Moment {
    /// Returns the number of a tracer's events that happened before this one, or are this one.
    fn counter(&self, tracer: &str) -> u64 {
        self.clock.get(tracer).copied().unwrap_or(0)
    }

    pub(super) fn own_counter(&self) -> u64 {
        self.counter(&self.tracer)
    }

    pub(crate) fn happened_before(&self, later: &Moment) -> bool {
        if self.tracer == later.tracer {
            self.own_counter() < later.own_counter()
        } else {
            self.own_counter() <= later.counter(&self.tracer)
        }
    }
}

/// One line of the log.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) line: u64,
    pub(crate) moment: Moment,
    /// The `TraceID`; empty if there is none.
    pub(crate) trace: String,
    /// The `Tag`, without a package name.
    pub(crate) tag: String,
    pub(crate) body: Value,
}

impl Entry {
    /// Parses a line. The error is worded to follow a prefix such as `line 7 `.
    pub(crate) fn parse(line: u64, text: &str) -> Result<Entry, String> {
        let value = serde_json::from_str(text).map_err(|error| format!("is not JSON: {error}"))?;
        let Value::Object(mut fields) = value else {
            return Err("is not a JSON object".to_owned());
        };
        let body = fields.remove("Body").unwrap_or_default();
        let string_field = |name: &str| match fields.get(name) {
            Some(Value::String(text)) => Ok(text.clone()),
            Some(Value::Number(number)) => Ok(number.to_string()),
            Some(_) => Err(format!("has a {name} that is not a string")),
            None => Err(format!("has no {name}")),
        };
        let tracer = string_field("TracerIdentity")?;
        let tag = string_field("Tag")?.rsplit('.').next().unwrap_or_default().to_owned();
        let trace = string_field("TraceID").unwrap_or_default();

        let Some(Value::Object(counters)) = fields.get("VectorClock") else {
            return Err("has no VectorClock, which is needed to order the events".to_owned());
        };
        let clock = counters.iter().map(|(tracer, count)| Some((tracer.clone(), count.as_u64()?)));
        let Some(clock) = clock.collect::<Option<BTreeMap<_, _>>>() else {
            return Err("has a VectorClock entry that is not a non-negative integer".to_owned());
        };
        if !clock.contains_key(&tracer) {
            return Err(format!("has a VectorClock without an entry for its own tracer, {tracer}"));
        }
        Ok(Entry { line, moment: Moment { tracer, clock }, trace, tag, body })
    }

    /// Returns a field of the body as text. `null` becomes the empty string.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        Some(match field(&self.body, &[name])? {
            Value::String(text) => text.clone(),
            Value::Null => String::new(),
            other => other.to_string(),
        })
    }

    /// Whether a result is an error: `"Err": true` or an error message.
    pub(crate) fn is_error(&self) -> bool {
        let errors = ["Err", "Error"].into_iter().filter_map(|name| self.text(name));
        let mut errors = errors.map(|error| error.to_ascii_lowercase());
        errors.any(|error| {
            !["", "false", "nil", "<nil>", "null", "ok", "0"].contains(&error.as_str())
        })
    }
}

/// Returns the first of these fields that an object has, ignoring the case of its name.
pub(super) fn field<'a>(object: &'a Value, names: &[&str]) -> Option<&'a Value> {
    let object = object.as_object()?;
    let find = |name: &&str| object.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
    names.iter().find_map(find).map(|(_, value)| value)
}

/// Sorts the entries by their clocks if their order contradicts the clocks. Returns whether it did.
pub(crate) fn sort(entries: &mut [Entry]) -> bool {
    // If a tracer's clock starts again, only the file's order is reliable.
    let mut tracers: BTreeMap<&String, Vec<&Moment>> = BTreeMap::new();
    for Entry { moment, .. } in &*entries {
        tracers.entry(&moment.tracer).or_default().push(moment);
    }
    if tracers.into_values().any(has_restarted) {
        return false;
    }

    let mut highest_counters: BTreeMap<&String, u64> = BTreeMap::new();
    let mut is_out_of_order = false;
    for Entry { moment, .. } in &*entries {
        // The entry is out of order if the clock of an earlier line already includes it.
        let highest = highest_counters.get(&moment.tracer);
        is_out_of_order |= highest.is_some_and(|highest| *highest >= moment.own_counter());
        for (tracer, count) in &moment.clock {
            let highest = highest_counters.entry(tracer).or_insert(0);
            *highest = (*highest).max(*count);
        }
    }

    if is_out_of_order {
        // If one event happened before another, none of its clock entries exceeds the other's, so
        // neither does its sum.
        let sum = |moment: &Moment| moment.clock.values().copied().map(u128::from).sum::<u128>();
        entries.sort_by_cached_key(|entry| sum(&entry.moment));
    }
    is_out_of_order
}

/// Whether one tracer's moments, in the file's order, show that its clock has started again.
fn has_restarted(mut moments: Vec<&Moment>) -> bool {
    if !moments.windows(2).any(|pair| is_reset(pair[0], pair[1])) {
        return false;
    }

    // The lines may only be shuffled. Then no counter repeats, and the clock never loses anything.
    moments.sort_by_key(|moment| moment.own_counter());
    moments.windows(2).any(|pair| {
        pair[0].own_counter() == pair[1].own_counter()
            || pair[0].clock.iter().any(|(tracer, count)| pair[1].counter(tracer) < *count)
    })
}

/// Whether a tracer's counter starts again between two of its consecutive moments.
fn is_reset(previous: &Moment, next: &Moment) -> bool {
    previous.own_counter() > next.own_counter() || next.own_counter() == 1
}

/// Returns the lines that tracers record after their counters have started again. The entries are
/// sorted.
pub(crate) fn lines_after_resets(entries: &[Entry]) -> BTreeSet<u64> {
    let mut lines = BTreeSet::new();
    let mut latest: BTreeMap<&String, &Entry> = BTreeMap::new();
    for entry in entries {
        if let Some(previous) = latest.insert(&entry.moment.tracer, entry)
            && (lines.contains(&previous.line) || is_reset(&previous.moment, &entry.moment))
        {
            lines.insert(entry.line);
        }
    }
    lines
}
