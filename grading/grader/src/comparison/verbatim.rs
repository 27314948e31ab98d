//! Finds the reference solution in a submission, with its own names. Once that solution is
//! released, such a copy earns no points.

use super::python_tokens::statements;
use super::rust_tokens::Tokens;

/// Returns whether `submitted` has all functions in a file of the solution, except those that
/// students write in a part other than `lab`. Comments and layout are ignored.
pub(super) fn has_rust_solution(solution: &str, lab: &str, submitted: &str) -> bool {
    let regions = mutator::regions::find(solution).unwrap_or_default();
    let other_parts = regions.iter().filter(|region| region.lab != lab);
    let other_bodies = Vec::from_iter(other_parts.map(|region| region.body(solution)));

    let functions = mutator::bodies(solution).unwrap_or_default();
    let mut bodies = Vec::from_iter(functions.into_iter().map(|body| &solution[body.bytes]));
    bodies.retain(|body| !other_bodies.contains(body));

    let submitted = bare_rust(submitted);
    !bodies.is_empty() && bodies.iter().all(|body| submitted.contains(&bare_rust(body)))
}

/// Returns whether `submitted` has all of a part's functions from the solution in Python.
pub(super) fn has_python_solution(solution: &str, lab: &str, submitted: &str) -> bool {
    let mut regions = starter::python::regions(solution).unwrap_or_default();
    regions.retain(|region| region.lab == lab);

    let submitted = bare_python(submitted);
    !regions.is_empty()
        && regions
            .into_iter()
            .all(|region| submitted.contains(&bare_python(&solution[region.body])))
}

/// Returns code without comments, and without the characters that a formatter adds or removes.
fn bare_rust(source: &str) -> String {
    let tokens = source.parse().map(Tokens::new).unwrap_or_default();
    let code: String = tokens.list.into_iter().map(|token| token.text).collect();
    code.replace(|ch: char| ch.is_whitespace() || "{},;\\".contains(ch), "")
}

fn bare_python(source: &str) -> String {
    let tokens = statements(source).into_iter().flat_map(|statement| statement.tokens);
    let code: String = tokens.map(|token| token.text).collect();
    code.replace(|ch: char| ch.is_whitespace() || "(),;\\'\"".contains(ch), "")
}
