//! A page's data, as a single JSON object.

use super::View;
use super::answers::AnswerData;
use super::clients::{ClientData, MentionedOperations};
use super::columns::{Columns, Nodes};
use super::logs::Change;
use super::protocol;
use super::shards::ShardData;
use super::summary::Summary;
use crate::answers::Inquiry;
use crate::answers::fault_periods::FaultPeriod;
use crate::messages::LostMessage;
use crate::story::shard_of_failure;
use serde::Serialize;
use std::collections::BTreeMap;
use tracecheck_schema::{Action, Durability, Index, Node, Record, Term, Trace};

/// A page's data. The page must not trust the strings in it, because a trace can come from any
/// source.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Data {
    file: String,
    run: String,
    seed: Option<String>,
    kit: String,
    /// Whether a write must reach the disk before it counts.
    disks: bool,
    nodes: Nodes,
    /// The original names of the nodes of a DistributedClocks log.
    names: BTreeMap<Node, String>,
    /// The lanes of servers simulated by the test.
    scripted: Vec<usize>,
    /// The number of events omitted before and after the ones on the page.
    left_out: (u64, u64),
    /// Why the trace could not be read completely.
    cut: Option<String>,
    /// The time of the first event in nanoseconds, or its line number.
    start: u64,
    lines: bool,
    verdict: Summary,
    actions: Vec<(&'static str, &'static str)>,
    /// The name and the meaning of each family of events.
    families: Vec<(&'static str, &'static str)>,
    answers: AnswerData,
    records: Columns,
    /// Messages that never arrived: the index of the send record, the index of the loss record, and
    /// the receiver's lane.
    gone: Vec<(usize, Option<usize>, Option<usize>)>,
    /// For each lane, the server's view before the first event, numbered as in the records'
    /// `belief`.
    before: Vec<u32>,
    /// For each lane, the changes to the server's log.
    logs: Vec<Vec<Change>>,
    /// The log contents that changes refer to by number. Each lists the first index and the term of
    /// every run of entries with the same term.
    runs: Vec<Vec<(Index, Term)>>,
    faults: Vec<(usize, FaultPeriod)>,
    /// For each record inside a span, its index and that of the outermost SpanStart on the page.
    spans: Vec<(usize, usize)>,
    /// For each Published record, its index, and the fields as text.
    published: Vec<(usize, Vec<(String, String)>)>,
    clients: ClientData,
    shards: ShardData,
}

impl Data {
    pub(super) fn new(view: View, file: &str, cut: Option<&str>, has_seed: bool) -> Data {
        let View {
            header,
            verdicts,
            violations,
            records,
            left_out,
            mut servers,
            clients,
            shards,
            options,
            names,
            comparison,
            ..
        } = view;
        let records: Vec<Record> = records.into();
        let nodes = Nodes::new(&records, &header.servers);
        for (index, record) in records.iter().enumerate() {
            servers.logs.add(index, record);
        }
        let inquiry = Inquiry::after(servers.background, &header, &records, options.lines);
        let mut mentioned = MentionedOperations::default();
        let mut columns = Columns::new(&records, &inquiry, &nodes, &mut mentioned);
        let lost_row = |message: &LostMessage| (message.sent, message.lost, nodes.lane(message.to));
        let before = nodes.lanes.iter().map(|node| servers.states.get(node));
        let before = before.map(|state| state.map_or(0, |state| columns.belief(*state))).collect();
        let (mut logs, runs) = servers.logs.finish();
        let take_log =
            |node: &Node| node.server().and_then(|server| logs.remove(&server)).unwrap_or_default();
        let fault_row =
            |period: &FaultPeriod| Some((nodes.lane(period.server.into())?, period.clone()));
        let focus = violations
            .first()
            .and_then(|first| shard_of_failure(&records, &first.witnesses, &first.sentence));
        Data {
            shards: shards.data(&nodes, (left_out.0, records.len() as u64), focus),
            file: file.to_owned(),
            run: header.run.name.clone(),
            // A string, because seeds can exceed JavaScript's safe integer range.
            seed: has_seed.then(|| header.run.seed.to_string()),
            kit: header.kit.clone(),
            disks: header.durability == Durability::Real,
            scripted: header
                .scripted
                .iter()
                .filter_map(|server| nodes.lane((*server).into()))
                .collect(),
            left_out,
            cut: cut.map(str::to_owned),
            start: records.first().map_or(0, |record| record.t_ns),
            lines: options.lines,
            verdict: Summary::new(&verdicts, &violations, &records),
            actions: Action::ALL
                .iter()
                .map(|action| (action.name(), action.trace().name()))
                .collect(),
            families: Trace::ALL.iter().map(|family| (family.name(), family.contents())).collect(),
            answers: AnswerData::new(&inquiry, &records, comparison),
            gone: inquiry.lost_messages.iter().map(lost_row).collect(),
            before,
            spans: protocol::outermost_spans(&records),
            published: protocol::published_fields(&records),
            logs: nodes.lanes.iter().map(take_log).collect(),
            runs,
            faults: inquiry.faults.iter().filter_map(fault_row).collect(),
            clients: clients.data(
                mentioned,
                verdicts.get("K6"),
                (left_out.0, records.len() as u64),
            ),
            records: columns,
            names,
            nodes,
        }
    }
}
