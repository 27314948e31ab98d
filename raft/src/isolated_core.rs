//! Lets a Raft core run in a separate process from its driver, so that the grader's simulation and
//! judge share no memory with a student's code. The *core* is Raft as a pure state machine, and the
//! *driver* passes it inputs and performs its effects.
//!
//! - [`AnyCore`] is the driver's interface to a core, wherever that core runs.
//! - [`TestedCore`] is a core that this process steps directly: the one in Rust, or an
//!   [`ExternalCore`], which stands for a program in another language.
//! - [`start_isolated`] and [`CoreServer`] are the two sides of the protocol between the processes.
//!   The caller provides the transport.
//!
//! Each step is one request and one response. A response contains only the log entries that the
//! step committed, because the driver needs no others.
//!
//! Responses are never trusted. An invalid one makes the server panic with an explanation, as in
//! [`sanity`](crate::sanity).

use crate::core::{
    Config, Core, Effect, Entry, Index, Input, Log, Membership, Saved, Server, State,
};
use labrpc::{decode, encode};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt::Debug;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::OnceLock;

/// A server's core, in this process or in another one.
pub trait AnyCore {
    /// Handles one input and appends its effects to `out`, in order.
    fn step(&mut self, input: &Input, out: &mut Vec<Effect>);
    /// Like [`step`](AnyCore::step), but consumes the input, which avoids copying a large message.
    /// It may also skip the hooks that describe a step in a failure report, so the driver uses it
    /// only if no trace is recorded.
    fn step_with(&mut self, input: Input, out: &mut Vec<Effect>) {
        self.step(&input, out);
    }
    /// Like [`step_with`](AnyCore::step_with), when the next input is a proposal. The core may send
    /// no entries now, so that the proposal's step sends them all in one message.
    fn step_before_proposal(&mut self, input: Input, out: &mut Vec<Effect>) {
        self.step_with(input, out);
    }
    /// Returns the server's current state.
    fn state(&self) -> State;
    /// Returns the configuration that the server uses.
    fn membership(&self) -> &Membership;
    /// Returns the log. For a core in another process, it contains only the entries that the last
    /// step committed, unless the core was started with `whole_log`.
    fn log(&self) -> &Log;
    /// Returns the core's fields for inspection of a student's design, or `None` for a core in
    /// another process.
    fn fields(&self) -> Option<&dyn Debug> {
        None
    }
}

/// A newly started core and its first effects.
pub type StartedCore = (Box<dyn AnyCore>, Vec<Effect>);

impl AnyCore for Core {
    fn step(&mut self, input: &Input, out: &mut Vec<Effect>) {
        // These hooks serve failure reports: `inspect` captures the core's fields before and after
        // the step, and `handling` adds the input to the message of a panic.
        labrpc::inspect(Some(input), self);
        labrpc::handling(|| input.to_string(), || Core::step(self, input.clone(), out));
        labrpc::inspect(None, self);
    }

    fn step_with(&mut self, input: Input, out: &mut Vec<Effect>) {
        Core::step(self, input, out);
    }

    fn step_before_proposal(&mut self, input: Input, out: &mut Vec<Effect>) {
        batching::step_before_proposal(self, input, out);
    }

    fn state(&self) -> State {
        Core::state(self)
    }

    fn membership(&self) -> &Membership {
        Core::membership(self)
    }

    fn log(&self) -> &Log {
        Core::log(self)
    }

    fn fields(&self) -> Option<&dyn Debug> {
        Some(self)
    }
}

/// Calls `Core::step_before_proposal` if that method exists, and `Core::step` otherwise.
///
/// The kit's guided core has the method, but students may replace `Core` with their own design,
/// which does not. This file must compile with both. Rust prefers a type's inherent method to a
/// trait method of the same name, so the `Fallback` trait is used only if the inherent one is
/// missing. The separate module keeps [`AnyCore`] out of scope, whose method has that name too.
mod batching {
    use crate::core::{Core, Effect, Input};

    #[allow(dead_code, reason = "the guided core has the method")]
    trait Fallback {
        fn step_before_proposal(&mut self, input: Input, out: &mut Vec<Effect>);
    }

    impl Fallback for Core {
        fn step_before_proposal(&mut self, input: Input, out: &mut Vec<Effect>) {
            self.step(input, out);
        }
    }

    pub(super) fn step_before_proposal(core: &mut Core, input: Input, out: &mut Vec<Effect>) {
        // Resolves to the inherent method if there is one, and to `Fallback` otherwise.
        core.step_before_proposal(input, out);
    }
}

/// Starts a [`TestedCore`] for a driver in this process.
pub fn start_in_process(me: Server, config: Config, saved: Saved) -> StartedCore {
    match TestedCore::restore(me, config, saved) {
        (TestedCore::Rust(core), effects) => (Box::new(core), effects),
        (TestedCore::External(core), effects) => (core, effects),
    }
}

