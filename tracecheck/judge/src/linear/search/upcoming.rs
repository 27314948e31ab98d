//! Lookahead for a search: the values that later operations still need, and the writes that can
//! produce them.
//!
//! This lets a search prune a configuration early. The estimate is conservative: a value counts as
//! needed only if every order needs it, and any step that might produce a value counts as a
//! producer. A configuration that leads to a valid order is therefore never pruned.

use crate::linear::model::Problem;
use crate::linear::step::{Effect, Symbol};
use rustc_hash::FxHashMap;

/// The invocations of the steps that need or produce one observed value. Each list is sorted in
/// ascending order.
#[derive(Clone, Debug, Default)]
struct Uses {
    /// Steps that need the value and leave it unchanged.
    reads: Vec<u32>,
    /// Steps that need the value and replace it.
    swaps: Vec<u32>,
    /// Steps that may produce the value.
    writers: Vec<u32>,
}

/// The number of steps that need a value, or may produce it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct UseCounts {
    pub(super) reads: usize,
    pub(super) swaps: usize,
    pub(super) writers: usize,
}

/// A step that needs a specific value.
struct Observer {
    invoked: u32,
    value: Symbol,
    /// The positions of the values needed by this step or a later one.
    positions: Positions,
}

/// The lowest and highest position of some values, in the sorted list of all observed ones.
#[derive(Clone, Copy)]
pub(super) struct Positions {
    pub(super) lowest: u32,
    pub(super) highest: u32,
}

/// The invocations of all steps, grouped by the values they need and produce. Times are ranks, as
/// in [`crate::linear::step::Step`].
pub(super) struct Upcoming {
    /// Indexed by the position of the observed value.
    uses: Vec<Uses>,
    /// The invocation of the last step that observes a value; 0 if there is none.
    pub(super) last_observer: u32,
    /// The invocation of the last step that replaces the whole value.
    pub(super) last_overwriter: u32,
    /// Sorted by invocation.
    observers: Vec<Observer>,
    /// The invocations of the steps that write a complete value.
    writes: FxHashMap<Symbol, Vec<u32>>,
    /// For each appended string, the invocations of the steps that append it.
    appends: FxHashMap<u32, Vec<u32>>,
    /// For each appended string, the last time that a value containing it is observed.
    appended_until: Option<FxHashMap<u32, u32>>,
}

/// How many steps ahead the search looks to check that the needed values can still be produced.
const LOOKAHEAD_STEPS: usize = 4;

fn count_after(invocations: &[u32], time: u32) -> usize {
    invocations.len() - invocations.partition_point(|invoked| *invoked < time)
}

impl Upcoming {
    pub(super) fn new(problem: &Problem<'_>) -> Upcoming {
        let values = &problem.values;
        let mut upcoming = Upcoming {
            uses: vec![Uses::default(); values.len() as usize],
            last_observer: 0,
            last_overwriter: 0,
            observers: Vec::new(),
            writes: FxHashMap::default(),
            appends: FxHashMap::default(),
            appended_until: values.appended_until(),
        };

        let mut by_text: FxHashMap<&str, Vec<u32>> = FxHashMap::default();
        for step in &problem.steps {
            let invoked = step.invoked;

            // Index the step by the value that it needs, or the string that it appends.
            match step.effect {
                Effect::Read(value) | Effect::Swap { from: value, .. } if step.returns() => {
                    upcoming.last_observer = invoked;
                    let position = values.position(value).unwrap_or(0);
                    let positions = Positions { lowest: position, highest: position };
                    upcoming.observers.push(Observer { invoked, value, positions });

                    let uses = &mut upcoming.uses[position as usize];
                    match step.effect {
                        Effect::Read(_) => uses.reads.push(invoked),
                        _ => uses.swaps.push(invoked),
                    }
                }
                Effect::ReadOther(_) => upcoming.last_observer = invoked,
                Effect::Append(text) => {
                    upcoming.appends.entry(text).or_default().push(invoked);
                    by_text.entry(values.text_of(text)).or_default().push(invoked);
                }
                _ => {}
            }

            // Index it by the value that it writes.
            if let Effect::Write(value) | Effect::Swap { to: value, .. } = step.effect {
                upcoming.last_overwriter = invoked;
                upcoming.writes.entry(value).or_default().push(invoked);
                if let Some(position) = values.position(value) {
                    upcoming.uses[position as usize].writers.push(invoked);
                }
            }
        }

        add_appends(problem, &mut upcoming.uses, &by_text);

        // Widen each observer's range of positions to include those of all later observers.
        for index in (1..upcoming.observers.len()).rev() {
            let later = upcoming.observers[index].positions;
            let earlier = &mut upcoming.observers[index - 1].positions;
            earlier.lowest = earlier.lowest.min(later.lowest);
            earlier.highest = earlier.highest.max(later.highest);
        }

        upcoming
    }

    pub(super) fn has_appends(&self) -> bool {
        !self.appends.is_empty()
    }

    /// Whether no value that contains this string is observed after `time`.
    pub(super) fn is_unobservable(&self, text: u32, time: u32) -> bool {
        let until = self.appended_until.as_ref().and_then(|until| until.get(&text));
        until.is_some_and(|until| *until < time)
    }

    fn observers_after(&self, time: u32) -> &[Observer] {
        &self.observers[self.observers.partition_point(|observer| observer.invoked < time)..]
    }

    /// Iterates over the values needed by the next few steps invoked after `time`.
    pub(super) fn next_observed(&self, time: u32) -> impl Iterator<Item = Symbol> {
        self.observers_after(time).iter().take(LOOKAHEAD_STEPS).map(|observer| observer.value)
    }

    /// Whether a step invoked after `time` may write this complete value.
    pub(super) fn writes_later(&self, value: Symbol, time: u32) -> bool {
        self.writes.get(&value).and_then(|invoked| invoked.last()).is_some_and(|last| *last > time)
    }

    /// Returns how many appends of a string are invoked after `time`.
    pub(super) fn appends_later(&self, text: u32, time: u32) -> usize {
        self.appends.get(&text).map_or(0, |invoked| count_after(invoked, time))
    }

    /// Returns how many steps invoked after `time` need or may produce the value at a position.
    pub(super) fn uses_later(&self, position: u32, time: u32) -> UseCounts {
        let Uses { reads, swaps, writers } = &self.uses[position as usize];
        UseCounts {
            reads: count_after(reads, time),
            swaps: count_after(swaps, time),
            writers: count_after(writers, time),
        }
    }

    /// Returns the lowest and highest positions of the values needed by steps invoked after `time`.
    pub(super) fn positions_later(&self, time: u32) -> Option<Positions> {
        self.observers_after(time).first().map(|observer| observer.positions)
    }
}

/// Adds each append to the writers of the values that end with its string.
fn add_appends(problem: &Problem<'_>, uses: &mut [Uses], appends: &FxHashMap<&str, Vec<u32>>) {
    let mut lengths: Vec<usize> = appends.keys().map(|text| text.len()).collect();
    lengths.sort_unstable();
    lengths.dedup();
    for (position, uses) in (0_u32..).zip(uses) {
        let text = problem.values.text(position);
        for length in lengths.iter().take_while(|length| **length <= text.len()) {
            let end = text.get(text.len() - length..);
            if let Some(invoked) = end.and_then(|end| appends.get(end)) {
                uses.writers.extend_from_slice(invoked);
            }
        }
        uses.writers.sort_unstable();
    }
}
