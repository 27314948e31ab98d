//! Tests the starter on small synthetic workspaces. `check-starter` builds real starters.

mod regions;
mod starter;
