//! Tests of labs that are outside the sequence, such as lab 0, and of blocks of solution code.

use crate::starter::{course_root, course_starter, workspace};
use labs::files::{self, Files};
use labs::progress::{Course as Progress, render};
use labs::student_files::{PATH, StudentFiles};
use labs::targets::Workspace;
use starter::course::Course;
use starter::{Handout, invalid_markers};

const MAPREDUCE: &str = "labs/projects/lab0b/src/mapreduce.rs";
const ELECTION: &str = "raft/src/core/election.rs";

fn starter(course: Option<&str>, through: Option<&str>, solved: Option<&str>) -> Files {
    let list = StudentFiles::load(course_root()).expect("the list is valid");
    let course = course.map(|text| Course::parse(text, &list, Vec::new()).expect("it is valid"));
    let handout = Handout { course: course.as_ref(), through, solved, ..Handout::default() };
    course_starter(&handout).expect("the parts exist")
}

pub(crate) fn text(files: &Files, path: &str) -> String {
    String::from_utf8_lossy(&files[path]).into_owned()
}

fn is_solved(files: &Files, path: &str) -> bool {
    !text(files, path).contains("not_implemented!")
}

pub(crate) fn progress(files: &Files) -> String {
    let folder = tempfile::tempdir().expect("a temporary directory");
    files::write(files, folder.path()).expect("it is writable");
    let root = folder.path().to_owned();
    let workspace = Workspace { target_directory: Some(root.join("target")), root };
    render(&Progress::load(&workspace).expect("it is a starter"))
}

#[test]
fn its_solution_is_included_only_by_name() {
    for course in [None, Some("parts = ['lab0', 'lab1', 'lab2']")] {
        for (solved, has_lab0, has_lab2) in
            [("lab2a", false, true), ("lab0b", true, false), ("lab0b,lab2a", true, true)]
        {
            let files = starter(course, None, Some(solved));
            assert_eq!(is_solved(&files, MAPREDUCE), has_lab0, "{course:?} {solved}");
            assert_eq!(text(&files, MAPREDUCE).contains("next_task"), has_lab0);
            assert_eq!(is_solved(&files, ELECTION), has_lab2, "{course:?} {solved}");
        }
    }
}

#[test]
fn its_stubs_use_tarpc_semantics_on_every_node() {
    let files = starter(None, None, None);
    let line = "node.use_tarpc_semantics();";
    assert!(text(&files, "labs/projects/lab0a/src/detector.rs").contains(line));
    let stub = format!("{{\n    {line} // provided\n    labrpc::not_implemented!(");
    assert_eq!(text(&files, MAPREDUCE).matches(&stub).count(), 2);
}

#[test]
fn a_course_without_it_has_none_of_its_files() {
    for files in [starter(Some(""), None, None), starter(None, Some("lab2b"), None)] {
        assert_eq!(files.keys().find(|path| path.contains("lab0")), None);
        for path in
            ["Cargo.toml", "README.md", "labs/book/src/start.md", "labs/book/src/SUMMARY.md"]
        {
            assert!(!text(&files, path).contains("lab0"), "{path}");
        }
        let list = StudentFiles::parse(&text(&files, PATH)).expect("the list is valid");
        assert!(list.all().all(|part| !part.standalone));
        assert!(text(&files, PATH).starts_with("# The files that students own"));
    }
    let files = starter(Some("parts = ['lab0']"), Some("lab0a"), None);
    assert!(files.contains_key("labs/projects/lab0a/Cargo.toml") && !files.contains_key(MAPREDUCE));
}

#[test]
fn progress_leads_there_only_if_the_course_or_the_student_has_chosen_it() {
    let mut files = starter(None, None, None);
    let shown = progress(&files);
    assert!(!shown.contains("lab0") && shown.contains("You are working on lab1"), "{shown}");

    let path = "labs/projects/lab0a/src/ordering.rs";
    let solution = std::fs::read(course_root().join(path)).expect("it exists");
    files.insert(path.to_owned(), solution);
    let with_course = starter(Some("parts = ['lab0', 'lab1']"), None, None);
    for files in [files, with_course, starter(None, Some("lab0a"), None)] {
        assert!(progress(&files).contains("You are working on lab0a"));
    }
}

#[test]
fn released_upgrade_commands_can_read_the_list() {
    let text = text(&starter(None, None, None), PATH);
    let document: toml_edit::DocumentMut = text.parse().expect("it is TOML");
    for table in document["part"].as_array_of_tables().expect("it has parts") {
        assert_eq!(Vec::from_iter(table.iter().map(|(key, _)| key)), ["lab", "files"]);
    }
    let list = StudentFiles::parse(&text).expect("the list is valid");
    assert_eq!(list, StudentFiles::load(course_root()).expect("the list is valid"));
}

