//! The command line.

pub use labs::options::quiz::{Arguments, HuntArguments};

/// Returns the seed for the questions: the given one, or a random one.
pub(crate) fn seed(arguments: &Arguments) -> u64 {
    arguments.seed.unwrap_or_else(|| fastrand::u64(..1_000_000))
}
