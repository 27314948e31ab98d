//! Fields that explorations ignore.

use std::hash::{Hash, Hasher};

/// A value that does not affect what a core does, such as a counter for debugging. All such values
/// are equal, so explorations do not treat cores that differ only in them as different states.
#[derive(Clone, Copy, Debug, Default)]
pub struct Uncompared<T>(pub T);

impl<T> PartialEq for Uncompared<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Uncompared<T> {}

impl<T> Hash for Uncompared<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
