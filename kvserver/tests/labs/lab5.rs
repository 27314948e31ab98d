//! Lab 5: log recovery after a power failure or disk corruption, and tests that run the student's
//! own servers as processes.

mod cost;
mod disk;
mod gaps;
mod processes;
mod servers;

pub(crate) mod kit;

pub(crate) use processes::with_process_tests;

use crate::programs::recovery::MEASURE;
use crate::setup::Setup;
use disk::{Disk, random_commands, segment_mut};
use labrpc_sim::Stream;
use raft::core::Durability;
use raft_wal::specimen::SimulatedLog;
use scenario::{Run, Scenario, ScenarioResult};
use std::collections::BTreeMap;

/// The scenarios, from easy to hard.
pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![
        INTACT_LOG,
        TORN_WRITE,
        REORDERED_SECTORS,
        REUSED_SEGMENTS,
        MISSING_SEGMENT,
        BIT_FLIP,
        BATCHES_AFTER_GAP,
        LONG_DAMAGE,
        gaps::EVERY_GAP,
        gaps::EXTREMES,
    ]
}

/// Runs a disk scenario. Recovery runs as s1's code.
fn run_disk_scenario<F>(name: &'static str, seed: u64, scenario_body: F) -> Run
where
    F: FnOnce(Disk) -> ScenarioResult + 'static,
{
    let setting = Setup::new(name, 1).setting(seed, Durability::Assumed, &[]);
    scenario::judged(setting, |_| {}, |sim| async move { scenario_body(Disk::new(sim)) })
}

/// Writes `batches` batches of various sizes.
fn write_batches(log: &mut SimulatedLog, rng: &mut Stream, batches: u64) {
    for _ in 0..batches {
        let commands = random_commands(rng, 1..=4, 0..=300);
        log.write(&commands).expect("an in-memory disk does not fail");
    }
}

fn new_log(seed: u64, fsync: bool) -> SimulatedLog {
    SimulatedLog::new(seed, fsync).expect("an in-memory disk does not fail")
}

const INTACT_LOG: Scenario = Scenario {
    name: "lab5_01_intact_log",
    part: "lab5",
    points: 10,
    sentence: "A log spans several segments, and the oldest ones have been deleted. Recovery \
               returns everything that is left, at a cost proportional to its length.",
    source: "Lab 5",
    rules: &[],
    seeded: true,
    run: intact_log,
};

fn intact_log(seed: u64) -> Run {
    run_disk_scenario(INTACT_LOG.name, seed, move |disk| {
        let mut log = new_log(seed, true);
        let mut rng = disk.sim.stream("log");
        for _ in 0..5 {
            write_batches(&mut log, &mut rng, 15);
            let image = log.power_cut(log.changes(), |_| true);
            disk.recover(&image).check_crash_recovery(&image, "The log is intact")?;
            log.release(log.last() / 2).expect("an in-memory disk does not fail");
        }
        cost::check_linear_cost(&disk, &MEASURE)
    })
}

const TORN_WRITE: Scenario = Scenario {
    name: "lab5_02_torn_write",
    part: "lab5",
    points: 20,
    sentence: "The power fails at an arbitrary point, possibly in the middle of a write. Recovery \
               returns every acknowledged batch and no partial batches.",
    source: "Lab 5",
    rules: &[],
    seeded: true,
    run: torn_write,
};

fn torn_write(seed: u64) -> Run {
    run_disk_scenario(TORN_WRITE.name, seed, move |disk| {
        let mut log = new_log(seed, true);
        let mut rng = disk.sim.stream("log");
        write_batches(&mut log, &mut rng, 30);
        for_each_crash_point(&disk, &log, |crash_point| {
            let intact_image = log.power_cut(crash_point, |_| true);
            let last = intact_image
                .written
                .last()
                .map_or(0..=0, |last| last.begin..=last.begin + last.bytes.len());
            let end = rng.draw(*last.start() as u64..=*last.end() as u64) as usize;
            let image = log.power_cut(crash_point, |byte| byte < end);
            disk.recover(&image).check_crash_recovery(&image, "The power failed")
        })
    })
}

const REORDERED_SECTORS: Scenario = Scenario {
    name: "lab5_03_reordered_sectors",
    part: "lab5",
    points: 15,
    sentence: "The power fails, and only some sectors of the last writes have reached the disk. An \
               intact batch after a torn one does not always mean damage.",
    source: "Lab 5",
    rules: &[],
    seeded: true,
    run: sectors,
};

fn sectors(seed: u64) -> Run {
    run_disk_scenario(REORDERED_SECTORS.name, seed, move |disk| {
        let mut rng = disk.sim.stream("log");
        // Without a sync after each batch, an intact batch can follow a torn one.
        for fsync in [true, false] {
            let mut log = new_log(seed, fsync);
            write_batches(&mut log, &mut rng, 20);
            for_each_crash_point(&disk, &log, |crash_point| {
                let image = log.power_cut(crash_point, random_sectors(&mut rng));
                disk.recover(&image)
                    .check_crash_recovery(&image, "A power failure interrupted the last writes")
            })?;
        }
        Ok(())
    })
}

/// Tests every crash point from the first batch onwards, some of them twice.
fn for_each_crash_point(
    disk: &Disk,
    log: &SimulatedLog,
    mut attempt: impl FnMut(usize) -> ScenarioResult,
) -> ScenarioResult {
    let mut rng = disk.sim.stream("moments");
    let first_synced = (0..log.changes()).find(|crash_point| {
        let image = log.power_cut(*crash_point, |_| false);
        image.written.iter().any(|batch| batch.synced)
    });
    for crash_point in first_synced.unwrap_or_default()..=log.changes() {
        for _ in 0..rng.draw(1..=2) {
            attempt(crash_point)?;
        }
    }
    Ok(())
}

/// Randomly chooses which sectors survive a torn write.
fn random_sectors(rng: &mut Stream) -> impl FnMut(usize) -> bool + '_ {
    let mut survivors = BTreeMap::new();
    let mut last = (usize::MAX, false);
    move |byte| {
        if last.0 != byte / 512 {
            last = (byte / 512, *survivors.entry(byte / 512).or_insert_with(|| rng.chance(500)));
        }
        last.1
    }
}

