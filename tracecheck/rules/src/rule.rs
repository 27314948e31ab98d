//! Rules: the common kinds, and any function over events.

use crate::trace::{Event, Trace, Violation};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use tracecheck_judge::RuleInfo;
use tracecheck_schema::{Fields, Node, format_fields};

/// The number of other events with the same key that a report shows.
const MAX_RELATED: usize = 5;

/// Selects events by their name, and optionally by fields. A string converts to a pattern.
#[derive(Clone, Debug)]
pub struct Pattern {
    name: &'static str,
    fields: Fields,
}

/// Returns the pattern for events with this message: `event("Decided").with("commit", true)`.
pub fn event(name: &'static str) -> Pattern {
    Pattern { name, fields: Fields::new() }
}

impl From<&'static str> for Pattern {
    fn from(name: &'static str) -> Pattern {
        event(name)
    }
}

impl Pattern {
    /// Selects only the events in which a field has this value.
    #[must_use]
    pub fn with(mut self, field: &str, value: impl Into<Value>) -> Pattern {
        self.fields.insert(field.to_owned(), value.into());
        self
    }

    /// Returns the matching events, each with the values of its `key` fields.
    fn select<'a>(
        &self,
        trace: &'a Trace<'_>,
        key: &[&str],
    ) -> Result<Vec<(Key, &'a Event)>, Violation> {
        let mut selected = Vec::new();
        for event in trace.events.iter().filter(|event| event.name == self.name) {
            let mut matches = true;
            for (field, value) in &self.fields {
                matches &= event.get::<Value>(field)? == *value;
            }
            if matches {
                selected.push((event.key(key)?, event));
            }
        }
        Ok(selected)
    }

    fn group<'a>(
        &self,
        trace: &'a Trace<'_>,
        key: &[&str],
    ) -> Result<BTreeMap<Key, Vec<&'a Event>>, Violation> {
        let mut groups: BTreeMap<Key, Vec<&Event>> = BTreeMap::new();
        for (key, event) in self.select(trace, key)? {
            groups.entry(key).or_default().push(event);
        }
        Ok(groups)
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.fields.is_empty() {
            true => write!(formatter, "\"{}\"", self.name),
            false => write!(formatter, "\"{}\" ({})", self.name, format_fields(&self.fields)),
        }
    }
}

type Key = Vec<String>;
type Check = Box<dyn Fn(&Trace<'_>) -> Result<usize, Violation> + Send + Sync>;

/// Something that must be true in every run.
pub struct Rule {
    /// Its name and description.
    pub info: RuleInfo,
    key: &'static [&'static str],
    check: Check,
}

/// A rule that does not say yet what it checks.
#[derive(Clone, Copy, Debug)]
pub struct RuleBuilder {
    name: &'static str,
    description: &'static str,
    key: &'static [&'static str],
}

impl Rule {
    /// Begins a rule with a short name, and a sentence that reports show.
    pub fn named(name: &'static str, description: &'static str) -> RuleBuilder {
        RuleBuilder { name, description, key: &[] }
    }

    /// Returns the number of cases that the rule checked, or the first violation together with
    /// related events.
    pub fn judge(&self, trace: &Trace<'_>) -> Result<usize, Violation> {
        (self.check)(trace).map_err(|mut violation| {
            let is_witness =
                |event: &Event| violation.witnesses.iter().any(|witness| witness.at == event.at);
            let Some(last) = trace.events.iter().rposition(is_witness) else { return violation };
            let fields = without_node(self.key);
            let key = trace.events[last].key(&fields).ok().filter(|key| !key.is_empty());
            let is_related = |event: &&Event| {
                key.is_some() && event.key(&fields).ok() == key && !is_witness(event)
            };
            let related: Vec<&Event> =
                trace.events[..last].iter().rev().filter(is_related).take(MAX_RELATED).collect();
            for event in related {
                violation = violation.shown_by(event, "");
            }
            violation
        })
    }
}

fn without_node<'a>(key: &[&'a str]) -> Vec<&'a str> {
    key.iter().copied().filter(|field| *field != "node").collect()
}

