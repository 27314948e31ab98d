//! Finds out what is wrong with a run, and says it in one sentence.

use crate::world::{Call, Task, World};
use lab0b::COORDINATOR;
use lab0b::job::{KeyValue, output_name};
use labrpc::schema::Stamp;
use protocol::{Server, Violation};
use std::collections::BTreeSet;
use std::time::Duration;

/// Describes an action that met a file whose write had not completed.
pub(crate) fn incomplete(action: &str, record: Stamp, write: Stamp) -> Violation {
    let writer = write.node;
    let message = format!("{action}, but {writer} had emptied that file and not finished writing.");
    Violation::new(message).shown_at(write, "the file is empty now").shown_at(record, "incomplete")
}

/// Compares an output file with that of a sequential run.
pub(crate) fn wrong_output(
    world: &World,
    writer: Server,
    partition: usize,
    pairs: &[KeyValue],
) -> Option<Violation> {
    let name = output_name(partition);
    let mut keys = BTreeSet::new();
    for KeyValue { key, value } in pairs {
        let owner = world.job.shape.partition_of(key);
        let problem = match world.job.groups.get(key) {
            None => "which no input has".to_owned(),
            Some(_) if owner != partition => format!("which belongs to partition {owner}"),
            Some(_) if !keys.insert(key) => "twice".to_owned(),
            Some(values) if *value == world.job.reduce(key, values) => continue,
            Some(_) => return Some(wrong_value(world, &name, key, value)),
        };
        return Some(Violation::new(format!("{name} has the key {key:?}, {problem}.")));
    }

    let key = world.job.keys_of(partition).find(|key| !keys.contains(key))?;
    let source = &world.job.groups[key][0];
    let violation = Violation::new(format!("{name} lacks the key {key:?}, which is in {source}."));
    Some(with_failed_read(world, writer, violation))
}

fn wrong_value(world: &World, name: &str, key: &str, value: &str) -> Violation {
    let state = world.state.borrow();
    let source = state.calls.iter().rev().find_map(|call| {
        let (called_key, values) = call.arguments.as_ref()?;
        (called_key == key && world.job.reduce(key, values) == value).then_some((call, values))
    });
    let Some((call, values)) = source else {
        let message = format!("{name} has {value:?} for {key:?}, which `reduce` never returned.");
        return Violation::new(message);
    };

    let expected = &world.job.groups[key];
    let count = |values: &[String], value| values.iter().filter(|other| *other == value).count();
    let mut candidates = expected.iter().chain(values);
    let source = candidates.find(|value| count(values, *value) != count(expected, *value));
    let source = source.expect("the same values would give the same result");
    let worker = call.worker;
    let message = format!(
        "{name} has a wrong result for {key:?}: {worker} passed {} values from {source:?} to \
         `reduce`, but `map` returns {}.",
        count(values, source),
        count(expected, source)
    );
    with_failed_read(world, worker, Violation::new(message).shown_at(call.record, "wrong values"))
}

fn with_failed_read(world: &World, worker: Server, violation: Violation) -> Violation {
    match world.state.borrow().failed_reads.get(&worker) {
        Some(read) => violation.shown_at(*read, "a file is missing"),
        None => violation,
    }
}

/// Returns the first partition without a complete output file.
fn missing_output(world: &World) -> Option<usize> {
    let state = world.state.borrow();
    (0..world.job.shape.partitions).find(|partition| {
        let file = state.files.get(&output_name(*partition));
        file.is_none_or(|file| file.borrow().unfinished_write.is_some())
    })
}

/// Checks that `coordinator` may return.
pub(crate) fn early_return(world: &World, record: Stamp) -> Option<Violation> {
    let partition = missing_output(world)?;
    let name = output_name(partition);
    let state = world.state.borrow();
    let problem = if state.files.contains_key(&name) {
        "is incomplete"
    } else if world.job.keys_of(partition).next().is_none() {
        "does not exist. A partition without keys needs an empty file"
    } else {
        "does not exist"
    };
    let mut violation = Violation::new(format!("`coordinator` returned, but {name} {problem}."));
    if let Some(call) = state.calls.iter().rfind(|call| call.task == Task::Reduce(partition)) {
        violation = violation.shown_at(call.record, format!("the last call for {name}"));
    }
    Some(violation.shown_at(record, "too early"))
}

/// Describes a job that has not finished in time.
pub(crate) fn stuck(world: &World, waited: Duration) -> Violation {
    let prefix = format!("The job was not finished {} s after the last fault", waited.as_secs());
    let (cause, call) = find_cause(world);
    let mut message = format!("{prefix}: {cause}.");
    let state = world.state.borrow();
    let idle: Vec<String> =
        state.returned.keys().filter(|id| **id != COORDINATOR).map(Server::to_string).collect();
    if !idle.is_empty() {
        message += &format!(" `worker` has returned on {}.", idle.join(", "));
    }

    let mut violation = Violation::new(message);
    if let Some(record) = call {
        violation = violation.shown_at(record, "the last attempt");
    }
    for record in state.returned.values() {
        violation = violation.shown_at(*record, "");
    }
    let coordinator = world.cluster.sim.recorder(COORDINATOR.into());
    match coordinator.and_then(|recorder| recorder.last()) {
        Some(last) => violation.shown_at(last, "the coordinator's last event"),
        None => violation,
    }
}

/// Returns what is missing, and the last call for it.
fn find_cause(world: &World) -> (String, Option<Stamp>) {
    let Some(partition) = missing_output(world) else {
        return ("all output files exist, but `coordinator` has not returned".to_owned(), None);
    };
    let state = world.state.borrow();
    let maps = (0..world.job.shape.inputs).map(Task::Map);
    let tasks: Vec<Task> = maps.chain([Task::Reduce(partition)]).collect();
    let last_attempt = |task| state.calls.iter().rposition(|call: &Call| call.task == task);

    // Reducing shows that the coordinator is no longer waiting for a map task.
    let is_reducing = state.calls.iter().any(|call| matches!(call.task, Task::Reduce(_)));
    for &task in tasks.iter().filter(|task| !is_reducing || matches!(task, Task::Reduce(_))) {
        let Some(index) = last_attempt(task) else { continue };
        let Call { worker, record, ended, .. } = state.calls[index];
        let unreturned = ended.is_none().then_some("did not finish");
        if let Some(fault) = state.interrupted.get(&index).copied().or(unreturned) {
            return (
                format!("{worker} {fault} {task}, and no worker has started it again"),
                Some(record),
            );
        }
    }

    let name = output_name(partition);
    match tasks.into_iter().find(|task| last_attempt(*task).is_none()) {
        Some(Task::Map(input)) => (format!("no worker has called `map` for input {input}"), None),
        Some(Task::Reduce(_)) => {
            (format!("{name} is missing, and no worker has called `reduce` for it"), None)
        }
        None => {
            let record =
                last_attempt(Task::Reduce(partition)).map(|index| state.calls[index].record);
            (format!("a worker has called `reduce` for {name}, but that file is missing"), record)
        }
    }
}
