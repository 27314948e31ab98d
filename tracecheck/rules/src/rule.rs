//! Rules: the common kinds, and any function over events.

use crate::kinds::{Definition, Judgement, Kind, Liveness};
use crate::pattern::Pattern;
use crate::spelling::{similar, suggest};
use crate::trace::{Event, RECORDING_NODE, Trace, Violation};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use std::collections::BTreeSet;
use std::panic::Location;
use tracecheck_judge::wording::escape_control;
use tracecheck_judge::{RuleInfo, Verdict};

/// The number of other events with the same key that a report shows.
const MAX_RELATED: usize = 5;

type Function = Box<dyn Fn(&Trace<'_>) -> Judgement + Send + Sync>;

/// Something that must be true in every run.
pub struct Rule {
    #[doc(hidden)]
    pub info: RuleInfo,
    pub(crate) definition: Definition,
    pub(crate) function: Option<Function>,
}

/// A rule is serialized as a string of JSON, which every format can hold. A
/// [function](RuleBuilder::check) is lost.
impl Serialize for Rule {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let json = serde_json::to_string(&self.definition).map_err(ser::Error::custom)?;
        serializer.serialize_str(&json)
    }
}

impl<'de> Deserialize<'de> for Rule {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Rule, D::Error> {
        let json = String::deserialize(deserializer)?;
        serde_json::from_str(&json).map(Rule::new).map_err(de::Error::custom)
    }
}

/// A rule that does not say yet what it checks.
///
/// In the formulas, `a` and `b` are events that match the patterns of those names and have the same
/// [key](Self::per). `a → b` means that `a` [happened before](Trace::happened_before) `b`, and
/// `a < b` that it comes earlier in the trace.
///
/// An `a` is *due* unless it is in the [`FINAL_WINDOW`](crate::FINAL_WINDOW), or the `node` in its
/// key is a server that is gone for good. Only those that are due count as checked. A real run can
/// be stopped at any time, so every `a` is due, and a missing `b` makes the verdict unknown.
#[derive(Clone, Copy, Debug)]
pub struct RuleBuilder {
    name: &'static str,
    description: &'static str,
    key: &'static [&'static str],
    file: &'static str,
}

