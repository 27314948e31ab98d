//! SVG figures: those of the book, and those of any other trace.

use crate::command::Cli;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const KINDS: [&str; 3] = ["diagram", "logs", "history"];
const MARKER: &str = "<!-- figure: ";

fn book() -> PathBuf {
    testkit::workspace_root().join("labs/book/src")
}

fn files_in(folder: &Path, extension: &str) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(folder).expect("it exists").flatten().map(|entry| entry.path());
    paths.filter(|path| path.to_string_lossy().ends_with(extension)).collect()
}

/// A marker with the arguments of `export`, and the image in the lines below it.
struct Figure {
    trace: PathBuf,
    /// The options of `export`, whose values may have spaces.
    options: Vec<String>,
    alternative_text: String,
    file: PathBuf,
}

fn figures_on(page: &str) -> Vec<Figure> {
    let parse = |text: &str| {
        let (arguments, image) = text.split_once(" -->\n![")?;
        let (alternative_text, rest) = image.split_once("](")?;
        let (trace, options) = arguments.split_once(" --")?;
        let options =
            options.split(" --").map(|option| format!("--{}", option.replacen(' ', "=", 1)));
        Some(Figure {
            trace: book().join(trace),
            options: options.collect(),
            alternative_text: alternative_text.replace('\n', " "),
            file: book().join(rest.split_once(')')?.0),
        })
    };
    page.split(MARKER).skip(1).map(|text| parse(text).expect("an image follows a marker")).collect()
}

/// Returns the SVG, or the message with which the figure is refused.
fn export(cli: &Cli, trace: &Path, options: &[&str]) -> Result<String, String> {
    let file = cli.file("figure.svg", "");
    let trace = trace.to_str().expect("the path is valid UTF-8");
    let output = cli.run(&[&["export", trace, "--output", &file], options].concat());
    let svg = fs::read_to_string(&file).expect("it is UTF-8");
    if output.code == 2 {
        assert_eq!(svg, "", "a refused figure replaces no file");
        return Err(output.err);
    }
    assert!(svg.starts_with("<svg ") && svg.ends_with("</svg>\n"), "{}", output.err);
    Ok(svg)
}

#[test]
fn figures_of_the_book_are_current() {
    let cli = Cli::new();
    let mut unused = files_in(&book().join("figures"), ".svg");
    unused.extend(files_in(&book().join("runs"), ".jsonl"));
    for path in files_in(&book(), ".md") {
        let page = fs::read_to_string(&path).expect("it is readable");
        let figures = figures_on(&page);
        let is_lab = page.contains("**After this part you can**");
        assert!(!is_lab || !figures.is_empty(), "{} has no figure", path.display());

        for Figure { trace, options, alternative_text, file } in figures {
            let mut options = Vec::from_iter(options.iter().map(String::as_str));
            options.extend(["--alt", &alternative_text]);
            let svg = export(&cli, &trace, &options)
                .unwrap_or_else(|error| panic!("{}: {error}", file.display()));
            testkit::assert_golden(&file.to_string_lossy(), &svg);

            // Lab 4 is the only one that a course with the paper's Raft cannot have.
            let has_pre_vote =
                fs::read_to_string(&trace).is_ok_and(|text| text.contains("PreVote"));
            let is_lab4 =
                path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("lab4"));
            assert!(is_lab4 || !has_pre_vote, "{} has a pre-vote", trace.display());
            unused.retain(|path| ![&file, &trace].contains(&path));
        }
    }
    assert_eq!(unused, BTreeSet::new(), "no page shows these");
}

#[test]
fn every_trace_is_drawn_or_refused_with_advice() {
    let cli = Cli::new();
    let root = testkit::workspace_root();
    let mut traces = files_in(&root.join("tracecheck/judge/src/rules/examples"), ".jsonl");
    traces.extend(files_in(&root.join("labs/demos"), ".right.jsonl"));
    let history = "{:type :invoke, :f :write, :value 1, :process 0}\n\
                   {:type :ok, :f :write, :value 1, :process 0}\n";
    traces.insert(cli.file("history.edn", history).into());

    let mut drawn = BTreeSet::new();
    for (trace, kind) in traces.iter().flat_map(|trace| KINDS.map(|kind| (trace, kind))) {
        match export(&cli, trace, &["--for", kind]) {
            Ok(_) => drop(drawn.insert(kind)),
            Err(error) => {
                assert!(error.contains("--") || error.contains("`tracecheck "), "{error}")
            }
        }
    }
    assert_eq!(drawn, KINDS.into());
}

#[test]
fn large_stretch_is_refused_until_it_is_narrowed() {
    let cli = Cli::new();
    let trace = book().join("runs/diverged-logs.jsonl");
    let error = export(&cli, &trace, &["--for", "diagram"]).expect_err("it has hundreds of events");
    assert!(error.contains("too large to read") && error.contains("--only"), "{error}");

    let svg = export(&cli, &trace, &["--for", "diagram", "--only", "leader"]).expect("it is small");
    assert!(svg.contains(">LEADER t4<") && !svg.contains("VoteRequest"), "{svg}");
    for (options, message) in [
        (&["--for", "logs", "--node", "s9"][..], "unknown node `s9`"),
        (&["--for", "diagram", "--from", "2", "--to", "1"], "--from is later than --to"),
        (&["--for", "diagram", "--only", "nothing like it"], "no event matches"),
        (&["--from", "1"], "apply only to figures"),
    ] {
        let error = export(&cli, &trace, options).expect_err(message);
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn text_of_users_stays_text() {
    let cli = Cli::new();
    let original =
        fs::read_to_string(book().join("runs/happened-before.jsonl")).expect("it exists");
    let trace = cli.file("markup.jsonl", original.replace("event A", r"<b>&amp;\u0001\uffff</b>"));
    let options = ["--for", "diagram", "--alt", "</title><script>"];
    let svg = export(&cli, trace.as_ref(), &options).expect("it is small");

    assert!(svg.contains("<title>&lt;/title&gt;&lt;script&gt;</title>"), "{svg}");
    assert!(svg.contains("&lt;b&gt;&amp;amp;") && !svg.contains("<b>"), "{svg}");
    assert!(!svg.contains(['\u{1}', '\u{ffff}']), "{svg}");
}

#[test]
fn history_keeps_running_operations_open_and_apart() {
    let cli = Cli::new();
    let operation = |kind: &str, action: &str, value: u8, process: u8| {
        format!("{{:type :{kind}, :f :{action}, :value {value}, :process {process}}}\n")
    };
    let lines = [
        operation("invoke", "write", 1, 0),
        operation("invoke", "write", 2, 1),
        operation("info", "write", 2, 1),
        operation("invoke", "write", 3, 2),
        operation("ok", "write", 3, 2),
        operation("ok", "write", 1, 0),
    ];
    let trace = cli.file("history.edn", lines.concat());
    let svg = export(&cli, trace.as_ref(), &["--for", "history", "--from", "4"]).expect("it fits");

    let bars = Vec::from_iter(svg.lines().filter(|line| line.contains("fill-tint1 ")));
    let is_open = Vec::from_iter(bars.iter().map(|bar| bar.contains("dasharray")));
    assert_eq!(is_open, [false, true, false], "{svg}");
}

#[test]
fn message_with_one_end_outside_is_shown_as_an_event() {
    let cli = Cli::new();
    let trace = book().join("runs/lost-messages.jsonl");
    let svg = export(&cli, &trace, &["--for", "diagram", "--node", "s1"]).expect("it fits");
    assert!(svg.contains(">← c1 add()<") && svg.contains(">→ c1 add reply<"), "{svg}");
}
