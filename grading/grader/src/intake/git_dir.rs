//! Finds a repository's git directory and its branches by reading plain files.

use super::folder::{self, Folder, Kind};
use anyhow::{Context, bail, ensure};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// Maximum size of git's metadata files. They are small, unless the repository has thousands of
/// branches.
pub(super) const MAX_GIT_FILE_BYTES: u64 = 4 * 1024 * 1024;
/// Maximum length of a branch's full name.
const MAX_BRANCH_BYTES: usize = 255;

/// The last commit of each local and remote branch, by names such as `main` and `origin/main`.
pub(super) type Branches = BTreeMap<String, String>;

/// Returns a repository's git directory; `None` if the folder is not a repository.
pub(super) fn find(path: &Path) -> Option<anyhow::Result<PathBuf>> {
    let has_kind = |path: &Path, kind| Folder::kind_of(path).is_ok_and(|actual| actual == kind);
    let has_git_files = |path: &Path| {
        has_kind(&path.join("HEAD"), Kind::File) && has_kind(&path.join("objects"), Kind::Folder)
    };
    let dot_git = path.join(".git");
    if has_kind(&dot_git, Kind::File) {
        Some(
            linked_directory(path).context(
                "its `.git` file refers to a repository that is missing or is not its own",
            ),
        )
    } else if has_kind(&dot_git, Kind::Folder) && has_git_files(&dot_git) {
        Some(Ok(dot_git))
    } else {
        (has_git_files(path) && has_kind(&path.join("refs"), Kind::Folder))
            .then(|| Ok(path.to_owned()))
    }
}

/// Follows the `.git` file of a submodule or a worktree. The directory must refer back to the
/// checkout, because a submitted `.git` file could name another student's repository.
fn linked_directory(checkout: &Path) -> Option<PathBuf> {
    let read =
        |path: PathBuf| io::read_to_string(folder::open(&path).ok()?.take(MAX_GIT_FILE_BYTES)).ok();
    let link = read(checkout.join(".git"))?;
    let directory = checkout.join(link.strip_prefix("gitdir:")?.trim()).canonicalize().ok()?;
    let owner = match read(directory.join("gitdir")) {
        Some(link) => directory.join(link.trim()).parent()?.to_owned(),
        None => {
            let config = read(directory.join("config"))?;
            directory.join(
                config
                    .lines()
                    .find_map(|line| line.trim().strip_prefix("worktree = "))?
                    .trim_matches('"'),
            )
        }
    };
    (owner.canonicalize().ok()? == checkout.canonicalize().ok()?).then_some(directory)
}

/// Returns the directory with the objects and branches, which a worktree shares with its
/// repository.
pub(super) fn common_directory(git_dir: &Path) -> &Path {
    let worktrees = git_dir
        .parent()
        .filter(|parent| parent.ends_with("worktrees") && !git_dir.join("objects").exists());
    worktrees.and_then(Path::parent).unwrap_or(git_dir)
}

pub(super) fn branches(git_dir: &Folder) -> Branches {
    let packed = read_text(git_dir, "packed-refs").unwrap_or_default();
    let packed = packed.lines().filter_map(|line| line.split_once(' '));
    let mut refs: Branches =
        packed.map(|(commit, name)| (name.to_owned(), commit.to_owned())).collect();
    read_loose_refs(git_dir, "refs", "refs", &mut refs);
    let branch = |(name, commit): (String, String)| {
        let name =
            name.strip_prefix("refs/heads/").or_else(|| name.strip_prefix("refs/remotes/"))?;
        Some((name.to_owned(), parse_commit_id(&commit).ok()?))
    };
    refs.into_iter().filter_map(branch).collect()
}

fn read_loose_refs(parent: &Folder, name: &str, path: &str, refs: &mut Branches) {
    let Ok(folder) = parent.folder(name) else {
        let commit = read_text(parent, name).and_then(|text| parse_commit_id(&text));
        return refs.extend(commit.map(|commit| (path.to_owned(), commit)));
    };
    for (name, _) in
        folder.entries().into_iter().flatten().filter(|_| path.len() < MAX_BRANCH_BYTES)
    {
        read_loose_refs(&folder, &name, &format!("{path}/{name}"), refs);
    }
}

/// Returns the checked-out commit or, in a bare repository, the tip of the default branch.
pub(super) fn head(git_dir: &Folder, branches: &Branches) -> anyhow::Result<String> {
    if git_dir.folder("reftable").is_ok() {
        bail!(
            "its branches are in the reftable format (convert them with `git refs migrate \
             --ref-format=files`)"
        );
    }
    let head = read_text(git_dir, "HEAD")?;
    let Some(branch) = head.trim().strip_prefix("ref: refs/heads/") else {
        return parse_commit_id(&head);
    };
    // A server's default branch is often `master` although students push `main`, or the other way
    // round.
    let names = [branch, "main", "master", "origin/main", "origin/master"];
    let commit =
        names.iter().find_map(|name| branches.get(*name)).or_else(|| branches.values().next());
    commit.cloned().context("it contains no commits yet")
}

pub(super) fn read_text(folder: &Folder, name: &str) -> anyhow::Result<String> {
    let text = folder.file(name).and_then(|file| io::read_to_string(file.take(MAX_GIT_FILE_BYTES)));
    text.with_context(|| format!("{name} cannot be read"))
}

/// Returns a commit's object ID. Anything that git could interpret as an option is rejected.
pub(super) fn parse_commit_id(text: &str) -> anyhow::Result<String> {
    let name = text.trim();
    let is_object_id =
        matches!(name.len(), 40 | 64) && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    ensure!(is_object_id, "its branch does not point to a valid commit ID");
    Ok(name.to_owned())
}
