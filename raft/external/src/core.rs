//! Makes a server in an external *program*, which is a student's Raft in another language, look
//! like a Rust core. Each input becomes a *line* of JSON, and the program's answer becomes effects.
//! An answer that violates the protocol is a [`Breach`], and ends the run.
//!
//! The program hosts many servers, each an [`Instance`] with an ID. Exhaustive tests clone cores,
//! so cloning is lazy: a clone shares the original's instance until one of them is stepped. The
//! program is then asked to copy the instance. If it cannot, a new instance is given all the same
//! lines, which is slower.

use crate::audit::{self, Incarnation};
use crate::exchange::{self, Breach, Exchange, ask};
use crate::process::{self, Process};
use crate::wire::{self, Answer, Exception, Line};
use crate::{notation, python};
use labrpc::NotImplemented;
use labrpc::schema::Node;
use raft::core::{
    Change, Config, Durability, Effect, Hard, Input, Log, Membership, NotLeader, Saved, Server,
    Snap, State, Write,
};
use raft::isolated_core::{AnyCore, ExternalCore};
use scenario::{Abort, Ending, external};
use serde_json::Value;
use std::cell::{OnceCell, RefCell};
use std::fmt;
use std::rc::Rc;

/// A report shows this many characters of a string among a server's fields.
const MAX_SHOWN_CHARS: usize = 24;
const MAX_TRACEBACK_LINES: usize = 12;

const SAME_STEP_ADVICE: &str =
    "It should answer a request or a proposal in the step in which it arrives, and in no other.";

thread_local! {
    /// The process of this thread's run. One that has breached the protocol is not used again.
    static PROCESS: RefCell<Option<Process>> = const { RefCell::new(None) };
}

/// Makes the process of a finished run available to the next run.
pub(crate) fn release_process() {
    if let Some(process) = PROCESS.take() {
        process.return_to_pool();
    }
}

/// A server inside a process of the program, identified by the IDs of both.
struct Instance {
    process_id: u64,
    id: u64,
}

impl Drop for Instance {
    fn drop(&mut self) {
        // Only note the ID, because this may run during a panic or while the thread ends. The
        // `stop` line is sent before the process's next line.
        let _ = PROCESS.try_with(|process| {
            if let Ok(mut process) = process.try_borrow_mut()
                && let Some(process) =
                    process.as_mut().filter(|process| process.id == self.process_id)
            {
                process.unused_servers.push(self.id);
            }
        });
    }
}

/// The handle to one server in the program, with the state that it last reported.
#[derive(Clone)]
pub(crate) struct Core {
    /// The server's ID, and all lines and answers since it started.
    incarnation: Incarnation,
    /// `None` only before the first line.
    instance: RefCell<Option<Rc<Instance>>>,
    durability: Durability,
    membership: Membership,
    state: State,
    /// The log that results from the server's writes.
    log: Log,
    /// The answer to `inspect` in the current state.
    fields: OnceCell<String>,
}

impl Core {
    pub(crate) fn start(me: Server, config: &Config, saved: &Saved, out: &mut Vec<Effect>) -> Core {
        let mut log = saved.log.clone();
        if let Some(snap) = &saved.snap {
            log.compact((snap.index, snap.term));
        }
        let mut core = Core {
            incarnation: Incarnation::new(me, *saved != Saved::default()),
            instance: RefCell::new(None),
            durability: config.durability,
            membership: Membership::of(config.voters.iter().copied()),
            state: wire::INITIAL_STATE,
            log,
            fields: OnceCell::new(),
        };
        core.advance(&Line::start(me, config, saved), None, out);
        core
    }

