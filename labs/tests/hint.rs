//! Tests of the hints: they are complete, up to date and free of code. Also tests their output.

use labs::help;
use labs::hint::{HintBook, Topic, render};
use labs::hint_files::{self, Hints};
use labs::progress::{Course, NextTask, marked_functions};
use labs::student_files::StudentFiles;
use labs::targets::Workspace;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

fn workspace() -> Workspace {
    let root = testkit::workspace_root().to_owned();
    Workspace { root, target_directory: None }
}

/// Returns the path and text of every file under `folder` whose name ends with `extension`.
fn texts(folder: &Path, extension: &str) -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder").flatten() {
        let path = entry.path();
        if path.is_dir() {
            files.extend(texts(&path, extension));
        } else if path.to_string_lossy().ends_with(extension) {
            files.push((path.clone(), fs::read_to_string(path).expect("sources are UTF-8")));
        }
    }
    files
}

/// Returns the names of all scenarios, found in their sources.
fn scenarios(root: &Path) -> BTreeSet<String> {
    let sources = ["raft/tests/labs", "kvserver/tests/labs", "labs/projects"]
        .map(|folder| texts(&root.join(folder), ".rs"));
    let quoted = sources.iter().flatten().flat_map(|(_, text)| text.split('"').skip(1));
    let list = StudentFiles::load(root).expect("the list of students' files");
    let is_name = |word: &&str| {
        let mut parts = word.split('_');
        let lab = parts.next().is_some_and(|part| list.part(part).is_some());
        let has_number =
            parts.next().is_some_and(|part| part.len() == 2 && part.parse::<u8>().is_ok());
        lab && has_number && parts.next().is_some() && !word.contains(' ')
    };
    quoted.filter(is_name).map(str::to_owned).collect()
}

fn levels(hints: &Hints) -> [&String; 3] {
    [&hints.question, &hints.idea, &hints.steps]
}

#[test]
fn hints_are_complete_and_up_to_date() {
    let root = workspace().root;
    let list = StudentFiles::load(&root).expect("the list of students' files");
    let scenarios = scenarios(&root);
    for part in &list.parts {
        let chapter = hint_files::read_part_hints(&root, &part.lab).expect("hints");
        let texts = part
            .files
            .iter()
            .map(|file| fs::read_to_string(root.join(file)).expect("a listed file"));
        let functions = texts.flat_map(|text| marked_functions(&text, &part.lab));
        let names_of =
            |hints: &[Hints]| hints.iter().map(|hints| hints.name.clone()).collect::<BTreeSet<_>>();
        let assert_complete = |kind: &str, hints: &[Hints], expected: BTreeSet<String>| {
            let hinted_names = names_of(hints);
            let missing: Vec<&String> = expected.difference(&hinted_names).collect();
            let stale_hints: Vec<&String> = hinted_names.difference(&expected).collect();
            let file = format!("{}/{}.toml", raftlab_cargo::Layout::Source.hints_dir(), part.lab);
            assert!(
                missing.is_empty() && stale_hints.is_empty(),
                "{file}: {kind} without hints: {missing:?}; outdated hints: {stale_hints:?}"
            );
            assert_eq!(hinted_names.len(), hints.len(), "{file} has duplicate hints");
        };

        assert_complete("functions", &chapter.functions, functions.collect());
        let prefix = format!("{}_", part.lab);
        let tests = scenarios.iter().filter(|name| name.starts_with(&prefix));
        assert_complete("tests", &chapter.tests, tests.cloned().collect());
    }

    let rules: Vec<String> = hint_files::read_rule_hints(&root)
        .expect("hints")
        .into_iter()
        .map(|hint| hint.name)
        .collect();
    assert_eq!(
        rules,
        tracecheck::rules().iter().map(|rule| rule.id.to_owned()).collect::<Vec<_>>(),
        "labs/hints/rules.toml needs one hint for each rule, in the order of the catalogue"
    );
}

/// Returns the functions in the steps of a book chapter, in order.
fn steps(chapter: &str) -> Vec<&str> {
    let steps = chapter
        .split("\n## ")
        .find(|section| section.starts_with("In small steps"))
        .unwrap_or_default();
    let items = steps.lines().filter_map(|line| line.strip_prefix("- `")?.split_once(':'));
    items.flat_map(|(names, _)| names.split('`').step_by(2)).collect()
}

/// The book and `cargo labs hint` must agree on the order of tasks.
#[test]
fn function_order_matches_the_book() {
    let book = "# Lab\n\n- `x`: no\n\n## In small steps\n\n### 1\n\n- `a`, `b`: one\n- `c` and \
                `d`: two\n\n## Then\n\n- `y`: no\n";
    assert_eq!(steps(book), ["a", "b", "c", "d"]);
    let root = workspace().root;
    for part in StudentFiles::load(&root).expect("the list of students' files").parts {
        // A lab added by an instructor might not have a chapter.
        let Ok(book) = fs::read_to_string(root.join(format!("labs/book/src/{}.md", part.lab)))
        else {
            continue;
        };
        let hinted_names = hint_files::read_part_hints(&root, &part.lab).expect("hints").functions;
        let hinted_names: Vec<&str> =
            hinted_names.iter().map(|hints| hints.name.as_str()).collect();
        let mut mentioned_names: Vec<&str> = Vec::new();
        for step in steps(&book) {
            // A step can revisit a function, even one from an earlier part.
            if hinted_names.contains(&step) && !mentioned_names.contains(&step) {
                mentioned_names.push(step);
            }
        }
        assert_eq!(
            hinted_names, mentioned_names,
            "{}: the hints are not in the order of the chapter's steps",
            part.lab
        );
    }
}

