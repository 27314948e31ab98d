//! The contents of a disk after a restart (L9).

use crate::context::{Context, Image, OldDisk, PerServer};
use crate::rule::{End, Failure, Rule, RuleInfo, Tally, Wants, stateless};
use crate::wording::server_or_none;
use tracecheck_schema::{Action, Event, Index, Record, Server, Stamp, State};

pub(crate) const L9: RuleInfo = RuleInfo {
    id: "L9",
    lab: "2C",
    sentence: "After a restart, a server has exactly the data covered by its last sync, plus \
               possibly a prefix of the writes issued after that sync.",
    source: "Raft Figure 2 (persistent state on all servers); §5.1; trace contract (writes reach \
             the disk in order)",
    explanation: "\
A server that crashes loses everything that was only in memory. Everything that a sync covered is still there
afterwards. Because a disk writes in order, the first few writes after that sync may be there too. A restarted
server has to learn everything else again.
So it starts with the term, the vote, the snapshot and the log from its disk, and with nothing else.
Common bugs: writing the log but not the vote; restoring the log but not the snapshot before it; writing
appended entries but not truncations.",
    example: include_str!("examples/L9.jsonl"),
    wants: Wants::Only(&[
        Action::ServerStart,
        Action::Restored,
        Action::ServerJoining,
        Action::SnapshotInstalled,
        Action::CoordFail,
        Action::Recv,
        Action::LogWrite,
        Action::Durable,
        Action::Send,
    ]),
    make: || Box::new(Restarts::default()),
};

#[derive(Default)]
struct Restarts {
    /// Each server's latest start, kept until a record shows the contents of its disk.
    started: PerServer<Option<(Stamp, Option<State>)>>,
}

/// Compares two disks and returns the first difference, as a description of each side.
fn difference(before: &Image, actual: &Image) -> Option<(String, String)> {
    if before.vote != actual.vote {
        let describe_vote = |image: &Image| {
            format!("term {} and votedFor {}", image.vote.0, server_or_none(image.vote.1))
        };
        return Some((describe_vote(before), describe_vote(actual)));
    }

    if before.log.snapshot != actual.log.snapshot {
        let describe_snapshot = |image: &Image| match image.log.snapshot {
            (0, _) => "no snapshot".to_owned(),
            (index, term) => format!("a snapshot up to entry {index} of term {term}"),
        };
        return Some((describe_snapshot(before), describe_snapshot(actual)));
    }

    let from = before.log.base().max(before.log.snapshot.0);
    let actual_from = actual.log.base().max(actual.log.snapshot.0);
    let old = before.log.after(from);
    let new = actual.log.after(actual_from);
    // Empty logs are equal, regardless of where a snapshot or compaction ended.
    if old == new && (from == actual_from || old.is_empty()) {
        return None;
    }

    let common_len =
        old.iter().zip(new).take_while(|(a, b)| a == b && from == actual_from).count() as Index;
    let index = from.min(actual_from).saturating_add(common_len).saturating_add(1);
    let describe_entry = |image: &Image| match image.log.term_at(index) {
        Some(term) if index <= image.log.last() => format!("entry {index} of term {term}"),
        _ => format!("no entry {index}"),
    };
    Some((describe_entry(before), describe_entry(actual)))
}

/// Checks that a disk could have these contents after a restart: everything up to its last sync,
/// possibly followed by a prefix of the later writes. If not, returns how the contents differ from
/// the last sync.
fn compare(old: &OldDisk, restored: &Image) -> Result<(), (String, String)> {
    let Some(description) = difference(&old.image, restored) else { return Ok(()) };
    let mut image = old.image.clone();
    for pending in &old.pending {
        image.apply(&pending.write);
        if difference(&image, restored).is_none() {
            return Ok(());
        }
    }
    Err(description)
}

/// Whether a term or a vote has been taken back, which no correct write does.
fn takes_back_vote(before: &Image, after: &Image) -> bool {
    let ((old_term, old_vote), (term, vote)) = (before.vote, after.vote);
    term < old_term || term == old_term && old_vote.is_some() && vote != old_vote
}

