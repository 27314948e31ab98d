//! Tests the course file and the secret tests, and the starters that follow from them.

use crate::starter::{course_root, course_starter, workspace};
use labs::files::{self, Files};
use labs::student_files::StudentFiles;
use labs::syllabus::{self, Syllabus};
use labs::upgrade::kit_record::{self, KitRecord};
use labs::upgrade::plan::{self, Starter};
use scenario::line::Listed;
use starter::course::{Course, LastDay, Rubric, TESTS_PATH, secret};
use starter::{Handout, Style, generate, publish};
use tempfile::TempDir;

const SCRIPT: &str = "# A vote is\n# final.\n#\n# Ask Ana.\nservers s1 s2 s3\n";
const DEADLINE: &str = "zone = \"UTC\"\ndeadline = 2026-10-01T23:59:00\n";

pub(crate) fn kit_tests() -> Vec<Listed> {
    let text = std::fs::read_to_string(course_root().join(TESTS_PATH)).expect("the list exists");
    text.lines().map(|line| serde_json::from_str(line).expect("it is JSON")).collect()
}

pub(crate) fn kit_list() -> StudentFiles {
    StudentFiles::load(course_root()).expect("the list is valid")
}

pub(crate) fn course(text: &str) -> Course {
    Course::parse(text, &kit_list(), kit_tests()).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

#[track_caller]
pub(crate) fn assert_rejected(text: &str, expected: &str) {
    let error = Course::parse(text, &kit_list(), kit_tests()).expect_err(text).to_string();
    assert!(error.contains(expected), "{error}");
}

/// Creates a tree with the kit's lists and these files.
fn tree_with(added: &[(&str, &[u8])]) -> TempDir {
    let lists = [TESTS_PATH, labs::student_files::PATH].map(str::to_owned);
    let mut files = files::read(course_root(), lists).expect("the lists exist");
    files.extend(added.iter().map(|(path, bytes)| ((*path).to_owned(), bytes.to_vec())));
    let folder = tempfile::tempdir().expect("a temporary directory");
    files::write(&files, folder.path()).expect("it is writable");
    folder
}

pub(crate) fn starter_for(course: &Course) -> Files {
    let handout = Handout { course: Some(course), style: course.style, ..Handout::default() };
    course_starter(&handout).expect("a starter")
}

fn text(files: &Files, path: &str) -> String {
    String::from_utf8_lossy(&files[path]).into_owned()
}

fn total(rubric: &Rubric, prefix: &str) -> f64 {
    let tests = kit_tests().into_iter().filter(|test| test.part.starts_with(prefix));
    (tests.map(|test| rubric.points_for(&test)).sum::<f64>() * 100.0).round() / 100.0
}

#[test]
fn a_course_lists_its_parts_with_all_that_they_build_on() {
    assert_eq!(course("").parts, kit_list().select_parts(&[]).expect("the default parts"));
    assert_eq!(course("parts = ['Lab 2B', 'lab2a']").parts, ["lab2a", "lab2b"]);
    assert_eq!(course("parts = ['lab2', 'lab4a']").parts.last().expect("a part"), "lab4a");
    assert_rejected(
        "parts = ['lab2', 'lab3']",
        "line 1: lab3a builds on parts that are not listed. Add lab1",
    );
    assert_rejected("parts = ['lab2c']", "Add lab2a, lab2b");
    assert_rejected("\nparts = ['lab7']", "line 2: unknown part `lab7`");
    assert_rejected("parts = []", "a course needs a part");
    assert_rejected("style = 'free'", "unknown style `free`; expected one of guided, open");
}

#[test]
fn a_labs_points_go_to_the_tests_that_count() {
    let text =
        "parts = ['lab2a', 'lab2b']\ndropped = ['lab2a_01_first_leader']\n[points]\nlab2 = 70";
    let rubric = course(text).rubric;
    assert_eq!(total(&rubric, "lab2a") + total(&rubric, "lab2b"), 70.0);
    assert_eq!(rubric.points["lab2a_01_first_leader"], 0.0);
    assert!(rubric.points.keys().all(|name| !name.starts_with("lab2c")));
}

#[test]
fn a_setting_without_effect_is_an_error_in_a_course_and_a_warning_in_a_rubric() {
    for (text, expected) in [
        (format!("{DEADLINE}late-days = 2"), "line 3: `late-days` has no effect without a penalty"),
        (format!("late-days = 2\nlate = '0% a day'\n{DEADLINE}"), "line 1: `late-days` has no"),
        ("late = '10% a day'".to_owned(), "`late` has no effect without a deadline"),
        ("grace = '5 minutes'".to_owned(), "`grace` has no effect without a deadline"),
        (format!("{DEADLINE}late-days-per-deadline = 2"), "unless `late-days` is larger"),
        (format!("{DEADLINE}late = 'not accepted'\nlast-day = '2 days'"), "no late work is"),
        (format!("{DEADLINE}last-day = 2025-12-18"), "it is before all deadlines"),
        (
            "dropped = ['lab1_01_basic']\n[points]\nlab1_01_basic = 3".to_owned(),
            "line 3: the points of lab1_01_basic have no effect",
        ),
    ] {
        assert_rejected(&text, expected);
        let notes = Rubric::parse(&text, &kit_tests()).expect(&text).notes;
        assert!(notes.iter().any(|note| note.contains(expected)), "{notes:?}");
    }
    for table in ["[points]\nlab3 = 5", "[deadline]\nlab3b = 2026-10-01T23:59:00Z"] {
        assert_rejected(&format!("parts = ['lab1']\n{table}"), "the course does not include lab3");
    }
}

#[test]
fn errors_name_a_setting_in_the_wrong_place() {
    let below = |key: &str, table: &str| {
        format!("line 3: `{key}` is below `[{table}]`, which makes it part of that table. Move it ")
    };
    assert_rejected("[points]\nlab2a = 4\nlate = '10% a day'", &below("late", "points"));
    assert_rejected("[points]\nlab2a = 4\nseeds = 20", &below("seeds", "points"));
    assert_rejected("[limits]\nseconds = 4\nstore = false", &below("store", "limits"));
    assert_rejected(
        "[deadline]\n\nminutes = 5",
        &(below("minutes", "deadline") + "below `[limits]`"),
    );
    assert_rejected("[points]\nlab1 = 2026-10-01T23:59:00", "Move it to `[deadline]`");
    assert_rejected("[points]\nlaet = '10% a day'", "unknown part or test `laet`");
    assert_rejected("lab1 = 2026-10-01T23:59:00", "write `[deadline]` above it");
    assert_rejected("seconds = 5", "write `[limits]` above it");
    let error = Rubric::parse("parts = ['lab1']", &kit_tests()).expect_err("it is not a rule");
    assert!(error.to_string().contains("belongs in labs/course.toml"), "{error}");
}

#[test]
fn a_value_with_two_meanings_is_rejected() {
    for offset in ["UTC+200", "-130"] {
        assert_rejected(&format!("deadline = '2026-10-01 23:59 {offset}'"), offset);
    }
    assert_rejected("[points]\nlab2a = 9\nLab2A = 3", "line 3: `Lab2A` repeats `lab2a`");
    assert_rejected(
        "[deadline]\n'Lab 1' = 2026-10-01T12:00:00Z\nlab1 = 2026-10-02T12:00:00Z",
        "line 3: `lab1` repeats `Lab 1`",
    );
}

#[test]
fn the_last_day_is_a_number_of_days_or_a_date() {
    let last_day = |value: &str| course(&format!("{DEADLINE}last-day = {value}")).rubric.last_day;
    assert_eq!(last_day("'1 Day'"), Some(LastDay::After(1)));
    let date = Some(LastDay::On(jiff::civil::date(2026, 12, 18)));
    assert_eq!([last_day("2026-12-18"), last_day("'18 Dec 2026'")], [date, date]);
    assert_rejected(&format!("{DEADLINE}last-day = 3"), "for example `last-day = \"3 days\"`");
    for value in ["'3 days'", "2026-12-18"] {
        let rubric = course(&format!("{DEADLINE}last-day = {value}")).rubric;
        let saved = serde_json::to_string(&rubric).expect("it is serializable");
        assert_eq!(serde_json::from_str::<Rubric>(&saved).expect("it is readable"), rubric);
    }
}

#[test]
fn a_rubric_overrides_only_what_it_repeats() {
    let course = course(&format!("{DEADLINE}late = '5% a day'\n[points]\nlab1 = 10\nlab2 = 40"));
    let folder = tree_with(&[("rubric.toml", b"late-days = 2\n[points]\nlab2a = 25\n")]);
    let path = folder.path().join("rubric.toml");
    let rubric = course.rubric_for(&kit_tests(), Some(&path)).expect("it is valid");
    assert_eq!(["lab1", "lab2a", "lab2"].map(|name| total(&rubric, name)), [10.0, 25.0, 40.0]);
    assert_eq!(rubric.differences(&course.rubric), ["points", "late-days"]);
    assert_eq!(rubric.notes, [""; 0]);
}

#[test]
fn a_rubric_warns_that_its_zone_does_not_move_the_courses_deadlines() {
    for (zone, deadlines, is_noted) in [
        ("America/Los_Angeles", "", true),
        ("Asia/Tokyo", "", true),
        ("UTC", "", false),
        ("Asia/Tokyo", "deadline.lab2 = 2026-10-01T23:59:00", true),
        ("Asia/Tokyo", "deadline = 2026-10-01T23:59:00", false),
        ("Europe/Berlin", "deadline = 2026-10-01T23:59:00Z", false),
    ] {
        let text = format!("zone = '{zone}'\n{deadlines}");
        let folder = tree_with(&[("rubric.toml", text.as_bytes())]);
        let path = folder.path().join("rubric.toml");
        let rubric = course(DEADLINE).rubric_for(&kit_tests(), Some(&path)).expect("it is valid");
        let has_note = rubric.notes.iter().any(|note| note.contains("`zone` has no effect"));
        assert_eq!(has_note, is_noted, "{zone}: {:?}", rubric.notes);
    }
}

/// A class keeps the tests on which it was first graded.
#[test]
fn a_course_can_name_a_test_that_an_older_class_lacks() {
    let course = course("dropped = ['lab1_01_basic']\n[points]\nlab1 = 45");
    let mut tests = kit_tests();
    tests.retain(|test| test.name != "lab1_01_basic");
    let rubric = course.rubric_for(&tests, None).expect("it is valid");
    assert_eq!(rubric.points.values().sum::<f64>().round(), 45.0);
}

#[test]
fn any_order_of_lines_is_read_or_rejected_with_a_line_number() {
    let example = "name = 'Ü'\nparts = ['lab1']\nstore = false\nzone = 'UTC'\nlate = '5% a day'\n\
                   late-days = 2\nlast-day = '3 days'\ndeadline = 2026-10-01T23:59:00\n[points]\n\
                   lab1 = 33.33\nlab1_01_basic = 7\n[limits]\nseconds = 5\n= [\n\u{a0}# é";
    let (list, tests) = (kit_list(), kit_tests());
    let mut accepted_count = 0;
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut lines: Vec<&str> = example.lines().filter(|_| random.u8(..4) > 0).collect();
        let last = lines.len() - 1;
        lines.swap(random.usize(..=last), random.usize(..=last));
        let text = lines.join(["\n", "\r\n", "\r"][random.usize(..3)]);

        match Course::parse(&text, &list, tests.clone()) {
            Ok(course) => {
                let is_set = lines.contains(&"lab1 = 33.33");
                assert_eq!(total(&course.rubric, "lab1") == 33.33, is_set, "seed {seed}");
                accepted_count += 1;
            }
            Err(error) => {
                let error = error.to_string();
                let number = error.strip_prefix("line ").and_then(|rest| rest.split(':').next());
                let number: usize = number.and_then(|text| text.parse().ok()).expect(&error);
                assert!((1..=lines.len()).contains(&number), "seed {seed}: {error}");
            }
        }
    }
    assert!(accepted_count > 3, "only {accepted_count} files were valid");
}

