//! Writes the kit's records of a run as the steps that another Raft would have recorded.
//!
//! Only facts are copied. Decisions, elections and commits are left for `tracecheck` to derive.

use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use tracecheck::schema::{
    Action, Durability, EntryId, Event, Header, Index, Kind, Record, Says, Server, Stamp, State,
    Term,
};

/// Returns the run as lines of steps. Returns `None` if it has groups, servers that the test plays,
/// or no server at all.
pub(super) fn to_steps(header: &Header, records: &[Record]) -> Option<String> {
    let has = |action: Action| records.iter().any(|record| record.event.action() == action);
    if !header.scripted.is_empty() || has(Action::GroupFormed) || !has(Action::ServerStart) {
        return None;
    }

    let mut converter = Converter::default();
    for record in records {
        converter.add(header, record);
    }
    let line = |step: &Step| serde_json::to_string(step).expect("a step is valid JSON") + "\n";
    Some(converter.steps.iter().map(line).collect())
}

/// A line, as `labs/book/src/steps.md` describes it.
#[derive(Default, Serialize)]
struct Step {
    server: Option<Server>,
    incarnation: u32,
    step: u64,
    time: f64,
    voters: Option<Vec<Server>>,
    durability: Option<Durability>,
    state: Value,
    timeout: bool,
    received: Option<String>,
    snapshot: Option<Value>,
    writes: Vec<Value>,
    compacted: Option<Index>,
    synced: Option<Value>,
    applied: Vec<Value>,
    sent: Vec<Value>,
    /// Whether the core has returned, so that only messages can still follow.
    #[serde(skip)]
    has_returned: bool,
}

/// The configurations in entries, by index and term.
type Configs = BTreeMap<(Index, Term), Value>;

#[derive(Default)]
struct Converter {
    steps: Vec<Step>,
    servers: BTreeMap<Server, Incarnation>,
    configs: Configs,
}

/// What a server has done since its start.
#[derive(Default)]
struct Incarnation {
    step_count: u64,
    state: Option<State>,
    /// The configuration in use, once it has changed.
    config: Option<Value>,
    /// The AppendEntries that have not been sent, by receiver and term, oldest first.
    unsent: BTreeMap<(Server, Term), VecDeque<Value>>,
    /// The IDs of the requests without a reply, by sender. The driver replies in this order.
    unanswered: BTreeMap<Server, VecDeque<String>>,
}

impl Converter {
    fn add(&mut self, header: &Header, record: &Record) {
        // The driver records syncs and messages between the core's steps, and thus without a state.
        let Some(server) = record.server() else { return };
        let is_from_driver = matches!(record.event, Event::Durable { .. } | Event::Send { .. });
        if record.state.is_none() && !is_from_driver {
            return;
        }
        if record.event.action() == Action::ServerStart {
            self.servers.insert(server, Incarnation::default());
        }
        if self.begins_step(server, record) {
            self.begin_step(header, server, record);
        }

        let own = self.servers.entry(server).or_default();
        let step = self.steps.last_mut().expect("a step has begun");
        step.add_storage(&record.event, &mut self.configs);
        step.add_message(record, own, &self.configs);
        match &record.event {
            Event::CoordFail { .. } => step.timeout = true,
            Event::ConfigChange { voters, voters_outgoing, learners } => {
                own.config = Some(config(voters, voters_outgoing, learners));
                step.state["config"] = json!(own.config);
            }
            _ => {}
        }
        step.has_returned |= is_from_driver || record.event.action() == Action::ServerJoining;
    }

    /// Whether a record is the first of its step. Records do not mark that, so two steps that leave
    /// the same state at the same time may become one.
    fn begins_step(&self, server: Server, record: &Record) -> bool {
        let (Some(step), Some(own)) = (self.steps.last(), self.servers.get(&server)) else {
            return true;
        };
        let is_input = matches!(
            record.event.action(),
            Action::ServerStart
                | Action::Recv
                | Action::CoordFail
                | Action::SnapshotTaken
                | Action::Durable
        );
        // Within one step, a compaction counts as following the snapshot.
        let is_late = record.event.action() == Action::SnapshotWrite && step.compacted.is_some();
        is_input
            || is_late
            || step.server != Some(server)
            || step.time != seconds(record)
            || (record.state.is_some() && (step.has_returned || record.state != own.state))
    }

    fn begin_step(&mut self, header: &Header, server: Server, record: &Record) {
        let own = self.servers.entry(server).or_default();
        own.step_count += 1;
        own.state = record.state.or(own.state);

        let is_start = own.step_count == 1;
        let state = own.state.map(|state| {
            json!({
                "term": state.term, "role": state.role, "votedFor": state.voted_for,
                "leader": state.leader_id, "commitIndex": state.commit_index,
                "lastIndex": state.last_index, "lastTerm": state.last_term, "config": own.config,
            })
        });
        self.steps.push(Step {
            server: Some(server),
            incarnation: record.at.inc,
            step: own.step_count,
            time: seconds(record),
            voters: is_start.then(|| header.voters.clone()),
            durability: is_start.then_some(header.durability),
            state: state.unwrap_or_default(),
            ..Step::default()
        });
    }
}