    /// Sends `start` or an input, and appends the effects in the answer to `out`.
    fn advance(&mut self, line: &Line, input: Option<&Input>, out: &mut Vec<Effect>) {
        self.fields = OnceCell::new();
        let (exchange, mut answer) = self.ask(line).unwrap_or_else(|breach| {
            if breach.is_about_format()
                && let Some(exception) = python::trace_types(&self.incarnation, line)
            {
                raise(exception, input);
            }
            self.fail(breach, line)
        });
        if answer.error.as_ref().is_some_and(python::may_be_about_type) {
            answer.error = python::trace_types(&self.incarnation, line).or(answer.error);
        }
        let exchange = Rc::new(exchange);
        self.incarnation.history.push(exchange.clone());

        // Forward what the program has printed or raised, and adopt its new state.
        if let Some(text) = answer.printed.filter(|text| !text.is_empty()) {
            labrpc::print(format_args!("{}", text.trim_end_matches('\n')), true);
            labrpc::print(format_args!("\n"), true);
        }
        if let Some(exception) = answer.error {
            raise(exception, input);
        }
        let Some(state) = answer.state else { self.fail(exchange.missing_field("state"), line) };
        self.state = state.into();

        // A proposal must be answered in this step.
        let is_answer = |effect: &wire::Effect| {
            matches!(effect, wire::Effect::Accept { .. } | wire::Effect::Refuse { .. })
        };
        if matches!(line, Line::Propose { .. }) && !answer.effects.iter().any(is_answer) {
            let sentence = if external::is_python() {
                "For a proposal, the core appended neither `Accept` nor `Refuse` to `out`."
            } else {
                "The core answered `propose` with neither `accept` nor `refuse`."
            };
            self.fail(exchange.breach(sentence.to_owned(), SAME_STEP_ADVICE), line);
        }

        for effect in answer.effects {
            match self.convert(effect, input) {
                Ok(Some(effect)) => out.push(effect),
                Ok(None) => {}
                Err(Misplaced { effect, line_type }) => {
                    let sentence =
                        format!("The core's answer has `{effect}` without a `{line_type}`.");
                    self.fail(exchange.breach(sentence, SAME_STEP_ADVICE), line)
                }
            }
        }
        self.check_log(&exchange);
    }

    /// Ends the run. If the program has exited, first checks whether a new process with only this
    /// server answers the same lines, which would point to state that servers share.
    fn fail(&self, mut breach: Breach, line: &Line) -> ! {
        if breach.is_final_exit() && self.incarnation.answers_alone(line) {
            let finding = "In a new process, this server answers the same lines. Look for memory \
                           that servers share, such as a global.";
            breach = breach.quoting("alone", finding);
        }
        breach.about(self.incarnation.me).end_run()
    }

    /// Returns the driver's form of an effect, if it has one, and applies writes to the log.
    fn convert(
        &mut self,
        effect: wire::Effect,
        input: Option<&Input>,
    ) -> Result<Option<Effect>, Misplaced> {
        let has_disk = self.durability == Durability::Real;
        Ok(Some(match (effect, input) {
            (wire::Effect::Send { to, request, now }, _) => {
                Effect::Send { to: Server(to), req: request.into(), now }
            }
            (wire::Effect::Reply { reply }, Some(Input::Request { call, req, .. })) => {
                Effect::Reply { call: *call, rep: reply.into_rep(req) }
            }
            (wire::Effect::Accept { index, term }, Some(Input::Propose { id, .. })) => {
                Effect::Answer { id: *id, result: Ok((index, term)) }
            }
            (wire::Effect::Refuse { leader }, Some(Input::Propose { id, .. })) => {
                Effect::Answer { id: *id, result: Err(NotLeader { leader: leader.map(Server) }) }
            }
            (wire::Effect::Reply { .. }, _) => {
                return Err(Misplaced { effect: "reply", line_type: "request" });
            }
            (wire::Effect::Accept { .. }, _) => {
                return Err(Misplaced { effect: "accept", line_type: "propose" });
            }
            (wire::Effect::Refuse { .. }, _) => {
                return Err(Misplaced { effect: "refuse", line_type: "propose" });
            }

            (wire::Effect::SetTimer { timer, min_ms, max_ms }, _) => {
                Effect::SetTimer(timer.into(), min_ms..=max_ms)
            }
            (wire::Effect::StopTimer { timer }, _) => Effect::StopTimer(timer.into()),
            (wire::Effect::Apply { index, term, command: wire::Bytes(command) }, _) => {
                Effect::Apply { index, term, command }
            }
            (wire::Effect::Restore { snapshot }, _) => {
                let snap = Snap::from(snapshot);
                self.log.compact((snap.index, snap.term));
                Effect::Restore(snap)
            }

            (wire::Effect::WriteTerm { .. }, _) if !has_disk => return Ok(None),
            (wire::Effect::WriteTerm { term, vote }, _) => {
                Effect::Write(Write::Hard(Hard { term, vote: vote.map(Server) }))
            }
            (wire::Effect::WriteLog { first_index, entries }, _) => {
                let entries = entries.into_iter().map(Into::into).collect();
                let change = Change { from: first_index, entries };
                self.log.rewrite(&change);
                if has_disk { Effect::Write(Write::Log(change)) } else { Effect::Changed(change) }
            }
            (wire::Effect::WriteSnapshot { snapshot }, _) => {
                let snap = Snap::from(snapshot);
                self.log.compact((snap.index, snap.term));
                Effect::Write(Write::Snapshot(snap))
            }
            (wire::Effect::Compact { upto }, _) => Effect::Write(Write::Compact { upto }),
        }))
    }

