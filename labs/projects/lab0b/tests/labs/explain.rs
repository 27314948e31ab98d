//! Finds out what is wrong with a run, and says it in a sentence or two.

use crate::world::{Access, Call, Operation, Task, World};
use lab0b::COORDINATOR;
use lab0b::job::{KeyValue, output_name};
use labrpc::schema::Stamp;
use protocol::{Server, Violation};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// The number of existing files that a report lists for a missing one.
const MAX_LISTED_FILES: usize = 3;
/// The number of events that a report shows after a worker's last file.
const FOLLOWING_EVENTS: u64 = 3;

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
        return Some(with_cause(&problem, wrong_file(world, writer)));
    }

    let key = world.job.keys_of(partition).find(|key| !keys.contains(key))?;
    let source = &world.job.groups[key][0];
    let problem = format!("{name} lacks the key {key:?} of {source}");
    let cause = missed_pair(world, writer, key, source).or_else(|| dropped_key(world, writer, key));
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
        let message =
            format!("{name} has {value:?} for {key:?}, which `reduce` never returned for it.");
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
    let cause = if count(values, source) < count(expected, source) {
        missed_pair(world, worker, key, source)
    } else {
        repeated_read(world, worker, key, source).or_else(|| wrong_file(world, worker))
    };
    with_cause(&problem, cause).shown_at(call.record, "wrong values")
}

fn times(count: usize) -> String {
    if count == 1 { "once".to_owned() } else { format!("{count} times") }
}

/// Returns the reads of a worker's latest reduce task, the last one first.
fn latest_reads(operations: &[Operation], worker: Server) -> Vec<&Operation> {
    let is_read = |read: &&Operation| matches!(read.access, Access::Read | Access::FailedRead);
    let own = operations.iter().rev().filter(|operation| operation.server == worker);
    let mut reads: Vec<_> =
        own.skip_while(|operation| !is_read(operation)).take_while(is_read).collect();

    // After a restart, a worker has to read the same files again.
    let incarnation = reads.first().map(|read| read.record.inc);
    reads.retain(|read| Some(read.record.inc) == incarnation);
    reads
}

/// Looks for a file that a worker has read, and that is an output or belongs to two map tasks.
fn wrong_file(world: &World, worker: Server) -> Option<Violation> {
    let operations = &world.state.borrow().operations;
    let reads = latest_reads(operations, worker);
    reads.iter().rev().filter(|read| read.access == Access::Read).find_map(|read| {
        let cause = if is_output(world, &read.file) {
            Violation::new(format!("{worker} read the output file {}", read.file))
        } else {
            overwritten(operations, &read.file)?
        };
        Some(cause.shown_at(read.record, "read"))
    })
}

/// Looks for a file with this pair that a worker has read twice.
fn repeated_read(world: &World, worker: Server, key: &str, value: &str) -> Option<Violation> {
    let operations = &world.state.borrow().operations;
    let mut reads = latest_reads(operations, worker)
        .into_iter()
        .filter(|read| read.access == Access::Read && has_pair(world, &read.file, key, value));
    let second = reads.next()?;
    let first = reads.find(|read| read.file == second.file)?;
    let cause = Violation::new(format!("{worker} read {} twice", first.file));
    Some(cause.shown_at(first.record, "read").shown_at(second.record, "read again"))
}

/// Explains why a worker has not read this pair. Returns `None` if it has.
fn missed_pair(world: &World, worker: Server, key: &str, value: &str) -> Option<Violation> {
    let operations = &world.state.borrow().operations;
    let holds_pair = |operation: &&Operation| has_pair(world, &operation.file, key, value);
    let is_own_read = |read: &&Operation| read.server == worker && read.access == Access::Read;
    if operations.iter().filter(is_own_read).any(|read| holds_pair(&read)) {
        return None;
    }

    // A failed read alone proves nothing, because a map task may omit its empty files.
    let failures = failed_reads(world, operations, worker);
    if let Some(Operation { file, record, .. }) = failures.iter().copied().find(holds_pair) {
        let cause = format!("{worker} went on although it did not find {file}");
        return Some(Violation::new(cause).shown_at(*record, "read"));
    }
    if let Some(write) = operations.iter().filter(creates_file).rfind(holds_pair) {
        let cause = format!("{worker} did not read {}, which has that pair", write.file);
        return Some(Violation::new(cause).shown_at(write.record, "not read"));
    }

    let removed = failures.iter().find_map(|read| removed_file(operations, read));
    removed.or_else(|| wrong_file(world, worker)).or_else(|| {
        let Operation { file, record, .. } = failures.first()?;
        let cause = format!("no file has that pair, and {worker} went on without {file}");
        Some(Violation::new(cause).shown_at(*record, "read"))
    })
}

