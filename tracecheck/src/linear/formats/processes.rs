//! Histories of processes that execute one operation at a time: `:invoke`, followed by `:ok`,
//! `:fail` or `:info`.

use super::edn::Edn;
use super::event::{Clock, Event, Type, is_nemesis};
use super::time::Time;
use super::{
    Annotations, EventSink, Fault, Format, LoadError, Loaded, OperationTimes, describe_cut,
};
use crate::linear::{History, NIL_VALUE};
use std::collections::{BTreeMap, BTreeSet};
use tracecheck_judge::wording::{ellipsize, escape_control, pluralize};
use tracecheck_schema::{KvCall, KvOutcome};

/// The key name used when the history has only one key.
const REGISTER: &str = "register";
/// The maximum length of a value in a note, in characters.
const MAX_VALUE_CHARS: usize = 40;

/// An event's time, and its line.
#[derive(Clone, Copy)]
struct TimedLine {
    time: Time,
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
    /// Whether any pair can only mean `[key value]`: it belongs to a read, or to a cas whose first
    /// element cannot be the value of a register of pairs.
    has_keys: bool,
    /// The first element of the first pair, and whether another pair has a different one.
    first_key: Option<String>,
    has_several_keys: bool,
    has_unpaired_write: bool,
    /// Whether the `:ok` of a cas has the value `false`.
    has_false_cas: bool,
    /// The line of the first invocation whose value is not a pair.
    first_unpaired: Option<u64>,
    /// The highest time so far.
    latest: Option<TimedLine>,
    first_inversion: Option<Inversion>,
    /// The first line without a time.
    first_untimed: Option<u64>,
    first_unreadable_time: Option<u64>,
}

impl HistoryProperties {
    fn add(&mut self, line: u64, event: &Event) {
        self.max_process = self.max_process.max(event.process.parse().ok());
        self.add_time(line, event.clock.recorded());
        if event.clock == Clock::Unreadable {
            self.first_unreadable_time.get_or_insert(line);
        }
        if event.kind == Type::Ok && event.function == "cas" {
            self.has_false_cas |= event.value.as_ref().is_some_and(|value| value.text() == "false");
        }

        let key = possible_key(event);
        if let Some(key) = key {
            self.has_several_keys |=
                *self.first_key.get_or_insert_with(|| key.text()) != key.text();
        }
        if event.kind != Type::Invoke {
            return;
        }

        self.invoked += 1;
        if let Some(key) = key {
            self.pairs += 1;
            let may_be_value = *key == Edn::Nil || is_pair(key);
            self.has_keys |= (event.function == "cas" && !may_be_value) || is_read(&event.function);
        } else {
            self.first_unpaired.get_or_insert(line);
            self.has_unpaired_write |= !is_read(&event.function);
        }
    }

    fn add_time(&mut self, line: u64, time: Option<Time>) {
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

    /// Says how else the values could be read, so that a violation would prove nothing.
    fn doubt(&self) -> Option<&'static str> {
        let is_register = !self.has_keys || self.first_unpaired.is_some();
        if is_register && self.has_several_keys && !self.has_unpaired_write {
            Some(
                "not linearizable, unless the pairs mean [key value]; if they do, invoke each read \
                 with [key nil], and otherwise give every operation the same :key",
            )
        } else if self.has_false_cas {
            Some(
                "not linearizable, unless a :cas whose :ok has the value false did not swap; \
                 record such a result as :fail",
            )
        } else {
            None
        }
    }
}

/// Returns the key if the event's value can be `[key value]`. The value of a cas is a pair in any
/// case, so it has a key only as `[key [from to]]`.
fn possible_key(event: &Event) -> Option<&Edn> {
    let (None, Some(Edn::List(items))) = (&event.key, &event.value) else { return None };
    let [key, value] = &items[..] else { return None };
    (event.function != "cas" || is_pair(value)).then_some(key)
}

fn is_pair(value: &Edn) -> bool {
    matches!(value, Edn::List(items) if items.len() == 2)
}

fn is_read(function: &str) -> bool {
    matches!(function, "get" | "read")
}

