//! The state machine of a real server: the store, or the lab service until the store replaces it.
//!
//! The lab service is the key/value service of lab 3, which earlier versions ran. A log may begin
//! with its entries; a *migration entry* then converts its data to the store. This machine executes
//! both kinds of entries, and adds metrics and tracing.

use crate::replication::{
    Entry, EntryResult, Log, LogEntry, Machine, NO_RESULTS, StoreMachine, decode_entry,
    is_replica_entry, lab_request,
};
use crate::storage::data_view::DataView;
use crate::storage::disk_machine::{DiskMachine, NextSnapshot, migrate, replay_lab_entry};
use crate::storage::meter::Meter;
use kv_http::metrics::Kind;
use kv_store::Revision;
use kvclient::protocol::{KvCall, KvOutcome, Op};
use labrpc::Recorder;
use labrpc::schema::{Event, KitEvent};
use raft::core::{Server, Snap, Term};
use std::rc::Rc;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// The service that has executed the log so far.
#[derive(Default)]
pub(crate) enum Epoch {
    /// Neither, because there has been nothing to execute.
    #[default]
    New,
    /// The lab service. The store replaces it at the migration entry.
    Lab(kvserver::Machine),
    Store,
}

/// The store, instrumented with metrics and restored from snapshot files.
pub(crate) struct NodeMachine {
    /// The store with its sessions and watchers. It is empty while the lab service runs.
    pub(crate) inner: StoreMachine,
    pub(crate) epoch: Epoch,
    pub(crate) meter: Rc<Meter>,
    pub(crate) next_snapshot: NextSnapshot,
    pub(crate) recorder: Recorder,
    /// The maximum size of the pairs in the response to one command.
    pub(crate) max_result_bytes: usize,
    /// Whether the trace also records requests from clients without a session, which do not number
    /// their operations.
    pub(crate) traces_requests: bool,
}

impl AsMut<StoreMachine> for NodeMachine {
    fn as_mut(&mut self) -> &mut StoreMachine {
        &mut self.inner
    }
}

impl Machine for NodeMachine {
    type Answer = EntryResult;

    fn execute(&mut self, entry: LogEntry<'_>, command: &[u8]) -> EntryResult {
        self.execute_within(entry, command, self.max_result_bytes)
    }

    fn apply(&mut self, entry: LogEntry<'_>, command: &[u8]) {
        self.execute_within(entry, command, NO_RESULTS);
    }

    /// The replica calls this for duplicates, and for all entries without a request ID. The latter
    /// include the lab service's requests, which must still be executed.
    fn skip(&mut self, entry: LogEntry<'_>) {
        self.select_service(entry.bytes);
        if let Epoch::Lab(machine) = &mut self.epoch {
            // Before the migration, the lab service executes its requests.
            replay_lab_entry(machine, entry.bytes);
            self.trace_hash_only(entry);
        } else if let Some(request) = lab_request(entry.bytes) {
            // After the migration, the store executes them.
            self.execute_entry(entry, request, NO_RESULTS);
        } else {
            self.trace_hash_only(entry);
        }
    }

    fn restore(log: &mut Log<NodeMachine>, snap: &Snap) {
        log.machine.meter.metrics.restores.inc();
        if !log.machine.next_snapshot.is_loaded() {
            // Drop the current store before loading the snapshot, because both do not fit.
            log.machine.inner.replace_with(StoreMachine::default());
            log.machine.inner.replaced_store = None;
        }
        let restored = match log.machine.next_snapshot.take(snap) {
            Some(DiskMachine::Store(restored)) => restored,
            Some(DiskMachine::Lab(machine)) => {
                log.machine.epoch = Epoch::Lab(machine);
                return;
            }
            Some(DiskMachine::New) => return,
            None => panic!("no server has the snapshot at index {}", snap.index),
        };

        log.executed = restored.executed;
        log.machine.epoch = Epoch::Store;
        log.machine.inner.replace_with(restored.machine);
        log.machine.publish_gauges();
        log.machine.meter.compaction.notify_one();
    }
}

impl NodeMachine {
    /// Executes a command, and omits its results if they exceed `max_result_bytes`.
    pub(super) fn execute_within(
        &mut self,
        entry: LogEntry<'_>,
        command: &[u8],
        max_result_bytes: usize,
    ) -> EntryResult {
        self.select_service(entry.bytes);
        self.execute_entry(entry, Entry::decode(command), max_result_bytes)
    }

    /// Determines the service to which an entry belongs. At the migration entry, the store replaces
    /// the lab service and converts its data.
    fn select_service(&mut self, entry_bytes: &[u8]) {
        match &mut self.epoch {
            Epoch::New if is_replica_entry(entry_bytes) => self.epoch = Epoch::Store,
            Epoch::New => self.epoch = Epoch::Lab(kvserver::Machine::default()),
            Epoch::Lab(machine) if is_replica_entry(entry_bytes) => {
                self.inner.replace_with(migrate(std::mem::take(machine), entry_bytes));
                self.epoch = Epoch::Store;
            }
            _ => {}
        }
    }

