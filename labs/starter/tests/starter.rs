//! Tests the starter for a small synthetic workspace in a temporary directory.

use labs::files::{self, Files};
use labs::progress::Course;
use labs::signatures;
use labs::student_files::{CORE_DIR, OWN_CORE, Part, StudentFiles};
use labs::targets::Workspace;
use mutator::regions;
use scenario::RaftMode;
use starter::added::Assistants;
use starter::{
    ALLOW_IN_CRATE, ALLOW_IN_FILE, Handout, Style, WARN_IN_CRATE, generate, invalid_markers,
};
use std::path::Path;
use std::sync::LazyLock;
use tempfile::TempDir;

const ELECTION: &str = "//! Elections.\n\nuse std::fmt;\n\n// region lab2a: vote once a term\nfn \
                        vote() -> u8 {\n    1\n}\n";
const LOG: &str = "// region lab2b: append\nfn append() {\n    2;\n}\n";
const LIST: &str = "[[part]]\nlab = \"lab2a\"\nfiles = [\"raft/src/election.rs\"]\n\n[[part]]\nlab \
                    = \"lab2b\"\n\
                    files = [\"raft/src/log.rs\"]\n";

fn solved_handout(last: &str) -> Handout<'_> {
    Handout { solved: Some(last), ..Handout::default() }
}

/// Creates a valid workspace, then adds or replaces the files in `changes`.
pub(crate) fn workspace(changes: &[(&str, &str)]) -> TempDir {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let manifest = "[workspace]\nmembers = [\n    # ours\n    \"raft\",\n    \"grading\",\n]\n\n\
                    [profile.dev.package.grading]\nopt-level = 0\n[profile.dev.package.raft]\n\
                    opt-level = 2\n\n[workspace.dependencies]\n\
                    raft = { path = \"raft\" }\ngrading = { path = \"grading\" }\n";
    let defaults = [
        ("Cargo.toml", manifest),
        (
            ".cargo/config.toml",
            "[alias]\nlabs = \"run --package labs --\"\ngrade = \"run --package grading --\"\n",
        ),
        ("grading/Cargo.toml", "[package]\nname = \"grading\"\n"),
        ("grading/src/lib.rs", "// the mutants\n"),
        ("labs/student-files.toml", LIST),
        ("labs/kit-files.txt", include_str!("../../kit-files.txt")),
        ("seeds.json", "secret"),
        ("class/ana/raft/src/election.rs", ELECTION),
        ("raft/Cargo.toml", "[package]\nname = \"raft\"\n"),
        ("raft/src/lib.rs", "//! Raft.\n\nmod election;\nmod node;\n"),
        ("raft/src/election.rs", ELECTION),
        ("raft/src/log.rs", LOG),
        ("raft/tests/labs/main.rs", "//! The tests.\n\nmod lab2a;\nmod lab2b;\n"),
        ("raft/tests/labs/lab2a.rs", "// every test of 2A\n"),
        ("raft/tests/labs/lab2b.rs", "// every test of 2B\nmod more;\n"),
        ("raft/tests/labs/lab2b/more.rs", "// and more\n"),
        ("raft/tests/labs/split.golden", "expected"),
        ("labs/book/src/start.md", "# Start here\n"),
        ("labs/book/instructors/answers.md", "42\n"),
        ("README.md", "the course's own"),
        ("ARCHITECTURE.md", "how the solution is built"),
        ("CONTRIBUTING.md", "how to change it"),
        ("target/debug/x", "build output"),
    ];
    for (path, text) in defaults.iter().chain(changes) {
        let path = directory.path().join(path);
        std::fs::create_dir_all(path.parent().expect("it is below the workspace"))
            .expect("a directory");
        std::fs::write(path, text).expect("a file");
    }
    directory
}

pub(crate) fn course_root() -> &'static Path {
    testkit::workspace_root()
}

/// Generates a starter from this checkout, whose files are read only once.
pub(crate) fn course_starter(handout: &Handout<'_>) -> anyhow::Result<Files> {
    static KIT: LazyLock<Files> = LazyLock::new(|| {
        starter::paper::kit_files(course_root(), RaftMode::default()).expect("the kit is readable")
    });
    starter::generate_from(KIT.clone(), StudentFiles::load(course_root())?, handout)
}

fn text(files: &Files, path: &str) -> String {
    String::from_utf8_lossy(&files[path]).into_owned()
}

