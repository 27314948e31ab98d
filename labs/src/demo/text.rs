//! Renders a demo as pages of text.
//!
//! Lines are at most 80 columns wide, and colour is never the only way information is conveyed.

use super::recording::{BrokenRule, Recording};
use super::story::{Implementation, Line, Scene, Story};
use super::views::ClusterView;
use crate::layout::{WIDTH, paragraph};
use anstyle::{AnsiColor, Style};
use std::ops::Range;
use tracecheck::columns::Table;
use tracecheck::schema::{Event, Kind, Node, Record, Stamp};
use tracecheck::{ColumnOptions, Overall, Overwrites, Verdict, Violation};

/// The width of the marker and time columns of a table. The pages show the script's lines instead
/// of times.
const TIME_COLUMN_WIDTH: usize = 10;
/// The indentation of the records shown under a script line, including the marker.
const INDENT: usize = 4;

/// A demo with both of its recordings.
pub struct Demo<'a> {
    /// The name of the demo and of its script.
    pub name: &'a str,
    /// The script with its narration, for the correct implementation.
    pub story: &'a Story,
    /// The same for the faulty one. Their steps are equal up to the broken rule.
    pub faulty_story: &'a Story,
    /// The complete run of the faulty implementation.
    pub faulty: &'a Recording,
    /// The broken rule and the line at which it was broken.
    pub broken_rule: &'a BrokenRule,
    /// The complete run of the correct implementation.
    pub correct: &'a Recording,
    /// Whether to use colours.
    pub color: bool,
}

