//! `tracecheck view`: writes a trace as a web page. `tracecheck export`: converts a trace for other
//! tools.

use crate::Status;
use crate::figure::{self, Kind};
use crate::files::InputError;
use crate::input::name_of_run;
use crate::linearizable::{self, Detail, HistoryOptions};
use crate::log::parse_time;
use crate::output::{Output, print_error};
use crate::questions::{CONTINUATION_EVENTS, Run};
use crate::trace::Trace;
use anyhow::{Context, bail};
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use tracecheck::answers::Comparison;
use tracecheck::cli::check::describe_waivers;
use tracecheck::cli::checker::{Checked, Waivers};
use tracecheck::linear::formats::{Annotations, Loaded, value};
use tracecheck::otlp::Spans;
use tracecheck::read::NS_PER_LINE;
use tracecheck::schema::step_names;
use tracecheck::shiviz::{PARSER, Shiviz};
use tracecheck::view::{Options, Page, View, history};
use tracecheck::{Overall, Verdict, Verdicts, Violation};
use tracecheck_judge::wording::pluralize;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Trace to show, or a client history in another format; `-` is standard input. Several traces,
    /// or a directory of them, are shown as one run.
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<String>,
    /// Output file; written next to the trace by default.
    #[arg(short, long, value_name = "HTML")]
    output: Option<PathBuf>,
    #[command(flatten)]
    waivers: Waivers,
    /// Open the page in the browser.
    #[arg(long)]
    open: bool,
    /// Start at this time in seconds, or at this line of a file without times. Useful when a run has
    /// too many events for one page.
    #[arg(long, value_name = "SECONDS", value_parser = parse_time)]
    from: Option<u64>,
    /// Maximum number of events on the page; values far above the default slow down the browser.
    #[arg(long, value_name = "EVENTS", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Trace of an earlier run of the same seed; open the page at the first difference from it.
    #[arg(long, value_name = "BEFORE")]
    compare: Option<String>,
    #[command(flatten)]
    history: HistoryOptions,
}

#[derive(clap::Args)]
pub(crate) struct ExportArgs {
    /// Trace to export; `-` is standard input. Several traces, or a directory of them, are
    /// exported as one run.
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<String>,
    /// Output format.
    #[arg(long, value_name = "FORMAT", default_value = "shiviz")]
    r#for: ExportFormat,
    /// Output file; written next to the trace by default.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    figure: figure::Options,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum ExportFormat {
    /// ShiViz: every event, with vector clocks.
    Shiviz,
    /// OpenTelemetry spans that follow each operation from its client to every disk.
    Otlp,
    /// An SVG space-time diagram of a stretch of the run, without heartbeats.
    Diagram,
    /// An SVG figure of the servers' logs at one moment.
    Logs,
    /// An SVG figure of the clients' operations.
    History,
}

/// A page, and what the command reports about it.
struct BuiltPage {
    page: Page,
    verdict: String,
    /// Why the input could not be read to its end.
    truncation: Option<String>,
}

pub(crate) fn run(args: &Args, out: &mut Output) -> anyhow::Result<Status> {
    let inputs: Vec<String> = args.files.iter().chain(&args.compare).cloned().collect();
    if args.compare.is_some() && inputs.iter().any(|path| path == "-") {
        bail!("cannot compare a trace from standard input; save it to a file first");
    }
    let target = output_path(&inputs, args.output.as_deref(), "html")?;

    let BuiltPage { page, verdict, truncation } = match build_page(args) {
        Ok(done) => done,
        Err((problem, status)) => {
            print_error(&problem);
            return Ok(status);
        }
    };
    fs::write(&target, &page.html).with_context(|| write_error_message(&target))?;

    let display_path = target.display();
    let size = match step_names::current().filter(|_| page.left_out == (0, 0)) {
        Some(steps) => pluralize(steps.count, "step"),
        None => format!("{} events", page.events),
    };
    out.line(&format!("{display_path}: {size}, {verdict}"))?;
    if let Some(omitted_note) = omitted_events_note(&page) {
        out.paragraph("", &omitted_note)?;
    }
    if let Some(truncation) = &truncation {
        print_error(&format!("{}: {truncation}", args.files.join(" + ")));
    }

    if args.open {
        let opened = open::that_detached(&target);
        opened.with_context(|| format!("cannot start a browser; open {display_path} yourself"))?;
    } else {
        out.line("Open it in a browser, or use --open.")?;
    }
    Ok(if truncation.is_some() { Status::Unknown } else { Status::Pass })
}

