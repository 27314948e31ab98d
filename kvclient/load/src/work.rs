//! Generates client operations from a seed, an operation mix and a key distribution.
//!
//! Invariant: every written value is unique within a run, so that its history can be checked.

use anyhow::{Context, bail, ensure};
use raftlab_types::{KvCall, KvOutcome};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// On average, one in this many appends is replaced with a put.
const APPENDS_PER_PUT: i32 = 64;

/// A kind of operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Performs a linearizable read of a key.
    Get,
    /// Sets a key.
    Put,
    /// Appends to a key's value. One in 64 is a put instead, so that values do not grow forever.
    Append,
    /// Sets a key if it still has the value that this client last read or wrote.
    Cas,
    /// Deletes a key.
    Delete,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Kind; 5] = [Kind::Get, Kind::Put, Kind::Append, Kind::Cas, Kind::Delete];

    /// Returns the name, as used in a mix.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Get => "get",
            Kind::Put => "put",
            Kind::Append => "append",
            Kind::Cas => "cas",
            Kind::Delete => "delete",
        }
    }

    pub(crate) fn from_call(call: &KvCall) -> Kind {
        match call {
            KvCall::Get { .. } => Kind::Get,
            KvCall::Put { .. } => Kind::Put,
            KvCall::Append { .. } => Kind::Append,
            KvCall::Cas { .. } => Kind::Cas,
            KvCall::Delete { .. } => Kind::Delete,
        }
    }
}

/// The weight of each kind of operation: `put=1,get=3`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mix {
    weights: BTreeMap<Kind, u32>,
}

impl Mix {
    /// Returns a mix with a single kind of operation.
    pub fn only(kind: Kind) -> Mix {
        Mix { weights: BTreeMap::from([(kind, 1)]) }
    }

    fn sample(&self, random: &mut Pcg64Mcg) -> Kind {
        let mut remaining = random.random_range(0..self.weights.values().sum());
        for (kind, weight) in &self.weights {
            match remaining.checked_sub(*weight) {
                Some(rest) => remaining = rest,
                None => return *kind,
            }
        }
        unreachable!("the random number is less than the total weight")
    }
}

impl Default for Mix {
    /// An equal mix of puts and gets.
    fn default() -> Self {
        Mix { weights: BTreeMap::from([(Kind::Get, 1), (Kind::Put, 1)]) }
    }
}

impl FromStr for Mix {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Mix> {
        let mut weights = BTreeMap::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (name, weight) = part.split_once('=').unwrap_or((part, "1"));
            let name = name.trim();
            let kind = Kind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name));
            let kind = kind.with_context(|| {
                format!("unknown operation `{name}`; expected get, put, append, cas or delete")
            })?;
            let weight = weight.trim().parse::<u32>().ok().filter(|weight| *weight <= 1_000_000);
            let weight = weight.with_context(|| {
                format!(
                    "invalid weight in `{part}`; expected a number from 0 to 1000000, for example \
                     {name}=3"
                )
            })?;
            ensure!(!weights.contains_key(&kind), "duplicate operation `{name}`");
            weights.insert(kind, weight);
        }
        weights.retain(|_, weight| *weight > 0);
        ensure!(
            !weights.is_empty(),
            "the mix contains no operations; specify at least one, for example put=1,get=3"
        );
        Ok(Mix { weights })
    }
}

impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> =
            self.weights.iter().map(|(kind, weight)| format!("{}={weight}", kind.name())).collect();
        f.write_str(&parts.join(","))
    }
}

/// The distribution of operations over the keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyDistribution {
    /// Uniform: every key is equally likely.
    #[default]
    Uniform,
    /// One fifth of the keys receives four fifths of the operations, and the same applies
    /// recursively within that fifth.
    Skewed,
    /// Each key in turn, so a run with one operation per key uses every key exactly once.
    Each,
}

impl FromStr for KeyDistribution {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<KeyDistribution> {
        match text.to_ascii_lowercase().as_str() {
            "uniform" => Ok(KeyDistribution::Uniform),
            "skewed" => Ok(KeyDistribution::Skewed),
            "each" => Ok(KeyDistribution::Each),
            _ => bail!("unknown key distribution `{text}`; expected uniform, skewed or each"),
        }
    }
}

