//! Measures how close the reference solution comes to the labs' limits on bytes, messages, virtual
//! time and disk space. Reports the worst of a hundred seeds.
//!
//! `cargo bench -p raft --bench bounds`.

use raft_labs::{check, scenarios};
use std::collections::BTreeMap;

const SEEDS: u64 = 100;

fn main() {
    let mut worst_cases: BTreeMap<(&str, u64), (u64, &str)> = BTreeMap::new();
    for scenario in scenarios().iter().filter(|scenario| scenario.seeded) {
        for seed in 0..SEEDS {
            (scenario.run)(seed);
            for (name, value, bound) in check::MEASUREMENTS.take() {
                let worst_case = worst_cases.entry((name, bound)).or_insert((0, scenario.name));
                worst_case.0 = worst_case.0.max(value);
            }
        }
    }
    println!("{:>9} {:>9}  worst of {SEEDS} seeds", "reference", "bound");
    for ((name, bound), (value, scenario)) in worst_cases {
        println!("{value:>9} {bound:>9}  {name} ({scenario})");
    }
}
