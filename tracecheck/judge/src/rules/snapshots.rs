//! Snapshots cover committed entries only (L10) and are identical on all servers (L12).

use crate::context::{Context, PerServer, Trigger};
use crate::rule::{Failure, Rule, RuleInfo, Tally, Wants, stateless};
use rustc_hash::FxHashMap;
use tracecheck_schema::{Action, Event, Index, Node, Record, Server, Stamp, Term};

pub(crate) const L10: RuleInfo = RuleInfo {
    id: "L10",
    lab: "2D",
    sentence: "A snapshot covers only committed entries and is written before the log is \
               compacted. Installing a snapshot never rolls a server back, and keeps later entries \
               if the log matches the snapshot.",
    source: "Raft §7; Figure 13, InstallSnapshot RPC, Receiver implementation 6 (retain log \
             entries following it)",
    explanation: "\
A snapshot permanently replaces all entries up to its index, so all of them must be committed. The log may be
compacted only after the snapshot has been written; otherwise, a crash in between would lose both.
Like any message, InstallSnapshot can be delayed. A snapshot that is older than the server's applied state
changes nothing. If the log contains the snapshot's last entry, the entries after it may have been acknowledged,
so they must be kept.
Common bugs: clearing the whole log on every InstallSnapshot; installing an outdated snapshot; compacting the
log in one write and storing the snapshot in a later one.",
    example: include_str!("examples/L10.jsonl"),
    wants: Wants::Only(&[
        Action::ServerStart,
        Action::Restored,
        Action::Apply,
        Action::SnapshotTaken,
        Action::SnapshotWrite,
        Action::SnapshotInstalled,
        Action::LogCompact,
    ]),
    make: || Box::new(ValidSnapshots::default()),
};

#[derive(Default)]
struct ValidSnapshots {
    servers: PerServer<SnapshotProgress>,
    /// Entries up to this index were committed before the trace started, so their commits are not
    /// recorded.
    initial_commit_index: Index,
}

/// The progress of one incarnation of a server.
#[derive(Default)]
struct SnapshotProgress {
    /// The last index that was delivered to its service, and the record that shows it.
    applied: Option<(Index, Stamp)>,
    /// The last snapshot that it wrote or restored.
    written: Option<(Index, Stamp)>,
}

impl ValidSnapshots {
    /// Checks that a snapshot covers only committed entries.
    fn check_committed(
        &self,
        cx: &Context,
        server: Server,
        index: Index,
        at: Stamp,
    ) -> Option<Failure> {
        let is_scripted =
            matches!(cx.step(server).trigger, Trigger::Message { from, .. } if !cx.is_judged(from));
        let committed = cx.commits.committed_before(index, at, &cx.order);
        if committed
            || index <= self.initial_commit_index
            || is_scripted
            || cx.has_scripted_server()
        {
            return None;
        }

        let failure = Failure::new(
            format!(
                "{server} has a snapshot up to entry {index}, but no leader had committed entry \
                 {index}."
            ),
            format!(
                "{server} should have ended the snapshot at the last entry that it had applied."
            ),
        );
        Some(failure.shown_by(at, format!("a snapshot up to entry {index}")))
    }

    /// Checks that later entries are kept if the log contains the snapshot's last entry.
    fn check_suffix_kept(
        &self,
        cx: &Context,
        server: Server,
        index: Index,
        record: &Record,
    ) -> Option<Failure> {
        let (before, _) = cx.step(server).before?;
        let after = record.state?;
        if before.last_index <= index || after.last_index >= before.last_index {
            return None;
        }
        if cx.replica(server)?.snapshot_fits != Some((index, true)) {
            return None;
        }

        let from = after.last_index.max(index) + 1;
        let last = before.last_index;
        let failure = Failure::new(
            format!(
                "{server} installed a snapshot up to entry {index}, which matches its own entry \
                 {index}, but removed its entries {from} to {last}."
            ),
            format!("{server} should have kept the entries after {index}."),
        );
        let note = format!("the last index changes from {last} to {}", after.last_index);
        Some(failure.shown_by(record.at, note))
    }

    /// Checks that installing a snapshot does not roll the server back.
    fn check_no_rollback(&mut self, server: Server, index: Index, at: Stamp) -> Option<Failure> {
        let before = self.servers.get_mut(server).applied.replace((index, at));
        let (applied, cause) = before.filter(|(applied, _)| *applied > index)?;
        let failure = Failure::new(
            format!(
                "{server} installed a snapshot up to entry {index}, even though it had already \
                 applied entries up to {applied}."
            ),
            format!(
                "{server} should have ignored a snapshot that is older than its applied state."
            ),
        );
        let failure = failure.shown_by(cause, format!("applied up to {applied}"));
        Some(failure.shown_by(at, format!("back to entry {index}")))
    }

