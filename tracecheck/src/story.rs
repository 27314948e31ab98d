//! The history of one shard across all groups: who owned it, when it was frozen, copied and
//! deleted, and which requests reached the wrong group.
//!
//! Each log entry appears once, when its group first executes it. A table with a column for each
//! server would repeat it for every replica, and would not fit on a screen.

use crate::Witness;
use crate::columns::{format_seconds, wrap};
use crate::phrase::{format_shards, phrase};
use std::collections::BTreeMap;
use tracecheck_judge::shards::{EntryKind, Shards, Transition, find};
use tracecheck_judge::wording::{ellipsize, escape_control};
use tracecheck_schema::{
    Event, GroupId, KvOutcome, Layout, Node, Record, SHARDS, Shard, ShardStatus, Stamp, shard_of,
};

/// Returns the shard that an event names, or that its key belongs to.
pub fn shard_in(event: &Event) -> Option<Shard> {
    match event {
        Event::Invoke { call, .. } | Event::Executed { call, .. } => Some(shard_of(call.key())),
        Event::ShardCommand { shard, .. }
        | Event::ShardState { shard, .. }
        | Event::WrongGroup { shard, .. }
        | Event::ShardSend { shard, .. }
        | Event::ShardRecv { shard, .. } => Some(*shard).filter(|shard| *shard < SHARDS),
        _ => None,
    }
}

/// How much a line matters. If a story is too long, the least important lines are omitted first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Weight {
    /// An operation, or a command that changed nothing.
    Detail,
    /// A change of the shard's owner or status.
    Move,
    Witness,
}

struct Line {
    t_ns: u64,
    node_name: String,
    text: String,
    weight: Weight,
    notes: Vec<String>,
    /// The number of consecutive times that this happened.
    repeat_count: u32,
}

/// Collects the story of a shard from the records of a run, which must arrive with causes first.
pub struct Story {
    shard: Shard,
    shards: Shards,
    notes: BTreeMap<Stamp, Vec<String>>,
    extra_records: Vec<Stamp>,
    /// The notes on an entry whose line is written at the ShardState record that follows it.
    pending: Vec<String>,
    lines: Vec<Line>,
}

impl Story {
    /// Starts the story of a shard. The witnesses always appear in it, with their notes.
    pub fn new(shard: Shard, witnesses: &[Witness]) -> Story {
        let mut notes: BTreeMap<Stamp, Vec<String>> = BTreeMap::new();
        for witness in witnesses {
            notes.entry(witness.at).or_default().push(witness.note.clone());
        }
        Story {
            shard: shard % SHARDS,
            shards: Shards::default(),
            notes,
            extra_records: Vec::new(),
            pending: Vec::new(),
            lines: Vec::new(),
        }
    }

    /// Shows these records too, without notes.
    #[must_use]
    pub fn including(self, extra_records: Vec<Stamp>) -> Story {
        Story { extra_records, ..self }
    }

    /// Adds the next record.
    pub fn push(&mut self, record: &Record) {
        self.shards.observe(record);
        self.pending.extend(self.notes.remove(&record.at).unwrap_or_default());

        // An entry's line is written at the ShardState record that follows it.
        let is_entry = matches!(record.event, Event::Executed { .. } | Event::ShardCommand { .. });
        if is_entry
            && self.shards.member(record).is_some()
            && shard_in(&record.event) == Some(self.shard)
        {
            return;
        }

        let notes = std::mem::take(&mut self.pending);
        let (node_name, text, weight) = match self.describe(record, !notes.is_empty()) {
            Some(line) => line,
            None if notes.is_empty() && !self.extra_records.contains(&record.at) => return,
            None => {
                let node =
                    if let Event::Printed { by, .. } = record.event { by } else { record.at.node };
                (node.to_string(), phrase(record), Weight::Witness)
            }
        };
        let text = escape_control(&text);
        let weight = if notes.is_empty() { weight } else { Weight::Witness };
        self.add_line(Line { t_ns: record.t_ns, node_name, text, weight, notes, repeat_count: 1 });
    }

    /// Appends a line, or counts it if it only repeats the last one.
    fn add_line(&mut self, line: Line) {
        if let Some(last) = self.lines.last_mut()
            && line.notes.is_empty()
            && last.node_name == line.node_name
            && last.text == line.text
        {
            last.repeat_count += 1;
        } else {
            self.lines.push(line);
        }
    }

