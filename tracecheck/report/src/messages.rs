//! Links arrivals to their causes, and detects lost messages and heartbeats. No rule depends on
//! this.

use crate::recording::{MAX_STEP_NS, Recording, STEPS_KIT, TRACING_KIT};
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, VecDeque};
use tracecheck_schema::{Action, Event, Header, Index, Kind, Node, Record, Server, Stamp, Term};

/// Returns the index of each record's cause, if it is among these records.
pub fn causes(records: &[Record]) -> Vec<Option<usize>> {
    let mut indexes: FxHashMap<Stamp, usize> = FxHashMap::default();
    let mut causes = Vec::with_capacity(records.len());
    for (index, record) in records.iter().enumerate() {
        indexes.insert(record.at, index);
        causes.push(match record.cause {
            // A server may name its own earlier record, to mark when a request arrived. That is
            // not a message.
            Some(cause) if record.state.is_some() && cause.node == record.at.node => None,
            Some(cause) => indexes.get(&cause).copied().filter(|cause| *cause < index),
            None => None,
        });
    }
    causes
}

/// Returns the index of the first record of each record's step: what a node does for one input.
pub fn steps(header: &Header, records: &[Record]) -> Vec<usize> {
    // The kit gives all records of a step the same time. Line numbers show no steps at all.
    let has_equal_times = header.is_from_kit()
        || [STEPS_KIT, TRACING_KIT].contains(&&*header.kit)
        || header.servers.is_empty();
    let mut previous_of: FxHashMap<Node, usize> = FxHashMap::default();
    let mut steps: Vec<usize> = Vec::with_capacity(records.len());
    for (index, record) in records.iter().enumerate() {
        let is_arrival = matches!(
            record.event.action(),
            Action::Recv | Action::KvRecv | Action::ShardRecv | Action::RpcRecv
        );
        let continued = previous_of.insert(record.at.node, index).filter(|previous| {
            let pause_ns = record.t_ns.abs_diff(records[*previous].t_ns);
            let is_input = matches!(record.event.action(), Action::CoordFail | Action::ServerStart);
            let is_soon = !has_equal_times && !is_input && pause_ns < MAX_STEP_NS;
            !is_arrival && (pause_ns == 0 || is_soon)
        });
        steps.push(continued.map_or(index, |previous| steps[previous]));
    }
    steps
}

/// A message that never arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostMessage {
    /// The index of the send record.
    pub sent: usize,
    /// The index of the record that reports the loss, if there is one.
    pub lost: Option<usize>,
    pub to: Node,
    /// Whether that record cannot be about another message. It names only a link and a kind.
    pub is_certain: bool,
}

/// A lost message's kind, as given by its loss record, which does not distinguish between kinds of
/// service message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MessageKind {
    Raft(Kind),
    Service,
}

/// The messages of one kind from one node to another.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Link {
    from: Node,
    to: Node,
    kind: MessageKind,
}

/// The send record of a message.
struct SentMessage {
    index: usize,
    t_ns: u64,
}

/// Returns the messages that never arrived. `causes` contains the index of each record's cause.
pub fn lost_messages(
    records: &[Record],
    causes: &[Option<usize>],
    recording: &Recording,
) -> Vec<LostMessage> {
    let mut arrived = vec![false; records.len()];
    for (record, cause) in records.iter().zip(causes) {
        // The cause of a crash is the server's last record, which may be a Send.
        if let Some(cause) = cause
            && !matches!(record.event, Event::Crash { .. })
        {
            arrived[*cause] = true;
        }
    }

    // Queue each message that never arrives on its link, until a loss record claims it.
    let mut unclaimed: BTreeMap<Link, VecDeque<SentMessage>> = BTreeMap::new();
    let mut lost = Vec::new();
    for (index, record) in records.iter().enumerate() {
        let message = SentMessage { index, t_ns: record.t_ns };
        match record.event {
            Event::Send { kind, to, .. } if !arrived[index] => {
                let link =
                    Link { from: record.at.node, to: to.into(), kind: MessageKind::Raft(kind) };
                unclaimed.entry(link).or_default().push_back(message);
            }
            Event::KvSend { to, .. } if !arrived[index] => {
                let link = Link { from: record.at.node, to, kind: MessageKind::Service };
                unclaimed.entry(link).or_default().push_back(message);
            }
            // This record names its message as its cause, so it needs no queue. It counts even if
            // the other copy of a repeated request has arrived.
            Event::RpcLost { to, .. } => {
                if let Some(sent) = causes[index] {
                    lost.push(LostMessage { sent, lost: Some(index), to, is_certain: true });
                }
            }
            Event::Lost { kind, from, to, .. } => {
                let kind = kind.map_or(MessageKind::Service, MessageKind::Raft);
                let link = Link { from: from.into(), to: to.into(), kind };
                let Some(queue) = unclaimed.get_mut(&link) else { continue };
                if let Some(claimed) = claim(queue, &link, index, record.t_ns) {
                    lost.push(claimed);
                }
            }
            _ => {}
        }
    }

    // The remaining messages have no record of their loss.
    for (link, queue) in unclaimed {
        for message in queue {
            lost.push(LostMessage {
                sent: message.index,
                lost: None,
                to: link.to,
                is_certain: false,
            });
        }
    }

    // If arrivals are not recorded, the lack of one means nothing.
    lost.retain(|message| {
        let is_raft = matches!(records[message.sent].event, Event::Send { .. });
        message.is_certain || recording.links(if is_raft { Action::Recv } else { Action::KvRecv })
    });
    lost.sort_by_key(|message| message.sent);
    lost
}