    /// Ends the run unless the reported end of the log agrees with the server's writes. The judge
    /// would otherwise describe a log that the server does not have.
    fn check_log(&self, exchange: &Exchange) {
        let State { last_index, last_term, .. } = self.state;
        if last_index == self.log.last_index() && last_term == self.log.last_term() {
            return;
        }

        let sentence = format!(
            "{} reports that its log ends at index {last_index} in term {last_term}, but according \
             to its disk and its writes, it ends at index {} in term {}.",
            self.incarnation.me,
            self.log.last_index(),
            self.log.last_term()
        );
        let expected = if external::is_python() {
            "It should change its log only with `self.log.replace_from`, and never through \
             `self.log.entries`. From lab 2C on, `persist` must write every change, and `recover` \
             must restore the saved log and snapshot."
        } else {
            "It should start with the saved log and snapshot, and write every change to its log in \
             the same step (`write_log`), even in lab 2B."
        };
        let loses_data = self.durability == Durability::Real;
        let mut ending = exchange.breach(sentence, expected).into_ending();
        if let Ending::Expectation(expectation) = &mut ending {
            expectation.loses_data = loses_data;
        }
        external::end_run(ending)
    }

    /// Sends a line about this server.
    fn ask(&self, line: &Line) -> Result<(Exchange, Answer), Breach> {
        // Take the process, and put it back only on success, so that a breach ends it.
        let mut process = match PROCESS.take().or_else(Process::from_pool) {
            Some(process) => process,
            None => exchange::start_process()?,
        };
        while let Some(id) = process.unused_servers.pop() {
            ask(&mut process, Some(id), Line::Stop.to_json())?;
        }

        // The server needs a new instance if it has none in this process, or if the line would
        // change one that it shares with a copy.
        let is_query = matches!(line, Line::Inspect | Line::Show);
        let current = self.instance.take().filter(|instance| instance.process_id == process.id);
        let instance = match current {
            Some(instance) if Rc::strong_count(&instance) == 1 || is_query => instance,
            original => self.copy_instance(&mut process, original.as_deref())?,
        };

        let result = ask(&mut process, Some(instance.id), line.to_json())?;
        self.instance.replace(Some(instance));
        PROCESS.set(Some(process));
        Ok(result)
    }

    /// Creates an instance in this server's state: a copy of `original` if the program can make
    /// one, or else a new server that is given the same lines.
    fn copy_instance(
        &self,
        process: &mut Process,
        original: Option<&Instance>,
    ) -> Result<Rc<Instance>, Breach> {
        let id = process::new_id();
        let mut is_copied = false;
        if process.can_copy
            && let Some(original) = original
        {
            let line = Line::Copy { original: original.id }.to_json();
            let (_, answer) = ask(process, Some(id), line)?;
            is_copied = answer.error.is_none();
        }
        if !is_copied && let Some(difference) = self.incarnation.replay(process, id)? {
            return Err(difference.in_same_process());
        }
        Ok(Rc::new(Instance { process_id: process.id, id }))
    }

