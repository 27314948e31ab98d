//! Generates random histories: concurrent clients use a map, and each operation takes effect
//! between its invocation and its return. Optionally, some results are corrupted.

use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use std::collections::BTreeMap;
use tracecheck::linear::{History, Operation};
use tracecheck::schema::{KvCall, KvOutcome};

/// The kind of history to generate. Probabilities are in parts per thousand.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) clients: u64,
    pub(crate) operations: usize,
    pub(crate) keys: u32,
    /// The weights of get, put, append, cas and delete.
    pub(crate) mix: [u32; 5],
    /// The number of distinct values to put; 0 if every put writes a unique value.
    pub(crate) values: u32,
    /// The probability that an operation's outcome remains unknown. The client then continues with
    /// a new ID.
    pub(crate) unknown_rate: u32,
    /// The maximum number of operations with an unknown outcome.
    pub(crate) max_unknown: usize,
    /// The probability that a result is wrong or a write is lost.
    pub(crate) error_rate: u32,
}

/// An operation in progress.
#[derive(Clone, Debug)]
struct Pending {
    /// Its index in the list.
    index: usize,
    /// Its result; `None` until it takes effect.
    outcome: Option<KvOutcome>,
}

struct Generator {
    plan: Plan,
    random: Pcg64Mcg,
    now: u64,
    operations: Vec<Operation>,
    /// Each client's ID and pending operation.
    clients: Vec<(u64, Option<Pending>)>,
    names: u64,
    unknown_count: usize,
    /// Operations with an unknown outcome that may still take effect.
    unresolved: Vec<usize>,
    map: BTreeMap<String, String>,
    /// The values that each key has held.
    past_values: BTreeMap<String, Vec<String>>,
    next_value: u64,
}

/// Creates a history.
pub(crate) fn generate(plan: Plan, seed: u64) -> Vec<Operation> {
    let clients = (1..=plan.clients).map(|number| (number, None)).collect();
    let mut generator = Generator {
        plan,
        random: Pcg64Mcg::seed_from_u64(seed),
        now: 0,
        operations: Vec::new(),
        clients,
        names: plan.clients,
        unknown_count: 0,
        unresolved: Vec::new(),
        map: BTreeMap::new(),
        past_values: BTreeMap::new(),
        next_value: 0,
    };
    while generator.operations.len() < plan.operations
        || generator.clients.iter().any(|(_, pending)| pending.is_some())
    {
        generator.step();
    }
    generator.operations
}

/// Converts the operations to a history for the checker.
pub(crate) fn history(operations: &[Operation]) -> History {
    let mut history = History::new();
    for operation in operations {
        history.push(operation).expect("the generated operations form a history");
    }
    history
}

impl Generator {
    fn chance(&mut self, per_mille: u32) -> bool {
        per_mille > 0 && self.random.random_range(0..1000) < per_mille
    }

    /// Performs the next step of a random client.
    fn step(&mut self) {
        if !self.unresolved.is_empty() && self.chance(20) {
            let index = self.random.random_range(0..self.unresolved.len());
            let index = self.unresolved.swap_remove(index);
            self.effect(index);
        }
        let position = self.random.random_range(0..self.clients.len());
        self.now += 1;
        match self.clients[position].1.clone() {
            None if self.operations.len() < self.plan.operations => self.invoke(position),
            None => {}
            Some(Pending { index, outcome: None }) => {
                if self.unknown_count < self.plan.max_unknown && self.chance(self.plan.unknown_rate)
                {
                    self.give_up(position, index);
                } else {
                    let outcome = self.effect(index);
                    self.clients[position].1 = Some(Pending { index, outcome: Some(outcome) });
                }
            }
            Some(Pending { index, outcome: Some(outcome) }) => {
                let operation = &mut self.operations[index];
                (operation.outcome, operation.returned) = (outcome, Some(self.now));
                self.clients[position].1 = None;
            }
        }
    }

    fn invoke(&mut self, index: usize) {
        let key = format!("k{}", self.random.random_range(0..self.plan.keys));
        let total = self.plan.mix.iter().sum();
        let mut roll = self.random.random_range(0..total);
        let kind = self.plan.mix.iter().position(|weight| {
            let is_selected = roll < *weight;
            roll = roll.saturating_sub(*weight);
            is_selected
        });
        let call = match kind {
            Some(1) => KvCall::Put { key, value: self.value() },
            Some(2) => KvCall::Append { key, value: self.value() },
            Some(3) => {
                let current = self.map.get(&key).cloned().unwrap_or_default();
                let from = if self.chance(700) { current } else { self.value() };
                KvCall::Cas { key, from, to: self.value() }
            }
            Some(4) => KvCall::Delete { key },
            _ => KvCall::Get { key },
        };
        self.clients[index].1 = Some(Pending { index: self.operations.len(), outcome: None });
        let client = self.clients[index].0;
        let invoked = self.now;
        let outcome = KvOutcome::Unknown {};
        let returned = None;
        self.operations.push(Operation {
            client,
            call,
            outcome,
            invoked,
            returned,
            invoked_at: invoked,
            returned_at: 0,
        });
    }

    fn value(&mut self) -> String {
        if self.plan.values == 0 {
            self.next_value += 1;
            return format!("v{};", self.next_value);
        }
        let number = self.random.random_range(0..self.plan.values);
        char::from_digit(10 + number, 36).expect("there are at most 26 values").to_string()
    }

    /// Abandons an operation. Its client continues with a new ID.
    fn give_up(&mut self, position: usize, index: usize) {
        self.names += 1;
        self.unknown_count += 1;
        self.clients[position] = (self.names, None);
        if self.chance(500) {
            self.operations[index].returned = Some(self.now);
        }
        self.unresolved.push(index);
    }

    /// Applies an operation and returns its result.
    fn effect(&mut self, index: usize) -> KvOutcome {
        let call = self.operations[index].call.clone();
        let is_wrong = self.chance(self.plan.error_rate);
        let key = call.key().to_owned();
        let current = self.map.get(&key).cloned().unwrap_or_default();
        let (new, outcome) = match call {
            KvCall::Get { .. } => {
                let past = self.past_values.get(&key).map_or(&[][..], |past| past);
                let value = match (is_wrong, past.len()) {
                    (true, 1..) => past[self.random.random_range(0..past.len())].clone(),
                    (true, 0) => "never".to_owned(),
                    _ => current.clone(),
                };
                (current, KvOutcome::Value { value })
            }
            KvCall::Put { value, .. } => {
                (if is_wrong { current } else { value }, KvOutcome::Done {})
            }
            KvCall::Append { value, .. } if is_wrong => {
                (current + &value + &value, KvOutcome::Done {})
            }
            KvCall::Append { value, .. } => (current + &value, KvOutcome::Done {}),
            KvCall::Cas { from, to, .. } => {
                let swapped = (current == from) != is_wrong;
                (if current == from { to } else { current }, KvOutcome::Swapped { swapped })
            }
            KvCall::Delete { .. } => {
                (if is_wrong { current } else { String::new() }, KvOutcome::Done {})
            }
        };
        self.past_values.entry(key.clone()).or_default().push(new.clone());
        self.map.insert(key, new);
        outcome
    }
}
