//! Tests which files belong to the kit. Starters are created from them, so they must include
//! nothing private.

use labs::files::{self, Files};
use labs::git::Git;
use labs::kit_files;
use std::fs;
use std::path::Path;

const KIT: [(&str, &str); 16] = [
    (
        "Cargo.toml",
        "[workspace]\nmembers = ['raft', 'projects/*']\n[workspace.dependencies]\nwal.path = \
         'wal'\n",
    ),
    ("book/lab0.md", ""),
    ("data/day 1/input.csv", ""),
    ("labs/kit-files.txt", "\u{feff}# Pages\r\nbook\\*.md\r\n\r\n./data/\r\n"),
    ("projects/clocks/Cargo.toml", "[[bin]]\nname = 'tick'\npath = 'tick.rs'\n"),
    ("projects/clocks/tests/labs.rs", ""),
    ("projects/clocks/tick.rs", ""),
    (
        "raft/Cargo.toml",
        "[package]\nautotests = false\n[target.'cfg(unix)'.dependencies]\nwal.workspace = true\n",
    ),
    ("raft/src/core/election.rs", "const A: &str = include_str!(\n    \"../../table.txt\"\n);\n"),
    ("raft/src/core/mod.rs", "#[path = \"election.rs\"]\nmod votes;\n// mod election_old;\n"),
    ("raft/src/lib.rs", "pub(crate) mod core;\n#[cfg(windows)] pub mod net;\n"),
    ("raft/src/net.rs", "mod inner {\n    mod tcp;\n}\n"),
    ("raft/src/net/inner/tcp.rs", ""),
    ("raft/table.txt", ""),
    ("wal/Cargo.toml", ""),
    ("wal/src/lib.rs", ""),
];

/// Private files, and how each is listed.
const PRIVATE: [(&str, &str); 8] = [
    ("book/Grades.csv", "book/Grades.csv"),
    ("class/ana/raft/Cargo.toml", "class/"),
    ("notes.md", "notes.md"),
    ("raft/seeds.json", "raft/seeds.json"),
    ("raft/src/core/election.rs.orig", "raft/src/core/election.rs.orig"),
    ("raft/src/core/election_old.rs", "raft/src/core/election_old.rs"),
    ("raft/src/grades/taken/0/raft/src/lib.rs", "raft/src/grades/"),
    ("raft/tests/ana.rs", "raft/tests/"),
];

fn workspace() -> tempfile::TempDir {
    let directory =
        tempfile::Builder::new().prefix("course [2026] ").tempdir().expect("a directory");
    let texts = KIT.into_iter().chain(PRIVATE.map(|(path, _)| (path, "")));
    let files: Files = texts.map(|(path, text)| (path.to_owned(), text.into())).collect();
    files::write(&files, directory.path()).expect("the directory is writable");
    directory
}

fn paths(root: &Path) -> anyhow::Result<Vec<String>> {
    kit_files::read(root).map(|files| files.into_keys().collect())
}

pub(crate) fn private_files_are_left_out_whatever_git_knows() {
    testkit::program("git");
    let directory = workspace();
    let root = directory.path();
    for command in ["--version", "init", "add --all", "commit -m all", "init class/zoe"] {
        Git::at(root).as_kit().run(&Vec::from_iter(command.split(' '))).expect("git runs");
        let kit = kit_files::read(root).expect("the kit is readable");
        assert_eq!(Vec::from_iter(kit.keys()), KIT.map(|(path, _)| path), "after git {command}");
        let left_out = kit_files::left_out(root, &kit).expect("the kit is readable");
        assert_eq!(
            Vec::from_iter(left_out),
            PRIVATE.map(|(_, entry)| entry),
            "after git {command}"
        );
    }
}

pub(crate) fn ignored_files_are_excluded() {
    testkit::program("git");
    let directory = workspace();
    Git::at(directory.path()).run(&["init", "--quiet"]).expect("a repository");
    fs::write(directory.path().join("book/draft.md"), "").expect("a file");
    fs::write(directory.path().join(".gitignore"), "draft.md\n").expect("a file");
    assert_eq!(paths(directory.path()).expect("the files"), KIT.map(|(path, _)| path));
}

/// Git refuses to read a repository that is corrupt or owned by another user, so there is no way to
/// tell which files are ignored.
pub(crate) fn an_unreadable_checkout_is_an_error() {
    testkit::program("git");
    let directory = workspace();
    fs::write(directory.path().join(".git"), "gitdir: nowhere\n").expect("a file");
    let message =
        format!("{:#}", paths(directory.path()).expect_err("git cannot read this repository"));
    assert!(
        message.contains("git ls-files failed: fatal: ") && message.contains(" repository"),
        "{message}"
    );
}

pub(crate) fn no_source_text_adds_a_file_that_it_does_not_name() {
    const WORDS: [&str; 16] = [
        "mod ",
        "pub",
        "(",
        ")",
        "#[",
        "]",
        "path =",
        "include!(",
        "\"",
        "../",
        ";",
        "{",
        "\n",
        "ä",
        "*",
        "raft/",
    ];
    let directory = workspace();
    for seed in 0..200 {
        let word = |index: u8| {
            WORDS[xxhash_rust::xxh3::xxh3_64_with_seed(&[index], seed) as usize % WORDS.len()]
        };
        let text: String = (0..=u8::MAX).map(word).collect();
        fs::write(directory.path().join("wal/src/lib.rs"), &text).expect("a file");
        assert_eq!(
            paths(directory.path()).expect("the files"),
            KIT.map(|(path, _)| path),
            "{text}"
        );
    }
}

#[test]
fn a_mirror_removes_the_folders_that_it_empties() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let paths = ["projects/README.md", "projects/old/Cargo.toml", "projects/old/src/lib.rs"];
    let mut files = labs::files::Files::from(paths.map(|path| (path.to_owned(), Vec::new())));
    labs::files::mirror(&files, folder.path())?;

    files.retain(|path, _| path == paths[0]);
    labs::files::mirror(&files, folder.path())?;
    assert!(folder.path().join(paths[0]).exists());
    assert!(!folder.path().join("projects/old").exists());

    files.clear();
    labs::files::mirror(&files, folder.path())?;
    assert_eq!(std::fs::read_dir(folder.path())?.count(), 0);
    Ok(())
}
