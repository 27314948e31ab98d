//! Tests of `cargo labs watch`: the descriptions of changes and compiler errors, and the set of
//! watched files.

use labs::watch::{Changes, Sources, TestResult, TestResults, errors};
use std::fs;
use std::time::Duration;

fn results(pairs: &[(&str, TestResult)]) -> TestResults {
    pairs.iter().map(|(name, result)| ((*name).to_owned(), result.clone())).collect()
}

#[test]
fn changes_between_two_runs_are_described() {
    let failed_with = |key: &str| TestResult::Failed(Some(key.to_owned()));
    let before = results(&[
        ("a", failed_with("E1")),
        ("b", TestResult::Passed),
        ("c", failed_with("E1")),
        ("d", failed_with("E1")),
        ("e", TestResult::Failed(None)),
        ("f", TestResult::NotWritten),
        ("g", TestResult::NotWritten),
    ]);
    let now = results(&[
        ("a", TestResult::Passed),
        ("b", failed_with("E2")),
        ("c", failed_with("E2")),
        ("d", failed_with("E1")),
        ("e", failed_with("E1")),
        ("f", failed_with("E1")),
        ("g", TestResult::NotWritten),
        ("new", TestResult::Passed),
    ]);
    let text = Changes::between(&before, &now).describe();
    assert_eq!(
        text,
        "1 now fails: b\n2 now pass: a, new\n1 fails for a different reason: c\n1 gets further, \
         but still fails: f\n"
    );
    let expected = "No change: the same tests pass and fail as before.\n";
    assert_eq!(Changes::between(&now, &now).describe(), expected);
}

fn message(level: &str, line: u32, text: &str) -> String {
    let spans = if line == 0 {
        "[]".to_owned()
    } else {
        format!(r#"[{{"is_primary":true,"file_name":"src/a.rs","line_start":{line}}}]"#)
    };
    format!(
        r#"{{"reason":"compiler-message","message":{{"level":"{level}","message":"{text}","rendered":"{level}: {text}\n in full\n\n","spans":{spans}}}}}"#
    )
}

#[test]
fn only_the_first_error_is_shown_in_full() {
    let messages = [
        r#"{"reason":"compiler-artifact"}"#.to_owned(),
        message("warning", 1, "unused"),
        message("error", 2, "no such name"),
        // The compiler reports the same error for the library and for its tests.
        message("error", 2, "no such name"),
        message("error", 7, "wrong type"),
        message("error", 0, "aborting due to 2 previous errors"),
    ];
    let text = errors(&messages.join("\n"));
    assert_eq!(text, "error: no such name\n in full\n\nsrc/a.rs:7: wrong type");
    let long_list: Vec<String> = (1..=12).map(|line| message("error", line, "wrong")).collect();
    let text = errors(&long_list.join("\n"));
    assert!(text.ends_with("\nsrc/a.rs:9: wrong\nand 3 more errors"), "{text}");
    assert_eq!(errors(""), "");
    for text in ["linker `cc` not found", "failed to write a.rmeta: No space left on device"] {
        assert_eq!(errors(&message("error", 0, text)), format!("error: {text}\n in full"));
    }
}

#[test]
fn only_changes_to_sources_are_detected() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let root = directory.path();
    let write = |path: &str, text: &str| crate::write_file(root, path, text);
    write("src/a.rs", "one");
    write("src/b.rs", "one");
    let mut files = Sources::scan(root);
    let has_changed = |files: &mut Sources| {
        std::thread::sleep(Duration::from_millis(350));
        files.have_changed()
    };
    for ignored in [
        "target/debug/a.rs",
        ".git/a.toml",
        "src/a.txt",
        "src/.a.rs.swp",
        "src/.#a.rs",
        "Cargo.lock",
    ] {
        write(ignored, "x");
    }
    assert!(!has_changed(&mut files));
    write("src/a.rs.new", "two, and longer");
    fs::rename(root.join("src/a.rs.new"), root.join("src/a.rs")).expect("a rename");
    assert!(has_changed(&mut files));
    fs::remove_file(root.join("src/b.rs")).expect("a file");
    let path = ["src", "a.rs"].iter().collect::<std::path::PathBuf>().display().to_string();
    assert_eq!(files.settle(), [path.clone(), path.replace("a.rs", "b.rs")]);
    assert!(!has_changed(&mut files));
}
