//! The versioned store as a replicated state machine.
//!
//! Besides the store's own commands, the machine executes the *unversioned protocol*: the get, put,
//! append, delete and compare-and-swap of the labs, which know no revisions.

use crate::replication::epochs::Epochs;
use crate::replication::pacer::FIRST_STEP;
use crate::replication::rechecks::Rechecks;
use kv_store::auth::Caller;
use kv_store::{
    Answer, Command, CommandError, Done, LeaseId, MAX_OPERATIONS, Requirement, Revision, Store,
    Waiters,
};
use labrpc::decode;
use raft::core::Term;
use raftlab_types::{KvCall, KvOutcome, Op};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// The value of `max_result_bytes` for a command whose results no client is waiting for.
pub(crate) const NO_RESULTS: usize = 0;

/// A log entry for the store.
///
/// Invariant: the encoding never changes, because it is persisted in logs. New variants are added
/// at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// A client's command.
    Command(Command),
    /// A lease has expired. Valid only if the leader of the entry's term proposed it, because a new
    /// leader resets the time to live of all leases.
    Expiry {
        /// The expired lease.
        lease: LeaseId,
        /// The term in which its TTL was measured.
        term: Term,
    },
    /// An operation of the unversioned protocol.
    Call(KvCall),
    /// Like `Call`, but from a client that numbers its operations and may retry them on another
    /// server.
    Numbered(Op, KvCall),
    /// A request of this caller. Any other request is anonymous.
    As(Caller, Box<Entry>),
    /// A transaction with more than [`MAX_OPERATIONS`]. The server that accepted it has applied its
    /// own limit, so the others apply none.
    Large(Box<Entry>),
    /// Sets the size limit of the history, in bytes.
    HistoryLimit(u64),
}

const _: () = assert!(
    Command::KINDS < Entry::KINDS_WITH_LIMITS,
    "servers already report this number, so a new kind of command needs a higher one"
);

impl Entry {
    /// The number of command kinds that a server reports if it can also decode [`Entry::Large`] and
    /// [`Entry::HistoryLimit`], and knows the random ID of a new cluster.
    pub(crate) const KINDS_WITH_LIMITS: u32 = 9;

    /// Returns the entry without its caller and its limit.
    pub fn request(&self) -> &Entry {
        match self {
            Entry::As(_, request) | Entry::Large(request) => request.request(),
            _ => self,
        }
    }

    /// Returns the lease that the entry grants.
    pub(crate) fn granted_lease(&self) -> Option<LeaseId> {
        match self.request() {
            Entry::Command(Command::Grant { lease, .. } | Command::GrantNegative { lease, .. }) => {
                Some(*lease)
            }
            _ => None,
        }
    }

    /// Whether the entry frees space or needs none: it deletes keys, compacts revisions or ends a
    /// lease.
    pub fn frees_space(&self) -> bool {
        match self {
            Entry::Command(Command::Do(operation) | Command::DoOverlapping(operation)) => {
                operation.only_deletes()
            }
            // It must be possible to lock a user out at any time.
            Entry::Command(Command::Compact(_) | Command::Revoke(_) | Command::Auth(_)) => true,
            Entry::Expiry { .. } | Entry::HistoryLimit(_) => true,
            Entry::As(_, request) | Entry::Large(request) => request.frees_space(),
            Entry::Command(
                Command::Grant { .. } | Command::GrantNegative { .. } | Command::SetMetadata { .. },
            ) => false,
            Entry::Call(call) | Entry::Numbered(_, call) => match call {
                KvCall::Put { value, .. } | KvCall::Cas { to: value, .. } => value.is_empty(),
                KvCall::Delete { .. } => true,
                KvCall::Get { .. } | KvCall::Append { .. } => false,
            },
        }
    }

    /// Decodes the command of a log entry.
    ///
    /// # Panics
    /// Panics if the command is invalid. This cannot happen, because servers only propose entries
    /// that all members can decode.
    pub fn decode(command: &[u8]) -> Entry {
        decode(command).expect("all members can decode the proposed entries")
    }
}

/// The limits with which an entry is executed.
#[derive(Clone, Copy)]
struct Limits {
    /// The same on all servers, because it decides whether a transaction is applied.
    operations: usize,
    /// This one affects only the response.
    result_bytes: usize,
}

impl Limits {
    fn for_results(result_bytes: usize) -> Limits {
        Limits { operations: MAX_OPERATIONS, result_bytes }
    }
}

/// The response to an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryResult {
    /// The store's response.
    Store(Result<Answer, CommandError>),
    /// The outcome of an operation of the unversioned protocol.
    Call(KvOutcome),
}

/// The last write of each client that numbers its operations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sessions(pub(crate) BTreeMap<u32, LastWrite>);

/// Invariant: the order of the fields never changes, because snapshots contain them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastWrite {
    pub(crate) op_id: u64,
    pub(crate) outcome: KvOutcome,
}

