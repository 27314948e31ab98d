//! Judges a history key by key, and reports the first response that no order explains.

use super::search::{Response, Search, Transition, Unexplained};
use super::{Model, Outcome};
use labrpc::schema::Stamp;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tracecheck_rules::Violation;

/// A history that needs more steps is undecided. A time limit would make the verdict depend on the
/// machine.
const MAX_STEPS: usize = 2_000_000;
/// The additional steps for each operation, so that length alone never makes a history undecided.
const STEPS_PER_OPERATION: usize = 200;
/// The number of earlier responses and of possible results that a report shows.
const MAX_SHOWN: usize = 3;

/// When an operation was invoked, or returned.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Instant {
    /// The position of its record in real-time order.
    pub(super) rank: usize,
    pub(super) stamp: Stamp,
}

/// A client's call, and its completion if it returned.
pub(super) struct Operation<M: Model> {
    pub(super) call: M::Call,
    pub(super) invoked: Instant,
    pub(super) completion: Option<Completion<M::Output>>,
}

/// When an operation returned, and what its client learned.
pub(super) struct Completion<Output> {
    pub(super) returned: Instant,
    pub(super) outcome: Outcome<Output>,
}

impl<M: Model> Operation<M> {
    /// Returns when it returned and with which result, if it is known to have taken effect.
    fn result(&self) -> Option<(Instant, &M::Output)> {
        match &self.completion {
            Some(Completion { returned, outcome: Outcome::Done(output) }) => {
                Some((*returned, output))
            }
            _ => None,
        }
    }
}

/// Returns the number of results that the model explains.
pub(super) fn judge<M: Model>(initial: &M, history: &[Operation<M>]) -> Result<usize, Violation> {
    let mut max_steps = MAX_STEPS;
    let mut failures = Vec::new();
    for (key, mut operations) in split_by_key(history) {
        // Number the operations as the search expects: those with a result in the order of their
        // responses, and then the unknown ones in the order of their invocations.
        operations.sort_by_key(|operation| match operation.result() {
            Some((returned, _)) => (0, returned.rank),
            None => (1, operation.invoked.rank),
        });

        let limit = max_steps + STEPS_PER_OPERATION * operations.len();
        let mut results = Numbering::new();
        let Some(unexplained) = search(initial, &operations, &mut results, limit, Grouping::ByText)
        else {
            continue;
        };
        if unexplained.is_undecided {
            // Spend less on the remaining keys. The run fails in any case, but they may show why.
            max_steps /= 4;
        }
        failures.push(report(&operations, key, &unexplained, &results));
    }

    // Report the earliest violation, preferring certain ones to undecided ones.
    match failures.into_iter().min_by_key(|failure| (failure.violation.is_undecided, failure.rank))
    {
        Some(failure) => Err(failure.violation),
        None => Ok(history.iter().filter_map(Operation::result).count()),
    }
}

/// Groups the operations by key, without those that failed. If one has no key, all form one group.
fn split_by_key<M: Model>(
    history: &[Operation<M>],
) -> BTreeMap<Option<String>, Vec<&Operation<M>>> {
    let mut parts: BTreeMap<Option<String>, Vec<&Operation<M>>> = BTreeMap::new();
    for operation in history {
        if !matches!(operation.completion, Some(Completion { outcome: Outcome::Failed, .. })) {
            parts.entry(M::key(&operation.call)).or_default().push(operation);
        }
    }
    if parts.contains_key(&None) {
        return BTreeMap::from([(None, parts.into_values().flatten().collect())]);
    }
    parts
}

/// Gives equal values the same number.
struct Numbering<T> {
    numbers: BTreeMap<Rc<T>, usize>,
    values: Vec<Rc<T>>,
}

impl<T: Ord> Numbering<T> {
    fn new() -> Numbering<T> {
        Numbering { numbers: BTreeMap::new(), values: Vec::new() }
    }

    fn number(&mut self, value: T) -> usize {
        *self.numbers.entry(Rc::new(value)).or_insert_with_key(|value| {
            self.values.push(value.clone());
            self.values.len() - 1
        })
    }
}

/// Which unknown operations the search treats as equal.
#[derive(Clone, Copy)]
enum Grouping {
    /// Those whose calls print alike. This is a guess, because calls cannot be compared.
    ByText,
    /// None of them.
    Separate,
}

/// Searches for an order that explains all results. Returns `None` if there is one.
fn search<M: Model>(
    initial: &M,
    operations: &[&Operation<M>],
    results: &mut Numbering<M::Output>,
    max_steps: usize,
    grouping: Grouping,
) -> Option<Unexplained> {
    let responses = responses(operations, results, grouping);
    let mut states = Numbering::new();
    states.number(initial.clone());
    let mut apply = |state: usize, operation: usize| {
        let mut model = M::clone(&states.values[state]);
        let result = model.apply(&operations[operation].call);
        Transition { next_state: states.number(model), result: results.number(result) }
    };
    let mut attempt = Search::new(&responses, &mut apply);
    let unexplained = attempt.run(max_steps)?;

    // A violation counts only if the grouped calls have behaved alike. Otherwise, search again
    // without groups.
    if unexplained.is_undecided || attempt.groups_behave_alike() {
        return Some(unexplained);
    }
    search(initial, operations, results, max_steps, Grouping::Separate)
}

/// The unknown operations invoked so far, in groups of equal calls. The latest call is last.
#[derive(Default)]
struct UnknownGroups {
    /// Responses share this list and its groups for as long as they do not change.
    groups: Rc<Vec<Rc<Vec<usize>>>>,
    /// What the members of each group have in common.
    labels: Vec<String>,
}

