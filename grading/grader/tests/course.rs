//! Tests of how the grader follows the course file and runs secret tests. Nothing is built.

use crate::grades::{read_text, store, student};
use crate::support::{
    kit, lab2a, plain_checkout, run_grade, save_rubric, temp_dir, write_file, write_grades,
};
use grader::delivery::bundle::{BundleConfig, tree};
use grader::grades::record::{Status, Student};
use grader::people::Rubric;
use grader::runner::kit::Kit;
use grader::runner::original_tests::OriginalTests;
use grader::runner::prepared::{KitArtifacts, judges_of_parts};
use grader::runner::session::hide_new_secret_tests;
use grader::runner::submission::SubmittedFiles;
use grader::runner::workshop::{JUDGE, SERVICE};
use grader::submissions::Submission;
use labs::files::{self, Files};
use labs::upgrade::kit_record::{self, KitRecord};
use std::path::Path;

const COURSE: &str = "parts = ['lab1', 'lab2a', 'lab2b']\n[points]\nlab2a = 40\n";
const SCRIPT: &str = "# A vote is final.\nservers s1 s2 s3\n";

/// Returns a copy of the kit with a course file and secret tests.
pub(crate) fn course() -> (tempfile::TempDir, Kit) {
    let folder = plain_checkout();
    let root = folder.path();
    write_file(root.join("labs/course.toml"), COURSE);
    for name in ["lab2a_vote", "lab2b_later", "lab2d_next_year"] {
        write_file(root.join(format!("labs/secret/{name}.script")), SCRIPT);
    }
    let kit = Kit::load(root).expect("the course is valid");
    (folder, kit)
}

pub(crate) fn rubric(kit: &Kit, path: Option<&Path>) -> Rubric {
    kit.rubric(&KitArtifacts::stored_tests(kit), path, Rubric::default()).expect("it is valid")
}

#[test]
fn the_grader_follows_the_course_file() {
    let (folder, kit) = course();
    assert_eq!(kit.select_parts(&[]).expect("all parts"), ["lab1", "lab2a", "lab2b"]);
    assert_eq!(kit.select_parts(&["lab2".to_owned()]).expect("a lab"), ["lab2a", "lab2b"]);
    let error = kit.select_parts(&["lab3".to_owned()]).expect_err("it is left out").message;
    assert!(error.ends_with("labs/course.toml are lab1, lab2a, lab2b"), "{error}");

    let rules = rubric(&kit, None);
    assert_eq!(Vec::from_iter(&rules.hidden), ["lab2a_vote", "lab2b_later"]);
    assert_eq!(rules.points.values().sum::<f64>().round(), 40.0);
    assert!(rules.points.contains_key("lab2a_vote") && rules.notes.is_empty());

    let path = folder.path().join("rubric.toml");
    write_file(&path, "teams = 'Team'\nhidden = []\n[points]\nlab2a = 40");
    assert_eq!(rubric(&kit, Some(&path)), Rubric { teams: Some("Team".to_owned()), ..rules });
    write_file(&path, "seeds = 3\n[points]\nlab2a = 30");
    let notes = rubric(&kit, Some(&path)).notes;
    assert!(notes[0].contains("the starter tells students, in `points`, `seeds`."), "{notes:?}");
}

#[test]
fn only_files_of_the_course_are_called_missing() {
    let (_folder, kit) = course();
    for path in ["raft/src/python/raft.py", "raft/src/core/election.rs"] {
        let upload = temp_dir();
        write_file(upload.path().join(path), "code");
        let notes = SubmittedFiles::extract(&Submission::from_path(upload.path()), &kit).notes;
        assert!(notes[0].contains("alone.rs") && !notes[0].contains("shards"), "{notes:?}");
    }
}