impl RuleBuilder {
    /// Applies the rule separately to events whose values in these fields print alike. Name all
    /// fields in one call: a second call replaces the first.
    ///
    /// The field `node` is the recording node, unless the event has a field of that name.
    /// `raftlab::node` is always the recording node.
    #[must_use]
    pub fn per(self, key: &'static [&'static str]) -> RuleBuilder {
        RuleBuilder { key, ..self }
    }

    /// `∀b ∃a: a → b`. The node that records `b` must be able to know of an `a`.
    pub fn only_after(self, b: impl Into<Pattern>, a: impl Into<Pattern>) -> Rule {
        self.build(Kind::OnlyAfter(b.into(), a.into()))
    }

    /// `∀a ∀a′: a = a′`. The event does not occur twice.
    pub fn at_most_once(self, a: impl Into<Pattern>) -> Rule {
        self.build(Kind::AtMostOnce(a.into()))
    }

    /// `∀a ∄b`. The two events do not both occur.
    pub fn never_both(self, a: impl Into<Pattern>, b: impl Into<Pattern>) -> Rule {
        self.build(Kind::NeverBoth(a.into(), b.into()))
    }

    /// `∀ due a ∃b`. If `a` occurs, so does `b`, earlier or later.
    pub fn eventually(self, a: impl Into<Pattern>, b: impl Into<Pattern>) -> Rule {
        let (trigger, result) = (a.into(), b.into());
        self.build(Kind::Liveness(Liveness { trigger, result, later: false, everywhere: false }))
    }

    /// `∀ due a ∀ server s that is not gone ∃b on s`.
    pub fn eventually_everywhere(self, a: impl Into<Pattern>, b: impl Into<Pattern>) -> Rule {
        let (trigger, result) = (a.into(), b.into());
        self.build(Kind::Liveness(Liveness { trigger, result, later: false, everywhere: true }))
    }

    /// `∀ due a ∃b: a < b`. Every `a` is followed by a `b`, and one `b` can serve several.
    ///
    /// In a real run, the machines' clocks order the events that no chain of messages connects.
    pub fn leads_to(self, a: impl Into<Pattern>, b: impl Into<Pattern>) -> Rule {
        let (trigger, result) = (a.into(), b.into());
        self.build(Kind::Liveness(Liveness { trigger, result, later: true, everywhere: false }))
    }

    /// `∀ due a ∀ server s that is not gone ∃b on s: a < b`.
    pub fn leads_to_everywhere(self, a: impl Into<Pattern>, b: impl Into<Pattern>) -> Rule {
        let (trigger, result) = (a.into(), b.into());
        self.build(Kind::Liveness(Liveness { trigger, result, later: true, everywhere: true }))
    }

    /// Uses any function, which returns the number of cases that it checked. A trace cannot carry
    /// it, so only the project's own programs can check it.
    pub fn check(
        self,
        check: impl Fn(&Trace<'_>) -> Result<usize, Violation> + Send + Sync + 'static,
    ) -> Rule {
        // Find the package whose program contains the function: the directory above `src`, after
        // which `cargo labs new` names it. No program contains a function in `tests`.
        let mut path = self.file.rsplit(['/', '\\']);
        let folder = path.find(|part| ["src", "tests"].contains(part));
        let package = if folder == Some("src") { path.next().map(str::to_owned) } else { None };
        Rule { function: Some(Box::new(check)), ..self.build(Kind::Function(package)) }
    }

    fn build(self, kind: Kind) -> Rule {
        let per = self.key.iter().map(|field| (*field).to_owned()).collect();
        let (name, description) = (self.name.to_owned(), self.description.to_owned());
        Rule::new(Definition { name, description, per, kind })
    }
}

impl Rule {
    /// Begins a rule with a short name, and a sentence that reports show.
    #[track_caller]
    pub fn named(name: &'static str, description: &'static str) -> RuleBuilder {
        RuleBuilder { name, description, key: &[], file: Location::caller().file() }
    }

    pub(crate) fn new(definition: Definition) -> Rule {
        // A `RuleInfo` holds only `'static` text, so leak it.
        let leak = |text: &str| &*escape_control(text).leak();
        let Definition { name, description, kind, .. } = &definition;
        let info = RuleInfo::custom(leak(name), leak(description), leak(&kind.requirement()));
        Rule { info, definition, function: None }
    }

    /// Returns the number of cases that the rule checked, or the first violation together with
    /// related events.
    #[doc(hidden)]
    pub fn judge(&self, trace: &Trace<'_>) -> Result<usize, Violation> {
        let rule = &self.definition;
        let judgement = match (&rule.kind, &self.function) {
            (Kind::OnlyAfter(b, a), _) => rule.only_after(trace, b, a),
            (Kind::AtMostOnce(a), _) => rule.at_most_once(trace, a),
            (Kind::NeverBoth(a, b), _) => rule.never_both(trace, a, b),
            (Kind::Liveness(kind), _) => rule.liveness(trace, kind),
            (_, Some(function)) => self.check_key(trace).and_then(|()| function(trace)),
            (_, None) => Err(Violation::undecided(
                "its function is not available. Use a kind of rule, such as `only_after` or \
                 `leads_to`, instead of `check`."
                    .to_owned(),
            )),
        };
        judgement.map_err(|violation| self.add_related(trace, violation))
    }

    /// Applies the rule to a trace, for a test of the rule itself. Returns the number of cases that
    /// it checked, which is at least 1.
    ///
    /// # Errors
    /// Returns the first violation. It is [undecided](Violation::is_undecided) if the rule cannot
    /// be checked, or checks nothing.
    pub fn apply(&self, trace: &Trace<'_>) -> Result<usize, Violation> {
        let (judgement, missing) = trace.find_missing_event(|| self.judge(trace));
        match (judgement, missing) {
            (_, Some(missing)) if missing.has_similar => Err(Violation::undecided(missing.hint)),
            (Ok(0), _) => {
                Err(Violation::undecided(format!("it checks nothing. {}", self.info.explanation)))
            }
            (judgement, _) => judgement,
        }
    }

