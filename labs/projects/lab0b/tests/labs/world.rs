//! The job's functions and the shared file system. They run outside students' processes, record
//! each operation on the calling server, and end the run when a requirement is violated.

use crate::explain;
use crate::job::TestJob;
use lab0b::COORDINATOR;
use lab0b::job::{KeyValue, Request, Response, output_name};
use labrpc::schema::{Event, Stamp};
use protocol::{NodeId, Server, Violation};
use protocol_sim::Cluster;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::info;

const READ_TIME: Duration = Duration::from_millis(2);
pub(crate) const WRITE_TIME: Duration = Duration::from_millis(10);
/// The time in which a job must make progress, in addition to that of its tasks.
const PATIENCE: Duration = Duration::from_secs(60);
/// All files of a job need less than a hundredth of this.
const MAX_WRITTEN_BYTES: usize = 16 << 20;

/// A requirement of the handout: its name and its sentence.
#[derive(Clone, Copy)]
pub(crate) struct Requirement(pub(crate) &'static str, pub(crate) &'static str);

const OUTPUT: Requirement = Requirement("output", "The output equals that of a sequential run.");
const ATOMICITY: Requirement = Requirement("atomicity", "Nobody ever sees an incomplete file.");
const COMPLETION: Requirement =
    Requirement("completion", "`coordinator` returns once all output files are complete.");
const USAGE: Requirement = Requirement("usage", "The job is used as `Job` describes.");

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Task {
    Map(usize),
    Reduce(usize),
}

impl fmt::Display for Task {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Task::Map(input) => write!(formatter, "the map task of input {input}"),
            Task::Reduce(partition) => {
                write!(formatter, "the reduce task of partition {partition}")
            }
        }
    }
}

/// A moment at which a story can inject a fault.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// A call of `map` or `reduce` has begun.
    Calling(Task),
    /// A task's last such call has returned.
    Computed(Task),
    Reading,
    /// A file has been emptied, and is not complete yet.
    Writing,
    /// An output file has appeared.
    Published,
    /// A file has been removed.
    Removed,
    /// A worker has sent its first message after `Computed`; see [`World::announce_reports`].
    Reporting,
}

/// A call of `map` or `reduce`.
pub(crate) struct Call {
    pub(crate) task: Task,
    pub(crate) worker: Server,
    /// The key and the sorted values, for `reduce`.
    pub(crate) arguments: Option<(String, Vec<String>)>,
    pub(crate) record: Stamp,
    pub(crate) began: Duration,
    pub(crate) ended: Option<Duration>,
}

impl Call {
    /// Returns the key, for `reduce`.
    pub(crate) fn key(&self) -> Option<&str> {
        self.arguments.as_ref().map(|(key, _)| key.as_str())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    FailedRead,
    Write,
    /// Another file has got this name.
    Rename,
    FailedRename,
    Remove,
}

/// Something that a server has done with a file.
pub(crate) struct Operation {
    pub(crate) server: Server,
    pub(crate) access: Access,
    pub(crate) file: String,
    /// The task of the server's latest call.
    pub(crate) task: Option<Task>,
    pub(crate) record: Stamp,
}

pub(crate) struct File {
    pub(crate) pairs: Vec<KeyValue>,
    /// The write that has emptied the file, until it has completed.
    pub(crate) unfinished_write: Option<Stamp>,
}

#[derive(Default)]
pub(crate) struct State {
    /// A write goes on with the same file after a rename, as on a real system.
    pub(crate) files: BTreeMap<String, Rc<RefCell<File>>>,
    pub(crate) calls: Vec<Call>,
    /// The partitions whose output has appeared.
    pub(crate) published: BTreeSet<usize>,
    /// The workers that have returned before the job was done, and have done nothing since.
    pub(crate) returned: BTreeMap<Server, Stamp>,
    /// The calls whose tasks a story has interrupted, by index, and how.
    pub(crate) interrupted: BTreeMap<usize, &'static str>,
    pub(crate) operations: Vec<Operation>,
    started_at: BTreeMap<Server, Duration>,
    steps: Vec<(Server, Step)>,
    /// The workers that have sent no message since they computed a task.
    unreported: BTreeSet<Server>,
    written_bytes: usize,
    /// Whether `coordinator` has returned.
    pub(crate) is_finished: bool,
}

pub(crate) struct World {
    pub(crate) cluster: Cluster,
    pub(crate) job: TestJob,
    /// How long a task's calls take in all.
    pub(crate) task_time: Cell<Duration>,
    /// Whether the test looks at output files before `coordinator` returns.
    pub(crate) watches_output: Cell<bool>,
    pub(crate) state: RefCell<State>,
    changed: Notify,
}

impl World {
    pub(crate) fn start(cluster: &Cluster, job: TestJob, task_time: Duration) -> Rc<World> {
        let world = Rc::new(World {
            cluster: cluster.clone(),
            job,
            task_time: Cell::new(task_time),
            watches_output: Cell::new(false),
            state: RefCell::default(),
            changed: Notify::new(),
        });
        let device = world.clone();
        cluster.provide_device(move |node, request| device.clone().perform(node, request));
        world
    }

