//! Tests with real servers in this process. They form a single binary so that they can run in parallel: most of them
//! spend their time waiting for elections.

// Each module extends `Three` with its own helpers.
#![allow(clippy::duplicate_mod)]

#[path = "cluster.rs"]
mod cluster;
#[path = "copies.rs"]
mod copies;
#[path = "lost.rs"]
mod lost;
#[path = "members.rs"]
mod members;
#[path = "migration.rs"]
mod migration;
#[path = "restored.rs"]
mod restored;
#[path = "services.rs"]
mod services;
