//! The result of recovering a disk, and the checks on it.

use crate::programs::recovery::{RECOVER, RecoveryResult, START};
use labrpc::Host;
use labrpc_sim::{Sim, Stream};
use raft::core::Server;
use raft_wal::recovery::{Damage, Tail};
use raft_wal::segment::{BATCH_HEADER_BYTES, Batch, HEAD};
use raft_wal::specimen::{CrashImage, SimulatedLog, WrittenBatch};
use scenario::program::Program;
use scenario::{Expectation, ScenarioResult, unmet};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

const SOURCE: &str = "Lab 5";

/// The server whose disk is recovered.
pub(super) struct Disk {
    pub(super) sim: Sim,
    host: Rc<dyn Host>,
}

/// Returns random commands for one batch.
pub(super) fn random_commands(
    rng: &mut Stream,
    count: RangeInclusive<u64>,
    bytes: RangeInclusive<u64>,
) -> Vec<Vec<u8>> {
    (0..rng.draw(count))
        .map(|_| vec![rng.draw(0..=255) as u8; rng.draw(bytes.clone()) as usize])
        .collect()
}

/// Returns a segment's bytes as a mutable slice.
pub(super) fn segment_mut(image: &mut CrashImage, number: u64) -> &mut [u8] {
    let segment = image.segments.iter_mut().find(|segment| segment.number == number);
    &mut segment.expect("the segment exists, because batches were written to it").bytes
}

impl Disk {
    pub(super) fn new(sim: Sim) -> Disk {
        Disk { host: sim.start(Server(1).into()), sim }
    }

    /// Starts the student's code. Like a restarted server, it remembers no earlier recovery.
    pub(super) fn boot(&self) -> Program<()> {
        // Each recovery is a turn of its own, or many of them would look like an endless loop.
        self.sim.advance(Duration::ZERO);
        crate::programs::start(&self.sim, self.host.clone(), &START, ())
    }

    /// Runs the student's recovery on this disk.
    pub(super) fn recover(&self, image: &CrashImage) -> RecoveryResult {
        self.boot().call(&RECOVER, (image.segments.clone(), None))
    }

    /// Checks that recovery fails if the kit does not understand the records in this intact batch.
    pub(super) fn check_invalid_records(
        &self,
        image: &CrashImage,
        batch: &WrittenBatch,
    ) -> ScenarioResult {
        let recovered = self.boot().call(&RECOVER, (image.segments.clone(), Some(batch.number)));
        if recovered.result.is_err() {
            return Ok(());
        }
        Err(wrong_data_failure(
            image,
            format!(
                "{} is intact, but `accept` rejects its records. Recovery reports no damage, and \
                 ends the log {}.",
                describe_batch(batch),
                recovered.describe_end()
            ),
            "It should return that error. A crash cannot produce such a batch, and the server may \
             have acknowledged it.",
        ))
    }
}

impl RecoveryResult {
    /// Checks the recovery of a log whose only damage is the kind a crash can cause. `event`
    /// describes what happened.
    pub(super) fn check_crash_recovery(&self, image: &CrashImage, event: &str) -> ScenarioResult {
        self.check_accepted_batches(image, event)?;
        if let Err(Damage { segment, at, what: problem }) = &self.result {
            return Err(rejected_log_failure(
                image,
                format!(
                    "{event}. Recovery reports damage in segment {segment}, byte {at}: {problem}."
                ),
                self.describe_continuation(image),
            ));
        }
        let last_synced =
            image.written.iter().filter(|batch| batch.synced).map(|batch| batch.number).max();
        if let Some(last_synced) =
            last_synced.filter(|last_synced| self.last_accepted() < *last_synced)
        {
            return Err(wrong_data_failure(
                image,
                format!(
                    "{event}. Recovery ends the log {}, even though batch {last_synced} was \
                     acknowledged.",
                    self.describe_end()
                ),
                "It should keep that batch: a completed sync covered it, so the server may have \
                 acknowledged it to others.",
            ));
        }
        self.check_can_resume(image, event)
    }

