//! Tests for the judge: each rule has traces that yield pass, fail and unknown verdicts.

mod answers;
mod cases;
mod cli;
mod columns;
mod command;
mod judging;
mod kit_events;
mod leniencies;
mod linear;
mod merge;
mod order;
mod other_formats;
mod otlp;
mod outages;
mod project;
mod real;
mod recorders;
mod reducer;
mod rules;
mod runs;
mod schema;
mod script;
mod sorted;
mod stats;
mod text;
mod tracing_log;
