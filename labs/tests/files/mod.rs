//! Tests of the workspace file listing. Starters are created from it, so it must not contain ignored files.

use labs::files;
use labs::git::Git;
use std::fs;
use std::path::Path;

/// Creates a workspace with a file that git ignores.
fn workspace() -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    for (path, text) in
        [("Cargo.toml", "[workspace]\n"), (".gitignore", "grades.csv\n"), ("grades.csv", "alice,0\n")]
    {
        fs::write(directory.path().join(path), text).expect("a file");
    }
    directory
}

fn paths(root: &Path) -> anyhow::Result<Vec<String>> {
    files::read_workspace(root).map(|files| files.into_keys().collect())
}

pub(crate) fn ignored_files_are_excluded() {
    testkit::program("git");
    let directory = workspace();
    Git::at(directory.path()).run(&["init", "--quiet"]).expect("a repository");
    assert_eq!(paths(directory.path()).expect("the files"), [".gitignore", "Cargo.toml"]);
}

/// Git refuses to read a repository that is corrupt or owned by another user, so there is no way to tell which files
/// are ignored.
pub(crate) fn an_unreadable_checkout_is_an_error() {
    testkit::program("git");
    let directory = workspace();
    fs::write(directory.path().join(".git"), "gitdir: nowhere\n").expect("a file");
    let message = format!("{:#}", paths(directory.path()).expect_err("git cannot read this repository"));
    assert!(message.contains("git ls-files failed: fatal: ") && message.contains("nowhere"), "{message}");
}

pub(crate) fn without_a_repository_all_files_are_included() {
    let directory = workspace();
    assert_eq!(paths(directory.path()).expect("the files").len(), 3);
}
