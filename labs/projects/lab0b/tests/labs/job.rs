//! The job of a run. It depends on the seed, so only `map` and `reduce` can give its results.

use lab0b::job::{KeyValue, Shape};
use protocol_sim::Sim;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

pub(crate) const WORDS: &[&str] = &[
    "ant", "bee", "cat", "dog", "eel", "fox", "gnu", "hen", "ibis", "jay", "kiwi", "lynx", "mole",
    "newt", "owl", "pig", "quail", "rat", "seal", "toad", "urchin", "vole", "wolf", "yak",
];

pub(crate) struct TestJob {
    pub(crate) shape: Shape,
    /// What `map` returns for each input. Every value names its input.
    pub(crate) inputs: Vec<Vec<KeyValue>>,
    /// The values of each key, in order.
    pub(crate) groups: BTreeMap<String, Vec<String>>,
    secret: u64,
}

impl TestJob {
    /// Creates a job in which each key occurs up to twice per input, and in the last one at least
    /// once. The second input is empty if `has_empty_input`.
    pub(crate) fn new(sim: &Sim, shape: Shape, keys: &[&str], has_empty_input: bool) -> TestJob {
        let mut random = sim.stream("job");
        let mut inputs = vec![Vec::new(); shape.inputs];
        let mut groups = BTreeMap::<String, Vec<String>>::new();
        for (input, pairs) in inputs.iter_mut().enumerate() {
            if has_empty_input && input == 1 {
                continue;
            }
            let min_count = u64::from(input + 1 == shape.inputs);
            for key in keys {
                for _ in 0..random.draw(min_count..=2) {
                    let value = format!("input {input}");
                    groups.entry((*key).to_owned()).or_default().push(value.clone());
                    pairs.push(KeyValue { key: (*key).to_owned(), value });
                }
            }
            random.shuffle(pairs);
        }
        groups.values_mut().for_each(|values| values.sort());
        TestJob { shape, inputs, groups, secret: random.draw(0..=u64::MAX - 1) }
    }

    /// Returns the number of values, and a checksum that students' code cannot compute.
    pub(crate) fn reduce(&self, key: &str, sorted_values: &[String]) -> String {
        let mut hasher = DefaultHasher::new();
        (self.secret, key, sorted_values).hash(&mut hasher);
        format!("{} #{:08x}", sorted_values.len(), hasher.finish() as u32)
    }

    pub(crate) fn keys_of(&self, partition: usize) -> impl Iterator<Item = &String> {
        self.groups.keys().filter(move |key| self.shape.partition_of(key) == partition)
    }
}
