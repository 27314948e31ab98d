//! The judging side of a program in another process. It has a task for each of the guest's tasks,
//! and performs the guest's actions on the node's simulated host.
//!
//! The *guest* is the program's process. In each *turn*, the proxy sends it one command and
//! receives its actions. A *wait* is a sleep, a sync or a call that the guest has started.
//!
//! Invariant: the guest is not trusted. Whatever it sends, it acts only as its own node, and only
//! while that incarnation is alive.

use super::message::{
    self, Action, CallResult, Command, CompactEvent, ID_STEP, INVALID_RESPONSE, PROXY_ID_BASE,
    Request, SETUP_PREFIX, Setup, TaskId,
};
use super::waits::{WaitFuture, Waits};
use super::{Environment, Programs, decode_result};
use crate::process::{RequestHandler, reject};
use labrpc::{Handler, LocalBoxFuture, Packet, encode};
use labrpc_sim::{ExternalNode, IdleTask};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use tarpc::ServerError;
use tracecheck_schema::{Event, KitEvent, Line, Node, Stamp, State, Trace, read_line};

/// Returns whether an event that the guest reports has really happened.
type Audit = Box<dyn FnMut(&Event) -> bool>;

/// The scenario's handle. Dropping it drops the program.
pub(super) struct Remote {
    proxy: Rc<Proxy>,
}

struct Proxy {
    node: ExternalNode,
    environment: Environment,
    /// Sends a request to the guest, and blocks until it responds.
    transport: RefCell<RequestHandler>,
    tasks: RefCell<BTreeMap<TaskId, Task>>,
    /// The last task ID that the proxy has chosen.
    last_task: Cell<TaskId>,
    waits: Waits,
    /// The last observation, unless the guest has run since.
    observation: RefCell<Option<Observation>>,
    audit: RefCell<Audit>,
    /// The size of the disk when a sync last completed.
    synced_bytes: Cell<u64>,
}

/// The cached result of a function that changes nothing.
struct Observation {
    function: &'static str,
    result: Rc<[u8]>,
}

enum Task {
    /// The guest has spawned it.
    Spawned(IdleTask),
    /// A future in this process waits for its result.
    Awaited(Waker),
    /// It has ended with this result, which the future has not taken yet.
    Finished(Vec<u8>),
}

/// Which tasks the guest may poll in a turn.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TurnScope {
    /// Only the command's task, because the caller has more to do afterwards.
    OneTask,
    /// Also the tasks that it wakes, provided that nothing else could run before them.
    WokenTasks,
}

impl Remote {
    /// Sends the node's initial state to a new process.
    pub(super) fn new(
        node: ExternalNode,
        environment: Environment,
        mut transport: RequestHandler,
    ) -> Remote {
        let host = &environment.host;
        let records = host.disk().read().expect("a simulated disk can be read");
        let setup = Setup {
            position: host.recorder().position(),
            is_recorded: host.recorder().is_enabled(),
            stream_keys: node.stream_keys(),
            records: records.into_iter().map(|(number, record)| (number, record.into())).collect(),
            last_written: node.last_written(),
        };
        transport(&[SETUP_PREFIX, &encode(&setup)].concat());

        let proxy = Proxy {
            node,
            environment,
            transport: RefCell::new(transport),
            tasks: RefCell::default(),
            last_task: Cell::new(PROXY_ID_BASE),
            waits: Waits::default(),
            observation: RefCell::default(),
            audit: RefCell::new(Box::new(|_| true)),
            synced_bytes: Cell::new(0),
        };
        Remote { proxy: Rc::new(proxy) }
    }

    /// Calls a function that must finish within one turn.
    pub(super) fn call(&self, function: &str, argument: Vec<u8>) -> Vec<u8> {
        let mut call = self.call_async(function, argument);
        match Pin::new(&mut call).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result,
            Poll::Pending => reject(INVALID_RESPONSE),
        }
    }

    pub(super) fn call_async(&self, function: &str, argument: Vec<u8>) -> RemoteTask {
        let id = self.proxy.new_task_id();
        let start = Command::Call { task: id, function: function.to_owned(), argument };
        RemoteTask::new(&self.proxy, id, start, TurnScope::OneTask)
    }

    /// Calls a function that changes nothing, unless its result is cached.
    pub(super) fn observe(&self, function: &'static str) -> Rc<[u8]> {
        let cached = self.proxy.observation.take();
        let result = match cached {
            Some(cached) if cached.function == function => cached.result,
            _ => self.call(function, Vec::new()).into(),
        };
        self.proxy.observation.replace(Some(Observation { function, result: result.clone() }));
        result
    }

    pub(super) fn audit(&self, audit: Audit) {
        *self.proxy.audit.borrow_mut() = audit;
    }

    pub(super) fn synced_bytes(&self) -> u64 {
        self.proxy.synced_bytes.get()
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.proxy.run_destructor(Command::DropProgram);
    }
}

