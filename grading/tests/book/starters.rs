//! Checks the pages of generated starters, as students get them.

use super::page::Page;
use super::{assert_no_problems, broken_links, check_links};
use crate::{files, root};
use grading::book::tables;
use labs::files::Files;
use labs::student_files::StudentFiles;
use scenario::RaftMode;
use starter::course::Course;
use starter::{Handout, Style};
use std::sync::LazyLock;

pub(super) const STYLES: [Style; 3] = [Style::Guided, Style::Open, Style::Python];
/// Commands that only the course's own tree has.
const INSTRUCTOR_COMMANDS: [&str; 4] =
    ["cargo grade", "cargo kit", "cargo labs starter", "cargo labs check-starter"];

pub(super) fn generate(style: Style, course: Option<&Course>) -> Files {
    static KIT: LazyLock<Files> = LazyLock::new(|| {
        starter::paper::kit_files(root(), RaftMode::default()).expect("the kit is readable")
    });
    let handout = Handout { style, course, ..Handout::default() };
    let list = StudentFiles::load(root()).expect("the list of students' files is readable");
    starter::generate_from(KIT.clone(), list, &handout).expect("a starter")
}

/// Returns the course with these settings.
pub(super) fn course(settings: &str) -> Course {
    let list = StudentFiles::load(root()).expect("the list of students' files is readable");
    Course::parse(settings, &list, tables::tests(&files())).expect("it is valid")
}

/// Returns a course in paper mode with every part that it can have.
pub(super) fn paper_course() -> Course {
    let list = StudentFiles::load(root()).expect("the list of students' files is readable");
    let mut parts = Vec::from_iter(list.all().map(|part| &part.lab));
    parts.retain(|part| RaftMode::Paper.has_part(part));
    course(&format!("raft = 'paper'\nparts = {parts:?}"))
}

/// Returns the path and text of each page and of each file with hints.
pub(super) fn pages(files: &Files) -> impl Iterator<Item = (&str, &str)> {
    let is_page = |path: &str| path.ends_with(".md") || path.starts_with("labs/hints/");
    let pages = files.iter().filter(move |(path, _)| is_page(path));
    pages.map(|(path, bytes)| (path.as_str(), std::str::from_utf8(bytes).expect("a page is UTF-8")))
}

/// The other pages are about the production store, and also name paths on a server.
pub(super) fn is_about_the_labs(path: &str) -> bool {
    ["README.md", "AGENTS.md"].contains(&path) || path.starts_with("labs/")
}

fn is_path_on_server(name: &str) -> bool {
    name.starts_with('/') || name.contains('/') && !root().join(name).exists()
}

/// Returns the paths, packages and commands on a page that the starter lacks.
fn missing_names(starter: &Files, text: &str) -> Vec<String> {
    let has_path = |path: &str| {
        let folder = format!("{}/", path.trim_end_matches('/'));
        starter.contains_key(path) || starter.keys().any(|file| file.starts_with(&folder))
    };
    let has_package = |name: &str| {
        let line = format!("\nname = \"{name}\"");
        let mut manifests = starter.iter().filter(|(path, _)| path.ends_with("Cargo.toml"));
        manifests.any(|(_, bytes)| String::from_utf8_lossy(bytes).contains(&line))
    };
    let is_created = |name: &str| {
        name.starts_with("target/")
            || text.contains(&format!("New file `{name}`"))
            || text.contains(&format!("cargo labs new {name}"))
    };

    let commands = INSTRUCTOR_COMMANDS.into_iter().filter(|command| text.contains(command));
    let mut missing: Vec<&str> = commands.collect();
    for (_, code) in Page::parse(text).code {
        let is_path = code.contains('/') && !code.contains([' ', '<', '*', '…', ':', '$']);
        if is_path && !has_path(code) {
            missing.push(code);
        }
        let package = code.strip_prefix("cargo test -p ").and_then(|rest| rest.split(' ').next());
        missing.extend(package.filter(|name| !has_package(name)));
    }
    missing.into_iter().filter(|name| !is_created(name)).map(str::to_owned).collect()
}

