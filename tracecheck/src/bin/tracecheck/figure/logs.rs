//! The servers' logs at one moment: a row for each server, and a box with its term for each entry.

use super::Selection;
use super::svg::{Anchor, Canvas, Color, LINE_HEIGHT, Point, Stroke, text_width, wrap};
use crate::questions::Run;
use anyhow::ensure;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use tracecheck::schema::{Event, Index, Record, Server, State, Term};
use tracecheck_judge::wording::role_name;
use tracecheck_report::overwrites::LogTerms;

const MAX_COLUMNS: usize = 12;
const MAX_SERVERS: usize = 9;
const MARGIN: i32 = 16;
const NAME_WIDTH: i32 = 52;
const STATUS_WIDTH: i32 = 330;
const CELL: Point = Point { x: 46, y: 38 };
const GAP: i32 = 6;
const COMMITTED: Stroke = Stroke::solid(Color::Ink, 3);
const UNCOMMITTED: Stroke = Stroke::dashed(Color::Faint, 1);

/// What the trace says about a server.
#[derive(Default)]
struct Log {
    terms: LogTerms,
    snapshot: Index,
    state: Option<State>,
    is_down: bool,
    /// Empty until it has changed its configuration.
    voters: String,
}

/// What a server has at one index.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cell {
    Nothing,
    Snapshot,
    /// The term is 0 if the trace does not show it.
    Entry {
        term: Term,
        is_committed: bool,
    },
}

impl Log {
    fn observe(&mut self, record: &Record, has_writes: bool) {
        self.terms.observe(record);
        self.state = record.state.or(self.state);
        if !has_writes && let Some(state) = record.state {
            self.terms = LogTerms::ending_with(state.last_index, state.last_term);
        }
        match &record.event {
            Event::ServerStart { .. } => {
                self.is_down = false;
                self.snapshot = 0;
            }
            Event::Restored { snap_index: index, .. } | Event::SnapshotWrite { index, .. } => {
                self.snapshot = self.snapshot.max(*index);
            }
            Event::ConfigChange { voters, voters_outgoing, .. } => {
                self.voters = describe_voters(voters, voters_outgoing);
            }
            _ => {}
        }
    }

    fn commit_index(&self) -> Index {
        self.state.map_or(0, |state| state.commit_index)
    }

    fn cell(&self, index: Index) -> Cell {
        if index <= self.snapshot {
            return Cell::Snapshot;
        }
        if index > self.terms.last {
            return Cell::Nothing;
        }
        let run = self.terms.runs.iter().rfind(|(first, _)| *first <= index);
        let term = run.map_or(0, |(_, term)| *term);
        Cell::Entry { term, is_committed: index <= self.commit_index() }
    }

    fn status(&self) -> String {
        match self.state {
            _ if self.is_down => "down; this was its log before the crash".to_owned(),
            Some(state) => format!("{} in term {}", role_name(state.role), state.term),
            None => String::new(),
        }
    }
}

fn describe_voters(voters: &[Server], outgoing: &[Server]) -> String {
    let list = |servers: &[Server]| Vec::from_iter(servers.iter().map(Server::to_string)).join(" ");
    if outgoing.is_empty() {
        format!("voters {}", list(voters))
    } else {
        format!("voters {}, old voters {}", list(voters), list(outgoing))
    }
}

/// Returns the selected servers' logs at the end of the stretch.
fn collect(run: &Run, selection: &Selection<'_>) -> Vec<(Server, Log)> {
    let is_write = |record: &Record| matches!(record.event, Event::LogWrite { .. });
    let has_writes = run.header.is_from_kit() || run.records.iter().any(is_write);
    let mut logs: BTreeMap<Server, Log> = BTreeMap::new();
    for record in run.records.iter().filter(|record| selection.is_before_end(record)) {
        if let Event::Crash { server_id } = record.event {
            logs.entry(server_id).or_default().is_down = true;
        } else if let Some(server) = record.server() {
            logs.entry(server).or_default().observe(record, has_writes);
        }
    }
    logs.retain(|_, log| log.state.is_some());

    // The voters matter only if they differ from the first ones somewhere.
    let initial = describe_voters(&run.header.voters, &[]);
    let has_changed = logs.values().any(|log| !log.voters.is_empty() && log.voters != initial);
    for log in logs.values_mut() {
        if !has_changed {
            log.voters.clear();
        } else if log.voters.is_empty() && !run.header.voters.is_empty() {
            log.voters.clone_from(&initial);
        }
    }

    let lanes = selection.lanes(logs.keys().map(|server| (*server).into()));
    lanes.iter().filter_map(|node| logs.remove_entry(&node.server()?)).collect()
}

