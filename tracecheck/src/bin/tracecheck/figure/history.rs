//! The clients' history: a row for each client, and a bar from each operation's call to its return.
//! Bars overlap exactly if the operations did, but their lengths are not to scale.

use super::Selection;
use super::svg::{Anchor, Canvas, Color, Point, Stroke, label_size, wrap};
use crate::questions::Run;
use anyhow::{bail, ensure};
use std::collections::BTreeMap;
use tracecheck::schema::{Event, KitEvent, KvOutcome, Node, Op, Record, Stamp};

const MAX_WIDTH: i32 = 1_100;
const MAX_ROWS: usize = 8;
const MAX_LABEL_WIDTH: i32 = 220;
const LEFT: i32 = 60;
/// The distance between two consecutive calls or returns.
const STEP: i32 = 24;
const MIN_BAR_WIDTH: i32 = 130;

struct Operation {
    client: Node,
    call: String,
    outcome: String,
    /// The positions of its records. One with an unknown outcome may take effect at any later time,
    /// so it counts as not having returned.
    invoked: usize,
    returned: Option<usize>,
}

impl Operation {
    fn lines(&self) -> Vec<String> {
        let outcome = format!("→ {}", self.outcome);
        [wrap(&self.call, MAX_LABEL_WIDTH), wrap(&outcome, MAX_LABEL_WIDTH)].concat()
    }
}

/// What connects a return with its call.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Id {
    KeyValue(Op),
    /// The record of a project's call.
    Project(Stamp),
}

enum Step {
    Call(Node, String),
    Return { text: String, is_known: bool },
}

fn step_of(record: &Record) -> Option<(Id, Step)> {
    let at = record.at;
    Some(match &record.event {
        Event::Invoke { op, call } => {
            (Id::KeyValue(*op), Step::Call(Node::Client(op.client_id), call.to_string()))
        }
        Event::Return { op, outcome } => {
            let is_known = !matches!(outcome, KvOutcome::Unknown {});
            (Id::KeyValue(*op), Step::Return { text: outcome.to_string(), is_known })
        }
        other => match KitEvent::decode(other)? {
            KitEvent::Operation { text, invocation: None, .. } => {
                let call = text.strip_prefix("invokes ").unwrap_or(&text);
                (Id::Project(at), Step::Call(at.node, call.to_owned()))
            }
            KitEvent::Operation { text, invocation: Some(seq), .. } => {
                let is_known = !text.ends_with("has an unknown outcome");
                (Id::Project(Stamp { seq, ..at }), Step::Return { text, is_known })
            }
            _ => return None,
        },
    })
}

/// Returns the selected operations that overlap the stretch.
fn select(run: &Run, selection: &Selection<'_>) -> Vec<Operation> {
    let mut operations = Vec::new();
    let mut indexes: BTreeMap<Id, usize> = BTreeMap::new();
    for (position, record) in run.records.iter().enumerate() {
        match step_of(record) {
            Some((id, Step::Call(client, call))) if selection.is_before_end(record) => {
                indexes.insert(id, operations.len());
                let outcome = "no result".to_owned();
                operations.push(Operation {
                    client,
                    call,
                    outcome,
                    invoked: position,
                    returned: None,
                });
            }
            Some((id, Step::Return { text, is_known })) => {
                let Some(index) = indexes.remove(&id) else { continue };
                // A project's record repeats the call.
                let operation = &mut operations[index];
                let text = text.strip_prefix(&format!("{} ", operation.call)).unwrap_or(&text);
                operation.outcome = text.strip_prefix("returns ").unwrap_or(text).to_owned();
                operation.returned = is_known.then_some(position);
            }
            _ => {}
        }
    }
    operations.retain(|operation| {
        let label = format!("{} {}", operation.call, operation.outcome);
        operation.returned.is_none_or(|position| selection.is_after_start(&run.records[position]))
            && selection.includes_node(operation.client)
            && selection.includes_label(&label)
    });
    operations
}

