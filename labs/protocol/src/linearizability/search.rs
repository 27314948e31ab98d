//! Searches for an order of operations that explains their results, with Lowe's just-in-time
//! linearization ("Testing for linearizability", 2017).
//!
//! An operation with an unknown outcome can take effect at any later time, which makes this hard.
//! Two reductions hold for any model. Of two paths to a configuration, one that has used a subset
//! of the other's unknown operations dominates it. And of several equal calls, only the oldest
//! unused one needs to be tried.
//!
//! The search extends *paths*, which are prefixes of an order, one operation at a time. The
//! operation is given as a *choice*: an index into the next response's `pending` operations,
//! followed by its `unknown` groups, latest first. The *best order* is the path that explains the
//! most responses so far.
//!
//! - Choice: keep the order that explains the most responses, and try small changes to it first.
//!   Costs only guide the search, which tries everything before it reports a violation.
//! - Reason: a wrong guess may show much later, as when two values leave a queue.
//! - Rejected: depth-first search, which first tries all combinations of the guesses in between.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, BinaryHeap, HashMap};
use std::rc::Rc;

/// The steps that a call of the model counts for. It copies a state, which may be large.
const MODEL_STEPS: usize = 10;
/// The number of comparisons between paths that count for one step.
const COMPARISONS_PER_STEP: usize = 16;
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

/// The effect of an operation on a state.
#[derive(Clone, Copy)]
pub(super) struct Transition {
    pub(super) next_state: usize,
    pub(super) result: usize,
}

/// Where a path ends: all that matters for its continuation, apart from its unknown operations.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Configuration {
    /// The number of responses that are explained.
    position: usize,
    state: usize,
    /// The operations that have taken effect but not returned, in ascending order.
    early: Vec<usize>,
    /// The first operation that got another result than it will return. The order still explains
    /// the responses before it.
    mismatch: Option<Mismatch>,
}

/// An operation, and the result that the model gave it instead of the recorded one.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Mismatch {
    operation: usize,
    result: usize,
}

impl Configuration {
    /// Whether the next response's operation has taken effect, with the right result.
    fn explains_next_response(&self) -> bool {
        self.early.first() == Some(&self.position)
            && self.mismatch.is_none_or(|mismatch| mismatch.operation > self.position)
    }
}

/// A prefix of an order.
#[derive(Clone, Default)]
struct Path {
    end: Configuration,
    /// The unknown operations in it, counted from the first unknown one.
    used: BitSet,
    /// `None` for the empty path.
    parent: Option<Parent>,
    /// How many of the best order's choices at this position it has repeated.
    repeated: usize,
    is_dominated: bool,
}

/// The path that another one extends, and the choice that it adds.
#[derive(Clone, Copy)]
struct Parent {
    path: usize,
    choice: usize,
}

/// A set of numbers below a fixed limit.
#[derive(Clone, Default)]
struct BitSet {
    words: Vec<u64>,
}

impl BitSet {
    fn new(limit: usize) -> BitSet {
        BitSet { words: vec![0; limit.div_ceil(64)] }
    }

    fn contains(&self, number: usize) -> bool {
        self.words[number / 64] & (1 << (number % 64)) != 0
    }

    fn insert(&mut self, number: usize) {
        self.words[number / 64] |= 1 << (number % 64);
    }

    fn is_subset(&self, other: &BitSet) -> bool {
        self.words.iter().zip(&other.words).all(|(own, other)| own & !other == 0)
    }
}

/// The search around one best order.
#[derive(Default)]
struct Round {
    furthest: Unexplained,
    /// The best order's choices at each position, last first, as far as they have been undone.
    choices: HashMap<usize, Vec<usize>>,
    /// The paths to each configuration that no other dominates.
    seen: HashMap<Configuration, Vec<usize>>,
    queue: BinaryHeap<QueuedTask>,
}

impl Round {
    fn schedule(&mut self, task: Task, path: usize, cost: u64) {
        self.queue.push(QueuedTask { cost: Reverse(cost), path, task });
    }
}

/// The cheapest task runs first and, among equals, the one for the newest path.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct QueuedTask {
    cost: Reverse<u64>,
    path: usize,
    task: Task,
}

/// What to do with a path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    /// Undo the last choice of this prefix of the best order, `distance` choices from its end.
    Undo { distance: usize },
    /// Continue as the best order does, or else with the operation that returns next.
    Repeat,
    /// Continue with this choice.
    Choose(usize),
}

/// Applies an operation (the second argument) to a state (the first). State 0 is the initial one.
type Apply<'a> = &'a mut dyn FnMut(usize, usize) -> Transition;