/// Removes the message that the loss record at `index` refers to from its link's queue: the one
/// sent at the same time, or else the oldest.
fn claim(
    queue: &mut VecDeque<SentMessage>,
    link: &Link,
    index: usize,
    t_ns: u64,
) -> Option<LostMessage> {
    let position = queue.iter().position(|message| message.t_ns == t_ns);
    let message = queue.remove(position.unwrap_or(0))?;

    // The only queued Raft message must be the lost one. That does not hold for the service,
    // because some of its messages have no send record.
    let is_only_candidate = queue.is_empty() && link.kind != MessageKind::Service;
    let is_certain = message.t_ns == t_ns || is_only_candidate;
    Some(LostMessage { sent: message.index, lost: Some(index), to: link.to, is_certain })
}

/// Identifies heartbeat records: empty AppendEntries that change nothing, their replies, and the
/// records for creating and handling both.
#[derive(Default)]
pub struct Heartbeats {
    /// For each link, whether each created but unsent AppendEntries is empty.
    unsent: BTreeMap<(Node, Server), VecDeque<bool>>,
    /// Each server's highest acknowledgement. A heartbeat reply acknowledges nothing new.
    confirmed: BTreeMap<Node, Acknowledgement>,
    /// The heartbeat that each server is handling.
    handling: BTreeMap<Node, Delivery>,
}

struct Acknowledgement {
    leader: Server,
    term: Term,
    match_index: Index,
}

/// The indexes of a message's send and receive records.
struct Delivery {
    sent: usize,
    received: usize,
}

impl Heartbeats {
    /// Marks the record at index `index` if it is part of a heartbeat. If the record reveals that a
    /// message was more than a heartbeat, clears that message's marks.
    pub fn mark(
        &mut self,
        index: usize,
        record: &Record,
        step: usize,
        cause: Option<usize>,
        marks: &mut [bool],
    ) {
        // A server is done with a heartbeat when its next step begins.
        let node = record.at.node;
        if self.handling.get(&node).is_some_and(|delivery| delivery.received != step) {
            self.handling.remove(&node);
        }

        marks[index] = self.classify(index, record, cause, marks);
        if marks[index] {
            return;
        }

        // The message that the server is handling has had an effect, so it was no mere heartbeat.
        if let Some(delivery) = self.handling.remove(&node) {
            marks[delivery.sent] = false;
            marks[delivery.received] = false;
        }
    }

    /// Returns whether a record looks like part of a heartbeat. Also updates the state by which
    /// later records are classified.
    fn classify(
        &mut self,
        index: usize,
        record: &Record,
        cause: Option<usize>,
        marks: &[bool],
    ) -> bool {
        let node = record.at.node;
        match &record.event {
            Event::AppendEntry { to, entries, .. } => {
                self.unsent.entry((node, *to)).or_default().push_back(entries.is_empty());
                entries.is_empty()
            }
            Event::Send { kind: Kind::AppendRequest, to, .. } => {
                self.unsent.get_mut(&(node, *to)).and_then(VecDeque::pop_front).unwrap_or(false)
            }
            Event::Send { kind: Kind::AppendReply, .. } => self.handling.contains_key(&node),
            &Event::AppendConfirm { to: leader, term, match_index } => {
                let nothing = Acknowledgement { leader, term, match_index: 0 };
                let highest = self.confirmed.entry(node).or_insert(nothing);
                let is_known = highest.leader == leader
                    && highest.term == term
                    && match_index <= highest.match_index;
                if !is_known {
                    *highest = Acknowledgement { leader, term, match_index };
                }
                is_known
            }
            Event::Recv { kind: Kind::AppendRequest | Kind::AppendReply, .. } => {
                let Some(sent) = cause else { return false };
                if marks[sent] {
                    self.handling.insert(node, Delivery { sent, received: index });
                }
                marks[sent]
            }
            Event::ServerStart { .. } => {
                self.unsent.retain(|(sender, _), _| *sender != node);
                false
            }
            _ => false,
        }
    }
}
