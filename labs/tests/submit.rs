//! Tests of `cargo labs submit` on small starters that have nothing to build. The grader's
//! end-to-end tests compare its points.

use labs::files::{self, Files};
use labs::git::Git;
use labs::submit::starter_tree::StarterTree;
use labs::upgrade::kit_record::{self, KitRecord};
use std::process::Command;

const OWN: &str = "raft/src/own.rs";
const KIT: &str = "raft/src/lib.rs";
const LIST: &str = "[[part]]\nlab = \"lab2a\"\nfiles = [\"raft/src/own.rs\"]\n";

struct Starter(tempfile::TempDir);

impl Starter {
    fn new() -> Starter {
        Starter::with(&[
            ("Cargo.toml", "[workspace]\n"),
            ("README.md", "Hello.\n"),
            (labs::student_files::PATH, LIST),
            (OWN, "// A stub.\n"),
            (KIT, "mod own;\n"),
            ("raft/tests/a.script", "servers 3"),
        ])
    }

    fn with(texts: &[(&str, &str)]) -> Starter {
        let mut files: Files =
            texts.iter().map(|&(path, text)| (path.to_owned(), text.into())).collect();
        let record = KitRecord::from_files(&files, Vec::new());
        files.insert(kit_record::PATH.to_owned(), record.to_text().into_bytes());
        let folder = tempfile::tempdir().expect("a temporary directory");
        files::write(&files, folder.path()).expect("it is writable");
        Starter(folder)
    }

    fn write(&self, path: &str, text: &str) {
        files::write(&Files::from([(path.to_owned(), text.into())]), self.0.path())
            .expect("it is writable");
    }

    fn git(&self, commands: &str) {
        testkit::program("git");
        for command in commands.split("; ") {
            let arguments: Vec<&str> = command.split(' ').collect();
            Git::at(self.0.path()).as_kit().run(&arguments).expect("git succeeds");
        }
    }

    fn tree(&self) -> StarterTree {
        StarterTree::read(self.0.path()).expect("it is a starter")
    }

    /// Returns the output of `cargo labs`, without line breaks.
    fn labs(&self, arguments: &[&str]) -> String {
        let mut command = Command::new(testkit::built_program("labs"));
        let output =
            command.args(arguments).current_dir(self.0.path()).output().expect("it starts");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("it is UTF-8");
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    fn submit(&self) -> String {
        self.labs(&["submit", "--out", "target/work.zip"])
    }
}

pub(crate) fn python_runs_with_only_the_packed_file() {
    let core = labs::student_files::PYTHON_CORE;
    let starter = Starter::with(&[
        (raftlab_cargo::Layout::REQUIREMENTS, ""),
        (labs::student_files::PATH, &LIST.replace(OWN, core)),
        (core, "# A stub.\n"),
    ]);
    starter.write(core, "import helpers\n");
    for name in ["helpers.py", "more/__init__.py", "limits.json", "test_raft.py"] {
        starter.write(&format!("raft/src/python/{name}"), "");
    }
    let added = ["raft/src/python/helpers.py", "raft/src/python/more/__init__.py"];
    assert_eq!(starter.tree().added, added);

    // In place of the test program, a shell reports what Python would find.
    let script = "echo found $(ls src/python) in [$PYTHONPATH] with $RAFTLAB_CORE >&2; exit 1";
    let mut command = Command::new(testkit::built_program("labs"));
    command.arg("submit").current_dir(starter.0.path()).env_remove("CARGO_MANIFEST_DIR");
    command.env("RAFTLAB_LAUNCHER", format!("{}\n-c\n{script}", testkit::program("sh").display()));
    command.env("PYTHONPATH", "lib");
    for (core, interpreter) in [
        ("py -3 raft/src/python/serve.py", "with py -3"),
        ("python3.12 -B ./raft/src/python/serve.py", "with python3.12"),
        ("'my env/bin/python' raft/src/python/serve.py", "/my env/bin/python'"),
    ] {
        let output = command.env("RAFTLAB_CORE", core).output().expect("it starts");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains(&format!("{interpreter} -S -B raft/")), "{stderr}");
        assert!(stderr.contains("found raft.py in [] with"), "{stderr}");
    }
}