    /// Describes how the log continues after the accepted batches.
    fn describe_continuation(&self, image: &CrashImage) -> String {
        let Some(next) = image.written.iter().find(|batch| batch.number > self.last_accepted())
        else {
            return "There is no damage: every batch that was written is intact.".to_owned();
        };
        let WrittenBatch { number, segment, begin: start, .. } = next;
        if intact_batch(image, next).is_none() {
            return format!(
                "There is no damage: nothing on this disk shows that batch {number} was ever \
                 durable, so the log ends before it, as it can after any crash."
            );
        }
        let log =
            if self.accepted_batches.is_empty() { "The log starts" } else { "The log continues" };
        format!("{log} with batch {number}, which is intact: segment {segment}, byte {start}.")
    }

    /// Checks that the server will write its next batch where the next recovery looks for it, and
    /// that no valid batch will be erased.
    fn check_can_resume(&self, image: &CrashImage, event: &str) -> ScenarioResult {
        let Tail { segment, at, leftovers, .. } = &self.tail;
        let mut accepted =
            image.written.iter().filter(|batch| batch.number <= self.last_accepted());
        let contains = |batch: &&WrittenBatch, offset: &usize| {
            (batch.begin..batch.begin + batch.bytes.len()).contains(offset)
        };
        let mut tail_batches = accepted.clone().filter(|batch| batch.segment == *segment);
        let erased_batch =
            tail_batches.find(|batch| leftovers.iter().any(|offset| contains(batch, offset)));
        if let Some(WrittenBatch { number, .. }) = erased_batch {
            return Err(wrong_data_failure(
                image,
                format!(
                    "{event}. Recovery accepts batch {number}, but also lists it as a leftover."
                ),
                "The kit erases leftovers, so the list must contain only batches after the end of \
                 the log.",
            ));
        }
        let Some((last, batch)) =
            accepted.next_back().and_then(|last| Some((last, intact_batch(image, last)?)))
        else {
            return Ok(());
        };
        let (expected_tail, reason) = if batch.continues() {
            (
                (last.segment + 1, HEAD),
                "says that the log continues there, even if nothing has been written there yet",
            )
        } else {
            (
                (last.segment, batch.end),
                "ends there, and the next recovery looks for the next batch directly after it",
            )
        };
        if expected_tail == (*segment, *at) {
            return Ok(());
        }
        Err(wrong_data_failure(
            image,
            format!("{event}. Recovery sets `tail` to segment {segment}, byte {at}."),
            format!(
                "It should be at segment {}, byte {}: batch {} {reason}.",
                expected_tail.0, expected_tail.1, last.number
            ),
        ))
    }

    /// Checks that the accepted batches are the first ones that were written, in order and without
    /// duplicates.
    fn check_accepted_batches(&self, image: &CrashImage, event: &str) -> ScenarioResult {
        let mut expected = image.written.iter();
        for (number, records) in &self.accepted_batches {
            let batch = expected.next();
            if !batch.is_some_and(|batch| batch.number == *number && batch.bytes.ends_with(records))
            {
                let detail = match batch {
                    None => "the log ends there".to_owned(),
                    Some(batch) if intact_batch(image, batch).is_none() => {
                        format!("the next batch is {}, which is not intact", batch.number)
                    }
                    Some(batch) => format!("the next batch is {}", batch.number),
                };
                return Err(wrong_data_failure(
                    image,
                    format!(
                        "{event}. Recovery accepts batch {number}, which does not belong there: \
                         {detail}."
                    ),
                    "It should accept each batch of the log exactly once, in numerical order, and \
                     nothing else.",
                ));
            }
        }
        Ok(())
    }

    /// Checks the recovery of a log in which this is the first damaged batch.
    pub(super) fn check_damage_reported(
        &self,
        image: &CrashImage,
        batch: &WrittenBatch,
        event: &str,
    ) -> ScenarioResult {
        let WrittenBatch { number, segment, begin: start, .. } = batch;
        let proves_durable = |batch: &&WrittenBatch| {
            intact_batch(image, batch).is_some_and(|batch| batch.durable >= *number)
        };
        let reason = if let Some(later) = image.written.iter().find(proves_durable) {
            format!(
                "{} records that all batches up to {} were durable, so this is damage rather than \
                 an incomplete write.",
                describe_batch(later),
                intact_batch(image, later).map_or(*number, |later| later.durable)
            )
        } else if image.written.first() == Some(batch) {
            "A log's first batch is always written before the server does anything else, so this \
             is damage rather than an incomplete write."
                .to_owned()
        } else {
            // On disk, this is indistinguishable from an incomplete write.
            let mut image = image.clone();
            for batch in image.written.iter_mut().filter(|batch| batch.number >= *number) {
                batch.synced = false;
            }
            return self.check_crash_recovery(&image, event);
        };
        self.check_accepted_batches(image, event)?;
        match &self.result {
            Err(damage) if (damage.segment, damage.at) == (*segment, *start) => Ok(()),
            Err(damage) => Err(rejected_log_failure(
                image,
                format!(
                    "{event}. Recovery reports damage in segment {}, byte {}.",
                    damage.segment, damage.at
                ),
                format!(
                    "It should report the location of the damaged batch: segment {segment}, byte \
                     {start}."
                ),
            )),
            Ok(()) => Err(wrong_data_failure(
                image,
                format!(
                    "{event}. Recovery ends the log {} without reporting damage.",
                    self.describe_end()
                ),
                reason,
            )),
        }
    }

