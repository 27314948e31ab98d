//! A program in its own process: its tasks, and a host that turns every call into an action for the
//! proxy.
//!
//! The host never waits for the proxy. It therefore draws from its own copy of the node's random
//! streams, and reads its own copy of the disk.

use super::message::{
    Action, CallResult, Command, CompactEvent, Request, SETUP_PREFIX, Setup, TaskId, WaitId,
};
use super::{Call, Environment, Programs};
use crate::process::RequestHandler;
use labrpc::{Disk, Handler, Host, LocalBoxFuture, Packet, Recorder, Sink, Wire, decode, encode};
use labrpc_sim::{Refused, Stream, with_budget};
use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::panic::Location;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tarpc::client::RpcError;
use tokio::world::Alarm;
use tracecheck_schema::{Record, Server};

/// Maximum number of polls in one turn, so that the proxy's executor notices a livelock.
const MAX_POLLS: usize = 16;
/// Maximum number of actions kept from a turn that ends the process, perhaps in an endless loop.
const MAX_LAST_ACTIONS: usize = 10_000;

thread_local! {
    /// Wakers must be `Send`, so they cannot hold a reference to the guest.
    static GUEST: Guest = Guest::default();
}

#[derive(Default)]
struct Guest {
    is_started: Cell<bool>,
    now: Cell<Duration>,
    /// What the code has done in this turn.
    actions: RefCell<Vec<Action>>,
    may_continue: Cell<bool>,
    last_id: Cell<u64>,
    tasks: RefCell<BTreeMap<TaskId, Task>>,
    current_task: Cell<TaskId>,
    /// The task that the proxy has already woken for the wait that is being completed.
    woken_by_proxy: Cell<Option<TaskId>>,
    waits: RefCell<BTreeMap<WaitId, WaitState>>,
    /// The sleeps of tokio's. Their owners do not tell when they drop one.
    alarms: RefCell<Vec<(Weak<Alarm>, Wait)>>,
    refused_call: Cell<Option<(Refused, &'static Location<'static>)>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Spawned,
    Handler,
    /// The scenario awaits it, in a task that does other things too.
    Function,
}

struct Task {
    kind: Kind,
    /// `None` while the task is being polled.
    future: Option<(LocalBoxFuture<'static, Vec<u8>>, Waker)>,
    is_woken: bool,
}

#[derive(Default)]
struct WaitState {
    is_complete: bool,
    result: Option<CallResult>,
    waiter: Option<(TaskId, Waker)>,
}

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
    GUEST.with(|guest| {
        // An incomplete line ends with its turn.
        guest.may_continue.set(false);
        guest.is_started.get().then(|| act(Action::Print(text.to_owned()))).is_some()
    })
}

/// Returns the response for a turn that cannot be completed, if this is a guest.
pub(in crate::process) fn interrupt() -> Option<Vec<u8>> {
    GUEST.with(|guest| {
        let mut actions = guest.actions.try_borrow_mut().ok().filter(|_| guest.is_started.get())?;
        actions.truncate(MAX_LAST_ACTIONS);
        actions.push(Action::Interrupted);
        Some(encode(&*actions))
    })
}

/// Returns the function of tokio's that the code has called, although it cannot be simulated.
pub(in crate::process) fn take_refused_call() -> Option<(Refused, &'static Location<'static>)> {
    GUEST.with(|guest| guest.refused_call.take())
}