/// A handle to a core that is written in another language, and runs as a separate program.
pub trait ExternalCore: AnyCore + Debug {
    /// Returns a core in the same state.
    fn copy(&self) -> Box<dyn ExternalCore>;
    /// Returns all of the core's fields as text, by which cores are compared and hashed.
    fn fingerprint(&self) -> &str;
}

/// Starts an external core and appends its first effects to the vector. Returns `None` if the
/// current test uses the Rust core instead.
pub type StartExternal =
    fn(Server, &Config, &Saved, &mut Vec<Effect>) -> Option<Box<dyn ExternalCore>>;

static START_EXTERNAL: OnceLock<StartExternal> = OnceLock::new();

/// Makes this program start its cores with `start`. Only the tests of lab 2 do so.
pub fn use_external_cores(start: StartExternal) {
    START_EXTERNAL.get_or_init(|| start);
}

/// The core under test. It can be cloned, compared and hashed, which the exhaustive tests need in
/// order to branch from a state and to recognize states that they have already visited.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "searches copy it, and a box would slow them down")]
pub enum TestedCore {
    /// The core of this crate.
    Rust(Core),
    /// A core in another language.
    External(Box<dyn ExternalCore>),
}

impl TestedCore {
    /// Starts an external core if the current test uses one, and otherwise calls [`Core::restore`].
    pub fn restore(me: Server, config: Config, saved: Saved) -> (TestedCore, Vec<Effect>) {
        let mut effects = Vec::new();
        if let Some(start) = START_EXTERNAL.get()
            && let Some(core) = start(me, &config, &saved, &mut effects)
        {
            return (TestedCore::External(core), effects);
        }
        let (core, effects) = Core::restore(me, config, saved);
        (TestedCore::Rust(core), effects)
    }

    /// See [`Core::step`].
    pub fn step(&mut self, input: Input, out: &mut Vec<Effect>) {
        match self {
            TestedCore::Rust(core) => core.step(input, out),
            TestedCore::External(core) => core.step(&input, out),
        }
    }

    /// Fetches and caches an external core's fingerprint. Fetching can fail, so call this right
    /// after a step, where the failure is attributed to the core and not to a later comparison.
    pub fn prepare_comparison(&self) {
        if let TestedCore::External(core) = self {
            core.fingerprint();
        }
    }
}

impl Deref for TestedCore {
    type Target = dyn AnyCore;

    fn deref(&self) -> &Self::Target {
        match self {
            TestedCore::Rust(core) => core,
            TestedCore::External(core) => &**core,
        }
    }
}

impl Clone for Box<dyn ExternalCore> {
    fn clone(&self) -> Self {
        self.copy()
    }
}

impl PartialEq for Box<dyn ExternalCore> {
    fn eq(&self, other: &Self) -> bool {
        (self.state(), self.log(), self.fingerprint())
            == (other.state(), other.log(), other.fingerprint())
    }
}

impl Eq for Box<dyn ExternalCore> {}

impl Hash for Box<dyn ExternalCore> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.fingerprint().hash(hasher);
    }
}

/// Sends a request to the process that runs the core and returns the response.
pub type CoreTransport = Box<dyn FnMut(&[u8]) -> Vec<u8>>;

/// The first request, which starts the core. Every later request is an [`Input`].
#[derive(Serialize, Deserialize)]
struct StartRequest<'a> {
    me: Server,
    config: Cow<'a, Config>,
    saved: Cow<'a, Saved>,
    /// See [`start_isolated`].
    whole_log: bool,
}

/// The response to one request.
#[derive(Serialize, Deserialize)]
struct Response {
    effects: Vec<Effect>,
    /// The state after the step.
    state: State,
    /// The configuration, if it has changed.
    membership: Option<Membership>,
    /// The part of the log that the driver needs, if any.
    log: Option<Log>,
}

/// The driver's proxy for a core in another process.
struct RemoteCore {
    me: Server,
    transport: CoreTransport,
    state: State,
    membership: Membership,
    log: Log,
}

/// Starts a core in the process behind `transport`. With `whole_log`, every response contains the
/// complete log, for callers that inspect more of it than the driver does. A large command is left
/// empty in that log, except in the step that commits it.
pub fn start_isolated(
    me: Server,
    config: &Config,
    saved: &Saved,
    whole_log: bool,
    mut transport: CoreTransport,
) -> StartedCore {
    let request =
        StartRequest { me, config: Cow::Borrowed(config), saved: Cow::Borrowed(saved), whole_log };
    let answer = transport(&encode(&request));
    let Response { effects, state, membership, log } = decode_response(me, &answer);
    let membership = membership.unwrap_or_default();
    let log = log.unwrap_or_default();
    (Box::new(RemoteCore { me, transport, state, membership, log }), effects)
}

fn decode_response(me: Server, answer: &[u8]) -> Response {
    decode(answer).unwrap_or_else(|_| {
        panic!("{}", labrpc::invalid_output_message(me, "its response cannot be decoded"))
    })
}