#[test]
fn files_are_read_in_any_encoding_and_letter_case() {
    let utf16 = "\u{feff}name = \"Zürich\"\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    let script = SCRIPT.replace('\n', "\r\n");
    let folder = tree_with(&[
        ("labs/Course.TOML", &Vec::from_iter(utf16)),
        ("labs/Secret/Lab2A-final vote.SCRIPT", script.as_bytes()),
        ("labs/Secret/README.md", b"Our notes."),
    ]);
    let course = Course::load(folder.path()).expect("it is valid").expect("it exists");
    assert_eq!(course.rubric.name.as_deref(), Some("Zürich"));
    let tests = secret::load(folder.path(), &kit_list()).expect("it is valid");
    let [test] = &tests[..] else { panic!("{tests:?}") };
    assert_eq!(
        [&test.listed.name, &test.listed.sentence],
        ["lab2a_final_vote", "A vote is final."]
    );
    assert_eq!(test.text, SCRIPT);
}

#[test]
fn a_file_that_is_not_a_secret_test_is_never_skipped() {
    for (file, text, expected) in [
        ("lab2a_vote.script.txt", SCRIPT, "ends in .script or .rs"),
        ("vote.script", SCRIPT, "expected a part and a name"),
        ("lab9_vote.script", SCRIPT, "unknown part `lab9`"),
        ("lab2a_01_first_leader.script", SCRIPT, "already exists"),
        ("lab2a_27_alone.script", SCRIPT, "former name of lab2a_27_single_server"),
        ("lab2a_07_old.script", SCRIPT, "former name of lab2a_07_late_votes"),
        ("lab1_vote.script", SCRIPT, "Write a scenario for lab1"),
        ("lab1_vote.rs", "fn run() {}", "Start it with a `//!` line"),
    ] {
        let folder = tree_with(&[(&format!("labs/secret/{file}"), text.as_bytes())]);
        let error = format!("{:#}", secret::load(folder.path(), &kit_list()).expect_err(file));
        assert!(error.contains(file) && error.contains(expected), "{error}");
    }
}