/// Character sequences that occur in code but not in prose.
const CODE_MARKERS: [&str; 14] =
    ["{", "}", "()", "::", "->", "=>", "==", "!=", "+=", "&&", "||", "let mut ", " self.", " = "];

/// Returns whether `quoted` is something other than a known name, file or command.
fn is_unknown_reference(
    quoted: &str,
    root: &Path,
    sources: &str,
    scenarios: &BTreeSet<String>,
) -> bool {
    if let Some(command) = quoted.strip_prefix("cargo labs ") {
        let name = command.split_whitespace().next().unwrap_or_default();
        return help::command().find_subcommand(name).is_none();
    }
    if let Some(command) = quoted.strip_prefix("cargo tracecheck ") {
        return !["explain", "log", "check", "linearizable"]
            .iter()
            .any(|known| command.starts_with(known));
    }
    if quoted.contains('/') {
        return !root.join(quoted).is_file();
    }
    let is_identifier =
        quoted.chars().all(|character| character.is_alphanumeric() || character == '_');
    !is_identifier || !(scenarios.contains(quoted) || sources.contains(quoted))
}

#[test]
fn hints_are_prose_of_reasonable_length() {
    let root = workspace().root;
    let scenarios = scenarios(&root);
    let sources: String = ["raft/src", "raft/wal/src", "kvclient/src", "kvserver/src"]
        .iter()
        .flat_map(|folder| texts(&root.join(folder), ".rs"))
        .map(|(_, text)| text)
        .collect();
    let mut problems = Vec::new();
    let mut check = |name: &str, text: &str, min: usize, max: usize| {
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let length = text.chars().count();
        if !(min..=max).contains(&length) {
            problems.push(format!("{name}: {length} characters, expected {min} to {max}: {text}"));
        }
        if !text.ends_with(['.', '?']) {
            problems.push(format!("{name} does not end with a full stop or question mark: {text}"));
        }
        for marker in CODE_MARKERS.iter().filter(|marker| text.contains(*marker)) {
            problems.push(format!("{name} contains code (`{marker}`): {text}"));
        }
        for quoted in text.split('`').skip(1).step_by(2) {
            if is_unknown_reference(quoted, &root, &sources, &scenarios) {
                problems.push(format!("{name} mentions `{quoted}`, which does not exist"));
            }
        }
    };
    for part in StudentFiles::load(&root).expect("the list of students' files").parts {
        let chapter = hint_files::read_part_hints(&root, &part.lab).expect("hints");
        for hints in chapter.functions.iter().chain(&chapter.tests) {
            for (text, (min, max)) in
                levels(hints).into_iter().zip([(40, 260), (80, 360), (30, 600)])
            {
                check(&hints.name, text, min, max);
            }
            if !hints.question.contains('?') {
                check(&hints.name, "The first hint does not ask a question", 0, 0);
            }
        }
    }
    for rule in hint_files::read_rule_hints(&root).expect("hints") {
        check(&rule.name, &rule.steps, 60, 360);
    }
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}

#[test]
fn hints_are_found_by_name() {
    let workspace = workspace();
    let course = Course::load(&workspace).expect("a course");
    let book = HintBook::read(&workspace.root, &course).expect("hints");
    let topic_name =
        |query: &str| book.find(query).map(|topic| topic.name()).map_err(|error| error.message);
    assert_eq!(topic_name("on_vote").as_deref(), Ok("on_vote"));
    assert_eq!(topic_name("lab2a_02").as_deref(), Ok("lab2a_02_votes_once"));
    assert_eq!(topic_name("e3").as_deref(), Ok("E3"));
    // The format of the stub's message.
    assert_eq!(topic_name("lab3a: read").as_deref(), Ok("lab3a:read"));
    assert_eq!(
        topic_name("read").unwrap_err(),
        "2 functions are named `read`: lab1:read, lab3a:read. Choose one of them"
    );
    assert!(
        topic_name("lab2a_1")
            .unwrap_err()
            .starts_with("10 tests start with `lab2a_1`: lab2a_10_step_down, ")
    );
    assert_eq!(
        topic_name("on_vot").unwrap_err(),
        "no hint for `on_vot`; did you mean on_vote, on_vote_now or on_vote_reply?"
    );
    assert!(topic_name("").unwrap_err().contains("expected a function, a test or a rule"));
}

#[test]
fn hints_fit_a_terminal_and_show_the_next_command() {
    let workspace = workspace();
    let course = Course::load(&workspace).expect("a course");
    let book = HintBook::read(&workspace.root, &course).expect("hints");
    let names = ["on_vote", "lab1:read", "lab2d_07_install_crash_unreliable", "K3"];
    for topic in names.map(|name| book.find(name).expect("a hint")) {
        for level in 1..=3 {
            let text = render(&topic, level);
            assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
            assert!(text.contains(&format!("Hint {level} of 3: ")), "{text}");
            let next =
                format!("Next hint:\n  cargo labs hint {} --level {}\n", topic.name(), level + 1);
            assert_eq!(text.ends_with(&next), level < 3, "{text}");
        }
    }
    let part = &course.parts[1];
    let topic = book
        .topic_of_task(&NextTask::Write(part, &part.functions[0]))
        .expect("a hint for every function");
    assert!(matches!(topic, Topic::Function { .. }) && render(&topic, 1).contains("Task: "));
}
