//! Tests of the exploration summary.

use labs::explore::render;
use scenario::line::ExploredLine;
use std::time::Duration;

fn summary(numbers: &[(&str, u64)]) -> String {
    let numbers = numbers.iter().map(|(key, number)| ((*key).to_owned(), (*number, String::new())));
    let explored_line =
        ExploredLine { numbers: numbers.collect(), covered: true, ..ExploredLine::default() };
    render(&explored_line, None, Duration::from_secs(1))
}

#[test]
fn bounds_without_the_required_log_are_reported() {
    let elections = summary(&[("log", 0), ("timeouts", 2), ("proposals", 1), ("failures", 1)]);
    assert!(
        elections.contains("left out    proposals, failures: these need a log; add log=1."),
        "{elections}"
    );
    for summary_text in
        [summary(&[("log", 1), ("proposals", 1)]), summary(&[("log", 0), ("proposals", 0)])]
    {
        assert!(!summary_text.contains("left out"), "{summary_text}");
    }
}