/// A task of the guest whose result this process waits for. Dropping it cancels the task.
pub(super) struct RemoteTask {
    proxy: Rc<Proxy>,
    id: TaskId,
    /// The command that creates the task, until it is sent.
    start: Option<Command>,
    scope: TurnScope,
}

impl RemoteTask {
    fn new(proxy: &Rc<Proxy>, id: TaskId, start: Command, scope: TurnScope) -> Self {
        RemoteTask { proxy: proxy.clone(), id, start: Some(start), scope }
    }

    fn take_result(&self) -> Option<Vec<u8>> {
        let mut tasks = self.proxy.tasks.borrow_mut();
        let Some(Task::Finished(result)) = tasks.get_mut(&self.id) else { return None };
        let result = std::mem::take(result);
        tasks.remove(&self.id);
        Some(result)
    }
}

impl Future for RemoteTask {
    type Output = Vec<u8>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Vec<u8>> {
        // The task may have finished in another task's turn.
        if let Some(result) = self.take_result() {
            return Poll::Ready(result);
        }

        let command = self.start.take().unwrap_or(Command::Poll(self.id));
        self.proxy.tasks.borrow_mut().insert(self.id, Task::Awaited(cx.waker().clone()));
        self.proxy.run_turn(command, self.scope);
        self.take_result().map_or(Poll::Pending, Poll::Ready)
    }
}

impl Drop for RemoteTask {
    fn drop(&mut self) {
        let task = self.proxy.tasks.borrow_mut().remove(&self.id);
        if let Some(Task::Awaited(_)) = task {
            self.proxy.run_destructor(Command::Cancel(self.id));
        }
    }
}

/// Passes the requests for one service to the guest.
struct RemoteHandler {
    proxy: Rc<Proxy>,
    service: &'static str,
}

impl Handler for RemoteHandler {
    fn handle(
        &self,
        request: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, ServerError>> {
        let id = self.proxy.new_task_id();
        let service = self.service.to_owned();
        let start = Command::Handle { task: id, service, request: message::pack(request) };
        let task = RemoteTask::new(&self.proxy, id, start, TurnScope::WokenTasks);

        // The guest must not choose the sender of its response.
        let from = self.proxy.id();
        Box::pin(async move {
            let response = decode_result::<CallResult>(&task.await).map_err(|error| error.0)?;
            Ok(Packet { from, ..message::unpack(response) })
        })
    }
}

impl Proxy {
    fn id(&self) -> Node {
        self.environment.host.recorder().node()
    }

    fn new_task_id(&self) -> TaskId {
        self.last_task.set(self.last_task.get() + ID_STEP);
        self.last_task.get()
    }

    /// Runs a destructor in the guest, unless it can have no effect.
    fn run_destructor(self: &Rc<Self>, command: Command) {
        if self.node.can_run() {
            self.run_turn(command, TurnScope::OneTask);
        }
    }

    /// Sends a command to the guest, and performs the actions in its response.
    fn run_turn(self: &Rc<Self>, command: Command, scope: TurnScope) {
        // The turn may change what was observed.
        self.observation.take();

        let host = &self.environment.host;
        let request = message::encode(&Request {
            now: host.now(),
            last_record: host.recorder().position().seq,
            completed: self.waits.take_completed(),
            may_continue: scope == TurnScope::WokenTasks && self.node.runs_alone(),
            command,
        });
        let response = self.transport.borrow_mut()(&request);

        // An action can crash the node. Those that follow it must have no effect on the world.
        for action in decode_result::<Vec<Action>>(&response) {
            if self.node.is_alive() || matches!(action, Action::Finish(..) | Action::Interrupted) {
                self.perform(action);
            }
        }
    }

