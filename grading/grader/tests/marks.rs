//! Tests of `cargo grade adjust`: whose points it changes, and the import of marks.

use crate::grades::{read_text, store, student};
use crate::support::{load_grades, member, run_grade, save_members, write_file};
use grader::grades::gradebook::Member;
use grader::grades::lookup;
use grader::grades::record::Status;
use grader::grades::store::Store;
use tempfile::TempDir;

/// Ana and Bo are now team A, whose submission has Ana's name. In lab 1, Bo and Cy were team A. The
/// student with the ID `lee` has left.
fn class() -> (TempDir, Store) {
    let (folder, store) = store(&["Ana Roy", "cy"].map(|id| student(id, [Status::Failed; 2], "")));
    let mut members = [
        ("01", "Ana Roy", "Ana Roy", ["B", "A"]),
        ("02", "Bo Lee", "Ana Roy", ["A", "A"]),
        ("03", "Cy Müller", "cy", ["A", "B"]),
        ("lee", "Di Lee", "lee", ["", ""]),
    ]
    .map(|(id, name, submission, teams)| {
        let mut member = Member { name: name.to_owned(), ..member(id, submission) };
        member.email = format!("s{id}@example.org");
        member.group = teams[1].to_owned();
        member.standing.teams.insert("lab1".to_owned(), teams[0].to_owned());
        member
    });
    members[3].standing.has_left = true;
    save_members(&store, &members);
    (folder, store)
}

pub(crate) fn adjust(store: &Store, words: &[&str]) -> (Option<i32>, String) {
    let folder = store.path.to_string_lossy();
    let options = ["--why", "interview", "--grades", &folder];
    run_grade(testkit::workspace_root(), &[&["adjust"], words, &options].concat())
}

pub(crate) fn import(store: &Store, text: &str) -> (Option<i32>, String) {
    let file = store.path.join("marks.csv");
    write_file(&file, text);
    adjust(store, &["--from", &file.to_string_lossy(), "--part", "lab2a"])
}

fn totals(store: &Store) -> Vec<f64> {
    load_grades(store).rows.iter().map(|row| row.points("").points).collect()
}

#[test]
fn only_the_named_students_get_points() {
    for (name, part, expected) in [
        ("Ana Roy", "lab2a", [1.0, 0.0, 0.0]),
        ("Mu\u{308}ller", "lab2a", [0.0, 0.0, 1.0]),
        ("A", "lab2a", [1.0, 1.0, 0.0]),
        ("A", "lab1", [0.0, 1.0, 1.0]),
        ("B", "lab1", [1.0, 0.0, 0.0]),
        ("lee", "lab2a", [0.0; 3]),
    ] {
        let (_folder, store) = class();
        let (_, output) = adjust(&store, &[name, part, "+1"]);
        assert_eq!(totals(&store), expected, "{name} {part}: {output}");
    }
}

#[test]
fn a_decision_about_a_team_is_for_its_members_in_that_lab() {
    let (_folder, store) = class();
    let parts = ["lab1", "lab2a"].map(str::to_owned);
    let first_id = |parts| Some(lookup::rows_in(&store, "A", parts).ok()?.remove(0).member.id);
    assert_eq!(first_id(&parts[..1]).as_deref(), Some("02"));
    assert_eq!(first_id(&parts[1..]).as_deref(), Some("01"));
    assert_eq!(first_id(&parts[..]), None);
}

#[test]
fn a_mark_replaces_the_earlier_one() {
    let (folder, store) = class();
    let by_hand = "# Agreed on Monday.\n[[adjustment]]\nid = 's01'\npart = 'lab2a'\npoints = 1\nwhy = 'typo'\n";
    let earlier_mark = by_hand.replace("typo", "Interview");
    write_file(folder.path().join("adjustments.toml"), format!("{by_hand}{earlier_mark}"));

    for (text, expected, message) in [
        ("id,points\n1,7.5\n2,3\n3,\nlee,9\n", [8.5, 3.0, 0.0], "no mark yet for 03"),
        ("\u{feff}Name;Mark\r\nRoy, Ana;7,5\r\nBo Lee;3\r\n", [8.5, 3.0, 0.0], "2 unchanged"),
        ("email,points\ns02@example.org,0\ns03@example.org,3\n", [8.5, 0.0, 3.0], "02: 3 → 0"),
    ] {
        let (code, output) = import(&store, text);
        assert!(code == Some(0) && output.contains(message), "{output}");
        assert_eq!(totals(&store), expected, "{text}");
    }
    assert!(read_text(&folder, "adjustments.toml").starts_with(by_hand));
}

#[test]
fn one_invalid_line_stops_the_whole_import() {
    let (_folder, store) = class();
    for (line, message) in [
        ("s022,,,1", "unknown student `s022`"),
        (",Müller,,1", "unknown student `Müller`"),
        ("02,Cy Müller,,1", "`02` and `Cy Müller` are different students"),
        (",Ana Roy,,1", "01 also has a mark on line 2"),
        ("02,,,absent", "invalid points `absent`"),
        ("02,,,7,5", "more cells than columns"),
        ("02,,lab2b,1", "the mark is for `lab2b`"),
        (",,,1", "the mark `1` has no student"),
    ] {
        let (code, output) = import(&store, &format!("id,name,part,points\n01,,,5\n{line}\n"));
        assert!(code == Some(2) && output.contains(&format!("line 3: {message}")), "{output}");
        assert_eq!(totals(&store), [0.0; 3]);
    }
}

#[test]
fn a_mark_for_another_address_is_refused() {
    let (_folder, store) = class();
    let (code, output) = import(&store, "email,points\ns02@math.example.org,1\n");
    assert!(code == Some(2) && output.contains("unknown address `s02@math."), "{output}");
    import(&store, "name,email,points\nBo Lee,s02@math.example.org,1\n");
    assert_eq!(totals(&store), [0.0, 1.0, 0.0]);
}