#[test]
fn students_learn_only_what_secret_tests_are_worth() {
    let folder = tree_with(&[
        ("labs/course.toml", b"teams = 'Squad'\n[points]\nlab2a = 40\nlab2a_ambush = 4"),
        ("labs/secret/lab2a_ambush.script", SCRIPT.as_bytes()),
        ("labs/secret/lab1_ambush.rs", b"//! An ambush.\n"),
    ]);
    let course = Course::load(folder.path()).expect("it is valid").expect("it exists");
    let files = starter_for(&course);
    for path in files.keys() {
        let text = text(&files, path);
        assert!(!text.contains("_ambush") && !text.contains("Squad"), "{path}");
    }
    let readme = text(&files, "README.md");
    assert!(readme.contains("| 40, including 4 for secret tests |"), "{readme}");
    assert!(readme.contains("| 101, including 1 for secret tests |"), "{readme}");
}

#[test]
fn no_starter_contains_the_instructors_files() {
    let workspace = workspace(&[
        ("labs/kit-files.txt", "labs/**\n"),
        ("labs/course.toml", "name = 'Ours'"),
        ("labs/secret/lab2a_vote.script", SCRIPT),
        ("labs/SECRET/lab2b_log.script", SCRIPT),
    ]);
    let files = generate(workspace.path(), &Handout::default()).expect("a good workspace");
    let paths = files.keys().filter(|path| path.starts_with("labs/"));
    let expected = ["labs/book/src/start.md", "labs/kit-files.txt", "labs/student-files.toml"];
    assert_eq!(Vec::from_iter(paths), expected);
}