    /// Performs one of the guest's actions. Ends the run if it is invalid.
    fn perform(self: &Rc<Self>, action: Action) {
        let Environment { host, dial, serve } = &self.environment;
        match action {
            Action::Record { event: CompactEvent(event), state, cause } => {
                self.record(event, state, cause);
            }
            Action::Traced(line) => match read_line(&line, false) {
                Ok(Line::Record(record)) => self.record(record.event, None, record.cause),
                _ => reject(INVALID_RESPONSE),
            },
            Action::Print(text) => labrpc::print(format_args!("{text}"), true),
            Action::Serve(service) => {
                let service = known_service(&service);
                serve(service, Rc::new(RemoteHandler { proxy: self.clone(), service }));
            }

            // Tasks.
            Action::Spawn(id) => self.add_task(id),
            Action::Wake(id) => {
                if let Some(waker) = self.waker(id) {
                    waker.wake();
                }
            }
            Action::Finish(id, result) => self.finish_task(id, result),

            // Waits.
            Action::Sleep { id, until } => {
                self.waits.start(id, WaitFuture::Sleep(host.sleep_until(until)));
            }
            Action::Call { id, to, service, stamp, body } => {
                let wire = dial(to, known_service(&service));
                let call = wire.call(Packet { from: self.id(), stamp, body });
                self.waits.start(id, WaitFuture::Call(call));
            }
            Action::Await(id, task) => self.waits.set_waker(id, self.waker(task)),
            Action::Abandon(id) => self.waits.abandon(id),

            // The disk.
            Action::Write(record) => {
                host.disk().write(&record);
            }
            Action::ForgetBefore(number) => host.disk().forget_before(number),
            Action::Sync(id) => self.waits.start(id, WaitFuture::Sync(host.disk().sync())),
            Action::Synced(id) => {
                self.waits.finish_sync(id);
                self.synced_bytes.set(host.disk().size());
            }

            Action::Interrupted => {
                // Read the next frame, which says why the process has ended, and ends the run. If
                // the guest responds instead, its claim was false.
                self.transport.borrow_mut()(&[]);
                reject(INVALID_RESPONSE);
            }
        }
    }

    /// Adds an event of the guest to the trace. Ends the run if it is forged.
    fn record(&self, event: Event, state: Option<State>, cause: Option<Stamp>) {
        if !may_record(self.id(), &event) || !self.audit.borrow_mut()(&event) {
            reject("recorded an event that did not happen");
        }
        self.environment.host.recorder().record(event, state, cause);
    }

    /// Mirrors a task that the guest has spawned. Each poll of the mirror is a turn.
    fn add_task(self: &Rc<Self>, id: TaskId) {
        let proxy = self.clone();
        let task = self.node.add_task(Box::pin(poll_fn(move |_| {
            proxy.run_turn(Command::Poll(id), TurnScope::WokenTasks);
            Poll::Pending
        })));

        // The ID must be one of the guest's, and unused.
        if message::is_proxy_id(id) {
            reject(INVALID_RESPONSE);
        }
        let previous = self.tasks.borrow_mut().insert(id, Task::Spawned(task));
        if previous.is_some() {
            reject(INVALID_RESPONSE);
        }
    }

    fn finish_task(&self, id: TaskId, result: Vec<u8>) {
        let task = self.tasks.borrow_mut().remove(&id);
        match task {
            Some(Task::Spawned(task)) => self.node.remove_task(task),
            Some(Task::Awaited(_)) => {
                self.tasks.borrow_mut().insert(id, Task::Finished(result));
            }
            // A crash has dropped the task.
            _ if !self.node.is_alive() => {}
            _ => reject(INVALID_RESPONSE),
        }
    }

    fn waker(&self, id: TaskId) -> Option<Waker> {
        match self.tasks.borrow().get(&id)? {
            Task::Spawned(task) => Some(task.waker().clone()),
            Task::Awaited(waker) => Some(waker.clone()),
            Task::Finished(_) => None,
        }
    }
}

/// Returns the service that the guest has named. Ends the run if there is none.
fn known_service(name: &str) -> &'static str {
    Programs::service(name).unwrap_or_else(|| reject(INVALID_RESPONSE))
}

/// Returns whether an event is a node's to record, and not the scenario's or the network's.
fn may_record(node: Node, event: &Event) -> bool {
    match event {
        Event::Invoke { op, .. } | Event::Return { op, .. } => node == Node::Client(op.client_id),
        Event::SystemReady {}
        | Event::Told { .. }
        | Event::Lost { .. }
        | Event::RpcLost { .. }
        | Event::Cut { .. }
        | Event::Heal { .. }
        | Event::Pause { .. }
        | Event::Resume { .. }
        | Event::Crash { .. }
        | Event::FaultsEnd {}
        | Event::RunFailed { .. }
        | Event::RunEnd { .. }
        | Event::GroupFormed { .. }
        | Event::ControllerCrash {}
        | Event::ControllerCut { .. }
        | Event::ShardsSettled {} => false,
        // The kit's events say that a run is complete, or what an operation has returned.
        Event::Logged { name, .. } => {
            Programs::are_student_defined()
                && !KitEvent::is_reserved(name)
                && KitEvent::decode(event).is_none()
        }
        _ => Programs::are_student_defined() || event.action().trace() != Trace::Utrace,
    }
}
