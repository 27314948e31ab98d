//! Searches for an order of operations that explains their results, with Lowe's just-in-time
//! linearization ("Testing for linearizability", 2017).
//!
//! An operation with an unknown outcome can take effect at any later time, which makes this hard.
//! Two reductions hold for any model. Of two paths to a configuration, one that has used a subset
//! of the other's unknown operations dominates it. And of several equal calls, only the oldest
//! unused one needs to be tried.
//!
//! - Choice: keep the order that explains the most responses, and try small changes to it first.
//!   Costs only guide the search, which tries everything before it reports a violation.
//! - Reason: a wrong guess may show much later, as when two values leave a queue.
//! - Rejected: depth-first search, which first tries all combinations of the guesses in between.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, HashMap};
use std::rc::Rc;

/// The steps that a call of the model counts for. It copies a state, which may be large.
const MODEL_STEPS: usize = 10;
/// The cost of a change to the best order. Going back twice as far for it costs 1 more. The costs
/// were tuned on random histories of queues and logs.
const CHANGE_COST: u64 = 3;
/// An order with a wrong result matters only for the report, once all others have failed.
const MISMATCH_COST: u64 = 1 << 32;

/// A response with a result. Operations are numbered by the positions of their responses. The
/// unknown ones follow, in the order of their invocations.
pub(super) struct Response {
    pub(super) result: usize,
    /// The operations that are in progress and will return a result, starting with its own.
    pub(super) pending: Vec<usize>,
    /// The unknown operations so far, in groups of equal calls. The latest call is last.
    pub(super) unknown: Rc<Vec<Rc<Vec<usize>>>>,
}

/// The first response that no order explains, or the furthest one if the search gave up.
#[derive(Clone, Default)]
pub(super) struct Unexplained {
    pub(super) position: usize,
    pub(super) possible_results: BTreeSet<usize>,
    pub(super) is_undecided: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Configuration {
    /// The number of responses that are explained.
    position: usize,
    state: usize,
    /// The operations that have taken effect but not returned.
    early: Vec<usize>,
    /// The first operation that got another result than it will return, and that result. The order
    /// still explains the responses before it.
    mismatch: Option<(usize, usize)>,
}

/// The beginning of an order.
#[derive(Clone, Default)]
struct Path {
    end: Configuration,
    /// The unknown operations in it, as a bit set.
    used: Vec<u64>,
    /// The path that it extends, and the choice: an index into `pending`, followed by `unknown`.
    parent: Option<(usize, usize)>,
    /// How many of the best order's choices at this position it has repeated.
    repeated: usize,
    is_dominated: bool,
}

/// The search around one best order.
#[derive(Default)]
struct Round {
    furthest: Unexplained,
    /// The best order's choices at each position, last first, as far as it has been taken back.
    choices: HashMap<usize, Vec<usize>>,
    /// The paths to each configuration that no other dominates.
    seen: HashMap<Configuration, Vec<usize>>,
    queue: BinaryHeap<(Reverse<u64>, usize, Task)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    /// Take back the last choice of a beginning of the best order, this far from its end.
    Undo(usize),
    /// Continue as the best order does, or else with the operation that returns next.
    Repeat,
    Choose(usize),
}

/// Returns the next state and the result, given a state and an operation. State 0 is the initial
/// one.
type Apply<'a> = &'a mut dyn FnMut(usize, usize) -> (usize, usize);

/// States and results are numbers here, so that projects need not compile the search.
pub(super) struct Search<'a> {
    responses: &'a [Response],
    apply: Apply<'a>,
    /// What `apply` has returned.
    transitions: HashMap<(usize, usize), (usize, usize)>,
    paths: Vec<Path>,
    round: Round,
    steps: usize,
}