impl AnyCore for RemoteCore {
    fn step(&mut self, input: &Input, out: &mut Vec<Effect>) {
        let Response { mut effects, state, membership, log } =
            decode_response(self.me, &(self.transport)(&encode(input)));
        self.state = state;
        self.log = log.unwrap_or_default();
        if let Some(membership) = membership {
            self.membership = membership;
        }
        out.append(&mut effects);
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
}

/// The remote side: runs a core and answers the driver's requests. The first request starts the
/// core.
#[derive(Default)]
pub struct CoreServer(Responder<Core>);

impl CoreServer {
    /// Answers one request.
    ///
    /// # Panics
    /// Panics if the request cannot be decoded or if the core panics.
    pub fn answer(&mut self, request: &[u8]) -> Vec<u8> {
        self.0.answer(request, |me, config, saved| {
            let (core, effects) = Core::restore(me, config, saved);
            (Box::new(core), effects)
        })
    }
}

/// Like [`CoreServer`], for a [`TestedCore`]. It is a separate type because it is not `Send`.
#[derive(Default)]
pub struct TestedCoreServer(Responder<dyn AnyCore>);

impl TestedCoreServer {
    /// See [`CoreServer::answer`].
    pub fn answer(&mut self, request: &[u8]) -> Vec<u8> {
        self.0.answer(request, start_in_process)
    }
}

struct Responder<C: ?Sized> {
    /// `None` until the first request.
    core: Option<Box<C>>,
    /// See [`start_isolated`].
    whole_log: bool,
    /// The configuration that was last sent to the driver.
    last_membership: Membership,
}

impl<C: ?Sized> Default for Responder<C> {
    fn default() -> Self {
        Responder { core: None, whole_log: false, last_membership: Membership::default() }
    }
}

impl<C: AnyCore + ?Sized> Responder<C> {
    fn answer(
        &mut self,
        request: &[u8],
        start: impl FnOnce(Server, Config, Saved) -> (Box<C>, Vec<Effect>),
    ) -> Vec<u8> {
        let previous_commit = self.core.as_ref().map_or(0, |core| core.state().commit_index);
        let mut effects = Vec::new();
        let mut log = None;

        // The first request starts the core, and every later one is an input.
        let core = match &mut self.core {
            None => {
                let StartRequest { me, config, saved, whole_log } =
                    decode(request).expect("the driver's first request starts the core");
                self.whole_log = whole_log;
                let (core, first_effects) = start(me, config.into_owned(), saved.into_owned());
                effects = first_effects;
                self.core.insert(core)
            }
            Some(core) => {
                let input = decode(request).expect("the driver sends a valid input");
                log = step_for_driver(core.as_mut(), input, &mut effects);
                core
            }
        };
        if self.whole_log {
            log = Some(abridged_log(core.as_ref(), previous_commit));
        }

        // Send the configuration only if it has changed.
        let mut membership = None;
        if *core.membership() != self.last_membership {
            self.last_membership = core.membership().clone();
            membership = Some(self.last_membership.clone());
        }
        encode(&Response { effects, state: core.state(), membership, log })
    }
}

/// Steps a core, and returns the part of its log that the driver reads after this step.
fn step_for_driver(
    core: &mut (impl AnyCore + ?Sized),
    input: Input,
    effects: &mut Vec<Effect>,
) -> Option<Log> {
    let previous_commit = core.state().commit_index;
    let snapshot_index = match input {
        Input::Snapshot { index, .. } => Some(index),
        _ => None,
    };
    core.step_with(input, effects);

    match snapshot_index {
        // After a snapshot, the driver also reads the last entry that the snapshot covers.
        Some(index) => Some(committed_since(core, previous_commit.min(index))),
        None if core.state().commit_index > previous_commit => {
            Some(committed_since(core, previous_commit))
        }
        None => None,
    }
}

/// Returns the whole log with its large commands emptied, so that a response does not take
/// megabytes. Commands that were committed after `previous_commit` stay, because the driver reads
/// them.
fn abridged_log(core: &(impl AnyCore + ?Sized), previous_commit: Index) -> Log {
    const MAX_COMMAND_BYTES: usize = 4_096;
    let log = core.log();
    let newly_committed = previous_commit + 1..=core.state().commit_index;
    let mut entries = Vec::new();
    for (entry, index) in log.entries().iter().zip(log.base().0 + 1..) {
        let is_large = entry.command.as_ref().is_some_and(|bytes| bytes.len() > MAX_COMMAND_BYTES);
        if is_large && !newly_committed.contains(&index) {
            entries.push(Entry { term: entry.term, command: Some(Vec::new()) });
        } else {
            entries.push(entry.clone());
        }
    }
    Log::after(log.base(), entries)
}

/// Returns the committed entries after `from`, as a log that starts there or at the end of the
/// snapshot.
fn committed_since(core: &(impl AnyCore + ?Sized), from: Index) -> Log {
    let log = core.log();
    let from = from.max(log.base().0);
    let entries =
        (from + 1..=core.state().commit_index).map_while(|index| log.entry(index).cloned());
    Log::after((from, log.term_at(from).unwrap_or(0)), entries.collect())
}
