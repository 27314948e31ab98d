//! Converts tags and bodies to events.
//!
//! Every project defines its own bodies, and a value that is guessed could cause a violation. So an
//! entry with one of the design's tags becomes that event only if it has all the fields. Any other
//! entry becomes `Logged`.

use super::entry::{Entry, field};
use super::nodes::Nodes;
use super::tags::{design_action, evidence_for};
use serde_json::Value;
use std::collections::BTreeMap;
use tracecheck_schema::Action::{self, *};
use tracecheck_schema::{EntryId, Event, Fields, KitEvent, KvOutcome, Node, Op, Server, Trace};
use xxhash_rust::xxh3::xxh3_64;

/// The events of a log.
pub(super) struct Events {
    /// One for each entry.
    pub(super) events: Vec<Event>,
    /// The actions that cannot always be converted, each with the first such line.
    pub(super) incomplete: BTreeMap<Action, u64>,
}

/// Returns the event for each entry. The entries are in causal order.
pub(super) fn convert(entries: &[Entry], nodes: &Nodes) -> Events {
    // Convert each entry that has all fields, and note the actions of those that do not.
    let peers = forwarding_peers(entries, nodes);
    let mut converted = Vec::new();
    let mut incomplete = BTreeMap::new();
    for (entry, peer) in entries.iter().zip(peers) {
        let action = design_action(&entry.tag);
        let event = action.and_then(|action| Body { entry, nodes, peer }.event(action));
        if let Some(action) = action
            && event.is_none()
        {
            incomplete.entry(action).or_insert(entry.line);
        }
        converted.push(event);
    }

    // Use an event only if its evidence is complete. If a vote cannot be converted, the election
    // that it decided must not be judged without it.
    let mut events = Vec::new();
    for (entry, event) in entries.iter().zip(converted) {
        match event {
            Some(event) if has_evidence(event.action(), &incomplete) => events.push(event),
            _ => events.push(logged(entry)),
        }
    }
    Events { events, incomplete }
}

/// Whether none of the evidence for an action is among the `incomplete` actions.
pub(super) fn has_evidence(action: Action, incomplete: &BTreeMap<Action, u64>) -> bool {
    let mut evidence = evidence_for(action).iter().copied().flatten();
    evidence.all(|action| !incomplete.contains_key(action))
}

/// Converts an entry to a `Logged` event with its tag as the name.
fn logged(entry: &Entry) -> Event {
    let mut fields: Fields = match &entry.body {
        Value::Object(body) => {
            body.iter().map(|(name, value)| (KitEvent::unreserved(name), value.clone())).collect()
        }
        Value::Null => Fields::new(),
        other => Fields::from([("Body".to_owned(), other.clone())]),
    };
    // A token only encodes the sender's clock.
    fields.remove("Token");
    Event::Logged { name: KitEvent::unreserved(&entry.tag), fields, span: None }
}

/// Returns, for each entry that forwards a request or receives it, the server at the other end. The
/// design's bodies do not name it, but the clocks show it.
fn forwarding_peers(entries: &[Entry], nodes: &Nodes) -> Vec<Option<Server>> {
    let mut peers = vec![None; entries.len()];
    let mut forwards: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (index, entry) in entries.iter().enumerate() {
        let action = design_action(&entry.tag);
        if !matches!(action, Some(PutFwd | GetFwd | PutFwdRecvd | GetFwdRecvd)) {
            continue;
        }

        // Collect the indexes of each operation's forwards.
        let earlier = forwards.entry((entry.text("ClientId"), entry.text("OpId"))).or_default();
        if matches!(action, Some(PutFwd | GetFwd)) {
            earlier.push(index);
            continue;
        }

        // Pair a receipt with the latest forward that another server made before it, unless that is
        // already paired with a different receiver.
        let receiver = nodes.of(entry).server();
        let is_sender = |sent: &usize| {
            nodes.of(&entries[*sent]).server() != receiver
                && entries[*sent].moment.happened_before(&entry.moment)
                && peers[*sent].is_none_or(|peer| Some(peer) == receiver)
        };
        if let Some(sent) = earlier.iter().copied().rfind(is_sender) {
            peers[sent] = receiver;
            peers[index] = nodes.of(&entries[sent]).server();
        }
    }
    peers
}

/// An entry's body, with what is needed to interpret it.
struct Body<'a> {
    entry: &'a Entry,
    nodes: &'a Nodes,
    /// See [`forwarding_peers`].
    peer: Option<Server>,
}

