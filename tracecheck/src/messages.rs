//! Links arrivals to their causes, and detects lost messages and heartbeats. No rule depends on this.

use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, VecDeque};
use tracecheck_schema::{Event, Index, Kind, Node, Record, Server, Stamp, Term};

/// Returns the index of each record's cause, if it is among these records.
pub(crate) fn causes(records: &[Record]) -> Vec<Option<usize>> {
    let mut indexes: FxHashMap<Stamp, usize> = FxHashMap::default();
    let mut causes = Vec::with_capacity(records.len());
    for (index, record) in records.iter().enumerate() {
        indexes.insert(record.at, index);
        causes.push(match record.cause {
            // The cause of a server's answer only marks the time of the request.
            Some(cause) if record.state.is_some() && cause.node == record.at.node => None,
            Some(cause) => indexes.get(&cause).copied().filter(|cause| *cause < index),
            None => None,
        });
    }
    causes
}

/// A message that never arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LostMessage {
    /// The index of the send record.
    pub(crate) sent: usize,
    /// The index of the record that reports the loss, if there is one.
    pub(crate) lost: Option<usize>,
    pub(crate) to: Node,
    /// Whether that record cannot be about another message. It names only a link and a kind.
    pub(crate) is_certain: bool,
}

/// A lost message's kind, as given by its loss record, which does not distinguish between kinds of
/// service message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MessageKind {
    Raft(Kind),
    Service,
}

/// The index and time of a sent message.
type SentMessage = (usize, u64);

/// Returns the messages that never arrived. `causes` contains the index of each record's cause.
pub(crate) fn lost_messages(records: &[Record], causes: &[Option<usize>]) -> Vec<LostMessage> {
    let mut arrived = vec![false; records.len()];
    for cause in causes.iter().flatten() {
        arrived[*cause] = true;
    }
    let mut pending: BTreeMap<(Node, Node, MessageKind), VecDeque<SentMessage>> = BTreeMap::new();
    let mut entries = Vec::new();
    for (index, record) in records.iter().enumerate() {
        let (to, kind) = match record.event {
            Event::Send { kind, to, .. } => (to.into(), MessageKind::Raft(kind)),
            Event::KvSend { to, .. } => (to, MessageKind::Service),
            Event::RpcLost { to, .. } => {
                // The other copy of a repeated request may have arrived.
                if let Some(sent) = causes[index] {
                    entries.push(LostMessage { sent, lost: Some(index), to, is_certain: true });
                }
                continue;
            }
            Event::Lost { kind, from, to, .. } => {
                let link =
                    (from.into(), to.into(), kind.map_or(MessageKind::Service, MessageKind::Raft));
                if let Some(queue) = pending.get_mut(&link)
                    && let Some((sent, sent_ns)) = take_lost(queue, record.t_ns)
                {
                    // Some messages of the service have no record of their own.
                    let is_certain = sent_ns == record.t_ns || (queue.is_empty() && kind.is_some());
                    entries.push(LostMessage {
                        sent,
                        lost: Some(index),
                        to: to.into(),
                        is_certain,
                    });
                }
                continue;
            }
            _ => continue,
        };
        if !arrived[index] {
            pending.entry((record.at.node, to, kind)).or_default().push_back((index, record.t_ns));
        }
    }
    for ((_, to, _), messages) in pending {
        entries.extend(messages.into_iter().map(|(sent, _)| LostMessage {
            sent,
            lost: None,
            to,
            is_certain: false,
        }));
    }
    entries.sort_by_key(|message| message.sent);
    entries
}

/// Removes the message that a loss record refers to: the one sent at time `now`, or else the
/// oldest.
fn take_lost(queue: &mut VecDeque<SentMessage>, now: u64) -> Option<SentMessage> {
    let position = queue.iter().position(|(_, sent)| *sent == now);
    queue.remove(position.unwrap_or(0))
}

/// Identifies heartbeat records: empty AppendEntries that change nothing, their replies, and the
/// records for creating and handling both.
#[derive(Default)]
pub(crate) struct Heartbeats {
    /// For each link, whether each created but unsent AppendEntries is empty.
    unsent: BTreeMap<(Node, Server), VecDeque<bool>>,
    /// For each server, the leader, term and index of its last acknowledgement. A heartbeat reply
    /// acknowledges nothing new.
    confirmed: BTreeMap<Node, (Server, Term, Index)>,
    /// For each server, the heartbeat being handled: the indexes of its send and receive records,
    /// and the time.
    handled: BTreeMap<Node, (usize, usize, u64)>,
}

impl Heartbeats {
    /// Marks the record at index `index` if it is part of a heartbeat. If the record reveals that a
    /// message was more than a heartbeat, clears that message's marks.
    pub(crate) fn mark(
        &mut self,
        index: usize,
        record: &Record,
        cause: Option<usize>,
        marks: &mut [bool],
    ) {
        let node = record.at.node;
        if self.handled.get(&node).is_some_and(|(_, _, time)| *time != record.t_ns) {
            self.handled.remove(&node);
        }

        marks[index] = self.is_heartbeat(index, record, cause, marks);
        if !marks[index]
            && let Some((sent, received, _)) = self.handled.remove(&node)
        {
            marks[sent] = false;
            marks[received] = false;
        }
    }

    /// Returns whether a record looks like part of a heartbeat, and remembers it for later ones.
    fn is_heartbeat(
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
            Event::Send { kind: Kind::AppendReply, .. } => self.handled.contains_key(&node),
            Event::AppendConfirm { to, term, match_index } => {
                let highest = self.confirmed.entry(node).or_insert((*to, *term, 0));
                let is_known = (highest.0, highest.1) == (*to, *term) && *match_index <= highest.2;
                if !is_known {
                    *highest = (*to, *term, *match_index);
                }
                is_known
            }
            Event::Recv { kind: Kind::AppendRequest | Kind::AppendReply, .. } => {
                let sent = cause.filter(|cause| marks[*cause]);
                if let Some(sent) = sent {
                    self.handled.insert(node, (sent, index, record.t_ns));
                }
                sent.is_some()
            }
            _ => false,
        }
    }
}
