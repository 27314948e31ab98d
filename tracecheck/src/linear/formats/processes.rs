//! Histories of processes that execute one operation at a time: `:invoke`, followed by `:ok`,
//! `:fail` or `:info`.

use super::edn::Edn;
use super::event::{Event, Type};
use super::{EventSink, Format, LoadError, Loaded, describe_cut};
use crate::linear::History;
use std::collections::BTreeMap;
use tracecheck_schema::{KvCall, KvOutcome};

/// The key name used when the history has only one key.
const REGISTER: &str = "register";

/// An event's time, and its line.
#[derive(Clone, Copy)]
struct TimedLine {
    time: i128,
    line: u64,
}

/// A line whose time is lower than that of an earlier line.
#[derive(Clone, Copy)]
struct Inversion {
    line: u64,
    earlier_line: u64,
}

/// Properties of the history that depend on all events.
#[derive(Default)]
struct HistoryProperties {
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
    /// The highest time so far.
    latest: Option<TimedLine>,
    first_inversion: Option<Inversion>,
    /// The first line without a time.
    first_untimed: Option<u64>,
}

impl HistoryProperties {
    fn add(&mut self, line: u64, event: &Event) {
        self.max_process = self.max_process.max(event.process.parse().ok());
        self.add_time(line, event.time);
        if event.kind != Type::Invoke {
            return;
        }

        self.invoked += 1;
        if has_key_value_pair(event) {
            self.pairs += 1;
            self.has_keys |= event.function == "cas" || is_read(&event.function);
        } else {
            self.first_unpaired.get_or_insert(line);
        }
    }

    fn add_time(&mut self, line: u64, time: Option<i128>) {
        let Some(time) = time else {
            self.first_untimed.get_or_insert(line);
            return;
        };
        match self.latest {
            Some(latest) if time < latest.time => {
                self.first_inversion.get_or_insert(Inversion { line, earlier_line: latest.line });
            }
            _ => self.latest = Some(TimedLine { time, line }),
        }
    }

    /// Whether the times contradict the order of the lines, so that the events must be sorted by
    /// time.
    fn needs_sorting(&self) -> Result<bool, LoadError> {
        let Some(Inversion { line, earlier_line }) = self.first_inversion else { return Ok(false) };
        if let Some(untimed_line) = self.first_untimed {
            let problem = format!(
                "has an earlier :time than line {earlier_line}, but line {untimed_line} has no \
                 :time; add a :time to every line, or remove them all and sort the lines"
            );
            return Err(LoadError::new(line, problem));
        }
        Ok(true)
    }

    /// Whether every value is a `[key value]` pair, as written by `jepsen.independent`.
    fn is_independent(&self) -> Result<bool, LoadError> {
        if !self.has_keys {
            return Ok(false);
        }
        let Some(line) = self.first_unpaired else { return Ok(true) };

        // If most values are pairs, the one that is not is probably a mistake.
        if self.pairs * 2 > self.invoked {
            let problem = "has no value of the form [key value], unlike most operations in this \
                           file, so its key is unknown";
            return Err(LoadError::new(line, problem));
        }
        Ok(false)
    }
}

/// Whether an invocation's value can be `[key value]`. The value of a cas is a pair in any case, so
/// it has a key only as `[key [from to]]`.
fn has_key_value_pair(event: &Event) -> bool {
    let (None, Some(Edn::List(items))) = (&event.key, &event.value) else { return false };
    let [_, value] = &items[..] else { return false };
    event.function != "cas" || matches!(value, Edn::List(pair) if pair.len() == 2)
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

/// Builds a history from the events that `read_events` passes to its argument. That function
/// returns the last line if it is truncated.
pub(super) fn read(
    format: Format,
    read_events: impl Fn(EventSink<'_>) -> Result<Option<u64>, LoadError>,
) -> Result<Loaded, LoadError> {
    // The first pass determines the properties that depend on the whole history.
    let mut properties = HistoryProperties::default();
    let cut_line = read_events(&mut |line, event| {
        properties.add(line, &event);
        Ok(())
    })?;

    // The second pass adds the events, in the order of their times if that differs from the file's.
    let mut processes = Processes::new(&properties)?;
    let is_sorted = properties.needs_sorting()?;
    if is_sorted {
        let mut events = Vec::new();
        read_events(&mut |line, event| {
            events.push((line, event));
            Ok(())
        })?;
        processes.add_by_time(events)?;
    } else {
        read_events(&mut |line, event| processes.add(line, event))?;
    }

    let Processes { history, names, .. } = processes;
    Ok(Loaded { names, is_sorted, cut: cut_line.map(describe_cut), ..Loaded::new(history, format) })
}

/// The history so far, and the pending operation of each process.
struct Processes {
    history: History,
    /// The process names, keyed by their assigned numbers.
    names: BTreeMap<u64, String>,
    process_numbers: BTreeMap<String, u64>,
    /// The number that the next named process gets.
    next_process: u64,
    /// See [`HistoryProperties::is_independent`].
    has_independent_keys: bool,
    pending: BTreeMap<u64, PendingOperation>,
    operation_count: u64,
}

impl Processes {
    fn new(properties: &HistoryProperties) -> Result<Processes, LoadError> {
        Ok(Processes {
            history: History::new(),
            names: BTreeMap::new(),
            process_numbers: BTreeMap::new(),
            next_process: properties.max_process.map_or(1, |highest| highest.saturating_add(1)),
            has_independent_keys: properties.is_independent()?,
            pending: BTreeMap::new(),
            operation_count: 0,
        })
    }

    /// Sorts events, each with its line, by time and adds them.
    fn add_by_time(&mut self, mut events: Vec<(u64, Event)>) -> Result<(), LoadError> {
        // The sort is stable, so a process's events stay in order when their times are equal.
        events.sort_by_key(|(_, event)| event.time);
        let mut previous_time = None;
        for (line, event) in events {
            if previous_time.is_some() && previous_time == event.time {
                self.history.mark_simultaneous();
            }
            previous_time = event.time;
            self.add(line, event)?;
        }
        Ok(())
    }

    /// Returns a process's number. One that has a name instead is assigned the next free number.
    fn process_number(&mut self, name: &str) -> u64 {
        if let Ok(number) = name.parse() {
            return number;
        }
        if let Some(number) = self.process_numbers.get(name) {
            return *number;
        }

        let number = self.next_process;
        self.next_process += 1;
        self.process_numbers.insert(name.to_owned(), number);
        self.names.insert(number, name.to_owned());
        number
    }

    fn add(&mut self, line: u64, mut event: Event) -> Result<(), LoadError> {
        // In a history of independent keys, the value is `[key value]`.
        if self.has_independent_keys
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

        self.operation_count += 1;
        let operation = PendingOperation { function, key, number: self.operation_count };
        let previous = self.pending.insert(process, operation);
        if previous.is_some() {
            let problem = format!(
                "invokes an operation on process {name}, whose previous operation is still pending"
            );
            return Err(LoadError::new(line, problem));
        }
        let result = self.history.invoke(process, self.operation_count, &call, line);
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
