//! The calls and events in the trace. Servers record them themselves, so they only explain a
//! failure, and never decide one.

use locks::LOCK_SERVER;
use protocol::{NodeId, Server};
use protocol_sim::{Record, RecordedEvent, Stamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// The start of the events with which a story announces a fault.
pub(crate) const FAULT: &str = "Fault:";
/// A message that takes longer than this has been delayed.
const MAX_USUAL_DELAY: Duration = Duration::from_millis(50);

/// A record, and its time.
#[derive(Clone, Copy)]
pub(crate) struct Mark {
    pub(crate) time: Duration,
    pub(crate) stamp: Stamp,
}

impl Mark {
    pub(crate) fn of(record: &Record) -> Mark {
        Mark { time: Duration::from_nanos(record.t_ns), stamp: record.at }
    }
}

pub(crate) struct Call {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) method: String,
    pub(crate) arguments: String,
    pub(crate) sent: Mark,
    /// One for the request, and one for each copy of it.
    pub(crate) arrivals: Vec<Mark>,
    pub(crate) reply: Option<Mark>,
    /// What the reply said.
    pub(crate) result: String,
    pub(crate) failure: Option<Mark>,
}

impl Call {
    pub(crate) fn is_from(&self, server: Server) -> bool {
        self.from == server.into()
    }

    pub(crate) fn concerns(&self, server: Server) -> bool {
        self.is_from(server) || self.to == server.into()
    }

    /// Returns when the request or a copy last arrived, if that was late.
    pub(crate) fn late_arrival(&self) -> Option<Mark> {
        let last = *self.arrivals.last()?;
        (last.time > self.sent.time + MAX_USUAL_DELAY).then_some(last)
    }
}

#[derive(Default)]
pub(crate) struct CallLog {
    pub(crate) calls: Vec<Call>,
    /// The lock server's own events.
    pub(crate) server_events: Vec<Mark>,
    /// The story's last announcement of a fault.
    pub(crate) last_fault: Option<Mark>,
    /// The index of the call to which each record belongs.
    by_record: BTreeMap<Stamp, usize>,
}

impl CallLog {
    pub(crate) fn observe(&mut self, record: &Record) {
        let mark = Mark::of(record);
        if let RecordedEvent::Logged { name, .. } = &record.event {
            if record.at.node == LOCK_SERVER.into() && name != protocol::HANDLER_DROPPED {
                self.server_events.push(mark);
            } else if record.at.node == NodeId::Run && name.starts_with(FAULT) {
                self.last_fault = Some(mark);
            }
            return;
        }
        if let RecordedEvent::RpcSend { to, method, is_reply: false, text } = &record.event {
            if !protocol::is_cancellation(method) {
                self.by_record.insert(record.at, self.calls.len());
                self.calls.push(Call {
                    from: record.at.node,
                    to: *to,
                    method: method.clone(),
                    arguments: text.clone(),
                    sent: mark,
                    arrivals: Vec::new(),
                    reply: None,
                    result: String::new(),
                    failure: None,
                });
            }
            return;
        }

        let Some(&index) = record.cause.and_then(|cause| self.by_record.get(&cause)) else {
            return;
        };
        let call = &mut self.calls[index];
        match &record.event {
            RecordedEvent::RpcRecv { is_reply: false, .. } => call.arrivals.push(mark),
            RecordedEvent::RpcRecv { is_reply: true, text, .. } => {
                call.reply = Some(mark);
                call.result.clone_from(text);
            }
            RecordedEvent::RpcFailed { .. } => call.failure = Some(mark),
            RecordedEvent::RpcSend { .. } => {}
            _ => return,
        }
        self.by_record.insert(record.at, index);
    }

    pub(crate) fn last_from(&self, server: Server) -> Option<&Call> {
        self.calls.iter().rfind(|call| call.is_from(server))
    }
}
