//! Compares the store with a simple model by executing random commands. The model stores a complete
//! map for each revision.

mod auth;
mod growth;
mod model;
mod random;
mod rules;
mod snapshots;
mod steps;
