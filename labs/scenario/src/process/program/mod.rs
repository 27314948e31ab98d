//! The code of one incarnation of a server or client, as a scenario sees it.
//!
//! A scenario never calls students' code directly. It starts a [`Program`] and calls its
//! [`Function`]s. Usually those are plain calls. With `--cores`, the program runs in its own
//! process (`guest`), in lockstep with a `proxy` in this one, which owns the clock, the network,
//! the disk and the trace.
//!
//! Invariant: both ways give the same trace, unless the code shares state between nodes or depends
//! on the system's random numbers or on hash order.
//!
//! Decision: the executor of this process schedules the guest's tasks. Rejected: running a guest
//! until it is idle, which would reorder its tasks and the scenario's.

mod guest;
mod host;
mod message;
mod proxy;
mod tasks;
mod waits;

pub(super) use guest::{capture_print, interrupt, take_refused_call};

use super::{RequestHandler, connect, reject};
use labrpc::{Handler, Host, LocalBoxFuture, Wire, decode, encode};
use labrpc_sim::{ExternalNode, Sim};
use proxy::Remote;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::Any;
use std::rc::Rc;
use std::sync::{Mutex, OnceLock, PoisonError};
use tracecheck_schema::{Event, Node, Server};

/// The limits for the names of students' own services, which are never freed.
const MAX_SERVICES: usize = 100;
const MAX_NAME_BYTES: usize = 1_000;

/// Opens a connection to a service on a server.
pub type Dial = Rc<dyn Fn(Server, &'static str) -> Rc<dyn Wire>>;
/// Registers the handler of a service.
pub type Serve = Rc<dyn Fn(&'static str, Rc<dyn Handler>)>;

/// Everything that a program can use.
#[derive(Clone)]
pub struct Environment {
    /// The node's host.
    pub host: Rc<dyn Host>,
    /// Connects the node to servers.
    pub dial: Dial,
    /// Lets the node handle calls.
    pub serve: Serve,
}

/// Creates a program of type `P` from an argument.
pub struct Start<P, A> {
    /// A unique name.
    pub name: &'static str,
    /// The code.
    pub run: fn(Environment, A) -> P,
}

/// A function of a program.
pub struct Function<P, A, R> {
    /// A unique name.
    pub name: &'static str,
    /// The code.
    pub run: fn(&P, A) -> R,
}

/// A function of a program that takes virtual time.
pub struct AsyncFunction<P, A, R> {
    /// A unique name.
    pub name: &'static str,
    /// The code.
    pub run: fn(Rc<P>, A) -> LocalBoxFuture<'static, R>,
}

/// What another process can start or call: a [`Start`], [`Function`] or [`AsyncFunction`].
pub trait Entry: Sync {
    /// Returns the name.
    fn name(&self) -> &'static str;

    /// Runs the code, and encodes its result.
    fn call(&self, call: Call<'_>) -> LocalBoxFuture<'static, Vec<u8>>;
}

/// A call that has arrived in a program's process.
pub struct Call<'a> {
    environment: &'a Environment,
    program: &'a mut Option<Rc<dyn Any>>,
    argument: &'a [u8],
}

impl Call<'_> {
    fn program<P: 'static>(&self) -> Rc<P> {
        let program = self.program.clone().and_then(|program| program.downcast().ok());
        program.expect("the function belongs to the program that was started")
    }

    fn argument<A: DeserializeOwned>(&self) -> A {
        decode(self.argument).expect("the judging program sends valid arguments")
    }
}

impl<P: 'static, A: DeserializeOwned> Entry for Start<P, A> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn call(&self, call: Call<'_>) -> LocalBoxFuture<'static, Vec<u8>> {
        *call.program = Some(Rc::new((self.run)(call.environment.clone(), call.argument())));
        Box::pin(std::future::ready(Vec::new()))
    }
}

impl<P: 'static, A: DeserializeOwned, R: Serialize> Entry for Function<P, A, R> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn call(&self, call: Call<'_>) -> LocalBoxFuture<'static, Vec<u8>> {
        Box::pin(std::future::ready(encode(&(self.run)(&call.program(), call.argument()))))
    }
}

impl<P: 'static, A: DeserializeOwned, R: Serialize + 'static> Entry for AsyncFunction<P, A, R> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn call(&self, call: Call<'_>) -> LocalBoxFuture<'static, Vec<u8>> {
        let result = (self.run)(call.program(), call.argument());
        Box::pin(async move { encode(&result.await) })
    }
}

/// The programs of a test target.
pub struct Programs {
    /// The names of the services that they provide and call. The list is empty if students name
    /// the services themselves. Such programs also record `tracing` events.
    pub services: &'static [&'static str],
    /// All their starts and functions.
    pub entries: &'static [&'static [&'static dyn Entry]],
    /// Handles the connections that are not for a program.
    pub fallback: fn() -> RequestHandler,
}

static PROGRAMS: OnceLock<&'static Programs> = OnceLock::new();

impl Programs {
    /// Lets these programs run in processes of their own. Call it before the harness's `main`.
    pub fn offer(&'static self) {
        PROGRAMS.get_or_init(|| self);
    }

    /// Returns the handler for a new process, if the test target has offered programs.
    pub(crate) fn new_handler() -> Option<fn() -> RequestHandler> {
        PROGRAMS.get().map(|_| guest::new_handler as _)
    }