/// The store, and all other state derived from its log.
#[derive(Debug, Default)]
pub struct StoreMachine {
    /// The store.
    pub store: Store,
    /// The sessions of clients that use the unversioned protocol.
    pub(crate) sessions: Sessions,
    /// The sessions of each user while authentication is enabled. Clients choose their own IDs, so
    /// with a single table one user could make another's write look like a duplicate.
    pub(crate) user_sessions: BTreeMap<String, Sessions>,
    /// The watchers that have received all events and are waiting for the next one.
    pub(crate) watchers: Waiters<oneshot::Sender<Revision>>,
    pub(crate) epochs: Epochs,
    /// The watchers to wake when their permissions may have changed.
    pub(crate) rechecks: Rechecks,
    /// The leases that were granted or revoked since their timers were last updated.
    pub(crate) changed_leases: Vec<LeaseId>,
    /// The store that a snapshot has replaced, until a background task frees it. Dropping it at
    /// once would block the server's thread.
    pub(crate) replaced_store: Option<Box<Store>>,
}

impl StoreMachine {
    /// Replaces the machine with one restored from a snapshot. Watchers then read the events that
    /// they missed.
    pub fn replace_with(&mut self, restored: StoreMachine) {
        // Tell the idle watchers how far they have got: the new store may lack older revisions.
        for watcher in self.watchers.take_all() {
            // Sending fails if the watcher no longer exists.
            let _ = watcher.send(self.store.revision() + 1);
        }
        let replaced = std::mem::replace(self, restored);
        self.replaced_store = Some(Box::new(replaced.store));
        self.epochs = replaced.epochs;
        self.epochs.begin(&self.store);
    }

    /// Executes an entry that was proposed in `term`.
    pub fn execute_entry(&mut self, term: Term, entry: Entry) -> EntryResult {
        self.execute_within(term, entry, usize::MAX)
    }

    /// Like [`execute_entry`](Self::execute_entry), with the limit of [`Store::execute_within`].
    pub(crate) fn execute_within(
        &mut self,
        term: Term,
        entry: Entry,
        max_result_bytes: usize,
    ) -> EntryResult {
        self.execute_as(&Caller::Anonymous, term, entry, Limits::for_results(max_result_bytes))
    }

    /// Executes an entry with a caller's permissions. They are checked here, in the order of the
    /// log, so that no write follows the revocation of its permission.
    fn execute_as(
        &mut self,
        caller: &Caller,
        term: Term,
        entry: Entry,
        limits: Limits,
    ) -> EntryResult {
        match entry {
            Entry::As(caller, request) => self.execute_as(&caller, term, *request, limits),
            Entry::Large(request) => {
                self.execute_as(caller, term, *request, Limits { operations: usize::MAX, ..limits })
            }
            Entry::HistoryLimit(bytes) => {
                self.store.set_history_limit(bytes);
                self.epochs.begin(&self.store);
                EntryResult::Store(Ok(Answer {
                    revision: self.store.revision(),
                    done: Done::Settled,
                }))
            }
            Entry::Command(command) => {
                let authorization = self.store.authorize(caller, Requirement::Command(&command));
                EntryResult::Store(
                    authorization
                        .map_err(CommandError::from)
                        .and_then(|()| self.execute_with_limits(&command, limits)),
                )
            }
            Entry::Expiry { lease, term: timer_term } if timer_term == term => {
                EntryResult::Store(self.execute_command(&Command::Revoke(lease)))
            }
            Entry::Expiry { .. } => EntryResult::Store(Err(CommandError::NoLease)),
            Entry::Call(call) => EntryResult::Call(self.execute_call(caller, &call)),
            Entry::Numbered(op, call) => {
                EntryResult::Call(self.execute_deduplicated(caller, op, &call))
            }
        }
    }

    /// Executes an authorized command whose results no client is waiting for.
    pub(crate) fn execute_command(&mut self, command: &Command) -> Result<Answer, CommandError> {
        self.execute_with_limits(command, Limits::for_results(NO_RESULTS))
    }

    /// Executes an authorized command, and notifies the leases' timers and the watchers.
    fn execute_with_limits(
        &mut self,
        command: &Command,
        limits: Limits,
    ) -> Result<Answer, CommandError> {
        let before = self.store.revision();
        let affected_users = match command {
            Command::Auth(change) => self.rechecks.affected_by(change, self.store.auth()),
            _ => Vec::new(),
        };
        let answer =
            self.store.execute_with_limits(command, limits.operations, limits.result_bytes)?;

        self.epochs.advance(&self.store);

        if let Command::Grant { lease, .. }
        | Command::GrantNegative { lease, .. }
        | Command::Revoke(lease) = command
        {
            self.changed_leases.push(*lease);
        }

        if let Command::Auth(_) = command {
            self.rechecks.schedule(affected_users);
            self.rechecks.wake(FIRST_STEP);
            self.merge_sessions();
        }

        // Wake the watchers of the keys that have changed.
        if answer.revision > before && !self.watchers.is_empty() {
            for key in self.store.changed_at(answer.revision) {
                self.watchers.take(key, |watcher| {
                    // Sending fails if the watcher no longer exists.
                    let _ = watcher.send(answer.revision);
                });
            }
        }

        Ok(answer)
    }
}

impl AsMut<StoreMachine> for StoreMachine {
    fn as_mut(&mut self) -> &mut StoreMachine {
        self
    }
}

#[test]
fn writing_an_empty_value_frees_space() {
    for value in ["", "x"] {
        let put = KvCall::Put { key: "k".into(), value: value.into() };
        let swap = KvCall::Cas { key: "k".into(), from: "old".into(), to: value.into() };
        for call in [put, swap] {
            assert_eq!(Entry::Call(call).frees_space(), value.is_empty());
        }
    }
}
