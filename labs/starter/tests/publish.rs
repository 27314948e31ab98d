//! Tests the `cargo labs starter` program on a synthetic workspace.

#[allow(dead_code, unused_imports, reason = "shared with the other test program")]
mod starter;

use crate::starter::workspace;
use labs::files;
use labs::git::Git;
use labs::upgrade::handed_out;
use labs::upgrade::plan::Starter;
use std::path::Path;
use std::process::Command;

fn main() -> std::process::ExitCode {
    testkit::run(testkit::tests![
        a_starter_is_one_commit_that_can_be_upgraded,
        a_starter_whose_deadlines_have_all_passed_gets_a_warning,
        invalid_output_directories_are_rejected,
        crates_are_vendored_from_the_courses_mirror,
    ])
}

/// Returns the exit code, standard output and standard error.
fn starter(arguments: &[&str], directory: &Path) -> (Option<i32>, String, String) {
    let mut command = Command::new(testkit::built_program("starter"));
    command
        .arg("starter")
        .args(arguments)
        .current_dir(directory)
        .env("CARGO_NET_OFFLINE", "true")
        .env("GIT_CONFIG_GLOBAL", "no-such-file");
    let output = command.output().expect("the command starts");
    let to_text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), to_text(&output.stdout), to_text(&output.stderr))
}

fn a_starter_is_one_commit_that_can_be_upgraded() {
    testkit::program("git");
    let course = workspace(&[]);
    let parent = tempfile::tempdir().expect("a directory");
    let commits = ["one", "two"].map(|name| {
        let out = parent.path().join(name);
        let arguments =
            ["--solved", "lab2a", "--out", out.to_str().expect("the path is valid UTF-8")];
        let (code, stdout, stderr) = starter(&arguments, course.path());
        assert!(code == Some(0), "{stdout}{stderr}");
        assert!(stdout.ends_with("It is a git repository with one commit.\n"), "{stdout}{stderr}");
        assert!(stdout.contains("\n  class/\n") && stdout.contains("\n  seeds.json\n"), "{stdout}");
        let git = Git::at(&out);
        assert_eq!(git.run(&["status", "--porcelain"]).expect("git runs"), "");
        let starter = Starter::from_files(files::read_published(&out).expect("files"))
            .expect("`upgrade` accepts it");
        assert_eq!(starter.record.solved, ["lab2a"]);
        git.run(&["rev-parse", "HEAD"]).expect("a commit")
    });
    assert_eq!(commits[0], commits[1], "equal sources give equal commits");
}

fn a_starter_whose_deadlines_have_all_passed_gets_a_warning() {
    let tests_path = ::starter::course::TESTS_PATH;
    let tests = std::fs::read_to_string(testkit::workspace_root().join(tests_path));
    let tests = tests.expect("the list exists");
    let past = "deadline = 1999-10-01T23:59:00Z";
    let mixed = "[deadline]\nlab2a = 1999-10-01T23:59:00Z\nlab2b = 2999-10-01T23:59:00Z";
    for (settings, options, has_warning) in [
        (past, &[][..], true),
        (mixed, &["--through", "lab2a"], true),
        (mixed, &[], false),
        (past, &["--solved", "lab2b"], false),
        ("", &[], false),
    ] {
        let course = workspace(&[(tests_path, &tests), ("labs/course.toml", settings)]);
        let arguments = [&["--out", "target/starter"], options].concat();
        let (code, stdout, stderr) = starter(&arguments, course.path());
        assert!(code == Some(0), "{stderr}");
        let warning = "warning: all deadlines in this starter have passed";
        assert_eq!(stdout.contains(warning), has_warning, "{settings} {options:?}: {stdout}");
    }
}

fn invalid_output_directories_are_rejected() {
    let course = workspace(&[("file", "")]);
    for (out, message) in [
        (".", "error: . is not empty and will not be overwritten; choose an empty or new"),
        ("file", "error: file cannot be used: "),
        // These would lead to the course's own files once the missing folder is created.
        ("target/new/../..", "error: target/new/../.. cannot be used: "),
        ("target/a/b/../../../raft", "error: target/a/b/../../../raft cannot be used: "),
        (
            "new",
            "error: new is inside the course's own tree and would become part of it; choose a \
             directory",
        ),
    ] {
        let (code, _, stderr) = starter(&["--out", out], course.path());
        assert!(code == Some(2), "{out}: {stderr}");
        assert!(stderr.starts_with(message) && stderr.lines().count() == 1, "{out}: {stderr}");
    }
    let (_, help, _) = starter(&["--help"], course.path());
    assert!(help.contains("Usage: cargo labs starter [OPTIONS] --out <DIR>"), "{help}");
    assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
}

fn crates_are_vendored_from_the_courses_mirror() {
    for name in ["campus", "vendored"] {
        let parent = workspace(&[
            ("mirror/tiny/Cargo.toml", "[package]\nname = 'tiny'\nversion = '1.0.0'"),
            ("mirror/tiny/.cargo-checksum.json", r#"{"files": {}}"#),
            ("mirror/tiny/src/lib.rs", ""),
        ]);
        let config = format!(
            "[source.crates-io]\nreplace-with = '{name}'\n[source.{name}]\ndirectory = '{}'\n",
            parent.path().join("mirror").display()
        );
        let manifest = "[package]\nname = 'raft'\n[dependencies]\ntiny = '1'\n";
        let course = workspace(&[(".cargo/config.toml", &config), ("raft/Cargo.toml", manifest)]);

        let out = parent.path().join("out");
        let arguments = ["--vendor", "--out", out.to_str().expect("the path is valid UTF-8")];
        let (code, _, stderr) = starter(&arguments, course.path());
        assert!(code == Some(0) && out.join("vendor/tiny-1.0.0").is_dir(), "{stderr}");
        let config = std::fs::read_to_string(out.join(".cargo/config.toml")).expect("it exists");
        assert!(!config.contains("mirror"), "{config}");
        let list = std::fs::read_to_string(out.join(handed_out::PATH)).expect("it exists");
        assert!(list.contains("\nvendor/tiny-1.0.0/src/lib.rs\n"), "{list}");
    }
}
