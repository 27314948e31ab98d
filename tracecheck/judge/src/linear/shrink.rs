//! Finds a small set of operations that shows why a key's history has no valid order.
//!
//! An operation is removed by ignoring its outcome: a read then has no result, and a write may have
//! taken effect at any time after its invocation, or never. This preserves any valid order, so if
//! the reduced history has no valid order, neither does the whole history. For the same reason, an
//! operation that is needed in one set is needed in all of its subsets, so each operation only has
//! to be tried once.
//!
//! If the same values are written repeatedly, the set would have to include every older write of a
//! value, because a write with an ignored outcome could have produced that value later. So in a
//! long history, only the operations after a cutoff are considered: operations that returned before
//! the cutoff are dropped, and the key may have had any value at that point.
//!
//! An inconclusive search never counts as proof that no valid order exists.

use super::history::{History, InternedOperation, Kind};
use super::model::{Mode, Problem};
use super::search::{Outcome, Strategy, search};
use super::step::Step;
use raftlab_types::sorted::{distinct, sort_indexes};

/// A set of operations that has no valid order.
#[derive(Clone, Debug)]
pub(super) struct ConflictSet {
    /// The operations' history indexes, in return order.
    pub(super) needed: Vec<u32>,
    /// The other writes that could matter even though their outcomes are ignored.
    pub(super) forgotten: Vec<u32>,
    /// Whether every operation in `needed` is necessary.
    pub(super) minimal: bool,
    /// The shortest prefix of the history, in return order, that has no valid order. Dropping its
    /// last operation makes it valid, unless a search was inconclusive.
    pub(super) prefix: Vec<u32>,
}

/// The maximum number of search steps per set.
const STEPS_PER_SET: u64 = 50_000;
/// Additional steps for each operation in the set.
const STEPS_PER_OPERATION: u64 = 32;
/// The maximum number of values to try as the result of a get.
const MAX_VALUES: usize = 12;
/// The maximum number of candidate values for the key at the cutoff.
const MAX_INITIAL_VALUES: usize = 64;

/// Searches for valid orders of subsets of one key's operations.
pub(super) struct Shrinker<'a> {
    history: &'a History,
    /// All operations on the key.
    all: &'a [u32],
    /// Operations that had returned by this time are ignored; 0 means that all are considered.
    pub(super) cutoff: u64,
    /// The remaining step budget, shared by all sets.
    steps: u64,
    /// Whether any search was inconclusive.
    is_inconclusive: bool,
    /// The operation where the last search got stuck.
    stuck_operation: u32,
}

