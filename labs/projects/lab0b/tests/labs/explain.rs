//! Finds out what is wrong with a run, and says it in one sentence.

use crate::world::{Access, Call, Operation, Task, World};
use lab0b::COORDINATOR;
use lab0b::job::{KeyValue, output_name};
use labrpc::schema::Stamp;
use protocol::{Server, Violation};
use std::collections::BTreeSet;
use std::time::Duration;

/// Describes the latest operation, which met a file whose write had not completed.
pub(crate) fn incomplete(world: &World, action: &str, write: Stamp) -> Violation {
    let operations = &world.state.borrow().operations;
    let last = operations.last().expect("the action is an operation");
    let first = operations.iter().find(|operation| operation.record == write).unwrap_or(last);
    let writer = first.server;
    let mut violation = Violation::new(format!(
        "{action}, but {writer} had emptied that file and not finished writing."
    ));

    let is_rename = |other: &&Operation| other.access == Access::Rename && other.file == last.file;
    if let Some(rename) = operations.iter().rfind(is_rename).filter(|_| first.file != last.file) {
        violation.message = format!(
            "{action}, which was incomplete: {} had renamed {} before {writer} finished writing it.",
            rename.server, first.file
        );
        violation = violation.shown_at(rename.record, "renamed");
    }
    violation.shown_at(write, "the file is empty now").shown_at(last.record, "incomplete")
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
        let problem = format!("{name} has the key {key:?}, {problem}");
        return Some(with_cause(&problem, misread_file(world, writer)));
    }

    let key = world.job.keys_of(partition).find(|key| !keys.contains(key))?;
    let problem = format!("{name} lacks the key {key:?} of {}", world.job.groups[key][0]);
    let cause = misread_file(world, writer).or_else(|| dropped_key(world, writer, key));
    Some(with_cause(&problem, cause))
}

/// Makes one sentence of a problem and its cause.
fn with_cause(problem: &str, cause: Option<Violation>) -> Violation {
    let Some(mut violation) = cause else { return Violation::new(format!("{problem}.")) };
    violation.message = format!("{problem}: {}.", violation.message);
    violation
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
    let problem = format!(
        "{name} is wrong for {key:?}, because {worker} passed the value {source:?} to `reduce` {} \
         instead of {}",
        times(count(values, source)),
        times(count(expected, source))
    );
    with_cause(&problem, misread_file(world, worker)).shown_at(call.record, "wrong values")
}

fn times(count: usize) -> String {
    if count == 1 { "once".to_owned() } else { format!("{count} times") }
}

/// Returns the reads of a worker's latest reduce task, the last one first.
fn latest_reads(operations: &[Operation], worker: Server) -> Vec<&Operation> {
    let is_read = |read: &&Operation| matches!(read.access, Access::Read | Access::FailedRead);
    let own = operations.iter().rev().filter(|operation| operation.server == worker);
    own.skip_while(|operation| !is_read(operation)).take_while(is_read).collect()
}

/// Looks for a file that a worker has missed, or should not have read.
fn misread_file(world: &World, worker: Server) -> Option<Violation> {
    let operations = &world.state.borrow().operations;
    let reads = latest_reads(operations, worker);
    for read in reads.iter().rev() {
        let file = &read.file;
        let history: Vec<_> = operations.iter().filter(|other| other.file == *file).collect();
        let removal = history.iter().rfind(|other| other.access == Access::Remove);
        let twin = reads.iter().find(|other| other.file == *file && other.record != read.record);

        let cause = if read.access == Access::FailedRead {
            match removal {
                Some(Operation { server, record, .. }) => {
                    let cause = format!("{worker} did not find {file}, which {server} had removed");
                    Violation::new(cause).shown_at(*record, "removed")
                }
                None => Violation::new(format!("{worker} went on although it did not find {file}")),
            }
        } else if let Some(twin) = twin {
            Violation::new(format!("{worker} read {file} twice"))
                .shown_at(twin.record, "read again")
        } else if (0..world.job.shape.partitions).any(|partition| output_name(partition) == *file) {
            Violation::new(format!("{worker} read the output file {file}"))
        } else if let Some(cause) = overwritten(&history) {
            cause
        } else {
            continue;
        };
        return Some(cause.shown_at(read.record, "read"));
    }
    None
}

/// Looks for two map tasks among the operations that have created one file.
fn overwritten(history: &[&Operation]) -> Option<Violation> {
    let mut writes = history.iter().filter(|write| {
        matches!(write.access, Access::Write | Access::Rename)
            && matches!(write.task, Some(Task::Map(_)))
    });
    let first = writes.next()?;
    let second = writes.find(|write| write.task != first.task)?;
    let cause = format!("{} and {} both wrote {}", first.task?, second.task?, first.file);
    Some(
        Violation::new(cause).shown_at(first.record, "written").shown_at(second.record, "replaced"),
    )
}