impl Demo<'_> {
    /// Returns all pages, in order.
    pub fn pages(&self) -> Vec<String> {
        let mut pages = vec![self.title()];
        self.add_faulty_run(&mut pages);
        pages.push(self.harm());
        self.add_correct_run(&mut pages);
        pages.push(self.summary());
        pages
    }

    fn title(&self) -> String {
        let mut out = format!(
            "{}\n{}\n\n",
            self.bold(&self.story.title),
            "=".repeat(self.story.title.chars().count())
        );
        out.push_str("A faulty implementation and a correct one face the same situation.\n\n");
        out.push_str(&labeled_paragraph("bug", &self.story.bug));
        let rule = tracecheck::rule(&self.story.rule);
        let rule = rule.map(|rule| format!("{}: {}", rule.id, rule.sentence)).unwrap_or_default();
        out.push_str(&labeled_paragraph("rule", &rule));
        out.push_str(&format!("\n{}\n", paragraph(&self.notation(), "", "")));
        out
    }

    /// Explains the notation of the scenes, limited to the symbols that occur in them.
    fn notation(&self) -> String {
        let mut text = "The numbered lines are the steps of the script. Below each step, every \
                        server has a column with the events that the step caused. \u{2190} and \
                        \u{2192} are received and sent messages, t3 is term 3, and (t3) is the \
                        term of an entry. Each scene ends with the state of every server"
            .to_owned();
        let has_event = |predicate: fn(&Event) -> bool| {
            self.correct.lines.iter().flatten().any(|record| predicate(&record.event))
        };
        if has_event(|event| matches!(event, Event::LogWrite { from, .. } if *from > 0)) {
            text.push_str("; log 1 3 is a log with one entry from term 1 and one from term 3");
        }
        if has_event(|event| matches!(event, Event::SnapshotWrite { .. })) {
            text.push_str(
                ", and log [2] 1 is a snapshot covering two entries, followed by an entry from \
                 term 1",
            );
        }
        format!("{text}.")
    }

    /// Adds the scenes of the faulty implementation, and the broken rule after its scene.
    fn add_faulty_run(&self, pages: &mut Vec<String>) {
        let mut run = Run::start(self, Implementation::Faulty);
        for scene in scenes(self.faulty_story) {
            let breaks_rule = scene.lines.contains(&self.broken_rule.line);
            pages.push(run.render_scene(scene));
            if breaks_rule {
                pages.push(self.violation());
            }
        }
    }

    /// Renders the broken rule and the records that prove the violation.
    fn violation(&self) -> String {
        let violation = &self.broken_rule.violation;
        let mut out = self.banner(&format!("rule {} is broken", violation.rule.id));
        out.push_str(&self.explain(violation));
        out.push_str("\nA test stops here. This run goes on, to show what the rule prevents.\n");
        out
    }

    /// Renders what the rest of the faulty run has led to.
    fn harm(&self) -> String {
        let mut out = self.banner("the harm");
        if let Some(id) = &self.story.harm_rule
            && let Some(violation) = self.faulty.violation_of(id)
        {
            out.push_str(&format!("{}\n", self.explain(violation)));
        }
        out.push_str(&format!("{}\n", paragraph(&self.story.harm, "", "")));
        out
    }

    fn explain(&self, violation: &Violation) -> String {
        let find = |at: Stamp| self.faulty.lines.iter().flatten().find(|record| record.at == at);
        let options = ColumnOptions { color: self.color, width: WIDTH, ..ColumnOptions::default() };
        tracecheck::explain_violation_with(violation, find, &options)
    }

    /// Adds the scenes of the correct implementation, starting with the first that differs.
    fn add_correct_run(&self, pages: &mut Vec<String>) {
        // Say where the runs diverge. Their first common "line" is the start, which is not a step.
        let pairs = self.faulty.lines.iter().zip(&self.correct.lines);
        let common_lines = pairs.take_while(|(faulty, correct)| faulty == correct).count();
        let texts: Vec<&str> = self.story.lines().map(|line| line.text.as_str()).collect();
        let mut out = format!("{}\n\n", self.heading("the correct implementation"));
        let common_steps = common_lines.saturating_sub(1);
        let line = texts.get(common_steps).copied().unwrap_or_default();
        let difference = match common_steps {
            0 => "The two runs differ from the very first step.".to_owned(),
            1 => format!("The two runs differ from step 2 on: {line}"),
            common_steps => format!(
                "The first {common_steps} steps cause the same events as before. The first \
                 difference is at step {}: {line}",
                common_steps + 1
            ),
        };
        out.push_str(&paragraph(&difference, "", ""));
        pages.push(format!("{out}\n"));

        let mut run = Run::start(self, Implementation::Correct);
        for scene in scenes(self.story) {
            if scene.lines.end <= common_lines {
                run.skip(scene.lines);
            } else {
                pages.push(run.render_scene(scene));
            }
        }
    }

    /// Compares what the two implementations did at the line where the rule was broken, and their
    /// resulting states.
    fn comparison(&self) -> String {
        let server = self.broken_rule.node;
        let faulty = self.describe_critical_step(self.faulty, server);
        let correct = self.describe_critical_step(self.correct, server);
        if faulty == correct {
            let note = "Both behave the same at this step. The difference is in what was committed \
                        earlier.";
            return format!("\n{}\n", paragraph(note, "    ", "    "));
        }

        let mut out = format!("\n{}\n", self.bold("    Comparison at this step:"));
        for (name, text) in [("faulty", faulty), ("correct", correct)] {
            out.push_str(&format!(
                "{}\n",
                paragraph(&text, &format!("    {name:<8}"), &" ".repeat(12))
            ));
        }
        out
    }

    /// Describes what a node did at the line where the rule was broken, and its state afterwards.
    fn describe_critical_step(&self, recording: &Recording, node: Node) -> String {
        let index = self.broken_rule.line;
        let mut views = ClusterView::new(&recording.header);
        for record in recording.lines.iter().take(index + 1).flatten() {
            views.update(record);
        }
        let state = node.server().map(|server| views.describe_server(server)).unwrap_or_default();

        let verb = self.story.lines().nth(index.saturating_sub(1)).map_or("", Line::verb);
        let actions: Vec<String> = records_to_show(verb, records_of_line(recording, index))
            .filter(|record| record.at.node == node)
            .map(tracecheck::phrase)
            .collect();
        let actions = if actions.is_empty() { no_effect(verb) } else { &actions.join("; ") };
        format!("{actions}. State of {node}: {state}.")
    }

    fn summary(&self) -> String {
        let Demo { story, broken_rule, correct, .. } = self;
        let mut out = format!("{}\n\n", self.heading("summary"));
        let id = &story.rule;

        let mut faulty_summary = format!("broke {id} at step {}", broken_rule.line);
        if let Some(harm_rule) = &story.harm_rule {
            faulty_summary.push_str(&format!(", and later {harm_rule}"));
        }
        out.push_str(&labeled_paragraph("faulty", &faulty_summary));
        out.push_str(&labeled_paragraph("correct", &describe_success(correct, id)));
        out.push('\n');

        out.push_str(&labeled_paragraph("paper", &story.paper_section));
        out.push_str(&labeled_paragraph("rule", &format!("cargo tracecheck explain {id}")));
        out.push_str(&labeled_paragraph("test", &format!("cargo labs run {}", story.lab)));
        out.push_str(&labeled_paragraph(
            "your code",
            &format!("cargo labs play labs/demos/{}.script", self.name),
        ));
        out
    }

    fn heading(&self, text: &str) -> String {
        self.bold(&format!("{:-<WIDTH$}", format!("-- {text} ")))
    }

    fn bold(&self, text: &str) -> String {
        self.paint(Style::new().bold(), text)
    }

    fn banner(&self, text: &str) -> String {
        let line = format!("{:=^WIDTH$}", format!(" {text} "));
        format!("{}\n\n", self.paint(AnsiColor::Red.on_default().bold(), &line))
    }

    fn paint(&self, style: Style, text: &str) -> String {
        if self.color { format!("{style}{text}{style:#}") } else { text.to_owned() }
    }
}