/// Returns where each call and return is, by position, and where the bars without a return end.
fn place(operations: &[Operation]) -> (BTreeMap<usize, i32>, i32) {
    // For a return, the operation whose label must fit before it.
    let mut ends: BTreeMap<usize, Option<&Operation>> = BTreeMap::new();
    for operation in operations {
        ends.insert(operation.invoked, None);
        ends.extend(operation.returned.map(|position| (position, Some(operation))));
    }

    let mut places = BTreeMap::new();
    let min_end = |places: &BTreeMap<usize, i32>, operation: &Operation| {
        places[&operation.invoked] + label_size(&operation.lines()).x.max(MIN_BAR_WIDTH)
    };
    let mut x = LEFT - STEP;
    for (position, returning) in ends {
        x = returning
            .map_or(0, |operation| min_end(&places, operation))
            .max(x.saturating_add(STEP));
        places.insert(position, x);
    }
    let unfinished = operations.iter().filter(|operation| operation.returned.is_none());
    let end = unfinished.map(|operation| min_end(&places, operation)).fold(x + STEP, i32::max);
    (places, end)
}

/// Returns a row for each client, and a further one whenever its operations overlap.
fn rows<'a>(operations: &'a [Operation], clients: &[Node]) -> Vec<Vec<&'a Operation>> {
    let mut rows: Vec<Vec<&Operation>> = Vec::new();
    for client in clients {
        let first_row = rows.len();
        for operation in operations.iter().filter(|operation| operation.client == *client) {
            let has_ended =
                |last: &&Operation| last.returned.is_some_and(|end| end < operation.invoked);
            match rows[first_row..].iter_mut().find(|row| row.last().is_some_and(has_ended)) {
                Some(row) => row.push(operation),
                None => rows.push(vec![operation]),
            }
        }
    }
    rows
}

pub(super) fn draw(run: &Run, selection: &Selection<'_>) -> anyhow::Result<Canvas> {
    let operations = select(run, selection);
    ensure!(
        !operations.is_empty(),
        "no client operation matches these options. For other events, use --for diagram"
    );
    let count = operations.len();
    let clients = selection.lanes(operations.iter().map(|operation| operation.client));
    // Each operation takes at least two steps, so a long history is refused without a layout.
    let could_fit = count <= (MAX_WIDTH / STEP) as usize;
    let layout = could_fit.then(|| (rows(&operations, &clients), place(&operations)));
    let layout = layout.filter(|(rows, (_, end))| rows.len() <= MAX_ROWS && *end <= MAX_WIDTH);
    let Some((rows, (places, end))) = layout else {
        bail!(
            "the stretch is too large to read: its {count} operations do not fit on a page. Narrow \
             it with --from, --to, --node, --only or --hide"
        );
    };

    let heights = operations.iter().map(|operation| label_size(&operation.lines()).y);
    let bar_height = heights.max().unwrap_or(0) + 4;
    let row_y = |row: usize| 16 + bar_height / 2 + row as i32 * (bar_height + 14);
    let axis_y = row_y(rows.len()) - bar_height / 2 + 10;
    let mut canvas = Canvas::new(end + 16, axis_y + 22);
    canvas.text(Point { x: 14, y: axis_y }, Anchor::Start, Color::Faint, "time");
    let axis = Stroke::solid(Color::Faint, 1);
    canvas.arrow(Point { x: LEFT, y: axis_y }, Point { x: end, y: axis_y }, axis);

    for (index, row) in rows.iter().enumerate() {
        let y = row_y(index);
        canvas.bold_text(Point { x: 14, y }, Anchor::Start, &row[0].client.to_string());
        canvas.line(Point { x: LEFT, y }, Point { x: end, y }, Stroke::dashed(Color::Faint, 1));
        for operation in row {
            let left = places[&operation.invoked];
            let (right, stroke) = match &operation.returned {
                Some(position) => (places[position], Stroke::solid(Color::Ink, 2)),
                None => (end, Stroke::dashed(Color::Ink, 2)),
            };
            let corner = Point { x: left, y: y - bar_height / 2 };
            let fill = Color::Tint(1);
            canvas.rectangle(corner, Point { x: right - left, y: bar_height }, fill, stroke);
            let centre = Point { x: (left + right) / 2, y };
            canvas.lines(centre, Color::Ink, &operation.lines());
        }
    }
    Ok(canvas)
}