/// The `upgrade` commands of 0.5.0 and 0.6.0 read hidden settings, and refuse unknown ones.
#[test]
fn dependencies_are_hidden_from_released_kits() {
    // A starter with some of the parts has a rewritten list, with arrays on several lines.
    for through in [None, Some("lab3a")] {
        let text = text(&starter(None, through, None), PATH);
        let document: toml_edit::DocumentMut =
            text.replace("\n#setting ", "\n").parse().expect("it is TOML");
        let tables = document["part"].as_array_of_tables().expect("it has parts");
        assert!(tables.iter().all(|table| !table.contains_key("builds-on")));
        let list = StudentFiles::parse(&text).expect("the list is valid");
        let builds_on = list.part("lab3a").and_then(|part| part.builds_on.clone());
        assert_eq!(builds_on.expect("it is declared"), ["lab1", "lab2d"]);
    }
}

#[test]
fn a_part_builds_on_the_earlier_parts_that_it_declares() {
    let list = |name: &str| {
        StudentFiles::parse(&format!(
            "part = [{{ lab = 'a', files = ['a.rs'], optional = true }},
                     {{ lab = 'b', files = ['b.rs'] }},
                     {{ lab = 'c', files = ['c.rs'], builds-on = ['{name}'] }},
                     {{ lab = 'd', files = ['d.rs'], builds-on = ['c'] }}]"
        ))
    };
    let valid = list("a").expect("the list is valid");
    assert_eq!(valid.required_files("d"), ["a.rs", "c.rs", "d.rs"]);
    assert_eq!(valid.prerequisites("d"), ["a", "c"]);
    for name in ["c", "d", "typo"] {
        let error = list(name).expect_err("the list is invalid").to_string();
        assert!(error.contains(&format!("c cannot build on `{name}`")), "{error}");
    }
}

#[test]
fn a_block_that_would_not_be_withheld_is_an_error() {
    let region = "// region lab2b: append\nfn append() {}\n";
    for (block, expected) in [
        ("// solution lab2b: add\nstruct Secret;\n", "log.rs:3: this block has no end"),
        (
            "// solution lab2c: add\n// end of solution\n",
            "log.rs:3: this block needs a lab2c region",
        ),
    ] {
        let folder = workspace(&[("raft/src/log.rs", &format!("{region}{block}"))]);
        let problems = invalid_markers(folder.path()).expect("it is a workspace");
        assert!(problems.len() == 1 && problems[0].contains(expected), "{problems:?}");
    }
}

/// Returns the word that follows the first `prefix` in a text.
fn word_after<'a>(text: &'a str, prefix: &str) -> &'a str {
    let (_, rest) = text.split_once(prefix).unwrap_or_else(|| panic!("no `{prefix}`:\n{text}"));
    rest.split_whitespace().next().unwrap_or_default()
}

#[test]
fn the_readme_the_book_and_progress_start_with_the_same_test() {
    use starter::Style::{Guided, Open, Python};
    let list = StudentFiles::load(course_root()).expect("the list is valid");
    for (parts, style, solved, package, test) in [
        (None, Guided, None, "kvserver", "lab1_08"),
        (None, Guided, Some("lab0a"), "lab0b", "lab0b_01"),
        (None, Guided, Some("lab2d"), "kvserver", "lab3a_12"),
        (None, Open, None, "kvserver", "lab1_08"),
        (None, Open, Some("lab1"), "raft", "lab2a_01"),
        (Some("'lab2'"), Python, None, "raft", "lab2a_05"),
        (Some("'lab0', 'lab1'"), Guided, None, "lab0a", "lab0a_01"),
        (Some("'lab0', 'lab1', 'lab2'"), Guided, Some("lab2a"), "raft", "lab2b_02"),
    ] {
        let course = parts.map(|parts| {
            Course::parse(&format!("parts = [{parts}]"), &list, Vec::new()).expect("it is valid")
        });
        let handout = Handout { course: course.as_ref(), style, solved, ..Handout::default() };
        let files = course_starter(&handout).expect("the parts exist");
        for page in ["README.md", "labs/book/src/start.md"] {
            let page = text(&files, page);
            assert_eq!(word_after(&page, &format!("\ncargo test -p {package} ")), test);
        }
        let shown = progress(&files);
        if style == Open && package == "raft" {
            // The names of these tests are unknown before a build, but all stop at the same stub.
            let chapter = text(&files, "labs/book/src/start.md");
            let stub = word_after(&chapter, "\nnot implemented: lab2a: ").trim_end_matches(':');
            assert_eq!(word_after(&shown, "\nNext: write "), stub);
        } else {
            assert!(word_after(&shown, "\n  cargo labs run ").starts_with(test), "{shown}");
        }
    }
}

#[test]
fn progress_marks_the_parts_that_are_not_graded() {
    let ungraded = |course, through| {
        let shown = progress(&starter(course, through, None));
        let rows = shown.lines().filter(|row| row.ends_with("not in the total"));
        Vec::from_iter(rows.filter_map(|row| row.split(' ').next())).join(" ")
    };
    assert_eq!(ungraded(None, None), "lab4a lab4b lab5 lab6a lab6b lab6c");
    assert_eq!(ungraded(Some("parts = ['lab0', 'lab2', 'lab4']"), None), "");
    assert_eq!(ungraded(None, Some("lab0b")), "");
}