#[test]
fn a_starter_contains_the_right_files() {
    let workspace = workspace(&[]);
    let files = generate(workspace.path(), &Handout::default()).expect("a good workspace");
    let paths: Vec<&str> = files.keys().map(String::as_str).collect();
    let expected = [
        ".cargo/config.toml",
        ".devcontainer/devcontainer.json",
        ".editorconfig",
        ".github/workflows/labs.yml",
        ".ignore",
        ".vscode/extensions.json",
        ".vscode/settings.json",
        "AGENTS.md",
        "Cargo.toml",
        "README.md",
        "clippy.toml",
        "labs/book/src/start.md",
        "labs/kit-files.txt",
        "labs/student-files.toml",
        "raft/Cargo.toml",
        "raft/src/election.rs",
        "raft/src/lib.rs",
        "raft/src/log.rs",
        "raft/tests/labs/lab2a.rs",
        "raft/tests/labs/lab2b.rs",
        "raft/tests/labs/lab2b/more.rs",
        "raft/tests/labs/main.rs",
    ];
    assert_eq!(paths, expected);
    let manifest = text(&files, "Cargo.toml");
    assert!(manifest.contains("package.raft]"), "{manifest}");
    assert!(
        !manifest.contains("grading") && manifest.contains("# ours\n    \"raft\",\n]"),
        "{manifest}"
    );
    assert_eq!(text(&files, ".cargo/config.toml"), "[alias]\nlabs = \"run --package labs --\"\n");
    let readme = text(&files, "README.md");
    assert!(readme.contains("cargo test -p raft lab2a_01      # fails as expected"), "{readme}");
    assert!(readme.contains("- Lab 2B: `raft/src/log.rs`\n"), "{readme}");
}

/// rustfmt allows no blank line between attributes, and clippy no duplicates.
#[test]
fn a_crate_root_with_stubs_satisfies_rustfmt_and_clippy() {
    let list = LIST.replace("\"raft/src/log.rs\"", "\"raft/src/log.rs\", \"raft/src/lib.rs\"");
    let root = format!("//! Raft.\n\nmod election;\nmod node;\n\n{LOG}");
    let workspace = workspace(&[("labs/student-files.toml", &list), ("raft/src/lib.rs", &root)]);
    let files = generate(workspace.path(), &Handout::default()).expect("a good workspace");
    let header = format!("//! Raft.\n{WARN_IN_CRATE}{ALLOW_IN_FILE}\nmod election;");
    let text = text(&files, "raft/src/lib.rs");
    assert!(text.starts_with(&header), "{text}");
}

#[test]
fn stubs_replace_the_solution_and_nothing_else_changes() {
    let workspace = workspace(&[]);
    let files = generate(workspace.path(), &Handout::default()).expect("a good workspace");
    let stub = "{\n    labrpc::not_implemented!(\"lab2a: vote: vote once a term\")\n}";
    let expected = ELECTION
        .replace("{\n    1\n}", stub)
        .replace("//! Elections.\n", &format!("//! Elections.\n{ALLOW_IN_FILE}"));
    assert_eq!(text(&files, "raft/src/election.rs"), expected);
    assert!(text(&files, "raft/src/log.rs").starts_with(ALLOW_IN_FILE));
    assert_eq!(
        text(&files, "raft/src/lib.rs"),
        format!("//! Raft.\n{ALLOW_IN_CRATE}{WARN_IN_CRATE}\nmod election;\nmod node;\n")
    );
    // With the two lines removed, the file is still rustfmt-clean: no blank line at the top, and no
    // consecutive blank lines.
    for path in ["raft/src/election.rs", "raft/src/log.rs"] {
        let stripped_text = text(&files, path).replace(ALLOW_IN_FILE, "");
        assert!(
            !stripped_text.starts_with('\n') && !stripped_text.contains("\n\n\n"),
            "{path}: {stripped_text:?}"
        );
    }
}

#[test]
fn solutions_can_be_included_part_by_part() {
    let workspace = workspace(&[]);
    let files = generate(workspace.path(), &solved_handout("lab2a")).expect("a good workspace");
    assert_eq!(text(&files, "raft/src/election.rs"), ELECTION);
    assert!(text(&files, "raft/src/log.rs").contains("not_implemented"));
    let files = generate(workspace.path(), &solved_handout("lab2b")).expect("a good workspace");
    assert_eq!(text(&files, "raft/src/log.rs"), LOG);
    assert_eq!(
        text(&files, "raft/src/lib.rs"),
        format!("//! Raft.\n{WARN_IN_CRATE}\nmod election;\nmod node;\n")
    );
    let error = generate(workspace.path(), &solved_handout("lab9"))
        .expect_err("the part does not exist")
        .to_string();
    assert_eq!(error, "unknown part `lab9`; known parts: lab2a, lab2b");
}

