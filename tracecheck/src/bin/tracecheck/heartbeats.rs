//! Recognizes the heartbeats that `log` hides. Unlike the page, `log` prints each record before it
//! reads the next, so it judges a message by the earlier record that created it.

use std::collections::{BTreeMap, VecDeque};
use tracecheck::schema::{Event, Index, Kind, Node, Record, Says, Server, Stamp, Term};

/// Receives all records of a run in causal order.
#[derive(Default)]
pub(crate) struct Heartbeats {
    /// By sender, receiver and kind of message.
    links: BTreeMap<(Node, Server, Kind), Link>,
    /// Whether the last AppendEntries that each server received was a heartbeat.
    received: BTreeMap<Node, bool>,
}

/// The requests, or the replies, from one server to another.
#[derive(Default)]
struct Link {
    /// Whether the messages from each of these records on are heartbeats.
    periods: BTreeMap<Stamp, bool>,
    last_message_ns: u64,
    last_request: Option<Event>,
    unsent: VecDeque<UnsentRequest>,
    /// The highest term and index in an AppendConfirm, and in the Send of a reply.
    confirmed: (Term, Index),
    acknowledged: (Term, Index),
}

struct UnsentRequest {
    inc: u32,
    term: Term,
    is_heartbeat: bool,
}

impl Link {
    /// Whether the last message up to this record of the sender is known to be a heartbeat.
    fn is_heartbeat_at(&self, at: Stamp) -> bool {
        self.periods.range(..=at).next_back().is_some_and(|(_, is_heartbeat)| *is_heartbeat)
    }

    /// Notes a record that creates or sends a message, and returns `is_heartbeat`.
    fn note(&mut self, record: &Record, is_heartbeat: bool) -> bool {
        self.last_message_ns = record.t_ns;
        if self.is_heartbeat_at(record.at) != is_heartbeat {
            self.periods.insert(record.at, is_heartbeat);
        }
        is_heartbeat
    }

    /// A loss without a cause identifies its message only if both have the same time.
    fn is_lost_heartbeat(&self, loss: &Record) -> bool {
        match loss.cause {
            Some(cause) => self.is_heartbeat_at(cause),
            None => {
                loss.t_ns == self.last_message_ns
                    && self.periods.values().next_back() == Some(&true)
            }
        }
    }
}

impl Heartbeats {
    fn link(&mut self, from: impl Into<Node>, to: Server, kind: Kind) -> &mut Link {
        self.links.entry((from.into(), to, kind)).or_default()
    }

    /// Returns whether the next record is part of a heartbeat.
    pub(crate) fn observe(&mut self, record: &Record) -> bool {
        let Stamp { node, inc, .. } = record.at;
        match record.event {
            // A request with a nonzero previous index also tells the follower which entries are
            // committed, unless it repeats the previous one.
            Event::AppendEntry { to, term, prev_index, ref entries, .. } => {
                let link = self.link(node, to, Kind::AppendRequest);
                let is_repeated = link.last_request.as_ref() == Some(&record.event);
                let is_heartbeat = entries.is_empty() && (prev_index == 0 || is_repeated);
                link.last_request = Some(record.event.clone());
                link.unsent.push_back(UnsentRequest { inc, term, is_heartbeat });
                link.note(record, is_heartbeat)
            }
            Event::Send { kind: kind @ Kind::AppendRequest, to, term, .. } => {
                let link = self.link(node, to, kind);
                link.unsent.retain(|request| request.inc == inc && request.term >= term);
                let request = link.unsent.pop_front();
                link.note(record, request.is_some_and(|request| request.is_heartbeat))
            }
            Event::AppendConfirm { to, term, match_index } => {
                let answers_news = self.received.get(&node) == Some(&false);
                let link = self.link(node, to, Kind::AppendReply);
                let is_news = answers_news || link.confirmed < (term, match_index);
                link.confirmed = link.confirmed.max((term, match_index));
                link.note(record, !is_news)
            }
            Event::AppendReject { to, .. } => {
                self.link(node, to, Kind::AppendReply).note(record, false)
            }
            // A reply may wait for a sync while the server confirms a later heartbeat.
            Event::Send { kind: kind @ Kind::AppendReply, to, term, match_index, says, .. } => {
                let link = self.link(node, to, kind);
                let acknowledged = (term, match_index.unwrap_or(0));
                let is_news = !link.is_heartbeat_at(record.at)
                    || link.acknowledged < acknowledged
                    || matches!(says, Some(Says::Refused | Says::Differ { .. }));
                link.acknowledged = link.acknowledged.max(acknowledged);
                link.note(record, !is_news)
            }
            Event::Recv { kind, from, .. } => {
                let (Some(to), Some(cause)) = (record.server(), record.cause) else { return false };
                let is_heartbeat = self.link(from, to, kind).is_heartbeat_at(cause);
                if kind == Kind::AppendRequest {
                    self.received.insert(node, is_heartbeat);
                }
                is_heartbeat
            }
            Event::Lost { kind: Some(kind), from, to, .. } => {
                self.link(from, to, kind).is_lost_heartbeat(record)
            }
            _ => false,
        }
    }
}
