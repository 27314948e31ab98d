//! Checks that the cost of recovery is proportional to the length of the log. Real logs have
//! millions of batches.

use super::disk::Disk;
use crate::programs::recovery::{Cost, Measure};
use raft_wal::specimen::long_log;
use scenario::{ScenarioResult, unmet};

/// How many times recovery may read or copy the log. One pass is enough; a quadratic recovery needs
/// about a hundred.
const MAX_PASSES: u64 = 20;
/// Enough unused space that copying the log allocates far more than printing about its batches.
const PADDING_BYTES: u64 = 1 << 20;

/// Recovers one long segment, and then many short ones.
pub(super) fn check_linear_cost(disk: &Disk, measure: &Measure) -> ScenarioResult {
    for (segment_count, per_segment, layout_description) in
        [(1, 400, "in one segment"), (200, 2, "in 200 segments")]
    {
        let mut segments = long_log(segment_count, per_segment);
        let batches = segment_count * per_segment;
        let mut bytes = segments.iter().map(|segment| segment.bytes.len() as u64).sum::<u64>();
        let Cost { reads, mut allocated_bytes } = disk.boot().call(measure, segments.clone());

        // `println!` allocates too. Only copies grow with the files, so try again with larger ones.
        if reads <= MAX_PASSES * batches && allocated_bytes > MAX_PASSES * bytes {
            let padding = PADDING_BYTES / segment_count;
            for segment in &mut segments {
                segment.bytes.resize(segment.bytes.len() + padding as usize, 0);
                bytes += padding;
            }
            allocated_bytes = disk.boot().call(measure, segments).allocated_bytes;
        }

        let (cost, remedy) = if reads > MAX_PASSES * batches {
            (
                format!("read a batch {reads} times"),
                "It may be searching for each batch instead of reading it where the last one ends.",
            )
        } else if allocated_bytes > MAX_PASSES * bytes {
            (
                format!("allocated {allocated_bytes} bytes for {bytes} bytes of log"),
                "It may be copying the segments instead of borrowing them.",
            )
        } else {
            continue;
        };
        return Err(unmet(
            "Lab 5",
            format!(
                "To recover an intact log of {batches} batches {layout_description}, recovery \
                 {cost}."
            ),
            format!(
                "Its cost should be proportional to the length of the log, not to the square of \
                 it. {remedy}"
            ),
            Vec::new(),
        ));
    }
    Ok(())
}