fn start(setup: Setup) -> RequestHandler {
    let Setup { position, is_recorded, stream_keys, records, last_written } = setup;
    let [draws, choices] = stream_keys.map(|key| RefCell::new(Stream::from_key(key)));
    let recorder = Recorder::new(Rc::new(GuestSink { is_recorded }), position.node, position.inc);
    let disk = GuestDisk(Rc::new(RefCell::new(DiskCopy {
        records,
        last_written,
        pending_truncation: (0, 0),
    })));
    let host = Rc::new(GuestHost { recorder: recorder.clone(), disk: Rc::new(disk), draws });
    tokio::world::enter(Some(Rc::new(GuestTokio { host: host.clone(), choices })));
    let handlers: Rc<RefCell<BTreeMap<&str, Rc<dyn Handler>>>> = Rc::default();
    let registry = handlers.clone();
    let environment = Environment {
        host,
        dial: Rc::new(|to, service| Rc::new(GuestWire { to, service })),
        serve: Rc::new(move |service, handler| {
            act(Action::Serve(service.to_owned()));
            registry.borrow_mut().insert(service, handler);
        }),
    };
    let mut program: Option<Rc<dyn Any>> = None;
    GUEST.with(|guest| guest.is_started.set(true));
    Box::new(move |request| {
        let Request { now, last_record, completed, may_continue, command } =
            decode(request).expect("the proxy sends valid requests");
        recorder.resume_after(last_record);
        GUEST.with(|guest| {
            // Only now, because a misuse ends the process after its turn.
            guest.actions.borrow_mut().clear();
            guest.now.set(now);
            guest.may_continue.set(may_continue);
            completed.into_iter().for_each(|(id, result)| guest.complete(id, result));
            match command {
                Command::Call { task, function, argument } => {
                    let mut entries = Programs::get().entries.iter().copied().flatten();
                    let entry = entries.find(|entry| entry.name() == function);
                    let entry = entry.unwrap_or_else(|| panic!("`{function}` is not offered"));
                    let (environment, program) = (&environment, &mut program);
                    guest.current_task.set(task);
                    let future = entry.call(Call { environment, program, argument: &argument });
                    guest.add_task(task, Kind::Function, future);
                    guest.run(task);
                }
                Command::Handle { task, service, request } => {
                    let response = handlers.borrow()[&*service].handle(request);
                    guest.add_task(
                        task,
                        Kind::Handler,
                        Box::pin(async { encode(&response.await) }),
                    );
                    guest.run(task);
                }
                Command::Poll(task) => guest.run(task),
                Command::Cancel(task) => guest.remove_task(task),
                Command::DropProgram => program = None,
            }
            guest.drop_unused_alarms();
            encode(&*guest.actions.borrow())
        })
    })
}

fn act(action: Action) {
    GUEST.with(|guest| guest.actions.borrow_mut().push(action));
}

impl Guest {
    fn new_id(&self) -> u64 {
        self.last_id.set(self.last_id.get() + 2);
        self.last_id.get()
    }

    fn add_task(&self, id: TaskId, kind: Kind, future: LocalBoxFuture<'static, Vec<u8>>) {
        let future = Some((future, Waker::from(Arc::new(TaskWaker(id)))));
        self.tasks.borrow_mut().insert(id, Task { kind, future, is_woken: false });
    }

    fn spawn(&self, future: LocalBoxFuture<'static, ()>) -> TaskId {
        let id = self.new_id();
        let without_result = async {
            future.await;
            Vec::new()
        };
        self.add_task(id, Kind::Spawned, Box::pin(without_result));
        act(Action::Spawn(id));
        id
    }

    fn wake(&self, id: TaskId) {
        let mut tasks = self.tasks.borrow_mut();
        if let Some(task) = tasks.get_mut(&id).filter(|_| self.woken_by_proxy.get() != Some(id))
            && !std::mem::replace(&mut task.is_woken, true)
        {
            act(Action::Wake(id));
        }
    }

    /// Polls a task and, if the proxy allows it, the tasks that are woken, as its executor would.
    fn run(&self, first: TaskId) {
        let kind_of = |id| self.tasks.borrow().get(&id).map(|task| task.kind);
        // The network sends a handler's response before the next task runs.
        let ends_turn = |id| (kind_of(id) == Some(Kind::Handler)) & self.poll(id);
        if ends_turn(first) {
            return;
        }
        for _ in (1..MAX_POLLS).take_while(|_| self.may_continue.get()) {
            let woken = self.actions.borrow().iter().enumerate().find_map(|action| match action {
                (index, Action::Wake(id)) => Some((index, *id)),
                _ => None,
            });
            let Some((index, id)) = woken.filter(|(_, id)| kind_of(*id) != Some(Kind::Function))
            else {
                return;
            };
            if ends_turn(id) {
                // The wake-up stays, so that the proxy's task picks up the response.
                return;
            }
            self.actions.borrow_mut().remove(index);
        }
    }

