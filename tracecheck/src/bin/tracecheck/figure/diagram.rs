//! A space-time diagram: a vertical line for each node, with its events, and an arrow for each
//! message. As in the viewer, rows follow the causal order, and are not to scale.

use super::Selection;
use super::svg::{Anchor, Canvas, Color, Point, Stroke, label_size, wrap};
use crate::questions::Run;
use anyhow::{bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use tracecheck::schema::{Event, Node, Record};
use tracecheck_judge::placement::{Placement, placement};

const MAX_ROWS: usize = 30;
const MAX_LANES: usize = 7;
/// The width that the lanes share, unless there are so many that each gets only the minimum.
const LANES_WIDTH: i32 = 660;
const LANE_WIDTHS: (i32, i32) = (140, 280);
const TIME_WIDTH: i32 = 84;
const HEADER_HEIGHT: i32 = 44;
const ROW_GAP: i32 = 8;
/// The distance between a label's middle and the arrow below it, in addition to half of its height.
const ARROW_OFFSET: i32 = 6;
/// A message that takes longer gets a slanted arrow, even if nothing else happens meanwhile.
const SLOW_NS: u64 = 100_000_000;

/// Something that the diagram shows. Positions are indexes into the run's records.
enum Item {
    Event { node: Node, position: usize, label: String },
    Message(Message),
}

struct Message {
    from: Node,
    to: Node,
    label: String,
    sent: usize,
    fate: Fate,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Arrives(usize),
    Lost,
    /// It is still on its way when the stretch ends, or the trace does not say.
    Unknown,
}

impl Item {
    /// Returns the nodes on whose lanes it appears, each with the position there.
    fn places(&self) -> Vec<(Node, usize)> {
        match *self {
            Item::Event { node, position, .. } => vec![(node, position)],
            Item::Message(Message { from, to, sent, fate: Fate::Arrives(arrival), .. }) => {
                vec![(from, sent), (to, arrival)]
            }
            Item::Message(Message { from, sent, .. }) => vec![(from, sent)],
        }
    }
}

pub(super) fn draw(run: &Run, selection: &Selection<'_>) -> anyhow::Result<Canvas> {
    let items = select(run, selection);
    if items.is_empty() {
        bail!("no event matches these options; `tracecheck log` shows the events and their times");
    }
    let mut nodes = Vec::new();
    for item in &items {
        match item {
            Item::Event { node, .. } => nodes.push(*node),
            Item::Message(message) => nodes.extend([message.from, message.to]),
        }
    }
    let lanes = selection.lanes(nodes);
    ensure!(
        items.len() <= MAX_ROWS,
        "the stretch is too large to read: it has {} events and messages, and a figure holds \
         {MAX_ROWS}. Narrow it with --from, --to, --node, --only or --hide",
        items.len()
    );
    ensure!(
        lanes.len() <= MAX_LANES,
        "the stretch is too large to read: it has {} nodes, and a figure holds {MAX_LANES}. Choose \
         some with --node",
        lanes.len()
    );

    let layout = Layout::new(&run.records, &items, lanes);
    let mut canvas = Canvas::new(layout.width(), layout.height);
    layout.draw_lanes(&mut canvas, &run.records);
    layout.draw_times(&mut canvas, &run.records, selection);
    // Labels come last, so that no arrow crosses one.
    for item in &items {
        if let Item::Message(message) = item {
            layout.draw_arrow(&mut canvas, message);
        }
    }
    for item in &items {
        layout.draw_label(&mut canvas, item, &run.records);
    }
    Ok(canvas)
}

/// Returns the events and messages that the options select. Heartbeats are left out.
fn select(run: &Run, selection: &Selection<'_>) -> Vec<Item> {
    let inquiry = run.inquiry();
    let heartbeats = inquiry.heartbeats();
    let lost = inquiry.lost_messages.iter().filter(|message| message.lost.is_some());
    let lost: BTreeSet<usize> = lost.map(|message| message.sent).collect();
    let mut arrivals: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (position, record) in run.records.iter().enumerate() {
        if let Some(sent) = inquiry.causes[position]
            && is_arrival(&record.event)
            && selection.is_before_end(record)
        {
            arrivals.entry(sent).or_default().push(position);
        }
    }

    let mut items = Vec::new();
    for (position, record) in run.records.iter().enumerate() {
        let Placement::Column(node) = placement(record) else { continue };
        if heartbeats[position]
            || !selection.includes_time(record)
            || !selection.includes_node(node)
        {
            continue;
        }
        let label = label(&inquiry.phrase(position), record, selection);
        if !selection.includes_label(&label) {
            continue;
        }

        let Some(to) = receiver(&record.event).filter(|to| selection.includes_node(*to)) else {
            // An arrow stands for an arrival only if its send is in the figure.
            let send = inquiry.causes[position].map(|sent| &run.records[sent]);
            let has_arrow = is_arrival(&record.event)
                && send.is_some_and(|send| {
                    selection.includes_time(send) && selection.includes_node(send.at.node)
                });
            if !has_arrow && !is_bookkeeping(&record.event) {
                items.push(Item::Event { node, position, label });
            }
            continue;
        };
        let mut fates =
            Vec::from_iter(arrivals.remove(&position).into_iter().flatten().map(Fate::Arrives));
        if fates.is_empty() {
            fates.push(if lost.contains(&position) { Fate::Lost } else { Fate::Unknown });
        }
        for fate in fates {
            let label = label.clone();
            items.push(Item::Message(Message { from: node, to, label, sent: position, fate }));
        }
    }
    items
}

fn receiver(event: &Event) -> Option<Node> {
    match *event {
        Event::Send { to, .. } => Some(to.into()),
        Event::KvSend { to, .. } | Event::ShardSend { to, .. } | Event::RpcSend { to, .. } => {
            Some(to)
        }
        _ => None,
    }
}

fn is_arrival(event: &Event) -> bool {
    use Event::{KvRecv, Recv, RpcRecv, ShardRecv};
    matches!(event, Recv { .. } | KvRecv { .. } | ShardRecv { .. } | RpcRecv { .. })
}

fn is_bookkeeping(event: &Event) -> bool {
    use Event::{Lost, Published, RpcLost, SpanEnd, SpanStart};
    matches!(
        event,
        Lost { .. } | RpcLost { .. } | SpanStart { .. } | SpanEnd { .. } | Published { .. }
    )
}

/// Returns a record's phrase, without the receiver if an arrow shows it.
fn label(phrase: &str, record: &Record, selection: &Selection<'_>) -> String {
    let to = receiver(&record.event).filter(|to| selection.includes_node(*to));
    let prefix = to.map(|to| format!("→ {to} ")).unwrap_or_default();
    phrase.strip_prefix(&prefix).unwrap_or(phrase).trim_start_matches("✗ ").to_owned()
}

struct Layout {
    lanes: Vec<Node>,
    lane_width: i32,
    /// The height at which each shown record appears, by position.
    rows: BTreeMap<usize, i32>,
    /// The sends that share the row of their arrival.
    level_sends: BTreeMap<usize, usize>,
    height: i32,
}

impl Layout {
    fn new(records: &[Record], items: &[Item], lanes: Vec<Node>) -> Layout {
        let lane_width = (LANES_WIDTH / lanes.len() as i32).clamp(LANE_WIDTHS.0, LANE_WIDTHS.1);
        let level_sends = level_sends(records, items);
        let mut layout =
            Layout { lanes, lane_width, rows: BTreeMap::new(), level_sends, height: 0 };

        // Each row needs some space above and below its line.
        let mut spaces: BTreeMap<usize, (i32, i32)> = BTreeMap::new();
        for item in items {
            let height = label_size(&layout.lines(item)).y;
            match item {
                Item::Event { position, .. } => spaces.insert(*position, (height / 2, height / 2)),
                Item::Message(message) => {
                    if let Fate::Arrives(arrival) = message.fate {
                        spaces.entry(arrival).or_insert((ROW_GAP, ARROW_OFFSET));
                    }
                    let start = layout.start_of(message);
                    spaces.insert(start, (height + ARROW_OFFSET / 2, ARROW_OFFSET))
                }
            };
        }
        let mut y = HEADER_HEIGHT;
        for (position, (above, below)) in spaces {
            layout.rows.insert(position, y + above);
            y += above + below + ROW_GAP;
        }
        Layout { height: y + 2 * ROW_GAP, ..layout }
    }

    fn width(&self) -> i32 {
        TIME_WIDTH + self.lanes.len() as i32 * self.lane_width + ROW_GAP
    }

    fn x(&self, node: Node) -> i32 {
        let index = self.lanes.iter().position(|lane| *lane == node).unwrap_or(0);
        TIME_WIDTH + index as i32 * self.lane_width + self.lane_width / 2
    }

    /// Returns the position in whose row a message's arrow begins.
    fn start_of(&self, message: &Message) -> usize {
        self.level_sends.get(&message.sent).copied().unwrap_or(message.sent)
    }

    fn lines(&self, item: &Item) -> Vec<String> {
        match item {
            Item::Event { label, .. } => wrap(label, self.lane_width - 16),
            Item::Message(Message { from, to, label, .. }) => {
                let length = (self.x(*to) - self.x(*from)).abs();
                wrap(label, length.max(self.lane_width) - 24)
            }
        }
    }

    /// Draws each node's line, dashed while the node is down or paused.
    fn draw_lanes(&self, canvas: &mut Canvas, records: &[Record]) {
        for &node in &self.lanes {
            let x = self.x(node);
            canvas.bold_text(Point { x, y: 22 }, Anchor::Middle, &node.to_string());

            // Begin a new piece of the line at each row at which the node has stopped or resumed.
            let first = self.rows.keys().next().copied().unwrap_or(0);
            let mut stroke = Stroke::solid(Color::Faint, 2);
            stroke.is_dashed = is_stopped_after(&records[..first], node, false);
            let mut top = Point { x, y: HEADER_HEIGHT - ROW_GAP };
            let mut next = first;
            for (&position, &y) in &self.rows {
                let is_stopped =
                    is_stopped_after(&records[next..=position], node, stroke.is_dashed);
                next = position + 1;
                if is_stopped != stroke.is_dashed {
                    canvas.line(top, Point { x, y }, stroke);
                    top = Point { x, y };
                    stroke.is_dashed = is_stopped;
                }
            }
            canvas.line(top, Point { x, y: self.height - ROW_GAP }, stroke);
        }
    }

    fn draw_times(&self, canvas: &mut Canvas, records: &[Record], selection: &Selection<'_>) {
        let mut previous = String::new();
        for (&position, &y) in &self.rows {
            let time = selection.format_time(&records[position]);
            if time != previous {
                canvas.text(Point { x: TIME_WIDTH - 4, y }, Anchor::End, Color::Faint, &time);
            }
            previous = time;
        }
    }

    fn draw_arrow(&self, canvas: &mut Canvas, message: &Message) {
        let start = Point { x: self.x(message.from), y: self.rows[&self.start_of(message)] };
        let x = self.x(message.to);
        // An arrow that does not arrive ends before its receiver.
        let short = Point { x: x - (x - start.x).signum() * self.lane_width / 5, y: start.y };
        match message.fate {
            Fate::Arrives(arrival) => {
                let end = Point { x, y: self.rows[&arrival] };
                canvas.arrow(start, end, Stroke::solid(Color::Ink, 2));
            }
            Fate::Lost => {
                canvas.line(start, short, Stroke::solid(Color::Alarm, 2));
                canvas.cross(short);
            }
            Fate::Unknown => canvas.arrow(start, short, Stroke::dashed(Color::Faint, 2)),
        }
    }

    fn draw_label(&self, canvas: &mut Canvas, item: &Item, records: &[Record]) {
        let lines = self.lines(item);
        match item {
            Item::Event { node, position, .. } => {
                let centre = Point { x: self.x(*node), y: self.rows[position] };
                let (fill, stroke) = match records[*position].event {
                    Event::Crash { .. }
                    | Event::Pause { .. }
                    | Event::Cut { .. }
                    | Event::RpcFailed { .. }
                    | Event::ControllerCrash {} => (Color::Paper, Stroke::solid(Color::Alarm, 2)),
                    Event::CoordElected { .. } | Event::CoordCommit { .. } => {
                        (Color::Tint(2), Stroke::solid(Color::Ink, 2))
                    }
                    _ => (Color::Tint(1), Stroke::solid(Color::Faint, 1)),
                };
                canvas.label(centre, &lines, fill, stroke);
            }
            Item::Message(message) => {
                // The label is next to the sender, where a slanted arrow begins.
                let size = label_size(&lines);
                let from = self.x(message.from);
                let offset = (size.x / 2 + 4).max(self.lane_width / 2);
                let x = from + (self.x(message.to) - from).signum() * offset;
                let y = self.rows[&self.start_of(message)] - ARROW_OFFSET / 2 - size.y / 2;
                canvas.label(Point { x, y }, &lines, Color::Paper, Stroke::solid(Color::Ink, 0));
            }
        }
    }
}

/// Finds the messages that can be drawn level: they are quick, and their sender does nothing that
/// is shown until they arrive. Returns the position of each arrival, by that of the send.
fn level_sends(records: &[Record], items: &[Item]) -> BTreeMap<usize, usize> {
    let places: Vec<(Node, usize)> = items.iter().flat_map(Item::places).collect();
    let mut level = BTreeMap::new();
    for item in items {
        let Item::Message(Message { from, sent, fate: Fate::Arrives(arrival), .. }) = *item else {
            continue;
        };
        // This counts the send itself, and once more for each copy.
        let is_meanwhile =
            |(node, position): &&(Node, usize)| *node == from && (sent..arrival).contains(position);
        let is_quick = records[arrival].t_ns.saturating_sub(records[sent].t_ns) < SLOW_NS;
        if is_quick && places.iter().filter(is_meanwhile).count() == 1 {
            level.insert(sent, arrival);
        }
    }
    level
}

/// Returns whether a node is down or paused after these records.
fn is_stopped_after(records: &[Record], node: Node, was_stopped: bool) -> bool {
    let change = records.iter().rev().find_map(|record| match record.event {
        _ if !matches!(placement(record), Placement::Column(column) if column == node) => None,
        Event::Crash { .. } | Event::Pause { .. } | Event::ControllerCrash {} => Some(true),
        Event::Resume { .. } | Event::ServerStart { .. } | Event::NodeStart {} => Some(false),
        _ => None,
    });
    change.unwrap_or(was_stopped)
}
