//! Rules in a trace: the record that carries them, and their verdicts on files.

use crate::kinds::{Definition, Kind};
use crate::rule::Rule;
use crate::trace::Trace;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use tracecheck_judge::wording::escape_control;
use tracecheck_judge::{RuleInfo, Verdict, is_from_real_cluster};
use tracecheck_schema::{Event, KitEvent, Node, Record, Server};

#[deprecated(note = "use `KitEvent::Gone`")]
pub const GONE: &str = "raftlab::gone";
#[deprecated(note = "use `KitEvent::Settled`")]
pub const SETTLED: &str = "raftlab::settled";
#[deprecated(note = "use `KitEvent::Rules`")]
pub const RULES: &str = "raftlab::rules";

/// Stands for a project's rules if they are not known.
static ALL_RULES: RuleInfo = RuleInfo::custom("rules", "The project's rules hold.", "");

/// Returns the event that carries these rules.
pub fn rules_event<'a>(rules: impl IntoIterator<Item = &'a Rule>) -> Event {
    let definitions: Vec<&Definition> = rules.into_iter().map(|rule| &rule.definition).collect();
    let rules = serde_json::to_value(definitions).expect("definitions are plain data");
    KitEvent::Rules { rules }.encode()
}

/// Returns a rule that stands for a check that only the project's tests can make.
pub fn function_in_tests(info: &RuleInfo) -> Rule {
    let (name, description) = (info.id.to_owned(), info.sentence.to_owned());
    Rule::new(Definition { name, description, per: Vec::new(), kind: Kind::Function(None) })
}

/// Returns the event that makes a simulated run [complete](Trace::is_complete).
pub fn settled_event() -> Event {
    KitEvent::Settled.encode()
}

/// Judges the records of `files`, in causal order, by the rules that they carry. The running
/// program's `own` rules take the place of those with the same name.
pub fn judge(
    records: &[Record],
    servers: &[Server],
    own: &'static [Rule],
    files: &str,
) -> Vec<(&'static RuleInfo, Verdict)> {
    let trace = Trace::new(records, servers);
    let is_real = records.first().is_some_and(is_from_real_cluster);
    let carried = match carried_rules(records, is_real) {
        Ok(carried) => carried,
        Err(_) if !own.is_empty() => Vec::new(),
        Err(problem) => {
            let remedy = "Check the files with the project's current rules, which its program \
                          passes to `protocol::main_with_rules`";
            let reason = format!("{problem}. {remedy}: cargo run -p PROJECT -- check {files}");
            return vec![(&ALL_RULES, Verdict::Unknown(escape_control(&reason)))];
        }
    };
    let is_new = |new: &Definition| own.iter().all(|rule| rule.definition.name != new.name);
    let carried: Vec<Rule> = carried.into_iter().filter(is_new).map(Rule::new).collect();
    let absent = servers.iter().find(|server| {
        is_real && records.iter().all(|record| record.at.node != Node::Server(**server))
    });

    let judge = |rule: &'static Rule| {
        let (info, verdict) = catch_unwind(AssertUnwindSafe(|| rule.verdict(&trace)))
            .unwrap_or_else(|_| (&rule.info, Verdict::Unknown("its function panicked".to_owned())));
        let reason = match (&rule.definition.kind, &verdict, trace.missing_record, absent) {
            (Kind::Function(package), ..) if rule.function.is_none() => match package {
                Some(name) => {
                    format!("it is a Rust function: cargo run -p {name} -- check {files}")
                }
                None => "it is a Rust function that only the project's tests contain".to_owned(),
            },
            // No missing record could disprove these.
            (Kind::AtMostOnce(_) | Kind::NeverBoth(..), Verdict::Fail(_), ..) => {
                return (info, verdict);
            }
            (.., Some(at), _) => format!(
                "records of {} are missing, such as {at}. Pass all files of the run, with --merge",
                at.node
            ),
            (_, Verdict::Pass(_) | Verdict::Vacuous, _, Some(server)) => {
                format!("there is no trace of {server}. Start every server, and pass all files")
            }
            (_, Verdict::Vacuous, ..) if is_real && is_suspicious(rule, &trace) => {
                format!("it checked nothing. {}", info.explanation)
            }
            _ => return (info, verdict),
        };
        (info, Verdict::Unknown(escape_control(&reason)))
    };
    let mut verdicts: Vec<_> = own.iter().chain(&*carried.leak()).map(judge).collect();
    if is_real && verdicts.iter().all(|(_, verdict)| *verdict == Verdict::Vacuous) {
        for (info, verdict) in &mut verdicts {
            *verdict = Verdict::Unknown(format!("it checked nothing. {}", info.explanation));
        }
    }
    verdicts
}

/// Whether a rule that checked nothing may be misspelled, or may wait for a complete run.
fn is_suspicious(rule: &Rule, trace: &Trace<'_>) -> bool {
    let missing = || trace.find_missing_event(|| rule.judge(trace)).1;
    rule.function.is_some() || missing().is_some_and(|missing| missing.has_similar)
}

/// Returns the rules on which all processes agree. A simulated run from before traces carried rules
/// has none, and records the test's verdict instead.
fn carried_rules(records: &[Record], is_real: bool) -> Result<Vec<Definition>, String> {
    let mut processes = BTreeMap::new();
    for Record { at, event, .. } in records {
        if let Some(KitEvent::Rules { rules }) = KitEvent::decode(event) {
            processes.insert((at.node, at.inc), Some(rules));
        } else if is_real {
            processes.entry((at.node, at.inc)).or_default();
        }
    }
    let Some(((node, inc), first)) = processes.pop_first() else { return Ok(Vec::new()) };
    if let Some(((other, other_inc), _)) = processes.iter().find(|(_, rules)| **rules != first) {
        return Err(format!("{node}-{inc} and {other}-{other_inc} carry different rules"));
    }
    let rules = first.map_or(Ok(Vec::new()), serde_json::from_value);
    match rules {
        Ok(rules) if is_real && rules.is_empty() => Err("the trace carries no rules".to_owned()),
        rules => rules.map_err(|error| format!("cannot read the trace's rules: {error}")),
    }
}