/// The README's commands match what was included.
#[test]
fn the_readme_matches_the_included_parts() {
    let workspace = workspace(&[]);
    for (last, command) in [
        (
            "lab2a",
            "cargo test -p raft lab2b_01      # fails as expected: nothing is implemented yet\n",
        ),
        ("lab2b", "cargo test -p raft lab2b_01      # passes: this tree contains its solution\n"),
    ] {
        let readme = text(
            &generate(workspace.path(), &solved_handout(last)).expect("a good workspace"),
            "README.md",
        );
        assert!(
            readme.contains(command) && readme.contains("- Lab 2A (solution included): `"),
            "{readme}"
        );
        assert!(!readme.contains('@'), "{readme}");
    }
}

#[test]
fn later_parts_have_stubs_but_no_tests() {
    let workspace = workspace(&[
        ("raft/tests/labs/lab2a.rs", "// script!(\"first\")\n"),
        ("raft/tests/labs/lab2b.rs", "// script!(\"second\")\n"),
        ("raft/tests/labs/scripts/first.script", "a story of 2A"),
        ("raft/tests/labs/scripts/second.script", "a story of 2B"),
    ]);
    let partial_handout = Handout { through: Some("lab2a"), ..Handout::default() };
    let files = generate(workspace.path(), &partial_handout).expect("a good workspace");
    assert_eq!(text(&files, "raft/tests/labs/lab2a.rs"), "// script!(\"first\")\n");
    assert!(files.contains_key("raft/tests/labs/scripts/first.script"));
    assert!(
        !files.contains_key("raft/tests/labs/scripts/second.script"),
        "a later part's script is included"
    );
    let later_tests = text(&files, "raft/tests/labs/lab2b.rs");
    assert!(
        later_tests.contains("does not include the scenarios of lab2b")
            && later_tests.contains("Vec::new()"),
        "{later_tests}"
    );
    assert!(!files.contains_key("raft/tests/labs/lab2b/more.rs"));
    assert!(
        text(&files, "raft/tests/labs/main.rs")
            .contains("\n#![allow(dead_code, unused_imports, unused_macros)]\n")
    );
    assert!(text(&files, "raft/src/log.rs").contains("not_implemented"));
    let list =
        StudentFiles::parse(&text(&files, "labs/student-files.toml")).expect("the list is valid");
    let lab_names =
        |parts: &[Part]| parts.iter().map(|part| part.lab.clone()).collect::<Vec<_>>().join(" ");
    assert_eq!(
        (lab_names(&list.parts), lab_names(&list.later)),
        ("lab2a".to_owned(), "lab2b".to_owned())
    );
    // Student-facing pages mention only files that are in the starter.
    for path in ["README.md", "AGENTS.md", ".github/workflows/labs.yml"] {
        let text = text(&files, path);
        assert!(!text.contains("raft/src/log.rs"), "{path}: {text}");
    }
    let invalid_handout =
        Handout { through: Some("lab2a"), solved: Some("lab2b"), ..Handout::default() };
    let error = generate(workspace.path(), &invalid_handout)
        .expect_err("this solution cannot be included")
        .to_string();
    let expected =
        "cannot include the solution to lab2b, because only the parts up to lab2a are included";
    assert_eq!(error, expected);
}

/// Each level has different instructions, and each protects the student's files.
#[test]
fn assistants_must_not_edit_students_files() {
    let workspace = workspace(&[]);
    let texts = [Assistants::Question, Assistants::Explain, Assistants::Review].map(|assistants| {
        let handout = Handout { assistants, ..Handout::default() };
        text(&generate(workspace.path(), &handout).expect("a good workspace"), "AGENTS.md")
    });
    for text in &texts {
        assert!(
            text.contains("- Lab 2A: `raft/src/election.rs`\n- Lab 2B: `raft/src/log.rs`\n"),
            "{text}"
        );
        assert!(!text.contains("@FILES@") && !text.contains("@ASKED@"), "{text}");
    }
    assert!(texts[0] != texts[1] && texts[1] != texts[2] && texts[0] != texts[2]);
}