/// Returns the reads of the intermediate files that a worker's latest reduce task never found.
fn failed_reads<'a>(
    world: &World,
    operations: &'a [Operation],
    worker: Server,
) -> Vec<&'a Operation> {
    let reads = latest_reads(operations, worker);
    let was_found =
        |file: &str| reads.iter().any(|read| read.file == file && read.access == Access::Read);
    // A worker may wait for a file, or check whether its task is already done.
    reads
        .iter()
        .rev()
        .copied()
        .filter(|read| !was_found(&read.file) && !is_output(world, &read.file))
        .collect()
}

/// Looks for the removal of a file that once existed, and that this read did not find.
fn removed_file(operations: &[Operation], read: &Operation) -> Option<Violation> {
    let Operation { server: worker, file, .. } = read;
    let mut history = operations.iter().filter(|other| other.file == *file);
    history.find(creates_file)?;
    let removal = history.find(|other| other.access == Access::Remove)?;
    let cause = format!("{worker} did not find {file}, which {} had removed", removal.server);
    Some(Violation::new(cause).shown_at(removal.record, "removed").shown_at(read.record, "read"))
}

fn is_output(world: &World, file: &str) -> bool {
    (0..world.job.shape.partitions).any(|partition| output_name(partition) == file)
}

fn has_pair(world: &World, name: &str, key: &str, value: &str) -> bool {
    let state = world.state.borrow();
    let Some(file) = state.files.get(name) else { return false };
    file.borrow().pairs.iter().any(|pair| pair.key == key && pair.value == value)
}

fn creates_file(operation: &&Operation) -> bool {
    matches!(operation.access, Access::Write | Access::Rename)
}

/// Looks for two map tasks among the operations that have created one file.
fn overwritten(operations: &[Operation], file: &str) -> Option<Violation> {
    let mut writes = operations
        .iter()
        .filter(creates_file)
        .filter(|write| write.file == file && matches!(write.task, Some(Task::Map(_))));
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
        let problem = format!("`coordinator` returned without {name}");
        let violation = with_cause(&problem, Some(find_cause(world)));
        match missing_file(world) {
            Some(missing) => join(violation, missing),
            None => violation,
        }
    };
    Some(violation.shown_at(record, "too early"))
}

/// Describes a job that has not finished in time.
pub(crate) fn stuck(world: &World, waited: Duration) -> Violation {
    let problem = format!("The job did not finish within {} s", waited.as_secs());
    let violation = with_returned_workers(world, with_cause(&problem, Some(find_cause(world))));
    if let Some(missing) = missing_file(world) {
        return join(violation, missing);
    }

    // If nothing else stands out, show where the work has stopped.
    let violation =
        if violation.witnesses.is_empty() { with_last_work(world, violation) } else { violation };
    match last_event(world, COORDINATOR) {
        Some(start) if start.seq == 1 => {
            let silence = Violation::new("The coordinator has handled no call since it started.");
            join(violation, silence.shown_at(start, "the coordinator's last event"))
        }
        Some(last) => violation.shown_at(last, "the coordinator's last event"),
        None => violation,
    }
}

/// Appends a second sentence, with its witnesses.
fn join(mut first: Violation, second: Violation) -> Violation {
    first.message = format!("{} {}", first.message, second.message);
    first.witnesses.extend(second.witnesses);
    first
}

fn last_event(world: &World, server: Server) -> Option<Stamp> {
    world.cluster.sim.recorder(server.into())?.last()
}

