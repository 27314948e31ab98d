//! Transitions between configurations, and the rules for pruning them.
//!
//! A *configuration* is a level, the steps that have taken effect, and the key's value; see
//! [`super::timeline`] for levels, slots, and pending and open steps. A value is *unobservable* once
//! no remaining operation expects it.
//!
//! These rules keep the search small:
//! - A read takes effect as soon as the key holds the value it returned, because this does not
//!   affect other operations.
//! - Among operations with the same effect, only the one that returns first is tried.
//! - An operation that may never have happened is tried only if a pending operation needs its
//!   effect.
//! - A configuration is dropped if a later operation needs a value that can no longer be produced.
//! - Unobservable writes take effect wherever they disturb nothing. This does not hold in a history
//!   with a failed compare-and-swap, which may need such a write to replace the value it expected.

use super::configuration::{Configuration, Mask};
use super::timeline::Timeline;
use super::upcoming::UseCounts;
use crate::linear::step::{Effect, Step, Symbol, UNOBSERVABLE};
use crate::linear::values::BeforeAppend;

/// Where the search ends up after advancing past as many returns as possible.
#[derive(Debug)]
pub(super) enum Arrival<const W: usize> {
    /// The remaining operations can always be ordered.
    Goal,
    /// At a return whose operation has not taken effect yet.
    AtReturn(Configuration<W>),
}

/// Generates the steps to try. Its buffers are reused across configurations.
pub(super) struct Moves {
    /// For each class of equal effects, the last round in which a step of that class was found.
    /// There is one round per configuration.
    rounds: Vec<u64>,
    round: u64,
}

impl Moves {
    pub(super) fn new(timeline: &Timeline<'_>) -> Moves {
        Moves { rounds: vec![0; timeline.class_count], round: 0 }
    }

    /// Replaces the contents of `out` with the steps to try next, in return order.
    pub(super) fn candidates<const W: usize>(
        &mut self,
        timeline: &mut Timeline<'_>,
        from: &Configuration<W>,
        out: &mut Vec<u32>,
    ) {
        self.round += 1;
        out.clear();

        for &step in timeline.pending(from.level) {
            if self.claim_class(timeline, from, step) {
                out.push(step);
            }
        }

        // An iterator would borrow the timeline, which `is_needed` changes.
        for index in 0..timeline.open(from.level).len() {
            let step = timeline.open(from.level)[index];
            if self.claim_class(timeline, from, step) && is_needed(timeline, from, step) {
                out.push(step);
            }
        }
    }

    /// Lets a step stand for all steps with its effect in this round. Returns false if another one
    /// already does, if it has taken effect, or if it is a read, which `advance` applies.
    fn claim_class<const W: usize>(
        &mut self,
        timeline: &Timeline<'_>,
        from: &Configuration<W>,
        step: u32,
    ) -> bool {
        if from.mask.contains(timeline.slot(step))
            || matches!(timeline.step(step).effect, Effect::Read(_) | Effect::ReadOther(_))
        {
            return false;
        }
        let class = timeline.classes[step as usize] as usize;
        let is_first = self.rounds[class] != self.round;
        self.rounds[class] = self.round;
        is_first
    }
}

/// Returns the initial configuration.
pub(super) fn start<const W: usize>(timeline: &Timeline<'_>) -> Configuration<W> {
    Configuration { mask: Mask::EMPTY, level: 0, state: timeline.problem.values.initial() }
}

/// Applies every possible read, and advances past every return whose operation has taken effect.
/// Calls `on_step` with each step that takes effect.
pub(super) fn advance<const W: usize>(
    timeline: &Timeline<'_>,
    mut at: Configuration<W>,
    mut on_step: impl FnMut(u32),
) -> Arrival<W> {
    loop {
        let Some(returning_step) = timeline.order.get(at.level as usize) else {
            return Arrival::Goal;
        };

        let time = timeline.step(*returning_step).returned;
        at.state = value_at(timeline, at.state, time);
        let is_unconstrained = at.state == UNOBSERVABLE && !timeline.problem.has_failed_cas;
        let mut has_observer = time < timeline.upcoming.last_observer;

        // Apply the pending steps that cannot harm any other: reads that the value satisfies, and
        // unobservable writes if the current value is unobservable too.
        for step in timeline.pending(at.level) {
            let slot = timeline.slot(*step);
            if at.mask.contains(slot) {
                continue;
            }
            let effect = timeline.step(*step).effect;
            let is_immediate = match effect {
                Effect::Read(symbol) => timeline.problem.values.matches(symbol, at.state),
                Effect::ReadOther(symbol) => symbol != at.state,
                Effect::Write(_) | Effect::Append(_) => {
                    is_unconstrained && is_unobservable(timeline, effect, time)
                }
                Effect::Swap { .. } => false,
            };
            if is_immediate {
                at.mask.set(slot);
                on_step(*step);
            } else if !matches!(effect, Effect::Write(_) | Effect::Append(_)) {
                has_observer = true;
            }
        }

        // If no operation depends on the value any more, the remaining ones fit in any order.
        if !has_observer {
            return Arrival::Goal;
        }

        // Move past the return if its operation has taken effect, which frees its slot.
        let slot = timeline.slot(*returning_step);
        if !at.mask.contains(slot) {
            return Arrival::AtReturn(at);
        }
        at.mask.clear(slot);
        at.level += 1;
    }
}

