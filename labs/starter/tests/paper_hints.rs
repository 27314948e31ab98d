//! Tests the hints and the stubs of a course that teaches the Raft of the paper, in each style.

use crate::standalone::text;
use crate::starter::{course_root, course_starter};
use labs::files::Files;
use labs::hint_files::{Hints, PartHints};
use labs::progress::marked_functions;
use labs::student_files::{PATH, StudentFiles};
use scenario::RaftMode;
use scenario::line::Listed;
use starter::course::{Course, TESTS_PATH};
use starter::{Handout, Style, paper, passages, python};
use std::collections::BTreeSet;

const STYLES: [Style; 3] = [Style::Guided, Style::Open, Style::Python];

/// What only a text about an extension contains, in lower case and with single spaces.
const EXTENSION_WORDS: [&str; 15] = [
    "pre-vote",
    "pre_vote",
    "prevote",
    "pre-candidate",
    "pre_candidate",
    "precandidate",
    "check-quorum",
    "quorum check",
    "quorum_check",
    "quorum time",
    "quorum_time",
    "`heard`",
    "live leader",
    "§4.2.3",
    "§9.6",
];

fn kit_tests() -> anyhow::Result<Vec<Listed>> {
    let list = std::fs::read_to_string(course_root().join(TESTS_PATH))?;
    Ok(list.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Returns the starter of a course with every part that the mode allows, and its list of parts.
fn starter(style: Style) -> anyhow::Result<(Files, StudentFiles)> {
    let list = StudentFiles::load(course_root())?;
    let parts = list.parts.iter().map(|part| &part.lab);
    let parts = Vec::from_iter(parts.filter(|part| RaftMode::Paper.has_part(part)));
    let course = Course::parse(&format!("raft = 'paper'\nparts = {parts:?}"), &list, kit_tests()?)?;
    let handout = Handout { course: Some(&course), style, ..Handout::default() };
    let files = course_starter(&handout)?;
    let list = StudentFiles::parse(&text(&files, PATH))?;
    Ok((files, list))
}

fn names(hints: Vec<Hints>) -> BTreeSet<String> {
    hints.into_iter().map(|hints| hints.name).collect()
}

fn extensions_in(text: &str) -> Vec<&'static str> {
    let text = Vec::from_iter(text.split_whitespace()).join(" ").to_lowercase();
    EXTENSION_WORDS.into_iter().filter(|word| text.contains(word)).collect()
}

#[test]
fn exactly_the_functions_and_tests_of_the_mode_have_hints() -> anyhow::Result<()> {
    let tests = RaftMode::Paper.listed(kit_tests()?);
    // The open style has no hints on the core, and keeps only some of the others.
    for style in [Style::Guided, Style::Python] {
        let (files, list) = starter(style)?;
        for part in &list.parts {
            let path = format!("labs/hints/{}.toml", part.lab);
            let hints: PartHints = toml_edit::de::from_str(&text(&files, &path))?;

            let sources = part.files.iter().map(|file| text(&files, file));
            let functions = sources.flat_map(|source| marked_functions(&source, &part.lab));
            assert_eq!(names(hints.functions), functions.collect(), "{style:?}: {path}");

            let tests = tests.iter().filter(|test| test.part == part.lab);
            let tests = tests.map(|test| test.name.clone());
            assert_eq!(names(hints.tests), tests.collect(), "{style:?}: {path}");
        }
    }
    Ok(())
}

#[test]
fn no_hint_or_stub_mentions_an_extension() -> anyhow::Result<()> {
    let mut found = Vec::new();
    for style in STYLES {
        let (files, list) = starter(style)?;
        let hints = files.keys().filter(|path| path.starts_with("labs/hints/"));
        for path in hints.chain(list.parts.iter().flat_map(|part| &part.files)) {
            let text = text(&files, path);
            // The kit calls the functions after this line by their names.
            let text = text.split("Provided for the kit.").next().unwrap_or_default();
            for word in extensions_in(text) {
                found.push(format!("{style:?}: {path} mentions {word}"));
            }
        }
    }
    assert!(found.is_empty(), "{found:#?}");
    Ok(())
}

#[test]
fn no_hint_names_a_function_that_the_mode_lacks() -> anyhow::Result<()> {
    let kit_list = StudentFiles::load(course_root())?;
    let (files, list) = starter(Style::Guided)?;
    let mut lacking = BTreeSet::new();
    for part in &kit_list.parts {
        for file in &part.files {
            let source = std::fs::read_to_string(course_root().join(file))?;
            lacking.extend(marked_functions(&source, &part.lab));
        }
    }
    for part in &list.parts {
        for file in &part.files {
            for function in marked_functions(&text(&files, file), &part.lab) {
                lacking.remove(&function);
            }
        }
    }
    assert!(lacking.contains("become_pre_candidate"), "{lacking:?}");

    for path in files.keys().filter(|path| path.starts_with("labs/hints/")) {
        let hints = text(&files, path);
        for function in &lacking {
            assert!(!hints.contains(&format!("`{function}`")), "{path} names {function}");
        }
    }
    Ok(())
}

#[test]
fn every_passage_still_applies() -> anyhow::Result<()> {
    let mut kit = labs::kit_files::read(course_root())?;
    assert_eq!(paper::convert(&mut kit, RaftMode::Paper)?, []);

    // The Python style edits the hints afterwards.
    for (path, list) in python::passages()? {
        if path.starts_with("labs/hints/") {
            for [old, _] in list {
                assert!(passages::find(&text(&kit, &path), &old).is_some(), "{path} lacks: {old}");
            }
        }
    }
    Ok(())
}
