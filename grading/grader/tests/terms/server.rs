//! Writes the repositories that students push to.

use super::kit;
use super::term::{Commit, Time, head, timestamp};
use crate::support::write_file;
use labs::git::Git;
use std::path::Path;

/// Creates or updates a bare repository, so that it has what was pushed until `now`.
pub(super) fn push(folder: &Path, commits: &[Commit], now: Time) {
    let mut script = String::new();
    for (index, commit) in commits.iter().enumerate().filter(|(_, commit)| commit.pushed <= now) {
        let branch = if commit.pushed < commit.merged {
            format!("topic-{index}")
        } else {
            "main".to_owned()
        };
        script += &format!(
            "commit refs/heads/{branch}\nmark :{}\ncommitter Student <student@example.org> {} \
             +0000\ndata <<END\nCommit {index}\nEND\n",
            index + 1,
            timestamp(commit.date).as_second()
        );
        for (keyword, parent) in ["from", "merge"].iter().zip(&commit.parents) {
            script += &format!("{keyword} :{}\n", parent + 1);
        }
        for (path, bytes) in kit::files(&commit.work) {
            let text = String::from_utf8_lossy(&bytes);
            script += &format!("M 644 inline {path}\ndata <<END\n{text}END\n");
        }
    }
    script += &format!("reset refs/heads/main\nfrom :{}\n", head(commits, now) + 1);

    let git = Git::at(folder);
    if !folder.exists() {
        write_file(folder.join("HEAD"), "ref: refs/heads/main\n");
        git.run(&["init", "--quiet", "--bare", "--template="]).expect("git works");
    }
    git.run_with_input(&["--git-dir=.", "fast-import", "--quiet"], &script).expect("it is valid");
}
