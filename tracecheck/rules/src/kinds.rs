//! Rules as data, which a trace can carry, and how each kind is judged. [`RuleBuilder`] states
//! their meaning.
//!
//! [`RuleBuilder`]: crate::RuleBuilder

use crate::pattern::Pattern;
use crate::trace::{Event, FINAL_WINDOW, NODE_FIELDS, Trace, Violation};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tracecheck_schema::{Action, Node, Record, Server, format_fields};

/// The number of cases that a rule checked, or its first violation.
pub(crate) type Judgement = Result<usize, Violation>;

/// A rule, as a trace carries it. Its field names are part of the trace format.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) description: String,
    /// The fields that form the *key*: the rule applies separately to each of their values.
    pub(crate) per: Vec<String>,
    pub(crate) kind: Kind,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Kind {
    /// The event, and the one that must have happened before it.
    OnlyAfter(Pattern, Pattern),
    AtMostOnce(Pattern),
    NeverBoth(Pattern, Pattern),
    Liveness(Liveness),
    /// A function, with its package unless only tests contain it.
    Function(Option<String>),
}

/// Every `trigger` event needs a `result` event.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Liveness {
    pub(crate) trigger: Pattern,
    pub(crate) result: Pattern,
    /// Whether the result must come after the trigger.
    pub(crate) later: bool,
    /// Whether every server must record the result, as opposed to any node.
    pub(crate) everywhere: bool,
}

impl Kind {
    /// Explains why a rule may have had nothing to check.
    pub(crate) fn requirement(&self) -> String {
        match self {
            Kind::OnlyAfter(pattern, _) | Kind::AtMostOnce(pattern) => {
                format!("It needs an event {pattern}.")
            }
            Kind::NeverBoth(first, second) => {
                format!("It needs both an event {first} and an event {second}.")
            }
            Kind::Liveness(Liveness { trigger, .. }) => format!(
                "It needs an event {trigger} before the last {} s of the run.",
                FINAL_WINDOW.as_secs()
            ),
            Kind::Function(_) => "Its function returned 0.".to_owned(),
        }
    }
}

impl Definition {
    /// Checks that an `a` happened before every `b` with the same key.
    pub(crate) fn only_after(&self, trace: &Trace<'_>, b: &Pattern, a: &Pattern) -> Judgement {
        let events = b.select(trace, &self.per)?;
        let causes = a.group(trace, &self.per)?;
        for (key, event) in &events {
            let mut causes = causes.get(key).into_iter().flatten();
            if !causes.any(|cause| trace.happened_before(cause, event)) {
                let description = self.describe(event, b);
                let message = if self.is_local(event) {
                    format!("{description} before it had recorded {a}.")
                } else {
                    format!("{description} before it could know of any {a}.")
                };
                let hint = self.other_node_hint(trace, event, a)?;
                let violation = Violation { hint, ..Violation::new(message) };
                return Err(violation.shown_by(event, "too early"));
            }
        }
        Ok(events.len())
    }

    /// Points out that another node has recorded the missing cause, if the key hides that.
    fn other_node_hint(
        &self,
        trace: &Trace<'_>,
        event: &Event,
        cause: &Pattern,
    ) -> Result<Option<String>, Violation> {
        if !self.is_local(event) {
            return Ok(None);
        }
        let fields = self.key_without_node(event);
        let causes = cause.group(trace, &fields)?.remove(&event.key(&fields)?).unwrap_or_default();
        let Some(other) = causes.iter().find(|other| trace.happened_before(other, event)) else {
            return Ok(None);
        };
        Ok(Some(format!(
            "The rule applies to each node separately, so it does not count that {} had recorded \
             {cause}.",
            other.node
        )))
    }

    /// Checks that no two matching events have the same key.
    pub(crate) fn at_most_once(&self, trace: &Trace<'_>, pattern: &Pattern) -> Judgement {
        let mut seen = BTreeMap::new();
        for (key, event) in pattern.select(trace, &self.per)? {
            let earlier = seen.insert(key, event);
            let Some(first) = earlier else { continue };

            let subject =
                if first.node == event.node { "it".to_owned() } else { first.node.to_string() };
            let description = self.describe(event, pattern);
            let message = format!("{description}, although {subject} had done so before.");
            let violation = Violation::new(message).shown_by(first, "the first time");
            return Err(violation.shown_by(event, "again"));
        }
        Ok(seen.len())
    }

    /// Checks that no key has both an `a` and a `b`.
    pub(crate) fn never_both(&self, trace: &Trace<'_>, a: &Pattern, b: &Pattern) -> Judgement {
        let events = a.select(trace, &self.per)?;
        let others = b.group(trace, &self.per)?;

        // Report the pair that is complete first.
        let mut conflicts = Vec::new();
        for (key, event) in &events {
            if let Some(others_with_key) = others.get(key) {
                conflicts.push((*event, others_with_key[0]));
            }
        }
        let earliest =
            conflicts.into_iter().min_by_key(|(event, other)| event.position.max(other.position));
        if let Some((event, other)) = earliest {
            let message = format!("{}, but {} recorded {b}.", self.describe(event, a), other.node);
            let violation = Violation::new(message).shown_by(event, "one outcome");
            return Err(violation.shown_by(other, "the other"));
        }

        // Count the rarer of the two, so that a misspelled name does not look like a rule that
        // holds. Without a key, only one of them can occur, so count that one.
        if self.per.is_empty() {
            Ok(events.len().max(others.len()))
        } else {
            Ok(events.len().min(others.len()))
        }
    }