impl<'a> Shrinker<'a> {
    pub(super) fn new(history: &'a History, operations: &'a [u32], steps: u64) -> Shrinker<'a> {
        Shrinker {
            history,
            all: operations,
            cutoff: 0,
            steps,
            is_inconclusive: false,
            stuck_operation: 0,
        }
    }

    fn operation(&self, index: u32) -> &'a InternedOperation {
        &self.history.operations[index as usize]
    }

    /// Creates a problem from the operations after the cutoff, ignoring all outcomes except those
    /// of `subset`. `first` is the key's value at the cutoff.
    pub(super) fn problem(&self, subset: &[u32], first: Option<u32>) -> Problem<'a> {
        let mut sorted = subset.to_vec();
        sorted.sort_unstable();
        let end = subset.iter().map(|index| self.operation(*index).returned).max().unwrap_or(0);

        let is_relevant = |index: &&u32| {
            let operation = self.operation(**index);
            operation.returned > self.cutoff && operation.invoked <= end
        };
        let mode_of = |index: &u32| {
            if sorted.binary_search(index).is_ok() {
                Mode::AsRecorded
            } else {
                Mode::OutcomeForgotten
            }
        };

        let selected = self.all.iter().filter(is_relevant).map(|index| (*index, mode_of(index)));
        Problem::with_initial_value(self.history, first, selected)
    }

    /// Returns the relevant values that the key may have had at the cutoff.
    pub(super) fn initial_values(&self) -> Vec<Option<u32>> {
        if self.cutoff == 0 {
            return vec![Some(self.history.initial)];
        }
        let after_cutoff = self.all.iter().map(|index| self.operation(*index));
        let after_cutoff = after_cutoff.filter(|operation| operation.returned > self.cutoff);
        let observed =
            after_cutoff.filter(|operation| matches!(operation.kind, Kind::Get | Kind::Cas));
        let values = distinct(observed.map(|operation| operation.observed).collect());
        std::iter::once(None).chain(values.into_iter().map(Some)).collect()
    }

    fn has_no_order(&mut self, subset: &[u32]) -> bool {
        if self.steps == 0 {
            self.is_inconclusive = true;
            return false;
        }
        let first_values = self.initial_values();
        self.is_inconclusive |= first_values.len() > MAX_INITIAL_VALUES;
        first_values.len() <= MAX_INITIAL_VALUES
            && first_values.into_iter().all(|first| self.has_no_order_from(subset, first))
    }

    fn has_no_order_from(&mut self, subset: &[u32], first: Option<u32>) -> bool {
        let problem = self.problem(subset, first);
        let (returned, open): (Vec<&Step>, Vec<&Step>) =
            problem.steps.iter().partition(|step| step.returns());

        // Each step checks all open operations, and creating the problem also takes time.
        let weight = 1 + open.len() as u64 / 8;
        let allowed =
            (STEPS_PER_SET + STEPS_PER_OPERATION * returned.len() as u64).min(self.steps / weight);
        let mut steps = allowed;
        let outcome = search(problem, Strategy::Both(500), &mut steps);
        let cost = (allowed - steps) * weight + self.all.len() as u64 / 8;
        self.steps = self.steps.saturating_sub(cost);

        self.is_inconclusive |= matches!(outcome, Outcome::OutOfSteps | Outcome::TooWide(_));
        if let Outcome::NoOrder(_, stuck) = outcome {
            self.stuck_operation = stuck;
        }
        matches!(outcome, Outcome::NoOrder(..))
    }

    /// If the last operation in a prefix is a get, returns the values that it could have observed
    /// instead. Only written values are tried. The result is empty if there are too many of them or
    /// if the key has appends.
    pub(super) fn valid_results(&mut self, prefix: &[u32]) -> Vec<u32> {
        let operation = |index: u32| &self.history.operations[index as usize];
        let Some(last) = prefix.last().copied().filter(|index| operation(*index).kind == Kind::Get)
        else {
            return Vec::new();
        };

        let mut values: Vec<u32> = vec![self.history.initial];
        for operation in prefix.iter().map(|index| operation(*index)) {
            match operation.kind {
                Kind::Get => {}
                Kind::Put | Kind::Delete | Kind::Cas => values.push(operation.written),
                Kind::Append => return Vec::new(),
            }
        }
        values.sort_unstable();
        values.dedup();
        if values.len() > MAX_VALUES {
            return Vec::new();
        }

        let mut changed = self.history.clone();
        values.retain(|value| {
            changed.operations[last as usize].observed = *value;
            let shrinker = Shrinker { history: &changed, ..Shrinker::new(&changed, self.all, 0) };
            matches!(
                search(
                    shrinker.problem(prefix, Some(changed.initial)),
                    Strategy::Both(500),
                    &mut STEPS_PER_SET.clone()
                ),
                Outcome::Found(_)
            )
        });
        values
    }

    /// Minimizes a set that has no valid order.
    pub(super) fn shrink(&mut self, from: &[u32]) -> ConflictSet {
        let return_key = |index: &u32| (self.history.operations[*index as usize].returned, *index);
        let mut needed: Vec<u32> =
            from.iter().copied().filter(|index| return_key(index).0 != u64::MAX).collect();
        sort_indexes(&mut needed, &|left, right| return_key(&left).cmp(&return_key(&right)));

        if self.steps == 0 {
            return ConflictSet {
                needed,
                forgotten: Vec::new(),
                minimal: false,
                prefix: Vec::new(),
            };
        }

        // Remove trailing operations first (in return order), then leading ones, then long runs,
        // and finally single operations.
        needed.truncate(self.shortest_prefix(&needed));
        let prefix = needed.clone();
        if let Some(last) = self.find_invalid_suffix(&needed) {
            needed = last;
        }

        let last =
            self.min_invalid_count(needed.len(), |count| needed[needed.len() - count..].to_vec());
        needed.drain(..needed.len() - last);

        let mut size = needed.len() / 2;
        while size > 1 {
            needed = self.remove_unneeded(needed, size, false);
            size = (size / 2).min(needed.len() / 2);
        }

        // Only the final pass, over single operations, decides whether the set is minimal.
        self.is_inconclusive = false;
        let needed = if needed.len() <= SMALL_SET_SIZE {
            // The result depends on the order of removal, so try both directions.
            let first = self.remove_unneeded(needed.clone(), 1, false);
            let second = self.remove_unneeded(needed, 1, true);
            if second.len() < first.len() { second } else { first }
        } else {
            self.remove_unneeded(needed, 1, false)
        };

        let steps = self.problem(&needed, None).steps;
        let forgotten =
            steps.iter().filter(|step| !step.returns()).map(|step| step.index).collect();
        ConflictSet { needed, forgotten, minimal: !self.is_inconclusive && self.steps > 0, prefix }
    }

    /// Returns the length of the shortest prefix, in return order, that has no valid order. A
    /// search usually gets stuck at the last operation of that prefix.
    fn shortest_prefix(&mut self, returned: &[u32]) -> usize {
        let mut low = 0;
        let mut high = returned.len();
        let mut probe_len = high;

        while low + 1 < high {
            if self.has_no_order(&returned[..probe_len]) {
                high = probe_len;
                let stuck =
                    returned.iter().position(|index| *index == self.stuck_operation).unwrap_or(0);
                low = low.max(stuck);
                probe_len = if (low + 1..high).contains(&(stuck + 1)) {
                    stuck + 1
                } else {
                    low.midpoint(high)
                };
            } else {
                // The complete set is known to have no valid order, even if this search did not
                // prove it.
                low = if probe_len < high { low.max(probe_len) } else { low };
                probe_len = low.midpoint(high);
            }
        }
        high
    }

    /// Looks for a short suffix that has no valid order regardless of the key's previous value, and
    /// moves the cutoff to its start.
    fn find_invalid_suffix(&mut self, returned: &[u32]) -> Option<Vec<u32>> {
        let has_appends =
            || self.all.iter().any(|index| self.operation(*index).kind == Kind::Append);
        if returned.len() <= SMALL_SET_SIZE || has_appends() {
            return None;
        }

        let mut count = SMALL_SET_SIZE / 2;
        while count < returned.len() {
            let (before, last) = returned.split_at(returned.len() - count);
            self.cutoff = before.last().map_or(0, |index| self.operation(*index).returned);
            let is_after_cutoff = |index: &u32| self.operation(*index).invoked > self.cutoff;
            let last: Vec<u32> = last.iter().copied().filter(is_after_cutoff).collect();
            if self.has_no_order(&last) {
                return Some(last);
            }
            count *= 2;
        }

        self.cutoff = 0;
        None
    }

    /// Returns the lowest count for which `subset_of` returns a set without a valid order.
    fn min_invalid_count(&mut self, count: usize, subset_of: impl Fn(usize) -> Vec<u32>) -> usize {
        let mut low = 0;
        let mut high = count;
        while low + 1 < high {
            let middle = low.midpoint(high);
            if self.has_no_order(&subset_of(middle)) {
                high = middle;
            } else {
                low = middle;
            }
        }
        high
    }

    /// Removes every run of `size` operations that is not needed.
    fn remove_unneeded(&mut self, mut subset: Vec<u32>, size: usize, backwards: bool) -> Vec<u32> {
        let mut done = 0;
        while done < subset.len() && self.steps > 0 {
            let end = (done + size).min(subset.len());
            let range = if backwards { subset.len() - end..subset.len() - done } else { done..end };
            let mut rest = subset.clone();
            rest.drain(range);
            if self.has_no_order(&rest) {
                subset = rest;
            } else {
                done = end;
            }
        }
        subset
    }
}

/// For sets up to this size, single operations are removed in two different orders and the smaller
/// result is kept.
const SMALL_SET_SIZE: usize = 24;