/// Returns the search's representation of a value at this time: `UNOBSERVABLE` once no remaining
/// operation observes it.
fn value_at(timeline: &Timeline<'_>, symbol: Symbol, time: u32) -> Symbol {
    if timeline.problem.values.observed_until(symbol) < time { UNOBSERVABLE } else { symbol }
}

/// Whether the effect of a write cannot be observed, regardless of the previous value.
fn is_unobservable(timeline: &Timeline<'_>, effect: Effect, time: u32) -> bool {
    match effect {
        Effect::Write(symbol) => value_at(timeline, symbol, time) == UNOBSERVABLE,
        Effect::Append(text) => timeline.upcoming.is_unobservable(text, time),
        _ => false,
    }
}

/// Applies a step. Returns `None` if it is impossible or cannot lead to a valid order. Calls
/// `on_step` with each step that takes effect.
pub(super) fn apply<const W: usize>(
    timeline: &mut Timeline<'_>,
    from: &Configuration<W>,
    step: u32,
    mut on_step: impl FnMut(u32),
) -> Option<Configuration<W>> {
    let effect = timeline.step(step).effect;
    let state = value_after(timeline, from.state, effect)?;
    let mut to = Configuration { state, ..*from };
    to.mask.set(timeline.slot(step));

    let time = timeline.time(from.level);
    if matches!(effect, Effect::Write(_)) && !timeline.problem.has_failed_cas {
        // Unobservable writes can take effect immediately before this step.
        for other in timeline.pending(from.level) {
            let slot = timeline.slot(*other);
            if !to.mask.contains(slot)
                && is_unobservable(timeline, timeline.step(*other).effect, time)
            {
                to.mask.set(slot);
                on_step(*other);
            }
        }
    }
    on_step(step);

    // Prune the result if a later operation needs a value that can no longer be produced.
    let is_hopeless = (from.state != state && has_too_few_writers(timeline, &to, from.state))
        || has_too_few_writers(timeline, &to, state)
        || (matches!(effect, Effect::Append(_)) && has_diverged(timeline, &to))
        || is_missing_appends(timeline, &to);
    if is_hopeless { None } else { Some(to) }
}

/// Returns the value after a step, or `None` if the step contradicts the current value.
fn value_after(timeline: &mut Timeline<'_>, state: Symbol, effect: Effect) -> Option<Symbol> {
    let values = &mut timeline.problem.values;
    match effect {
        Effect::Read(symbol) if values.matches(symbol, state) => Some(state),
        Effect::ReadOther(symbol) if symbol != state => Some(state),
        Effect::Swap { from, to } if values.matches(from, state) => Some(to),
        Effect::Read(_) | Effect::ReadOther(_) | Effect::Swap { .. } => None,
        Effect::Write(symbol) => Some(symbol),
        Effect::Append(text) => Some(values.append(state, text)),
    }
}

/// Iterates over the pending steps that have not taken effect yet.
fn remaining<'b, const W: usize>(
    timeline: &'b Timeline<'_>,
    at: &'b Configuration<W>,
) -> impl Iterator<Item = &'b Step> + 'b {
    let steps = timeline.pending(at.level).iter().chain(timeline.open(at.level));
    steps.filter(|step| !at.mask.contains(timeline.slot(**step))).map(|step| timeline.step(*step))
}

/// Whether this value is needed more times than it can still be written.
fn has_too_few_writers<const W: usize>(
    timeline: &Timeline<'_>,
    at: &Configuration<W>,
    value: Symbol,
) -> bool {
    let values = &timeline.problem.values;
    let Some(position) = values.position(value) else { return false };
    if values.matches_nil(value) {
        return false;
    }

    // Count the uses by steps that are invoked later, and add those by pending ones.
    let mut count = timeline.upcoming.uses_later(position, timeline.time(at.level));
    for step in remaining(timeline, at) {
        let UseCounts { reads, swaps, writers } = &mut count;
        match step.effect {
            Effect::Read(symbol) if symbol == value => *reads += 1,
            Effect::Swap { from, .. } if from == value && step.returns() => *swaps += 1,
            Effect::Swap { to, .. } if to == value => *writers += 1,
            Effect::Write(symbol) if symbol == value => *writers += 1,
            Effect::Append(text) if values.text(position).ends_with(values.text_of(text)) => {
                *writers += 1
            }
            _ => {}
        }
    }

    // Each swap consumes the value, whereas all reads can share one write of it.
    let needed = if count.reads > 0 { count.swaps.max(1) } else { count.swaps };
    let available = if at.state == value { count.writers + 1 } else { count.writers };
    needed > available
}

