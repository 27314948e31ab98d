//! Tests for the judge: each rule has traces that yield pass, fail and unknown verdicts.

mod cases;
mod cli;
mod columns;
mod command;
mod judging;
mod leniencies;
mod linear;
mod merge;
mod order;
mod otlp;
mod project;
mod real;
mod rules;
mod schema;
mod script;
mod sorted;
mod stats;
mod text;
