//! Lab 5: small logs from which any batches are missing, also with large batches and numbers.

use super::disk::{Disk, format_ranges, segment_mut};
use super::run_disk_scenario;
use crate::repeats::{BOUNDARIES, THRESHOLDS};
use raft_wal::specimen::{CrashImage, WrittenBatch};
use scenario::{Run, Scenario, ScenarioResult};

/// How far syncs lag behind writes: the server syncs after every batch, less often, or never.
const LAGS: [u64; 4] = [1, 2, 4, u64::MAX];

pub(super) const EVERY_GAP: Scenario = Scenario {
    name: "lab5_09_every_gap",
    part: "lab5",
    points: 0,
    sentence: "Any set of batches is missing from a log of three segments. Recovery reports damage \
               if no crash could have left that disk, and otherwise lists exactly the leftovers.",
    source: "Lab 5",
    rules: &[],
    seeded: false,
    run: every_gap,
};

fn every_gap(seed: u64) -> Run {
    run_disk_scenario(EVERY_GAP.name, seed, |disk| {
        for lag in LAGS {
            let intact = CrashImage::intact(1, lag, &[vec![8; 3], vec![8], vec![8; 2]]);
            for set in 0..1_u32 << intact.written.len() {
                let is_missing = |batch: &&WrittenBatch| set >> (batch.number - 1) & 1 == 1;
                let missing = Vec::from_iter(intact.written.iter().filter(is_missing));
                check_without(&disk, &intact, &missing, "")?;
            }
            check_missing_segments(&disk, &intact)?;
        }
        Ok(())
    })
}

pub(super) const EXTREMES: Scenario = Scenario {
    name: "lab5_10_extremes",
    part: "lab5",
    points: 0,
    sentence: "Logs with batches of up to 1 MiB, or with numbers beyond 2^16 and 2^32, are intact \
               or lack any one batch.",
    source: "Lab 5",
    rules: &[],
    seeded: false,
    run: extremes,
};

fn extremes(seed: u64) -> Run {
    run_disk_scenario(EXTREMES.name, seed, |disk| {
        for lag in [1, u64::MAX] {
            for bytes in THRESHOLDS {
                let intact = CrashImage::intact(1, lag, &[vec![8, bytes + 1], vec![8, bytes, 8]]);
                check_each_gap(
                    &disk,
                    &intact,
                    &format!("Batches have up to {} bytes. ", bytes + 1),
                )?;
            }
            for boundary in BOUNDARIES {
                for first in boundary - 6..=boundary {
                    let intact = CrashImage::intact(first, lag, &[vec![8; 2], vec![8], vec![8; 2]]);
                    check_each_gap(&disk, &intact, "")?;
                }
            }
        }
        Ok(())
    })
}

fn check_each_gap(disk: &Disk, intact: &CrashImage, context: &str) -> ScenarioResult {
    check_without(disk, intact, &[], context)?;
    for batch in &intact.written {
        check_without(disk, intact, &[batch], context)?;
    }
    check_missing_segments(disk, intact)
}

/// Removes the last segments one by one. The kit reads segments only up to the first gap.
fn check_missing_segments(disk: &Disk, intact: &CrashImage) -> ScenarioResult {
    let mut image = intact.clone();
    while let [_, .., last] = &image.segments[..] {
        let missing_number = last.number;
        image.segments.pop();
        disk.recover(&image).check_missing_segment(&image, missing_number)?;
    }
    Ok(())
}

/// Erases these batches, and checks the recovery. `context` is empty or a sentence.
fn check_without(
    disk: &Disk,
    intact: &CrashImage,
    missing: &[&WrittenBatch],
    context: &str,
) -> ScenarioResult {
    let Some(first) = missing.first() else {
        let event = format!("{context}The log is intact");
        return disk.recover(intact).check_crash_recovery(intact, &event);
    };

    let mut image = intact.clone();
    for batch in missing {
        segment_mut(&mut image, batch.segment)[batch.begin..][..batch.bytes.len()].fill(0);
    }
    let numbers = format_ranges(&Vec::from_iter(missing.iter().map(|batch| batch.number)));
    let event = match missing {
        [_] => format!("{context}Batch {numbers} is missing"),
        _ => format!("{context}Batches {numbers} are missing"),
    };

    let recovered = disk.recover(&image);
    recovered.check_damage_reported(&image, first, &event)?;
    recovered.check_leftovers(&image, &event)
}
