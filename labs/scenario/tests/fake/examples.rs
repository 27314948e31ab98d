//! The example trace of each rule, as a run.

use scenario::{Ending, Run};
use trace_tools::read::Reader;
use tracecheck_schema::{Event, Record};

/// Returns the example for the rule at index `seed` in the catalogue.
pub(crate) fn example(seed: u64) -> Run {
    let index = usize::try_from(seed).unwrap_or(usize::MAX);
    let rule = tracecheck::rules().get(index).expect("the seed is less than the number of rules");
    let (header, mut reader) =
        Reader::open(rule.example.as_bytes()).expect("an example is a valid trace");
    let mut records = Vec::<Record>::new();
    while let Some(next) = reader.next_record() {
        let (_, record) = next.expect("an example has only valid records");
        let is_end = matches!(record.event, Event::RunEnd { .. });
        records.push(record);
        if is_end {
            break;
        }
    }
    Run::from_records(header, records, Ending::Completed)
}
