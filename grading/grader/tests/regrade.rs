//! Tests of regrading a class during a term: changes are reported, and students see only their own data.

use crate::grades::{row, store, student, text};
use grader::grades::gradebook::{Gradebook, Member};
use grader::grades::record::{Status, Student};
use grader::people::{Adjustment, Adjustments, Rubric};
use grader::{commands::diff, commands::show, grades::summary};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

/// Creates a team of two whose submission ID is the first member's login.
fn team() -> (tempfile::TempDir, grader::grades::store::Store) {
    let (folder, store) = store(&[student("zoe", [Status::Passed, Status::Failed], "x")]);
    let member = |id: &str, name: &str, email: &str| Member {
        id: id.to_owned(),
        name: name.to_owned(),
        email: email.to_owned(),
        group: "Team 1".to_owned(),
        submission: Some("zoe".to_owned()),
        ..Member::default()
    };
    let members =
        [member("0042", "Zoe Quell", "zoe@example.org"), member("123456789012345678", "Milo Bright", "")];
    store.write_json(&folder.path().join("people.json"), &members).expect("the folder is writable");
    (folder, store)
}

fn adjustment(id: &str, points: f64, why: &str) -> Adjustment {
    Adjustment { id: id.to_owned(), part: "lab2a".to_owned(), points, why: why.to_owned(), date: None }
}

#[test]
fn reports_changed_points_with_totals_and_reasons() {
    let (folder, store) = team();
    assert!(
        summary::load_previous(&store).expect("the data is readable").is_empty(),
        "no grades were written yet"
    );
    summary::write(&store).expect("the folder is writable");
    let before = summary::load_previous(&store).expect("the data is readable");
    let since = |book: &Gradebook| diff::changes_since(&before, &book.rows);
    assert!(since(&summary::write(&store).expect("the folder is writable")).contains("No points changed"));
    // An instructor edits a file by hand, and students resubmit.
    Adjustments::append(folder.path(), adjustment("0042", -1.5, "no talk")).expect("the folder is writable");
    store.save(&student("zoe", [Status::Passed; 2], "")).expect("the folder is writable");
    let told = since(&summary::write(&store).expect("the folder is writable"));
    assert!(told.contains("  0042 (Zoe Quell): 10 → 11\n"), "{told}");
    assert!(
        told.contains("lab2a_02_second: failed → passed") && told.contains("-1.5 for lab2a: no talk"),
        "{told}"
    );
    assert!(told.contains("  123456789012345678 (Milo Bright): 10 → 12.5\n"), "{told}");
    // A changed rubric is reported as a reason, too.
    let before = summary::load_previous(&store).expect("the data is readable");
    let points = BTreeMap::from([("lab2a_01_first".to_owned(), 4.0)]);
    let rubric = Rubric { points, ..Rubric::default() };
    store.write_json(&folder.path().join("rubric.json"), &rubric).expect("the folder is writable");
    let told = diff::changes_since(&before, &summary::write(&store).expect("the folder is writable").rows);
    assert!(told.contains("! 0042 (Zoe Quell): 11 → 5\n"), "{told}");
    assert!(told.contains("lab2a_01_first: now worth 4 points, previously 10"), "{told}");
}

/// Reads grades written by an earlier version, without deadlines and late days.
#[test]
fn grades_of_an_earlier_version_can_be_compared() {
    let (folder, store) = store(&[student("ana", [Status::Passed, Status::Failed], "x")]);
    let people = r#"[{"id":"1001","name":"Ana Frost","submission":"ana","late":{"lab2a":3600}}]"#;
    std::fs::write(folder.path().join("people.json"), people).expect("the folder is writable");
    let grades = r#"{"format":1,"students":[{"id":"1001","name":"Ana Frost","submission":"ana","late":{"lab2a":3600},
        "points":{"lab2a":{"points":12.5,"open":0.0,"most":12.5},"total":{"points":12.5,"open":0.0,"most":12.5}},
        "adjustments":[],"parts":{"lab2a":{"terms":{"kit":"old","sandbox":"full","seeds":{"first":0,"count":10}},"files":"",
        "results":[{"test":"lab2a_01_first","worth":10.0,"status":"passed"},
        {"test":"lab2a_02_second","worth":2.5,"status":"passed"}]}}}]}"#;
    std::fs::write(folder.path().join("grades.json"), grades).expect("the folder is writable");
    let before = summary::load_previous(&store).expect("the data is readable");
    let told = diff::changes_since(&before, &summary::write(&store).expect("the folder is writable").rows);
    assert!(
        told.contains("! 1001 (Ana Frost): 12.5 → 10\n") && told.contains("the kit has changed"),
        "{told}"
    );
}

