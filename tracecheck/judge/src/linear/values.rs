//! The relevant values of one key: those that were observed, and those that can become an observed
//! value by appending.
//!
//! Each has a [`Symbol`]. Values that were not observed and that no append turns into an observed
//! value are all `UNOBSERVABLE`. With appends, the prefixes of observed values matter as well. A
//! prefix is represented by its length and the range of observed values, in sorted order, that
//! start with it, so strings are never concatenated.

use super::history::{History, NIL};
use super::step::{Effect, NEVER, Step, Symbol, UNOBSERVABLE};
use raftlab_types::sorted::sort_indexes;
use rustc_hash::FxHashMap;
use std::ops::Range;

/// The maximum total length of observed values to search for appended strings.
const MAX_SEARCHED_BYTES: usize = 1 << 20;

/// A prefix of one or more observed values.
#[derive(Clone, Copy, Debug)]
struct Prefix {
    /// The range of the observed values with this prefix, by position.
    from: u32,
    to: u32,
    length: usize,
    /// The last return of an operation that observes one of these values.
    until: u32,
}

/// The values of one key.
#[derive(Debug)]
pub(crate) struct Values<'a> {
    history: &'a History,
    /// The initial value; `None` for a value that no operation observes.
    initial_value: Option<u32>,
    has_appends: bool,
    /// The symbol of a missing key, if an operation observes nil.
    nil: Option<Symbol>,
    /// The numbers of the observed values in the history, sorted by their text. Position `p` has
    /// the symbol `p + 1`.
    observed: Vec<u32>,
    positions: FxHashMap<u32, u32>,
    /// Indexed by symbol. The first is `UNOBSERVABLE`.
    prefixes: Vec<Prefix>,
    /// The symbols of prefixes, by length and first observed value.
    symbols: FxHashMap<(usize, u32), Symbol>,
    /// The results of appends, keyed by previous value and appended string.
    appended: FxHashMap<(Symbol, u32), Symbol>,
    /// The last return of an operation that observes the value, by position.
    until: Vec<u32>,
    /// The appended strings. Each has one number, even if it is appended several times.
    appends: FxHashMap<&'a str, u32>,
    /// The lengths of the appended strings, in ascending order.
    append_lengths: Vec<usize>,
    /// The results computed so far, by symbol.
    before_append: FxHashMap<Symbol, BeforeAppend>,
}

/// What a value was before its last append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BeforeAppend {
    /// The value does not end with any appended string.
    NotAppended,
    /// The value was formed by appending the string with the number `text` to `before`.
    Unique { text: u32, before: Symbol },
    /// There are several possibilities.
    Ambiguous,
}

impl<'a> Values<'a> {
    pub(crate) fn new(
        history: &'a History,
        initial_value: Option<u32>,
        observed: impl Iterator<Item = u32>,
        has_appends: bool,
    ) -> Values<'a> {
        let mut observed: Vec<u32> = observed.collect();
        observed.sort_unstable();
        observed.dedup();
        if has_appends {
            // In text order, all values with a given prefix form a contiguous range.
            sort_indexes(&mut observed, &|left, right| {
                history.value(left).cmp(history.value(right))
            });
        }

        let positions =
            (0..).zip(&observed).map(|(position, number)| (*number, position)).collect();
        let mut values = Values {
            history,
            initial_value,
            has_appends,
            nil: None,
            until: vec![0; observed.len()],
            observed,
            positions,
            prefixes: vec![Prefix { from: 0, to: 0, length: 0, until: NEVER }],
            symbols: FxHashMap::default(),
            appended: FxHashMap::default(),
            appends: FxHashMap::default(),
            append_lengths: Vec::new(),
            before_append: FxHashMap::default(),
        };

        // Create the symbols of the observed values first, so that they follow their positions.
        for position in 0..values.len() {
            let text = values.text(position);
            let range =
                if has_appends { values.starting_with(text) } else { position..position + 1 };
            values.prefix_symbol(range, text.len());
        }
        values.nil = values.positions.get(&NIL).map(|position| position + 1);