#[test]
fn without_a_course_file_only_other_points_get_a_note() {
    let folder = temp_dir();
    let path = folder.path().join("rubric.toml");
    write_file(&path, "deadline = 2026-10-01T23:59:00Z\nseeds = 3");
    assert_eq!(rubric(&kit(), Some(&path)).notes, [""; 0]);
    write_file(&path, "[points]\nlab2a_01_first_leader = 0");
    let notes = rubric(&kit(), Some(&path)).notes;
    assert!(notes[0].contains("differs from what the starter tells students"), "{notes:?}");
}

#[test]
fn secret_tests_reach_bundles_and_classes_that_were_graded_before() {
    let (_folder, secret_kit) = course();
    assert_eq!(secret_kit.starter, kit().starter);
    assert_ne!(secret_kit.version, kit().version);

    let bundle = tree::files(&secret_kit, &BundleConfig::default()).expect("it is readable");
    let folder = temp_dir();
    files::write(&bundle, folder.path()).expect("the folder is writable");
    let bundled_kit = Kit::load(folder.path()).expect("a bundle contains a kit");
    assert_eq!(bundled_kit.version, secret_kit.version);
    assert_eq!(bundled_kit.secret_tests.len(), 2);

    let mut tests = KitArtifacts::stored_tests(&secret_kit);
    let graded = [student("ana", [Status::Passed; 2], "")];
    let left_out = OriginalTests::from_results(&graded).restore(&mut tests);
    assert!(!left_out.is_empty() && tests.iter().any(|test| test.name == "lab2a_vote"));
}

#[test]
fn the_stored_version_is_used_until_any_of_its_inputs_changes() {
    let (folder, kit) = course();
    let read = |path: &Path| std::fs::read_to_string(path).expect("the file exists");
    let cache = folder.path().join("target/grade-version");
    let load_version = || Kit::load(folder.path()).expect("the course is valid").version;
    let mark_cache = |version: &str| {
        write_file(&cache, read(&cache).replace(version, "stored"));
    };
    mark_cache(&kit.version);
    assert_eq!(load_version(), "stored");

    // The grader's code is not in the starter, and secret tests are not among the kit's files.
    let mut versions = vec![kit.version];
    for (path, line) in [
        ("grading/grader/src/runner/seeds.rs", "const NEW: u8 = 0;\n"),
        ("labs/secret/lab2a_vote.script", "real s1\n"),
    ] {
        let path = folder.path().join(path);
        write_file(&path, read(&path) + line);
        let version = load_version();
        assert!(version != "stored" && !versions.contains(&version), "{}", path.display());
        mark_cache(&version);
        versions.push(version);
    }
}

#[test]
fn publishing_reveals_a_parts_secret_tests_and_students_can_add_them() {
    let (course_folder, kit) = course();
    let mut ana = student("ana", [Status::Passed, Status::Failed], "It voted twice.");
    lab2a(&mut ana).results[1].test = "lab2a_vote".to_owned();
    let (folder, store) = store(&[ana]);
    // The last run was before the tests were added, and a regrade has run one.
    save_rubric(&store, &Rubric::default());
    hide_new_secret_tests(&store, &kit).expect("the folder is writable");
    write_grades(&store);
    assert!(!read_text(&folder, "reports/ana.html").contains("lab2a_vote"));

    // Students may still be working on a part that has had no final run.
    let grades = store.path.to_str().expect("it is UTF-8");
    let (code, output) = run_grade(&course_folder, &["publish", "--grades", grades]);
    assert_eq!(code, Some(2), "{output}");
    let (code, output) =
        run_grade(&course_folder, &["publish", "--grades", grades, "--part", "lab2"]);
    assert_eq!(code, Some(0), "{output}");
    let page = read_text(&folder, "reports/ana.html");
    assert!(page.contains("It voted twice.") && page.contains("cargo labs add-tests"));
    assert!(page.contains("lab2a_vote</code> (secret test)"), "{page}");
    assert_eq!(page.matches("(secret test)").count(), 1);

    let starter = temp_dir();
    let record_path = starter.path().join(kit_record::PATH);
    write_file(&record_path, KitRecord::from_files(&Files::new(), Vec::new()).to_text());
    let file = store.path.join("secret-tests.json");
    assert_eq!(labs::add_tests::add(starter.path(), &file).expect("it is valid"), ["lab2a_vote"]);
    let module = "raft/tests/labs/secret.rs";
    assert!(read_text(&starter, module).contains("include_str!(\"secret/lab2a_vote.script\")"));
    assert!(read_text(&starter, kit_record::PATH).contains(module));

    for path in ["raft/src/core/election.rs", "raft/tests/labs/secret/../../../src/lib.rs"] {
        write_file(&file, format!("{{\"{path}\": \"\"}}"));
        let error = labs::add_tests::add(starter.path(), &file).expect_err(path).to_string();
        assert!(error.ends_with("is not a secret test"), "{error}");
    }
}