    /// Updates the gauges. The listeners read `auth_enabled` to decide whether clients need a
    /// certificate.
    fn publish_gauges(&self) {
        self.meter.metrics.etcd.leases.set(self.inner.store.lease_count() as i64);
        self.meter.metrics.auth_enabled.set(self.inner.store.auth().enabled.into());
    }

    /// Returns read access to the keys and values.
    pub(crate) fn view(&self) -> &dyn DataView {
        match &self.epoch {
            Epoch::Lab(machine) => machine,
            _ => &self.inner,
        }
    }

    /// Records the index and hash of an entry that the store has not executed.
    fn trace_hash_only(&self, entry: LogEntry<'_>) {
        if self.recorder.is_enabled() {
            let event =
                Event::StoreExecuted { index: entry.index, operation: xxh3_64(entry.bytes) };
            self.recorder.record(event, None, None);
        }
    }

    /// Records which request an entry without a session belongs to, and which keys it has changed
    /// since the revision `before`.
    fn trace_write(&self, entry: LogEntry<'_>, entry_hash: u64, before: Revision) {
        // Only the server that has accepted the request responds to it.
        if let Some((id, _)) = decode_entry(entry.bytes)
            && self.recorder.node() == Server(id.server).into()
        {
            let event =
                KitEvent::WriteExecuted { op: id.op(), index: entry.index, operation: entry_hash };
            self.recorder.record(event.encode(), None, None);
        }

        let store = &self.inner.store;
        if store.revision() > before {
            for key in store.changed_at(store.revision()) {
                let key = String::from_utf8_lossy(key).into_owned();
                self.recorder.record(KitEvent::KeyChanged { key }.encode(), None, None);
            }
        }
    }

    /// Executes an entry on the store, and records it in the metrics and the trace.
    fn execute_entry(
        &mut self,
        entry: LogEntry<'_>,
        decoded: Entry,
        max_result_bytes: usize,
    ) -> EntryResult {
        let started_at = Instant::now();

        // Note what the metrics and the trace need, because executing the entry consumes it.
        let kind = match decoded.request() {
            Entry::Call(call) | Entry::Numbered(_, call) => Kind::from_call(call),
            _ => Kind::Store,
        };
        let session_call = match decoded.request() {
            Entry::Numbered(op, call) if self.recorder.is_enabled() => {
                Some((*op, Box::new(call.clone())))
            }
            _ => None,
        };

        // Wake the task that frees compacted revisions.
        if let Entry::Command(kv_store::Command::Compact(_)) = decoded.request() {
            self.meter.compaction.notify_one();
        }

        let revision_before = self.inner.store.revision();
        let answer = self.execute_counting_leases(entry.term, decoded, max_result_bytes);

        if self.recorder.is_enabled() {
            self.trace_execution(entry, session_call, &answer, revision_before);
        }
        self.meter.record_execution(entry.index, kind, started_at);
        answer
    }

    /// Executes an entry on the store, and counts the leases that it has granted or ended.
    fn execute_counting_leases(
        &mut self,
        term: Term,
        decoded: Entry,
        max_result_bytes: usize,
    ) -> EntryResult {
        let is_own_expiry = matches!(decoded, Entry::Expiry { .. }) && self.meter.is_leader.get();
        let leases_before = self.inner.store.lease_count();

        let answer = self.inner.execute_within(term, decoded, max_result_bytes);

        self.publish_gauges();
        let leases_after = self.inner.store.lease_count();
        self.meter.metrics.etcd.record_leases(leases_before, leases_after, is_own_expiry);
        answer
    }

    /// Records an entry that was executed after the revision `before`. `session_call` is its
    /// operation if it comes from a client with a session.
    fn trace_execution(
        &self,
        entry: LogEntry<'_>,
        session_call: Option<(Op, Box<KvCall>)>,
        answer: &EntryResult,
        before: Revision,
    ) {
        let index = entry.index;
        let entry_hash = xxh3_64(entry.bytes);
        if self.traces_requests && session_call.is_none() {
            self.trace_write(entry, entry_hash, before);
        }

        // The judge does not model permissions. It can skip a denied request, which has no effect.
        let is_denied = self.inner.store.auth().is_used()
            && matches!(answer, EntryResult::Call(KvOutcome::Failed {} | KvOutcome::Unknown {}));
        let event = match (session_call, answer) {
            (Some((op, call)), EntryResult::Call(outcome)) if !is_denied => {
                Event::Executed { index, operation: entry_hash, op, call, outcome: outcome.clone() }
            }
            _ => Event::StoreExecuted { index, operation: entry_hash },
        };
        self.recorder.record(event, None, None);
    }
}