impl Restarts {
    /// Judges what was on the disk of a new incarnation.
    fn judge_restore(
        &mut self,
        cx: &Context,
        server: Server,
        restored: &Image,
        at: Stamp,
        tally: &mut Tally,
    ) {
        let Some((start, state)) = self.started.get_mut(server).take() else { return };
        let Some(old) = cx.replica(server).and_then(|replica| replica.old_disk.as_deref()) else {
            return;
        };

        if !old.is_known || old.image.log.unknown_upto() > 0 {
            return tally.unknown(|| {
                let missing = old.image.log.describe_missing();
                format!(
                    "the trace does not show what {server} had on its disk before {start}: \
                     {missing}"
                )
            });
        }

        if let Err((before, actual)) = compare(old, restored) {
            let may_be_written = cx.lost_tails && !takes_back_vote(&old.image, restored);
            if may_be_written && cx.describe_missing_from(server).is_none() {
                return tally.unknown(|| {
                    format!(
                        "{server} may have lost its last records when it was killed before \
                         {start}: it restarted with {actual}, but its last sync had {before}"
                    )
                });
            }

            let failure = Failure::new(
                format!(
                    "{server} restarted with {actual} on its disk, but the disk had contained \
                     {before}."
                ),
                format!(
                    "{server} should have restarted with {before}, or with a state that it wrote \
                     later."
                ),
            );
            let failure = failure
                .shown_by_all(old.at.map(|at| (at, "the last known state of its disk")))
                .shown_by_all(
                    old.pending
                        .iter()
                        .map(|write| (write.at, "a write that may have reached the disk")),
                )
                .shown_by(at, "the disk after the restart");
            return tally.fail_unless_missing(
                cx.describe_missing_from(server),
                format_args!("a write by {server}"),
                failure,
            );
        }

        let Some(state) = state else {
            return tally.unknown(|| format!("{start} (ServerStart) has no state"));
        };
        let last = restored.log.last();
        let last_term = restored.log.end().1.unwrap_or(state.last_term);
        let actual = (state.term, state.voted_for, state.last_index, state.last_term);
        let on_disk = (restored.vote.0, restored.vote.1, last, last_term);
        if actual == on_disk {
            return tally.met();
        }

        let describe = |(term, vote, last, last_term)| {
            let log = if last == 0 {
                "an empty log".to_owned()
            } else {
                format!("a log up to entry {last} of term {last_term}")
            };
            format!("term {term}, votedFor {} and {log}", server_or_none(vote))
        };
        let disk = describe(on_disk);
        let failure = Failure::new(
            format!("{server} restarted with {}, but its disk contained {disk}.", describe(actual)),
            format!("{server} should have restored {disk}."),
        );
        let restored = (at != start).then_some((at, "what its disk contained"));
        tally.fail(failure.shown_by(start, "the state it started with").shown_by_all(restored));
    }
}

impl Rule for Restarts {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = cx.judged(record).filter(|_| cx.real_disks && record.at.inc > 1) else {
            return;
        };

        match &record.event {
            Event::ServerStart { .. } => {
                *self.started.get_mut(server) = Some((record.at, record.state));
                if record.state.is_none() {
                    tally.unknown(|| stateless(record));
                }
            }
            Event::Restored { term, voted_for, snap_index, snap_term, entries } => {
                let restored =
                    Image::restored((*term, *voted_for), (*snap_index, *snap_term), entries);
                self.judge_restore(cx, server, &restored, record.at, tally);
            }
            // No Restored record followed the start, so the disk counts as empty.
            _ if self.started.get_mut(server).is_some_and(|(at, _)| at.inc == record.at.inc) => {
                self.judge_restore(cx, server, &Image::default(), record.at, tally);
            }
            _ => {}
        }
    }

    fn finish(&mut self, _cx: &Context, _end: End, tally: &mut Tally) {
        if let Some((start, _)) = self.started.iter().flatten().next() {
            tally.unknown(|| format!("the trace does not show what was on disk at {start}"));
        }
    }
}
