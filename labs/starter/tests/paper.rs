//! Tests of the setting `raft = "paper"`, and of the starters that follow from it.

use crate::course::{assert_rejected, course, kit_list, kit_tests, starter_for};
use crate::standalone::text;
use crate::starter::{course_root, course_starter};
use labs::files::{self, Files};
use labs::syllabus;
use raftlab_cargo::Layout;
use scenario::RaftMode;
use starter::check::leaks;
use starter::course::Course;
use starter::{Handout, Style, paper, prebuilt, publish};

const PAPER: &str = "raft = 'paper'\n";
const ELECTION: &str = "raft/src/core/election.rs";
const NEEDS: &str = "needs pre-vote and check-quorum";

/// Returns the points of a lab or a part.
fn total(course: &Course, prefix: &str) -> f64 {
    let tests = course.raft.listed(kit_tests());
    let tests = tests.iter().filter(|test| test.part.starts_with(prefix));
    tests.map(|test| course.rubric.points_for(test)).sum()
}

#[test]
fn the_setting_has_two_values() {
    assert_eq!(course("").raft, RaftMode::Thesis);
    assert_eq!(course("raft = 'thesis'").raft, RaftMode::Thesis);
    assert_eq!(course("raft = 'Paper'").raft, RaftMode::Paper);
    assert_rejected("\nraft = 'figure2'", "line 2: unknown Raft `figure2`; expected `paper` or");
    assert_rejected("raft = true", "line 1: ");
    assert_rejected("[points]\nraft = 'paper'", "Move it above the first table");
}

#[test]
fn a_course_without_the_setting_keeps_its_tests_and_its_files() -> anyhow::Result<()> {
    assert_eq!(RaftMode::default().listed(kit_tests()), kit_tests());
    let starter = starter_for(&course(""));
    assert_eq!(paper::mode_of(&starter), RaftMode::Thesis);
    assert!(!text(&starter, syllabus::PATH).contains("raft ="));
    assert!(!course_starter(&Handout::default())?.contains_key(syllabus::PATH));
    Ok(())
}

#[test]
fn every_part_keeps_its_points() {
    let paper = course(PAPER);
    assert_eq!([total(&paper, "lab2a"), total(&paper, "lab2")], [25.0, 100.0]);
    for part in kit_list().parts.iter().filter(|part| paper.raft.has_part(&part.lab)) {
        assert_eq!(total(&paper, &part.lab), total(&course(""), &part.lab), "{}", part.lab);
    }
    let scaled = total(&course(&format!("{PAPER}[points]\nlab2a = 40")), "lab2a");
    assert_eq!(scaled.round(), 40.0);
}

#[test]
fn only_lab_4_is_refused() {
    assert_rejected(
        &format!("parts = ['lab2', 'lab4']\n{PAPER}"),
        &format!("line 1: lab4a {NEEDS}"),
    );
    let others = "parts = ['lab0', 'lab1', 'lab2', 'lab3', 'lab5', 'lab6']";
    let course = course(&format!("{PAPER}{others}"));
    let handout = Handout { course: Some(&course), ..Handout::default() };
    for handout in [
        Handout { through: Some("lab4a"), ..handout },
        Handout { solved: Some("lab0a, lab4b"), ..handout },
    ] {
        let error = handout.parts(&kit_list()).expect_err("it is lab 4").to_string();
        assert!(error.contains(NEEDS), "{error}");
    }
}

#[test]
fn a_rule_cannot_name_a_test_that_the_mode_lacks() {
    let mut names = Vec::from_iter(kit_tests().into_iter().map(|test| test.name));
    names.retain(|name| name.starts_with("lab2") && !RaftMode::Paper.has_test(name));
    assert!(!names.is_empty());
    for name in names.iter().map(String::as_str).chain(["lab4"]) {
        let expected = format!("`{name}` has no effect, because a course with `raft = \"paper\"`");
        for rule in ["dropped = ['@']", "hidden = ['@']", "[points]\n@ = 1"] {
            assert_rejected(&format!("{PAPER}{}", rule.replace('@', name)), &expected);
        }
    }
}

#[test]
fn no_starter_reveals_the_solution_for_either_raft() -> anyhow::Result<()> {
    let kit = labs::kit_files::read(course_root())?;
    for style in [Style::Guided, Style::Open, Style::Python] {
        let handout = Handout { raft: RaftMode::Paper, style, ..Handout::default() };
        let starter = course_starter(&handout)?;
        assert_eq!(leaks::find(&kit, &starter)?, [""; 0], "{style:?}");
        assert!(text(&starter, syllabus::PATH).contains("raft = \"paper\""), "{style:?}");
    }
    Ok(())
}

#[test]
fn leaks_of_either_solution_are_found_in_either_starter() -> anyhow::Result<()> {
    let kit = labs::kit_files::read(course_root())?;
    let solutions = [RaftMode::Thesis, RaftMode::Paper]
        .map(|raft| paper::kit_files(course_root(), raft).expect("the kit is valid"));
    for (own, other) in [(0, 1), (1, 0)].map(|(own, other)| (&solutions[own], &solutions[other])) {
        // Leak only the lines that the starter's own solution lacks.
        let [own_text, other_text] = [own, other].map(|files| {
            [ELECTION, labs::student_files::PYTHON_CORE].map(|path| text(files, path)).concat()
        });
        let lines = Vec::from_iter(other_text.lines().filter(|line| !own_text.contains(line)));
        let mut starter = own.clone();
        starter.retain(|path, _| path.starts_with("raft/tables/src/mode"));
        starter.insert("notes.md".to_owned(), lines.join("\n").into_bytes());
        assert!(!leaks::find(&kit, &starter)?.is_empty());
    }

    let passages = Files::from([(format!("{}solution.toml", paper::DIR), Vec::new())]);
    assert_eq!(leaks::find(&kit, &passages)?.len(), 1);
    Ok(())
}

#[test]
fn each_raft_needs_its_own_wheel() -> anyhow::Result<()> {
    let kit = labs::kit_files::read(course_root())?;
    let mut requirements = Vec::new();
    for raft in RaftMode::ALL {
        let course = course(&format!("parts = ['lab2']\nraft = '{raft}'"));
        let course = prebuilt::course(course_root(), Some(course))?;
        let handout = Handout {
            course: Some(&course),
            style: Style::Python,
            layout: Layout::Prebuilt,
            ..Handout::default()
        };
        let starter = prebuilt::split(course_starter(&handout)?)?;
        assert_eq!(paper::mode_of(&starter.wheel_sources), *raft);
        assert_eq!(leaks::find(&kit, &starter.wheel_sources)?, [""; 0]);
        requirements.push(text(&starter.files, Layout::REQUIREMENTS));
    }
    assert_ne!(requirements[0], requirements[1]);
    Ok(())
}

#[test]
fn a_passage_that_a_page_lacks_gets_a_note() -> anyhow::Result<()> {
    let mut kit = labs::kit_files::read(course_root())?;
    let passages = "'README.md' = [['A rewritten sentence.', '']]";
    kit.insert(format!("{}own.toml", paper::DIR), passages.into());
    let folder = tempfile::tempdir()?;
    files::write(&kit, folder.path())?;

    let notes = publish::notes(folder.path(), Some(&course(PAPER)));
    let expected = "README.md lacks the passage that starts with `A rewritten sentence.`. Update \
                    it in labs/paper/own.toml";
    assert_eq!(notes, [expected]);
    assert_eq!(publish::notes(folder.path(), Some(&course(""))), [""; 0]);
    Ok(())
}
