//! Judges a history key by key, and reports the first response that no order explains.

use super::search::{Response, Search, Unexplained};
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

/// A record's rank in real-time order, and its stamp.
type Instant = (usize, Stamp);

pub(super) struct Operation<M: Model> {
    pub(super) call: M::Call,
    pub(super) invoked: Instant,
    pub(super) response: Option<(Instant, Outcome<M::Output>)>,
}

impl<M: Model> Operation<M> {
    fn result(&self) -> Option<(Instant, &M::Output)> {
        let Some((at, Outcome::Done(output))) = &self.response else { return None };
        Some((*at, output))
    }
}

/// Returns the number of results that the model explains.
pub(super) fn judge<M: Model>(initial: &M, history: &[Operation<M>]) -> Result<usize, Violation> {
    let mut parts: BTreeMap<Option<String>, Vec<&Operation<M>>> = BTreeMap::new();
    for operation in history {
        if !matches!(operation.response, Some((_, Outcome::Failed))) {
            parts.entry(M::key(&operation.call)).or_default().push(operation);
        }
    }
    if parts.contains_key(&None) {
        parts = [(None, parts.into_values().flatten().collect())].into();
    }

    let mut max_steps = MAX_STEPS;
    let mut failures = Vec::new();
    for (key, mut operations) in parts {
        operations.sort_by_key(|operation| match operation.result() {
            Some(((rank, _), _)) => (false, rank),
            None => (true, operation.invoked.0),
        });
        let limit = max_steps + STEPS_PER_OPERATION * operations.len();
        let mut results = Numbering::new();
        let Some(found) = search(initial, &operations, &mut results, limit, true) else { continue };
        if found.is_undecided {
            // The run fails in any case, but another key may show why.
            max_steps /= 4;
        }
        failures.push(report(&operations, key, &found, &results));
    }
    match failures.into_iter().min_by_key(|(rank, violation)| (violation.is_undecided, *rank)) {
        Some((_, violation)) => Err(violation),
        None => Ok(history.iter().filter_map(Operation::result).count()),
    }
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

/// Calls cannot be compared, so `should_group` assumes that those that print alike are equal. A
/// violation counts only if they have behaved alike.
fn search<M: Model>(
    initial: &M,
    operations: &[&Operation<M>],
    results: &mut Numbering<M::Output>,
    max_steps: usize,
    should_group: bool,
) -> Option<Unexplained> {
    let label = |index: usize| match should_group {
        true => format!("{:?}", operations[index].call),
        false => index.to_string(),
    };
    let responses = responses(operations, results, label);
    let mut states = Numbering::new();
    states.number(initial.clone());
    let mut apply = |state: usize, operation: usize| {
        let mut model = M::clone(&states.values[state]);
        let result = model.apply(&operations[operation].call);
        (states.number(model), results.number(result))
    };
    let mut first = Search::new(&responses, &mut apply);
    let found = first.run(max_steps)?;
    if found.is_undecided || first.groups_behave_alike() {
        return Some(found);
    }
    search(initial, operations, results, max_steps, false)
}

fn responses<M: Model>(
    operations: &[&Operation<M>],
    results: &mut Numbering<M::Output>,
    label: impl Fn(usize) -> String,
) -> Vec<Response> {
    let mut invocations = Vec::from_iter(0..operations.len());
    invocations.sort_by_key(|index| operations[*index].invoked.0);
    let mut invocations = invocations.into_iter().peekable();
    let mut pending = BTreeSet::new();
    let mut unknown = Rc::new(Vec::<Rc<Vec<usize>>>::new());
    let mut labels = Vec::new();
    let mut responses = Vec::new();
    for ((rank, _), output) in operations.iter().filter_map(|operation| operation.result()) {
        while let Some(index) = invocations.next_if(|index| operations[*index].invoked.0 < rank) {
            if operations[index].result().is_some() {
                pending.insert(index);
                continue;
            }
            let (groups, label) = (Rc::make_mut(&mut unknown), label(index));
            let old = labels.iter().position(|other| *other == label);
            let mut group = old.map(|old| groups.remove(old)).unwrap_or_default();
            Rc::make_mut(&mut group).push(index);
            groups.push(group);
            labels.retain(|other| *other != label);
            labels.push(label);
        }
        responses.push(Response {
            result: results.number(output.clone()),
            pending: pending.iter().copied().collect(),
            unknown: unknown.clone(),
        });
        pending.pop_first();
    }
    responses
}

/// Returns the rank of the response, and what is wrong with it.
fn report<M: Model>(
    operations: &[&Operation<M>],
    key: Option<String>,
    Unexplained { position, possible_results, is_undecided }: &Unexplained,
    results: &Numbering<M::Output>,
) -> (usize, Violation) {
    let Operation { call, invoked, .. } = operations[*position];
    let ((rank, at), output) = operations[*position].result().expect("results are sorted first");
    let fact = format!("{}'s {call:?} returned {output:?}", at.node);
    let scope = key.map(|key| format!(" on key `{key}`")).unwrap_or_default();
    if *is_undecided {
        let hint = if scope.is_empty() { " For a map, implement `Model::key`." } else { "" };
        let message = format!(
            "the search gave up before it found an order of the operations{scope} in which {fact} \
             ({at}). Check that result. If it is right, use fewer clients, or retry operations \
             until their outcome is known.{hint}"
        );
        return (rank, Violation::undecided(message));
    }

    let possible: BTreeSet<_> = possible_results.iter().map(|id| &results.values[*id]).collect();
    let mut shown = Vec::from_iter(possible.iter().take(MAX_SHOWN).map(|it| format!("{it:?}")));
    shown.extend((possible.len() > MAX_SHOWN).then(|| "…".to_owned()));
    let violation = Violation::new(format!(
        "{fact}, but in every valid order of the operations{scope} it returns {}.",
        shown.join(" or ")
    ));
    let earlier = operations[..*position].iter().filter_map(|other| Some(other.result()?.0));
    let concurrent = operations[position + 1..].iter().map(|other| other.invoked);
    let concurrent: BTreeSet<Instant> = concurrent.filter(|other| other.0 < rank).collect();
    let mut context: BTreeSet<Instant> = earlier.rev().take(MAX_SHOWN).collect();
    context.extend(concurrent.into_iter().rev().take(MAX_SHOWN));
    for result in shown.iter().chain([&format!("{output:?}")]) {
        context.extend(origin(operations, result, rank).filter(|origin| origin != invoked));
    }
    let violation =
        context.into_iter().fold(violation, |violation, (_, at)| violation.shown_at(at, ""));
    (rank, violation.shown_at(invoked.1, "").shown_at(at, "no order explains this"))
}

/// Returns the last call before `rank` that has a number in common with a result, such as the push
/// of a popped value.
fn origin<M: Model>(operations: &[&Operation<M>], result: &str, rank: usize) -> Option<Instant> {
    let words = |text: &str| -> BTreeSet<String> {
        let words = text.split(|character: char| !character.is_alphanumeric());
        words.filter(|word| word.contains(char::is_numeric)).map(str::to_owned).collect()
    };
    let wanted = words(result);
    let earlier = operations.iter().filter(|operation| operation.invoked.0 < rank);
    let related = earlier.filter(|other| !words(&format!("{:?}", other.call)).is_disjoint(&wanted));
    related.map(|operation| operation.invoked).max()
}
