//! Lab 3B: snapshots of the state machine.
//!
//! Decides when a snapshot is taken and what it contains.

use crate::machine::Machine;
use crate::start::KvServer;
use labrpc::{decode, encode};

impl Machine {
    /// Encodes the machine.
    // region lab3b: encode the state so that a machine restored from it behaves exactly like this one (rule K5)
    pub(crate) fn snapshot(&self) -> Vec<u8> {
        // Without the sessions, a retry that arrives after a restart would be executed again.
        encode(self)
    }

    /// Decodes a machine from a snapshot.
    // region lab3b: decode the machine from the bytes that `snapshot` returned (§7)
    pub(crate) fn restore(bytes: &[u8]) -> Machine {
        decode(bytes).expect("Raft delivers the bytes from `snapshot` unchanged")
    }
}

impl KvServer {
    /// Takes a snapshot if the log has become too long. Called after each executed command.
    // region lab3b: keep the log short by passing Raft snapshots, but not so often that they cost more than they save or never reach a lagging server (§7)
    pub(crate) fn trim_log(&self) {
        let Some(limit) = self.limits.log_bytes else { return };
        let Some(raft) = self.raft.get() else { return };
        // The log may grow to the size of the last snapshot. This keeps the bytes written
        // proportional to what clients write, and lets a transfer of the last snapshot finish
        // before that snapshot is replaced.
        let limit = limit.max(raft.snapshot_bytes());
        // One snapshot at a time. Waiting for a short log instead could take forever, because the
        // entries that have not been executed yet can exceed the limit on their own.
        let is_durable = raft.snapshot_index() >= self.snapshot_at.get();
        if is_durable && raft.live_bytes() > limit {
            let service = self.service.borrow();
            self.snapshot_at.set(service.applied);
            raft.snapshot(service.applied, service.machine.snapshot());
        }
    }
}