    /// Returns who did what in this record, if it belongs to the story.
    fn describe(&self, record: &Record, is_witness: bool) -> Option<(String, String, Weight)> {
        let shard = self.shard;
        let node = record.at.node.to_string();
        if let Some(change) = self.shards.transitions.iter().find(|change| change.shard == shard) {
            let (before, after) = change.statuses();
            if change.before.is_none() && after == ShardStatus::Absent && !is_witness {
                return None;
            }
            let weight = if before == after { Weight::Detail } else { Weight::Move };
            let text = describe_entry(&self.shards, record, change);
            return Some((change.group.to_string(), text, weight));
        }

        match &record.event {
            Event::LayoutStored { by, layout } => {
                let (text, moves) = self.describe_layout(layout);
                if moves || is_witness { Some((by.to_string(), text, Weight::Move)) } else { None }
            }
            Event::WrongGroup { op, shard: other, group } if *other == shard => {
                Some((node, format!("finds the wrong owner: {group} refuses {op}"), Weight::Detail))
            }
            Event::ControllerCrash {} | Event::ControllerCut { .. } => {
                Some((node, phrase(record), Weight::Move))
            }
            Event::ShardState { shard: other, holding, .. } if is_witness && *other == shard => {
                let (_, group) = self.shards.member(record)?;
                let change = Transition { group, shard, before: None, after: *holding };
                Some((node, describe_entry(&self.shards, record, &change), Weight::Witness))
            }
            Event::ShardsSaved { index, shards } | Event::ShardsRestored { index, shards }
                if is_witness =>
            {
                let verb = if matches!(record.event, Event::ShardsSaved { .. }) {
                    "creates"
                } else {
                    "restores"
                };
                let text = format!("{verb} a snapshot up to {index}: {}", find(shards, shard));
                Some((node, text, Weight::Witness))
            }
            _ => None,
        }
    }

    /// Describes what a stored layout means for the shard, and returns whether its owner changes.
    fn describe_layout(&self, layout: &Layout) -> (String, bool) {
        let number = layout.latest().number;
        let from = layout.current.owners[self.shard];
        let to = layout.latest().owners[self.shard];

        if layout.next.is_some() {
            let effect = if from == to {
                format!("stays with {to}")
            } else {
                format!("moves from {from} to {to}")
            };
            return (format!("begins configuration {number}: the shard {effect}"), from != to);
        }
        match &self.shards.previous {
            None => (format!("stores configuration {number}: {to} owns the shard"), true),
            Some(previous) => {
                let moves = previous.layout.current.owners[self.shard] != to;
                (format!("completes configuration {number}: {to} owns the shard"), moves)
            }
        }
    }

    /// Whether the records came from a run without groups.
    pub fn is_unsharded(&self) -> bool {
        self.shards.groups().next().is_none()
    }

    /// Renders the story, `width` characters wide. Shows at most `limit` events, but all witnesses.
    pub fn render(&self, width: usize, limit: usize) -> String {
        const MARGIN: usize = 15;
        let mut ranked_indexes: Vec<usize> = (0..self.lines.len()).collect();
        // The most recent events are shown whatever their weight: they lead up to the failure.
        let is_recent = |index: usize| index + limit / 3 >= self.lines.len();
        let weight = |index: usize| self.lines[index].weight;
        ranked_indexes.sort_by_key(|index| {
            (weight(*index) == Weight::Witness, is_recent(*index), weight(*index), *index)
        });
        let witnesses = self.lines.iter().filter(|line| line.weight == Weight::Witness).count();
        let mut selected =
            ranked_indexes.split_off(ranked_indexes.len().saturating_sub(limit.max(witnesses)));
        selected.sort_unstable();

        let omitted = if ranked_indexes.is_empty() {
            String::new()
        } else {
            format!(" ({} events omitted)", ranked_indexes.len())
        };
        let mut out = format!("  seconds      the story of shard {}{omitted}\n", self.shard);
        let available_width = width.saturating_sub(MARGIN).max(20);
        for Line { t_ns, node_name, text, notes, repeat_count: times, .. } in
            selected.into_iter().map(|index| &self.lines[index])
        {
            let marker = if notes.is_empty() { ' ' } else { '>' };
            let text = if *times > 1 { format!("{text} ({times} times)") } else { text.clone() };
            let mut prefix = format!("{marker}{:>8} {node_name:<4}", format_seconds(*t_ns));
            for part in wrap(&text, available_width) {
                out += &format!("{:<MARGIN$}{part}\n", std::mem::take(&mut prefix));
            }
            if notes.is_empty() {
                continue;
            }
            for (number, part) in wrap(&notes.join("; "), available_width - 2).iter().enumerate() {
                let arrow = if number == 0 { "^ " } else { "  " };
                out += &format!("{marker:<MARGIN$}{arrow}{part}\n");
            }
        }
        out
    }
}

