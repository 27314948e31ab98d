//! Decides whether a run failed, and describes the failure.
//!
//! A run fails if it ended abnormally, if an expectation of its scenario was not met, or if one of
//! the *rules* that are checked on its trace was violated, stayed undecided, or was required but
//! never triggered. A *witness* is a record of the trace that proves the failure.

use crate::line::CauseKind;
use crate::running::{early_end, thread_errors};
use crate::scenario::{Ending, Expectation, Run, Scenario};
use crate::text::{Row, seconds, section, with_citation};
use labrpc_sim::{Abort, Misuse, Turn};
use std::collections::BTreeSet;
use tracecheck::{RuleInfo, UNGRADED_RULES, Verdict, Violation, Witness, escape_control};
use tracecheck_schema::{Action, KitEvent, Node};

/// Why a run failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) kind: CauseKind,
    /// The rows of the report. The first is the [`message`](Failure::message), and the second, if
    /// there is one, the [`explanation`](Failure::explanation).
    pub(crate) rows: Vec<Row>,
    pub(crate) focus: Focus,
    /// The rule that was violated, left undecided or not exercised.
    pub(crate) rule: Option<&'static str>,
    /// Whether this bug can cause servers to lose or corrupt acknowledged data.
    pub(crate) loses_data: bool,
    /// The rows with the failing server's fields.
    pub(crate) fields: Option<String>,
}

/// The events that a report shows.
#[derive(Debug)]
pub(crate) enum Focus {
    Nothing,
    /// The witnesses and the events that led to them.
    Witnesses(Vec<Witness>),
    /// The last role changes, log changes and client requests. The witnesses show only the final
    /// state.
    LastChanges(Vec<Witness>),
    /// Only the witnesses, which show the path of an unanswered request.
    Request(Vec<Witness>),
    /// The last events of one node, or of all nodes.
    LastEvents(Option<Node>),
}

impl Failure {
    fn new(kind: CauseKind, rows: Vec<Row>, focus: Focus) -> Failure {
        Failure { kind, rows, focus, rule: None, loses_data: false, fields: None }
    }

    /// Returns the sentence that says what happened.
    pub(crate) fn message(&self) -> &str {
        self.rows.first().map_or("", |row| &row.text)
    }

    /// Returns the text that follows the message. Usually it says what should have happened.
    pub(crate) fn explanation(&self) -> Option<&str> {
        self.rows.get(1).map(|row| row.text.as_str())
    }

    /// Returns the text of the first row with this label.
    pub(crate) fn row(&self, label: &str) -> Option<&str> {
        self.rows.iter().find(|row| row.label == label).map(|row| row.text.as_str())
    }

    /// Returns the records that show the failure, if it is of a kind that has any.
    pub(crate) fn witnesses(&self) -> Option<&[Witness]> {
        match &self.focus {
            Focus::Witnesses(witnesses)
            | Focus::LastChanges(witnesses)
            | Focus::Request(witnesses) => Some(witnesses),
            Focus::Nothing | Focus::LastEvents(_) => None,
        }
    }

    /// Returns the source location if this failure is a panic.
    pub(crate) fn location(&self) -> Option<&str> {
        self.row("location")
    }

    /// Returns the failure for a run that passed but behaved differently when it was repeated with
    /// the same seed.
    pub(crate) fn not_reproducible() -> Failure {
        let message = "The run passed, but a second run with the same seed behaved differently.";
        let expected = "The same seed should always give the same run. Otherwise a failure cannot \
                        be replayed.";
        let rows = vec![Row::new("happened", message), Row::new("should", expected)];
        Failure::new(CauseKind::NotReproducible, rows, Focus::Nothing)
    }
}

/// Returns why the run failed, or `None` if it passed.
pub(crate) fn failure(scenario: &Scenario, run: &Run) -> Option<Failure> {
    let failure = from_ending(scenario, run)?;
    // If a core left a request unanswered, report that as the root cause, unless the failure
    // already points at the faulty code.
    let has_own_cause = failure.location().is_some()
        || early_end::is_breach(&run.ending)
        || matches!(
            failure.kind,
            CauseKind::NotImplemented | CauseKind::Stuck | CauseKind::Misused
        );
    match from_unanswered_request(run) {
        Some(cause) if !has_own_cause => Some(Failure { loses_data: failure.loses_data, ..cause }),
        _ => Some(failure),
    }
}