fn describe_verdicts(verdicts: &Verdicts, earliest_first: &[Violation]) -> String {
    match (verdicts.overall(), earliest_first.first()) {
        (_, Some(violation)) if violation.rule.id == "run" => "the run failed".to_owned(),
        (_, Some(violation)) => format!("{} was violated", violation.rule.id),
        (Overall::Pass, None) if !verdicts.warnings().is_empty() => {
            "no safety rule was violated".to_owned()
        }
        (Overall::Pass, None) => match verdicts.not_checked().len() {
            0 if !verdicts.partly_checked().is_empty() => {
                "no rule was violated, but some were checked only in part".to_owned()
            }
            0 if !verdicts.waived().is_empty() => "every other rule held".to_owned(),
            0 => "every rule held".to_owned(),
            count => format!("no rule was violated, and {count} were not checked"),
        },
        (_, None) => "some rules could not be judged".to_owned(),
    }
}

/// Judges the trace, then reads it again for the page.
fn build_page(args: &Args) -> Result<BuiltPage, InputError> {
    let trace = Trace::new(&args.files)?;
    let options = Options { limit: args.limit as usize, from: args.from, lines: false };
    let comparison = match &args.compare {
        Some(path) => {
            let earlier = Run::load(std::slice::from_ref(path))?;
            let run = Run::load(&args.files)?;
            run.check_comparable(&earlier)?;
            Some(run.compare(&earlier, CONTINUATION_EVENTS))
        }
        None => None,
    };

    // A file without a header may be another tool's history.
    let header = match trace.header() {
        Ok(header) => header,
        Err(input_error) => {
            let Some(file) = trace.history()? else { return Err(input_error) };
            return Ok(build_history_page(trace.name(), file, &args.history, options, comparison));
        }
    };

    let mut judge = trace.judge(&args.waivers)?;
    let is_merged = judge.is_merged();
    let truncation = trace.for_each_record(|line, record| judge.push(line, record))?;
    let Checked { verdicts, earliest_first: violations, notes, .. } =
        judge.finish(truncation.is_some(), &[]);
    for note in trace.notes.borrow().iter().chain(&notes) {
        print_error(note);
    }
    let verdict = describe_verdicts(&verdicts, &violations) + &describe_waivers(&verdicts);

    let mut view = View::new(&header, verdicts, violations, options).comparing(comparison);
    view.set_merged(is_merged);
    trace.for_each_with_outages(|record| view.push(record))?;
    let page = view.page(&name_of_run(&args.files), truncation.as_deref());
    Ok(BuiltPage { page, verdict, truncation })
}

/// Creates the page for a history in a third-party format.
fn build_history_page(
    name: &str,
    (mut loaded, annotations): (Loaded, Annotations),
    history_options: &HistoryOptions,
    options: Options,
    comparison: Option<Comparison>,
) -> BuiltPage {
    let report = linearizable::judge(
        name,
        &mut loaded,
        &annotations,
        history_options,
        Detail::Counterexample,
    );
    for note in &report.notes {
        print_error(note);
    }
    let verdict = match (&report.explanation, report.status) {
        (Some(explanation), _) => Verdict::Fail(history::violation(&loaded.history, explanation)),
        (None, Status::Pass) => Verdict::Pass(loaded.history.len() as u64),
        (None, _) => Verdict::Unknown(report.sentence),
    };
    let (header, records) = history::annotated_records(name, &loaded.history, &annotations);
    let verdicts = history::verdicts(&header, verdict);
    let violations: Vec<Violation> = verdicts.failed().cloned().collect();
    let verdict = describe_verdicts(&verdicts, &violations);

    // Without times, `--from` is a line number, but it was parsed as seconds.
    let lines = header.kit.is_empty();
    let from = options.from.map(|from| if lines { from / NS_PER_LINE } else { from });
    let options = Options { lines, from, ..options };
    let mut view = View::new(&header, verdicts, violations, options).comparing(comparison);
    if let Some(initial) = &history_options.initial {
        view.set_initial_value(&value(initial));
    }
    for record in records {
        view.push(record);
    }
    let page = view.page(name, loaded.cut.as_deref());
    BuiltPage { page, verdict, truncation: loaded.cut.clone() }
}

fn omitted_events_note(page: &Page) -> Option<String> {
    let parts = match page.left_out {
        (0, 0) => return None,
        (before, 0) => format!("{before} earlier"),
        (0, after) => format!("{after} later"),
        (before, after) => format!("{before} earlier and {after} later"),
    };
    let has_times = step_names::current().is_none_or(|steps| steps.has_times);
    let unit = if has_times { "SECONDS" } else { "LINE" };
    Some(format!(
        "Some events are not shown: {parts}. Use --from {unit} to show a different range, or \
         --limit to show more."
    ))
}