/// A pending operation.
struct PendingOperation {
    function: String,
    key: String,
    number: u64,
    line: u64,
    value: Option<Edn>,
}

/// Builds a history from the events that `read_events` passes to its argument. That function
/// returns the last line if it is truncated.
pub(super) fn read(
    format: Format,
    read_events: impl Fn(EventSink<'_>) -> Result<Option<u64>, LoadError>,
) -> Result<(Loaded, Annotations), LoadError> {
    // The first pass determines the properties that depend on the whole history.
    let mut properties = HistoryProperties::default();
    let mut faults = Vec::new();
    let cut_line = read_events(&mut |line, event| {
        if is_nemesis(&event.process) {
            faults.push(to_fault(line, &event));
        } else {
            properties.add(line, &event);
        }
        Ok(())
    })?;
    let read_events = |on_event: EventSink<'_>| {
        read_events(&mut |line, event| {
            if is_nemesis(&event.process) { Ok(()) } else { on_event(line, event) }
        })
    };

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

    let notes = processes.notes(&properties);
    let Processes { mut history, names, times, .. } = processes;
    history.simplify_nil();
    let cut = cut_line.map(describe_cut);
    let loaded = Loaded { names, is_sorted, cut, ..Loaded::new(history, format) };
    Ok((loaded, Annotations { notes, doubt: properties.doubt(), times, faults }))
}