/// Returns whether the run's only fault is that it did not exercise a required rule. [`failure`]
/// may attribute that to an unanswered request.
pub(crate) fn has_only_missed_rules(scenario: &Scenario, run: &Run) -> bool {
    from_ending(scenario, run).is_some_and(|failure| failure.kind == CauseKind::Missed)
}

/// Describes the first request that a Raft core did not answer in its step. The trace then lacks
/// the vote or the acknowledgement, so a rule would blame the wrong code or the wrong server.
///
/// Decision: this only explains a failure. Rejected: failing the run, because to the other servers
/// a missing reply is just a lost message.
fn from_unanswered_request(run: &Run) -> Option<Failure> {
    run.records.iter().find_map(|record| {
        let KitEvent::Unanswered { kind, from } = KitEvent::decode(&record.event)? else {
            return None;
        };
        let server = record.at.node;
        let message = format!(
            "{server} received {} from {from}, but left it unanswered in that step.",
            kind.phrase()
        );
        let expected = "It should answer every request with an `Effect::Reply` in the step in \
                        which the request arrives, even to refuse it. The kit holds the reply \
                        back until the writes before it are on disk.";
        let rows = vec![Row::new("happened", message), Row::new("should", expected)];
        let witness = Witness { at: record.at, note: "no reply".to_owned() };
        Some(Failure::new(CauseKind::Expectation, rows, Focus::Witnesses(vec![witness])))
    })
}

fn from_ending(scenario: &Scenario, run: &Run) -> Option<Failure> {
    Some(match &run.ending {
        Ending::Completed => return from_verdicts(scenario, run),
        Ending::Wanted(_) => return None,
        Ending::Violation(violation) => from_violation(violation),
        Ending::Expectation(expectation) => from_expectation(expectation),
        Ending::Aborted(abort) => from_abort(run, abort),
        Ending::Stuck(stuck) => {
            let rows =
                vec![Row::new("happened", stuck.message()), Row::new("instead", stuck.remedy())];
            Failure::new(
                CauseKind::Stuck,
                rows,
                Focus::LastEvents(stuck.turn.map(|(node, _)| node)),
            )
        }
        Ending::ProcessLost { turn, how: description } => from_lost_process(*turn, description),
    })
}

fn from_expectation(expectation: &Expectation) -> Failure {
    let Expectation { sentence, source, expected, witnesses, line, loses_data } = expectation;
    let mut rows = vec![Row::new("happened", sentence)];

    // If an external core has violated its protocol, quote the exchange instead of showing events.
    if let Some(quotes) = early_end::quotes(expectation) {
        rows.extend(quotes);
        rows.push(Row::new("should", expected));
        let failure = Failure::new(CauseKind::Expectation, rows, Focus::Nothing);
        return Failure { loses_data: *loses_data, ..failure };
    }

    // Choose the label from the wording. Some expectations say what should have happened; others
    // state a fact that makes the outcome wrong.
    let is_requirement = ["should ", "must ", "had to ", "At most ", "At least "]
        .iter()
        .any(|word| expected.contains(word));
    let label = if is_requirement { "should" } else { "but" };
    rows.push(Row::new(label, with_citation(expected, source)));
    if let Some(script_line) = line {
        rows.push(Row::new("script", script_line.to_string()));
    }
    let failure = Failure::new(CauseKind::Expectation, rows, Focus::LastChanges(witnesses.clone()));
    Failure { loses_data: *loses_data, ..failure }
}

