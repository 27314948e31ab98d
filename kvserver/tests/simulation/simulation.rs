//! The production server and its clients in the deterministic simulation.
//!
//! `world` has the machines, with their `disk`s and `certificates`. `workload` is one scenario that
//! does everything at random while the adversary attacks. `cases` are short scenarios with one
//! fixed story each.

mod cases;
mod certificates;
mod disk;
mod workload;
mod world;

fn main() -> std::process::ExitCode {
    scenario::main(&[vec![workload::SCENARIO], cases::scenarios()].concat(), Vec::new())
}