impl Body<'_> {
    fn event(&self, action: Action) -> Option<Event> {
        match (action, self.nodes.of(self.entry)) {
            (SystemReady, Node::Run) => Some(Event::SystemReady {}),
            (KvslibStart, Node::Client(own)) => {
                Some(Event::KvslibStart { client_id: self.own_client(own)? })
            }
            (KvslibStop, Node::Client(own)) => {
                Some(Event::KvslibStop { client_id: self.own_client(own)? })
            }
            (ServerFail, Node::Server(_)) => {
                let server_id = self.server(&["FailedServerId", "ServerId"])?;
                Some(Event::ServerFail { server_id })
            }
            (_, Node::Server(own)) => match action.trace() {
                Trace::Ltrace => self.log_event(action),
                Trace::Ktrace => self.operation_event(action),
                _ => self.server_event(action, own),
            },
            _ => None,
        }
    }

    /// Converts the events of starts and elections.
    fn server_event(&self, action: Action, own_server: Server) -> Option<Event> {
        let server_id = match self.entry.text("ServerId") {
            Some(id) => self.nodes.server(&id)?,
            None => own_server,
        };
        let term = self.number(&["Term"]);
        let candidate = self.server(&["CandidateServerId", "CandidateId"]);
        Some(match action {
            ServerStart => Event::ServerStart { server_id },
            ServerJoining => Event::ServerJoining { server_id },
            ServerJoined => Event::ServerJoined { server_id },
            CoordFail => Event::CoordFail { server_id },
            Proposal => Event::Proposal { server_id, term: term? },
            VoteRequest => Event::VoteRequest { server_id, term: term? },
            VoteConfirm => {
                Event::VoteConfirm { server_id, candidate_server_id: candidate?, term: term? }
            }
            VoteReject => {
                let candidate_server_id = candidate?;
                Event::VoteReject { server_id, candidate_server_id, term: term?, reason: None }
            }
            ProposalAccepted => Event::ProposalAccepted { server_id, term: term? },
            ProposalRejected => Event::ProposalRejected { server_id, term: term? },
            CoordElected => Event::CoordElected { server_id, term: term? },
            _ => return None,
        })
    }

    fn log_event(&self, action: Action) -> Option<Event> {
        let term = self.number(&["Term"])?;
        let leader = self.server(&["To", "LeaderId", "CoordId"]);
        Some(match action {
            AppendEntry => {
                let prev_index = self.number(&["PrevIndex", "PrevLogIndex"])?;
                Event::AppendEntry {
                    to: self.server(&["To", "FollowerId"])?,
                    term,
                    prev_index,
                    prev_term: self.number(&["PrevTerm", "PrevLogTerm"])?,
                    entries: self.entries_after(prev_index)?,
                    leader_commit: self.number(&["LeaderCommit"])?,
                }
            }
            AppendConfirm => {
                let match_index = self.number(&["MatchIndex"])?;
                Event::AppendConfirm { to: leader?, term, match_index }
            }
            AppendReject => Event::AppendReject { to: leader?, term },
            _ => {
                let index = self.number(&["Index"])?;
                let entry_term = self.number(&["EntryTerm"])?;
                let operation = operation_digest(&self.entry.body)?;
                if action == CoordCommit {
                    Event::CoordCommit { term, index, entry_term, operation }
                } else {
                    Event::ServerCommit { term, index, entry_term, operation }
                }
            }
        })
    }

    fn operation_event(&self, action: Action) -> Option<Event> {
        let client_id = self.nodes.client(&self.entry.text("ClientId")?)?;
        let op = Op { client_id, op_id: self.number(&["OpId"])? };
        Some(match action {
            PutRecvd => Event::PutRecvd { op },
            GetRecvd => Event::GetRecvd { op },
            PutFwd => Event::PutFwd { op, to: self.peer? },
            GetFwd => Event::GetFwd { op, to: self.peer? },
            PutFwdRecvd => Event::PutFwdRecvd { op, from: self.peer? },
            GetFwdRecvd => Event::GetFwdRecvd { op, from: self.peer? },
            PutResult => Event::PutResult { op, outcome: self.outcome(Some(KvOutcome::Done {}))? },
            GetResult => {
                let value = self.entry.text("Value").map(|value| KvOutcome::Value { value });
                Event::GetResult { op, outcome: self.outcome(value)? }
            }
            _ => return None,
        })
    }

    fn outcome(&self, success: Option<KvOutcome>) -> Option<KvOutcome> {
        if self.entry.is_error() { Some(KvOutcome::Unknown {}) } else { success }
    }

    /// Returns `own`, unless the body names another client that shares the tracer.
    fn own_client(&self, own: u32) -> Option<u32> {
        match self.entry.text("ClientId") {
            Some(id) if self.nodes.client(&id) != Some(own) => None,
            _ => Some(own),
        }
    }

    /// Returns the body's log entries, numbered from `prev_index + 1`.
    fn entries_after(&self, prev_index: u64) -> Option<Vec<EntryId>> {
        let entries = field(&self.entry.body, &["Entries"])?;
        // Go writes an empty slice as null.
        let entries = if entries.is_null() { &Vec::new() } else { entries.as_array()? };

        let mut ids = Vec::new();
        for (offset, entry) in (1..).zip(entries) {
            let term = field(entry, &["Term"])?.as_u64()?;
            ids.push(EntryId(prev_index.checked_add(offset)?, term, operation_digest(entry)?));
        }
        Some(ids)
    }

    fn number(&self, names: &[&str]) -> Option<u64> {
        field(&self.entry.body, names)?.as_u64()
    }

    fn server(&self, names: &[&str]) -> Option<Server> {
        self.nodes.server(&names.iter().find_map(|name| self.entry.text(name))?)
    }
}

/// Returns the digest of the operation in a log entry or a commit; 0 for a no-op.
fn operation_digest(object: &Value) -> Option<u64> {
    let operation = field(object, &["Operation", "Command"])?;
    Some(if operation.is_null() { 0 } else { xxh3_64(operation.to_string().as_bytes()) })
}