impl RuleBuilder {
    /// Applies the rule separately to events that agree in these fields. The field `node` is the
    /// recording node.
    #[must_use]
    pub fn per(self, key: &'static [&'static str]) -> RuleBuilder {
        RuleBuilder { key, ..self }
    }

    /// `later` occurs only after `earlier`, in happened-before order: the node must be able to know
    /// of it.
    pub fn only_after(self, later: impl Into<Pattern>, earlier: impl Into<Pattern>) -> Rule {
        let later = later.into();
        let earlier = earlier.into();
        self.build(format!("It needs an event {later}."), move |trace| {
            let events = later.select(trace, self.key)?;
            let causes = earlier.group(trace, self.key)?;
            for (key, event) in &events {
                if !causes
                    .get(key)
                    .into_iter()
                    .flatten()
                    .any(|cause| trace.happened_before(cause, event))
                {
                    let description = self.describe(event, &later);
                    let message = match self.key.contains(&"node") {
                        true => format!("{description} before it had recorded {earlier}."),
                        false => format!("{description} before it could know of any {earlier}."),
                    };
                    return Err(Violation::new(message).shown_by(event, "too early"));
                }
            }
            Ok(events.len())
        })
    }

    /// The event occurs at most once.
    pub fn at_most_once(self, pattern: impl Into<Pattern>) -> Rule {
        let pattern = pattern.into();
        self.build(format!("It needs an event {pattern}."), move |trace| {
            let mut seen = BTreeMap::new();
            for (key, event) in pattern.select(trace, self.key)? {
                if let Some(first) = seen.insert(key, event) {
                    let subject = if first.node == event.node {
                        "it".to_owned()
                    } else {
                        first.node.to_string()
                    };
                    let message = format!(
                        "{}, although {subject} had done so before.",
                        self.describe(event, &pattern)
                    );
                    return Err(Violation::new(message)
                        .shown_by(first, "the first time")
                        .shown_by(event, "again"));
                }
            }
            Ok(seen.len())
        })
    }

    /// The two events do not both occur.
    pub fn never_both(self, first: impl Into<Pattern>, second: impl Into<Pattern>) -> Rule {
        let first = first.into();
        let second = second.into();
        self.build(format!("It needs both an event {first} and an event {second}."), move |trace| {
            let events = first.select(trace, self.key)?;
            let others = second.group(trace, self.key)?;
            for (key, event) in &events {
                if let Some(conflict) = others.get(key).and_then(|others| others.first()) {
                    let message = format!(
                        "{}, but {} recorded {second}.",
                        self.describe(event, &first),
                        conflict.node
                    );
                    return Err(Violation::new(message)
                        .shown_by(event, "one outcome")
                        .shown_by(conflict, "the other"));
                }
            }
            // A misspelled name must not look like a rule that holds. Without a key, only one of
            // the two can occur.
            let counts = [events.len(), others.len()];
            Ok(if self.key.is_empty() {
                counts[0].max(counts[1])
            } else {
                counts[0].min(counts[1])
            })
        })
    }

    /// If `trigger` occurs, so does `result`, at the latest after the faults have ended.
    pub fn eventually(self, trigger: impl Into<Pattern>, result: impl Into<Pattern>) -> Rule {
        self.liveness(trigger.into(), result.into(), false)
    }

    /// Like [`eventually`](Self::eventually), but every server must record `result`.
    pub fn eventually_everywhere(
        self,
        trigger: impl Into<Pattern>,
        result: impl Into<Pattern>,
    ) -> Rule {
        self.liveness(trigger.into(), result.into(), true)
    }

    fn liveness(self, trigger: Pattern, result: Pattern, is_everywhere: bool) -> Rule {
        self.build(format!("It needs an event {trigger}."), move |trace| {
            let events = trigger.select(trace, self.key)?;
            let results = result.group(trace, self.key)?;
            for (key, event) in events.iter().filter(|_| trace.is_complete) {
                let nodes: Vec<Node> =
                    results.get(key).into_iter().flatten().map(|result| result.node).collect();
                let subject =
                    match trace.servers.iter().find(|server| !nodes.contains(&(**server).into())) {
                        Some(server) if is_everywhere => format!("{server} never"),
                        _ if !nodes.is_empty() => continue,
                        _ if self.key.contains(&"node") => "never".to_owned(),
                        _ => "no node".to_owned(),
                    };
                let description = self.describe(event, &trigger);
                let message = format!(
                    "{description}, but {subject} recorded {result}, even after the faults had \
                     ended."
                );
                return Err(
                    Violation::new(message).shown_by(event, format!("{result} should follow"))
                );
            }
            Ok(if trace.is_complete { events.len() } else { 0 })
        })
    }

    /// Uses any function, which returns the number of cases that it checked.
    pub fn check(
        self,
        check: impl Fn(&Trace<'_>) -> Result<usize, Violation> + Send + Sync + 'static,
    ) -> Rule {
        self.build("Its function returned 0.".to_owned(), check)
    }

    /// `requirement` explains why the rule may have had nothing to check.
    fn build(
        self,
        requirement: String,
        check: impl Fn(&Trace<'_>) -> Result<usize, Violation> + Send + Sync + 'static,
    ) -> Rule {
        let info = RuleInfo::custom(self.name, self.description, requirement.leak());
        Rule { info, key: self.key, check: Box::new(check) }
    }

    /// Returns `s2 recorded "Voted" for txn=7`.
    fn describe(&self, event: &Event, pattern: &Pattern) -> String {
        let mut key = event.fields.clone();
        let fields = without_node(self.key);
        key.retain(|field, _| fields.contains(&field.as_str()));
        let key =
            if key.is_empty() { String::new() } else { format!(" for {}", format_fields(&key)) };
        format!("{} recorded {pattern}{key}", event.node)
    }
}