/// Leaked solution or mutant code is detected in any file.
#[test]
fn the_real_starter_reveals_no_solution() -> anyhow::Result<()> {
    let course = labs::kit_files::read(course_root())?;
    let starter = course_starter(&Handout::default())?;
    let leaks = starter::check::leaks::find(&course, &starter).expect("the markers are valid");
    assert!(leaks.is_empty(), "{leaks:#?}");
    Ok(())
}

#[test]
fn leaks_are_found() {
    use starter::check::leaks;
    let line = "let votes = self.votes.iter().filter(|vote| vote.granted).count();";
    let election = ELECTION.replace("    1\n", &format!("    {line}\n"));
    let mutant = format!(
        "[[edit]]\nto = \"\"\"\n{line}\n  let majority = (self.voters.len() + 1) / 2 - 1; // one \
         short\n\"\"\"\n"
    );
    let workspace = workspace(&[
        ("raft/src/election.rs", &election),
        ("grading/mutants/01.toml", &mutant),
        (
            "labs/book/src/start.md",
            "# Start\n\n  let majority = (self.voters.len() + 1) / 2 - 1; // one short\n",
        ),
        ("raft/src/node.rs", &format!("//! Notes.\n\n/*\n{line}\n*/\n")),
    ]);
    let course = labs::kit_files::read(workspace.path()).expect("the files are readable");
    let starter = generate(workspace.path(), &Handout::default()).expect("a good workspace");
    let leaks = leaks::find(&course, &starter).expect("good markers");
    assert_eq!(leaks.len(), 2, "{leaks:?}");
    assert!(
        leaks[0].starts_with(
            "labs/book/src/start.md:3: contains a line from grading/mutants/01.toml: "
        ),
        "{leaks:?}"
    );
    assert!(leaks[1].starts_with("raft/src/node.rs:4: contains a line from "), "{leaks:?}");
}

/// Each invalid change to the workspace, and its error message.
#[test]
fn invalid_markers_and_lists_are_rejected() {
    let no_region = "raft/src/log.rs: labs/student-files.toml lists this file for lab2b, but it \
                     has no lab2b region";
    let cases: [(&str, &str, &str); 5] = [
        ("raft/src/log.rs", "fn append() {}\n", no_region),
        (
            "raft/src/node.rs",
            "// region lab2a: x\nfn x() {}\n",
            "raft/src/node.rs:1: this file has a lab2a region, but labs/student-files.toml does \
             not list it for lab2a; list it, or move the function",
        ),
        (
            "raft/src/node.rs",
            "\n// region lab2a: x\nstruct X;\n",
            "raft/src/node.rs:2: no function directly below this marker; put the marker above the \
             function whose body is the solution, or among its attributes",
        ),
        (
            "labs/student-files.toml",
            &LIST.replace("log.rs\"", "log.rs\", \"raft/src/gone.rs\""),
            "labs/student-files.toml: raft/src/gone.rs is listed for lab2b, but does not exist",
        ),
        (
            "raft/src/log.rs",
            "// region lab2b:\nfn a() {}\n",
            "raft/src/log.rs:1: invalid marker; expected `// region lab2a: What the student has to \
             write.`",
        ),
    ];
    for (path, contents, message) in cases {
        let workspace = workspace(&[(path, contents)]);
        assert_eq!(
            invalid_markers(workspace.path()).expect("the workspace is readable"),
            [message]
        );
        let error =
            generate(workspace.path(), &Handout::default()).expect_err("a marker is invalid");
        assert_eq!(error.to_string(), message);
    }
}

#[test]
fn the_list_of_files_is_checked() {
    let parse =
        |text: &str| StudentFiles::parse(text).expect_err("the list is invalid").to_string();
    let duplicate_part =
        parse("[[part]]\nlab = \"lab2a\"\nfiles = []\n[[part]]\nlab = \"lab2a\"\nfiles = []\n");
    assert_eq!(
        duplicate_part,
        "labs/student-files.toml: duplicate part lab2a: use one table per part"
    );
    for path in ["../secret.rs", "/etc/passwd", "raft\\\\src\\\\x.rs"] {
        let message = parse(&format!("[[part]]\nlab = \"lab2a\"\nfiles = [\"{path}\"]\n"));
        assert!(message.ends_with("with `/` as the separator"), "{message}");
    }
    assert!(
        parse("[[part]]\nlabs = \"lab2a\"\n")
            .starts_with("labs/student-files.toml: TOML parse error")
    );
}

