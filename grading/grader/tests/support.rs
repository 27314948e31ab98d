//! Set-up that the tests of several topics share.

use grader::grades::gradebook::{Gradebook, Member};
use grader::grades::record::{PartResult, Student};
use grader::grades::store::Store;
use grader::people::{Adjustment, Adjustments, Rubric};
use grader::report::summary;
use grader::runner::kit::Kit;
use grader::submissions::{Commit, SubmissionTime, Timeline};
use labs::files::Files;
use scenario::line::Listed;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

pub(crate) fn temp_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("the folder is writable")
}

/// Returns the message of an error, with its causes, as the grader prints it.
#[track_caller]
pub(crate) fn error_message<T>(result: anyhow::Result<T>) -> String {
    let Err(error) = result else { panic!("expected an error") };
    format!("{error:#}")
}

/// Writes a file, and creates its folders.
pub(crate) fn write_file(path: impl AsRef<Path>, contents: impl AsRef<[u8]>) {
    let folder = path.as_ref().parent().expect("every path has a parent");
    std::fs::create_dir_all(folder)
        .and_then(|()| std::fs::write(&path, contents))
        .expect("the folder is writable");
}

/// Runs `grade` in a folder. Returns its exit code, and its standard output followed by its
/// standard error.
pub(crate) fn run_grade(folder: impl AsRef<Path>, arguments: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(testkit::built_program("grade"))
        .args(arguments)
        .current_dir(folder.as_ref())
        .output();
    let output = output.expect("the command starts");
    (
        output.status.code(),
        String::from_utf8([output.stdout, output.stderr].concat()).expect("it is UTF-8"),
    )
}

/// Creates a test whose name starts with its part.
pub(crate) fn listed_test(name: &str, points: u32) -> Listed {
    let part = name.split('_').next().unwrap_or_default().to_owned();
    let name = name.to_owned();
    Listed {
        name,
        part,
        points,
        sentence: String::new(),
        source: String::new(),
        rules: vec![],
        seeded: true,
    }
}

pub(crate) fn member(id: &str, submission: &str) -> Member {
    Member { id: id.to_owned(), submission: Some(submission.to_owned()), ..Member::default() }
}

pub(crate) fn adjustment(id: &str, part: &str, points: f64, reason: &str) -> Adjustment {
    Adjustment {
        id: id.to_owned(),
        part: part.to_owned(),
        points,
        reason: reason.to_owned(),
        date: None,
    }
}

pub(crate) fn lab2a(student: &mut Student) -> &mut PartResult {
    student.parts.get_mut("lab2a").expect("lab2a was graded")
}

pub(crate) fn adjust(store: &Store, id: &str, part: &str, points: f64, reason: &str) {
    Adjustments::append(&store.path, adjustment(id, part, points, reason))
        .expect("the folder is writable");
}

pub(crate) fn save_members(store: &Store, members: &[Member]) {
    store.write_json(&store.path.join("people.json"), &members).expect("the folder is writable");
}

pub(crate) fn save_rubric(store: &Store, rubric: &Rubric) {
    store.write_json(&store.path.join("rubric.json"), rubric).expect("the folder is writable");
}

pub(crate) fn write_grades(store: &Store) -> Gradebook {
    summary::write(store).expect("the folder is writable")
}

pub(crate) fn load_grades(store: &Store) -> Gradebook {
    Gradebook::load(store).expect("the grades are readable")
}

/// Returns the kit as it is released, whatever course an instructor has added to this checkout.
pub(crate) fn kit() -> Kit {
    static KIT: std::sync::OnceLock<Kit> = std::sync::OnceLock::new();
    let load = || {
        let kit = Kit::load(testkit::workspace_root()).expect("the course tree is complete");
        kit.without_course().expect("it is readable")
    };
    KIT.get_or_init(load).clone()
}

/// Returns a copy of the checkout without an instructor's course file and secret tests.
pub(crate) fn plain_checkout() -> tempfile::TempDir {
    static FILES: LazyLock<Files> =
        LazyLock::new(|| labs::kit_files::read(testkit::workspace_root()).expect("it is readable"));
    let mut files = FILES.clone();
    let own_paths = [starter::course::PATH, starter::course::secret::DIR];
    files.retain(|path, _| !own_paths.iter().any(|own| path.to_lowercase().starts_with(own)));
    let folder = temp_dir();
    labs::files::write(&files, folder.path()).expect("the folder is writable");
    folder
}

/// Returns a history without merges. The newest commit is the first.
pub(crate) fn branch(versions: Vec<SubmissionTime>) -> Timeline {
    let mut timeline = Timeline::default();
    for version in versions {
        if let Some(child) = timeline.commits.last_mut() {
            child.parents.extend(version.commit.clone());
        }
        timeline.commits.push(Commit { version, parents: Vec::new() });
    }
    timeline
}