#[test]
fn the_starter_names_the_rules_that_it_does_not_apply() {
    for (path, expected) in [
        ("class/rubric.toml", "the starter does not apply"),
        ("Rubric.TOML", "the starter does not apply"),
        ("course.toml", "is not read. Move it to labs/course.toml"),
    ] {
        let notes = publish::notes(tree_with(&[(path, b"")]).path(), None);
        assert!(notes.len() == 1 && notes[0].contains(expected), "{notes:?}");
    }
    assert_eq!(publish::notes(tree_with(&[]).path(), None), [""; 0]);

    let notes = publish::notes(workspace(&[("AGENTS.md", "Ours.")]).path(), None);
    assert!(notes.len() == 1 && notes[0].contains("--assistants has no effect"), "{notes:?}");
}

#[test]
fn a_starter_has_only_the_courses_parts_and_points() {
    let course = course(&format!(
        "name = 'CS 451'\nparts = ['lab1', 'lab2']\nhand-in = 'Use Moodle.'\n{DEADLINE}\
         late = 'not accepted'\ndropped = ['lab1_02_many_clients']\n[points]\nlab1_01_basic = 2.5"
    ));
    let files = starter_for(&course);
    let readme = text(&files, "README.md");
    for expected in ["# CS 451\n", "Use Moodle.", "Late work earns no", "| 2026-10-01 23:59 UTC |"]
    {
        assert!(readme.contains(expected), "{expected} is missing:\n{readme}");
    }
    let chapter = text(&files, "labs/book/src/lab1.md");
    assert!(chapter.contains(&format!("**{} points**", total(&course.rubric, "lab1"))));
    assert!(chapter.contains("| `lab1_01_basic` | 2.5 |"));
    assert!(chapter.contains("| `lab1_02_many_clients` | not graded |"));

    for page in ["README.md", "AGENTS.md", "labs/book/src/SUMMARY.md", "labs/book/src/start.md"] {
        let text = text(&files, page).to_lowercase().replace("lab ", "lab");
        let promise = ["lab3", "lab4", "lab5", "lab6", "labs 4", "final project", "@", "<!-- end"]
            .into_iter()
            .find(|word| text.contains(word));
        assert_eq!(promise, None, "{page}");
    }
    assert!(!files.contains_key("labs/book/src/lab3a.md"));
    assert!(!text(&files, "kvserver/tests/labs/lab3a.rs").contains("lab3a_"));

    let folder = tree_with(&[(syllabus::PATH, &files[syllabus::PATH])]);
    assert_eq!(Syllabus::load(folder.path()).expect("it is readable"), course.syllabus());
}

