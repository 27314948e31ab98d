//! Splits the outcome of a step into facts that a question can ask for, such as the value of a
//! field.
//!
//! A fact has exactly one value, so choices that give different values for the same facts exclude
//! each other.

use super::value::Value;
use std::collections::BTreeMap;

/// The maximum length of a value in a choice.
const MAX_VALUE_LENGTH: usize = 48;
/// The servers that a step can send messages to.
const SERVERS: [&str; 4] = ["s1", "s2", "s3", "s4"];
/// The fields whose values follow from Figure 2, and are therefore the same in all correct
/// programs.
const RAFT_FIELDS: [&str; 9] =
    ["term", "vote", "role", "leader", "commit", "applied", "log", "membership", "snap"];

/// Something that is true after a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fact {
    /// The value.
    pub value: String,
    /// Facts in the same group may imply each other, so one question never combines them.
    pub group: String,
    /// Whether the value can differ between correct programs.
    pub depends_on_design: bool,
}

/// Facts by their labels.
pub type Facts = BTreeMap<String, Fact>;

/// Returns the facts about a server's state after a step, and about the effects of that step.
pub fn from_outcome(core: &Value, effects: &Value) -> Facts {
    let mut facts = Facts::new();
    for (name, value) in core.items() {
        // Skip `durable`, which the kit maintains.
        let Some(name) = name.as_ref().filter(|name| *name != "durable") else { continue };
        let basis = if RAFT_FIELDS.contains(&name.as_str()) { Basis::Raft } else { Basis::Design };
        add_field(&mut facts, name, value, basis);
    }
    let effects: Vec<&Value> = effects.items().iter().map(|(_, effect)| effect).collect();
    add_messages(&mut facts, &effects);
    add_other_effects(&mut facts, &effects);
    facts.retain(|_, fact| fact.value.chars().count() <= MAX_VALUE_LENGTH);
    facts
}

/// What determines the value of a fact.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Basis {
    /// It is the same in all correct programs.
    Raft,
    /// It depends on the student's design.
    Design,
}

fn add(facts: &mut Facts, label: String, value: String, group: &str, basis: Basis) {
    // Merge the groups of fields that imply each other.
    let group = match group {
        "leader" => "role",
        "commit" => "applied",
        other => other,
    };
    facts.insert(
        label,
        Fact { value, group: group.to_owned(), depends_on_design: basis == Basis::Design },
    );
}

/// Adds the facts about a field. Structs and maps are split into their parts, except for a log
/// and a membership.
fn add_field(facts: &mut Facts, path: &str, value: &Value, basis: Basis) {
    if value.name() == "Log" {
        let entries = value.field("entries").map_or(&[][..], Value::items);
        let terms = format_list(entries.iter().filter_map(|(_, entry)| entry.field("term")));
        add(facts, format!("terms of the entries in `{path}`"), terms, path, basis);
        if let Some(base) = value.field("base") {
            add(facts, format!("base of `{path}`"), base.to_string(), path, basis);
        }
    } else if value.name() != "Membership"
        && value.items().first().is_some_and(|(key, _)| key.is_some())
    {
        for (key, inner) in value.items() {
            let key = key.as_deref().unwrap_or_default();
            let path = if value.name().is_empty() {
                format!("{path}[{key}]")
            } else {
                format!("{path}.{key}")
            };
            add_field(facts, &path, inner, basis);
        }
    } else {
        add(facts, format!("`{path}`"), value.to_string(), path, basis);
    }
}

/// Adds the requests to each server, the contents of the last one, and the contents of the reply.
fn add_messages(facts: &mut Facts, effects: &[&Value]) {
    for server in SERVERS {
        let sends = effects_named(effects, "Send")
            .filter(|send| send.field("to").is_some_and(|to| to.name() == server));
        let requests: Vec<&Value> = sends.filter_map(|send| send.field("req")).collect();
        let names = format_list(requests.iter().map(|request| request.name()));
        add(facts, format!("requests sent to {server}"), names, server, Basis::Design);
        let Some(last) = requests.last() else { continue };
        let qualifier = if requests.len() > 1 { "last " } else { "" };
        add_message(
            facts,
            last,
            &format!("the {qualifier}{} to {server}", last.name()),
            server,
            Basis::Design,
        );
    }
    if let Some(reply) = effects_named(effects, "Reply").find_map(|reply| reply.field("rep")) {
        add_message(facts, reply, "the reply", "reply", Basis::Raft);
    }
}

fn add_message(facts: &mut Facts, message: &Value, name: &str, group: &str, basis: Basis) {
    for (field, value) in message.first().map_or(&[][..], Value::items) {
        let label = format!("`{}` in {name}", field.as_deref().unwrap_or_default());
        add(facts, label, value.to_string(), group, basis);
    }
}

/// Adds the timers, what is delivered to the service and the caller, and the writes.
fn add_other_effects(facts: &mut Facts, effects: &[&Value]) {
    for (effect, label) in [("SetTimer", "timers set"), ("StopTimer", "timers stopped")] {
        // Neither the order nor a repetition makes a difference.
        let mut timers: Vec<&str> =
            effects_named(effects, effect).filter_map(Value::first).map(Value::name).collect();
        timers.sort_unstable();
        timers.dedup();
        add(facts, label.to_owned(), format_list(timers), label, Basis::Design);
    }

    let applied =
        format_list(effects_named(effects, "Apply").filter_map(|apply| apply.field("index")));
    add(facts, "indexes of the commands applied".to_owned(), applied, "applied", Basis::Raft);
    let restored = format_list(
        effects_named(effects, "Restore").filter_map(|restore| restore.first()?.field("index")),
    );
    add(facts, "index of the snapshot delivered".to_owned(), restored, "applied", Basis::Raft);

    let answers = effects_named(effects, "Answer").chain(effects_named(effects, "Settled"));
    let results = format_list(answers.filter_map(|answer| answer.field("result")));
    add(facts, "result returned to the caller".to_owned(), results, "answer", Basis::Raft);

    let writes = effects_named(effects, "Write").filter_map(Value::first).map(Value::name);
    add(facts, "writes, in order".to_owned(), format_list(writes), "disk", Basis::Design);

    // The order of effects matters only between writes and messages.
    let mut order: Vec<&str> = effects.iter().map(|effect| effect.name()).collect();
    order.retain(|name| ["Write", "Send", "Reply"].contains(name));
    order.dedup();
    if order.len() > 1 && order.contains(&"Write") {
        add(facts, "order of effects".to_owned(), format_list(order), "disk", Basis::Design);
    }
}

fn effects_named<'a>(effects: &[&'a Value], name: &str) -> impl Iterator<Item = &'a Value> {
    effects.iter().copied().filter(move |effect| effect.name() == name)
}

fn format_list(values: impl IntoIterator<Item = impl ToString>) -> String {
    let values: Vec<String> = values.into_iter().map(|value| value.to_string()).collect();
    if values.is_empty() { "none".to_owned() } else { values.join(", ") }
}
