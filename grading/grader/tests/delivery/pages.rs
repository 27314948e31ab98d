//! Tests of the feedback pages that are sent to students.

use super::row;
use crate::support::{adjustment, run_grade, save_members, temp_dir, write_file};
use grader::grades::gradebook::Row;
use grader::grades::record::Status;
use grader::grades::store::Store;
use std::path::Path;

/// Runs `cargo grade pages` in the grades folder's parent directory, and returns its output.
fn run_pages(folder: &Path, arguments: &[&str]) -> String {
    run_grade(folder, &[&["pages"], arguments].concat()).1
}

fn graded_class() -> tempfile::TempDir {
    let folder = temp_dir();
    let store = Store::create(&folder.path().join("grades")).expect("the folder is writable");
    let passed = &[("lab2a", "lab2a_01", 5.0, Status::Passed)];
    let rows =
        [row("alice", "Brown, Alice", "alice@example.org", passed), row("bob", "", "", passed)];
    for row in &rows {
        store.save(&row.student).expect("the folder is writable");
    }
    save_members(&store, &rows.map(|row| row.member));
    folder
}

/// Returns the file names in an archive, and the text of the first file.
fn read_archive(path: &Path) -> (Vec<String>, String) {
    let file = std::fs::File::open(path).expect("the file exists");
    let mut archive = zip::ZipArchive::new(file).expect("the file is a zip archive");
    let names = archive.file_names().map(|name| name.expect("a valid name").into_owned()).collect();
    let first = archive.by_index(0).expect("the archive contains a file");
    (names, std::io::read_to_string(first).expect("the file is UTF-8"))
}

#[test]
fn pages_have_the_names_that_the_platform_expects() {
    let folder = graded_class();
    let create_class = |names: [&str; 2]| {
        let class_dir = folder.path().join("class");
        let _ = std::fs::remove_dir_all(&class_dir);
        for name in &names {
            write_file(class_dir.join(name).join("election.rs"), "fn f() {}");
        }
    };
    create_class(["alice_1001_50001_bob_1002_50002_lab", "bob_1002_50009_lab"]);
    let output = run_pages(folder.path(), &["class", "--out", "canvas.zip"]);
    assert!(
        output.contains("canvas.zip contains 2 pages") && output.contains("Re-Upload Submissions"),
        "{output}"
    );
    let (names, text) = read_archive(&folder.path().join("canvas.zip"));
    assert_eq!(names, ["alice_1001_50001_grades.html", "bob_1002_50009_grades.html"]);
    assert!(text.contains("<h1>Brown, Alice</h1>"), "{text}");
    create_class(["Alice_2001_assignsubmission_file_", "Carol_2003_assignsubmission_file_"]);
    let output = run_pages(folder.path(), &["class"]);
    assert!(output.contains("no submission in this class belongs to bob"), "{output}");
    let (names, _) = read_archive(&folder.path().join("pages.zip"));
    assert_eq!(names, ["Alice_2001_assignsubmission_file_/grades.html"]);
    create_class(["alice", "bob"]);
    assert!(
        run_pages(folder.path(), &["class"])
            .contains("only Canvas and Moodle accept feedback pages")
    );
}

#[test]
fn writes_a_list_for_mail_merge() {
    let folder = graded_class();
    let output = run_pages(folder.path(), &[]);
    assert!(
        output.contains("no email address for bob") && output.contains("pages contains 2 pages"),
        "{output}"
    );
    let index_csv =
        std::fs::read_to_string(folder.path().join("pages/pages.csv")).expect("the file exists");
    assert_eq!(
        index_csv,
        "email,name,file\nalice@example.org,\"Brown, Alice\",alice.html\n,bob,bob.html\n"
    );
    assert!(folder.path().join("pages/alice.html").is_file());
    assert!(
        run_pages(folder.path(), &[]).contains("pages is not empty. Choose a different folder")
    );
    for out in ["new/..", "new/../pages"] {
        let output = run_pages(folder.path(), &["--out", out]);
        assert!(output.contains("passes through a missing folder"), "{output}");
    }
}

/// Returns the page that is attached to the first of these Canvas submissions.
fn page_for(rows: &[Row], submissions: &[&str]) -> String {
    let folder = super::stored(rows);
    for name in submissions {
        write_file(folder.path().join("class").join(name).join("election.rs"), "fn f() {}");
    }
    let output = run_pages(folder.path(), &["class"]);
    assert!(output.contains("pages.zip contains"), "{output}");
    read_archive(&folder.path().join("pages.zip")).1
}

/// Creates a student of a class list, who has a private adjustment.
fn listed(id: &str, name: &str, group: &str, submission: &str) -> Row {
    let mut row = row(submission, name, "", &[("lab2a", "lab2a_01", 5.0, Status::Passed)]);
    row.member.id = id.to_owned();
    row.member.group = group.to_owned();
    row.adjustments.push(adjustment(id, "lab2a", -1.0, &format!("private to {id}")));
    row
}

#[test]
fn a_group_sees_nothing_that_concerns_one_member() {
    // Canvas's numbers may or may not be in the class list.
    for number in ["1001", "7777"] {
        let mut rows = ["1001", "1002"].map(|id| listed(id, "", "Team X", "teamx"));
        rows[0].member.standing.excused.insert("lab1".to_owned());
        let page = page_for(&rows, &[&format!("teamx_{number}_50001_lab")]);
        assert!(!page.contains("private to") && !page.contains("Excused"), "{number}: {page}");
        assert!(page.contains("whole group"), "{page}");
    }
}

#[test]
fn a_namesake_does_not_get_the_page_of_a_listed_student() {
    let rows = [listed("1002", "Ana Li", "", "liana-1002")];
    let folder = super::stored(&rows);
    for name in ["liana_1001_50001_lab", "liana_1002_50002_lab", "liana_1003_50003_lab"] {
        write_file(folder.path().join("class").join(name).join("election.rs"), "fn f() {}");
    }
    run_pages(folder.path(), &["class"]);
    assert_eq!(read_archive(&folder.path().join("pages.zip")).0, ["liana_1002_50002_grades.html"]);
}

#[test]
fn a_member_whose_upload_was_superseded_gets_the_page_that_counts() {
    let superseded = row("liana", "", "", &[("lab2a", "lab2a_01", 5.0, Status::Failed)]);
    let rows =
        [listed("1001", "Ana Li", "X", "wubo"), listed("1002", "Bo Wu", "X", "wubo"), superseded];
    let page = page_for(&rows, &["liana_1001_50001_lab", "wubo_1002_50002_lab"]);
    assert!(page.contains("private to 1001"), "{page}");
}
