//! Runs the program with files and options, and as a single server. Tests with several processes
//! are in `e2e`.

mod connections;
mod operators;
mod reference;
mod released;
mod settings;
mod single;
mod startup;
mod support;
mod survivors;
