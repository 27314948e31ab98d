//! Compares the linearizability checker with a brute-force search over all permutations, on small
//! random histories: `cargo run --release -p tracecheck --example linear
//! [HISTORIES]`. The default is a million histories.

#[path = "../tests/linear/compare.rs"]
mod compare;
#[path = "../tests/linear/maker.rs"]
mod maker;
#[path = "../tests/linear/reference.rs"]
mod reference;

fn main() {
    let count = std::env::args().nth(1).and_then(|text| text.parse().ok()).unwrap_or(1_000_000);
    let start = std::time::Instant::now();
    // Use seeds that the tests do not cover.
    let first = 1_000_000_000;
    let (valid, invalid) = compare::compare(first..first + count);
    println!(
        "{count} histories in {:.1} s: {valid} linearizable, {invalid} not linearizable; the \
         results agree",
        start.elapsed().as_secs_f64()
    );
}