    fn get() -> &'static Programs {
        PROGRAMS.get().expect("a test target offers its programs before it starts any")
    }

    /// Returns the static name of a service that a guest has named, or `None` if it is not allowed.
    /// Names that students choose are leaked on first use, up to a limit.
    fn service(name: &str) -> Option<&'static str> {
        static NAMES: Mutex<Vec<&str>> = Mutex::new(Vec::new());
        if !Programs::are_student_defined() {
            return Programs::get().services.iter().copied().find(|service| *service == name);
        }

        let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
        if !names.contains(&name) && names.len() < MAX_SERVICES && name.len() <= MAX_NAME_BYTES {
            names.push(name.to_owned().leak());
        }
        names.iter().copied().find(|known| *known == name)
    }

    /// Whether students design the services and the events.
    fn are_student_defined() -> bool {
        Programs::get().services.is_empty()
    }
}

/// Returns whether programs run in processes of their own.
pub fn is_apart() -> bool {
    super::uses_separate_processes()
}

/// A running program of type `P`. It is dropped with its last clone; its tasks continue.
pub struct Program<P> {
    sim: Sim,
    node: Node,
    place: Rc<OnNode<Place<P>>>,
}

/// Where a program runs: in this process, or in its own.
enum Place<P> {
    Local(Rc<P>),
    Remote(Remote),
}

impl<P> Clone for Program<P> {
    fn clone(&self) -> Self {
        Program { sim: self.sim.clone(), node: self.node, place: self.place.clone() }
    }
}

/// Wraps a value whose destructor is a node's code. When the scenario drops the wrapper, the value
/// is dropped in that node's context, so that its effects are attributed to the node.
struct OnNode<T> {
    node: ExternalNode,
    value: Option<T>,
}

impl<T> Drop for OnNode<T> {
    fn drop(&mut self) {
        if self.node.can_run() {
            self.node.run(|| self.value = None);
        }
    }
}

impl<P> Program<P> {
    /// Starts a program on a node. No other program may have used this host's disk or draws.
    pub fn start<A: Serialize>(
        sim: &Sim,
        host: Rc<dyn Host>,
        dial: Dial,
        start: &Start<P, A>,
        argument: A,
    ) -> Program<P> {
        let node = host.recorder().node();
        let world = sim.clone();
        let serve = Rc::new(move |service, handler| world.serve(node, service, handler));
        let environment = Environment { host, dial, serve };
        let place = sim.on_sync(node, || match connect(sim.seed()) {
            None => Place::Local(Rc::new((start.run)(environment, argument))),
            Some(transport) => {
                let remote = Remote::new(sim.external_node(node), environment, transport);
                remote.call(start.name, encode(&argument));
                Place::Remote(remote)
            }
        });
        let place = Rc::new(OnNode { node: sim.external_node(node), value: Some(place) });
        Program { sim: sim.clone(), node, place }
    }

    fn place(&self) -> &Place<P> {
        self.place.value.as_ref().expect("only the destructor takes the value")
    }

    /// Calls a function.
    pub fn call<A: Serialize, R: DeserializeOwned>(
        &self,
        function: &Function<P, A, R>,
        argument: A,
    ) -> R {
        self.sim.on_sync(self.node, || match self.place() {
            Place::Local(program) => (function.run)(program, argument),
            Place::Remote(remote) => decode_result(&remote.call(function.name, encode(&argument))),
        })
    }

    /// Calls a function of the kit that changes nothing and reads no clock. Scenarios poll these,
    /// so a program in another process is asked only if it has run since the last time.
    pub fn observe<R: DeserializeOwned>(&self, function: &Function<P, (), R>) -> R {
        match self.place() {
            Place::Local(program) => (function.run)(program, ()),
            Place::Remote(remote) => {
                self.sim.on_sync(self.node, || decode_result(&remote.observe(function.name)))
            }
        }
    }

    /// Calls a function, which runs whenever this future is polled.
    pub async fn call_async<A: Serialize, R: DeserializeOwned + 'static>(
        &self,
        function: &AsyncFunction<P, A, R>,
        argument: A,
    ) -> R {
        let future: LocalBoxFuture<'_, R> = match self.place() {
            Place::Local(program) => (function.run)(program.clone(), argument),
            Place::Remote(remote) => {
                let call = remote.call_async(function.name, encode(&argument));
                Box::pin(async { decode_result(&call.await) })
            }
        };
        let mut call = OnNode { node: self.sim.external_node(self.node), value: Some(future) };
        self.sim.on(self.node, call.value.as_mut().expect("it has just been set")).await
    }

    /// Passes `is_true` each event that a program in another process reports from now on. If it
    /// returns false, the event counts as forged and the run ends. Returns whether the program is
    /// in another process; if not, this does nothing.
    pub fn audit(&self, is_true: impl FnMut(&Event) -> bool + 'static) -> bool {
        let Place::Remote(remote) = self.place() else { return false };
        remote.audit(Box::new(is_true));
        true
    }

    /// Ends the run, because the program's process has made a false claim. The description
    /// continues the words "s1's process".
    pub fn reject(&self, description: &'static str) -> ! {
        self.sim.on_sync(self.node, || reject(description))
    }

    /// Returns the size of the disk in bytes when a sync last completed, if the program is in
    /// another process.
    pub fn synced_bytes(&self) -> Option<u64> {
        let Place::Remote(remote) = self.place() else { return None };
        Some(remote.synced_bytes())
    }
}

fn decode_result<R: DeserializeOwned>(bytes: &[u8]) -> R {
    decode(bytes).unwrap_or_else(|_| reject(message::INVALID_RESPONSE))
}