impl UnknownGroups {
    /// Adds an operation to the group with this label, and moves that group to the end.
    fn add(&mut self, operation: usize, label: String) {
        let groups = Rc::make_mut(&mut self.groups);
        let mut group = match self.labels.iter().position(|other| *other == label) {
            Some(index) => {
                self.labels.remove(index);
                groups.remove(index)
            }
            None => Rc::default(),
        };
        Rc::make_mut(&mut group).push(operation);
        groups.push(group);
        self.labels.push(label);
    }
}

/// Returns each response with a result, and the operations that may take effect before it.
fn responses<M: Model>(
    operations: &[&Operation<M>],
    results: &mut Numbering<M::Output>,
    grouping: Grouping,
) -> Vec<Response> {
    let mut invocations = Vec::from_iter(0..operations.len());
    invocations.sort_by_key(|index| operations[*index].invoked.rank);
    let mut invocations = invocations.into_iter().peekable();

    let mut pending = BTreeSet::new();
    let mut unknown = UnknownGroups::default();
    let mut responses = Vec::new();
    for (returned, output) in operations.iter().filter_map(|operation| operation.result()) {
        // Add the operations that were invoked before this response.
        while let Some(index) =
            invocations.next_if(|index| operations[*index].invoked.rank < returned.rank)
        {
            if operations[index].result().is_some() {
                pending.insert(index);
                continue;
            }
            let label = match grouping {
                Grouping::ByText => format!("{:?}", operations[index].call),
                Grouping::Separate => index.to_string(),
            };
            unknown.add(index, label);
        }

        responses.push(Response {
            result: results.number(output.clone()),
            pending: pending.iter().copied().collect(),
            unknown: unknown.groups.clone(),
        });
        // The operation that has just returned is the pending one with the lowest number.
        pending.pop_first();
    }
    responses
}

/// A response that no order explains.
struct Failure {
    /// Its position in real-time order.
    rank: usize,
    violation: Violation,
}

/// Describes a response that the search could not explain.
fn report<M: Model>(
    operations: &[&Operation<M>],
    key: Option<String>,
    Unexplained { position, possible_results, is_undecided }: &Unexplained,
    results: &Numbering<M::Output>,
) -> Failure {
    let Operation { call, invoked, .. } = operations[*position];
    let (Instant { rank, stamp: at }, output) =
        operations[*position].result().expect("results are sorted first");
    let fact = format!("{}'s {call:?} returned {output:?}", at.node);
    let scope = key.map(|key| format!(" on key `{key}`")).unwrap_or_default();
    if *is_undecided {
        let hint = if scope.is_empty() { " For a map, implement `Model::key`." } else { "" };
        let message = format!(
            "the search gave up before it found an order of the operations{scope} in which {fact} \
             ({at}). Check that result. If it is right, use fewer clients, or retry operations \
             until their outcome is known.{hint}"
        );
        return Failure { rank, violation: Violation::undecided(message) };
    }

    // Name the results that the operation could have had.
    let possible: BTreeSet<_> = possible_results.iter().map(|id| &results.values[*id]).collect();
    let mut shown =
        Vec::from_iter(possible.iter().take(MAX_SHOWN).map(|result| format!("{result:?}")));
    if possible.len() > MAX_SHOWN {
        shown.push("…".to_owned());
    }
    let mut violation = Violation::new(format!(
        "{fact}, but in every valid order of the operations{scope} it returns {}.",
        shown.join(" or ")
    ));

    // Show the surrounding operations, and those from which the results seem to come.
    let mut context = surroundings(operations, *position, rank);
    for result in shown.iter().chain([&format!("{output:?}")]) {
        if let Some(origin) = origin(operations, result, rank)
            && origin != *invoked
        {
            context.insert(origin);
        }
    }
    for instant in context {
        violation = violation.shown_at(instant.stamp, "");
    }
    violation = violation.shown_at(invoked.stamp, "").shown_at(at, "no order explains this");
    Failure { rank, violation }
}

/// Returns the last few responses before the one at `position` and `rank`, and the last few
/// invocations of operations that had not returned by then.
fn surroundings<M: Model>(
    operations: &[&Operation<M>],
    position: usize,
    rank: usize,
) -> BTreeSet<Instant> {
    let earlier = operations[..position].iter().filter_map(|other| other.result());
    let mut instants: BTreeSet<Instant> =
        earlier.rev().take(MAX_SHOWN).map(|(returned, _)| returned).collect();

    let later = operations[position + 1..].iter().map(|other| other.invoked);
    let concurrent: BTreeSet<Instant> = later.filter(|invoked| invoked.rank < rank).collect();
    instants.extend(concurrent.into_iter().rev().take(MAX_SHOWN));
    instants
}

/// Returns the last call before `rank` that has a number in common with a result, such as the push
/// of a popped value.
fn origin<M: Model>(operations: &[&Operation<M>], result: &str, rank: usize) -> Option<Instant> {
    let wanted = words_with_digits(result);
    operations
        .iter()
        .filter(|operation| operation.invoked.rank < rank)
        .filter(|operation| {
            !words_with_digits(&format!("{:?}", operation.call)).is_disjoint(&wanted)
        })
        .map(|operation| operation.invoked)
        .max()
}

fn words_with_digits(text: &str) -> BTreeSet<String> {
    let words = text.split(|character: char| !character.is_alphanumeric());
    words.filter(|word| word.contains(char::is_numeric)).map(str::to_owned).collect()
}
