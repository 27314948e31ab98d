//! The *guest*: a process in which one student-written server or client (a *program*) runs.
//!
//! The simulation runs in another process, where a *proxy* stands for the program. The proxy sends
//! one request at a time. The guest executes it, which is one *turn*, and responds with the
//! [`Action`]s that the code has taken, such as sending a message or writing to the disk.

use super::message::{self, Action, CallError, Command, Request, SETUP_PREFIX, Setup};
use super::tasks::{self, Kind, Tasks, act};
use super::{Call, Environment, Programs, host};
use crate::process::RequestHandler;
use labrpc::{Handler, decode, encode};
use labrpc_sim::Refused;
use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::Location;
use std::rc::Rc;

/// Maximum number of actions kept from a turn that ends the process, perhaps in an endless loop.
const MAX_LAST_ACTIONS: usize = 10_000;

/// Returns the handler for a new process. If the first request is a [`Setup`], the process becomes
/// a guest. Otherwise all its requests go to [`Programs::fallback`].
pub(super) fn new_handler() -> RequestHandler {
    let mut handler: Option<RequestHandler> = None;
    Box::new(move |request| {
        if handler.is_none()
            && let Some(setup) = request.strip_prefix(SETUP_PREFIX)
        {
            let mut guest = Guest::start(decode(setup).expect("the proxy sends a valid setup"));
            handler = Some(Box::new(move |request| guest.run_turn(request)));
            return Vec::new();
        }
        handler.get_or_insert_with(Programs::get().fallback)(request)
    })
}

/// Records printed text, in order with the other actions. Returns false if this is not a guest.
pub(in crate::process) fn capture_print(text: &str) -> bool {
    tasks::with(|tasks| {
        // Poll no further task in this turn, because an incomplete line ends only with the turn.
        tasks.may_continue.set(false);
        if !tasks.is_started.get() {
            return false;
        }
        act(Action::Print(text.to_owned()));
        true
    })
}

/// Returns the response for a turn that cannot be completed, if this is a guest.
pub(in crate::process) fn interrupt() -> Option<Vec<u8>> {
    tasks::with(|tasks| {
        if !tasks.is_started.get() {
            return None;
        }
        let mut actions = tasks.actions.try_borrow_mut().ok()?;
        actions.truncate(MAX_LAST_ACTIONS);
        actions.push(Action::Interrupted);
        Some(encode(&*actions))
    })
}

/// Returns the tokio function that the code has called, although it cannot be simulated.
pub(in crate::process) fn take_refused_call() -> Option<(Refused, &'static Location<'static>)> {
    tasks::with(|tasks| tasks.refused_call.take())
}

/// A program, and what it has registered.
struct Guest {
    environment: Environment,
    /// The handler of each service.
    handlers: Rc<RefCell<BTreeMap<&'static str, Rc<dyn Handler>>>>,
    /// `None` until the program has started, and after it has been dropped.
    program: Option<Rc<dyn Any>>,
}

impl Guest {
    fn start(setup: Setup) -> Guest {
        let handlers = Rc::new(RefCell::new(BTreeMap::new()));
        let registry = handlers.clone();
        let environment = Environment {
            host: host::start(setup),
            dial: Rc::new(host::dial),
            serve: Rc::new(move |service, handler| {
                act(Action::Serve(service.to_owned()));
                registry.borrow_mut().insert(service, handler);
            }),
        };
        tasks::with(|tasks| tasks.is_started.set(true));
        Guest { environment, handlers, program: None }
    }

    /// Executes one request of the proxy, and returns the encoded actions.
    fn run_turn(&mut self, request: &[u8]) -> Vec<u8> {
        let Request { now, last_record, completed, may_continue, command } =
            decode(request).expect("the proxy sends valid requests");
        self.environment.host.recorder().resume_after(last_record);
        tasks::with(|tasks| {
            // Clear the previous turn's actions only now. A misuse ends the process after its turn,
            // and `interrupt` still needs them then.
            tasks.actions.borrow_mut().clear();

            // Catch up with the proxy.
            tasks.now.set(now);
            tasks.may_continue.set(may_continue);
            for (id, result) in completed {
                tasks.complete(id, result);
            }

            self.execute(command, tasks);
            tasks.drop_unused_alarms();
            message::encode(&*tasks.actions.borrow())
        })
    }

    fn execute(&mut self, command: Command, tasks: &Tasks) {
        match command {
            Command::Call { task, function, argument } => {
                let mut entries = Programs::get().entries.iter().copied().flatten();
                let entry = entries.find(|entry| entry.name() == function);
                let entry = entry.unwrap_or_else(|| panic!("`{function}` is not offered"));
                tasks.current_task.set(task);
                let future = entry.call(Call {
                    environment: &self.environment,
                    program: &mut self.program,
                    argument: &argument,
                });
                tasks.add_task(task, Kind::Function, future);
                tasks.run(task);
            }
            Command::Handle { task, service, request } => {
                let response = self.handlers.borrow()[&*service].handle(message::unpack(request));
                let future = Box::pin(async {
                    encode(&response.await.map(message::pack).map_err(CallError))
                });
                tasks.add_task(task, Kind::Handler, future);
                tasks.run(task);
            }
            Command::Poll(task) => tasks.run(task),
            Command::Cancel(task) => tasks.remove_task(task),
            Command::DropProgram => self.program = None,
        }
    }
}