/// Adds the last file that was created, and what its server did next, such as reporting the task.
/// If there is no file, adds a worker's last event.
fn with_last_work(world: &World, mut violation: Violation) -> Violation {
    let state = world.state.borrow();
    let Some(&Operation { server, record, .. }) = state.operations.iter().rfind(creates_file)
    else {
        let mut workers =
            world.cluster.servers().into_iter().filter(|server| *server != COORDINATOR);
        return match workers.find_map(|worker| last_event(world, worker)) {
            Some(last) => violation.shown_at(last, "this worker's last event"),
            None => violation,
        };
    };

    if let Some(last) = last_event(world, server).filter(|last| last.inc == record.inc) {
        for seq in record.seq + 1..=last.seq.min(record.seq + FOLLOWING_EVENTS) {
            violation = violation.shown_at(Stamp { seq, ..record }, "");
        }
    }
    violation.shown_at(record, "the last file")
}

/// Describes the last failed operation on a file that has not been created since.
fn missing_file(world: &World) -> Option<Violation> {
    missing_output(world)?;
    let state = world.state.borrow();
    let mut created = BTreeSet::new();
    for operation in state.operations.iter().rev() {
        let Operation { server, access, file, record, .. } = operation;
        if creates_file(&operation) {
            created.insert(file);
        }
        let action = match access {
            _ if created.contains(file) => continue,
            // A worker may check whether its task is already done.
            Access::FailedRead if !is_output(world, file) => "read",
            Access::FailedRename => "rename",
            _ => continue,
        };
        let failure = Violation::new(format!("{server} failed to {action} {file},"));
        return Some(join(failure.shown_at(*record, "no such file"), why_missing(world, file)));
    }
    None
}

/// Returns the end of a sentence about a file that does not exist.
fn why_missing(world: &World, file: &str) -> Violation {
    let state = world.state.borrow();
    if let Some(index) =
        state.operations.iter().rposition(|write| write.file == file && creates_file(&write))
    {
        let is_removal = |other: &&Operation| other.file == file && other.access == Access::Remove;
        return match state.operations[index..].iter().find(is_removal) {
            Some(Operation { server, record, .. }) => {
                Violation::new(format!("which {server} has removed.")).shown_at(*record, "removed")
            }
            None => Violation::new("which had already been renamed."),
        };
    }

    // The names that begin alike reveal a typo, or a file that was never renamed.
    let common_length =
        |name: &str| name.bytes().zip(file.bytes()).take_while(|(a, b)| a == b).count();
    let mut names: Vec<&str> = state.files.keys().map(String::as_str).collect();
    names.sort_by_key(|name| Reverse(common_length(name)));
    names.truncate(MAX_LISTED_FILES);
    let mut message = "which no server has created.".to_owned();
    if !names.is_empty() {
        message += &format!(" Existing files include {}.", names.join(", "));
    }
    Violation::new(message)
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
    let name = output_name(partition);
    let Some(Call { worker, record, .. }) = state.calls.iter().rfind(|call| call.task == task)
    else {
        return Violation::new(if !is_reducing {
            let calls = times(state.calls.len());
            let inputs = match world.job.shape.inputs {
                1 => "the only input".to_owned(),
                count => format!("the {count} inputs"),
            };
            format!("the workers have called `map` {calls} for {inputs}, but never `reduce`")
        } else if world.job.keys_of(partition).next().is_none() {
            format!("no worker has written {name}, whose partition has no keys")
        } else {
            format!("no worker has called `reduce` for partition {partition}")
        });
    };
    if let Some(cause) = abandoned(world, task) {
        return cause;
    }

    let called = format!("{worker} has called `reduce` for {name}");
    let mut writes = state.operations.iter().filter(creates_file);
    match writes.rfind(|write| write.server == *worker && write.task == Some(task)) {
        Some(Operation { file, record, .. }) if *file != name => {
            Violation::new(format!("{called}, but its last file in that task is named {file}"))
                .shown_at(*record, format!("not {name}"))
        }
        _ => Violation::new(format!("{called}, but that file is missing"))
            .shown_at(*record, "the last call"),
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

    // An earlier attempt may have done the work. For `reduce`, the missing output shows otherwise.
    let is_undisturbed = |(index, call): (usize, &Call)| {
        call.task == task && call.ended.is_some() && !state.interrupted.contains_key(&index)
    };
    if matches!(task, Task::Map(_)) && state.calls.iter().enumerate().any(is_undisturbed) {
        return None;
    }

    let cause = match state.interrupted.get(&index) {
        Some(fault) => format!("no worker has run {task} since {worker} {fault} it"),
        None if ended.is_none() => format!("{worker} has not finished {task}"),
        None => return None,
    };
    Some(Violation::new(cause).shown_at(record, "the last attempt"))
}
