//! Histories of processes that execute one operation at a time: `:invoke`, followed by `:ok`,
//! `:fail` or `:info`.

use super::edn::Edn;
use super::event::{Event, Type};
use super::{EventSink, LoadError};
use crate::linear::History;
use std::collections::BTreeMap;
use tracecheck_schema::{KvCall, KvOutcome};

/// The key name used when the history has only one key.
const REGISTER: &str = "register";

/// Properties of the history that depend on all events.
#[derive(Default)]
pub(super) struct HistoryProperties {
    /// The highest process number. Named processes get higher numbers.
    max_process: Option<u64>,
    /// The number of invoked operations. `pairs` counts those whose value has the form
    /// `[key value]`.
    invoked: u64,
    pairs: u64,
    /// Whether any pair can only mean `[key value]`: it belongs to a read, or to a cas whose second
    /// element is itself a pair.
    has_keys: bool,
    /// The line of the first invocation whose value is not a pair.
    first_unpaired: Option<u64>,
    /// The latest time so far, and its line.
    latest: Option<(i128, u64)>,
    /// The first line whose time goes backwards, and the earlier line that it conflicts with.
    first_out_of_order: Option<(u64, u64)>,
    /// The first line without a time.
    first_untimed: Option<u64>,
}

impl HistoryProperties {
    pub(super) fn add(&mut self, line: u64, event: &Event) {
        self.max_process = self.max_process.max(event.process.parse().ok());
        match (event.time, self.latest) {
            (None, _) => {
                self.first_untimed.get_or_insert(line);
            }
            (Some(time), Some((latest, earlier))) if time < latest => {
                self.first_out_of_order.get_or_insert((line, earlier));
            }
            (Some(time), _) => self.latest = Some((time, line)),
        }
        if event.kind != Type::Invoke {
            return;
        }
        self.invoked += 1;
        let is_pair = |value: &Edn| matches!(value, Edn::List(pair) if pair.len() == 2);
        let is_swap = event.function == "cas";
        let has_key = event.key.is_none()
            && match &event.value {
                Some(Edn::List(pair)) if pair.len() == 2 => !is_swap || is_pair(&pair[1]),
                _ => false,
            };
        self.pairs += u64::from(has_key);
        self.has_keys |= has_key && (is_swap || is_read(&event.function));
        if !has_key {
            self.first_unpaired.get_or_insert(line);
        }
    }

    /// Whether the times contradict the order of the lines, so that the events must be sorted by
    /// time.
    pub(super) fn needs_sorting(&self) -> Result<bool, LoadError> {
        match (self.first_out_of_order, self.first_untimed) {
            (Some((line, earlier)), Some(untimed_line)) => {
                let problem = format!(
                    "has an earlier :time than line {earlier}, but line {untimed_line} has no \
                     :time; add a :time to every line, or remove them all and sort the lines"
                );
                Err(LoadError::new(line, problem))
            }
            (out_of_order, _) => Ok(out_of_order.is_some()),
        }
    }

    /// Whether every value is a `[key value]` pair, as written by `jepsen.independent`.
    fn is_independent(&self) -> Result<bool, LoadError> {
        match self.first_unpaired {
            Some(line) if self.has_keys && self.pairs * 2 > self.invoked => {
                let problem = "has no value of the form [key value], unlike most operations in \
                               this file, so its key is unknown";
                Err(LoadError::new(line, problem))
            }
            unpaired => Ok(self.has_keys && unpaired.is_none()),
        }
    }
}

fn is_read(function: &str) -> bool {
    matches!(function, "get" | "read")
}

/// A pending operation.
struct PendingOperation {
    function: String,
    key: String,
    number: u64,
}

/// The history so far, and the pending operation of each process.
pub(super) struct Processes {
    pub(super) history: History,
    /// The process names, keyed by their assigned numbers.
    pub(super) names: BTreeMap<u64, String>,
    process_numbers: BTreeMap<String, u64>,
    next: u64,
    independent: bool,
    pending: BTreeMap<u64, PendingOperation>,
    count: u64,
    /// The time of the last event, if events are sorted by time.
    now: Option<i128>,
}

