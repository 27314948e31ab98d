//! Tests exports and imports.

mod files;
mod random;
