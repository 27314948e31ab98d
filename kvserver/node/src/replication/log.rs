//! A state machine together with its position in the log.

use crate::replication::entry::decode_entry;
use crate::replication::{ExecutedRequests, RequestId};
use raft::core::{Index, Snap, Term};
use std::rc::Rc;

/// A replicated state machine. It must be deterministic: its state may depend only on the executed
/// commands.
pub trait Machine: 'static {
    /// The response to a command.
    type Answer: 'static;

    /// Executes the command of this entry.
    fn execute(&mut self, entry: LogEntry<'_>, command: &[u8]) -> Self::Answer;

    /// Executes the command of an entry whose response no client of this process is waiting for.
    fn apply(&mut self, entry: LogEntry<'_>, command: &[u8]) {
        self.execute(entry, command);
    }

    /// Called for an entry that must not be executed: a duplicate of an earlier request, or an
    /// entry without a request.
    fn skip(&mut self, _: LogEntry<'_>) {}

    /// Replaces the machine in `log` with the one restored from a snapshot.
    fn restore(log: &mut Log<Self>, snap: &Snap)
    where
        Self: Sized;
}

/// A machine and its position in the log.
#[derive(Debug, Default)]
pub struct Log<M> {
    /// The machine.
    pub machine: M,
    /// The requests that have been executed.
    pub executed: ExecutedRequests,
    /// The index and term of the last executed entry.
    pub applied: (Index, Term),
}

/// An entry of the log.
#[derive(Clone, Copy, Debug)]
pub struct LogEntry<'a> {
    /// Its index.
    pub index: Index,
    /// Its term.
    pub term: Term,
    /// The complete entry, including the request ID.
    pub bytes: &'a [u8],
}

/// Takes the place of [`Machine::execute`] on the server that has accepted a request. It must change
/// the machine in the same way, and may differ only in the response.
pub(crate) type Executor<M> = Rc<dyn Fn(&mut M, LogEntry<'_>, &[u8]) -> <M as Machine>::Answer>;

impl<M: Machine> Log<M> {
    /// Executes an entry that no client of this process is waiting for.
    pub fn replay(&mut self, entry: LogEntry<'_>) {
        if let Some((_, command)) = self.advance(entry) {
            self.machine.apply(entry, command);
        }
    }

    /// Moves to this entry, and returns its request, which the caller must execute. Skips an entry
    /// without a request, a duplicate, and a request from an earlier run of its server.
    pub(crate) fn advance<'a>(&mut self, entry: LogEntry<'a>) -> Option<(RequestId, &'a [u8])> {
        self.applied = (entry.index, entry.term);
        let request = decode_entry(entry.bytes).filter(|(id, _)| self.executed.record_if_new(id));
        if request.is_none() {
            self.machine.skip(entry);
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::entry::{EMPTY_ENTRY, encode_entry};

    /// The index of every entry, and whether it was executed.
    #[derive(Default)]
    struct RecordingMachine(Vec<(Index, bool)>);

    impl Machine for RecordingMachine {
        type Answer = ();

        fn execute(&mut self, entry: LogEntry<'_>, _: &[u8]) {
            self.0.push((entry.index, true));
        }

        fn skip(&mut self, entry: LogEntry<'_>) {
            self.0.push((entry.index, false));
        }

        fn restore(_: &mut Log<RecordingMachine>, _: &Snap) {}
    }

    #[test]
    fn a_machine_sees_every_entry_once() {
        let encode_request = |start, number| {
            encode_entry(&RequestId { server: 1, start, number, answered_below: 0 }, b"x")
        };
        // A request and its duplicate; a request from the next run; a late request from the first
        // run; an entry without a request.
        let entries = [
            encode_request(1, 1),
            encode_request(1, 1),
            encode_request(2, 1),
            encode_request(1, 2),
            EMPTY_ENTRY.to_vec(),
        ];
        let mut log = Log::<RecordingMachine>::default();
        for (index, bytes) in (1..).zip(&entries) {
            log.replay(LogEntry { index, term: 1, bytes });
        }
        assert_eq!(log.machine.0, [(1, true), (2, false), (3, true), (4, false), (5, false)]);
    }
}