    /// Polls a task. Returns whether it has finished.
    fn poll(&self, id: TaskId) -> bool {
        let take_future = |task: &mut Task| {
            task.is_woken = false;
            task.future.take()
        };
        let future = self.tasks.borrow_mut().get_mut(&id).and_then(take_future);
        let Some((mut future, waker)) = future else { return false };
        self.current_task.set(id);
        let poll = with_budget(|| future.as_mut().poll(&mut Context::from_waker(&waker)));
        if let Poll::Ready(result) = poll {
            act(Action::Finish(id, result));
            drop(future);
            self.remove_task(id);
            return true;
        }
        if let Some(task) = self.tasks.borrow_mut().get_mut(&id) {
            task.future = Some((future, waker));
        }
        false
    }

    fn remove_task(&self, id: TaskId) {
        let task = self.tasks.borrow_mut().remove(&id);
        drop(task);
        self.drop_unused_alarms();
        // A future that has moved to another task need not be polled again before it is complete.
        // The proxy then needs some task to wake.
        let mut keeper = None;
        for (wait, state) in self.waits.borrow_mut().iter_mut() {
            if let Some((task, _)) = state.waiter.as_mut().filter(|(task, _)| *task == id) {
                *task = *keeper.get_or_insert_with(|| self.spawn(Box::pin(std::future::pending())));
                act(Action::Await(*wait, *task));
            }
        }
    }

    fn drop_unused_alarms(&self) {
        self.alarms.borrow_mut().retain(|(alarm, _)| alarm.strong_count() > 0);
    }

    fn complete(&self, id: WaitId, result: Option<CallResult>) {
        let waiter = self.waits.borrow_mut().get_mut(&id).and_then(|state| {
            (state.is_complete, state.result) = (true, result);
            state.waiter.take()
        });
        if let Some((task, waker)) = waiter {
            self.woken_by_proxy.set(Some(task));
            waker.wake();
            self.woken_by_proxy.set(None);
        }
    }
}

struct TaskWaker(TaskId);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        GUEST.with(|guest| guest.wake(self.0));
    }
}

/// Completes when the proxy says so. Only calls have a result.
struct Wait(WaitId);

impl Wait {
    fn start(action: impl FnOnce(WaitId) -> Action) -> Wait {
        GUEST.with(|guest| {
            let id = guest.new_id();
            guest.waits.borrow_mut().insert(id, WaitState::default());
            act(action(id));
            Wait(id)
        })
    }
}

impl Future for Wait {
    type Output = Option<CallResult>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        GUEST.with(|guest| {
            let mut waits = guest.waits.borrow_mut();
            let state = waits.entry(self.0).or_default();
            if state.is_complete {
                return Poll::Ready(state.result.take());
            }
            let task = guest.current_task.get();
            let previous = state.waiter.replace((task, cx.waker().clone()));
            if previous.is_none_or(|(previous, _)| previous != task) {
                act(Action::Await(self.0, task));
            }
            Poll::Pending
        })
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        GUEST.with(|guest| guest.waits.borrow_mut().remove(&self.0));
        act(Action::Abandon(self.0));
    }
}

struct GuestHost {
    recorder: Recorder,
    disk: Rc<dyn Disk>,
    draws: RefCell<Stream>,
}

impl Host for GuestHost {
    fn now(&self) -> Duration {
        GUEST.with(|guest| guest.now.get())
    }

    fn sleep_until(&self, until: Duration) -> LocalBoxFuture<'static, ()> {
        if until <= self.now() {
            return Box::pin(std::future::poll_fn(|_| Poll::Ready(())));
        }
        let mut wait = Wait::start(|id| Action::Sleep { id, until });
        // Like the simulation's sleep, this one can be polled again after it has completed.
        Box::pin(std::future::poll_fn(move |cx| Pin::new(&mut wait).poll(cx).map(drop)))
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        GUEST.with(|guest| guest.wake(guest.spawn(task)));
    }

    fn draw(&self, range: RangeInclusive<u64>) -> u64 {
        self.draws.borrow_mut().draw(range)
    }

    fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    fn disk(&self) -> Rc<dyn Disk> {
        self.disk.clone()
    }
}