fn to_fault(line: u64, event: &Event) -> Fault {
    let value = event.value.as_ref().map(Edn::text).unwrap_or_default();
    let action = format!("{} {value}", event.function).trim().to_owned();
    Fault { line, t_ns: event.clock.as_ns(), action }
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
    times: Vec<OperationTimes>,
    /// Describes the first write whose result has another value than its invocation.
    first_changed_value: Option<String>,
    changed_values: u64,
    /// The first line at which equal times have made a process's own operations concurrent.
    first_lost_order: Option<u64>,
    /// Whether all writes to each key have appended something other than a list.
    append_only_keys: BTreeMap<String, bool>,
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
            times: Vec::new(),
            first_changed_value: None,
            changed_values: 0,
            first_lost_order: None,
            append_only_keys: BTreeMap::new(),
        })
    }

    /// Sorts events, each with its line, by time and adds them.
    fn add_by_time(&mut self, mut events: Vec<(u64, Event)>) -> Result<(), LoadError> {
        // The sort is stable, so a process's events stay in order when their times are equal.
        events.sort_by_key(|(_, event)| event.clock.recorded());
        for simultaneous in events.chunk_by_mut(|(_, event), (_, next)| event.clock == next.clock) {
            self.add_simultaneous(simultaneous)?;
        }
        Ok(())
    }

    /// Adds events with equal times, so that the operations of different processes overlap.
    fn add_simultaneous(&mut self, events: &mut [(u64, Event)]) -> Result<(), LoadError> {
        // Find the processes that end one operation and begin the next.
        let mut returned = BTreeSet::new();
        let mut continuing = BTreeSet::new();
        for (_, event) in events.iter() {
            if event.kind != Type::Invoke {
                returned.insert(&event.process);
            } else if returned.contains(&event.process) {
                continuing.insert(event.process.clone());
            }
        }

        // One of them can keep its order inside all other operations. Intervals cannot express
        // that for two, without also ordering the operations of one before those of the other.
        let keeps_order = continuing.len() <= 1;
        if keeps_order {
            events.sort_by_key(|(_, event)| match event.kind {
                _ if continuing.contains(&event.process) => 1,
                Type::Invoke => 0,
                _ => 2,
            });
        }
        for (index, (line, event)) in events.iter().enumerate() {
            if index > 0 && !keeps_order {
                self.first_lost_order.get_or_insert(*line);
                self.history.mark_simultaneous();
            }
            self.add(*line, event.clone())?;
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
        self.next_process = number.wrapping_add(1);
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
        let Event { process: name, function, key, value, clock, .. } = event;
        let key = key.as_ref().map_or_else(|| REGISTER.to_owned(), Edn::text);
        let call = parse_call(line, &function, key.clone(), value.clone())?;
        if !call.is_get() {
            let appends_text = function == "append" && !matches!(value, Some(Edn::List(_)));
            *self.append_only_keys.entry(key.clone()).or_insert(true) &= appends_text;
        }
        self.times.push(OperationTimes { invoked_ns: clock.as_ns(), returned_ns: None });

        self.operation_count += 1;
        let operation =
            PendingOperation { function, key, number: self.operation_count, line, value };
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
        let Event { process: name, kind, function, key, value, clock } = event;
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

        self.times[invocation.number as usize - 1].returned_ns = clock.as_ns();
        if kind == Type::Ok {
            self.check_value(line, &invocation, value.as_ref())?;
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
                Some(value) => KvOutcome::Value { value: value_text(&value) },
                None => return Err(fail(format!("is a completed {function} without a :value"))),
            },
            Type::Ok if function == "cas" => KvOutcome::Swapped { swapped: true },
            Type::Ok => KvOutcome::Done {},
        };
        let result = self.history.complete(process, invocation.number, &outcome, line);
        result.map_err(|error| LoadError::from_history_error(line, &error))
    }

    /// Looks for signs in the value of an `:ok` that the file means something else than was read.
    fn check_value(
        &mut self,
        line: u64,
        invocation: &PendingOperation,
        value: Option<&Edn>,
    ) -> Result<(), LoadError> {
        // Many clients leave the value out of a write's result.
        let Some(value) = value.filter(|value| **value != Edn::Nil) else { return Ok(()) };
        if is_read(&invocation.function) {
            if matches!(value, Edn::List(_))
                && self.append_only_keys.get(&invocation.key) == Some(&true)
            {
                let problem = "reads a list, but :append concatenates strings here; check a \
                               list-append history with Elle";
                return Err(LoadError::new(line, problem));
            }
            return Ok(());
        }

        let invoked = invocation.value.as_ref().unwrap_or(&Edn::Nil);
        if invocation.function != "delete" && invoked.text() != value.text() {
            let show =
                |value: &Edn| escape_control(&ellipsize(&value.to_string(), MAX_VALUE_CHARS));
            self.changed_values += 1;
            self.first_changed_value.get_or_insert_with(|| {
                format!(
                    "The :ok on line {line} has the value {}, but its :invoke on line {} has {}.",
                    show(value),
                    invocation.line,
                    show(invoked)
                )
            });
        }
        Ok(())
    }

    fn notes(&self, properties: &HistoryProperties) -> Vec<String> {
        let mut notes = Vec::new();
        if let Some(line) = properties.first_unreadable_time {
            notes.push(format!(
                "The :time on line {line} is neither a number nor an RFC 3339 date, so the lines \
                 were judged in file order."
            ));
        }
        if let Some(line) = self.first_lost_order {
            notes.push(format!(
                "Several processes end an operation and begin the next at the :time of line \
                 {line}. Such operations count as concurrent, which can hide a violation; record \
                 more precise times."
            ));
        }
        if let Some(first) = &self.first_changed_value {
            let writes = pluralize(self.changed_values, "write");
            notes.push(format!(
                "{first} The values differ in {writes}; the check uses the invoked value."
            ));
        }
        notes
    }
}

/// Returns a value that is read or written, as the checker expects it.
fn value_text(value: &Edn) -> String {
    if *value == Edn::Nil { NIL_VALUE.to_owned() } else { value.text() }
}

fn parse_call(
    line: u64,
    function: &str,
    key: String,
    value: Option<Edn>,
) -> Result<KvCall, LoadError> {
    let text_of = |value: Option<Edn>| value_text(&value.unwrap_or(Edn::Nil));
    Ok(match (function, value) {
        ("get" | "read", _) => KvCall::Get { key },
        ("put" | "write", value) => KvCall::Put { key, value: text_of(value) },
        ("append", value) => KvCall::Append { key, value: text_of(value) },
        ("delete", _) => KvCall::Delete { key },
        ("cas", Some(Edn::List(pair))) if pair.len() == 2 => {
            KvCall::Cas { key, from: value_text(&pair[0]), to: value_text(&pair[1]) }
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