fn from_abort(run: &Run, abort: &Abort) -> Failure {
    match abort {
        Abort::NotImplemented(stub) => {
            let rows = vec![Row::new("missing", format!("{} ({})", stub.what, stub.place))];
            Failure::new(CauseKind::NotImplemented, rows, Focus::Nothing)
        }
        Abort::Panic { node, t_ns, message, place: location } => {
            from_panic(run, *node, *t_ns, message, location)
        }
        Abort::Misused { node, t_ns, what, place: location } => {
            from_misuse(*node, *t_ns, *what, location.as_deref())
        }
        Abort::Deadlock(message) => {
            let expected =
                "At least one server should always have a running timer or a message in flight.";
            let rows = vec![Row::new("deadlock", message), Row::new("should", expected)];
            Failure::new(CauseKind::Deadlock, rows, Focus::LastEvents(None))
        }
        Abort::Livelock(message) => {
            let expected = "Every iteration of a loop should wait for a message or a timer.";
            let rows = vec![Row::new("endless", message), Row::new("should", expected)];
            Failure::new(CauseKind::Livelock, rows, Focus::LastEvents(None))
        }
        Abort::TimeUp(message) => {
            let expected = "Every request should either get a response or time out.";
            let rows = vec![Row::new("timed out", message), Row::new("should", expected)];
            // Show the last changes, because the last events would only be heartbeats.
            Failure::new(CauseKind::TimeUp, rows, Focus::LastChanges(Vec::new()))
        }
    }
}

const BORROW_ADVICE: &str = "The location is the second borrow of a `RefCell`. The first may be in \
                             a caller, or in another task that keeps it across an `.await`.";

fn from_panic(run: &Run, node: Node, t_ns: u64, message: &str, location: &str) -> Failure {
    let message = message.lines().map(escape_control).collect::<Vec<_>>().join("\n");
    let time = seconds(t_ns);
    // Blame no node for a panic in a script, which drives its cores directly.
    let culprit = if node == Node::Run { None } else { Some(node) };
    let focus = Focus::LastEvents(culprit);

    // The driver panics with this message if it cannot carry out a core's effects. Omit the
    // location, which would point into the kit.
    if let Some(problem) = labrpc::invalid_output_problem(&message) {
        let text =
            format!("Your Raft core requested an invalid action: {problem} ({node} at {time}).");
        return Failure::new(CauseKind::Panic, vec![Row::new("invalid", text)], focus);
    }

    let (context, on_server) = match culprit {
        Some(node) => (format!("{node} at {time}"), format!(" on {node}")),
        None => (format!("at {time}"), String::new()),
    };
    // The location of an external core's exception is followed by its traceback.
    let (location, traceback) = location.split_once('\n').unwrap_or((location, ""));
    let (label, noun, verb) = match traceback {
        "" => ("panicked", "panic", "panics"),
        _ => ("raised", "exception", "raises one"),
    };
    let mut rows =
        vec![Row::new(label, format!("{context}: {message}")), Row::new("location", location)];
    for (number, line) in traceback.lines().enumerate() {
        rows.push(Row::new(if number == 0 { "traceback" } else { "" }, escape_control(line)));
    }
    if message.contains("already borrowed") || message.contains("already mutably borrowed") {
        rows.push(Row::new("maybe", BORROW_ADVICE));
    }
    let mut caption = format!("These are the last events{on_server} before the {noun}.");
    let has_raft = run.records.iter().any(|record| record.state.is_some());
    if has_raft {
        caption += &format!(" A step of a Raft core that {verb} records none.");
    }
    rows.push(Row::new("before", caption));
    Failure::new(CauseKind::Panic, rows, focus)
}

fn from_lost_process(turn: Option<Turn>, description: &str) -> Failure {
    let (node, t_ns) = turn.unwrap_or((Node::Run, 0));
    let message = format!("At {}, {node}'s process {description}.", seconds(t_ns));
    let expected = "In this mode, each node runs in a separate process, which should always \
                    respond and report what happened. Infinite loops are stopped and reported, so \
                    look for code that bypasses the kit.";
    let rows = vec![Row::new("happened", message), Row::new("should", expected)];
    Failure::new(CauseKind::Stuck, rows, Focus::LastEvents(Some(node)))
}

fn from_misuse(node: Node, t_ns: u64, misuse: Misuse, location: Option<&str>) -> Failure {
    let (description, remedy) = thread_errors::describe_misuse(misuse);
    let location = location.map_or_else(String::new, |location| format!(" ({location})"));
    let message = format!("At {}, {node} {description}{location}.", seconds(t_ns));
    let rows = vec![Row::new("happened", message), Row::new("instead", remedy)];
    Failure::new(CauseKind::Misused, rows, Focus::LastEvents(Some(node)))
}

