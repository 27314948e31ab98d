//! Tracks pending operations and the servers that are handling them, so that a report can name the server that failed
//! to respond.

use labrpc::schema::{Event, Index, KvKind, Op, Record, Server, Stamp};
use raftlab_types::sorted::SortedMap;
use scenario::{Expectation, unmet};
use tracecheck_judge::Witness;

/// The operations that have not received a response yet.
#[derive(Default)]
pub struct Unanswered(SortedMap<Op, PendingOp>);

/// An operation whose client is still waiting for a response.
#[derive(Default)]
struct PendingOp {
    /// The servers that have received the operation but not responded, in order of arrival.
    waits_at: Vec<(Server, Stamp)>,
    /// The log index at which each server executed it.
    executed: SortedMap<Server, Index>,
    /// The record in which the client received a response, unless it has sent the request again since.
    response: Option<Stamp>,
}

impl Unanswered {
    pub fn observe(&mut self, record: &Record) {
        if let Event::Return { op, .. } = &record.event {
            self.0.remove(op);
            return;
        }
        let Some(server) = record.server() else {
            if let Event::KvRecv { op, .. } | Event::KvSend { op, .. } = &record.event
                && let Some(asked) = self.0.get_mut(op)
            {
                asked.response = matches!(record.event, Event::KvRecv { .. }).then_some(record.at);
            }
            return;
        };
        match &record.event {
            Event::KvRecv { kind: KvKind::Request | KvKind::Forward, op, .. } => {
                self.0.get_or_default(*op).waits_at.push((server, record.at));
            }
            Event::KvSend { kind: KvKind::Reply | KvKind::ForwardReply, op, .. } => {
                let Some(asked) = self.0.get_mut(op) else { return };
                if let Some(place) = asked.waits_at.iter().position(|(waits, _)| *waits == server) {
                    asked.waits_at.remove(place);
                }
            }
            Event::Executed { op, index, .. } => {
                if let Some(asked) = self.0.get_mut(op) {
                    asked.executed.insert(server, *index);
                }
            }
            _ => {}
        }
    }

    /// Describes the failure if all waiting clients have received a response, but neither return it nor retry.
    pub fn ignored_response(&self) -> Option<Expectation> {
        let (op, asked) =
            self.0.iter().next().filter(|_| self.0.values().all(|one| one.response.is_some()))?;
        Some(unmet(
            "the course's design",
            format!("The client of {op} has received a response, but has neither returned nor retried."),
            "It should return as soon as a server reports that the operation was executed.",
            vec![Witness { at: asked.response?, note: "the response".to_owned() }],
        ))
    }

    /// Describes the failure if a server has not responded to an operation. Blames the last server that received the
    /// operation, because the others are waiting for its reply.
    pub fn missing_response(&self, within_ms: u64) -> Option<Expectation> {
        let owes =
            |(op, asked): &(Op, PendingOp)| Some((*op, *asked.waits_at.last()?, asked.executed.clone()));
        let (op, (server, at), executed) = self.0.iter().find_map(owes)?;
        let all = self.0.iter().len();
        let others = if all > 1 {
            format!(" Other operations without a response: {}.", all - 1)
        } else {
            String::new()
        };
        let (known, should) = match executed.get(&server) {
            Some(index) => (format!("executed {op} as entry {index}"), "responded after executing it"),
            None => (format!("received {op}"), "executed or forwarded it, and responded"),
        };
        Some(unmet(
            "the course's design",
            format!("{server} {known}, but did not respond within {within_ms} ms.{others}"),
            format!("All servers are running and can reach each other: {server} should have {should}."),
            vec![Witness { at, note: format!("{op}, not answered") }],
        ))
    }
}