/// Looks for a file from which a worker has read a key that it has not reduced.
fn dropped_key(world: &World, worker: Server, key: &str) -> Option<Violation> {
    let state = world.state.borrow();
    if let Some(call) = state.calls.iter().rfind(|call| call.key() == Some(key)) {
        let cause = format!("{} called `reduce` for it, but the result is missing", call.worker);
        return Some(Violation::new(cause).shown_at(call.record, "reduced"));
    }
    let has_key = |read: &&Operation| {
        let file = state.files.get(&read.file);
        file.is_some_and(|file| file.borrow().pairs.iter().any(|pair| pair.key == key))
    };
    let read = latest_reads(&state.operations, worker).into_iter().find(has_key)?;
    let cause = format!("{worker} read it from {}, but did not pass it to `reduce`", read.file);
    Some(Violation::new(cause).shown_at(read.record, "has the key"))
}

/// Returns the first partition without a complete output file.
pub(crate) fn missing_output(world: &World) -> Option<usize> {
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
    let violation = if world.state.borrow().files.contains_key(&name) {
        Violation::new(format!("`coordinator` returned while {name} was incomplete."))
    } else if world.job.keys_of(partition).next().is_none() {
        Violation::new(format!(
            "`coordinator` returned without {name}, but a partition without keys needs an empty file."
        ))
    } else {
        with_cause(&format!("`coordinator` returned without {name}"), Some(find_cause(world)))
    };
    Some(violation.shown_at(record, "too early"))
}

/// Describes a job that has not finished in time.
pub(crate) fn stuck(world: &World, waited: Duration) -> Violation {
    let problem = format!("The job did not finish within {} s", waited.as_secs());
    let violation = with_returned_workers(world, with_cause(&problem, Some(find_cause(world))));
    let coordinator = world.cluster.sim.recorder(COORDINATOR.into());
    match coordinator.and_then(|recorder| recorder.last()) {
        Some(last) => violation.shown_at(last, "the coordinator's last event"),
        None => violation,
    }
}

/// Adds the workers that have stopped working, and the last thing that the first of them saw.
pub(crate) fn with_returned_workers(world: &World, mut violation: Violation) -> Violation {
    let returned = &world.state.borrow().returned;
    let Some(&record) = returned.values().next() else { return violation };
    let names: Vec<String> = returned.keys().map(Server::to_string).collect();
    let sentence = violation.message.trim_end_matches('.');
    violation.message = format!("{sentence}, and `worker` has returned on {}.", names.join(", "));
    let previous = Stamp { seq: record.seq - 1, ..record };
    violation.shown_at(previous, "its last event before it returned").shown_at(record, "")
}

/// Returns the first thing that the job lacks.
fn find_cause(world: &World) -> Violation {
    let Some(partition) = missing_output(world) else {
        return Violation::new("all output files exist, but `coordinator` has not returned");
    };
    let state = world.state.borrow();
    // Reducing shows that the coordinator is no longer waiting for a map task.
    let is_reducing = state.calls.iter().any(|call| matches!(call.task, Task::Reduce(_)));
    if !is_reducing && let Some(cause) = unfinished_map(world) {
        return cause;
    }

    let task = Task::Reduce(partition);
    match state.calls.iter().rfind(|call| call.task == task) {
        None => Violation::new(format!("no worker has called `reduce` for partition {partition}")),
        Some(Call { worker, record, .. }) => abandoned(world, task).unwrap_or_else(|| {
            let name = output_name(partition);
            let cause =
                format!("{worker} has called `reduce` for {name}, but that file is missing");
            Violation::new(cause).shown_at(*record, "the last call")
        }),
    }
}

/// Looks for a map task that has been abandoned, or else for one that has not begun.
pub(crate) fn unfinished_map(world: &World) -> Option<Violation> {
    let mut inputs = 0..world.job.shape.inputs;
    if let Some(cause) = inputs.clone().find_map(|input| abandoned(world, Task::Map(input))) {
        return Some(cause);
    }
    let calls = &world.state.borrow().calls;
    let input = inputs.find(|input| calls.iter().all(|call| call.task != Task::Map(*input)))?;
    Some(Violation::new(format!("no worker has called `map` for input {input}")))
}

/// Describes the last attempt of a task, if it was interrupted or is still running.
fn abandoned(world: &World, task: Task) -> Option<Violation> {
    let state = world.state.borrow();
    let index = state.calls.iter().rposition(|call| call.task == task)?;
    let Call { worker, record, ended, .. } = state.calls[index];
    let cause = match state.interrupted.get(&index) {
        Some(fault) => format!("no worker has run {task} since {worker} {fault} it"),
        None if ended.is_none() => format!("{worker} has not finished {task}"),
        None => return None,
    };
    Some(Violation::new(cause).shown_at(record, "the last attempt"))
}