/// Returns the indexes of each column. In long logs, a column has all neighbours that look alike.
fn columns(logs: &[(Server, Log)]) -> Vec<RangeInclusive<Index>> {
    let last = logs.iter().map(|(_, log)| log.terms.last.max(log.snapshot)).max().unwrap_or(0);
    if last <= MAX_COLUMNS as Index {
        return (1..=last).map(|index| index..=index).collect();
    }

    let mut ends = BTreeSet::from([last]);
    for (_, log) in logs {
        ends.extend([log.snapshot, log.terms.last, log.commit_index()]);
        ends.extend(log.terms.runs.iter().map(|(first, _)| first.saturating_sub(1)));
    }
    let mut columns = Vec::new();
    let mut previous = 0;
    for &end in ends.range(1..=last) {
        columns.push(previous + 1..=end);
        previous = end;
    }

    // If they are still too many, drop the first ones, as long as all servers have committed them.
    let committed = logs.iter().map(|(_, log)| log.commit_index()).min().unwrap_or(0);
    let droppable = columns.partition_point(|column| *column.end() <= committed);
    columns.split_off(droppable.min(columns.len().saturating_sub(MAX_COLUMNS)))
}

pub(super) fn draw(run: &Run, selection: &Selection<'_>) -> anyhow::Result<Canvas> {
    let logs = collect(run, selection);
    ensure!(
        !logs.is_empty(),
        "no selected server has recorded a Raft state by that time. Use --for \
         diagram, or a later --to"
    );
    let columns = columns(&logs);
    ensure!(
        logs.len() <= MAX_SERVERS && columns.len() <= MAX_COLUMNS,
        "the logs are too large to read: {} servers need {} columns, and a figure holds at most \
         {MAX_SERVERS} servers and {MAX_COLUMNS} columns. Choose fewer servers with --node, or another time with --to",
        logs.len(),
        columns.len()
    );

    let headings: Vec<String> = columns.iter().map(heading).collect();
    let widths = Vec::from_iter(headings.iter().map(|text| CELL.x.max(text_width(text) + GAP)));
    let status_x = MARGIN + NAME_WIDTH + widths.iter().map(|width| width + GAP).sum::<i32>() + GAP;
    let row_height = CELL.y + 2 * GAP;
    let legend_y = 44 + logs.len() as i32 * row_height + MARGIN;
    let mut canvas = Canvas::new((status_x + STATUS_WIDTH).max(LEGEND_WIDTH), legend_y + 28);

    canvas.text(Point { x: MARGIN, y: 24 }, Anchor::Start, Color::Faint, "index");
    for (row, (server, log)) in (0..).zip(&logs) {
        let top = 44 + row * row_height;
        let y = top + CELL.y / 2;
        canvas.bold_text(Point { x: MARGIN, y }, Anchor::Start, &server.to_string());
        draw_status(&mut canvas, Point { x: status_x, y }, log);

        let mut x = MARGIN + NAME_WIDTH;
        for ((column, heading), width) in columns.iter().zip(&headings).zip(&widths) {
            if row == 0 {
                canvas.text(
                    Point { x: x + width / 2, y: 24 },
                    Anchor::Middle,
                    Color::Faint,
                    heading,
                );
            }
            let size = Point { x: *width, y: CELL.y };
            draw_cell(&mut canvas, Point { x, y: top }, size, log.cell(*column.end()));
            x += width + GAP;
        }
    }
    draw_legend(&mut canvas, legend_y);
    Ok(canvas)
}

fn heading(column: &RangeInclusive<Index>) -> String {
    let (first, last) = (column.start(), column.end());
    if first == last { first.to_string() } else { format!("{first}–{last}") }
}

fn draw_status(canvas: &mut Canvas, at: Point, log: &Log) {
    if log.voters.is_empty() {
        return canvas.text(at, Anchor::Start, Color::Ink, &log.status());
    }
    let above = Point { y: at.y - LINE_HEIGHT / 2, ..at };
    canvas.text(above, Anchor::Start, Color::Ink, &log.status());
    let mut voters = wrap(&log.voters, STATUS_WIDTH - MARGIN);
    let ellipsis = if voters.len() > 1 { " …" } else { "" };
    let below = Point { y: above.y + LINE_HEIGHT, ..at };
    canvas.text(below, Anchor::Start, Color::Faint, &(voters.swap_remove(0) + ellipsis));
}

fn draw_cell(canvas: &mut Canvas, corner: Point, size: Point, cell: Cell) {
    let (fill, stroke, text) = match cell {
        Cell::Nothing => return,
        Cell::Snapshot => (Color::Paper, COMMITTED, "snap".to_owned()),
        Cell::Entry { term, is_committed } => {
            let stroke = if is_committed { COMMITTED } else { UNCOMMITTED };
            let text = if term == 0 { "?".to_owned() } else { format!("t{term}") };
            (Color::Tint(term), stroke, text)
        }
    };
    canvas.rectangle(corner, size, fill, stroke);
    let centre = Point { x: corner.x + size.x / 2, y: corner.y + size.y / 2 };
    canvas.text(centre, Anchor::Middle, Color::Ink, &text);
}

const LEGEND_WIDTH: i32 = 470;

fn draw_legend(canvas: &mut Canvas, y: i32) {
    canvas.text(Point { x: MARGIN, y }, Anchor::Start, Color::Faint, "t2: an entry of term 2");
    let corner = Point { x: 196, y: y - 9 };
    canvas.rectangle(corner, Point { x: 22, y: 18 }, Color::Paper, COMMITTED);
    canvas.text(
        Point { x: 226, y },
        Anchor::Start,
        Color::Faint,
        "the server considers it committed",
    );
}