        values
    }

    /// Whether an operation that observes `expected` is possible if the key's value is `state`.
    pub(crate) fn matches(&self, expected: Symbol, state: Symbol) -> bool {
        expected == state || (Some(state) == self.nil && self.matches_nil(expected))
    }

    /// Whether a missing key is distinct from this value but may read as it, which holds for `""`.
    pub(crate) fn matches_nil(&self, symbol: Symbol) -> bool {
        self.nil.is_some() && symbol != UNOBSERVABLE && self.prefixes[symbol as usize].length == 0
    }

    /// Returns the number of observed values.
    pub(crate) fn len(&self) -> u32 {
        self.observed.len() as u32
    }

    /// Returns the position of a value among the observed ones, if it was observed.
    pub(crate) fn position(&self, symbol: Symbol) -> Option<u32> {
        if (1..=self.len()).contains(&symbol) { Some(symbol - 1) } else { None }
    }

    /// Returns the observed value at a position.
    pub(crate) fn text(&self, position: u32) -> &'a str {
        self.history.value(self.observed[position as usize])
    }

    /// Returns the string with this number in the history.
    pub(crate) fn text_of(&self, number: u32) -> &'a str {
        self.history.value(number)
    }

    /// Returns the range of the observed values that start with this one, by position.
    pub(crate) fn extensions(&self, symbol: Symbol) -> Range<u32> {
        let prefix = &self.prefixes[symbol as usize];
        prefix.from..prefix.to
    }

    /// Returns the last return of an operation that observes a value with this prefix. After that,
    /// the value is equivalent to `UNOBSERVABLE`.
    pub(crate) fn observed_until(&self, symbol: Symbol) -> u32 {
        self.prefixes[symbol as usize].until
    }

    /// Returns the symbol of a value in the history.
    pub(crate) fn symbol(&self, number: u32) -> Symbol {
        if let Some(position) = self.positions.get(&number) {
            return position + 1;
        }
        if !self.has_appends {
            return UNOBSERVABLE;
        }
        let text = self.history.value(number);
        let range = self.starting_with(text);
        if range.is_empty() {
            return UNOBSERVABLE;
        }
        *self.symbols.get(&(text.len(), range.start)).unwrap_or(&UNOBSERVABLE)
    }

    /// Assigns a symbol to a value that may be written, if it can matter.
    pub(crate) fn add_written(&mut self, number: u32) {
        if self.has_appends && !self.positions.contains_key(&number) {
            let text = self.history.value(number);
            let range = self.starting_with(text);
            self.prefix_symbol(range, text.len());
        }
    }

    /// Returns the initial value.
    pub(crate) fn initial(&self) -> Symbol {
        self.initial_value.map_or(UNOBSERVABLE, |number| self.symbol(number))
    }

    /// Returns the value after an append.
    pub(crate) fn append(&mut self, symbol: Symbol, number: u32) -> Symbol {
        if symbol == UNOBSERVABLE {
            return UNOBSERVABLE;
        }
        if let Some(cached) = self.appended.get(&(symbol, number)) {
            return *cached;
        }
        let Prefix { from, to, length, .. } = self.prefixes[symbol as usize];
        // Appending to a missing key is like appending to `""`, which is a prefix of every value.
        let (positions, length) =
            if Some(symbol) == self.nil { (0..self.len(), 0) } else { (from..to, length) };
        let text = self.history.value(number);
        let range = self.continuing_with(positions, length, text);
        let result = self.prefix_symbol(range, length + text.len());
        self.appended.insert((symbol, number), result);
        result
    }

    /// Collects the appended strings, and the last time at which each value is observed. Must be
    /// called once, before any search.
    pub(crate) fn prepare(&mut self, steps: &[Step]) {
        for step in steps {
            if let Effect::Append(number) = step.effect {
                let text = self.history.value(number);
                self.appends.entry(text).or_insert(number);
                self.append_lengths.push(text.len());
            }

            if let Effect::Read(symbol)
            | Effect::ReadOther(symbol)
            | Effect::Swap { from: symbol, .. } = step.effect
                && let Some(position) = self.position(symbol)
            {
                let until = &mut self.until[position as usize];
                *until = step.returned.max(*until);
            }
        }

        self.append_lengths.sort_unstable();
        self.append_lengths.dedup();

        for symbol in 1..self.prefixes.len() {
            let Prefix { from, to, .. } = self.prefixes[symbol];
            self.prefixes[symbol].until = self.last_observation(from, to);
        }
        // A missing key still matters after the last read of nil, because it may read as `""`.
        if let Some(nil) = self.nil {
            self.prefixes[nil as usize].until = NEVER;
        }
    }

    /// Returns what a value was before its last append.
    pub(crate) fn before_append(&mut self, symbol: Symbol) -> BeforeAppend {
        if let Some(cached) = self.before_append.get(&symbol) {
            return *cached;
        }
        let result = self.undo_append(symbol);
        self.before_append.insert(symbol, result);
        result
    }

    fn undo_append(&mut self, symbol: Symbol) -> BeforeAppend {
        let Prefix { from, to, length, .. } = self.prefixes[symbol as usize];
        if from >= to {
            return BeforeAppend::NotAppended;
        }
        let value = self.text(from).get(..length).unwrap_or("");

        // Find the appended strings that the value ends with, and where each of them starts.
        let mut suffixes = Vec::new();
        for size in &self.append_lengths {
            if let Some(start) = length.checked_sub(*size)
                && let Some(suffix) = value.get(start..)
                && let Some(number) = self.appends.get(suffix)
            {
                suffixes.push((start, *number));
            }
        }

        match suffixes[..] {
            [] => BeforeAppend::NotAppended,
            [(start, text)] => {
                let range = self.starting_with(&value[..start]);
                BeforeAppend::Unique { text, before: self.prefix_symbol(range, start) }
            }
            _ => BeforeAppend::Ambiguous,
        }
    }

    /// For each appended string, returns the last time that a value containing it is observed, or
    /// `None` if the values are too long to search.
    pub(crate) fn appended_until(&self) -> Option<FxHashMap<u32, u32>> {
        let size: usize = (0..self.len()).map(|position| self.text(position).len()).sum();
        if size * self.append_lengths.len() > MAX_SEARCHED_BYTES {
            return None;
        }

        let mut until: FxHashMap<u32, u32> =
            self.appends.values().map(|number| (*number, 0)).collect();
        // Look up every substring of every observed value that is as long as an appended string.
        for (position, last_observed) in (0..).zip(&self.until) {
            let text = self.text(position);
            for start in 0..text.len() {
                for length in &self.append_lengths {
                    if let Some(part) = text.get(start..start + length)
                        && let Some(number) = self.appends.get(part)
                        && let Some(until) = until.get_mut(number)
                    {
                        *until = (*until).max(*last_observed);
                    }
                }
            }
        }

        Some(until)
    }

    /// Returns the last return of an operation that observes one of these values.
    fn last_observation(&self, from: u32, to: u32) -> u32 {
        self.until[from as usize..to as usize].iter().copied().max().unwrap_or(0)
    }

    /// Returns the positions of the observed values that start with `text`.
    fn starting_with(&self, text: &str) -> Range<u32> {
        self.continuing_with(0..self.len(), 0, text)
    }

    /// Returns those of the `positions` whose values continue with `text` after their common prefix
    /// of `length` bytes.
    fn continuing_with(&self, positions: Range<u32>, length: usize, text: &str) -> Range<u32> {
        let Range { start: from, end: to } = positions;
        let part = &self.observed[from as usize..to as usize];
        let suffix_of = |number: &u32| &self.history.value(*number).as_bytes()[length..];
        let start = part.partition_point(|number| suffix_of(number) < text.as_bytes());
        let count =
            part[start..].partition_point(|number| suffix_of(number).starts_with(text.as_bytes()));
        from + start as u32..from + (start + count) as u32
    }

    /// Returns the symbol of the first `length` bytes that the values at these positions share.
    fn prefix_symbol(&mut self, positions: Range<u32>, length: usize) -> Symbol {
        let Range { start: from, end: to } = positions;
        if from == to {
            return UNOBSERVABLE;
        }
        if let Some(symbol) = self.symbols.get(&(length, from)) {
            return *symbol;
        }
        let symbol = self.prefixes.len() as u32;
        let until = self.last_observation(from, to);
        self.prefixes.push(Prefix { from, to, length, until });
        self.symbols.insert((length, from), symbol);
        symbol
    }
}