impl<'a> Search<'a> {
    pub(super) fn new(responses: &'a [Response], apply: Apply<'a>) -> Search<'a> {
        let (transitions, paths, round) = Default::default();
        Search { responses, apply, transitions, paths, round, steps: 0 }
    }

    /// Returns `None` if some order explains all responses.
    pub(super) fn run(&mut self, max_steps: usize) -> Option<Unexplained> {
        let unknown: usize = self.responses.last()?.unknown.iter().map(|group| group.len()).sum();
        self.add(Path { used: vec![0; unknown.div_ceil(64)], ..Path::default() }, 0);
        while let Some((Reverse(cost), path, task)) = self.round.queue.pop() {
            self.steps += 1;
            if self.round.furthest.position == self.responses.len() {
                return None;
            }
            if self.steps > max_steps {
                self.round.furthest.is_undecided = true;
                break;
            }
            let Path { end, is_dominated, .. } = &self.paths[path];
            let is_behind = end.mismatch.is_some_and(|(at, _)| at < self.round.furthest.position);
            match task {
                Task::Undo(distance) => self.undo(path, distance),
                _ if *is_dominated || is_behind => {}
                Task::Repeat => self.repeat(path, cost),
                Task::Choose(choice) => self.choose(path, choice, cost),
            }
        }
        Some(self.round.furthest.clone())
    }

    /// Whether the operations of each group have the same effect wherever one of them was tried.
    pub(super) fn groups_behave_alike(&mut self) -> bool {
        let groups = self.responses[self.round.furthest.position].unknown.iter();
        let groups: HashMap<usize, &[usize]> =
            groups.flat_map(|group| group.iter().map(|member| (*member, &group[..]))).collect();
        let mut checked = BTreeSet::new();
        self.transitions.iter().all(|(&(state, operation), &(next, _))| {
            let group = groups.get(&operation).filter(|group| checked.insert((state, group[0])));
            let mut others = group.into_iter().copied().flatten();
            others.all(|other| *other == operation || (self.apply)(state, *other).0 == next)
        })
    }

    fn undo(&mut self, path: usize, distance: usize) {
        let Some((parent, choice)) = self.paths[path].parent else { return };
        let cost = u64::from((distance + 1).ilog2());
        let path = Path { repeated: 0, is_dominated: false, ..self.paths[parent].clone() };
        self.round.choices.entry(path.end.position).or_default().push(choice);
        self.round.queue.push((Reverse(cost), parent, Task::Undo(distance + 1)));
        self.add(path, cost);
    }

    fn repeat(&mut self, path: usize, cost: u64) {
        let Path { end, repeated, .. } = &self.paths[path];
        let pending = &self.responses[end.position].pending;
        let choices = self.round.choices.get(&end.position).into_iter().flatten().rev();
        let is_open = |choice: usize| pending.get(choice).is_none_or(|it| !end.early.contains(it));
        let next = choices.copied().zip(1..).skip(*repeated).find(|(choice, _)| is_open(*choice));
        let (choice, repeated) = next.unwrap_or_default();
        let new = self.extend(path, choice, repeated);
        let works = new.as_ref().is_some_and(|new| new.end.mismatch.is_none());
        let change = cost + CHANGE_COST + u64::from(works);
        self.round.queue.push((Reverse(change), path, Task::Choose(0)));
        self.add_child(path, new, cost);
    }

    fn choose(&mut self, path: usize, choice: usize, cost: u64) {
        let Path { end, repeated, .. } = &self.paths[path];
        let Response { pending, unknown, .. } = &self.responses[end.position];
        // An unknown operation usually takes effect at once or never, so old ones cost more.
        let age_cost = |choice: usize| match choice.checked_sub(pending.len()) {
            Some(age) => CHANGE_COST * u64::from(1 + (age + 1).ilog2()),
            None => 0,
        };
        if choice + 1 < pending.len() + unknown.len() {
            let cost = cost + age_cost(choice + 1) - age_cost(choice);
            self.round.queue.push((Reverse(cost), path, Task::Choose(choice + 1)));
        }
        let new = self.extend(path, choice, *repeated);
        self.add_child(path, new, cost);
    }

    fn add_child(&mut self, parent: usize, new: Option<Path>, cost: u64) {
        let Some(new) = new else { return };
        let is_wrong = new.end.mismatch != self.paths[parent].end.mismatch;
        self.add(new, cost + if is_wrong { MISMATCH_COST } else { 0 });
    }

    /// Lets one more operation take effect.
    fn extend(&mut self, path: usize, choice: usize, repeated: usize) -> Option<Path> {
        let old = &self.paths[path];
        let Response { pending, unknown, .. } = &self.responses[old.end.position];
        let bit = |operation: usize| {
            let index = operation - self.responses.len();
            (index / 64, 1 << (index % 64))
        };
        let operation = match choice.checked_sub(pending.len()) {
            None => Some(pending[choice]).filter(|next| !old.end.early.contains(next))?,
            Some(age) => {
                let group = &unknown[unknown.len() - 1 - age];
                let is_used = |&next: &usize| old.used[bit(next).0] & bit(next).1 != 0;
                *group.get(group.partition_point(is_used))?
            }
        };
        let transition = self.transitions.entry((old.end.state, operation));
        let (state, result) = *transition.or_insert_with(|| {
            self.steps += MODEL_STEPS;
            (self.apply)(old.end.state, operation)
        });

        let mut new = Path { parent: Some((path, choice)), repeated, ..old.clone() };
        new.end.state = state;
        let Some(response) = self.responses.get(operation) else {
            new.used[bit(operation).0] |= bit(operation).1;
            return Some(new);
        };
        let Configuration { position, early, mismatch, .. } = &mut new.end;
        if result != response.result && mismatch.is_none_or(|(first, _)| operation < first) {
            *mismatch = Some((operation, result));
        }
        early.insert(early.partition_point(|other| *other < operation), operation);
        while early.first() == Some(position) && mismatch.is_none_or(|(at, _)| at > *position) {
            early.remove(0);
            *position += 1;
            new.repeated = 0;
        }
        Some(new)
    }

    fn add(&mut self, path: Path, mut cost: u64) {
        let (index, position) = (self.paths.len(), path.end.position);
        if position > self.round.furthest.position {
            self.round = Round::default();
            self.round.furthest.position = position;
            self.round.queue.push((Reverse(1), index, Task::Undo(1)));
            cost = 0;
        }
        let Round { furthest, seen, queue, .. } = &mut self.round;
        if let Some((_, result)) = path.end.mismatch.filter(|(at, _)| *at == position) {
            furthest.possible_results.extend((position == furthest.position).then_some(result));
            return self.paths.push(path);
        }
        let others = seen.entry(path.end.clone()).or_default();
        self.steps += others.len() / 16;
        let is_subset = |left: &[u64], right: &[u64]| {
            left.iter().zip(right).all(|(left, right)| left & !right == 0)
        };
        if others.iter().any(|other| is_subset(&self.paths[*other].used, &path.used)) {
            return;
        }
        others.retain(|other| {
            let other = &mut self.paths[*other];
            other.is_dominated = is_subset(&path.used, &other.used);
            !other.is_dominated
        });
        others.push(index);
        queue.push((Reverse(cost), index, Task::Repeat));
        self.paths.push(path);
    }
}