/// Returns a problem for each table whose rows were all about parts that the starter lacks.
fn empty_tables(path: &str, text: &str) -> Vec<String> {
    let mut problems = Vec::new();
    let mut lines = (1..).zip(text.lines()).peekable();
    while let Some((number, line)) = lines.next() {
        if line.starts_with("|--") && !lines.peek().is_some_and(|(_, next)| next.starts_with('|')) {
            problems.push(format!("{path}:{number}: the table has no rows"));
        }
    }
    problems
}

#[test]
fn links_paths_and_commands_exist_in_every_kind_of_starter() {
    let mut courses = vec![("all".to_owned(), None), ("paper".to_owned(), Some(paper_course()))];
    for parts in ["'lab1'", "'lab2a'", "'lab1', 'lab2'", "'lab1', 'lab2', 'lab3a', 'lab4a'"] {
        let settings = format!("parts = [{parts}]\nstore = false");
        courses.push((parts.to_owned(), Some(course(&settings))));
    }
    for parts in ["'lab1'", "'lab2a'", "'lab1', 'lab2'"] {
        let settings = format!("raft = 'paper'\nparts = [{parts}]\nstore = false");
        courses.push((format!("paper, {parts}"), Some(course(&settings))));
    }

    let mut problems = Vec::new();
    for (parts, course) in &courses {
        for style in STYLES {
            let starter = generate(style, course.as_ref());
            check_links(&starter);
            for (path, text) in pages(&starter) {
                let mut found = broken_links(&starter, path, text);
                found.extend(empty_tables(path, text));
                let mut names = missing_names(&starter, text);
                names.retain(|name| is_about_the_labs(path) || !is_path_on_server(name));
                found.extend(names.iter().map(|name| format!("{path}: no `{name}`")));
                problems.extend(found.iter().map(|text| format!("{style:?}, {parts}: {text}")));
            }
        }
    }
    assert_no_problems(&problems);
}

#[test]
fn missing_links_paths_and_commands_are_found() {
    let starter = Files::from([("raft/Cargo.toml".to_owned(), b"\nname = \"raft\"".to_vec())]);
    let text = "`raft/`, `raft/src`, `cargo test -p raft`, `cargo test -p kv`, `cargo kit page`";
    assert_eq!(missing_names(&starter, text), ["cargo kit", "raft/src", "kv"]);
    assert_eq!(
        broken_links(&starter, "README.md", "[a](raft/Cargo.toml) [b](labs/COMMANDS.md)"),
        ["README.md:1: labs/COMMANDS.md does not exist"]
    );
}

/// A starter turns such a link into plain text, which then refers to nothing.
#[test]
fn no_page_links_to_one_that_students_lack() {
    let mut starter = generate(Style::Python, Some(&paper_course()));
    starter.extend(generate(Style::Python, None));
    starter.extend(generate(Style::Guided, None));
    let mut sources = files();
    for name in ["README.md", "AGENTS.md"] {
        sources.insert(name.to_owned(), sources[&format!("labs/starter/src/added/{name}")].clone());
    }
    let handouts =
        pages(&sources).filter(|(path, _)| is_about_the_labs(path) && starter.contains_key(*path));
    let problems = handouts.flat_map(|(path, text)| broken_links(&starter, path, text));
    assert_no_problems(&problems.collect::<Vec<_>>());
}

#[test]
fn the_first_chapter_quotes_a_real_stub() {
    let paper = paper_course();
    let kinds = STYLES.into_iter().flat_map(|style| [(style, None), (style, Some(&paper))]);
    for (style, course) in kinds {
        let starter = generate(style, course);
        let chapter = String::from_utf8_lossy(&starter["labs/book/src/start.md"]);
        let quote = chapter.split("\nnot implemented: ").nth(1).expect("it quotes a stub");
        let quote = quote.split(")\n```").next().unwrap_or_default().replace('\n', " ");
        let (message, location) = quote.rsplit_once(" (").expect("it ends with a location");
        let (path, line) = location.split_once(':').expect("it has a line number");

        let source = String::from_utf8_lossy(&starter[path]);
        let literal = format!("\"{message}\"");
        let (before, _) = source.split_once(&literal).unwrap_or_else(|| panic!("no stub: {quote}"));
        let stub = if style == Style::Python { "NotImplementedError" } else { "not_implemented!" };
        let (before, _) = before.rsplit_once(stub).expect("it is in a stub");
        assert_eq!(line, before.lines().count().to_string(), "update the quote: {quote}");
    }
}