    pub(crate) fn fail(&self, Requirement(name, description): Requirement, violation: Violation) {
        self.cluster.fail(name, description, violation);
    }

    pub(crate) fn now(&self) -> Duration {
        self.cluster.sim.now()
    }

    /// Returns the stamp of the event that the running server has just recorded.
    fn last_record(&self) -> Stamp {
        self.cluster.sim.current_recorder().position()
    }

    fn announce(&self, server: Server, step: Step) {
        if let Step::Computed(_) = step {
            self.state.borrow_mut().unreported.insert(server);
        }
        self.state.borrow_mut().steps.push((server, step));
        self.changed.notify_waiters();
    }

    /// Announces [`Step::Reporting`] from now on.
    pub(crate) fn announce_reports(self: &Rc<Self>) {
        let world = Rc::downgrade(self);
        self.cluster.sim.watch(move |record| {
            if let Event::RpcSend { .. } = record.event
                && let Some(server) = record.server()
                && let Some(world) = world.upgrade()
                && world.state.borrow_mut().unreported.remove(&server)
            {
                world.announce(server, Step::Reporting);
            }
            false
        });
    }

    /// Remembers the operation that the running server has just recorded.
    fn log(&self, server: Server, access: Access, file: &str) {
        let (task, record) = (self.task_of(server), self.last_record());
        let operation = Operation { server, access, file: file.to_owned(), task, record };
        self.state.borrow_mut().operations.push(operation);
    }

    /// Returns the task of a worker's latest call.
    pub(crate) fn task_of(&self, worker: Server) -> Option<Task> {
        self.state.borrow().calls.iter().rfind(|call| call.worker == worker).map(|call| call.task)
    }

    /// Returns the time that a job gets after a fault: enough to run its tasks one by one.
    fn time_limit(&self) -> Duration {
        let tasks = self.job.shape.inputs + self.job.shape.partitions;
        PATIENCE + (self.task_time.get() + Duration::from_secs(1)) * tasks as u32
    }

    /// Waits for the next matching step, and returns its worker. Returns `None` if the job ends
    /// first, because not every design takes every step, and fails if the job is stuck.
    pub(crate) async fn next(&self, is_wanted: impl Fn(Server, Step) -> bool) -> Option<Server> {
        let mut seen = self.state.borrow().steps.len();
        let search = async {
            while !self.state.borrow().is_finished {
                self.changed.notified().await;
                let state = self.state.borrow();
                for &(server, step) in &state.steps[seen..] {
                    if server != COORDINATOR && is_wanted(server, step) {
                        return Some(server);
                    }
                }
                seen = state.steps.len();
            }
            None
        };
        match timeout(self.time_limit(), search).await {
            Ok(worker) => worker,
            Err(_) => {
                self.fail(COMPLETION, explain::stuck(self, self.time_limit()));
                None
            }
        }
    }

    /// Waits until `coordinator` has returned.
    pub(crate) async fn finish(&self) {
        self.next(|_, _| false).await;
    }

    /// Notes that a fault has hit a worker's task, for the report. `how` follows its name.
    pub(crate) fn note_fault(&self, worker: Server, how: &'static str) {
        let state = &mut *self.state.borrow_mut();
        // A worker that has reported its task, or reads the files of the next one, has left it.
        let last_step = state.steps.iter().rfind(|(server, _)| *server == worker);
        let has_moved_on = matches!(last_step, Some((_, Step::Reporting | Step::Reading)));
        if let Some(index) = state.calls.iter().rposition(|call| call.worker == worker)
            && (state.calls[index].ended.is_none() || !has_moved_on)
        {
            state.interrupted.insert(index, how);
        }
    }