    /// Checks that a recovery without damage lists every batch after the end of the log, in the
    /// segment of that end.
    pub(super) fn check_leftovers(&self, image: &CrashImage, event: &str) -> ScenarioResult {
        if self.result.is_err() {
            return Ok(());
        }
        for batch in &image.written {
            let is_behind = batch.segment == self.tail.segment && batch.begin >= self.tail.at;
            let is_leftover = is_behind && intact_batch(image, batch).is_some();
            if is_leftover && !self.tail.leftovers.contains(&batch.begin) {
                return Err(wrong_data_failure(
                    image,
                    format!(
                        "{event}. Recovery ends the log {}. {} is intact, but not listed as a \
                         leftover.",
                        self.describe_end(),
                        describe_batch(batch)
                    ),
                    "It should be, or it could be mistaken for the successor of a new batch.",
                ));
            }
        }
        Ok(())
    }

    /// Checks the recovery of a log in which this segment and all later ones are missing.
    pub(super) fn check_missing_segment(
        &self,
        image: &CrashImage,
        missing_number: u64,
    ) -> ScenarioResult {
        let event = format!("Segment {missing_number} is missing");
        self.check_accepted_batches(image, &event)?;
        if self.result.is_err() {
            return Ok(());
        }
        let last = image.written.iter().rfind(|batch| batch.segment < missing_number);
        Err(wrong_data_failure(
            image,
            format!(
                "{event}. Recovery ends the log {} without reporting damage.",
                self.describe_end()
            ),
            format!(
                "{} says that the log continues in segment {missing_number}.",
                last.map_or_else(String::new, describe_batch)
            ),
        ))
    }

    /// Resumes the log as a restarted server would.
    pub(super) fn resume(&self, image: &CrashImage) -> Result<SimulatedLog, Expectation> {
        SimulatedLog::resume(image, &self.tail, false).map_err(|error| {
            let message = format!(
                "Recovery ends the log in segment {}, where the server cannot resume writing: \
                 {error}.",
                self.tail.segment
            );
            wrong_data_failure(
                image,
                message,
                "The log should end in the segment that holds its last batch.",
            )
        })
    }

    /// Checks the second recovery of a server that resumed its log after recovering `first`.
    pub(super) fn check_no_stale_batches(
        &self,
        first: &RecoveryResult,
        after: &CrashImage,
    ) -> ScenarioResult {
        if let Err(Damage { segment, at, what: event }) = &self.result {
            return Err(wrong_data_failure(
                after,
                format!(
                    "A server resumed writing its log after a crash, and the next recovery found \
                     damage in segment {segment}, byte {at}: {event}."
                ),
                "Recovery should list ignored batches as leftovers. Otherwise they remain on disk \
                 past the new end of the log.",
            ));
        }
        let new_batches = after.written.iter().filter(|batch| batch.number > first.last_accepted());
        let new_batches = new_batches
            .map(|batch| (batch.number, batch.bytes[BATCH_HEADER_BYTES..].to_vec().into()));
        let expected: Vec<_> = first.accepted_batches.iter().cloned().chain(new_batches).collect();
        if self.accepted_batches == expected {
            return Ok(());
        }
        let last = after.written.last().map_or(0, |batch| batch.number);
        let prefix = format!(
            "After a crash, a server extended its log up to batch {last}, and the next recovery"
        );
        Err(match self.accepted_batches.iter().find(|batch| !expected.contains(batch)) {
            Some((number, records)) => {
                let is_same =
                    |batch: &Batch<'_>| batch.number == *number && batch.records == &records[..];
                let start = after
                    .segments
                    .iter()
                    .find_map(|segment| segment.batches_after(HEAD).find(is_same));
                let start = start.map_or(0, |batch| batch.begin);
                wrong_data_failure(
                    after,
                    format!("{prefix} also accepted batch {number} from before the crash."),
                    format!(
                        "The first recovery ignored this batch but did not list byte {start} as a \
                         leftover, as it should have. The batch is therefore still on disk, and \
                         now follows a new one."
                    ),
                )
            }
            None => wrong_data_failure(
                after,
                format!("{prefix} returned a log that ends {}.", self.describe_end()),
                "It should contain every batch that the server wrote after the crash.",
            ),
        })
    }