const REUSED_SEGMENTS: Scenario = Scenario {
    name: "lab5_04_reused_segments",
    part: "lab5",
    points: 10,
    sentence: "Segment files are reused, so stale batches remain past the end of the log. Recovery \
               must ignore them.",
    source: "Lab 5",
    rules: &[],
    seeded: true,
    run: reused_segments,
};

fn reused_segments(seed: u64) -> Run {
    run_disk_scenario(REUSED_SEGMENTS.name, seed, move |disk| {
        let mut log = new_log(seed, true);
        let mut rng = disk.sim.stream("log");
        for _ in 0..20 {
            write_batches(&mut log, &mut rng, 5);
            log.release(log.last()).expect("an in-memory disk does not fail");
            let crash_point = log.changes() - rng.draw(0..=3) as usize;
            let image = log.power_cut(crash_point, random_sectors(&mut rng));
            disk.recover(&image).check_crash_recovery(
                &image,
                "The power failed while a reused file was being written",
            )?;
        }
        Ok(())
    })
}

const MISSING_SEGMENT: Scenario = Scenario {
    name: "lab5_05_missing_segment",
    part: "lab5",
    points: 10,
    sentence: "A segment in the middle of the log is missing. Recovery must report corruption \
               instead of truncating the log there.",
    source: "Lab 5",
    rules: &[],
    seeded: true,
    run: missing_segment,
};

fn missing_segment(seed: u64) -> Run {
    run_disk_scenario(MISSING_SEGMENT.name, seed, move |disk| {
        let mut log = new_log(seed, true);
        let mut rng = disk.sim.stream("log");
        write_batches(&mut log, &mut rng, 60);
        let intact_image = log.power_cut(log.changes(), |_| true);
        let last = intact_image.written.last().map_or(1, |batch| batch.segment);
        for missing_number in intact_image.segments[0].number + 1..=last {
            let mut image = intact_image.clone();
            // The kit reads segments up to the first gap.
            image.segments.retain(|segment| segment.number < missing_number);
            disk.recover(&image).check_missing_segment(&image, missing_number)?;
        }
        Ok(())
    })
}

const BIT_FLIP: Scenario = Scenario {
    name: "lab5_06_bit_flip",
    part: "lab5",
    points: 20,
    sentence: "A single bit on the disk has flipped. Either no data is affected, or recovery \
               reports the damaged batch. It also reports an intact batch whose records are \
               invalid.",
    source: "Lab 5",
    rules: &[],
    seeded: true,
    run: bit_flip,
};