    async fn perform(self: Rc<Self>, node: NodeId, request: Request) -> Response {
        let server = node.server().expect("the tests start no clients");
        if let Some(message) = self.find_misuse(server, &request) {
            info!("Invalid request");
            self.fail(USAGE, Violation::new(message).shown_at(self.last_record(), ""));
            return std::future::pending().await;
        }
        self.state.borrow_mut().returned.remove(&server);
        match request {
            Request::Shape => {
                self.state.borrow_mut().started_at.insert(server, self.now());
                Response::Shape(self.job.shape)
            }
            Request::Map(input) => self.map(server, input).await,
            Request::Reduce(key, values) => self.reduce(server, key, values).await,
            Request::Write(name, pairs) => self.write(server, &name, pairs).await,
            Request::Read(name) => self.read(server, &name).await,
            Request::Rename(from, to) => self.rename(server, &from, &to),
            Request::Remove(name) => self.remove(server, &name),
            Request::List => {
                info!("List");
                Response::Names(self.state.borrow().files.keys().cloned().collect())
            }
            Request::Returned => self.on_return(server),
        }
    }

    fn find_misuse(&self, server: Server, request: &Request) -> Option<String> {
        if let Some(name) = request.invalid_name() {
            return Some(format!(
                "{server} used the file name {name:?}. A name has 1 to 100 letters, digits, `-`, \
                 `_` and `.`, and does not start with `.`."
            ));
        }
        let inputs = self.job.shape.inputs;
        match request {
            Request::Map(_) | Request::Reduce(..) if server == COORDINATOR => {
                Some("The coordinator called `map` or `reduce`, which only workers do.".to_owned())
            }
            Request::Map(input) if *input >= inputs => Some(format!(
                "{server} called `map` for input {input}; the last is {}.",
                inputs - 1
            )),
            Request::Write(..) | Request::Reduce(..) => {
                let bytes = &mut self.state.borrow_mut().written_bytes;
                *bytes += labrpc::encode(request).len();
                let message = "The servers have passed more than 16 MiB to `write` and `reduce`.";
                (*bytes > MAX_WRITTEN_BYTES).then(|| message.to_owned())
            }
            _ => None,
        }
    }

    async fn map(&self, worker: Server, input: usize) -> Response {
        info!(input, "Map begins");
        self.compute(worker, Task::Map(input), None, self.task_time.get()).await;
        info!(input, "Map ends");
        self.announce(worker, Step::Computed(Task::Map(input)));
        Response::Pairs(self.job.inputs[input].clone())
    }

    async fn reduce(&self, worker: Server, key: String, mut values: Vec<String>) -> Response {
        info!(key, values = values.len(), "Reduce");
        values.sort();
        let result = self.job.reduce(&key, &values);
        let partition = self.job.shape.partition_of(&key);
        let task = Task::Reduce(partition);
        let keys = self.job.keys_of(partition).count().max(1);
        self.compute(worker, task, Some((key, values)), self.task_time.get() / keys as u32).await;

        let state = self.state.borrow();
        let calls = state.calls.iter().filter(|call| call.worker == worker && call.task == task);
        let is_last = calls.filter(|call| call.ended.is_some()).count() % keys == 0;
        drop(state);
        if is_last {
            self.announce(worker, Step::Computed(task));
        }
        Response::Value(result)
    }

    async fn compute(
        &self,
        worker: Server,
        task: Task,
        arguments: Option<(String, Vec<String>)>,
        time: Duration,
    ) {
        let record = self.last_record();
        let call = Call { task, worker, arguments, record, began: self.now(), ended: None };
        let index = self.state.borrow().calls.len();
        self.state.borrow_mut().calls.push(call);
        self.announce(worker, Step::Calling(task));

        sleep(time).await;
        let state = &mut *self.state.borrow_mut();
        state.calls[index].ended = Some(self.now());
        state.interrupted.remove(&index);
    }