    /// Like [`judge`](Self::judge), but also looks for misspelled events. If the rule checked
    /// nothing, the returned description says why.
    #[doc(hidden)]
    pub fn verdict(&'static self, trace: &Trace<'_>) -> (&'static RuleInfo, Verdict) {
        let (judgement, missing) = trace.find_missing_event(|| self.judge(trace));
        let info = &self.info;
        let Some(missing) = missing else { return (info, trace.verdict(info, judgement)) };

        // The rule names an event that never occurred. If that is certainly a typo, and the rule
        // can hold without the event, report it now: no other seed would reveal it.
        let holds_without_event = match self.definition.kind {
            Kind::NeverBoth(..) => self.definition.per.is_empty(),
            _ => self.function.is_some(),
        };
        let judgement = match judgement {
            Ok(_) if holds_without_event && missing.is_certain => {
                Err(Violation::undecided(missing.hint))
            }
            // The rule may have checked nothing, so put the hint into its description.
            Ok(count) if count == 0 || missing.has_similar => {
                let requirement = if self.function.is_some() { "" } else { info.explanation };
                let text = escape_control(format!("{requirement} {}", missing.hint).trim_start());
                let info = RuleInfo::custom(info.id, info.sentence, text.leak());
                return (Box::leak(Box::new(info)), Verdict::Vacuous);
            }
            Ok(count) => Ok(count),
            Err(violation) => Err(Violation { hint: Some(missing.hint), ..violation }),
        };
        (info, trace.verdict(info, judgement))
    }

    /// Reports a misspelled field in the key of a function's rule. The function does not read the
    /// key, so nothing else would notice.
    fn check_key(&self, trace: &Trace<'_>) -> Result<(), Violation> {
        let fields = trace.events.iter().flat_map(|event| event.fields.keys());
        let known: BTreeSet<&str> = fields.map(String::as_str).collect();
        for field in self.definition.per.iter().filter(|field| !known.contains(field.as_str())) {
            let is_implicit = ["node", RECORDING_NODE].contains(&field.as_str());
            if !is_implicit && let Some(other) = similar(field, &known) {
                let hint = suggest(Some(other), &known, '`');
                return Err(Violation::undecided(format!(
                    "no event has a field `{field}`. {hint}"
                )));
            }
        }
        Ok(())
    }

    /// Adds context to a violation: the events before its last witness that have the same key.
    fn add_related(&self, trace: &Trace<'_>, mut violation: Violation) -> Violation {
        let is_witness =
            |event: &Event| violation.witnesses.iter().any(|witness| witness.at == event.at);
        let Some(last) = trace.events.iter().rposition(is_witness) else { return violation };
        let last_witness = &trace.events[last];
        let fields = self.definition.key_without_node(last_witness);

        // Without a key, every event would be related, so show none.
        if let Ok(key) = last_witness.key(&fields)
            && !key.is_empty()
        {
            let is_related = |event: &&Event| {
                let has_fields = fields.iter().all(|field| event.fields.contains_key(field));
                has_fields
                    && event.key(&fields).is_ok_and(|other| other == key)
                    && !is_witness(event)
            };
            let related: Vec<&Event> =
                trace.events[..last].iter().rev().filter(is_related).take(MAX_RELATED).collect();
            for event in related {
                violation = violation.shown_by(event, "");
            }
        }

        // Point out a key that may have been meant to name the recording node.
        if fields.iter().any(|field| field == "node") {
            violation.hint = Some(format!(
                "`node` is a field of your event here. For the node that recorded it, write \
                 `{RECORDING_NODE}`."
            ));
        }
        violation
    }
}
