//! Lab 2C: persistence (§5.6). Determines which writes must be durable before a message is sent.
//! Figure 2 requires state to be "updated on stable storage before responding to RPCs".
//!
//! Owns the ordering of writes among a step's effects, and recovery from disk after a restart.

use super::{Change, Core, Effect, Hard, Saved, Write};

impl Core {
    /// Inserts a step's writes into its effects. `before` is the term and vote before the step, and
    /// `changes` is what the step changed in the log, in order.
    ///
    /// A message or reply waits for all writes that precede it.
    // region lab2c: write all persistent state that has changed, so that no message or reply promises anything that a crash could undo (Figure 2)
    pub(super) fn persist(&self, before: Hard, changes: Vec<Change>, effects: &mut Vec<Effect>) {
        // A server that forgot its vote in a crash could vote twice in one term (§5.2).
        let hard = (self.hard() != before).then(|| Write::Hard(self.hard()));
        // Recovery replays the changes, so all of them are needed, in their original order.
        let writes = hard.into_iter().chain(changes.into_iter().map(Write::Log));
        // Writes go first (Figure 2): a vote or an acknowledgement is a promise, and it must
        // survive a crash.
        effects.splice(0..0, writes.map(Effect::Write));
    }

    /// Restores the on-disk state at startup. The service starts empty.
    // region lab2c: resume with all that this server promised before its crash; from lab 2D on, there may be a snapshot, which both Raft and the service need (Figure 2, persistent state)
    pub(super) fn recover(&mut self, saved: Saved, out: &mut Vec<Effect>) {
        // Other servers rely on the votes and entries that this server acknowledged (Figure 2).
        self.term = saved.hard.term;
        self.vote = saved.hard.vote;
        self.log = saved.log;
        if let Some(snap) = saved.snap {
            // The server may have crashed between writing the snapshot and compacting (§7).
            self.log.compact((snap.index, snap.term));
            // A snapshot covers only committed entries (§7), and they can no longer be applied
            // one at a time.
            self.commit = snap.index;
            self.applied = snap.index;
            // As a leader, this server may have to send the snapshot to a follower (Figure 13).
            self.snap = Some(snap.clone());
            out.push(Effect::Restore(snap));
        }
    }

    /// Returns this server's own contribution to the commit quorum.
    // region lab2c: return the highest index up to which `durable` proves that your current log is on disk (thesis §10.2.1)
    pub(super) fn durable_index(&self) -> labrpc::schema::Index {
        let (index, term) = self.durable.last;
        if self.log.term_at(index) == Some(term) { index } else { 0 }
    }
}
