//! `tracecheck export --for diagram`, `logs` and `history`: draws a part of a run as an SVG figure.
//!
//! A figure is for a page or a slide, so it has few, large labels. A selection that would need more
//! is refused, with the options that narrow it. The same records give the same bytes.

mod diagram;
mod history;
mod logs;
mod svg;

use crate::log::{parse_names, parse_time};
use crate::questions::Run;
use anyhow::bail;
use std::collections::BTreeSet;
use tracecheck::read::{NS_PER_LINE, TRACING_KIT, time_or_line};
use tracecheck::schema::{Node, Record, step_names};

/// The heading of these options in the help.
const HEADING: &str = "Options for figures";

#[derive(clap::Args, Default, PartialEq)]
pub(crate) struct Options {
    /// Start at this time since the start of the run, or at this line of a file without times.
    #[arg(long, value_name = "SECONDS", value_parser = parse_time, help_heading = HEADING)]
    from: Option<u64>,
    /// Stop at this time; logs are shown as they are then [default: the end of the run].
    #[arg(long, value_name = "SECONDS", value_parser = parse_time, help_heading = HEADING)]
    to: Option<u64>,
    /// Show only these nodes, in this order, for example `c1,s2`.
    #[arg(long, value_delimiter = ',', value_name = "NODES", help_heading = HEADING)]
    node: Vec<String>,
    /// Show only the events, messages or operations whose label contains one of these texts, for
    /// example `vote,leader`. Letter case is ignored.
    #[arg(long, value_delimiter = ',', value_name = "TEXTS", help_heading = HEADING)]
    only: Vec<String>,
    /// Hide the events, messages or operations whose label contains one of these texts.
    #[arg(long, value_delimiter = ',', value_name = "TEXTS", help_heading = HEADING)]
    hide: Vec<String>,
    /// Alternative text, which screen readers read [default: the kind of figure and the file's name].
    #[arg(long, value_name = "TEXT", help_heading = HEADING)]
    alt: Option<String>,
}

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Diagram,
    Logs,
    History,
}

/// Returns the SVG file.
pub(crate) fn draw(kind: Kind, run: &Run, options: &Options) -> anyhow::Result<String> {
    let selection = Selection::new(run, options)?;
    let (canvas, name) = match kind {
        Kind::Diagram => (diagram::draw(run, &selection)?, "Space-time diagram"),
        Kind::Logs
            if options.from.is_some() || !options.only.is_empty() || !options.hide.is_empty() =>
        {
            bail!(
                "logs show one moment, so remove --from, --only and --hide, and choose it with --to"
            )
        }
        Kind::Logs => (logs::draw(run, &selection)?, "The servers' logs"),
        Kind::History => (history::draw(run, &selection)?, "The clients' operations"),
    };
    let default_alt = format!("{name} of {}", run.name);
    Ok(canvas.finish(options.alt.as_ref().unwrap_or(&default_alt)))
}

/// What the options select.
struct Selection<'a> {
    options: &'a Options,
    /// Empty if all nodes are selected.
    nodes: Vec<Node>,
    /// Whether the records' times are line numbers.
    has_line_numbers: bool,
}

impl<'a> Selection<'a> {
    fn new(run: &Run, options: &'a Options) -> anyhow::Result<Selection<'a>> {
        if let (Some(from), Some(to)) = (options.from, options.to)
            && from > to
        {
            bail!("--from is later than --to; swap them");
        }

        let mut nodes: Vec<Node> = parse_names(&options.node)?;
        let mut known: BTreeSet<Node> = run.records.iter().map(|record| record.at.node).collect();
        known.extend(run.header.servers.iter().map(|server| Node::from(*server)));
        known.retain(|node| has_lane(*node));
        if let Some(node) = nodes.iter().find(|node| !known.contains(node)) {
            let names: Vec<String> = known.iter().map(Node::to_string).collect();
            bail!("unknown node `{node}`; this run has {}", names.join(", "));
        }
        // Keep the first mention of each.
        nodes.retain(|node| known.remove(node));

        let is_history = run.header.kit.is_empty() && run.header.servers.is_empty();
        let has_line_numbers = is_history || run.header.kit == TRACING_KIT;
        Ok(Selection { options, nodes, has_line_numbers })
    }

    /// Returns a record's time in the unit of `--from` and `--to`.
    fn time(&self, record: &Record) -> u64 {
        if self.has_line_numbers {
            record.t_ns.saturating_mul(NS_PER_LINE)
        } else {
            time_or_line(record)
        }
    }

    fn is_after_start(&self, record: &Record) -> bool {
        self.options.from.is_none_or(|from| self.time(record) >= from)
    }

    fn is_before_end(&self, record: &Record) -> bool {
        self.options.to.is_none_or(|to| self.time(record) <= to)
    }

    fn includes_time(&self, record: &Record) -> bool {
        self.is_after_start(record) && self.is_before_end(record)
    }

    fn includes_node(&self, node: Node) -> bool {
        has_lane(node) && (self.nodes.is_empty() || self.nodes.contains(&node))
    }

    fn includes_label(&self, label: &str) -> bool {
        let label = label.to_lowercase();
        let is_in_label = |text: &String| !text.is_empty() && label.contains(&text.to_lowercase());
        let Options { only, hide, .. } = self.options;
        (only.is_empty() || only.iter().any(is_in_label)) && !hide.iter().any(is_in_label)
    }

    /// Returns the selected nodes, or else these: clients first, as in the viewer.
    fn lanes(&self, used: impl IntoIterator<Item = Node>) -> Vec<Node> {
        if !self.nodes.is_empty() {
            return self.nodes.clone();
        }
        let mut lanes = Vec::from_iter(BTreeSet::from_iter(used));
        lanes.sort_by_key(|node| node.server().is_some());
        lanes
    }

    fn format_time(&self, record: &Record) -> String {
        if self.has_line_numbers {
            return format!("line {}", record.t_ns);
        }
        if step_names::current().is_some_and(|steps| !steps.has_times) {
            return format!("line {}", time_or_line(record) / NS_PER_LINE);
        }
        let ms = record.t_ns / 1_000_000;
        format!("{}.{:03} s", ms / 1_000, ms % 1_000)
    }
}

fn has_lane(node: Node) -> bool {
    !matches!(node, Node::Run | Node::Net)
}