/// Describes how thoroughly a passing run exercised the rule `id`, and all rules together.
fn describe_success(recording: &Recording, id: &str) -> String {
    let counts: Vec<u64> =
        recording.verdicts.iter().filter_map(|(_, verdict)| obligations(verdict)).collect();
    let obligation_count: u64 = counts.iter().sum();
    let rule_count = counts.len();
    let frequency = match recording.verdicts.get(id).and_then(obligations) {
        Some(1) => "once".to_owned(),
        Some(count) => format!("{count} times"),
        None => "never exercised".to_owned(),
    };
    format!(
        "satisfied {id} ({frequency}) and every other rule to the end: {obligation_count} \
         obligations of {rule_count} rules in {} events",
        recording.event_count()
    )
}

/// Returns the records that a line of the script caused; none if the run ended before it.
fn records_of_line(recording: &Recording, index: usize) -> &[Record] {
    recording.lines.get(index).map(Vec::as_slice).unwrap_or_default()
}

/// Returns how often a rule was exercised and held; `None` if it never was.
fn obligations(verdict: &Verdict) -> Option<u64> {
    match verdict {
        Verdict::Pass(obligation_count) => Some(*obligation_count),
        _ => None,
    }
}

/// Returns whether the run satisfied every rule.
pub(super) fn passed(recording: &Recording) -> bool {
    recording.broken_rule.is_none() && recording.verdicts.overall() == Overall::Pass
}

/// A scene and its place in the story.
struct NumberedScene<'a> {
    /// Counted from 1.
    number: usize,
    /// The indexes of its lines in a [`Recording`], in which index 0 is the start of the run.
    lines: Range<usize>,
    scene: &'a Scene,
}

fn scenes(story: &Story) -> Vec<NumberedScene<'_>> {
    let mut scenes = Vec::new();
    let mut start = 1;
    for (index, scene) in story.scenes.iter().enumerate() {
        let end = start + scene.lines.len();
        scenes.push(NumberedScene { number: index + 1, lines: start..end, scene });
        start = end;
    }
    scenes
}

/// The state of one implementation while its scenes are rendered.
struct Run<'a> {
    demo: &'a Demo<'a>,
    story: &'a Story,
    recording: &'a Recording,
    views: ClusterView,
    logs: Overwrites,
    implementation: Implementation,
}