impl Processes {
    /// Reads the events in two passes. The first pass determines the properties that depend on the
    /// whole history.
    pub(super) fn read(
        read_events: impl Fn(EventSink<'_>) -> Result<Option<u64>, LoadError>,
    ) -> Result<(Processes, Option<u64>, bool), LoadError> {
        let mut properties = HistoryProperties::default();
        let cut = read_events(&mut |line, event| {
            properties.add(line, &event);
            Ok(())
        })?;
        let mut processes = Processes {
            history: History::new(),
            names: BTreeMap::new(),
            process_numbers: BTreeMap::new(),
            next: properties.max_process.map_or(1, |highest| highest.saturating_add(1)),
            independent: properties.is_independent()?,
            pending: BTreeMap::new(),
            count: 0,
            now: None,
        };
        let is_disordered = properties.needs_sorting()?;
        if is_disordered {
            let mut sorted = Vec::new();
            read_events(&mut |line, event| {
                sorted.push((line, event));
                Ok(())
            })?;
            // The sort is stable, so a process's events stay in order when their times are equal.
            sorted.sort_by_key(|(_, event)| event.time);
            for (line, event) in sorted {
                if processes.now.is_some() && processes.now == event.time {
                    processes.history.mark_simultaneous();
                }
                processes.now = event.time;
                processes.add(line, event)?;
            }
        } else {
            read_events(&mut |line, event| processes.add(line, event))?;
        }
        Ok((processes, cut, is_disordered))
    }

    fn process_number(&mut self, name: &str) -> u64 {
        if let Ok(number) = name.parse() {
            return number;
        }
        *self.process_numbers.entry(name.to_owned()).or_insert_with(|| {
            self.next += 1;
            self.names.insert(self.next - 1, name.to_owned());
            self.next - 1
        })
    }

    fn add(&mut self, line: u64, mut event: Event) -> Result<(), LoadError> {
        // In a history of independent keys, the value is `[key value]`.
        if self.independent
            && event.key.is_none()
            && let Some(Edn::List(pair)) = &mut event.value
            && pair.len() == 2
        {
            let value = pair.pop();
            event.key = pair.pop();
            event.value = value;
        }

        let process = self.process_number(&event.process);
        if event.kind == Type::Invoke {
            self.invoke(line, process, event)
        } else {
            self.complete(line, process, event)
        }
    }

    fn invoke(&mut self, line: u64, process: u64, event: Event) -> Result<(), LoadError> {
        let Event { process: name, function, key, value, .. } = event;
        let key = key.as_ref().map_or_else(|| REGISTER.to_owned(), Edn::text);
        let call = parse_call(line, &function, key.clone(), value)?;

        self.count += 1;
        let operation = PendingOperation { function, key, number: self.count };
        if self.pending.insert(process, operation).is_some() {
            let problem = format!(
                "invokes an operation on process {name}, whose previous operation is still pending"
            );
            return Err(LoadError::new(line, problem));
        }
        let result = self.history.invoke(process, self.count, &call, line);
        result.map_err(|error| LoadError::from_history_error(line, &error))
    }

    fn complete(&mut self, line: u64, process: u64, event: Event) -> Result<(), LoadError> {
        let Event { process: name, kind, function, key, value, .. } = event;
        let key = key.as_ref().map(Edn::text);
        let fail = |problem: String| LoadError::new(line, problem);

        let Some(invocation) = self.pending.remove(&process) else {
            let problem = format!(
                "completes an operation on process {name}, which has no pending operation; check \
                 whether lines were removed"
            );
            return Err(fail(problem));
        };
        if invocation.function != function {
            let invoked_function = invocation.function;
            return Err(fail(format!(
                "completes a :{function} operation on process {name}, which invoked \
                 :{invoked_function}"
            )));
        }

        let outcome = match kind {
            Type::Fail => KvOutcome::Failed {},
            Type::Info | Type::Invoke => KvOutcome::Unknown {},
            Type::Ok if key.as_ref().is_some_and(|key| *key != invocation.key) => {
                let key = key.unwrap_or_default();
                let invoked_key = invocation.key;
                return Err(fail(format!(
                    "has a result for key {key}, but process {name} invoked an operation on \
                     {invoked_key}"
                )));
            }
            Type::Ok if is_read(&function) => match value {
                Some(value) => KvOutcome::Value { value: value.text() },
                None => return Err(fail(format!("is a completed {function} without a :value"))),
            },
            Type::Ok if function == "cas" => KvOutcome::Swapped { swapped: true },
            Type::Ok => KvOutcome::Done {},
        };
        let result = self.history.complete(process, invocation.number, &outcome, line);
        result.map_err(|error| LoadError::from_history_error(line, &error))
    }
}

fn parse_call(
    line: u64,
    function: &str,
    key: String,
    value: Option<Edn>,
) -> Result<KvCall, LoadError> {
    let text_of = |value: Option<Edn>| value.as_ref().map(Edn::text).unwrap_or_default();
    Ok(match (function, value) {
        ("get" | "read", _) => KvCall::Get { key },
        ("put" | "write", value) => KvCall::Put { key, value: text_of(value) },
        ("append", value) => KvCall::Append { key, value: text_of(value) },
        ("delete", _) => KvCall::Delete { key },
        ("cas", Some(Edn::List(pair))) if pair.len() == 2 => {
            KvCall::Cas { key, from: pair[0].text(), to: pair[1].text() }
        }
        ("cas", _) => {
            return Err(LoadError::new(
                line,
                "has a :cas without its two values, for example [4 1]",
            ));
        }
        (other, _) => {
            return Err(LoadError::new(
                line,
                format!(
                    "has an unknown operation `:{other}`; expected :get, :read, :put, :write, \
                     :append, :cas or :delete"
                ),
            ));
        }
    })
}