/// States and results are numbers here, so that projects need not compile the search.
pub(super) struct Search<'a> {
    responses: &'a [Response],
    apply: Apply<'a>,
    /// What `apply` has returned, by state and operation.
    transitions: HashMap<(usize, usize), Transition>,
    /// All paths so far. Elsewhere, a path is an index into this list.
    paths: Vec<Path>,
    round: Round,
    /// The work done so far.
    steps: usize,
}

impl<'a> Search<'a> {
    pub(super) fn new(responses: &'a [Response], apply: Apply<'a>) -> Search<'a> {
        Search {
            responses,
            apply,
            transitions: HashMap::new(),
            paths: Vec::new(),
            round: Round::default(),
            steps: 0,
        }
    }

    /// Returns `None` if some order explains all responses.
    pub(super) fn run(&mut self, max_steps: usize) -> Option<Unexplained> {
        // Start with the empty path.
        let unknown_count = self.responses.last()?.unknown.iter().map(|group| group.len()).sum();
        self.add(Path { used: BitSet::new(unknown_count), ..Path::default() }, 0);

        while let Some(QueuedTask { cost: Reverse(cost), path, task }) = self.round.queue.pop() {
            self.steps += 1;
            if self.round.furthest.position == self.responses.len() {
                return None;
            }
            if self.steps > max_steps {
                self.round.furthest.is_undecided = true;
                break;
            }
            match task {
                Task::Undo { distance } => self.undo(path, distance),
                _ if self.is_hopeless(path) => {}
                Task::Repeat => self.repeat(path, cost),
                Task::Choose(choice) => self.choose(path, choice, cost),
            }
        }
        Some(self.round.furthest.clone())
    }

    /// Whether a path is dominated, or has a wrong result for a response that the best order
    /// explains.
    fn is_hopeless(&self, path: usize) -> bool {
        let Path { end, is_dominated, .. } = &self.paths[path];
        let furthest = self.round.furthest.position;
        *is_dominated || end.mismatch.is_some_and(|mismatch| mismatch.operation < furthest)
    }

    /// Whether the operations of each group have the same effect wherever one of them was tried.
    pub(super) fn groups_behave_alike(&mut self) -> bool {
        let mut group_of: HashMap<usize, &[usize]> = HashMap::new();
        for group in self.responses[self.round.furthest.position].unknown.iter() {
            group_of.extend(group.iter().map(|member| (*member, &group[..])));
        }

        // Check each group once in each state. Its first member identifies it.
        let mut checked = BTreeSet::new();
        for (&(state, operation), transition) in &self.transitions {
            let Some(&group) = group_of.get(&operation) else { continue };
            let is_unchecked = checked.insert((state, group[0]));
            if !is_unchecked {
                continue;
            }
            for &other in group {
                if other != operation
                    && (self.apply)(state, other).next_state != transition.next_state
                {
                    return false;
                }
            }
        }
        true
    }

    /// Goes back one choice in the best order, so that other choices are tried from there.
    fn undo(&mut self, path: usize, distance: usize) {
        let Some(parent) = self.paths[path].parent else { return };
        let cost = u64::from((distance + 1).ilog2());
        let prefix = Path { repeated: 0, is_dominated: false, ..self.paths[parent.path].clone() };

        // Remember the choice, so that changed orders can repeat it, and go further back later.
        self.round.choices.entry(prefix.end.position).or_default().push(parent.choice);
        self.round.schedule(Task::Undo { distance: distance + 1 }, parent.path, cost);
        self.add(prefix, cost);
    }

    /// Extends a path as the best order does, and schedules the other choices at a higher cost.
    fn repeat(&mut self, path: usize, cost: u64) {
        let child = match self.next_repeatable_choice(path) {
            Some((index, choice)) => self.extend(path, choice, index + 1),
            // Choice 0 is the operation that returns next.
            None => self.extend(path, 0, 0),
        };

        // If that gave no wrong result, a change here is a little less promising.
        let mut change_cost = cost + CHANGE_COST;
        if child.as_ref().is_some_and(|child| child.end.mismatch.is_none()) {
            change_cost += 1;
        }
        self.round.schedule(Task::Choose(0), path, change_cost);

        if let Some(child) = child {
            self.add_child(path, child, cost);
        }
    }

    /// Returns the best order's next choice at the path's position, after its index among those
    /// choices. Skips pending operations that have already taken effect in this path.
    fn next_repeatable_choice(&self, path: usize) -> Option<(usize, usize)> {
        let Path { end, repeated, .. } = &self.paths[path];
        let pending = &self.responses[end.position].pending;
        let choices = self.round.choices.get(&end.position)?;
        for (index, &choice) in choices.iter().rev().enumerate().skip(*repeated) {
            if pending.get(choice).is_none_or(|operation| !end.early.contains(operation)) {
                return Some((index, choice));
            }
        }
        None
    }

    /// Extends a path with this choice, and schedules the next choice.
    fn choose(&mut self, path: usize, choice: usize, cost: u64) {
        let Path { end, repeated, .. } = &self.paths[path];
        let response = &self.responses[end.position];
        if choice + 1 < response.pending.len() + response.unknown.len() {
            let next_cost = cost + age_cost(response, choice + 1) - age_cost(response, choice);
            self.round.schedule(Task::Choose(choice + 1), path, next_cost);
        }
        if let Some(child) = self.extend(path, choice, *repeated) {
            self.add_child(path, child, cost);
        }
    }

    /// Adds an extended path. If its last operation got a wrong result, it is continued last.
    fn add_child(&mut self, parent: usize, child: Path, mut cost: u64) {
        if child.end.mismatch != self.paths[parent].end.mismatch {
            cost += MISMATCH_COST;
        }
        self.add(child, cost);
    }

    /// Lets one more operation take effect. Returns `None` if the choice has none left.
    fn extend(&mut self, path: usize, choice: usize, repeated: usize) -> Option<Path> {
        let operation = self.chosen_operation(&self.paths[path], choice)?;
        let Transition { next_state, result } =
            self.transition(self.paths[path].end.state, operation);
        let mut child =
            Path { parent: Some(Parent { path, choice }), repeated, ..self.paths[path].clone() };
        child.end.state = next_state;

        // An unknown operation has no result to check.
        let Some(response) = self.responses.get(operation) else {
            child.used.insert(operation - self.responses.len());
            return Some(child);
        };

        // Record a wrong result, unless an operation that returns earlier has one too.
        let end = &mut child.end;
        if result != response.result && end.mismatch.is_none_or(|other| operation < other.operation)
        {
            end.mismatch = Some(Mismatch { operation, result });
        }

        // Advance past the responses that are now explained.
        end.early.insert(end.early.partition_point(|other| *other < operation), operation);
        while end.explains_next_response() {
            end.early.remove(0);
            end.position += 1;
            child.repeated = 0;
        }
        Some(child)
    }

    /// Returns the operation for a choice, unless it has already taken effect. For a group of
    /// unknown operations, this is the oldest unused one.
    fn chosen_operation(&self, path: &Path, choice: usize) -> Option<usize> {
        let Response { pending, unknown, .. } = &self.responses[path.end.position];
        if let Some(operation) = pending.get(choice) {
            return if path.end.early.contains(operation) { None } else { Some(*operation) };
        }
        let age = choice - pending.len();
        let group = &unknown[unknown.len() - 1 - age];
        let used_count =
            group.partition_point(|member| path.used.contains(member - self.responses.len()));
        group.get(used_count).copied()
    }

    /// Applies an operation to a state. Calls the model only the first time.
    fn transition(&mut self, state: usize, operation: usize) -> Transition {
        match self.transitions.entry((state, operation)) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(entry) => {
                self.steps += MODEL_STEPS;
                *entry.insert((self.apply)(state, operation))
            }
        }
    }

    /// Stores a path and schedules its continuation, unless another path dominates it.
    fn add(&mut self, path: Path, mut cost: u64) {
        let index = self.paths.len();
        let position = path.end.position;

        // A path that explains more responses than any other is the new best order.
        if position > self.round.furthest.position {
            self.round = Round::default();
            self.round.furthest.position = position;
            self.round.schedule(Task::Undo { distance: 1 }, index, 1);
            cost = 0;
        }

        // A path with a wrong result for its next response ends here. The report shows that result.
        if let Some(mismatch) = path.end.mismatch
            && mismatch.operation == position
        {
            if position == self.round.furthest.position {
                self.round.furthest.possible_results.insert(mismatch.result);
            }
            self.paths.push(path);
            return;
        }

        // Compare it with the other paths to this configuration, and keep the undominated ones.
        let others = self.round.seen.entry(path.end.clone()).or_default();
        self.steps += others.len() / COMPARISONS_PER_STEP;
        if others.iter().any(|other| self.paths[*other].used.is_subset(&path.used)) {
            return;
        }
        for other in others.iter() {
            let other = &mut self.paths[*other];
            other.is_dominated = path.used.is_subset(&other.used);
        }
        others.retain(|other| !self.paths[*other].is_dominated);
        others.push(index);

        self.round.schedule(Task::Repeat, index, cost);
        self.paths.push(path);
    }
}

/// Returns the extra cost of a choice. An unknown operation usually takes effect at once or never,
/// so older ones cost more.
fn age_cost(response: &Response, choice: usize) -> u64 {
    match choice.checked_sub(response.pending.len()) {
        Some(age) => CHANGE_COST * u64::from(1 + (age + 1).ilog2()),
        None => 0,
    }
}
