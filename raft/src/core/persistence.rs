//! Lab 2C: persistence. Determines which writes must be durable before a message is sent (§5.6,
//! Figure 2: "updated on stable storage before responding to RPCs").
//!
//! Owns the ordering of writes among a step's effects, and recovery from disk after a restart.

use super::{Change, Core, Effect, Hard, Saved, Write};

impl Core {
    /// Inserts a step's writes into its effects: the term and vote if they differ from `before`,
    /// and every change to the log.
    ///
    /// A message or reply waits for all writes that precede it. Every message that depends on a
    /// change must therefore come after its write.
    // region lab2c: insert writes for the term and vote and for all log changes, in order, before every effect that depends on them (Figure 2)
    pub(super) fn persist(&self, before: Hard, changes: Vec<Change>, effects: &mut Vec<Effect>) {
        // A server that forgot its vote in a crash could vote twice in one term (§5.2).
        let hard = (self.hard() != before).then(|| Write::Hard(self.hard()));
        // Recovery replays the changes, so all of them are needed, in their original order.
        let writes = hard.into_iter().chain(changes.into_iter().map(Write::Log));
        // Writes go first: a vote or an acknowledgement is a promise that must survive a crash
        // (Figure 2).
        effects.splice(0..0, writes.map(Effect::Write));
    }

    /// Restores the on-disk state at startup. The service starts empty, so the snapshot is
    /// delivered to it.
    // region lab2c: restore the term, vote, log and snapshot; everything that the snapshot covers is committed and applied (Figure 2, persistent state)
    pub(super) fn recover(&mut self, saved: Saved, out: &mut Vec<Effect>) {
        // Other servers rely on the votes and entries that this server acknowledged before (Figure
        // 2).
        self.term = saved.hard.term;
        self.vote = saved.hard.vote;
        self.log = saved.log;
        if let Some(snap) = saved.snap {
            // The crash may have come after the snapshot was written but before the log was
            // compacted (§7).
            self.log.compact((snap.index, snap.term));
            // A snapshot covers only committed entries, and they can no longer be applied one by
            // one (§7).
            self.commit = snap.index;
            self.applied = snap.index;
            // As a leader, this server may have to send the snapshot to a follower (Figure 13).
            self.snap = Some(snap.clone());
            out.push(Effect::Restore(snap));
        }
    }

    /// Returns the last durable index in this server's own log, which is its contribution to the
    /// commit quorum.
    ///
    /// The last entry on disk may have been replaced in the log since it was written, in which case
    /// it does not count.
    // region lab2c: return the last durable index if the log still contains the entry that was written there, otherwise 0 (thesis §10.2.1)
    pub(super) fn durable_index(&self) -> labrpc::schema::Index {
        let (index, term) = self.durable.last;
        if self.log.term_at(index) == Some(term) { index } else { 0 }
    }
}
