//! Searches real starters with ripgrep, which VS Code also uses, and checks what VS Code shows.

use labs::files::{self, Files};
use labs::kit_files::folders_of;
use labs::student_files::StudentFiles;
use labs::upgrade::{handed_out, kit_record};
use starter::course::Course;
use starter::{Handout, Style, generate};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// The options with which VS Code lists the files of a folder.
const VS_CODE: [&str; 3] = ["--hidden", "--no-require-git", "--no-ignore-parent"];
const SETTINGS: &str = ".vscode/settings.json";

fn main() -> std::process::ExitCode {
    testkit::run(testkit::tests![
        every_starter_searches_what_its_students_need,
        students_can_search_everything_and_their_own_files,
        the_editor_shows_few_files_and_locks_the_kit,
        the_next_part_has_the_same_editor_settings,
    ])
}

fn starter(parts: &str, style: Style, through: Option<&str>) -> Files {
    let course = course(&format!("parts = [{parts}]"));
    let handout = Handout { course: Some(&course), style, through, ..Handout::default() };
    generate(testkit::workspace_root(), &handout).expect("the parts exist")
}

fn course(text: &str) -> Course {
    let list = StudentFiles::load(testkit::workspace_root()).expect("the list is valid");
    Course::parse(text, &list, Vec::new()).expect("the course is valid")
}

/// Returns the files that ripgrep searches.
fn searched(root: &Path, options: &[&str]) -> BTreeSet<String> {
    let mut command = Command::new(testkit::program("rg"));
    command.args(["--files", "--no-config", "--no-ignore-global", "--path-separator=/"]);
    let output = command.args(options).current_dir(root).output().expect("it starts");
    assert!(output.stderr.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
}

fn words(code: &str) -> Vec<&str> {
    code.split(|c: char| !c.is_alphanumeric() && c != '_').collect()
}

/// Returns the names that these source files import from the kit.
fn imports(files: &Files) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for bytes in files.values() {
        for rest in str::from_utf8(bytes).expect("it is text").split("\nuse ").skip(1) {
            let (path, _) = rest.split_once(';').expect("the declaration ends");
            if !["std", "futures", "serde", "tarpc"].contains(&words(path)[0]) {
                names.extend(words(path));
            }
        }
    }
    names
}

/// Returns the types that these source files declare.
fn types<'a>(files: &'a Files, paths: impl Iterator<Item = &'a String>) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    for path in paths.filter(|path| path.contains("/src/") && path.ends_with(".rs")) {
        for pair in words(str::from_utf8(&files[path]).expect("it is text")).windows(2) {
            let is_type = pair[1].starts_with(char::is_uppercase);
            if is_type && ["struct", "enum", "trait", "type"].contains(&pair[0]) {
                names.insert(pair[1]);
            }
        }
    }
    names
}

fn every_starter_searches_what_its_students_need() {
    // The course, its style, one of its tests, and how many files named `server.rs` it needs.
    let all = "'lab0', 'lab1', 'lab2', 'lab3', 'lab4', 'lab5', 'lab6'";
    let cases = [
        ("'lab0'", Style::Guided, "labs/projects/lab0b/tests/labs/main.rs", 0),
        ("'lab1'", Style::Guided, "kvserver/tests/labs/lab1.rs", 1),
        ("'lab2'", Style::Python, "raft/tests/labs/lab2a.rs", 0),
        ("'lab1', 'lab2', 'lab3'", Style::Open, "raft/tables/src/lib.rs", 1),
        (all, Style::Guided, "kvserver/tests/labs/lab5.rs", 2),
    ];
    for (parts, style, test, servers) in cases {
        let files = starter(parts, style, None);
        let folder = tempfile::tempdir().expect("a temporary directory");
        files::write(&files, folder.path()).expect("it is writable");
        let found = searched(folder.path(), &VS_CODE);

        assert_eq!(found.iter().filter(|path| path.ends_with("/server.rs")).count(), servers);
        for path in [test, "README.md", "labs/HABITS.md", "labs/book/src/start.md"] {
            assert!(found.contains(path), "{parts}: {path}");
        }

        // Their solutions show which types the students' files need.
        let list = StudentFiles::load(folder.path()).expect("the list is valid");
        assert!(list.files().iter().all(|path| found.contains(*path)), "{parts}");
        let paths = list.files().into_iter().filter(|path| path.ends_with(".rs"));
        let solution = files::read(testkit::workspace_root(), paths.map(str::to_owned));
        let solution = solution.expect("the files are readable");
        let needed = &imports(&solution) & &types(&files, files.keys());
        let hidden = &needed - &types(&files, found.iter());
        assert!(hidden.is_empty(), "{parts}: {hidden:?}");
    }
}