    /// Returns the number of the last accepted batch; 0 if there is none.
    fn last_accepted(&self) -> u64 {
        self.accepted_batches.last().map_or(0, |(number, _)| *number)
    }

    /// Describes where the log ends, for the end of a sentence.
    fn describe_end(&self) -> String {
        if self.accepted_batches.is_empty() {
            "before its first batch".to_owned()
        } else {
            format!("after batch {}", self.last_accepted())
        }
    }
}

/// Builds the failure for a recovery that loses data, or returns data that it should ignore.
fn wrong_data_failure(
    image: &CrashImage,
    message: String,
    expected: impl Into<String>,
) -> Expectation {
    rejected_log_failure(image, message, expected).losing_data()
}

/// Builds the failure for a recovery that rejects a valid log, which would keep the server from
/// starting.
fn rejected_log_failure(
    image: &CrashImage,
    message: String,
    expected: impl Into<String>,
) -> Expectation {
    unmet(SOURCE, message, format!("{} {}", expected.into(), describe_disk(image)), Vec::new())
}

/// Returns the batch if it is intact on this disk.
fn intact_batch<'a>(image: &'a CrashImage, batch: &WrittenBatch) -> Option<Batch<'a>> {
    let segment = image.segments.iter().find(|segment| segment.number == batch.segment)?;
    segment.batch_at(batch.begin).filter(|candidate| candidate.number == batch.number)
}

/// Names a batch and its location, for the start of a sentence.
fn describe_batch(WrittenBatch { number, segment, begin: start, .. }: &WrittenBatch) -> String {
    format!("Batch {number} (segment {segment}, byte {start})")
}

/// Describes the content of a disk: "On the disk: segment 3 with batches 7 to 9 (damaged: 9)."
fn describe_disk(image: &CrashImage) -> String {
    let mut groups: Vec<[Vec<u64>; 3]> = Vec::new();
    for segment in &image.segments {
        let written_batches =
            || image.written.iter().filter(|batch| batch.segment == segment.number);
        let batches: Vec<u64> = written_batches().map(|batch| batch.number).collect();
        let torn_batches = written_batches().filter(|batch| intact_batch(image, batch).is_none());
        let torn_batches: Vec<u64> = torn_batches.map(|batch| batch.number).collect();
        match groups.last_mut() {
            _ if batches.is_empty() => {}
            // Intact segments are listed together.
            Some([segments, earlier, damage_note])
                if damage_note.is_empty() && torn_batches.is_empty() =>
            {
                segments.push(segment.number);
                earlier.extend(batches);
            }
            _ => groups.push([vec![segment.number], batches, torn_batches]),
        }
    }
    let groups = groups.iter().map(|[segments, batches, torn_batches]| {
        let torn_batches = if torn_batches.is_empty() {
            String::new()
        } else {
            format!(" (damaged: {})", format_ranges(torn_batches))
        };
        let segment_plural = if segments.len() > 1 { "s" } else { "" };
        let batch_plural = if batches.len() > 1 { "es" } else { "" };
        format!(
            "segment{segment_plural} {} with batch{batch_plural} {}{torn_batches}",
            format_ranges(segments),
            format_ranges(batches)
        )
    });
    format!("On the disk: {}.", groups.collect::<Vec<_>>().join("; "))
}

/// Formats ascending numbers as ranges: "2, 5 to 10".
pub(super) fn format_ranges(numbers: &[u64]) -> String {
    let spans = numbers.chunk_by(|previous, next| previous + 1 == *next).map(|span| match span {
        [first, .., last] => format!("{first} to {last}"),
        span => span.iter().map(u64::to_string).collect(),
    });
    spans.collect::<Vec<_>>().join(", ")
}
