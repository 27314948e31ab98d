//! A server sends nothing that depends on unsynced data (D1).

use crate::context::{Context, DiskState, Write};
use crate::rule::{Failure, Rule, RuleInfo, Tally, Wants};
use crate::wording::{message_name, server_or_none};
use raftlab_types::sorted::SortedMap;
use std::collections::VecDeque;
use tracecheck_schema::{Action, Event, Index, Kind, Record, Says, Server, Stamp};

pub(crate) const D1: RuleInfo = RuleInfo {
    id: "D1",
    lab: "2C",
    sentence: "A server sends a reply or a vote request only after the term, vote and entries that \
               it depends on are on disk. For AppendEntries, only the term must be on disk.",
    source: "Raft Figure 2 (persistent state, updated on stable storage before responding to \
             RPCs); thesis §10.2.1 (a leader may write in parallel)",
    explanation: "\
A reply is a promise about the server's term, its vote or its entries, and the receiver relies on it. If the
server crashes before that data is on disk, it breaks the promise after the restart: it votes a second time
in the same term, or a committed entry is no longer on a majority.
So the server writes first, then syncs, and then sends the message. A leader's AppendEntries promises nothing
about its own log and may be sent at once, but the leader counts itself only after its own write has completed.
A common bug is to send the reply before the write, or without it. Having enough entries on disk is not
sufficient: they must be the acknowledged entries, not the ones they replaced. Acknowledging a snapshot has the
same requirements as acknowledging the entries it covers.",
    example: include_str!("examples/D1.jsonl"),
    wants: Wants::Only(&[Action::Send, Action::Recv]),
    make: || Box::new(SyncBeforeSend::default()),
};

#[derive(Default)]
struct SyncBeforeSend {
    /// The snapshot index of each chunk that has been received but not yet answered, keyed by
    /// server, incarnation and leader. Replies are sent in the order the chunks arrived.
    chunks: SortedMap<(Server, u32, Server), VecDeque<Index>>,
}

/// Data that a message depends on but that is not on disk yet.
struct UnsyncedData {
    /// What the server did, as a clause without a subject.
    text: String,
    /// The data that should have been on disk.
    required: String,
    /// The write containing that data, if the server has issued one.
    write: Option<Stamp>,
}

impl SyncBeforeSend {
    /// Returns any data that the message depends on but that is not on disk yet. `snapshot` is the
    /// last index of the snapshot that the message acknowledges.
    fn find_unsynced(
        cx: &Context,
        server: Server,
        record: &Record,
        disk: &DiskState,
        snapshot: Option<Index>,
    ) -> Option<UnsyncedData> {
        let Event::Send { kind, term, votes_for, match_index, .. } = record.event else {
            return None;
        };

        let replica = cx.replica(server);
        let find_pending = |is_match: &dyn Fn(&Write) -> bool| {
            replica.and_then(|replica| replica.pending_write(is_match))
        };

        // A pre-vote is not binding. A granted pre-vote carries the candidate's term, which the
        // voter does not adopt.
        if disk.term < term && kind != Kind::PreVoteReply {
            let text = format!(
                "sent {} in term {term} while its disk still had term {}",
                message_name(kind),
                disk.term
            );
            let write = find_pending(
                &|write| matches!(write, Write::Vote((written, _)) if *written >= term),
            );
            return Some(UnsyncedData { text, required: format!("term {term}"), write });
        }

        // The disk already has a later term. A vote in the earlier term cannot be repeated, and
        // entries acknowledged in that term may have been replaced since.
        if disk.term != term {
            return None;
        }

        let vote = votes_for.or((kind == Kind::VoteRequest).then_some(server));
        if let Some(candidate) = vote.filter(|candidate| disk.voted_for != Some(*candidate)) {
            let on_disk = match disk.voted_for {
                None => "that vote was on disk".to_owned(),
                other => format!(
                    "that vote was on disk; the disk held a vote for {}",
                    server_or_none(other)
                ),
            };
            let text = if kind == Kind::VoteRequest {
                format!("requested votes in term {term} before its vote for itself was on disk")
            } else {
                format!("sent its vote for {candidate} in term {term} before {on_disk}")
            };
            let write = find_pending(&|write| *write == Write::Vote((term, Some(candidate))));
            return Some(UnsyncedData {
                text,
                required: format!("the vote for {candidate} in term {term}"),
                write,
            });
        }

        let find_covering_write = |upto: Index| {
            find_pending(&|write| match write {
                Write::Entries { from, slots } => {
                    (*from..from + slots.len() as Index).contains(&upto)
                }
                Write::Snapshot { index, .. } => *index >= upto,
                Write::Vote(_) | Write::Compact { .. } => false,
            })
        };

        if let Some(upto) = snapshot.filter(|upto| disk.last_index < *upto) {
            let text = format!(
                "acknowledged the snapshot up to entry {upto} while its disk had entries only up \
                 to {}",
                disk.last_index
            );
            return Some(UnsyncedData {
                text,
                required: format!("the snapshot up to entry {upto}"),
                write: find_covering_write(upto),
            });
        }

        let matched = match_index.filter(|_| kind.is_reply())?;
        if disk.last_index < matched {
            let text = format!(
                "acknowledged entries up to {matched} while its disk had entries only up to {}",
                disk.last_index
            );
            return Some(UnsyncedData {
                text,
                required: format!("entry {matched}"),
                write: find_covering_write(matched),
            });
        }

        // The disk has enough entries, but the entry at this index must be the acknowledged one,
        // not an older one that it replaced.
        let replica = replica.filter(|replica| replica.is_known())?;
        let confirmed = replica.confirmed_term?;
        let durable_term = replica
            .durable()
            .log
            .term_at(matched)
            .filter(|durable_term| *durable_term != confirmed)?;

        let text = format!(
            "acknowledged entries up to {matched} while entry {matched} on its disk had term \
             {durable_term}"
        );
        Some(UnsyncedData {
            text,
            required: format!("entry {matched} of term {confirmed}"),
            write: find_covering_write(matched),
        })
    }