fn students_can_search_everything_and_their_own_files() {
    let parts = "'lab1', 'lab2', 'lab3'";
    let mut files = starter(parts, Style::Guided, Some("lab1"));
    // Otherwise an upgrade to the next part would replace a student's edits.
    assert_eq!(files.get(".ignore"), starter(parts, Style::Guided, None).get(".ignore"));

    let own = ["notes/week1.md", "labs/projects/own/src/lib.rs", "raft/tests/labs/mine/a.script"];
    files.extend(own.map(|path| (path.to_owned(), Vec::new())));
    let folder = tempfile::tempdir().expect("a temporary directory");
    files::write(&files, folder.path()).expect("it is writable");
    let found = searched(folder.path(), &[]);
    assert!(own.iter().all(|path| found.contains(*path)));

    // Follow the advice in the README, and in the file itself.
    let simulation = "labrpc/sim/src/lib.rs";
    assert!(!found.contains(simulation));
    let everything = searched(folder.path(), &["--no-ignore-dot", "--hidden"]);
    assert_eq!(everything, files.into_keys().collect());
    std::fs::write(folder.path().join(".rgignore"), "!/labrpc/sim/\n").expect("it is writable");
    assert!(searched(folder.path(), &[]).contains(simulation));
}

/// The editor's settings in a starter.
struct Settings(serde_json::Value);

impl Settings {
    fn of(files: &Files) -> Settings {
        let lines = str::from_utf8(&files[SETTINGS]).expect("it is text").lines();
        let json = String::from_iter(lines.filter(|line| !line.trim_start().starts_with("//")));
        Settings(serde_json::from_str(&json).expect("it is JSON with comments"))
    }

    /// A pattern hides a folder with all that is in it.
    fn hides(&self, path: &str) -> bool {
        folders_of(path).chain([path]).any(|path| self.0["files.exclude"][path] == true)
    }

    /// A pattern locks only what it matches.
    fn locks(&self, path: &str) -> bool {
        let folders = folders_of(path).chain([path]).map(|folder| format!("{folder}/**"));
        let mut patterns = folders.chain([path.to_owned()]);
        patterns.any(|pattern| self.0["files.readonlyInclude"][pattern] == true)
    }
}

fn the_editor_shows_few_files_and_locks_the_kit() {
    let small = course("parts = ['lab1', 'lab2']\nstore = false");
    for style in [Style::Guided, Style::Open, Style::Python] {
        for (course, max_files) in [(None, 270), (Some(&small), 120)] {
            let handout = Handout { course, style, ..Handout::default() };
            let files = generate(testkit::workspace_root(), &handout).expect("the parts exist");
            check_editor(&files, course, max_files);
        }
    }
}

fn check_editor(files: &Files, course: Option<&Course>, max_files: usize) {
    let settings = Settings::of(files);
    let mut paths = Vec::from_iter(files.keys().map(String::as_str));
    paths.extend([handed_out::PATH, kit_record::PATH, "vendor/serde/src/lib.rs"]);

    // Count the visible files. Pages and figures are among them, and traces are not.
    let is_figure = |path: &str| path.starts_with("labs/book/src/figures/");
    let visible = paths.iter().filter(|path| !settings.hides(path) && !is_figure(path));
    let visible = Vec::from_iter(visible);
    assert!(visible.len() <= max_files, "{} files are visible: {visible:#?}", visible.len());
    for path in paths.iter().filter(|path| path.starts_with("labs/book/src/")) {
        assert_eq!(settings.hides(path), path.starts_with("labs/book/src/runs/"), "{path}");
    }

    // Students see their parts' tests, and can write their own files and add more.
    let list = str::from_utf8(&files[labs::student_files::PATH]).expect("it is text");
    let list = StudentFiles::parse(list).expect("the list is valid");
    let mut own = vec![SETTINGS, "notes/week1.md", "raft/tests/labs/mine/a.script"];
    own.push("labs/projects/gossip/src/lib.rs");
    for part in list.all().filter(|part| course.is_none_or(|it| it.parts.contains(&part.lab))) {
        own.extend(part.files.iter().map(String::as_str));
        let is_test = |path: &&&str| path.ends_with(&format!("/{}.rs", part.lab));
        assert!(!paths.iter().filter(is_test).any(|path| settings.hides(path)), "{}", part.lab);
    }
    if list.all().any(|part| part.is_python()) {
        own.push("raft/src/python/test_raft.py");
    }
    if list.part("locks").is_none() {
        own.push("labs/projects/locks/src/lib.rs");
    }
    for path in &own {
        assert!(!settings.hides(path), "{path} is hidden");
        assert!(!folders_of(path).chain([*path]).any(|it| settings.locks(it)), "{path} is locked");
    }

    // Everything else is locked, except for settings and the files at the top.
    for path in paths.iter().filter(|path| path.contains('/') && !path.starts_with('.')) {
        assert!(own.contains(path) || settings.locks(path), "{path} is writable");
    }

    // Only `.ignore` limits searches.
    for pattern in settings.0["files.exclude"].as_object().expect("it has patterns").keys() {
        assert_eq!(settings.0["search.exclude"][pattern], false, "{pattern}");
    }
}

/// Otherwise an upgrade would replace a student's edits.
fn the_next_part_has_the_same_editor_settings() {
    let listed = course("parts = ['lab0', 'lab1', 'locks', 'lab2', 'lab3']");
    let cases = [(None, Style::Guided, "lab1"), (Some(&listed), Style::Python, "lab0a")];
    for (course, style, first_part) in cases {
        let settings = |through, solved| {
            let handout = Handout { course, style, through, solved, ..Handout::default() };
            let files = generate(testkit::workspace_root(), &handout).expect("the parts exist");
            String::from_utf8_lossy(&files[SETTINGS]).into_owned()
        };
        assert_eq!(settings(Some(first_part), None), settings(None, Some("lab2d")));
    }
}
