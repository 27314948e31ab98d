//! The checker agrees with a brute-force search on small random histories.

use super::compare::compare;
use super::maker::{Plan, generate, history};
use tracecheck::linear::{Budget, Verdict, check};
use tracecheck::schema::{KvCall, KvOutcome};

#[test]
fn checker_agrees_with_the_reference() {
    let (valid, invalid) = compare(0..20_000);
    assert!(
        valid > 5_000 && invalid > 5_000,
        "one of the verdicts is too rare: {valid} and {invalid}"
    );
}

/// Histories produced by a real map of registers are linearizable, even with many pending
/// operations.
#[test]
fn correct_histories_of_any_size_are_linearizable() {
    let mixes = [[2, 1, 0, 0, 0], [2, 1, 0, 2, 0], [2, 0, 3, 0, 0], [4, 1, 3, 2, 1]];
    let mut decided_count = 0;
    for seed in 0..240 {
        let plan = Plan {
            clients: [3, 8, 30][seed as usize % 3],
            operations: [60, 200, 600][seed as usize / 3 % 3],
            keys: 1 + u32::try_from(seed % 2).expect("small"),
            mix: mixes[seed as usize % mixes.len()],
            values: [0, 5][seed as usize / 4 % 2],
            unknown_rate: [0, 100, 400][seed as usize / 8 % 3],
            max_unknown: 150,
            error_rate: 0,
        };
        let history = history(&generate(plan, seed));
        let budget = Budget { steps: 20_000, ..Budget::default() };
        for depth_first in [Some(500), None] {
            match check(&history, Budget { depth_first, ..budget }) {
                Verdict::Linearizable { .. } => decided_count += 1,
                Verdict::Unknown(_) => {}
                Verdict::Violation(explanation) => {
                    panic!(
                        "seed {seed}, {plan:?}: {}\n{}",
                        explanation.sentence,
                        explanation.picture(100)
                    )
                }
            }
        }
    }
    assert!(decided_count > 400, "only {decided_count} of 480 histories were decided");
}

/// The two algorithms for gets and puts of unique values agree on histories that are too long for
/// the reference implementation.
#[test]
fn zones_and_the_search_agree() {
    let mut valid = 0;
    let mut invalid = 0;
    for seed in 0..600 {
        let plan = Plan {
            clients: 2 + seed % 5,
            operations: 40,
            keys: 1,
            mix: [2, 1, 0, 0, 0],
            values: 0,
            unknown_rate: [0, 200][seed as usize % 2],
            max_unknown: 10,
            error_rate: [0, 30][seed as usize / 2 % 2],
        };
        let mut operations = generate(plan, seed);
        let by_zones = check(&history(&operations), Budget::default());
        // Appending an empty value has no effect, but the zone algorithm does not support it.
        let mut last = operations[0].clone();
        (last.client, last.call) =
            (99, KvCall::Append { key: "k0".to_owned(), value: String::new() });
        (last.outcome, last.returned) = (KvOutcome::Done {}, Some(last.invoked));
        operations.push(last);
        let by_search = check(&history(&operations), Budget::default());
        match (&by_zones, &by_search) {
            (
                Verdict::Linearizable { by_zones: 1, .. },
                Verdict::Linearizable { by_zones: 0, .. },
            ) => valid += 1,
            (Verdict::Violation(_), Verdict::Violation(_)) => invalid += 1,
            other => panic!("seed {seed}: {other:?}"),
        }
    }
    assert!(valid > 100 && invalid > 100, "one of the verdicts is too rare: {valid} and {invalid}");
}