    /// Returns the last index of the snapshot that this reply acknowledges.
    fn confirmed_snapshot(&mut self, server: Server, record: &Record) -> Option<Index> {
        match record.event {
            Event::Recv {
                kind: Kind::InstallRequest,
                from,
                says: Some(Says::Chunk { upto, .. }),
                ..
            } => {
                self.chunks.get_or_default((server, record.at.inc, from)).push_back(upto);
                None
            }
            Event::Send { kind: Kind::InstallReply, to, says, .. } => {
                let upto = self.chunks.get_mut(&(server, record.at.inc, to))?.pop_front();
                upto.filter(|_| says == Some(Says::Installed))
            }
            _ => None,
        }
    }
}

impl Rule for SyncBeforeSend {
    fn observe(&mut self, cx: &Context, record: &Record, tally: &mut Tally) {
        let Some(server) = cx.judged(record).filter(|_| cx.real_disks) else { return };
        let snapshot = self.confirmed_snapshot(server, record);
        let Event::Send { kind, to, .. } = record.event else { return };
        if kind == Kind::PreVoteRequest {
            return;
        }

        let view = cx.server(server);
        let Some(disk) = view.and_then(|view| view.disk) else {
            return tally.unknown(|| {
                format!("the trace does not show what {server} had on its disk when it started")
            });
        };

        let Some(UnsyncedData { text, required, write }) =
            Self::find_unsynced(cx, server, record, &disk, snapshot)
        else {
            return tally.met();
        };

        let answered = view.and_then(|view| view.answered).filter(|_| kind.is_reply());
        let late_write = write.filter(|write| answered.is_some_and(|answered| *write > answered));
        let expected = match (write, late_write) {
            (_, Some(_)) => format!(
                "{server} should have written {required} before replying: a reply waits only for \
                 the writes that precede it."
            ),
            (Some(_), None) => {
                format!(
                    "{server} should have delayed the message until {required} had been synced to \
                     disk."
                )
            }
            (None, _) => {
                format!(
                    "{server} should have written and synced {required} before sending the message."
                )
            }
        };

        let failure = Failure::new(format!("{server} {text}."), expected)
            .shown_by(disk.at, "the last known state of its disk")
            .shown_by_all(late_write.and(answered).map(|at| (at, "the core emits its reply")))
            .shown_by_all(late_write.map(|at| (at, "the core emits this write after the reply")))
            .shown_by(record.at, format!("the message to {to} is sent"));
        tally.fail_unless_missing(cx.describe_missing_from(server), "a Durable", failure);
    }
}
