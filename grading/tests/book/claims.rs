//! Checks that the page of common bugs names only rules and tests that have caught the bug.
//!
//! Such a row ends with the numbers of the mutants that have its bug: `<!--mutant:31,176-->`.

use super::assert_no_problems;
use crate::files;
use grading::corpus::{self, Mutant};
use grading::results::{self, MutantResult};

const PAGE: &str = "labs/book/src/bugs.md";

/// Returns whether the stored result shows that this rule or test has caught the mutant.
fn has_caught(name: &str, mutant: &Mutant, result: &MutantResult) -> bool {
    // A result lists at most three tests, but it also says whether an expected one failed.
    let is_expectation_proven = mutant.expect.len() == 1 && !result.unexpected;
    let expected = mutant.expect.iter().filter(|_| is_expectation_proven);
    let mut tests = result.scenarios.iter().chain(expected);
    result.detected_by.contains_key(name) || tests.any(|test| test.starts_with(&format!("{name}_")))
}

#[test]
fn a_mutant_proves_each_claim_about_a_common_bug() {
    let files = files();
    let mutants = corpus::mutants(&files).expect("the mutants are valid");
    let stored = results::load(&files).expect("the results are valid");
    let batches = stored.values().flat_map(|results| &results.mutants);
    let results: Vec<&MutantResult> = batches.flat_map(|batch| &batch.results).collect();
    let find = |number: &str| {
        let mutant = mutants.iter().find(|mutant| mutant.id.starts_with(&format!("{number}-")))?;
        Some((mutant, *results.iter().find(|result| result.id == mutant.id)?))
    };

    let mut problems = Vec::new();
    for row in String::from_utf8_lossy(&files[PAGE]).lines() {
        let ["", cause, _, claims, ""] = row.split('|').map(str::trim).collect::<Vec<_>>()[..]
        else {
            continue;
        };
        let (claims, numbers) = claims.split_once("<!--mutant:").unwrap_or((claims, ""));
        let planted: Vec<_> = numbers.trim_end_matches("-->").split(',').filter_map(find).collect();
        for name in claims.split('`').skip(1).step_by(2) {
            if !planted.iter().any(|(mutant, result)| has_caught(name, mutant, result)) {
                problems
                    .push(format!("{PAGE}: no stored result shows that {name} detects: {cause}"));
            }
        }
    }
    assert_no_problems(&problems);
}