/// Whether only appends remain, but an operation still needs a value that does not start with the
/// current one.
fn has_diverged<const W: usize>(timeline: &Timeline<'_>, at: &Configuration<W>) -> bool {
    let time = timeline.time(at.level);
    let replaces = |step: &Step| matches!(step.effect, Effect::Write(_) | Effect::Swap { .. });
    if timeline.upcoming.last_overwriter > time || remaining(timeline, at).any(replaces) {
        return false;
    }

    // Check the steps that are invoked later.
    let values = &timeline.problem.values;
    let reachable = values.extensions(at.state);
    if let Some(needed) = timeline.upcoming.positions_later(time)
        && (needed.lowest < reachable.start || needed.highest >= reachable.end)
    {
        return true;
    }

    // Check the pending reads.
    remaining(timeline, at).any(|step| match step.effect {
        Effect::Read(symbol) => {
            values.position(symbol).is_some_and(|position| !reachable.contains(&position))
        }
        _ => false,
    })
}

/// Whether an operation will soon need a value that the remaining writes and appends cannot
/// produce. Applies to keys that are both overwritten and appended to.
fn is_missing_appends<const W: usize>(timeline: &mut Timeline<'_>, at: &Configuration<W>) -> bool {
    let time = timeline.time(at.level);
    if !timeline.upcoming.has_appends() {
        return false;
    }

    // Sort the pending steps by what they supply and need.
    let mut appends = Vec::new();
    let mut writes = Vec::new();
    let mut needed = Vec::new();
    for step in remaining(timeline, at) {
        match step.effect {
            Effect::Append(text) => appends.push(text),
            Effect::Write(symbol) => writes.push(symbol),
            Effect::Read(symbol) => needed.push(symbol),
            Effect::Swap { from, to } => {
                writes.push(to);
                if step.returns() {
                    needed.push(from);
                }
            }
            Effect::ReadOther(_) => {}
        }
    }

    if timeline.upcoming.last_overwriter < time && writes.is_empty() {
        // Only appends remain, which `has_diverged` handles.
        return false;
    }

    needed.extend(timeline.upcoming.next_observed(time));
    let supply = Supply { current: at.state, writes, appends, time };
    needed.into_iter().any(|symbol| supply.cannot_produce(timeline, symbol))
}

/// What a configuration can build values from, in addition to the steps invoked after `time`.
struct Supply {
    current: Symbol,
    /// The values of the pending writes.
    writes: Vec<Symbol>,
    /// The strings of the pending appends.
    appends: Vec<u32>,
    time: u32,
}

impl Supply {
    /// Whether a value is certainly out of reach. Removes appended strings from its end until it is
    /// the current value or one that can still be written.
    fn cannot_produce(&self, timeline: &mut Timeline<'_>, mut symbol: Symbol) -> bool {
        let mut used: Vec<u32> = Vec::new();
        while symbol != self.current
            && !timeline.problem.values.matches_nil(symbol)
            && !self.writes.contains(&symbol)
            && !timeline.upcoming.writes_later(symbol, self.time)
        {
            let (text, before) = match timeline.problem.values.before_append(symbol) {
                BeforeAppend::Unique { text, before } => (text, before),
                BeforeAppend::NotAppended => return true,
                BeforeAppend::Ambiguous => return false,
            };

            // Each append can be used only once.
            used.push(text);
            let count = |list: &[u32]| list.iter().filter(|other| **other == text).count();
            if count(&used)
                > count(&self.appends) + timeline.upcoming.appends_later(text, self.time)
            {
                return true;
            }
            if used.len() > MAX_APPEND_CHAIN {
                return false;
            }
            symbol = before;
        }
        false
    }
}

/// The maximum number of appends to one value that [`Supply::cannot_produce`] follows.
const MAX_APPEND_CHAIN: usize = 64;

/// Whether a pending operation needs the effect of `step`, whose outcome is unknown.
fn is_needed<const W: usize>(
    timeline: &mut Timeline<'_>,
    from: &Configuration<W>,
    step: u32,
) -> bool {
    let effect = timeline.step(step).effect;
    let Some(state) = value_after(timeline, from.state, effect) else { return false };
    if state == from.state {
        return false;
    }

    let slot = timeline.slot(step);
    let mut others = Vec::new();
    for other in timeline.pending(from.level).iter().chain(timeline.open(from.level)) {
        let other_slot = timeline.slot(*other);
        if other_slot != slot && !from.mask.contains(other_slot) {
            others.push(timeline.step(*other).effect);
        }
    }

    let has_failed_cas = timeline.problem.has_failed_cas;
    others.into_iter().any(|other| match other {
        Effect::Read(symbol) | Effect::Swap { from: symbol, .. } => {
            timeline.problem.values.matches(symbol, state)
        }
        Effect::ReadOther(symbol) => symbol == from.state,
        Effect::Append(text) => {
            has_failed_cas || timeline.problem.values.append(state, text) != UNOBSERVABLE
        }
        Effect::Write(_) => false,
    })
}