fn bit_flip(seed: u64) -> Run {
    run_disk_scenario(BIT_FLIP.name, seed, move |disk| {
        let mut rng = disk.sim.stream("log");
        // If a server does not sync its writes, the evidence that a batch was durable is not in the
        // next batch but in a later one.
        for fsync in [true, false] {
            let mut log = new_log(seed, fsync);
            // Start with a server that has not written any commands yet.
            for batches in [0, 40] {
                write_batches(&mut log, &mut rng, batches);
                let intact_image = log.power_cut(log.changes(), |_| true);
                for batch in &intact_image.written {
                    let offset = rng.draw(0..=batch.bytes.len() as u64 - 1) as usize;
                    let mut image = intact_image.clone();
                    let bytes = segment_mut(&mut image, batch.segment);
                    bytes[batch.begin + offset] ^= 1 << rng.draw(0..=7);
                    let event = format!("A bit in batch {} flipped", batch.number);
                    disk.recover(&image).check_damage_reported(&image, batch, &event)?;
                }
            }
            flip_bits_past_end(&disk, &log, &mut rng)?;
        }
        // The checksum is correct, but the content is not.
        let mut log = new_log(seed, true);
        write_batches(&mut log, &mut rng, 20);
        let intact_image = log.power_cut(log.changes(), |_| true);
        for batch in &intact_image.written {
            disk.check_invalid_records(&intact_image, batch)?;
        }
        Ok(())
    })
}

/// Flips bits after the end of a log, where they do no harm.
fn flip_bits_past_end(disk: &Disk, log: &SimulatedLog, rng: &mut Stream) -> ScenarioResult {
    let intact_image = log.power_cut(log.changes(), |_| true);
    let Some(last) = intact_image.written.last() else { return Ok(()) };
    let end = last.begin + last.bytes.len().next_multiple_of(8);
    for _ in 0..20 {
        let mut image = intact_image.clone();
        let bytes = segment_mut(&mut image, last.segment);
        if end < bytes.len() {
            let offset = rng.draw(end as u64..=bytes.len() as u64 - 1) as usize;
            bytes[offset] ^= 1 << rng.draw(0..=7);
        }
        disk.recover(&image)
            .check_crash_recovery(&image, "A bit flipped after the end of the log")?;
    }
    Ok(())
}

const BATCHES_AFTER_GAP: Scenario = Scenario {
    name: "lab5_07_batches_after_gap",
    part: "lab5",
    points: 15,
    sentence: "A server that does not sync its writes loses a batch in the middle of the log. The \
               batches after it must never reappear.",
    source: "Lab 5",
    rules: &[],
    seeded: true,
    run: batches_after_gap,
};

fn batches_after_gap(seed: u64) -> Run {
    run_disk_scenario(BATCHES_AFTER_GAP.name, seed, move |disk| {
        let mut rng = disk.sim.stream("log");
        for round in 0..40 {
            let mut log = new_log(seed.wrapping_add(1_000 * round), false);
            // Every batch is the same length as the first batch after a restart, so leftovers sit
            // exactly where recovery looks for the next batch.
            let mut write = |log: &mut SimulatedLog, count: u64| {
                for _ in 0..count {
                    let commands = random_commands(&mut rng, 1..=1, 24..=31);
                    log.write(&commands).expect("an in-memory disk does not fail");
                }
            };
            write(&mut log, 30);
            let mut sector_rng = disk.sim.stream(&format!("sectors {round}"));
            let image = log.power_cut(log.changes(), random_sectors(&mut sector_rng));
            let first = disk.recover(&image);
            first.check_crash_recovery(
                &image,
                "The power failed before all writes had reached the disk",
            )?;
            let mut log = first.resume(&image)?;
            write(&mut log, 1 + round % 4);
            let second_image = log.power_cut(log.changes(), |_| true);
            disk.recover(&second_image).check_no_stale_batches(&first, &second_image)?;
        }
        Ok(())
    })
}

const LONG_DAMAGE: Scenario = Scenario {
    name: "lab5_08_long_damage",
    part: "lab5",
    points: 0,
    sentence: "Any range of consecutive batches has been erased, even across several segments. \
               Recovery reports the first of them, unless a crash could have left the same disk.",
    source: "Lab 5",
    rules: &[],
    seeded: false,
    run: long_damage,
};

fn long_damage(seed: u64) -> Run {
    run_disk_scenario(LONG_DAMAGE.name, seed, move |disk| {
        let mut log = new_log(seed, true);
        write_batches(&mut log, &mut disk.sim.stream("log"), 24);
        let intact_image = log.power_cut(log.changes(), |_| true);
        for (position, first) in intact_image.written.iter().enumerate() {
            let mut image = intact_image.clone();
            for last in &intact_image.written[position..] {
                segment_mut(&mut image, last.segment)[last.begin..][..last.bytes.len()].fill(0);
                let event =
                    format!("The log was erased from batch {} to {}", first.number, last.number);
                disk.recover(&image).check_damage_reported(&image, first, &event)?;
            }
        }
        Ok(())
    })
}