#[test]
fn links_to_excluded_pages_become_plain_text() {
    let workspace = workspace(&[
        (
            "COMPATIBILITY.md",
            "[Answers](labs/book/instructors/answers.md#a), [start](labs/book/src/start.md).",
        ),
        (
            "labs/book/src/start.md",
            "See [the design](../../../ARCHITECTURE.md) or [Raft](https://raft.github.io).",
        ),
    ]);
    let files = generate(workspace.path(), &solved_handout("lab2a")).expect("a good workspace");
    assert_eq!(text(&files, "COMPATIBILITY.md"), "Answers, [start](labs/book/src/start.md).");
    assert_eq!(
        text(&files, "labs/book/src/start.md"),
        "See the design or [Raft](https://raft.github.io)."
    );
}

#[test]
fn the_readme_names_the_package_of_tests_in_a_subfolder() {
    let root = course_root();
    let files = generate(root, &solved_handout("lab5")).expect("the course is valid");
    assert!(text(&files, "README.md").contains("cargo test -p kvserver lab6a_01"));
    assert!(text(&files, labs::student_files::SOLVED_PARTS_PATH).ends_with("lab4b\nlab5\n"));
}

/// Checks the course's own markers and list.
#[test]
fn this_workspace_is_valid() {
    let root = course_root();
    assert_eq!(invalid_markers(root).expect("the workspace is readable"), [""; 0]);
}

/// Students who design the Raft core themselves get its interface, and no mention of the guided
/// functions.
#[test]
fn the_open_style_has_only_the_interface() {
    let root = course_root();
    let guided_starter = generate(root, &Handout::default()).expect("a good workspace");
    let open = Handout { style: Style::Open, ..Handout::default() };
    let files = generate(root, &open).expect("the open style finds what it replaces");
    let list = StudentFiles::parse(&text(&files, "labs/student-files.toml")).expect("a good list");
    let is_core = |path: &&str| path.starts_with(CORE_DIR);
    assert_eq!(list.files().into_iter().filter(is_core).collect::<Vec<_>>(), [OWN_CORE]);
    assert!(list.files().iter().all(|file| files.contains_key(*file)));
    // Both servers provide everything that the kit calls.
    let interface_of = |files: &Files, path: &str| {
        signatures::interface(&text(files, path)).expect("the file is valid Rust")
    };
    let core = interface_of(&files, OWN_CORE);
    assert_eq!(
        signatures::missing(&core, &interface_of(&guided_starter, "raft/src/core/guided.rs")),
        [""; 0]
    );
    let course = StudentFiles::load(root).expect("the list is readable");
    let course = course.files().into_iter().filter(is_core);
    let functions = course.flat_map(|path| {
        regions::find(&text(&guided_starter, path)).expect("the markers are valid")
    });
    let functions: Vec<String> =
        functions.map(|region| region.function).filter(|name| name.contains('_')).collect();
    assert!(functions.len() > 40, "{functions:?}");
    let mut mentions = Vec::new();
    for (path, bytes) in &files {
        let text = String::from_utf8_lossy(bytes);
        let names = functions.iter().filter(|name| text.contains(name.as_str()));
        mentions.extend(names.map(|name| format!("{path}: {name}")));
    }
    assert!(mentions.is_empty(), "{mentions:#?}");
    assert!(!text(&files, "labs/book/src/own.md").contains(&format!("at the end of `{OWN_CORE}`")));
    let solved = Handout { solved: Some("lab2a"), ..open };
    let error = generate(root, &solved).expect_err("the open style has no solution").to_string();
    assert!(error.starts_with("cannot include a solution to lab2a in the open style"), "{error}");
}

