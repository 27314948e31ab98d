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

/// How an entry was handled.
pub(crate) enum Execution<A> {
    /// It was executed, with this response.
    Executed(A),
    /// It was executed, and nobody needs its response.
    Applied,
    /// It is a duplicate of a request that was executed earlier.
    Duplicate,
    /// It comes from an earlier run of its server, so no client is waiting for it.
    Outdated,
}

impl<M: Machine> Log<M> {
    /// Executes an entry that no client of this process is waiting for.
    pub fn replay(&mut self, entry: LogEntry<'_>) {
        self.execute(entry, |_, _, _| None);
    }

    /// Executes an entry unless it is a duplicate. Returns `None` if the entry contains no request.
    /// `execute_if_awaited` executes the command if a client waits for its response.
    pub(crate) fn execute(
        &mut self,
        entry: LogEntry<'_>,
        execute_if_awaited: impl FnOnce(&mut M, &RequestId, &[u8]) -> Option<M::Answer>,
    ) -> Option<(RequestId, Execution<M::Answer>)> {
        self.applied = (entry.index, entry.term);
        let Some((id, command)) = decode_entry(entry.bytes) else {
            self.machine.skip(entry);
            return None;
        };

        if self.executed.record_if_new(&id) {
            if let Some(answer) = execute_if_awaited(&mut self.machine, &id, command) {
                return Some((id, Execution::Executed(answer)));
            }
            self.machine.apply(entry, command);
            return Some((id, Execution::Applied));
        }

        self.machine.skip(entry);
        let execution = if self.executed.last_incarnation(id.server) > id.start {
            Execution::Outdated
        } else {
            Execution::Duplicate
        };
        Some((id, execution))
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