#[test]
fn a_late_submission_without_a_penalty_is_not_a_change() {
    let (folder, store) = store(&[student("ana", [Status::Passed; 2], "")]);
    let late = BTreeMap::from([("lab2a".to_owned(), Some(3_600))]);
    let ana = Member { id: "ana".to_owned(), submission: Some("ana".to_owned()), late, ..Member::default() };
    store.write_json(&folder.path().join("people.json"), &[ana]).expect("the folder is writable");
    let rubric = Rubric { late: Some("20% a day".parse().expect("a rule")), ..Rubric::default() };
    store.write_json(&folder.path().join("rubric.json"), &rubric).expect("the folder is writable");
    let book = summary::write(&store).expect("the folder is writable");
    assert_eq!(book.rows[0].points("").points, 10.0);
    let before = summary::load_previous(&store).expect("the data is readable");
    assert!(diff::changes_since(&before, &book.rows).contains("No points changed"));
}

#[test]
fn adjustments_are_visible_only_to_their_owner() {
    let (folder, store) = team();
    // Zoe's login is also the ID of the team's submission.
    assert_eq!(show::rows(&store, "zoe").expect("the student is in the grades").len(), 1);
    assert_eq!(show::rows(&store, "team 1").expect("the group is in the grades").len(), 2);
    Adjustments::append(folder.path(), adjustment("zoe", -2.0, "missed the talk"))
        .expect("the folder is writable");
    Adjustments::append(folder.path(), adjustment("nobody", -2.0, "a slip")).expect("the folder is writable");
    let other = Adjustment { part: "lab22a".to_owned(), ..adjustment("0042", 3.0, "another slip") };
    Adjustments::append(folder.path(), other).expect("the folder is writable");
    let book = summary::write(&store).expect("the folder is writable");
    assert_eq!(book.rows.iter().map(|row| row.points("").points).collect::<Vec<_>>(), [8.0, 10.0]);
    assert_eq!(book.unmatched.iter().map(|one| one.id.as_str()).collect::<Vec<_>>(), ["nobody", "0042"]);
    assert!(text(&folder, "reports/0042.html").contains("missed the talk"));
    assert!(!text(&folder, "reports/123456789012345678.html").contains("missed the talk"));
    // Canvas shows one page to the whole group, whereas Moodle shows each member a separate page.
    let grade = |class: &str, names: &[&str]| {
        for name in names {
            std::fs::create_dir_all(folder.path().join(class).join(name)).expect("the folder is writable");
            std::fs::write(folder.path().join(class).join(name).join("election.rs"), "fn f() {}")
                .expect("room");
        }
        let place = folder.path().to_string_lossy().into_owned();
        let mut command = Command::new(env!("CARGO_BIN_EXE_grade"));
        command.args(["pages", class, "--grades", place.as_str()]).current_dir(folder.path());
        let output = command.output().expect("the command starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let file = std::fs::File::open(folder.path().join("pages.zip")).expect("the file exists");
        let mut archive = zip::ZipArchive::new(file).expect("the file is a zip archive");
        let mut pages: Vec<(String, String)> = Vec::new();
        for at in 0..archive.len() {
            let mut page = archive.by_index(at).expect("the entry exists");
            let name = page.name().to_owned();
            pages.push((name, std::io::read_to_string(&mut page).expect("the file is UTF-8")));
        }
        pages
    };
    let canvas = grade("canvas", &["team1_7001_50001_lab"]);
    assert!(canvas.len() == 1 && canvas[0].1.contains("<h1>Team 1</h1>"), "{canvas:?}");
    assert!(!canvas[0].1.contains("missed the talk"));
    let moodle = grade(
        "moodle",
        &["Team 1-Zoe Quell_2001_assignsubmission_file_", "Team 1-Milo Bright_2002_assignsubmission_file_"],
    );
    let has_talk: Vec<bool> = moodle.iter().map(|(_, page)| page.contains("missed the talk")).collect();
    assert_eq!((moodle.len(), has_talk), (2, vec![false, true]), "{moodle:?}");
}

/// Excel needs a byte order mark, semicolons in locales with decimal commas, and text cells for long numbers.
#[test]
fn spreadsheets_read_the_table_unchanged() {
    let (folder, store) = team();
    summary::write(&store).expect("the folder is writable");
    let table = text(&folder, "grades.csv");
    assert!(table.starts_with("\u{feff}id,name,email,group,lab2,total"), "{table}");
    assert!(
        table.contains("\"=\"\"0042\"\"\",Zoe Quell") && table.contains("\"=\"\"123456789012345678\"\"\","),
        "{table}"
    );
    let list = grader::people::ClassList::parse(&table).expect("grades.csv is a valid class list");
    assert_eq!(
        list.people.iter().map(|one| one.id.as_str()).collect::<Vec<_>>(),
        ["0042", "123456789012345678"]
    );
    let mut ana = row("ana", [Status::Failed, Status::Passed], "x");
    ana.member.group = "1-12".to_owned();
    ana.member.section = "Mar 2".to_owned();
    store.write_json(&folder.path().join("people.json"), &[ana.member]).expect("the folder is writable");
    store.save(&ana.student).expect("the folder is writable");
    let rubric = Rubric { semicolons: true, ..Rubric::default() };
    store.write_json(&folder.path().join("rubric.json"), &rubric).expect("the folder is writable");
    summary::write(&store).expect("the folder is writable");
    let table = text(&folder, "grades.csv");
    assert!(table.contains("\nana;\"=\"\"Mar 2\"\"\";\"=\"\"1-12\"\"\";2,5;2,5;0;"), "{table}");
}

/// Four free days per term, then ten percent per day. The two parts of a lab share the late days they use.
#[test]
fn late_days_are_spent_over_the_whole_term() {
    let mut ana = Student { id: "ana".to_owned(), ..Student::default() };
    for part in ["lab1", "lab2a", "lab2b", "lab3a"] {
        let result = student("ana", [Status::Passed; 2], "").parts.remove("lab2a").expect("lab2a was graded");
        ana.parts.insert(part.to_owned(), result);
    }
    let (folder, store) = store(&[ana]);
    let day = 86_400;
    let late = [("lab1", day), ("lab2a", 2 * day - 60), ("lab2b", 60), ("lab3a", 3 * day)];
    let due = [
        ("lab1", "2026-10-01T22:00:00Z"),
        ("lab2a", "2026-11-01T22:00:00Z"),
        ("lab2b", "2026-11-01T22:00:00Z"),
    ];
    let member = Member {
        id: "ana".to_owned(),
        submission: Some("ana".to_owned()),
        late: late.map(|(part, by)| (part.to_owned(), Some(by))).into(),
        due: due.map(|(part, time)| (part.to_owned(), time.parse().expect("a time"))).into(),
        ..Member::default()
    };
    store.write_json(&folder.path().join("people.json"), &[member]).expect("the folder is writable");
    let rule = Some("10% a day".parse().expect("a rule"));
    let rubric = Rubric { late: rule, late_days: Some(4), ..Rubric::default() };
    store.write_json(&folder.path().join("rubric.json"), &rubric).expect("the folder is writable");
    let book = summary::write(&store).expect("the folder is writable");
    let row = &book.rows[0];
    let account = row.late_days.as_ref().expect("the course has late days");
    assert_eq!(
        (account.left, account.used["lab1"], account.used["lab2a"], account.used["lab3a"]),
        (0, 1, 2, 1)
    );
    let points = ["lab1", "lab2a", "lab2b", "lab3a"].map(|part| row.points(part).points);
    assert_eq!(points, [12.5, 12.5, 12.5, 10.0]);
    assert!(text(&folder, "reports/ana.html").contains("0 of 4 late days remain"));
    let table = text(&folder, "grades.csv");
    assert!(table.contains("not graded,late days left,note") && table.contains(",47.5,0,0,"), "{table}");
}

/// Runs `cargo grade run --dry-run` in the course tree. Returns the exit code and the output.
fn dry_run(class: &Path, more: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_grade"));
    command.args(["run", "--dry-run"]).arg(class).args(more).current_dir(env!("CARGO_MANIFEST_DIR"));
    let output = command.output().expect("the command starts");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// A dry run reads the list of tests from the handouts, whereas a real run gets it from the test programs.
#[test]
fn the_handouts_list_every_test() {
    let kit = crate::grades::kit();
    let tests = grader::runner::prepared::KitArtifacts::tests_in_handouts(&kit);
    let parts: Vec<&str> = kit.list.parts.iter().map(|part| part.lab.as_str()).collect();
    assert!(parts.iter().all(|part| tests.iter().any(|test| test.part == *part)), "{tests:?}");
    let lab1: u32 = tests.iter().filter(|test| test.part == "lab1").map(|test| test.points).sum();
    assert_eq!(lab1, 100);
}

#[test]
fn dry_run_reports_the_errors_of_a_real_run() {
    let folder = tempfile::tempdir().expect("the folder is writable");
    let class = folder.path().join("class");
    let out = folder.path().join("grades");
    std::fs::create_dir_all(class.join("zoe")).expect("the folder is writable");
    std::fs::write(class.join("zoe/election.rs"), "// An election.\n").expect("the folder is writable");
    std::fs::write(class.join("CLASS.Csv"), "id,name,group\nzoe,Zoe Quell,1\nmilo,Milo,1\n")
        .expect("the folder is writable");
    let out_text = out.to_string_lossy().into_owned();
    let run = |more: &[&str]| dry_run(&class, &[&["--out", out_text.as_str()], more].concat());
    let (code, said) = run(&[]);
    assert!(code == Some(0) && said.contains("milo  Milo      zoe  (zoe)"), "{said}");
    assert!(!out.exists(), "a dry run must not write anything");
    let refused = |more: &[&str], words: &str| {
        let (code, said) = run(more);
        assert!(code == Some(2) && said.contains(words), "{more:?}: {said}");
    };
    refused(&["--part", "lab9"], "lab9");
    refused(&["--final", "--shard", "1/2"], "all machines need the same secret seeds");
    refused(&["--final", "--seeds", "missing.json"], "cannot read missing.json");
    let rubric =
        |text: &str| std::fs::write(class.join("Rubric.TOML"), text).expect("the folder is writable");
    rubric("[points]\nlab2a_01_first_lader = 3\n");
    refused(
        &[],
        "Rubric.TOML, line 2: unknown part or test `lab2a_01_first_lader`; did you mean \
         lab2a_01_first_leader?",
    );
    rubric("zone = \"Europe/Berlin\"\ndeadline = 2026-10-01T23:59:00\nlate-days = 4\n[points]\nlab2b = 40\n");
    let (code, said) = run(&[]);
    assert!(
        code == Some(0)
            && said.contains(": 2026-10-01 23:59:00 +02:00")
            && said.contains("late days per term: 4"),
        "{said}"
    );
    let mut zoe = student("zoe", [Status::Passed; 2], "");
    zoe.parts.get_mut("lab2a").expect("lab2a was graded").terms.seeds.secret = true;
    let store = grader::grades::store::Store::create(&out).expect("the folder is writable");
    store.save(&zoe).expect("the folder is writable");
    refused(&[], "final grades for lab2a");
    std::fs::write(out.join("Adjustments.TOML"), "[[adjustment]]\nid = 1\npionts = 2\n")
        .expect("the folder is writable");
    refused(&["--final"], "unknown field `pionts`");
    std::fs::write(class.join("class.csv"), "id\nzoe\n").expect("the folder is writable");
    refused(&["--final"], "class.csv is ambiguous");
}
