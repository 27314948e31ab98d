//! Records the requests that pass through a replica in the trace, as the events that the labs'
//! service records (`PutRecvd`, `PutFwd` and so on), so that the same rules can check both.
//!
//! A request without a client session gets its operation ID from the server that accepts it. The ID
//! of a write follows from its entry, so the leader knows it without a change to the protocol.

use super::Replica;
use crate::replication::RequestId;
use crate::replication::entry::decode_entry;
use crate::replication::log::Machine;
use labrpc::schema::{Event, KvKind, client_ids};
use labrpc::{Recorder, incoming};
use raftlab_types::{KvOutcome, Op};

/// What a replica must know about its machine to record writes.
pub(crate) struct Tracer<A> {
    /// Returns the operation of a command, or `None` if the command is not recorded.
    pub(crate) op: fn(&RequestId, &[u8]) -> Option<Op>,
    /// Returns the outcome to record for a response.
    pub(crate) outcome: fn(&A) -> KvOutcome,
}

impl RequestId {
    /// Returns the ID of the request in a trace. Each run of a server acts as one client.
    pub(crate) fn op(&self) -> Op {
        // Map the run's number to one of the client IDs that are reserved for its server.
        let [_, own_ids] = client_ids(self.server);
        let offset = self.start % u64::from(own_ids.end() - own_ids.start());
        Op { client_id: own_ids.start() + offset as u32, op_id: self.number }
    }
}

/// A request whose arrival has been recorded. Dropping it records the result.
pub(crate) struct TracedRequest {
    recorder: Recorder,
    pub(crate) op: Op,
    is_get: bool,
    /// The result, which is unknown or a failure until it is set.
    pub(crate) outcome: KvOutcome,
}

impl Drop for TracedRequest {
    fn drop(&mut self) {
        let op = self.op;
        let outcome = std::mem::replace(&mut self.outcome, KvOutcome::Unknown {});
        let event = if self.is_get {
            Event::GetResult { op, outcome }
        } else {
            Event::PutResult { op, outcome }
        };
        self.recorder.record(event, None, None);
    }
}

impl<M: Machine> Replica<M> {
    /// Records requests from now on. Only the first call has an effect.
    pub(crate) fn set_tracer(&self, tracer: Tracer<M::Answer>) {
        // Fails if it is already set.
        let _ = self.tracer.set(tracer);
    }

    /// Records the arrival of a linearizable read without a session, if requests are recorded.
    pub(crate) fn trace_get(&self) -> Option<Box<TracedRequest>> {
        // Without Raft's own confirmation of reads, nothing in the trace would justify the result.
        if self.tracer.get().is_none() || self.confirms_by_entries.get() {
            return None;
        }
        let op = self.state.borrow_mut().next_request_id(self.me).op();
        Some(self.trace_arrival(Event::GetRecvd { op }, op, KvOutcome::Failed {}))
    }

    /// Records the arrival of a write, unless it belongs to a session, whose service records it.
    pub(super) fn trace_put(&self, id: &RequestId, command: &[u8]) -> Option<Box<TracedRequest>> {
        let tracer = self.tracer.get()?;
        let op = (tracer.op)(id, command)?;
        // A write with a session has its client's operation ID instead of the request's.
        if op != id.op() {
            return None;
        }
        Some(self.trace_arrival(Event::PutRecvd { op }, op, KvOutcome::Unknown {}))
    }

    /// Records the event `arrival`. `outcome` is recorded as the result unless the caller sets
    /// another.
    fn trace_arrival(&self, arrival: Event, op: Op, outcome: KvOutcome) -> Box<TracedRequest> {
        let recorder = self.host.recorder().clone();
        let is_get = matches!(arrival, Event::GetRecvd { .. });
        recorder.record(arrival, None, None);
        Box::new(TracedRequest { recorder, op, is_get, outcome })
    }

    /// Records that these entries are about to be sent to the leader, if that is another server.
    pub(super) fn trace_sent_to_leader(&self, entries: &[Vec<u8>]) {
        let Some(tracer) = self.tracer.get() else { return };
        let Some(to) = self.raft().state().leader_id.filter(|leader| *leader != self.me) else {
            return;
        };

        let recorder = self.host.recorder();
        for op in tracer.ops(entries) {
            recorder.record(Event::PutFwd { op, to }, None, None);
            recorder.record(Event::KvSend { kind: KvKind::Forward, to: to.into(), op }, None, None);
        }
    }

    /// Records that these entries have arrived with the current call.
    pub(super) fn trace_received_from_follower(&self, entries: &[Vec<u8>]) {
        let Some(tracer) = self.tracer.get() else { return };
        // A server that writes no trace sends no stamp.
        let Some(cause) = incoming().and_then(|incoming| incoming.stamp) else { return };
        let Some(from) = cause.node.server() else { return };

        let recorder = self.host.recorder();
        for op in tracer.ops(entries) {
            let arrival = Event::KvRecv { kind: KvKind::Forward, from: cause.node, op };
            recorder.record(arrival, None, Some(cause));
            recorder.record(Event::PutFwdRecvd { op, from }, None, None);
        }
    }
}

impl<A> Tracer<A> {
    /// Returns the operations of the entries that are recorded.
    fn ops(&self, entries: &[Vec<u8>]) -> impl Iterator<Item = Op> {
        let requests = entries.iter().filter_map(|entry| decode_entry(entry));
        requests.filter_map(|(id, command)| (self.op)(&id, command))
    }
}