/// Returns the numbers of the labs that a line names, as in `lab3a_05`, `labs 1 and 3` or `3A`.
fn labs_named_in(line: &str) -> Vec<u32> {
    let mut numbers = Vec::new();
    let mut is_in_list = false;
    for word in line.split(|ch: char| !ch.is_ascii_alphanumeric()).filter(|word| !word.is_empty()) {
        let number = match word.as_bytes() {
            [b'l', b'a', b'b', digit, ..] | [digit, b'A'..=b'D'] => Some(digit),
            [digit] if is_in_list => Some(digit),
            _ => None,
        };
        let number = number.and_then(|digit| char::from(*digit).to_digit(10));
        numbers.extend(number);
        is_in_list = ["lab", "labs"].contains(&word.to_lowercase().as_str())
            || (is_in_list && (number.is_some() || ["and", "or", "to"].contains(&word)));
    }
    numbers
}

#[test]
fn no_handout_names_a_later_lab_or_a_missing_page() {
    assert_eq!(labs_named_in("Labs 1, 2A and 5 pass `lab3b_05` (4A) in 6 s"), [1, 2, 5, 3, 4]);
    let mut problems = Vec::new();
    for (parts, last_lab) in [("['lab1', 'lab2']", 2), ("['lab1', 'lab2', 'lab3']", 3)] {
        let files = starter_for(&course(&format!("parts = {parts}")));
        let is_handout = |path: &&String| {
            ["README.md", "AGENTS.md"].contains(&path.as_str())
                || (path.starts_with("labs/") && path.ends_with(".md"))
                || path.starts_with("labs/hints/")
        };
        let is_missing = |word: &str| {
            let name = word.trim_start_matches(['.', '/']);
            name.ends_with(".md") && !files.keys().any(|path| path.ends_with(name))
        };

        for path in files.keys().filter(is_handout) {
            for line in text(&files, path).lines() {
                let mut words = line.split(|ch: char| ch.is_whitespace() || "[]()`#,".contains(ch));
                if labs_named_in(line).iter().any(|lab| *lab > last_lab) || words.any(is_missing) {
                    problems.push(format!("{parts}: {path}: {line}"));
                }
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn a_part_that_the_course_lacks_is_never_solved() {
    let course = course("parts = ['lab2']");
    let handout = Handout { course: Some(&course), solved: Some("lab2a"), ..Handout::default() };
    let files = course_starter(&handout).expect("a starter");
    assert!(text(&files, "kvclient/src/clerk.rs").contains("\"lab1: "));
    assert!(!text(&files, "raft/src/core/election.rs").contains("not_implemented!"));
    let list = StudentFiles::parse(&text(&files, labs::student_files::PATH)).expect("it is valid");
    assert_eq!([&list.parts[0].lab, &list.later[0].lab], ["lab2a", "lab1"]);

    let handout = Handout { through: Some("lab3a"), ..handout };
    let error = course_starter(&handout).expect_err("lab 3 is left out").to_string();
    assert_eq!(error, "unknown part `lab3a`; known parts: lab2a, lab2b, lab2c, lab2d");
}

#[test]
fn a_course_can_leave_out_the_store() {
    let parts = "parts = ['lab1', 'lab2', 'lab3', 'lab4', 'lab5', 'lab6']";
    let with_store = starter_for(&course(parts));
    assert!(text(&with_store, "labs/book/src/lab2d.md").contains("cargo kvserver dev"));
    assert!(text(&with_store, "kvserver/tests/labs/lib.rs").contains("with_process_tests"));

    let course = course(&format!("{parts}\nstore = false\nstyle = 'Open'"));
    assert_eq!(course.style, Style::Open);
    let files = starter_for(&course);
    assert!(!text(&files, "kvserver/tests/labs/lib.rs").contains("with_process_tests"));
    for path in files.keys().filter(|path| path.ends_with(".md") || path.ends_with(".toml")) {
        let text = text(&files, path);
        let words =
            ["cargo kv", "cargo labs chaos", "kv-node", "kv-store", "kv-cluster", "raftlab-kv"];
        assert_eq!(words.iter().find(|word| text.contains(**word)), None, "{path}");
    }
}

#[test]
fn students_can_upgrade_to_a_changed_course() {
    let handed_out = |mut files: Files| {
        let record = KitRecord::from_files(&files, Vec::new()).to_text();
        files.insert(kit_record::PATH.to_owned(), record.into_bytes());
        Starter::from_files(files).expect("a starter")
    };
    let mut old = handed_out(starter_for(&course("parts = ['lab2a']")));
    old.files.insert("raft/src/core/election.rs".to_owned(), b"// My work.\n".to_vec());
    let new = handed_out(starter_for(&course("parts = ['lab1', 'lab2a']\nstore = false")));

    let plan = plan::plan(&old, &new, &[]).expect("a plan");
    assert_eq!(plan.parts, ["lab1"]);
    assert_eq!(plan.changes["kvserver/node/Cargo.toml"], None);
    assert_eq!(plan.changes[syllabus::PATH].as_ref(), new.files.get(syllabus::PATH));
    assert!(plan.changes.contains_key("labs/book/src/lab1.md"));
    assert!(!plan.changes.contains_key("raft/src/core/election.rs"));
}

#[test]
fn a_chapter_says_what_a_test_without_points_costs() {
    let cell = |settings: &str| {
        let chapter = text(&starter_for(&course(settings)), "labs/book/src/lab1.md");
        let (_, row) = chapter.split_once("| `lab1_16_timing` | ").expect("the test is listed");
        row.split(" |").next().unwrap_or_default().to_owned()
    };
    assert_eq!(cell("parts = ['lab1']"), "0, or −1 if it fails");
    assert_eq!(cell("points.lab1 = 50"), "0, or −0.5 if it fails");
    assert_eq!(cell("points.lab1_16_timing = 2"), "2");
    assert_eq!(cell("points.lab1_16_timing = 0"), "0, but a safety violation caps the part");
    assert_eq!(cell("data-loss = '100%'\npoints.lab1_16_timing = 0"), "0, even if it fails");
}
