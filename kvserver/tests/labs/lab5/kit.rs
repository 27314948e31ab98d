//! Tests of the kit: what counts towards the cost of a recovery.

use super::cost::check_linear_cost;
use super::run_disk_scenario;
use crate::programs::recovery::{Cost, Measure};
use anyhow::ensure;
use raft_wal::segment::{HEAD, Segment};
use scenario::Ending;

/// A recovery may print every batch, but it may not copy the segment for every batch. Allocations
/// are counted only in graded runs, so these recoveries report what they would allocate.
pub(crate) fn printing() -> anyhow::Result<()> {
    let print_line = Measure { name: "print a line", run: |(), log| cost_of(&log, |_| 2_000) };
    let print_lines = Measure { name: "print lines", run: |(), log| cost_of(&log, |_| 20_000) };
    let copy = Measure { name: "copy", run: |(), log| cost_of(&log, |file| file.bytes.len()) };

    for (measure, should_pass) in [(print_line, true), (print_lines, true), (copy, false)] {
        let name = measure.name;
        let run = run_disk_scenario("kit_cost", 1, move |disk| check_linear_cost(&disk, &measure));
        let has_passed = matches!(run.ending, Ending::Completed);
        ensure!(has_passed == should_pass, "{name}: {:?}", run.ending);
    }
    Ok(())
}

fn cost_of(segments: &[Segment], bytes_per_batch: fn(&Segment) -> usize) -> Cost {
    let mut allocated_bytes = 0;
    for segment in segments {
        allocated_bytes += (segment.batches_after(HEAD).count() * bytes_per_batch(segment)) as u64;
    }
    Cost { reads: 0, allocated_bytes }
}