    /// Checks that the log is compacted only after the snapshot is written.
    fn check_compaction(&self, server: Server, upto: Index, at: Stamp) -> Option<Failure> {
        let written = self.servers.get(server).and_then(|progress| progress.written);
        if written.is_some_and(|(index, _)| upto <= index) || upto == 0 {
            return None;
        }

        let actual = match written {
            Some((index, _)) => format!("its last snapshot ends at entry {index}"),
            None => "it had not written a snapshot".to_owned(),
        };
        let failure = Failure::new(
            format!("{server} compacted its log up to entry {upto}, but {actual}."),
            format!("{server} should have written a snapshot up to entry {upto} first."),
        );
        let failure = failure.shown_by_all(
            written.map(|(index, at)| (at, format!("a snapshot up to entry {index}"))),
        );
        Some(failure.shown_by(at, format!("removes the entries up to {upto}")))
    }
}

impl Rule for ValidSnapshots {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = cx.judged(record) else { return };
        let at = record.at;

        if cx.now.opens {
            *self.servers.get_mut(server) = SnapshotProgress::default();
        }

        let failure = match record.event {
            Event::ServerStart { .. } if at.inc == 1 => {
                self.initial_commit_index = self
                    .initial_commit_index
                    .max(record.state.map_or(0, |state| state.commit_index));
                return;
            }
            Event::Restored { snap_index, .. } => {
                if at.inc == 1 {
                    self.initial_commit_index = self.initial_commit_index.max(snap_index);
                }
                self.servers.get_mut(server).written =
                    Some((snap_index, at)).filter(|_| snap_index > 0);
                return;
            }
            Event::Apply { index, .. } => {
                self.servers.get_mut(server).applied = Some((index, at));
                return;
            }
            Event::SnapshotTaken { index, .. } => {
                let Some(state) = record.state else { return tally.unknown(|| stateless(record)) };
                let commit_index = state.commit_index;
                (index > commit_index).then(|| {
                    let failure = Failure::new(
                        format!(
                            "{server} took a snapshot up to entry {index}, even though its commit \
                             index was only {commit_index}."
                        ),
                        format!(
                            "{server} should not have taken a snapshot beyond entry {commit_index}."
                        ),
                    );
                    failure.shown_by(at, "taken")
                })
            }
            Event::SnapshotWrite { index, .. } => {
                self.servers.get_mut(server).written = Some((index, at));
                self.check_suffix_kept(cx, server, index, record)
                    .or_else(|| self.check_committed(cx, server, index, at))
            }
            Event::SnapshotInstalled { index, .. } => {
                let failure = self.check_no_rollback(server, index, at);
                let failure = failure.or_else(|| self.check_suffix_kept(cx, server, index, record));
                failure.or_else(|| self.check_committed(cx, server, index, at))
            }
            Event::LogCompact { upto } => self.check_compaction(server, upto, at),
            _ => return,
        };

        let Some(failure) = failure else { return tally.met() };
        tally.fail_unless_missing(
            cx.missing(),
            format_args!("a commit that {server} knew about"),
            failure,
        );
    }
}

pub(crate) const L12: RuleInfo = RuleInfo {
    id: "L12",
    lab: "2D",
    sentence: "Snapshots with the same index have the same term and data on all servers, and match \
               the committed log.",
    source: "Raft §7 (the snapshot replaces the entries up to its last included index); Figure 13",
    explanation: "\
A snapshot is the state after a certain entry, and contains the index and term of that entry. Every server that
applies the log up to that entry has the same state, so snapshots with the same index have the same data.
If the index is one too low, the next entry is applied twice after an install; if it is one too high, an
entry is never applied.
Common bugs: reading lastApplied for the index after more entries were applied; using the current term instead
of the term of the entry; storing the data of an older snapshot with a new index.",
    example: include_str!("examples/L12.jsonl"),
    wants: Wants::Only(&[
        Action::CoordCommit,
        Action::SnapshotTaken,
        Action::SnapshotWrite,
        Action::SnapshotInstalled,
    ]),
    make: || Box::new(IdenticalSnapshots::default()),
};

