//! Finds graded work that a course which collects repositories would not receive. Never contacts a
//! remote.

use super::starter_tree::StarterTree;
use crate::git::Git;
use crate::progress::list;

/// Returns a warning about uncommitted files, and one about commits that are not pushed.
pub(super) fn warnings(tree: &StarterTree) -> Vec<String> {
    check(tree).unwrap_or_else(|error| {
        vec![format!(
            "Cannot tell whether your work is committed and pushed: {error:#}. The archive has all \
             of your work."
        )]
    })
}

fn check(tree: &StarterTree) -> anyhow::Result<Vec<String>> {
    let git = Git::at(&tree.root);
    anyhow::ensure!(git.has_commit()?, "there is no git commit here");

    // Limit the queries below to the graded files.
    let graded = tree.list.all().flat_map(|part| &part.files).map(String::as_str);
    let pathspec: Vec<&str> = ["--"].into_iter().chain(graded).collect();
    let query = |arguments: &[&str]| git.paths(&[arguments, &pathspec].concat());
    let mut warnings = Vec::new();

    let mut uncommitted = query(&["diff", "--name-only", "--relative", "-z", "HEAD"])?;
    uncommitted.extend(query(&["ls-files", "--others", "-z"])?);
    if !uncommitted.is_empty() {
        warnings.push(format!(
            "Not committed: {}. The archive has these changes, but your repository does not. Run \
             `git add --all`, `git commit` and `git push`.",
            list(uncommitted.iter().map(String::as_str))
        ));
    }

    let unpushed = query(&["log", "-z", "--format=%h", "HEAD", "--not", "--remotes"])?;
    if git.run(&["remote"])?.is_empty() {
        warnings.push(
            "Not pushed: this repository has no remote. If your course collects repositories, add \
             yours with `git remote add origin URL`, and push."
                .to_owned(),
        );
    } else if !unpushed.is_empty() {
        warnings.push(format!(
            "Not pushed: {} with graded work ({}). Run `git push`.",
            if unpushed.len() == 1 { "a commit" } else { "commits" },
            list(unpushed.iter().map(String::as_str))
        ));
    }
    Ok(warnings)
}
