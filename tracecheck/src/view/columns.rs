//! Stores the records as columns of small numbers, with one entry per record.
//!
//! Phrases, fields and states repeat often, so each is stored once and the columns contain its
//! number.

use super::clients::MentionedOperations;
use crate::answers::Inquiry;
use crate::fields;
use crate::messages::steps;
use indexmap::IndexSet;
use rustc_hash::FxBuildHasher;
use serde::{Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;
use tracecheck_judge::placement::{Placement, placement};
use tracecheck_schema::{Header, Node, Record, Role, Server, Stamp, State};

/// Distinct values, numbered in order of appearance.
#[derive(Debug)]
pub(super) struct Interner<T>(IndexSet<T, FxBuildHasher>);

impl<T> Default for Interner<T> {
    fn default() -> Self {
        Interner(IndexSet::default())
    }
}

impl<T: Hash + Eq> Interner<T> {
    pub(super) fn intern(&mut self, value: T) -> u32 {
        let (index, _) = self.0.insert_full(value);
        u32::try_from(index).unwrap_or(u32::MAX)
    }
}

impl<T: Serialize> Serialize for Interner<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(&self.0)
    }
}

/// A server's view: term, role, vote, leader and commit index. Servers are numbers, with 0 for
/// none. It becomes a JSON array, which keeps a page small.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub(super) struct ServerView(u64, u8, u8, u8, u64);

impl From<State> for ServerView {
    fn from(state: State) -> Self {
        let number = |server: Option<Server>| server.map_or(0, |Server(number)| number);
        let role = match state.role {
            Role::Follower => 0,
            Role::PreCandidate => 1,
            Role::Candidate => 2,
            Role::Leader => 3,
        };
        ServerView(
            state.term,
            role,
            number(state.voted_for),
            number(state.leader_id),
            state.commit_index,
        )
    }
}

/// All nodes that record events or have events attributed to them.
#[derive(Debug, Serialize)]
pub(super) struct Nodes {
    /// The nodes that have a lane: clients first, then servers.
    pub(super) lanes: Vec<Node>,
    others: Vec<Node>,
}

impl Nodes {
    pub(super) fn new(records: &[Record], servers: &[Server]) -> Nodes {
        let mut all: BTreeSet<Node> = servers.iter().map(|server| Node::from(*server)).collect();
        for record in records {
            all.insert(record.at.node);
            if let Placement::Column(node) = placement(record) {
                all.insert(node);
            }
        }

        let (others, mut lanes): (Vec<Node>, Vec<Node>) =
            all.into_iter().partition(|node| matches!(node, Node::Run | Node::Net));
        lanes.sort_by_key(|node| matches!(node, Node::Server(_)));
        Nodes { lanes, others }
    }

    /// Returns the index of a node's lane.
    pub(super) fn lane(&self, node: Node) -> Option<usize> {
        self.lanes.iter().position(|other| *other == node)
    }

    /// Returns a node's number: the lanes come first, then the other nodes.
    fn number(&self, node: Node) -> usize {
        match self.lane(node) {
            Some(lane) => lane,
            None => {
                self.lanes.len() + self.others.iter().position(|other| *other == node).unwrap_or(0)
            }
        }
    }
}

/// All records, column by column.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Columns {
    /// The node that recorded it and its lane, as an index into `places`.
    place: Vec<u32>,
    /// Nanoseconds since the previous record.
    time: Vec<i64>,
    action: Vec<u8>,
    phrase: Vec<u32>,
    body: Vec<u32>,
    /// The server's view at that time, as a one-based index into `beliefs`, or 0 if the record has
    /// no state.
    belief: Vec<u32>,
    /// The distance back to its cause, in records, or 0 if the cause is not on the page.
    cause: Vec<u32>,
    /// The operations that it refers to, as a one-based index into the `sets` of `ClientData`, or 0
    /// for none.
    about: Vec<u32>,
    /// The distance back to the first record of its step.
    step: Vec<usize>,
    /// 1 if it belongs to a heartbeat.
    heartbeat: Vec<u8>,
    /// Pairs of a node's number and a lane. A record that spans all lanes has none.
    places: Interner<(usize, Option<usize>)>,
    phrases: Interner<String>,
    bodies: Interner<String>,
    beliefs: Interner<ServerView>,
    /// Records whose stamps do not directly follow their node's previous stamp: index, incarnation
    /// and sequence number.
    jumps: Vec<(usize, u32, u64)>,
}

impl Columns {
    pub(super) fn new(
        header: &Header,
        records: &[Record],
        inquiry: &Inquiry<'_>,
        nodes: &Nodes,
        mentioned: &mut MentionedOperations,
    ) -> Columns {
        let mut columns = Columns::default();
        let mut last_stamps = BTreeMap::new();
        let mut previous_ns = 0;
        for (index, (record, cause)) in records.iter().zip(&inquiry.causes).enumerate() {
            // Where and when it happened.
            let Stamp { node, inc, seq } = record.at;
            let lane = match placement(record) {
                Placement::Column(node) => nodes.lane(node),
                Placement::Row => None,
            };
            columns.place.push(columns.places.intern((nodes.number(node), lane)));
            columns.time.push(record.t_ns.cast_signed().wrapping_sub(previous_ns));
            previous_ns = record.t_ns.cast_signed();

            // What happened, and the resulting state.
            columns.action.push(record.event.action() as u8);
            columns.phrase.push(columns.phrases.intern(inquiry.phrase(index)));
            columns.body.push(columns.bodies.intern(format_body(record, inquiry)));
            let belief = columns.intern_belief(record.state);
            columns.belief.push(belief);

            // What it refers to.
            let distance = cause.map_or(0, |cause| index - cause);
            columns.cause.push(u32::try_from(distance).unwrap_or(0));
            columns.about.push(mentioned.intern_set(inquiry.subjects.ops(&record.event)));

            // Store the stamp only if it does not follow from the node's previous one.
            let previous = last_stamps.insert(node, record.at);
            if previous != Some(Stamp { node, inc, seq: seq.wrapping_sub(1) }) {
                columns.jumps.push((index, inc, seq));
            }
        }
        let steps = steps(header, records).into_iter().enumerate();
        columns.step = steps.map(|(index, first)| index - first).collect();
        columns.heartbeat = inquiry.heartbeats().into_iter().map(u8::from).collect();
        columns
    }

    /// Adds a state to `beliefs`, and returns its number in the `belief` column.
    pub(super) fn intern_belief(&mut self, state: Option<State>) -> u32 {
        match state {
            Some(state) => self.beliefs.intern(state.into()) + 1,
            None => 0,
        }
    }
}

/// Returns the fields of a record's body, one per line: the name, a tab, and the value.
fn format_body(record: &Record, inquiry: &Inquiry<'_>) -> String {
    let fields = fields::describe(&record.event, &inquiry.subjects);
    let lines: Vec<String> =
        fields.iter().map(|(name, value)| format!("{name}\t{value}")).collect();
    lines.join("\n")
}