fn from_violation(violation: &Violation) -> Failure {
    let rule = violation.rule;
    let mut rows = vec![Row::new("happened", &violation.sentence)];
    // A rule without a source is a project's own. Its text is a hint, and not a requirement.
    let label = if rule.source.is_empty() { "hint" } else { "should" };
    if let Some(expected) = &violation.expected {
        rows.push(Row::new(label, expected));
    }
    let source =
        if rule.source.is_empty() { String::new() } else { format!(" ({})", section(rule.source)) };
    rows.push(Row::new("rule", format!("{}{source}: {}", rule.id, rule.sentence)));
    let failure =
        Failure::new(CauseKind::Rule, rows, Focus::Witnesses(violation.witnesses.clone()));
    Failure { rule: Some(rule.id), loses_data: violation.loses_data, ..failure }
}

/// Returns the failure of a completed run in which a rule failed at the end, stayed undecided, or
/// was not exercised.
fn from_verdicts(scenario: &Scenario, run: &Run) -> Option<Failure> {
    let mut undecided = None;
    for (rule, verdict) in run.verdicts.iter() {
        match verdict {
            Verdict::Fail(violation) => return Some(from_violation(violation)),
            Verdict::Unknown(reason) if undecided.is_none() => undecided = Some((rule.id, reason)),
            _ => {}
        }
    }
    if let Some((id, reason)) = undecided {
        let expected = "A run passes only if every rule could be checked.";
        let rows =
            vec![Row::new("undecided", format!("{id}: {reason}")), Row::new("should", expected)];
        return Some(Failure {
            rule: Some(id),
            ..Failure::new(CauseKind::Undecided, rows, Focus::Nothing)
        });
    }

    if let Some(id) = scenario.rules.iter().find(|id| !is_exercised(run, id)) {
        let message = match run.verdicts.get(id) {
            Some(_) => describe_unexercised(id, run),
            None if UNGRADED_RULES.contains(id) => format!(
                "This scenario must exercise {id}, which graded tests ignore. This is a bug in the \
                 kit: remove {id} from the scenario's `rules`."
            ),
            None => format!(
                "This scenario must exercise {id}, but there is no such rule. This is a bug in the \
                 kit."
            ),
        };
        let reason = "A run that never triggers a rule does not show that your code obeys it. Does \
                      your code reach this step at all?";
        let rows = vec![Row::new("missed", message), Row::new("why", reason)];
        return Some(Failure {
            rule: Some(id),
            ..Failure::new(CauseKind::Missed, rows, Focus::Nothing)
        });
    }
    None
}

/// Whether the run triggered this rule, and obeyed it. A test's own rules may share an ID.
pub(crate) fn is_exercised(run: &Run, id: &str) -> bool {
    let mut verdicts = run.verdicts.iter().filter(|(rule, _)| rule.id == id).peekable();
    verdicts.peek().is_some() && verdicts.all(|(_, verdict)| matches!(verdict, Verdict::Pass(1..)))
}

/// Describes a rule that was never triggered. Lists the events that the rule checks but that are
/// missing from the run, to show which step was never reached.
fn describe_unexercised(id: &str, run: &Run) -> String {
    let seen: BTreeSet<Action> = run.records.iter().map(|record| record.event.action()).collect();
    let events = tracecheck::rule(id).map_or(&[][..], RuleInfo::events);
    let missing_events: Vec<String> = events
        .iter()
        .filter(|event| !seen.contains(event))
        .map(|event| format!("{event:?}"))
        .collect();
    let detail = match missing_events.as_slice() {
        [] => {
            // A project's own rule lists no events, so quote its explanation instead.
            let custom_rule = run
                .verdicts
                .iter()
                .find(|(rule, _)| rule.id == id && tracecheck::rule(id).is_none());
            custom_rule.map_or_else(String::new, |(rule, _)| format!(" {}", rule.explanation))
        }
        [event] => format!(" The run contains no {event} event."),
        events => format!(" The run contains none of these events: {}.", events.join(", ")),
    };
    format!("This scenario must exercise {id}, but nothing in the run triggered it.{detail}")
}