pub(crate) fn export(args: &ExportArgs, out: &mut Output) -> anyhow::Result<Status> {
    let extension = match args.r#for {
        ExportFormat::Shiviz => "shiviz.log",
        ExportFormat::Otlp => "otlp.json",
        ExportFormat::Diagram => return export_figure(Kind::Diagram, "diagram.svg", args, out),
        ExportFormat::Logs => return export_figure(Kind::Logs, "logs.svg", args, out),
        ExportFormat::History => return export_figure(Kind::History, "history.svg", args, out),
    };
    if args.figure != figure::Options::default() {
        bail!("these options apply only to figures; add --for diagram, logs or history");
    }
    let target = output_path(&args.files, args.output.as_deref(), extension)?;
    let opened = Trace::new(&args.files).and_then(|trace| Ok((trace.header()?, trace)));
    let (header, trace) = match opened {
        Ok(opened) => opened,
        Err((problem, status)) => {
            print_error(&problem);
            return Ok(status);
        }
    };

    if args.r#for == ExportFormat::Otlp {
        export_spans(Spans::of_run(&header.run), &trace, &target, out)
    } else {
        export_shiviz(&trace, &target, out)
    }
}

fn export_figure(
    kind: Kind,
    extension: &str,
    args: &ExportArgs,
    out: &mut Output,
) -> anyhow::Result<Status> {
    let target = output_path(&args.files, args.output.as_deref(), extension)?;
    let run = match Run::load(&args.files) {
        Ok(run) => run,
        Err((problem, status)) => {
            print_error(&problem);
            return Ok(status);
        }
    };
    let svg = figure::draw(kind, &run, &args.figure).context("cannot draw the figure")?;
    fs::write(&target, svg).with_context(|| write_error_message(&target))?;
    out.line(&format!("Wrote {}", target.display()))?;
    Ok(run.status)
}

fn export_shiviz(trace: &Trace<'_>, target: &Path, out: &mut Output) -> anyhow::Result<Status> {
    let mut log =
        BufWriter::new(File::create(target).with_context(|| write_error_message(target))?);

    // The callback cannot return an error, so keep the first one and stop writing.
    let mut write_result = log.write_all(Shiviz::head().as_bytes());
    let mut shiviz = Shiviz::default();
    let mut records = 0_u64;
    let read_result = trace.for_each_with_outages(|record| {
        if tracecheck::is_rule_declaration(&record) {
            return;
        }
        records += 1;
        if write_result.is_ok() {
            write_result = log.write_all(shiviz.record(&record).as_bytes());
        }
    });
    write_result.and_then(|()| log.flush()).with_context(|| write_error_message(target))?;

    out.line(&format!("{}: {records} events for ShiViz", target.display()))?;
    out.paragraph(
        "",
        "Open the file in ShiViz. Its first line contains the regular expression for parsing it:",
    )?;
    out.line(&format!("  {PARSER}"))?;
    Ok(report_truncation(trace, read_result))
}

fn export_spans(
    mut spans: Spans,
    trace: &Trace<'_>,
    target: &Path,
    out: &mut Output,
) -> anyhow::Result<Status> {
    let read_result = trace.for_each_with_outages(|record| spans.record(&record));
    let (message, count) = spans.finish();
    fs::write(target, message).with_context(|| write_error_message(target))?;
    let display_path = target.display();
    out.line(&format!("{display_path}: {count} spans"))?;
    out.paragraph(
        "",
        "Send the file to any tool that accepts OTLP over HTTP, for example a local collector or \
         Jaeger:",
    )?;
    out.line(&format!(
        "  curl -H 'content-type: application/json' --data-binary @{display_path} \
         localhost:4318/v1/traces"
    ))?;
    Ok(report_truncation(trace, read_result))
}

/// Prints a message if the trace is incomplete, and returns the exit status.
fn report_truncation(trace: &Trace<'_>, read_result: Result<Option<String>, InputError>) -> Status {
    for note in trace.notes.borrow().iter() {
        print_error(note);
    }
    match read_result {
        Ok(None) => Status::Pass,
        Ok(Some(cut)) => {
            print_error(&format!("{}: {cut}", trace.name()));
            Status::Unknown
        }
        Err((problem, status)) => {
            print_error(&problem);
            status
        }
    }
}

fn write_error_message(target: &Path) -> String {
    format!("cannot write {}; choose another file with --output", target.display())
}

fn is_same_file(first: &Path, second: &Path) -> bool {
    match (fs::canonicalize(first), fs::canonicalize(second)) {
        (Ok(first), Ok(second)) => first == second,
        _ => false,
    }
}

/// Returns the output path, refusing to overwrite the trace itself.
fn output_path(
    files: &[String],
    output: Option<&Path>,
    extension: &str,
) -> anyhow::Result<PathBuf> {
    let base = match files.first() {
        Some(file) if file != "-" => file.as_str(),
        _ => "trace",
    };
    let default_path = Path::new(base).with_extension(extension);
    let target = output.map_or(default_path, Path::to_owned);
    if let Some(file) =
        files.iter().find(|file| *file != "-" && is_same_file(Path::new(file), &target))
    {
        bail!(
            "{file} is the trace itself and would be overwritten; choose another file with --output"
        );
    }
    Ok(target)
}