impl KeyDistribution {
    /// Returns the key for the operation with this zero-based number across all clients.
    fn sample(self, number: u64, keys: u64, random: &mut Pcg64Mcg) -> u64 {
        match self {
            KeyDistribution::Each => number % keys,
            KeyDistribution::Uniform => random.random_range(0..keys),
            KeyDistribution::Skewed => {
                // The first fraction f of the keys receives f^(1 / exponent) of the operations: 0.8
                // for f = 0.2.
                let exponent = 0.2_f64.ln() / 0.8_f64.ln();
                let rank = random.random::<f64>().powf(exponent) * keys as f64;
                (rank as u64).min(keys - 1)
            }
        }
    }
}

/// The operations of all clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    /// The kinds of operations.
    pub mix: Mix,
    /// The number of keys.
    pub keys: u64,
    /// The distribution of keys.
    pub choice: KeyDistribution,
    /// The prefix of the keys.
    pub prefix: String,
    /// The size of a value in bytes. The effective minimum is about 12 bytes, which are needed to
    /// keep values unique.
    pub value_bytes: usize,
    /// The random seed. The same seed generates the same operations for each client.
    pub seed: u64,
}

impl Default for Workload {
    /// Puts and gets of 128-byte values, uniformly distributed over 10,000 keys.
    fn default() -> Self {
        Workload {
            mix: Mix::default(),
            keys: 10_000,
            choice: KeyDistribution::Uniform,
            prefix: "load/".to_owned(),
            value_bytes: 128,
            seed: 1,
        }
    }
}

/// Generates one client's operations.
pub(crate) struct CallGenerator {
    workload: Workload,
    client: usize,
    count: u64,
    random: Pcg64Mcg,
    /// The last known value of each key, if the mix needs it.
    last_values: Option<BTreeMap<u64, String>>,
    /// The key of the last operation.
    last_key: u64,
}

impl CallGenerator {
    pub(crate) fn new(work: &Workload, client: usize) -> CallGenerator {
        // Give each client its own seed. The multiplier, 2^64 divided by the golden ratio, spreads
        // consecutive numbers over all bits.
        let stream = (client as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let has_cas = work.mix.weights.contains_key(&Kind::Cas);
        CallGenerator {
            workload: work.clone(),
            client,
            count: 0,
            random: Pcg64Mcg::seed_from_u64(work.seed ^ stream),
            last_values: if has_cas { Some(BTreeMap::new()) } else { None },
            last_key: 0,
        }
    }

    /// Returns the next operation, which is the `number`-th across all clients.
    pub(crate) fn next(&mut self, number: u64) -> KvCall {
        self.count += 1;
        let kind = self.workload.mix.sample(&mut self.random);
        self.last_key = self.workload.choice.sample(number, self.workload.keys, &mut self.random);
        let key = format!("{}{}", self.workload.prefix, self.last_key);
        match kind {
            Kind::Get => KvCall::Get { key },
            Kind::Append if self.random.random_range(0..APPENDS_PER_PUT) > 0 => {
                KvCall::Append { key, value: self.unique_value() }
            }
            Kind::Put | Kind::Append => KvCall::Put { key, value: self.unique_value() },
            Kind::Cas => {
                let from = self
                    .last_values
                    .as_ref()
                    .and_then(|values| values.get(&self.last_key))
                    .cloned();
                KvCall::Cas { key, from: from.unwrap_or_default(), to: self.unique_value() }
            }
            Kind::Delete => KvCall::Delete { key },
        }
    }

    /// Returns whether [`record_outcome`](Self::record_outcome) needs the results.
    pub(crate) fn needs_outcomes(&self) -> bool {
        self.last_values.is_some()
    }

    /// Records the value of the last operation's key, if it is known.
    pub(crate) fn record_outcome(&mut self, call: &KvCall, outcome: &KvOutcome) {
        let value = match (call, outcome) {
            (KvCall::Get { .. }, KvOutcome::Value { value }) | (KvCall::Put { value, .. }, _) => {
                value
            }
            (KvCall::Cas { to, .. }, KvOutcome::Swapped { swapped: true }) => to,
            // The key is deleted or its value is unknown. The next cas expects a missing key.
            _ => "",
        };
        if let Some(values) = &mut self.last_values {
            values.insert(self.last_key, value.to_owned());
        }
    }

    fn unique_value(&self) -> String {
        let mut value = format!("{}.{}.", self.client, self.count);
        let padding = self.workload.value_bytes.saturating_sub(value.len());
        value.extend(std::iter::repeat_n('x', padding));
        value
    }
}