    fn inspect(&self, line: &Line) -> Result<Value, Breach> {
        let (exchange, answer) = self.ask(line)?;
        answer.fields.ok_or_else(|| exchange.missing_field("fields"))
    }
}

/// An effect that is valid only in the answer to another type of line, such as a `reply` to a
/// timer.
struct Misplaced {
    effect: &'static str,
    line_type: &'static str,
}

/// Ends the run as the same stub or panic would in Rust.
fn raise(exception: Exception, input: Option<&Input>) -> ! {
    let mut message = exchange::excerpt(&exception.message);
    let mut place = exchange::excerpt(exception.location.as_deref().unwrap_or("unknown"));
    if exception.not_implemented {
        std::panic::resume_unwind(Box::new(NotImplemented { what: message, place }));
    }

    for line in exception.traceback.iter().take(MAX_TRACEBACK_LINES) {
        place += &format!("\n{}", exchange::excerpt(line));
    }
    if let Some(input) = input {
        message += &format!(", while handling {input}");
    }
    let (node, t_ns) = labrpc_sim::current_turn().unwrap_or((Node::Run, 0));
    external::end_run(Ending::Aborted(Abort::Panic { node, t_ns, message, place }))
}

impl AnyCore for Core {
    fn step(&mut self, input: &Input, out: &mut Vec<Effect>) {
        // No test of lab 2 needs a reaction to the inputs that the protocol leaves out.
        if let Some(line) = Line::input(input) {
            labrpc::inspect(Some(&ShownInput { input, line: &line }), self);
            self.advance(&line, Some(input), out);
            labrpc::inspect(None, self);
        }
    }

    fn state(&self) -> State {
        self.state
    }

    fn membership(&self) -> &Membership {
        &self.membership
    }

    fn log(&self) -> &Log {
        &self.log
    }

    fn fields(&self) -> Option<&dyn fmt::Debug> {
        Some(self)
    }
}

impl ExternalCore for Core {
    fn copy(&self) -> Box<dyn ExternalCore> {
        Box::new(self.clone())
    }

    fn fingerprint(&self) -> &str {
        // The keys of a `Value` are sorted.
        self.fields.get_or_init(|| match self.inspect(&Line::Inspect) {
            Ok(fields) => fields.to_string(),
            Err(breach) => breach.end_run(),
        })
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        audit::offer(&mut self.incarnation);
    }
}

/// Writes the fields as a derived implementation would, because reports parse that form.
impl fmt::Debug for Core {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Show no fields after a breach, instead of ending the run. A run that is repeated for its
        // report must end in the same way as the original.
        let line = if external::is_python() { Line::Show } else { Line::Inspect };
        let fields = self.inspect(&line).unwrap_or(Value::Null);
        write!(out, "Core {:?}", DebugJson(&fields))
    }
}

/// Formats an input in the notation of the core's language.
struct ShownInput<'a> {
    input: &'a Input,
    line: &'a Line,
}

impl fmt::Debug for ShownInput<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if external::is_python() {
            out.write_str(&notation::to_python(&self.line.to_json()))
        } else {
            write!(out, "{:?}", self.input)
        }
    }
}

/// Formats JSON in the style of `Debug`, with long strings shortened.
struct DebugJson<'a>(&'a Value);

impl fmt::Debug for DebugJson<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Value::Array(items) => out.debug_list().entries(items.iter().map(DebugJson)).finish(),
            Value::Object(fields) => {
                // Put `term` first, because reports summarize a list of entries by their first
                // field.
                let mut fields = Vec::from_iter(fields);
                fields.sort_by_key(|(name, _)| *name != "term");
                let mut map = out.debug_map();
                for (name, value) in fields {
                    map.entry(&format_args!("{}", name.escape_debug()), &DebugJson(value));
                }
                map.finish()
            }
            // Python has already formatted each field.
            Value::String(text) if external::is_python() => out.write_str(text),
            Value::String(text) if text.chars().count() > MAX_SHOWN_CHARS => {
                write!(out, "{:?}…", String::from_iter(text.chars().take(MAX_SHOWN_CHARS)))
            }
            other => write!(out, "{other}"),
        }
    }
}