impl<'a> Run<'a> {
    /// Applies the records before the first line.
    fn start(demo: &'a Demo<'a>, implementation: Implementation) -> Run<'a> {
        let (story, recording) = match implementation {
            Implementation::Faulty => (demo.faulty_story, demo.faulty),
            Implementation::Correct => (demo.story, demo.correct),
        };
        let mut run = Run {
            demo,
            story,
            recording,
            views: ClusterView::new(&recording.header),
            logs: Overwrites::default(),
            implementation,
        };
        run.skip(0..1);
        run
    }

    /// Applies the records of these lines without showing them.
    fn skip(&mut self, lines: Range<usize>) {
        let records = self.recording.lines.get(lines).into_iter().flatten().flatten();
        for record in records {
            self.views.update(record);
            self.logs.observe(record);
        }
    }

    /// Renders a scene: the narration, each line with its effects, and the resulting state of every
    /// server.
    fn render_scene(
        &mut self,
        NumberedScene { number, lines, scene }: NumberedScene<'_>,
    ) -> String {
        let demo = self.demo;
        let name = self.implementation.name();
        let title = format!("{name} implementation, scene {number} of {}", self.story.scenes.len());
        let mut out = format!("{}\n\n", demo.heading(&title));
        if !scene.narration.is_empty() {
            out.push_str(&format!("{}\n\n", paragraph(&scene.narration, "", "")));
        }

        let nodes: Vec<Node> =
            self.recording.header.servers.iter().map(|server| (*server).into()).collect();
        let width = WIDTH - INDENT + TIME_COLUMN_WIDTH;
        let options = ColumnOptions { color: demo.color, width, ..ColumnOptions::default() };
        let table = Table::new(nodes, &options);
        if !lines.is_empty() {
            let mut header = String::new();
            table.head(&mut header);
            out.push_str(&strip_time_column(&header));
        }

        let end = lines.end;
        for (index, line) in lines.zip(&scene.lines) {
            let records = records_of_line(self.recording, index);
            out.push_str(&format!("{index:>2}  {}\n", demo.bold(&line.text)));
            self.render_line(line, records, &table, &mut out);
            if self.implementation == Implementation::Correct && index == demo.broken_rule.line {
                out.push_str(&demo.comparison());
                if index + 1 < end {
                    out.push('\n');
                }
            }
        }

        if !scene.lines.is_empty() {
            out.push('\n');
        }
        for line in self.views.lines() {
            out.push_str(&format!("    {line}\n"));
        }
        out
    }

    fn render_line(
        &mut self,
        line: &Line,
        records: &[Record],
        table: &Table<'_>,
        out: &mut String,
    ) {
        let mut rows = String::new();
        let shown: Vec<Stamp> =
            records_to_show(line.verb(), records).map(|record| record.at).collect();
        for record in records {
            let overwrite = self.logs.observe(record);
            if shown.contains(&record.at) {
                table.row_with(record, overwrite, &mut rows);
            }
            self.views.update(record);
        }
        out.push_str(&strip_time_column(&rows));
        match (line.verb(), &line.reason) {
            ("expect", Some(reason)) => {
                out.push_str(&format!("{}\n", paragraph(reason, "    holds: ", &" ".repeat(11))));
            }
            ("expect", None) => out.push_str("    holds\n"),
            (verb, _) if rows.is_empty() => out.push_str(&format!("    {}\n", no_effect(verb))),
            _ => {}
        }
    }
}

/// Describes a step that has no records to show.
fn no_effect(verb: &str) -> &'static str {
    match verb {
        "drop" => "the message is lost",
        "cut" => "the link fails",
        "elect" => "not elected",
        "change" => "refused",
        _ => "no effect",
    }
}

/// Returns the records to show for a line. For lines that cause many events, only the results are
/// shown.
fn records_to_show<'a>(verb: &str, records: &'a [Record]) -> impl Iterator<Item = &'a Record> {
    let is_compound = matches!(verb, "elect" | "settle" | "change" | "propose");
    visible_records(records).filter(move |record| !is_compound || is_outcome(&record.event))
}

fn is_outcome(event: &Event) -> bool {
    match event {
        Event::VoteConfirm { .. }
        | Event::CoordElected { .. }
        | Event::CoordCommit { .. }
        | Event::ConfigChange { .. } => true,
        Event::LogWrite { from, .. } => *from > 0,
        _ => false,
    }
}

/// Filters out the test's own records, and sends that another record already describes.
fn visible_records(records: &[Record]) -> impl Iterator<Item = &Record> {
    records.iter().filter(move |record| {
        !matches!(record.event, Event::ServerJoining { .. } | Event::ServerJoined { .. })
            && !is_described(record, records)
    })
}

/// Returns whether this is a send that another of its node's records describes.
fn is_described(send: &Record, records: &[Record]) -> bool {
    let Event::Send { kind, to, .. } = send.event else { return false };
    let mut own_records = records.iter().filter(|record| record.at.node == send.at.node);
    own_records.any(|record| match record.event {
        Event::AppendEntry { to: other, .. } => kind == Kind::AppendRequest && other == to,
        Event::VoteRequest { .. } => kind == Kind::VoteRequest,
        Event::PreVoteRequest { .. } => kind == Kind::PreVoteRequest,
        _ => false,
    })
}

/// Removes the time column from the rows of a table.
fn strip_time_column(rows: &str) -> String {
    let mut out = String::new();
    for line in rows.lines() {
        let marker = if line.starts_with('>') { '>' } else { ' ' };
        let rest: String = line.chars().skip(TIME_COLUMN_WIDTH).collect();
        out.push_str(&format!("{marker:<INDENT$}{rest}\n"));
    }
    out
}

/// Renders a paragraph with a label.
fn labeled_paragraph(label: &str, text: &str) -> String {
    format!("{}\n", paragraph(text, &format!("  {label:<12}"), &" ".repeat(14)))
}