    async fn write(&self, server: Server, name: &str, pairs: Vec<KeyValue>) -> Response {
        info!(file = name, pairs = pairs.len(), "Write begins");
        self.log(server, Access::Write, name);
        let record = self.last_record();
        let empty = || File { pairs: Vec::new(), unfinished_write: Some(record) };
        let existing = self.state.borrow().files.get(name).cloned();
        let file = existing.unwrap_or_else(|| Rc::new(RefCell::new(empty())));
        file.replace(empty());
        self.state.borrow_mut().files.insert(name.to_owned(), file.clone());

        let is_watched = self.watches_output.get() || self.state.borrow().is_finished;
        if is_watched && self.partition_of_output(name).is_some() {
            let message = format!(
                "{server} wrote directly to {name}, so that file was visible while it was \
                 incomplete."
            );
            self.fail(ATOMICITY, Violation::new(message).shown_at(record, "the file is empty now"));
        }
        self.announce(server, Step::Writing);

        sleep(WRITE_TIME).await;
        info!(file = name, "Write ends");
        // If another server has emptied the file meanwhile, it is complete when that one is done.
        if file.borrow().unfinished_write == Some(record) {
            file.replace(File { pairs, unfinished_write: None });
            self.check_output(server, name);
        }
        Response::Done
    }

    async fn read(&self, server: Server, name: &str) -> Response {
        self.announce(server, Step::Reading);
        sleep(READ_TIME).await;
        let Some(file) = self.state.borrow().files.get(name).cloned() else {
            // Many workers panic here, and then their report shows only their own events.
            if let Some(cause) = explain::unfinished_map(self) {
                info!("Note: {}", cause.message);
            }
            tracing::warn!(file = name, "Read finds no file");
            self.log(server, Access::FailedRead, name);
            return Response::NotFound;
        };

        let file = file.borrow();
        info!(file = name, pairs = file.pairs.len(), "Read");
        self.log(server, Access::Read, name);
        if let Some(write) = file.unfinished_write {
            let action = format!("{server} read {name}");
            self.fail(ATOMICITY, explain::incomplete(self, &action, write));
        }
        Response::Pairs(file.pairs.clone())
    }

    fn rename(&self, server: Server, from: &str, to: &str) -> Response {
        let Some(file) = self.state.borrow_mut().files.remove(from) else {
            tracing::warn!(file = from, to, "Rename finds no file");
            self.log(server, Access::FailedRename, from);
            return Response::NotFound;
        };
        info!(from, to, "Rename");
        self.log(server, Access::Rename, to);
        let unfinished_write = file.borrow().unfinished_write;
        self.state.borrow_mut().files.insert(to.to_owned(), file);

        match unfinished_write {
            Some(write) if self.partition_of_output(to).is_some() => {
                let action = format!("{server} renamed {from} to {to}");
                self.fail(ATOMICITY, explain::incomplete(self, &action, write));
            }
            _ => self.check_output(server, to),
        }
        self.check_removal(server, from);
        Response::Done
    }

    fn remove(&self, server: Server, name: &str) -> Response {
        info!(file = name, "Remove");
        self.log(server, Access::Remove, name);
        self.state.borrow_mut().files.remove(name);
        self.check_removal(server, name);
        self.announce(server, Step::Removed);
        Response::Done
    }

    fn on_return(&self, server: Server) -> Response {
        info!("Returned");
        let record = self.last_record();
        if server == COORDINATOR {
            if let Some(violation) = explain::early_return(self, record) {
                self.fail(COMPLETION, violation);
            }
            self.state.borrow_mut().is_finished = true;
            self.changed.notify_waiters();
        } else if self.state.borrow().started_at.get(&server) != Some(&self.now())
            && explain::missing_output(self).is_some()
        {
            // A worker that only serves calls returns at once.
            self.state.borrow_mut().returned.insert(server, record);
        }
        Response::Done
    }

    fn partition_of_output(&self, name: &str) -> Option<usize> {
        (0..self.job.shape.partitions).find(|partition| output_name(*partition) == name)
    }

    /// Checks a file that has just become complete, if it is an output.
    fn check_output(&self, server: Server, name: &str) {
        let Some(partition) = self.partition_of_output(name) else { return };
        let Some(file) = self.state.borrow().files.get(name).cloned() else { return };
        if let Some(violation) =
            explain::wrong_output(self, server, partition, &file.borrow().pairs)
        {
            self.fail(OUTPUT, violation.shown_at(self.last_record(), "the output appears"));
        }
        self.state.borrow_mut().published.insert(partition);
        self.announce(server, Step::Published);
    }

    fn check_removal(&self, server: Server, name: &str) {
        let state = self.state.borrow();
        if state.is_finished
            && self.partition_of_output(name).is_some()
            && !state.files.contains_key(name)
        {
            let message = format!("{server} removed {name} after `coordinator` had returned.");
            self.fail(OUTPUT, Violation::new(message).shown_at(self.last_record(), ""));
        }
    }
}
