//! Search configurations and the visited set.
//!
//! The search for a valid order walks through one key's operations by return time. Its state, a
//! `Configuration`, must say which *pending* operations (invoked, but not yet returned) have
//! already taken effect. Each has a *slot*, which is its bit in a `Mask`. The `VisitedSet`
//! prunes states that cannot lead anywhere new.

use crate::linear::step::Symbol;
use rustc_hash::FxHashMap;

/// A set of slots, in `W` words of 64 bits. Each pending operation has a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Mask<const W: usize>([u64; W]);

impl<const W: usize> Mask<W> {
    pub(super) const EMPTY: Self = Mask([0; W]);

    pub(super) fn contains(&self, slot: u32) -> bool {
        self.0[(slot / 64) as usize] >> (slot % 64) & 1 == 1
    }

    pub(super) fn set(&mut self, slot: u32) {
        self.0[(slot / 64) as usize] |= 1 << (slot % 64);
    }

    pub(super) fn clear(&mut self, slot: u32) {
        self.0[(slot / 64) as usize] &= !(1 << (slot % 64));
    }

    /// Returns the subset of slots numbered below `slots`.
    fn below(&self, slots: u32) -> Self {
        let mut part = *self;
        for (word, from) in part.0.iter_mut().zip((0_u32..).step_by(64)) {
            *word &= match slots.saturating_sub(from) {
                0 => 0,
                bits @ 1..=63 => (1 << bits) - 1,
                _ => u64::MAX,
            };
        }
        part
    }

    fn is_subset(&self, other: &Self) -> bool {
        self.0.iter().zip(other.0).all(|(bits, other)| bits & !other == 0)
    }
}

/// A search state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Configuration<const W: usize> {
    /// The pending operations that have taken effect.
    pub(super) mask: Mask<W>,
    /// The number of the next return.
    pub(super) level: u32,
    /// The value of the key.
    pub(super) state: Symbol,
}

/// The visited set. Configuration A *dominates* B if they differ only in operations with unknown
/// outcomes and A has used a subset of the operations that B has used, so that every continuation
/// from B is also possible from A.
pub(super) struct VisitedSet<const W: usize> {
    /// Slots below this number belong to operations that return.
    returning_slots: u32,
    /// The head of each chain in `masks`. A chain links configurations that differ only in
    /// operations with unknown outcomes.
    heads: FxHashMap<Configuration<W>, u32>,
    masks: Vec<ChainedMask<W>>,
}

/// The mask of a visited configuration.
struct ChainedMask<const W: usize> {
    mask: Mask<W>,
    /// The index of the mask that was inserted into its chain before it, or [`END_OF_CHAIN`].
    previous: u32,
}

const END_OF_CHAIN: u32 = u32::MAX;

impl<const W: usize> VisitedSet<W> {
    pub(super) fn new(returning_slots: u32) -> Self {
        VisitedSet { returning_slots, heads: FxHashMap::default(), masks: Vec::new() }
    }

    /// Returns the key of a configuration's chain, which omits operations with unknown outcomes.
    fn key(&self, configuration: &Configuration<W>) -> Configuration<W> {
        Configuration { mask: configuration.mask.below(self.returning_slots), ..*configuration }
    }

    /// Iterates over the masks in a chain, starting at this index.
    fn masks_from(&self, mut index: u32) -> impl Iterator<Item = &Mask<W>> {
        std::iter::from_fn(move || {
            let ChainedMask { mask, previous } = self.masks.get(index as usize)?;
            index = *previous;
            Some(mask)
        })
    }

    /// Adds a configuration. Returns `false` if a previous one dominates it.
    pub(super) fn insert(&mut self, configuration: &Configuration<W>) -> bool {
        let key = self.key(configuration);
        let head = self.heads.get(&key).copied().unwrap_or(END_OF_CHAIN);
        if self.masks_from(head).any(|mask| mask.is_subset(&configuration.mask)) {
            return false;
        }
        self.heads.insert(key, self.masks.len() as u32);
        self.masks.push(ChainedMask { mask: configuration.mask, previous: head });
        true
    }

    /// Whether a configuration that was inserted later dominates this one.
    pub(super) fn is_dominated(&self, configuration: &Configuration<W>) -> bool {
        let head = self.heads.get(&self.key(configuration)).copied().unwrap_or(END_OF_CHAIN);
        self.masks_from(head)
            .any(|mask| *mask != configuration.mask && mask.is_subset(&configuration.mask))
    }
}
