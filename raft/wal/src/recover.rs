//! Recovery: determines which log batches are valid after a crash.
//!
//! A server acknowledges only data that a completed sync has made durable. Recovery may therefore
//! discard unsynced batches at the end of the log, but it must never discard any others. Later
//! batches let it tell the two apart, because each one records which batches were durable when it
//! was written.
//!
//! Recovery works only on the bytes of the segments. It does not read or change files.

use crate::recovery::{Damage, Recovery};
use crate::segment::{HEAD, Segment};

/// Reads the segments of a log in order and accepts every valid batch. Afterwards, `log` contains
/// the position of the log's end.
///
/// # Errors
/// Returns an error if durable data is damaged or missing.
// region lab5: accept every valid batch, segment by segment; the log is damaged if it has no first batch, or if it continues in a segment that is missing
pub fn recover(
    segments: impl Iterator<Item = Segment>,
    log: &mut Recovery<'_>,
) -> Result<(), Damage> {
    let mut continues = true;
    for segment in segments {
        if continues {
            continues = follow(&segment, log)?;
        }
        // The first batch was written before the server did anything else.
        if log.tail.next == 0 {
            return Err(log.damage("the log's first batch is damaged"));
        }
        if !continues {
            look_behind(&segment, log)?;
        }
    }
    if continues {
        return Err(
            log.damage("the log continues in the next segment, but that segment is missing")
        );
    }
    Ok(())
}

/// Accepts a segment's batches until no valid successor follows. Returns whether the log continues
/// in the next segment.
// region lab5: accept batches while their numbers are consecutive; the last one may indicate that the log continues in the next segment
fn follow(segment: &Segment, log: &mut Recovery<'_>) -> Result<bool, Damage> {
    log.enter(segment);
    while let Some(batch) = segment.batch_at(log.tail.at) {
        // The first batch may have any number, because older segments may have been deleted.
        if log.tail.next != 0 && batch.number != log.tail.next {
            break;
        }
        log.accept(segment, &batch)?;
        if batch.continues() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Looks for batches after the end of the log: in the segment that contains the end, and in all
/// later ones.
// region lab5: a batch found after the end proves that the log is damaged if the missing batch was already durable when the later one was written; otherwise it is a leftover and must be erased
fn look_behind(segment: &Segment, log: &mut Recovery<'_>) -> Result<(), Damage> {
    let is_last = segment.number == log.tail.segment;
    for later in segment.batches_after(if is_last { log.tail.at } else { HEAD }) {
        // A crash tears only unsynced batches. If this one proves a sync, the data was lost
        // afterwards.
        if later.durable >= log.tail.next {
            let next = log.tail.next;
            return Err(
                log.damage(format!("batch {next} is damaged, but this server had acknowledged it"))
            );
        }
        // The kit removes later segments completely.
        if is_last {
            log.tail.leftovers.push(later.begin);
        }
    }
    Ok(())
}
