//! Tests that a copy of the course reuses the original's build artifacts, and that neither ever
//! picks up the other's modified packages.

use labs::files::{self, Files};
use mutator::sharing::{ModifiedPackages, copy_directory, differing_files};
use std::path::Path;

/// Returns a course made up of a kit and a student package that depends on it.
fn course() -> Files {
    let make_manifest = |name: &str, rest: &str| {
        format!("[package]\nname = \"{name}\"\nedition = \"2024\"\n{rest}")
    };
    let files = [
        ("Cargo.toml", "[workspace]\nresolver = \"3\"\nmembers = [\"kit\", \"own\"]\n".to_owned()),
        ("kit/Cargo.toml", make_manifest("kit", "")),
        ("kit/src/lib.rs", "pub fn word() -> &'static str { \"kit\" }\n".to_owned()),
        ("own/Cargo.toml", make_manifest("own", "[dependencies]\nkit = { path = \"../kit\" }\n")),
        ("own/src/main.rs", "fn main() { println!(\"{} own\", kit::word()) }\n".to_owned()),
    ];
    files.into_iter().map(|(path, text)| (path.to_owned(), text.into_bytes())).collect()
}

/// Runs the student's program in this workspace. Returns its output, and whether the kit had to be
/// compiled.
fn run(root: &Path, target: &Path, arguments: &[String]) -> (String, bool) {
    let mut cargo = labs::cargo::command();
    cargo.args(["run", "--offline", "--package", "own"]).args(arguments).current_dir(root);
    let output = cargo.env("CARGO_TARGET_DIR", target).output().expect("cargo starts");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{stderr}");
    (String::from_utf8_lossy(&output.stdout).trim().to_owned(), stderr.contains("Compiling kit"))
}

#[test]
fn a_copy_shares_the_kit_and_nothing_else() {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let root = dir.path();
    let target = dir.path().join("target");
    let course = course();
    files::write(&course, root).expect("the files can be written");
    let outcome = |text: &str, builds: bool| (text.to_owned(), builds);

    // Build the copy first, so that the course has to reuse the kit that was compiled there.
    let copy = copy_directory(root, "copy").expect("the directory can be written");
    let mut changed_files = course.clone();
    changed_files.insert(
        "own/src/main.rs".to_owned(),
        b"fn main() { println!(\"{} copy\", kit::word()) }\n".to_vec(),
    );
    files::write(&changed_files, &copy).expect("the files can be written");
    let modified = ModifiedPackages::containing(
        &changed_files,
        differing_files(&changed_files, &course),
        "false",
    )
    .expect("the manifests are valid");
    assert!(
        modified.contains(&changed_files, "own/src/main.rs")
            && !modified.contains(&changed_files, "kit/src/lib.rs")
    );
    modified.copy_mtimes(&changed_files, root, &copy).expect("the files have modification times");
    assert_eq!(run(&copy, &target, modified.arguments()), outcome("kit copy", true));
    assert_eq!(run(root, &target, &[]), outcome("kit own", false));

    // A change to the kit in the course must be detected, even if the copy compiled the kit last.
    std::fs::write(root.join("kit/src/lib.rs"), "pub fn word() -> &'static str { \"new\" }\n")
        .expect("the file can be written");
    assert_eq!(run(root, &target, &[]), outcome("new own", true));
}
