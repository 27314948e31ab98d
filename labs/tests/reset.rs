//! Tests of `cargo labs reset` on a small starter in which two parts share a file.

use labs::files::{self, Files};
use labs::git::Git;
use labs::upgrade::kit_record::{self, KitRecord};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const LIST: &str = "[[part]]\nlab = \"lab1\"\nfiles = [\"own.rs\", \"shared.rs\"]\n\
                    [[part]]\nlab = \"lab3a\"\nfiles = [\"shared.rs\"]\n";
const STUB_1: &str = "not_implemented!(\"lab1: first: do it\")";
const STUB_3A: &str = "not_implemented!(\"lab3a: second: do it\")";

fn function(part: &str, name: &str, body: &str) -> String {
    format!("    // region {part}: do it\n    fn {name}() {{\n        {body}\n    }}\n")
}

fn shared(first: &str, second: &str) -> String {
    let functions = [function("lab1", "first", first), function("lab3a", "second", second)];
    format!("impl Clerk {{\n{}}}\n", functions.join("\n"))
}

fn starter() -> TempDir {
    starter_with(shared(STUB_1, STUB_3A))
}

fn starter_with(shared: String) -> TempDir {
    let texts = [
        ("Cargo.toml", "[workspace]\n".to_owned()),
        (labs::student_files::PATH, LIST.to_owned()),
        ("own.rs", function("lab1", "first", STUB_1)),
        ("shared.rs", shared),
    ];
    let mut files: Files = texts.map(|(path, text)| (path.to_owned(), text.into())).into();
    let record = KitRecord::from_files(&files, Vec::new());
    files.insert(kit_record::PATH.to_owned(), record.to_text().into_bytes());
    let folder = tempfile::tempdir().expect("a temporary directory");
    files::write(&files, folder.path()).expect("it is writable");

    testkit::program("git");
    for command in [&["init"][..], &["add", "-A"], &["commit", "--no-gpg-sign", "-m", "starter"]] {
        Git::at(folder.path()).as_kit().run(command).expect("git succeeds");
    }
    folder
}

/// Runs the command, and checks its exit code and output.
fn reset(root: &Path, part: &str, code: i32, expected: &str) {
    let mut command = Command::new(testkit::built_program("labs"));
    let output = command.args(["reset", part]).current_dir(root).output().expect("it starts");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("it is UTF-8");
    assert!(output.status.code() == Some(code) && text.contains(expected), "{text}");
}

fn read(root: &Path, path: &str) -> String {
    std::fs::read_to_string(root.join(path)).expect("it exists")
}

fn write(root: &Path, path: &str, text: &str) {
    std::fs::write(root.join(path), text).expect("it is writable");
}

pub(crate) fn only_the_part_is_restored_and_the_work_is_kept() {
    let folder = starter();
    let root = folder.path();
    reset(root, "lab1", 0, "Nothing was changed");

    let work = shared("if broken {", "later_work()");
    write(root, "own.rs", "first attempt");
    write(root, "shared.rs", &work);
    reset(root, "lab1", 0, "Copied own.rs to own.rs.1.bak\n");
    assert_eq!(read(root, "own.rs"), function("lab1", "first", STUB_1));
    assert_eq!(read(root, "shared.rs"), shared(STUB_1, "later_work()"));
    assert_eq!(read(root, "shared.rs.1.bak"), work);

    // After an upgrade, the record describes stubs that git has never seen.
    let record = KitRecord::from_files(
        &["own.rs", "shared.rs"].map(|path| (path.to_owned(), b"newer".to_vec())).into(),
        Vec::new(),
    );
    write(root, kit_record::PATH, &record.to_text());
    write(root, "own.rs", "second attempt");
    reset(root, "lab1", 0, "Restored the stubs of lab1");
    assert_eq!(read(root, "own.rs"), function("lab1", "first", STUB_1));
    assert_eq!(read(root, "own.rs.1.bak"), "first attempt");
    assert_eq!(read(root, "own.rs.2.bak"), "second attempt");
}

pub(crate) fn nothing_changes_unless_every_stub_can_be_restored() {
    let folder = starter();
    let root = folder.path();
    write(root, "own.rs", "work");
    let unclosed = shared("work()", "later_work()").replacen("    }\n", "", 1);
    write(root, "shared.rs", &unclosed);

    reset(root, "lab9", 2, "unknown part `lab9`; known parts: lab1, lab3a");
    reset(root, "lab1", 2, "cannot find where `first` starts and ends");
    std::fs::remove_dir_all(root.join(".git")).expect("it exists");
    reset(root, "lab1", 2, "git does not have them");
    assert_eq!([read(root, "own.rs"), read(root, "shared.rs")], ["work", &unclosed]);
}

pub(crate) fn a_misplaced_brace_does_not_end_a_function() {
    let folder = starter();
    let root = folder.path();
    for work in [
        shared("if a {\n    }\n        more()", "later_work()"),
        shared("work()", "later_work()").replacen("    }\n", "    } // first\n", 1),
    ] {
        write(root, "shared.rs", &work);
        reset(root, "lab1", 0, "Restored the stubs of lab1");
        assert_eq!(read(root, "shared.rs"), shared(STUB_1, "later_work()"));
    }
}

pub(crate) fn a_python_stub_stays_in_its_class() {
    let class = |indent: &str, body: &str| {
        format!(
            "class Core:\n{indent}def helper(self):\n{indent}{indent}pass\n\
             {indent}# region lab1: do it\n{indent}def first(self):\n{indent}    {body}\n"
        )
    };
    let stub = "raise NotImplementedError(\"lab1: first: do it\")";
    let folder = starter_with(class("    ", stub));
    let root = folder.path();
    for indent in ["  ", "\t"] {
        write(root, "shared.rs", &class(indent, "work()"));
        reset(root, "lab1", 0, "Restored the stubs of lab1");
        assert_eq!(read(root, "shared.rs"), class(indent, stub));
    }
}
