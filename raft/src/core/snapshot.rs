//! Lab 2D: snapshots and log compaction (§7). A snapshot of the service's state replaces the
//! entries that it covers. A server that needs entries that the leader has already discarded
//! receives the snapshot instead.
//!
//! Owns `snap`, `incoming` and log compaction. `persistence` restores the snapshot after a restart.

use super::replication::Progress;
use super::{Core, Effect, InstallArgs, InstallReply, Req, Snap, Write};
use super::{Index, Role, Server, Term, Timer};

/// A partially received snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Incoming {
    /// Identifies the snapshot by the sending leader's term and the snapshot's last index and term.
    /// The same snapshot from another leader may have different bytes.
    which: (Term, Index, Term),
    /// The bytes received so far.
    data: Vec<u8>,
}

impl Core {
    /// Handles a snapshot that the service has taken of its state at `index`.
    // region lab2d: let the snapshot replace the start of your log, unless it is out of date or covers something that you have not delivered (§7)
    pub(super) fn on_snapshot(&mut self, index: Index, data: Vec<u8>, out: &mut Vec<Effect>) {
        // The leader's snapshot may have overtaken this one while the service was taking it (§7).
        if index <= self.log.base().0 || index > self.applied {
            return;
        }
        // The consistency check needs the last included entry's term, not the current term (§7).
        let Some(term) = self.log.term_at(index) else { return };
        self.keep(Snap { index, term, data }, out);
    }

    /// Replaces the log up to the snapshot's index with the snapshot, in memory and on disk. Pushes
    /// its own writes, because `persist` does not see this change.
    // region lab2d: make this your snapshot, so that a crash at any moment loses no committed entry (§7)
    pub(super) fn keep(&mut self, snap: Snap, out: &mut Vec<Effect>) {
        self.log.compact((snap.index, snap.term));
        // In the other order, a crash between the two writes would lose committed entries (§7).
        out.push(Effect::Write(Write::Snapshot(snap.clone())));
        out.push(Effect::Write(Write::Compact { upto: snap.index }));
        self.snap = Some(snap);
    }

    /// Sends the next snapshot chunk to a server that needs entries that have been compacted.
    // region lab2d: start or resume the transfer to this server, with one chunk in flight at a time (Figure 13)
    pub(super) fn send_snapshot(&mut self, to: Server, out: &mut Vec<Effect>) {
        let Some(progress) = self.progress.get_mut(&to) else { return };
        progress.in_flight += 1;
        progress.probing = true;
        // Resume after a lost chunk, unless a newer snapshot has replaced this one (Figure 13).
        let (snapshot_index, received) = progress.received;
        self.send_chunk(to, if snapshot_index == self.log.base().0 { received } else { 0 }, out);
    }

    /// Sends one chunk of the snapshot.
    // region lab2d: send the part of your snapshot that starts at this offset, within `max_chunk` (Figure 13)
    pub(super) fn send_chunk(&mut self, to: Server, offset: u64, out: &mut Vec<Effect>) {
        let Some(snap) = &self.snap else { return };
        let start = (offset as usize).min(snap.data.len());
        // A whole snapshot may be too large to arrive within one call's timeout (Figure 13).
        let end = snap.data.len().min(start + self.config.max_chunk);
        let args = InstallArgs {
            term: self.term,
            leader: self.me,
            last_index: snap.index,
            last_term: snap.term,
            offset: start as u64,
            data: snap.data[start..end].to_vec(),
            done: end == snap.data.len(),
        };
        out.push(Effect::Send { to, req: Req::Install(args), now: false });
    }

    /// Handles InstallSnapshot (Figure 13).
    // region lab2d: end up with exactly the snapshot that the current leader sent, although chunks can be lost, repeated or reordered; never go back to an older state (Figure 13)
    pub(super) fn on_install(&mut self, args: InstallArgs, out: &mut Vec<Effect>) -> InstallReply {
        if args.term < self.term {
            return InstallReply { term: self.term, received: 0, installed: false };
        }
        self.become_follower(args.term, Some(args.leader), out);
        // Each chunk is a sign of life from the leader, so a long transfer causes no election (§7).
        out.push(Effect::SetTimer(Timer::Election, self.config.election_timeout.clone()));
        let snapshot_id = (args.term, args.last_index, args.last_term);
        if args.last_index <= self.commit {
            // Everything that the snapshot covers is already committed here: the message is a
            // duplicate or late.
            return InstallReply { term: self.term, received: 0, installed: true };
        }
        // Only a different snapshot starts over; a duplicate first chunk must not discard the rest.
        if args.offset == 0 && self.incoming.which != snapshot_id {
            self.incoming = Incoming { which: snapshot_id, data: Vec::new() };
        }
        // Accept only the next chunk of this snapshot (Figure 13), because chunks can be lost,
        // repeated or reordered.
        if self.incoming.which == snapshot_id && args.offset == self.incoming.data.len() as u64 {
            self.incoming.data.extend_from_slice(&args.data);
            if args.done {
                let Incoming { data, .. } = std::mem::take(&mut self.incoming);
                let received = data.len() as u64;
                self.install(Snap { index: args.last_index, term: args.last_term, data }, out);
                return InstallReply { term: self.term, received, installed: true };
            }
        }
        // The leader continues from this offset, which also recovers from a restart of this server.
        let received =
            if self.incoming.which == snapshot_id { self.incoming.data.len() as u64 } else { 0 };
        InstallReply { term: self.term, received, installed: false }
    }

    /// Installs a received snapshot.
    // region lab2d: continue as if you had applied all that the snapshot covers, and see to it that the service does too (Figure 13)
    pub(super) fn install(&mut self, snap: Snap, out: &mut Vec<Effect>) {
        // Entries that follow a matching last entry stay (Figure 13, step 6), because they may
        // have been acknowledged.
        self.keep(snap.clone(), out);
        self.commit = snap.index;
        self.applied = snap.index;
        // The service never gets the covered entries, so it needs the state (Figure 13, step 8).
        out.push(Effect::Restore(snap));
    }

    /// Handles the reply to InstallSnapshot, which may be from an earlier term. No other function
    /// sees it first. `late` means that `on_entries_failed` has already been called for `args`.
    // region lab2d: record what the reply proves, as you do for AppendEntries, and continue until the server is up to date (Figure 13)
    pub(super) fn on_install_reply(
        &mut self,
        from: Server,
        args: &InstallArgs,
        rep: InstallReply,
        late: bool,
        out: &mut Vec<Effect>,
    ) {
        if rep.term > self.term {
            self.become_follower(rep.term, None, out);
            return;
        }
        // A reply from an earlier term says nothing about the follower's log in this term (§5.1).
        if self.role != Role::Leader || args.term != self.term {
            return;
        }
        self.heard.insert(from);
        let current = self.snap.as_ref().map(|snap| snap.index);
        let Some(Progress { matched, next, in_flight, probing, received, .. }) =
            self.progress.get_mut(&from)
        else {
            return;
        };
        if !late {
            *in_flight = in_flight.saturating_sub(1);
        }
        if rep.installed {
            // The reply confirms the snapshot that was sent (Figure 2). The leader may have a
            // newer one by now.
            *matched = (*matched).max(args.last_index);
            *next = (*next).max(*matched + 1);
            *probing = false;
            self.advance_commit(out);
            self.replicate(from, out);
        } else {
            // A late reply still reports how much of the snapshot the server has.
            *received = (args.last_index, rep.received);
            if !late && *in_flight == 0 && current == Some(args.last_index) {
                *in_flight += 1;
                self.send_chunk(from, rep.received, out);
            }
        }
    }
}