/// Describes the entry that caused a transition.
fn describe_entry(shards: &Shards, record: &Record, change: &Transition) -> String {
    let after = change.after;
    match shards.entry(record).map(|entry| &entry.kind) {
        None => format!("starts: the shard is {after}"),
        Some(EntryKind::Operation { op, call, outcome, earlier }) => {
            let call = ellipsize(&call.to_string(), 30);
            match outcome {
                KvOutcome::Failed {} => format!("refuses {op}: {call}"),
                _ if earlier.as_ref().is_some_and(|first| first.outcome == *outcome)
                    && change.before.is_some_and(|before| before.holding == after) =>
                {
                    format!("recognizes a retry of {op}")
                }
                _ => format!("executes {op}: {call}: {}", ellipsize(&outcome.to_string(), 15)),
            }
        }
        Some(EntryKind::Command { from, config, step, reply }) => {
            let is_same = change.before.is_some_and(|before| before.holding == after);
            let effect =
                if is_same { format!("no change, replies {reply}") } else { after.to_string() };
            format!("`{step}` from {from} for configuration {config}: {effect}")
        }
    }
}

/// Describes what the records from position `from` on did to the layout, the shards and the
/// clients' operations.
pub fn describe_step(records: &[Record], from: usize) -> Vec<String> {
    let mut shards = Shards::default();
    let mut controllers = Vec::new();
    let mut lines = Vec::new();
    for (index, record) in records.iter().enumerate() {
        shards.observe(record);
        if matches!(record.event, Event::ControllerStart { .. }) {
            controllers.push(record.at.node);
        }
        if index >= from
            && let Some(line) = step_line(&shards, &controllers, record)
            && !lines.contains(&line)
        {
            lines.push(line);
        }
    }
    lines
}

/// Describes a record that `shards` has just observed, if it belongs to the account of a step.
fn step_line(shards: &Shards, controllers: &[Node], record: &Record) -> Option<String> {
    let node = match record.event {
        Event::ShardState { shard, .. } => {
            let change = shards.transitions.first()?;
            if !matches!(shards.entry(record)?.kind, EntryKind::Command { .. }) {
                return None;
            }
            let entry = describe_entry(shards, record, change);
            return Some(format!("{}  shard {shard}: {entry}", change.group));
        }
        Event::Printed { by, .. } if by != Node::Run => by,
        Event::Crash { server_id } => server_id.into(),
        Event::Return { .. } if !controllers.contains(&record.at.node) => record.at.node,
        Event::LayoutStored { .. }
        | Event::ControllerStart { .. }
        | Event::ControllerCrash {}
        | Event::WrongGroup { .. } => record.at.node,
        _ => return None,
    };
    Some(format!("{node}  {}", phrase(record)))
}

/// Describes each group after these records: its shards, and which of its servers are down. Returns
/// nothing for a run without groups.
pub fn group_states(records: &[Record]) -> Vec<(GroupId, String)> {
    let mut shards = Shards::default();
    let mut is_up = BTreeMap::new();
    for record in records {
        shards.observe(record);
        match record.event {
            Event::ServerStart { server_id } => {
                is_up.insert(server_id, true);
            }
            Event::Crash { server_id } => {
                is_up.insert(server_id, false);
            }
            _ => {}
        }
    }

    let mut states = Vec::new();
    for (group, servers) in shards.groups() {
        let holdings = (0..SHARDS).map(|shard| Some((shard, shards.latest(group, shard)?.holding)));
        let Some(holdings) = holdings.collect::<Option<Vec<_>>>() else { continue };
        let mut description = format_shards(&holdings);

        let stopped = servers.iter().filter(|server| is_up.get(*server) == Some(&false));
        let stopped: String = stopped.map(|server| format!(" {}", Node::from(*server))).collect();
        if !stopped.is_empty() {
            description += &format!("; down:{stopped}");
        }
        states.push((group, description));
    }
    states
}

/// Returns the shard that a failure is about. `message` describes the failure.
pub fn shard_of_failure(records: &[Record], witnesses: &[Witness], message: &str) -> Option<Shard> {
    records.iter().find(|record| {
        matches!(record.event, Event::GroupFormed { .. } | Event::ShardState { .. })
    })?;
    // Records such as a snapshot or a layout cover all shards, so the sentence is asked first.
    let mentioned_shard =
        message.split("shard ").skip(1).find_map(|rest| rest.chars().next()?.to_digit(10));
    let is_shown = |record: &Record| match &record.event {
        _ if witnesses.iter().all(|witness| witness.at != record.at) => None,
        Event::LayoutStored { layout, .. } => (0..SHARDS)
            .find(|shard| layout.current.owners[*shard] != layout.latest().owners[*shard]),
        // The configuration server's key belongs to no shard.
        Event::Invoke { call, .. } | Event::Executed { call, .. } if call.key() == "layout" => None,
        event => shard_in(event),
    };
    mentioned_shard.map(|digit| digit as Shard).or_else(|| records.iter().rev().find_map(is_shown))
}
