//! Tests of the Python style. `check-starter --style python` runs its tests.

use crate::standalone::{progress, text};
use crate::starter::{course_root, course_starter};
use labs::files::Files;
use labs::student_files::{PATH, PYTHON_CORE, StudentFiles};
use scenario::RaftMode;
use starter::{Handout, Style, paper, python};

fn starter(style: Style, through: Option<&str>, solved: Option<&str>) -> anyhow::Result<Files> {
    course_starter(&Handout { style, through, solved, ..Handout::default() })
}

fn solution() -> String {
    std::fs::read_to_string(course_root().join(PYTHON_CORE)).expect("it exists")
}

#[test]
fn it_has_the_functions_and_tasks_of_the_guided_style() -> anyhow::Result<()> {
    let list = StudentFiles::load(course_root())?;
    for &mode in RaftMode::ALL {
        let mut kit = labs::kit_files::read(course_root())?;
        paper::convert(&mut kit, mode)?;
        let rust = starter::regions_by_file(&kit, &list);
        let rust = rust.expect("the markers are valid").into_values().flatten();
        let mut rust = Vec::from_iter(rust.filter(|region| region.lab.starts_with("lab2")));

        let solution = text(&kit, PYTHON_CORE);
        for region in python::regions(&solution)? {
            let twin = rust.extract_if(.., |other| other.function == region.function).next();
            let twin = twin.expect("Rust has the function too");
            assert_eq!(twin.lab, region.lab);
            // Its task names an effect.
            let may_differ = region.function == "on_propose";
            assert!(twin.description == region.task || may_differ, "{mode}: {region:?}");
        }
        assert!(rust.is_empty(), "{mode}: {rust:?}");
    }
    Ok(())
}

#[test]
fn a_stub_keeps_only_the_provided_lines_at_its_start() -> anyhow::Result<()> {
    let start = "    # region lab2a: task\n    def f(self):\n        \"\"\"Do.\"\"\"\n        \
                 first()  # provided\n";
    let solution = format!("{start}        secret()\n        last()  # provided\n");
    let stub = format!("{start}        raise NotImplementedError(\"lab2a: f: task\")\n");
    assert_eq!(python::with_stubs(&solution, &[])?, stub);
    Ok(())
}

#[test]
fn only_released_solutions_are_included() -> anyhow::Result<()> {
    for style in [Style::Guided, Style::Open] {
        let files = starter(style, None, None)?;
        assert!(!files.contains_key(PYTHON_CORE) && !files.contains_key("labs/book/src/python.md"));
    }

    let solution = solution();
    for solved in [None, Some("lab2b")] {
        let source = text(&starter(Style::Python, None, solved)?, PYTHON_CORE);
        for region in python::regions(&solution)? {
            let is_released = solved.is_some_and(|last| region.lab <= last);
            assert_eq!(source.contains(&solution[region.body]), is_released);
            assert_eq!(labs::progress::is_stub(&source, region.lab, region.function), !is_released);
        }
    }
    Ok(())
}

#[test]
fn withheld_parts_have_no_tables() -> anyhow::Result<()> {
    for (through, parts) in [(None, 4), (Some("lab2a"), 1)] {
        let files = starter(Style::Python, through, None)?;
        let has_tables = |part: &&str| {
            text(&files, &format!("raft/tests/labs/{part}.rs")).contains("raft_tables::")
        };
        let all_parts = ["lab2a", "lab2b", "lab2c", "lab2d", "lab4a"];
        assert_eq!(all_parts.into_iter().filter(has_tables).count(), parts);
    }
    Ok(())
}

#[test]
fn later_labs_need_the_released_raft() -> anyhow::Result<()> {
    let last_part = |solved| {
        let list = StudentFiles::parse(&text(&starter(Style::Python, None, solved)?, PATH))?;
        anyhow::Ok(list.parts.last().map(|part| part.lab.clone()).unwrap_or_default())
    };
    assert_eq!(last_part(None)?, "lab2d");
    assert_eq!(last_part(Some("lab2d"))?, "lab6c");
    let error = starter(Style::Python, Some("lab3a"), None).expect_err("it has no Raft in Rust");
    assert!(error.to_string().contains("--solved lab2d"), "{error}");
    Ok(())
}

#[test]
fn progress_and_the_book_name_the_python_file() -> anyhow::Result<()> {
    let files = starter(Style::Python, None, Some("lab1"))?;
    let progress = progress(&files);
    assert!(progress.contains("0 of 15") && progress.contains(PYTHON_CORE), "{progress}");
    for page in ["start.md", "lab2a.md", "lab2d.md"] {
        let page = text(&files, &format!("labs/book/src/{page}"));
        assert!(page.contains(PYTHON_CORE) && !page.contains("core/election.rs"));
    }
    Ok(())
}

#[test]
fn the_pages_and_hints_of_lab_2_speak_python() -> anyhow::Result<()> {
    let files = starter(Style::Python, None, None)?;
    for (path, passages) in python::passages()? {
        let original = std::fs::read_to_string(course_root().join(&path))?;
        for [old, _] in passages {
            assert!(starter::passages::find(&original, &old).is_some(), "{path} lacks: {old}");
        }
        for rust in ["::", "```rust", "Uncompared", "vote_args", "`round`", ": true`"] {
            assert!(!text(&files, &path).contains(rust), "{path} has {rust}");
        }
    }
    Ok(())
}

#[test]
fn a_misplaced_marker_is_an_error() {
    for source in [
        "class Raft:\n    # region lab2a: task\n    x = 1\n",
        "class Raft:\n    # region lab2a: task\n    def f(self):\n        return 1\n",
        // The next method must not get the stub instead.
        "class Raft:\n    # region lab2a: task\n    def f:\n        return 1\n    \
         # region lab2a: task\n    def g(self):\n        \"\"\"Do.\"\"\"\n        return 2\n",
        "class Raft:\n    # region lab2a: task\n    def f(self):  # note\n        return 1\n    \
         def provided(self):\n        \"\"\"Do.\"\"\"\n        return 2\n",
    ] {
        let error = python::regions(source).expect_err("it is invalid").to_string();
        assert!(error.contains("raft.py:2:"), "{error}");
    }
}

#[test]
fn damaged_files_never_panic() {
    let solution = solution();
    let lines: Vec<&str> = solution.split_inclusive('\n').collect();
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..200 {
        let mut damaged = lines.clone();
        damaged.truncate(random.usize(1..=lines.len()));
        damaged.remove(random.usize(..damaged.len()));
        if let Ok(stubs) = python::with_stubs(&damaged.concat(), &[]) {
            assert_eq!(stubs.matches("# region").count(), stubs.matches("NotImplemented").count());
        }
    }
}
