//! Recovery: determines which log batches are valid after a crash.
//!
//! A server acknowledges only data that a completed sync has made durable. Recovery may therefore
//! discard unsynced batches at the end of the log, but it must never discard any others.
//!
//! Recovery works only on the bytes of the segments. It does not read or change files.

use crate::recovery::{Damage, Recovery};
use crate::segment::{HEAD, Segment};

/// Reads the segments of a log in order and accepts every valid batch. Afterwards, `log` contains
/// the position of the log's end.
///
/// # Errors
/// Returns an error if durable data is damaged or missing.
// region lab5: accept every batch of the log; tolerate whatever a crash can leave behind, and report anything else as damage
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
// region lab5: accept exactly those batches of this segment that continue the log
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

/// Examines what follows the end of the log, in the segment that contains the end or in a later
/// one.
// region lab5: report damage if this segment proves that acknowledged data is missing; otherwise see to it that nothing in it can later be mistaken for part of the log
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
