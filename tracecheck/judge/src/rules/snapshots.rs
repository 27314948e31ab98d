//! Snapshots cover committed entries only (L10) and are stored and sent unchanged (L12).

use crate::context::{Context, PerServer, Trigger};
use crate::rule::{Failure, Rule, RuleInfo, Tally, Wants, stateless};
use rustc_hash::FxHashMap;
use tracecheck_schema::{Action, Event, Index, Record, Server, Stamp, Term};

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
                check_taken(server, index, state.commit_index, at)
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

/// Checks that a service's snapshot covers only committed entries.
fn check_taken(server: Server, index: Index, commit_index: Index, at: Stamp) -> Option<Failure> {
    if index <= commit_index {
        return None;
    }
    let failure = Failure::new(
        format!(
            "{server} took a snapshot up to entry {index}, even though its commit index was only \
             {commit_index}."
        ),
        format!("{server} should not have taken a snapshot beyond entry {commit_index}."),
    );
    Some(failure.shown_by(at, "taken"))
}

pub(crate) const L12: RuleInfo = RuleInfo {
    id: "L12",
    lab: "2D",
    sentence: "A snapshot has the term of the committed entry at its index, and is stored and sent \
               with the data that a service provided for that index.",
    source: "Raft §7 (the snapshot replaces the entries up to its last included index); Figure 13",
    explanation: "\
A snapshot is the state after a certain entry, and contains the index and term of that entry. If the index is one
too low, the next entry is applied twice after an install; if it is one too high, an entry is never applied.
Two services may encode the same state differently, for example in the order of a HashMap, so their bytes are not
compared; K5 and G5 check the keys in them. But Raft must store and send each snapshot byte for byte.
Common bugs: reading lastApplied for the index after more entries were applied; using the current term instead
of the term of the entry; storing the data of an older snapshot with a new index; joining chunks in the wrong
order, or chunks from different leaders.",
    example: include_str!("examples/L12.jsonl"),
    wants: Wants::Only(&[
        Action::Restored,
        Action::CoordCommit,
        Action::SnapshotTaken,
        Action::SnapshotWrite,
        Action::SnapshotInstalled,
    ]),
    make: || Box::new(UnchangedSnapshots::default()),
};

#[derive(Default)]
struct UnchangedSnapshots {
    /// The term and the record of the first snapshot at each index.
    terms: FxHashMap<Index, (Term, Stamp)>,
    /// The digest and the first record of each different snapshot at an index.
    originals: FxHashMap<Index, Vec<(u64, Stamp)>>,
    /// The index and record of each snapshot that a service created, keyed by digest.
    taken: FxHashMap<u64, (Index, Stamp)>,
    /// The index of the snapshot that a server had before the trace began, until it is restored.
    preloaded: PerServer<Option<Index>>,
}

impl UnchangedSnapshots {
    /// Checks that a snapshot that is written or installed is a copy of an original.
    fn check_copy(&self, server: Server, index: Index, digest: u64) -> Option<Failure> {
        let originals = self.originals.get(&index).map_or(&[][..], Vec::as_slice);
        if originals.iter().any(|(original, _)| *original == digest) {
            return None;
        }
        if let Some(origin) = self.taken.get(&digest) {
            return Some(wrong_index_failure(server, index, *origin));
        }
        // A leader that the test simulates records nothing, so the first copy is the original.
        if originals.is_empty() {
            return None;
        }

        let failure = Failure::new(
            format!(
                "{server} has a snapshot up to entry {index} whose data differs from every earlier \
                 snapshot with that index."
            ),
            format!("{server} should have exactly the bytes that the snapshot was created with."),
        );
        Some(failure.shown_by_all(originals.iter().map(|(_, at)| (*at, "other data"))))
    }

    /// Checks a snapshot's term against earlier snapshots at its index, or else against the log.
    fn check_term(
        &self,
        cx: &Context,
        server: Server,
        index: Index,
        term: Term,
    ) -> Option<Failure> {
        let (expected, contrast, at, note) = match self.terms.get(&index) {
            Some(&(first, _)) if first == term => return None,
            Some(&(first, at)) => {
                let contrast = format!("the one on {} has term {first}", at.node);
                (first, contrast, at, format!("has term {first}"))
            }
            None => {
                let commit = cx.commits.at(index).find(|commit| commit.entry_term != term)?;
                let committed = commit.entry_term;
                let contrast = format!("entry {index} was committed with term {committed}");
                (committed, contrast, commit.at, format!("entry {index} of term {committed}"))
            }
        };

        let failure = Failure::new(
            format!(
                "{server} has a snapshot up to entry {index} with term {term}, but {contrast}."
            ),
            format!(
                "{server} should have used term {expected}, the term of entry {index}, for the \
                 snapshot."
            ),
        );
        Some(failure.shown_by(at, note))
    }

    /// Checks a commit against a snapshot that was recorded before it.
    fn check_commit(&self, index: Index, entry_term: Term, commit: Stamp) -> Option<Failure> {
        let &(term, at) = self.terms.get(&index).filter(|(term, _)| *term != entry_term)?;
        let failure = Failure::new(
            format!(
                "{} committed entry {index} with term {entry_term}, but {} has a snapshot up to \
                 entry {index} with term {term}.",
                commit.node, at.node
            ),
            format!(
                "{} should have used term {entry_term}, the term of entry {index}, for the \
                 snapshot.",
                at.node
            ),
        );
        let failure = failure.shown_by(at, format!("a snapshot with term {term}"));
        Some(failure.shown_by(commit, "committed"))
    }
}

/// Reports a snapshot whose data does not correspond to its index.
fn wrong_index_failure(
    server: Server,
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

impl Rule for UnchangedSnapshots {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = cx.judged(record) else { return };
        let at = record.at;

        let (index, term, digest, is_original) = match record.event {
            Event::SnapshotTaken { index, term, digest } => {
                self.taken.entry(digest).or_insert((index, at));
                (index, term, digest, true)
            }
            Event::SnapshotWrite { index, term, digest } => (index, term, digest, false),
            Event::SnapshotInstalled { index, term, digest } => {
                (index, term, digest, self.preloaded.get_mut(server).take() == Some(index))
            }
            Event::Restored { snap_index, .. } if at.inc == 1 => {
                *self.preloaded.get_mut(server) = Some(snap_index);
                return;
            }
            Event::CoordCommit { index, entry_term, .. } => {
                if let Some(failure) = self.check_commit(index, entry_term, at) {
                    tally.fail(failure);
                }
                return;
            }
            _ => return,
        };

        let note = || format!("a snapshot with index {index} and term {term}");
        if !is_original && let Some(failure) = self.check_copy(server, index, digest) {
            let claim = format!("the creation of {server}'s snapshot");
            return tally.fail_unless_missing(cx.missing(), claim, failure.shown_by(at, note()));
        }
        if let Some(failure) = self.check_term(cx, server, index, term) {
            return tally.fail(failure.shown_by(at, note()));
        }

        self.terms.entry(index).or_insert((term, at));
        let originals = self.originals.entry(index).or_default();
        if originals.iter().all(|(original, _)| *original != digest) {
            originals.push((digest, at));
        }
        tally.met();
    }
}
