//! The course's secret tests, if it has any. The grader replaces this module, and so does
//! `cargo labs add-tests` once they are published.

pub(crate) fn scenarios() -> Vec<scenario::Scenario> {
    Vec::new()
}
