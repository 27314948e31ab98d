//! Lab 0B: the coordinator, the workers, and the service between them.

#[allow(unused_imports, reason = "anything that you print is recorded in the trace")]
use labrpc::{dbg, eprintln, println};

use crate::COORDINATOR;
use crate::job::{Job, KeyValue};
use protocol::{Node, context, publish};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tarpc::context::Context;
use tokio::time::{Instant, sleep};
use tracing::info;

/// From this trait, tarpc generates `MapReduceClient`. You may add further services.
// solution lab0b: Add `#[tarpc::service]` here with your first method. It rejects an empty trait.
#[tarpc::service]
// end of solution
trait MapReduce {
    // solution lab0b: Design the calls between the coordinator and its workers.
    /// Returns what the calling worker should do next.
    async fn next_task() -> Assignment;

    /// Reports that a task's files are in place. Any worker may report it, any number of times.
    async fn report(task: Task);
    // end of solution
}

/// Runs on s1, at first and after each crash. The tasks that it has spawned and the services that
/// it serves keep running after it has returned.
///
/// Keep the first line here and in `worker`. With it, a handler is dropped when its deadline passes
/// or its caller drops the call.
// region lab0b: Get the job done by the workers, and return once all output files are complete.
pub(crate) async fn coordinator(node: Node, job: Job) {
    node.use_tarpc_semantics(); // provided

    let maps = (0..job.inputs()).map(Task::Map);
    let reduces = (0..job.partitions()).map(Task::Reduce);
    let mut unfinished: BTreeMap<_, _> = maps.chain(reduces).map(|task| (task, None)).collect();
    for task in node.load::<Task>() {
        unfinished.remove(&task);
    }

    let scheduler = Scheduler { node: node.clone(), unfinished: Rc::new(RefCell::new(unfinished)) };
    node.serve(scheduler.clone().serve());
    while !scheduler.unfinished.borrow().is_empty() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Runs on each other server, at first and after each crash. It need not return.
// region lab0b: Run the map and reduce tasks that the coordinator assigns.
pub(crate) async fn worker(node: Node, job: Job) {
    node.use_tarpc_semantics(); // provided

    let coordinator = MapReduceClient::from(node.connect(COORDINATOR));
    loop {
        let task = match coordinator.next_task(context()).await {
            Ok(Assignment::Run(task)) => task,
            Ok(Assignment::Exit) => return,
            // A failed call does not mean that the job is over.
            Ok(Assignment::Wait) | Err(_) => {
                sleep(POLL_INTERVAL).await;
                continue;
            }
        };

        match task {
            Task::Map(input) => run_map(&node, &job, input).await,
            Task::Reduce(partition) => run_reduce(&node, &job, partition).await,
        }
        while coordinator.report(context(), task).await.is_err() {
            sleep(POLL_INTERVAL).await;
        }
    }
}

// solution lab0b: Add your types, the handlers of your service, and helpers.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A task that has run for this long is also given to another worker.
const TASK_TIMEOUT: Duration = Duration::from_secs(5);

/// Map tasks come first in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Task {
    Map(usize),
    Reduce(usize),
}

#[derive(Debug, Serialize, Deserialize)]
enum Assignment {
    Run(Task),
    Wait,
    Exit,
}

#[derive(Clone)]
struct Scheduler {
    node: Node,
    /// The tasks that no worker has reported, each with the time of its last assignment.
    unfinished: Rc<RefCell<BTreeMap<Task, Option<Instant>>>>,
}

impl MapReduce for Scheduler {
    async fn next_task(self, _: Context) -> Assignment {
        let mut unfinished = self.unfinished.borrow_mut();
        let Some(first) = unfinished.keys().next() else { return Assignment::Exit };
        let is_mapping = matches!(first, Task::Map(_));

        for (task, assigned_at) in unfinished.iter_mut() {
            // A reduce task needs a file from every map task.
            if is_mapping && matches!(task, Task::Reduce(_)) {
                break;
            }
            if assigned_at.is_none_or(|time| time.elapsed() >= TASK_TIMEOUT) {
                *assigned_at = Some(Instant::now());
                return Assignment::Run(*task);
            }
        }
        Assignment::Wait
    }

    async fn report(self, _: Context, task: Task) {
        // Every attempt writes the same files, so a late report is as good as any.
        if self.unfinished.borrow().contains_key(&task) {
            self.node.store(&task).await;
            self.unfinished.borrow_mut().remove(&task);
            info!(?task, "Task finished");
            publish!(unfinished = self.unfinished.borrow().len());
        }
    }
}

fn intermediate_name(input: usize, partition: usize) -> String {
    format!("map-{input}-{partition}")
}

async fn run_map(node: &Node, job: &Job, input: usize) {
    let mut partitions = vec![Vec::new(); job.partitions()];
    for pair in job.map(input).await {
        partitions[job.partition_of(&pair.key)].push(pair);
    }
    for (partition, pairs) in partitions.iter().enumerate() {
        write_atomically(node, job, &intermediate_name(input, partition), pairs).await;
    }
}

async fn run_reduce(node: &Node, job: &Job, partition: usize) {
    let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for input in 0..job.inputs() {
        let pairs = job.read(&intermediate_name(input, partition)).await;
        for pair in pairs.expect("all map tasks are finished") {
            groups.entry(pair.key).or_default().push(pair.value);
        }
    }

    let mut results = Vec::new();
    for (key, values) in groups {
        let value = job.reduce(&key, values).await;
        results.push(KeyValue { key, value });
    }
    write_atomically(node, job, &job.output_name(partition), &results).await;
}

async fn write_atomically(node: &Node, job: &Job, name: &str, pairs: &[KeyValue]) {
    // Two workers may run the same task, so each has its own temporary file.
    let temporary = format!("tmp-{}", node.id());
    job.write(&temporary, pairs).await;
    job.rename(&temporary, name).await.expect("no other worker uses this file");
}
// end of solution
