//! An operation's effect on its key, and its timing.
//!
//! The linearizability search looks for an order of one key's operations that explains their
//! results. It works on `Step`s, in which values and times are reduced to small numbers.

/// A numeric ID for a value of the key. Strings share an ID if no operation on the key can tell
/// them apart.
pub(crate) type Symbol = u32;

/// The symbol for every value that can no longer be observed.
pub(crate) const UNOBSERVABLE: Symbol = 0;

/// The effect of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Effect {
    /// Observes this value and leaves it unchanged.
    Read(Symbol),
    /// Observes any value other than this one and leaves it unchanged.
    ReadOther(Symbol),
    /// Sets this value, regardless of the previous one.
    Write(Symbol),
    /// Observes the value `from` and replaces it with `to`, which is different unless `from`
    /// also matches nil.
    Swap { from: Symbol, to: Symbol },
    /// Appends the string with this number in the history.
    Append(u32),
}

/// An operation that takes effect at a single point between its invocation and its return.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) effect: Effect,
    /// The rank of the invocation among all invocations and returns for the key, starting at 1.
    pub(crate) invoked: u32,
    /// The rank of the return, or [`NEVER`] if the operation may take effect at any time after its
    /// invocation, or not at all.
    pub(crate) returned: u32,
    /// Its index in the history.
    pub(crate) index: u32,
}

/// The `returned` rank of a step that never returns.
pub(crate) const NEVER: u32 = u32::MAX;

impl Step {
    pub(crate) fn returns(&self) -> bool {
        self.returned != NEVER
    }
}