#[derive(Default)]
struct IdenticalSnapshots {
    /// The first snapshot at each index: its term, its digest and the record.
    snapshots: FxHashMap<Index, (Term, u64, Stamp)>,
    /// The index and record of each snapshot that a service created, keyed by digest.
    snapshots_by_digest: FxHashMap<u64, (Index, Stamp)>,
}

impl IdenticalSnapshots {
    fn check_snapshot(
        &self,
        cx: &Context,
        index: Index,
        term: Term,
        digest: u64,
        record: &Record,
    ) -> Option<Failure> {
        let server = record.at.node;
        let origin = self
            .snapshots_by_digest
            .get(&digest)
            .filter(|(snapshot_index, _)| *snapshot_index != index)
            .copied();

        let wrong_term_failure = |message: String, expected_term: Term, at: Stamp, note: String| {
            let expected = format!(
                "{server} should have used term {expected_term}, the term of entry {index}, for \
                 the snapshot."
            );
            Some(Failure::new(message, expected).shown_by(at, note))
        };

        match self.snapshots.get(&index) {
            Some(&(_, first_digest, at)) if first_digest != digest => Some(match origin {
                Some(origin) => wrong_index_failure(server, index, origin),
                None => Failure::new(
                    format!(
                        "{server} has a snapshot up to entry {index} whose data differs from the \
                         snapshot on {}.",
                        at.node
                    ),
                    format!("Both should contain the state after entry {index}."),
                )
                .shown_by(at, "the first record of the snapshot"),
            }),
            Some(&(first_term, _, at)) if first_term != term => {
                let message = format!(
                    "{server} has a snapshot up to entry {index} with term {term}, but the one on \
                     {} has term {first_term}.",
                    at.node
                );
                wrong_term_failure(message, first_term, at, format!("has term {first_term}"))
            }
            Some(_) => None,
            None => {
                let is_newly_taken = matches!(record.event, Event::SnapshotTaken { .. });
                // A service can reach the same state at two indexes, so a new snapshot may repeat
                // earlier data.
                if let Some(origin) = origin.filter(|_| !is_newly_taken) {
                    return Some(wrong_index_failure(server, index, origin));
                }

                let commit = cx.commits.at(index).find(|commit| commit.entry_term != term)?;
                let expected = commit.entry_term;
                let message = format!(
                    "{server} has a snapshot up to entry {index} with term {term}, but entry \
                     {index} was committed with term {expected}."
                );
                wrong_term_failure(
                    message,
                    expected,
                    commit.at,
                    format!("entry {index} of term {expected}"),
                )
            }
        }
    }
}

/// Reports a snapshot whose data does not correspond to its index.
fn wrong_index_failure(
    server: Node,
    index: Index,
    (snapshot_index, at): (Index, Stamp),
) -> Failure {
    let failure = Failure::new(
        format!(
            "{server} has a snapshot with index {index}, but its data is the state after entry \
             {snapshot_index}."
        ),
        format!(
            "{server} should have used index {snapshot_index}, the index of the last entry in the \
             data."
        ),
    );
    failure.shown_by(at, format!("the state after entry {snapshot_index}"))
}

impl Rule for IdenticalSnapshots {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        if cx.judged(record).is_none() {
            return;
        }

        let (index, term, digest) = match record.event {
            Event::SnapshotTaken { index, term, digest }
            | Event::SnapshotWrite { index, term, digest }
            | Event::SnapshotInstalled { index, term, digest } => (index, term, digest),
            Event::CoordCommit { index, entry_term, .. } => {
                let Some(&(term, _, at)) = self.snapshots.get(&index) else { return };
                if term == entry_term {
                    return;
                }

                let failure = Failure::new(
                    format!(
                        "{} committed entry {index} with term {entry_term}, but {} has a snapshot \
                         up to entry {index} with term {term}.",
                        record.at.node, at.node
                    ),
                    format!(
                        "{} should have used term {entry_term}, the term of entry {index}, for the \
                         snapshot.",
                        at.node
                    ),
                );
                let failure = failure.shown_by(at, format!("a snapshot with term {term}"));
                return tally.fail(failure.shown_by(record.at, "committed"));
            }
            _ => return,
        };

        if let Some(failure) = self.check_snapshot(cx, index, term, digest, record) {
            let note = format!("a snapshot with index {index} and term {term}");
            return tally.fail(failure.shown_by(record.at, note));
        }

        self.snapshots.entry(index).or_insert((term, digest, record.at));
        if matches!(record.event, Event::SnapshotTaken { .. }) {
            self.snapshots_by_digest.entry(digest).or_insert((index, record.at));
        }
        tally.met();
    }
}