    /// Checks that every trigger has its result, unless it is excused.
    pub(crate) fn liveness(&self, trace: &Trace<'_>, kind: &Liveness) -> Judgement {
        let mut events = kind.trigger.select(trace, &self.per)?;
        let results = kind.result.group(trace, &self.per)?;
        events.retain(|(_, event)| !self.is_excused(trace, event));
        for (key, event) in &events {
            let results = results.get(key).map(Vec::as_slice).unwrap_or_default();
            self.check_trigger(trace, kind, event, results)?;
        }
        Ok(events.len())
    }

    /// Checks one trigger of a liveness rule against the results with its key, oldest first.
    fn check_trigger(
        &self,
        trace: &Trace<'_>,
        kind: &Liveness,
        event: &Event,
        results: &[&Event],
    ) -> Result<(), Violation> {
        let Liveness { trigger, result, later, everywhere } = kind;
        // Split off the results that come too early to count. The list is ordered by position.
        let early_count = if *later {
            results.partition_point(|result| result.position <= event.position)
        } else {
            0
        };
        let (early, in_time) = results.split_at(early_count);

        // Return if the result occurred. Otherwise, find out who should have recorded it.
        let (subject, hint) = if *everywhere {
            let mut servers = trace.servers.iter().filter(|server| !trace.is_gone(**server));
            let lacking = servers.find(|server| {
                in_time.iter().rev().all(|result| result.node != Node::from(**server))
            });
            let Some(server) = lacking else { return Ok(()) };
            (format!("{server} never"), snapshot_hint(trace, *server))
        } else if !in_time.is_empty() {
            return Ok(());
        } else if self.is_local(event) {
            ("never".to_owned(), None)
        } else {
            ("no node".to_owned(), None)
        };

        // A result that is missing from an incomplete run might still have followed.
        let description = self.describe(event, trigger);
        let when = if *later { " after that" } else { "" };
        let fact = format!("{description}, but {subject} recorded {result}{when}");
        if !trace.is_complete {
            let message = format!("{fact}. The run may have been stopped too early.");
            return Err(Violation::undecided(message));
        }

        let violation = Violation::new(format!("{fact}, although the faults had ended."));
        let violation = Violation { hint, ..violation };
        if !later {
            return Err(violation.shown_by(event, format!("needs {result}, earlier or later")));
        }
        let violation = violation.shown_by(event, format!("{result} should follow"));
        // Show the last earlier result, without a note. Skip the trigger, which may be one too.
        match early.iter().rfind(|result| result.position < event.position) {
            Some(earlier) => Err(violation.shown_by(earlier, "")),
            None => Err(violation),
        }
    }

    /// Whether the run ends too soon after a trigger, or the node that owes its result is gone.
    fn is_excused(&self, trace: &Trace<'_>, trigger: &Event) -> bool {
        let is_gone = |node: Node| node.server().is_some_and(|server| trace.is_gone(server));
        trace.is_in_final_window(trigger) || self.nodes_in_key(trigger).any(is_gone)
    }

    /// Whether the key restricts the rule to the node that recorded this event.
    fn is_local(&self, event: &Event) -> bool {
        self.nodes_in_key(event).any(|node| node == event.node)
    }

    fn nodes_in_key(&self, event: &Event) -> impl Iterator<Item = Node> {
        let fields = self.per.iter().filter(|field| NODE_FIELDS.contains(&field.as_str()));
        fields.filter_map(|field| event.get(field).ok())
    }

    /// Returns the fields of the key, except those that only name the event's node.
    pub(crate) fn key_without_node(&self, event: &Event) -> Vec<String> {
        let is_node = |field: &str| {
            NODE_FIELDS.contains(&field) && event.get(field).is_ok_and(|node| event.node == node)
        };
        self.per.iter().filter(|field| !is_node(field)).cloned().collect()
    }

    /// Returns `s2 recorded "Voted" for txn=7`.
    fn describe(&self, event: &Event, pattern: &Pattern) -> String {
        let key_fields = self.key_without_node(event);
        let mut key = event.fields.clone();
        key.retain(|field, _| key_fields.contains(field));
        let scope =
            if key.is_empty() { String::new() } else { format!(" for {}", format_fields(&key)) };
        format!("{} recorded {pattern}{scope}", event.node)
    }
}

/// Points out that a replica need not apply every command itself.
fn snapshot_hint(trace: &Trace<'_>, server: Server) -> Option<String> {
    let is_install = |record: &Record| {
        record.server() == Some(server) && record.event.action() == Action::SnapshotInstalled
    };
    if !trace.records.iter().any(is_install) {
        return None;
    }
    Some(format!(
        "{server} installed a snapshot, and may have skipped the commands that it covers."
    ))
}