struct GuestTokio {
    host: Rc<GuestHost>,
    choices: RefCell<Stream>,
}

struct AlarmWaker(Weak<Alarm>);

impl Wake for AlarmWaker {
    fn wake(self: Arc<Self>) {
        Alarm::ring(&self.0);
    }
}

impl tokio::world::Node for GuestTokio {
    fn now(&self) -> Duration {
        self.host.now()
    }

    fn sleep_until(&self, until: Duration) -> LocalBoxFuture<'static, ()> {
        self.host.sleep_until(until)
    }

    fn set_alarm(&self, until: Duration, alarm: Weak<Alarm>) {
        let mut wait = Wait::start(|id| Action::Sleep { id, until });
        let waker = Waker::from(Arc::new(AlarmWaker(alarm.clone())));
        let _ = Pin::new(&mut wait).poll(&mut Context::from_waker(&waker));
        GUEST.with(|guest| guest.alarms.borrow_mut().push((alarm, wait)));
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        self.host.spawn(task);
    }

    fn choose(&self, count: u32) -> u32 {
        self.choices.borrow_mut().draw(0..=u64::from(count.saturating_sub(1))) as u32
    }

    fn refuse(&self, call: Refused, location: &'static Location<'static>) {
        GUEST.with(|guest| {
            guest.may_continue.set(false);
            guest.refused_call.set(guest.refused_call.get().or(Some((call, location))));
        });
    }
}

struct GuestSink {
    is_recorded: bool,
}

impl Sink for GuestSink {
    fn now_ns(&self) -> u64 {
        // The proxy's recorder sets the time.
        0
    }

    fn take(&self, Record { event, state, cause, .. }: Record) {
        act(Action::Record { event: CompactEvent(event), state, cause });
    }

    fn keeps(&self) -> bool {
        self.is_recorded
    }
}

struct GuestWire {
    to: Server,
    service: &'static str,
}

impl Wire for GuestWire {
    fn call(
        &self,
        Packet { stamp, body, .. }: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>> {
        let (to, service) = (self.to, self.service.to_owned());
        let wait = Wait::start(|id| Action::Call { id, to, service, stamp, body });
        Box::pin(async { wait.await.expect("a call has a result").map_err(RpcError::Server) })
    }
}

struct GuestDisk(Rc<RefCell<DiskCopy>>);

struct DiskCopy {
    records: Vec<(u64, Vec<u8>)>,
    last_written: u64,
    /// Records numbered below the first value are dropped once the second is durable.
    pending_truncation: (u64, u64),
}

impl Disk for GuestDisk {
    fn write(&self, record: &[u8]) -> u64 {
        act(Action::Write(record.to_vec()));
        let disk = &mut *self.0.borrow_mut();
        disk.last_written += 1;
        disk.records.push((disk.last_written, record.to_vec()));
        disk.last_written
    }

    fn sync(&self) -> LocalBoxFuture<'static, io::Result<()>> {
        let disk = self.0.clone();
        let last_written = disk.borrow().last_written;
        let mut wait = Wait::start(Action::Sync);
        Box::pin(async move {
            (&mut wait).await;
            act(Action::Synced(wait.0));
            let disk = &mut *disk.borrow_mut();
            let (first_kept, durable_at) = disk.pending_truncation;
            if last_written >= durable_at {
                disk.records.retain(|(number, _)| *number >= first_kept);
            }
            Ok(())
        })
    }

    fn read(&self) -> io::Result<Vec<(u64, Vec<u8>)>> {
        Ok(self.0.borrow().records.clone())
    }

    fn forget_before(&self, number: u64) {
        act(Action::ForgetBefore(number));
        let disk = &mut *self.0.borrow_mut();
        disk.pending_truncation = (number, disk.last_written);
    }

    fn size(&self) -> u64 {
        self.0.borrow().records.iter().map(|(_, record)| record.len() as u64).sum()
    }
}