/// The tests require these of every design.
#[test]
fn the_open_style_keeps_the_boxes_and_the_timers() {
    let root = course_root();
    let open = Handout { style: Style::Open, ..Handout::default() };
    let files = generate(root, &open).expect("the open style finds what it replaces");
    let chapters = ["2a", "2b", "2c", "2d"].map(|part| format!("labs/book/src/lab{part}.md"));
    let guided_chapters = files::read(root, chapters.clone()).expect("the chapters exist");
    let mut boxes = 0;
    for path in &chapters {
        let chapter = text(&files, path);
        boxes += chapter.matches("> **Beyond Figure").count();
        // Only the guided core has these fields.
        assert!(!chapter.contains("| field |"), "{path}");
        let guided_chapter = text(&guided_chapters, path);
        let paragraphs = guided_chapter.split("\n\n").filter(|text| !text.starts_with("| field |"));
        for line in paragraphs.flat_map(str::lines).filter(|line| line.starts_with(['>', '|'])) {
            assert!(chapter.contains(line), "{path} lacks: {line}");
        }
    }
    assert!(boxes >= 8, "{boxes} boxes");
}

/// The workflow tests the parts that `cargo labs progress --implemented` prints, so a first push
/// must have none.
#[test]
fn the_workflow_tests_only_implemented_parts() {
    let root = course_root();
    let implemented_parts = |files: &Files| {
        let folder = tempfile::tempdir().expect("a temporary directory");
        files::write(files, folder.path()).expect("the folder is writable");
        let course =
            Course::load(&Workspace { root: folder.path().to_owned(), target_directory: None })
                .expect("a starter");
        course.implemented().collect::<Vec<_>>().join(" ")
    };
    let mut guided_starter = generate(root, &solved_handout("lab2a")).expect("a good workspace");
    assert!(
        text(&guided_starter, ".github/workflows/labs.yml")
            .contains("$(cargo labs progress --implemented)")
    );
    assert_eq!(implemented_parts(&guided_starter), "");
    guided_starter
        .extend(files::read(root, ["raft/wal/src/recover.rs".to_owned()]).expect("the solution"));
    assert_eq!(implemented_parts(&guided_starter), "lab5");

    let mut open =
        generate(root, &Handout { style: Style::Open, ..Handout::default() }).expect("a starter");
    assert_eq!(implemented_parts(&open), "");
    let stubs = text(&open, OWN_CORE);
    let implemented_core = stubs.replace("\"lab2a: ", "\"");
    for (core, parts) in [
        (stubs.replacen("\"lab2a: ", "\"", 1), ""),
        (implemented_core.clone(), "lab2a"),
        (implemented_core + "// region lab2b: replication\nfn replicate() {}\n", "lab2a lab2b"),
    ] {
        open.insert(OWN_CORE.to_owned(), core.into_bytes());
        assert_eq!(implemented_parts(&open), parts);
    }
}

#[test]
fn students_design_their_sessions() {
    let machine =
        |handout| text(&course_starter(&handout).expect("a starter"), "kvserver/src/machine.rs");
    let stubs = machine(Handout::default());
    assert!(stubs.contains("struct Session {\n    // lab1: add ") && !stubs.contains("op_id"));
    assert!(machine(solved_handout("lab1")).contains("op_id: u64"));
}

#[test]
fn commands_without_a_package_cover_only_the_labs() {
    let manifest = text(&course_starter(&Handout::default()).expect("a starter"), "Cargo.toml");
    let members = r#"["kvclient", "kvserver", "raft", "raft/wal", "labs/projects/*"]"#;
    assert!(manifest.contains(&format!("\ndefault-members = {members}\n")), "{manifest}");
}

#[test]
fn later_parts_have_no_scenarios() {
    for (through, next) in [("lab3b", "lab6a"), ("lab6a", "lab6b")] {
        let handout = Handout { through: Some(through), ..Handout::default() };
        let files = course_starter(&handout).expect("a starter");
        let first = format!("\"{next}_01");
        let mut tests = files.keys().filter(|path| path.contains("/tests/labs/"));
        assert_eq!(tests.find(|path| text(&files, path).contains(&first)), None);
    }
}

#[test]
fn lines_of_the_projects_template_are_not_secret() {
    let template = labs::new::files("gossip");
    let source = String::from_utf8_lossy(&template["src/lib.rs"]);
    let line = source.lines().find(|line| line.contains("while client.submit")).expect("it relays");
    let election = ELECTION.replace("    1\n", &format!("{line}\n}}\n"));
    let workspace =
        workspace(&[("raft/src/election.rs", &election), ("labs/book/src/start.md", line)]);
    let course = labs::kit_files::read(workspace.path()).expect("the files are readable");
    let starter = generate(workspace.path(), &Handout::default()).expect("a good workspace");
    assert_eq!(starter::check::leaks::find(&course, &starter).expect("good markers"), [""; 0]);
}