#[test]
fn a_lab_is_named_after_its_graded_parts_until_all_are_graded() {
    let (_folder, course_kit) = course();
    let mut ana = student("ana", [Status::Passed; 2], "");
    let assert_title = |ana: &Student, kit: &Kit, title: &str| {
        let (folder, store) = store(std::slice::from_ref(ana));
        save_rubric(&store, &rubric(kit, None));
        write_grades(&store);
        // Scripts and spreadsheets refer to this column by its name.
        assert!(read_text(&folder, "grades.csv").contains("id,lab2,total"), "{title}");
        assert!(read_text(&folder, "reports/ana.html").contains(&format!("<p>{title}: <b>")));
    };
    assert_title(&ana, &course_kit, "lab2a");

    ana.parts.insert("lab2b".to_owned(), ana.parts["lab2a"].clone());
    assert_title(&ana, &course_kit, "lab2");
    assert_title(&ana, &kit(), "lab2a+lab2b");
}

#[test]
fn an_exam_has_neither_deadlines_nor_secret_tests() {
    let (folder, _) = course();
    let root = folder.path();
    write_file(root.join(starter::course::PATH), "deadline = 2020-10-01T23:59:00Z");
    write_file(root.join("returned/ana/election.rs"), "// An election.\n");
    // The invalid list ends each run after it has checked the rubric, before anything is built.
    write_file(root.join("returned/class.csv"), "id\n");
    let (_grades, store) = store(&[student("ana", [Status::Passed; 2], "")]);
    let grades = store.path.to_str().expect("it is UTF-8");

    for (rules, remark) in [
        ("late = '10% a day'", "`late` has no effect without a deadline"),
        ("[points]\nlab2a_vote = 1", "unknown part or test `lab2a_vote`"),
    ] {
        write_file(root.join("returned/rubric.toml"), rules);
        let (_, output) = run_grade(root, &["run", "returned", "--part", "lab2a"]);
        assert!(!output.contains(remark) && output.contains("no students"), "{output}");
        let (_, output) =
            run_grade(root, &["exam", "lab2a", "--returned", "returned", "--grades", grades]);
        assert!(output.contains(remark), "{output}");
    }
}

#[test]
fn a_dropped_test_neither_counts_nor_caps() {
    let mut ana = student("ana", [Status::Passed, Status::Failed], "It lost data.");
    lab2a(&mut ana).results[1].loses_data = true;
    let [passed, failed] = [0, 1].map(|index| lab2a(&mut ana).results[index].clone());
    let (folder, store) = store(&[ana]);
    save_rubric(&store, &Rubric { dropped: [failed.test.clone()].into(), ..Rubric::default() });
    let points = write_grades(&store).rows[0].points("lab2a");
    assert_eq!([points.points, points.max], [passed.worth; 2]);
    assert!(!read_text(&folder, "reports/ana.html").contains(&failed.test));
}

#[test]
fn a_part_needs_only_its_own_test_program() {
    let kit = kit();
    let parts = ["lab2a", "lab4a", "lab1", "lab5"].map(str::to_owned);
    assert_eq!(judges_of_parts(&kit, &parts[..2]), [JUDGE]);
    assert_eq!(judges_of_parts(&kit, &parts[2..]), [SERVICE]);
    assert_eq!(judges_of_parts(&kit, &parts), [JUDGE, SERVICE]);
}
