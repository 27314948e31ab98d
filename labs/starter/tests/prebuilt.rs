//! Tests of the prebuilt starter and of its wheel's sources. `.ci/wheels` builds and uses the wheel.

use crate::standalone::text;
use crate::starter::{course_root, course_starter};
use clap::Parser;
use labs::cli::Cli;
use labs::prebuilt::check_starter;
use labs::student_files::StudentFiles;
use labs::{files, hint_files, requirements, step};
use raftlab_cargo::Layout;
use starter::course::Course;
use starter::prebuilt::{self, Prebuilt, translate};
use starter::{Handout, Style};
use std::sync::LazyLock;

static STARTER: LazyLock<Prebuilt> = LazyLock::new(|| {
    let course = prebuilt::course(course_root(), None).expect("lab 2 needs no Rust");
    let handout = Handout {
        course: Some(&course),
        style: Style::Python,
        layout: Layout::Prebuilt,
        ..Handout::default()
    };
    course_starter(&handout).and_then(prebuilt::split).expect("the kit is valid")
});

#[test]
fn it_has_at_most_twenty_files_besides_the_book() {
    let mut paths = Vec::from_iter(STARTER.files.keys().map(String::as_str));
    paths.retain(|path| !path.starts_with("labs/book/"));
    paths.extend(["the wheel", "the record", "the handed-out list", "the solved parts"]);
    assert!(paths.len() <= 20, "{paths:?}");
}

#[test]
fn its_pages_name_only_its_own_commands_and_files() {
    let mut problems = Vec::new();
    for path in STARTER.files.keys() {
        for line in text(&STARTER.files, path).lines().filter(|line| !line.starts_with("<!--")) {
            let words = ["cargo ", ".cargo", ".rs`", "labs quiz", "labs hunt", "labs new"];
            if words.iter().any(|word| line.contains(word)) {
                problems.push(format!("{path}: {line}"));
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// The `upgrade` commands of released kits refuse settings that they do not know.
#[test]
fn every_kind_of_starter_hides_its_settings() -> anyhow::Result<()> {
    let of_style = |style| course_starter(&Handout { style, ..Handout::default() });
    for files in [&STARTER.files, &of_style(Style::Python)?, &of_style(Style::Open)?] {
        let list = text(files, labs::student_files::PATH);
        let document: toml_edit::DocumentMut = list.parse()?;
        for table in document["part"].as_array_of_tables().expect("it has parts") {
            assert_eq!(Vec::from_iter(table.iter().map(|(key, _)| key)), ["lab", "files"]);
        }
        let list = StudentFiles::parse(&list)?;
        let builds_on = list.part("lab2b").and_then(|part| part.builds_on.clone());
        assert_eq!(builds_on.expect("it is declared"), ["lab2a"]);
    }
    Ok(())
}

#[test]
fn its_readme_says_how_to_install_the_wheel() {
    let readme = text(&STARTER.files, "README.md");
    assert!(readme.contains("pip install") && !readme.contains("Rust"), "{readme}");
}

#[test]
fn its_wheel_is_built_without_the_solution() -> anyhow::Result<()> {
    let kit = labs::kit_files::read(course_root())?;
    assert_eq!(starter::check::leaks::find(&kit, &STARTER.wheel_sources)?, [""; 0]);
    Ok(())
}

#[test]
fn the_commands_find_its_files_and_check_its_wheel() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let root = folder.path();
    let check = |line: &str, installed| {
        check_starter(root, &Cli::parse_from(line.split(' ')).command, installed)
    };
    check("labs demo", "1")?;
    assert!(check("labs run", "1").is_err() && check("labs upgrade new", "1").is_err());

    files::write(&STARTER.files, root)?;
    assert_eq!(raftlab_cargo::workspace_of(&root.join("raft/src/python")), root);
    assert_eq!(raftlab_cargo::target_dir(root)?, root.join("target"));
    assert!(!hint_files::read_part_hints(root, "lab2a")?.functions.is_empty());
    assert!(step::script_path("lab2a_05_old_messages", root).is_some());

    std::fs::write(root.join(Layout::REQUIREMENTS), requirements::to_text("2"))?;
    check("labs run", "2")?;
    check("labs upgrade new", "1")?;
    let error = check("labs run", "1").expect_err("it is too old").message;
    assert!(error.contains("needs raftlab 2, but 1") && error.contains("pip install"), "{error}");
    Ok(())
}

#[test]
fn it_explores_no_lab_that_it_lacks() -> anyhow::Result<()> {
    let prebuilt = StudentFiles::parse(&text(&STARTER.files, labs::student_files::PATH))?;
    let kit = StudentFiles::load(course_root())?;
    for (bounds, is_lab2) in [
        ("log=1", true),
        ("changes=1 log=1", false),
        ("transfers=1", false),
        ("voters=2 log=1", false),
        ("mode=1 log=1", false),
        ("changes=1 log=1 changes=0", true),
    ] {
        assert_eq!(labs::explore::is_in_course(bounds, &prebuilt), is_lab2, "{bounds}");
        assert!(labs::explore::is_in_course(bounds, &kit), "{bounds}");
    }
    Ok(())
}

#[test]
fn a_course_with_rust_is_refused() -> anyhow::Result<()> {
    let list = StudentFiles::load(course_root())?;
    let course = Course::parse("parts = ['lab1', 'lab2']", &list, Vec::new())?;
    let error = prebuilt::course(course_root(), Some(course)).expect_err("lab 1 is in Rust");
    assert!(error.to_string().contains("has lab1, which needs Rust"), "{error}");
    Ok(())
}

#[test]
fn commands_are_translated_wherever_the_line_breaks() {
    for (source, expected) in [
        ("`cargo labs hint`, `cargo\ntracecheck log`", "`labs hint`, `tracecheck log`"),
        ("Run `cargo \\\n     labs shrink`", "Run `labs shrink`"),
        ("cargo test -p raft lab2a_05", "labs run lab2a_05"),
        ("`cargo test -p raft mine_x`", "`labs play raft/tests/labs/mine/x.script`"),
        ("cargo labs play labs/demos/a.script", "labs play labs/book/demos/a.script"),
        ("raftlab_cargo::command(); cargo", "raftlab_cargo::command(); cargo"),
    ] {
        assert_eq!(translate(source), expected);
    }
}
