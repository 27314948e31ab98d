//! The order in which the book expects tests to pass.
//!
//! Decision: it is read from the chapters, whose claims `cargo kit book` checks. Rejected: a step
//! number in each scenario, which would be a second list to keep correct.

use std::collections::BTreeMap;
use std::path::Path;

/// The folder of the chapters, relative to the workspace root. Each is named after its part.
const BOOK_DIR: &str = "labs/book/src";
/// The start of the paragraph that ends a step of a chapter.
const STEP_END: &str = "**Passes now:** ";

/// Sorts items by their tests: by part, then by the step of the part's chapter, then by name.
/// `root` is the workspace root. A part without a chapter has a single step.
pub fn sort_in_book_order<T>(root: &Path, items: &mut [T], test_of: impl Fn(&T) -> &str) {
    let mut chapters = BTreeMap::new();
    items.sort_by_cached_key(|item| {
        let test = test_of(item);
        let part = test.split('_').next().unwrap_or(test);
        let chapter = chapters.entry(part.to_owned()).or_insert_with(|| {
            tracecheck::text::read(root.join(BOOK_DIR).join(format!("{part}.md")))
                .unwrap_or_default()
        });
        (part.to_owned(), step(chapter, test), test.to_owned())
    });
}

/// Returns the first test of a part in the order of this chapter, as a prefix such as `lab1_08`.
pub fn first_in_book_order(chapter: &str, part: &str) -> String {
    let tests = (1..100).map(|number| format!("{part}_{number:02}"));
    tests.min_by_key(|test| step(chapter, test)).expect("the range is not empty")
}

/// Returns the index of the first step after which the test passes.
fn step(chapter: &str, test: &str) -> usize {
    StepClaim::find_all(chapter).iter().position(|claim| claim.covers(test)).unwrap_or(usize::MAX)
}

/// Which tests pass after a step of a chapter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepClaim {
    /// The prefixes of the tests that the step names.
    pub tests: Vec<String>,
    /// Whether all other tests pass, and the named ones do not.
    pub lists_exceptions: bool,
}

impl StepClaim {
    /// Returns the claims in a text, in order. Each is a paragraph with the tests in backticks.
    pub fn find_all(text: &str) -> Vec<StepClaim> {
        let mut claims = Vec::new();
        for rest in text.split(STEP_END).skip(1) {
            let paragraph: String = rest.lines().take_while(|line| !line.is_empty()).collect();
            claims.push(StepClaim {
                tests: paragraph.split('`').skip(1).step_by(2).map(str::to_owned).collect(),
                lists_exceptions: paragraph.starts_with("everything else")
                    || paragraph.starts_with("all but"),
            });
        }
        claims
    }

    /// Returns whether the test passes after the step.
    pub fn covers(&self, test: &str) -> bool {
        let is_named = self.tests.iter().any(|prefix| test.starts_with(prefix));
        if self.lists_exceptions { !is_named } else { is_named }
    }
}
