//! The process of a program: executes the proxy's requests.

use super::message::{self, Action, Command, Request, SETUP_PREFIX, Setup};
use super::tasks::{self, Kind, act};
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

/// Returns the handler for a new process. The first request decides what the process is for.
pub(super) fn new_handler() -> RequestHandler {
    let mut handler: Option<RequestHandler> = None;
    Box::new(move |request| {
        if let (None, Some(setup)) = (&handler, request.strip_prefix(SETUP_PREFIX)) {
            handler = Some(start(decode(setup).expect("the proxy sends a valid setup")));
            return Vec::new();
        }
        handler.get_or_insert_with(Programs::get().fallback)(request)
    })
}

/// Records printed text, in order with the other actions. Returns false if this is not a guest.
pub(in crate::process) fn capture_print(text: &str) -> bool {
    tasks::with(|tasks| {
        // An incomplete line ends with its turn.
        tasks.may_continue.set(false);
        tasks.is_started.get().then(|| act(Action::Print(text.to_owned()))).is_some()
    })
}

/// Returns the response for a turn that cannot be completed, if this is a guest.
pub(in crate::process) fn interrupt() -> Option<Vec<u8>> {
    tasks::with(|tasks| {
        let mut actions = tasks.actions.try_borrow_mut().ok().filter(|_| tasks.is_started.get())?;
        actions.truncate(MAX_LAST_ACTIONS);
        actions.push(Action::Interrupted);
        Some(encode(&*actions))
    })
}

/// Returns the function of tokio's that the code has called, although it cannot be simulated.
pub(in crate::process) fn take_refused_call() -> Option<(Refused, &'static Location<'static>)> {
    tasks::with(|tasks| tasks.refused_call.take())
}

fn start(setup: Setup) -> RequestHandler {
    let host = host::start(setup);
    let recorder = host.recorder().clone();
    let handlers: Rc<RefCell<BTreeMap<&str, Rc<dyn Handler>>>> = Rc::default();
    let registry = handlers.clone();
    let environment = Environment {
        host,
        dial: Rc::new(host::dial),
        serve: Rc::new(move |service, handler| {
            act(Action::Serve(service.to_owned()));
            registry.borrow_mut().insert(service, handler);
        }),
    };
    let mut program: Option<Rc<dyn Any>> = None;
    tasks::with(|tasks| tasks.is_started.set(true));
    Box::new(move |request| {
        let Request { now, last_record, completed, may_continue, command } =
            decode(request).expect("the proxy sends valid requests");
        recorder.resume_after(last_record);
        tasks::with(|tasks| {
            // Only now, because a misuse ends the process after its turn.
            tasks.actions.borrow_mut().clear();
            tasks.now.set(now);
            tasks.may_continue.set(may_continue);
            completed.into_iter().for_each(|(id, result)| tasks.complete(id, result));
            match command {
                Command::Call { task, function, argument } => {
                    let mut entries = Programs::get().entries.iter().copied().flatten();
                    let entry = entries.find(|entry| entry.name() == function);
                    let entry = entry.unwrap_or_else(|| panic!("`{function}` is not offered"));
                    let (environment, program) = (&environment, &mut program);
                    tasks.current_task.set(task);
                    let future = entry.call(Call { environment, program, argument: &argument });
                    tasks.add_task(task, Kind::Function, future);
                    tasks.run(task);
                }
                Command::Handle { task, service, request } => {
                    let response = handlers.borrow()[&*service].handle(message::unpack(request));
                    tasks.add_task(
                        task,
                        Kind::Handler,
                        Box::pin(async { encode(&response.await.map(message::pack)) }),
                    );
                    tasks.run(task);
                }
                Command::Poll(task) => tasks.run(task),
                Command::Cancel(task) => tasks.remove_task(task),
                Command::DropProgram => program = None,
            }
            tasks.drop_unused_alarms();
            message::encode(&*tasks.actions.borrow())
        })
    })
}