impl Step {
    /// Adds what an event shows about the log, the disk or the service.
    fn add_storage(&mut self, event: &Event, configs: &mut Configs) {
        match event {
            Event::ConfigEntry { index, entry_term, voters, voters_outgoing, learners } => {
                configs.insert((*index, *entry_term), config(voters, voters_outgoing, learners));
            }
            Event::Restored { snap_index, snap_term, entries: restored, .. } => {
                self.snapshot = Some(json!({ "index": snap_index, "term": snap_term }));
                let entries = entries(restored, configs);
                self.writes.push(json!({ "from": snap_index + 1, "entries": entries }));
            }
            // The state shows a write of the term and the vote, which has 0 as its `from`.
            Event::LogWrite { from: from @ 1.., entries: written, .. } => {
                self.writes.push(json!({ "from": from, "entries": entries(written, configs) }));
            }
            Event::SnapshotWrite { index, term, digest } => {
                self.snapshot = Some(json!({ "index": index, "term": term, "digest": digest }));
            }
            Event::LogCompact { upto } => self.compacted = self.compacted.max(Some(*upto)),
            Event::Durable { term, voted_for, last_index, last_term, snap_index } => {
                self.synced = Some(json!({
                    "term": term, "votedFor": voted_for, "lastIndex": last_index,
                    "lastTerm": last_term, "snapshotIndex": snap_index,
                }));
            }
            Event::Apply { index, operation } => {
                self.applied.push(json!({ "index": index, "command": operation }));
            }
            Event::SnapshotInstalled { index, term, digest } => {
                let snapshot = json!({ "index": index, "term": term, "digest": digest });
                self.applied.push(json!({ "snapshot": snapshot }));
            }
            _ => {}
        }
    }

    /// Adds what a record shows about a message.
    fn add_message(&mut self, record: &Record, own: &mut Incarnation, configs: &Configs) {
        match record.event {
            Event::Recv { kind, from, .. } => {
                self.received = record.cause.map(message_id);
                if !kind.is_reply() {
                    own.unanswered.entry(from).or_default().extend(self.received.clone());
                }
            }
            Event::AppendEntry {
                to,
                term,
                prev_index,
                prev_term,
                leader_commit,
                entries: ref sent,
            } => {
                own.unsent.entry((to, term)).or_default().push_back(json!({
                    "type": "AppendEntries", "prevLogIndex": prev_index, "prevLogTerm": prev_term,
                    "entries": entries(sent, configs), "leaderCommit": leader_commit,
                }));
            }
            Event::Send { kind, to, term, says, .. } => {
                let mut message = own.take_contents(kind, to, term, says);
                message["id"] = json!(message_id(record.at));
                message["term"] = json!(term);
                if !kind.is_reply() {
                    message["to"] = json!(to);
                }
                self.sent.push(message);
            }
            _ => {}
        }
    }
}

impl Incarnation {
    /// Returns the type of a message that is being sent, and the fields of that type.
    fn take_contents(&mut self, kind: Kind, to: Server, term: Term, says: Option<Says>) -> Value {
        match (kind, says) {
            (Kind::PreVoteRequest, _) => json!({ "type": "PreVote" }),
            (Kind::VoteRequest, _) => json!({ "type": "RequestVote" }),
            (Kind::TimeoutNowRequest, _) => json!({ "type": "TimeoutNow" }),
            (Kind::AppendRequest, _) => {
                self.unsent.entry((to, term)).or_default().pop_front().unwrap_or_default()
            }
            (_, Some(Says::Chunk { upto, .. })) => {
                json!({ "type": "InstallSnapshot", "lastIncludedIndex": upto })
            }
            _ => {
                let request = self.unanswered.entry(to).or_default().pop_front();
                let ok =
                    matches!(says, Some(Says::Granted(true) | Says::Agree(_) | Says::Installed));
                json!({ "type": "Reply", "request": request, "ok": ok })
            }
        }
    }
}

fn seconds(record: &Record) -> f64 {
    record.t_ns as f64 / 1e9
}

/// Identifies a message by its Send.
fn message_id(Stamp { node, inc, seq }: Stamp) -> String {
    format!("{node}-{inc}-{seq}")
}

fn config(voters: &[Server], outgoing: &[Server], learners: &[Server]) -> Value {
    json!({ "voters": voters, "outgoing": outgoing, "learners": learners })
}

fn entries(ids: &[EntryId], configs: &Configs) -> Vec<Value> {
    let entry = |&EntryId(index, term, operation): &EntryId| {
        let command = (operation != 0).then_some(operation);
        json!({ "term": term, "command": command, "config": configs.get(&(index, term)) })
    };
    ids.iter().map(entry).collect()
}
