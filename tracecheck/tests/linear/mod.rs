//! Tests of the linearizability checker.

mod agreement;
mod compare;
mod edn;
mod explanations;
mod formats;
mod maker;
mod nil;
mod reference;
mod third_party;