pub(crate) fn work_that_is_not_graded_is_named() {
    let starter = Starter::new();
    starter.write(OWN, "fn work() {}\r\n");
    starter.write(KIT, "mod own;\r\n");
    starter.write("README.md", "My notes.\n");
    starter.write("raft/tests/labs/mine/b.script", "servers 5");
    assert_eq!(starter.tree().warnings(), [""; 0]);
    assert_eq!(starter.tree().graded, Files::from([(OWN.to_owned(), "fn work() {}\n".into())]));

    starter.write("Cargo.toml", "[workspace]\nresolver = \"3\"\n");
    std::fs::remove_file(starter.0.path().join("raft/tests/a.script")).expect("it exists");
    starter.write("raft/src/core/helpers.rs", "");
    starter.write("raft/build.rs", "");
    starter.write(OWN, "\n");
    for output in [starter.labs(&["doctor"]), starter.submit()] {
        for expected in [
            "edits to the kit are not graded: Cargo.toml, raft/tests/a.script.",
            "you add are not graded: raft/build.rs, raft/src/core/helpers.rs.",
            "empty or missing files: raft/src/own.rs.",
        ] {
            assert!(output.contains(expected), "{expected}\n{output}");
        }
    }
}

pub(crate) fn the_kit_is_restored_from_git_or_not_at_all() {
    let starter = Starter::new();
    let original = starter.tree().with_original_kit().expect("nothing is edited");
    starter.git("init; add -A; commit --no-gpg-sign -m starter");
    starter.write(KIT, "mod own;\nmod more;\n");
    starter.write("raft/tests/a.script", "servers 1");
    starter.write(labs::student_files::PATH, &LIST.replace(OWN, KIT));
    starter.git("commit --no-gpg-sign -am edits");
    assert_eq!(starter.tree().with_original_kit().expect("git has the originals"), original);
    assert!(starter.tree().graded.keys().eq([OWN]), "the student's list is used");

    // The history now starts with the edits.
    starter.write(".git/config", "[unclosed");
    let error = starter.tree().with_original_kit().expect_err("git refuses the repository");
    assert!(format!("{error:#}").contains("git log failed: fatal: "), "{error:#}");
    std::fs::remove_dir_all(starter.0.path().join(".git")).expect("it exists");
    starter.git("init; add -A; commit --no-gpg-sign -m edits");
    let output = starter.submit();
    assert!(output.contains("git does not have the original"), "{output}");
    assert!(starter.0.path().join("target/work.zip").is_file(), "{output}");
}

pub(crate) fn uncommitted_and_unpushed_work_is_named() {
    let starter = Starter::new();
    let check = |expected: &[&str]| {
        let output = starter.submit();
        assert_eq!(output.matches("warning:").count(), expected.len(), "{output}");
        assert!(expected.iter().all(|text| output.contains(text)), "{expected:?}\n{output}");
    };
    starter.git("init; add -A");
    check(&["Cannot tell whether your work is committed"]);
    starter.git("commit --no-gpg-sign -m starter");
    check(&["has no remote"]);
    starter.git("init --bare target/remote; remote add origin target/remote; push origin HEAD");
    check(&[]);
    starter.write(OWN, "static COUNT: Mutex<u8> = Mutex::new(0);\n");
    check(&["Not committed: raft/src/own.rs.", "for review: raft/src/own.rs:1:"]);
    starter.write(OWN, "fn work() {}\n");
    starter.git("commit --no-gpg-sign -am work");
    check(&["Not pushed: a commit"]);
    starter.git("push origin HEAD");
    check(&[]);
    starter.write(".git/config", "[unclosed");
    check(&["failed:"]);
}
