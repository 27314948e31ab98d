//! Reads the files from a git repository's commits.
//!
//! Git reads the student's objects, but nothing else from the repository. It runs in a temporary repository that
//! borrows those objects, so the student's configuration, hooks, filters and attributes have no effect, and git's
//! ownership check does not reject a folder owned by another user. The commit is resolved from three plain files.
//!
//! Running git in the student's repository with its dangerous features disabled is not an option, because every version
//! adds new ones. The existing crates that read repositories contain more code than this whole program.

use super::collect::{Anomaly, Collector, FileHandling};
use super::folder::{Folder, Kind};
use super::{SubmissionTime, TimeSource};
use anyhow::{Context, anyhow, bail, ensure};
use jiff::Timestamp;
use labs::student_files::StudentFiles;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Maximum size of git's metadata files. They are small, unless the repository has thousands of branches.
const MAX_GIT_FILE_BYTES: u64 = 4 * 1024 * 1024;

/// The largest single allocation that git is allowed to make. Larger ones make it fail.
const MAX_ALLOCATION: &str = "256m";

/// A repository with a commit.
pub(super) struct Repository {
    objects: PathBuf,
    pub(super) commit: String,
    /// The temporary repository that borrows the objects.
    scratch: tempfile::TempDir,
}

/// Returns whether a folder is a repository, with or without a checkout.
pub(super) fn is_repository(path: &Path) -> bool {
    git_dir(path).is_some()
}

/// Returns the time of the last commit, if there is one.
pub(super) fn last_commit_time(path: &Path) -> Option<Timestamp> {
    Repository::at(path)?.last_commit_time()
}

/// Collects the files of the last commit. Returns `None` if this is not a repository or no commit can be read. In the
/// latter case it adds a note, and the files in the folder are used instead.
pub(super) fn collect(
    path: &Path,
    student_files: &StudentFiles,
    notes: &mut Vec<String>,
) -> Option<Collector> {
    let git_path = git_dir(path)?;
    let mut collector = super::unpack::collector(student_files);
    match Repository::open(&git_path)
        .and_then(|repository| repository.read(&repository.commit, &mut collector))
    {
        Ok(()) => Some(collector),
        Err(error) => {
            notes.push(format!(
                "No commit could be read because {error:#}. The files in the folder were used instead."
            ));
            None
        }
    }
}

/// Returns a repository's git directory: `.git`, or the folder itself.
fn git_dir(path: &Path) -> Option<PathBuf> {
    let has_kind = |path: &Path, kind| Folder::kind_of(path).is_ok_and(|actual| actual == kind);
    let has_git_files = |path: &Path| {
        has_kind(&path.join("HEAD"), Kind::File) && has_kind(&path.join("objects"), Kind::Folder)
    };
    let dot_git = path.join(".git");
    if has_kind(&dot_git, Kind::Folder) && has_git_files(&dot_git) {
        Some(dot_git)
    } else {
        (has_git_files(path) && has_kind(&path.join("refs"), Kind::Folder)).then(|| path.to_owned())
    }
}

impl Repository {
    /// Opens the repository in a folder, if there is one with a commit.
    pub(super) fn at(path: &Path) -> Option<Repository> {
        Repository::open(&git_dir(path)?).ok()
    }

    pub(super) fn open(git_path: &Path) -> anyhow::Result<Repository> {
        let folder = Folder::open(git_path)?;
        let objects = folder.folder("objects")?;
        check_self_contained(&objects)?;
        let commit = head(&folder)?;
        let scratch = tempfile::tempdir().context("a temporary folder could not be created")?;
        let format = if commit.len() == 64 { "sha256" } else { "sha1" };
        let write = |name: &str, text: &str| std::fs::write(scratch.path().join(name), text);
        let settings = format!(
            "[core]\nrepositoryformatversion = 1\nbare = true\n[extensions]\nobjectformat = {format}\n"
        );
        std::fs::create_dir(scratch.path().join("refs"))
            .and_then(|()| write("HEAD", "ref: refs/heads/none\n"))
            .and_then(|()| write("config", &settings))
            // Without this list, git stops at the first commit whose parent has not been cloned.
            .and_then(|()| write("shallow", &read_text(&folder, "shallow").unwrap_or_default()))
            .context("a temporary folder could not be written to")?;
        let objects = std::path::absolute(git_path.join("objects"))?;
        Ok(Repository { objects, commit, scratch })
    }

    /// Returns a git command that ignores all configuration except ours.
    fn git(&self, arguments: &[&str]) -> Command {
        let mut git = Command::new("git");
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("GIT_")) {
            git.env_remove(name);
        }
        git.env("GIT_DIR", self.scratch.path()).env("GIT_OBJECT_DIRECTORY", &self.objects);
        git.env("GIT_CONFIG_NOSYSTEM", "1")
            .env("GIT_CONFIG_GLOBAL", "/dev/null")
            .env("GIT_ATTR_NOSYSTEM", "1");
        // Git must not fetch missing objects from elsewhere or replace objects with others.
        git.env("GIT_NO_LAZY_FETCH", "1").env("GIT_ALLOW_PROTOCOL", "").env("GIT_NO_REPLACE_OBJECTS", "1");
        // A small delta object can expand to a very large one.
        git.env("GIT_ALLOC_LIMIT", MAX_ALLOCATION);
        git.env("LC_ALL", "C").current_dir(self.scratch.path()).arg("--no-pager").args(arguments);
        git.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        git
    }

    fn start(&self, arguments: &[&str]) -> anyhow::Result<KillOnDrop> {
        self.git(arguments).spawn().map(|child| KillOnDrop { child }).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => anyhow!("git is not installed or not in the PATH"),
            _ => anyhow!("git could not be started: {error}"),
        })
    }

    pub(super) fn last_commit_time(&self) -> Option<Timestamp> {
        Some(self.list_commits(&["--no-walk"]).first()?.time)
    }

    /// Returns the last commit and its ancestors, newest first.
    pub(super) fn commits(&self, first_parent: bool) -> Vec<SubmissionTime> {
        self.list_commits(&["--max-count=10000", "--first-parent"][..1 + usize::from(first_parent)])
    }

    fn list_commits(&self, options: &[&str]) -> Vec<SubmissionTime> {
        let Ok(mut git) = self.start(&[&["rev-list", "--timestamp"], options, &[&self.commit]].concat())
        else {
            return Vec::new();
        };
        let parse_commit = |line: String| {
            let (seconds, id) = line.split_once(' ')?;
            let time = Timestamp::from_second(seconds.parse().ok()?).ok()?;
            Some(SubmissionTime { time, source: TimeSource::Commit, commit: Some(parse_commit_id(id).ok()?) })
        };
        BufReader::new(git.output()).lines().map_while(Result::ok).filter_map(parse_commit).collect()
    }

    /// Reads the files of a commit.
    pub(super) fn read(&self, commit: &str, collector: &mut Collector) -> anyhow::Result<()> {
        // With `-t`, git also lists folders, so a commit that contains only nested folders still hits the limit.
        let mut listing = self.start(&["ls-tree", "-r", "-t", "-z", "--full-tree", commit])?;
        let mut lines = BufReader::new(listing.output());
        let mut blobs = Vec::new();
        let mut has_entries = false;
        while !collector.is_full() {
            let mut line = Vec::new();
            let count = (&mut lines).take(MAX_GIT_FILE_BYTES).read_until(0, &mut line)?;
            if count == 0 {
                break;
            }
            has_entries = true;
            let line = String::from_utf8_lossy(&line);
            let Some((fields, path)) = line.trim_end_matches('\0').split_once('\t') else { continue };
            let fields: Vec<&str> = fields.split(' ').collect();
            let [mode, kind, object] = fields[..] else { continue };
            match (mode, kind, collector.classify(path, 0)) {
                (_, "commit", _) => collector.record_anomaly(Anomaly::Submodule, path),
                (_, _, FileHandling::Skip) | (_, "tree", _) => {}
                ("120000", ..) => collector.record_anomaly(Anomaly::Link, path),
                (_, _, FileHandling::Source) if blobs.len() < 500 => {
                    blobs.push((object.to_owned(), path.to_owned()))
                }
                _ => {}
            }
        }
        ensure!(has_entries, "the last commit is damaged or empty");
        self.read_blobs(&blobs, collector)
    }

    /// Reads the contents of files by their object IDs.
    fn read_blobs(&self, blobs: &[(String, String)], collector: &mut Collector) -> anyhow::Result<()> {
        let mut git = self.start(&["cat-file", "--batch"])?;
        let mut requests = git.child.stdin.take().context("git's standard input is unavailable")?;
        let mut responses = BufReader::new(git.output());
        for (object, path) in blobs {
            // Requesting one object at a time avoids a deadlock in which both sides wait for the other to read.
            writeln!(requests, "{object}").and_then(|()| requests.flush())?;
            let mut header = String::new();
            (&mut responses).take(200).read_line(&mut header)?;
            let Some(size) =
                header.trim().rsplit_once(" blob ").and_then(|(_, size)| size.parse::<u64>().ok())
            else {
                collector.record_damage(path);
                continue;
            };
            let mut contents = (&mut responses).take(size);
            collector.read(FileHandling::Source, path, &mut contents, 0);
            if contents.limit() > 0 {
                bail!("a file with the same name as a student file is too large ({size} bytes)");
            }
            let mut newline = [0];
            responses.read_exact(&mut newline)?;
        }
        Ok(())
    }
}

/// A child process that is killed on drop.
struct KillOnDrop {
    child: Child,
}

impl KillOnDrop {
    fn output(&mut self) -> Box<dyn Read> {
        let Some(stdout) = self.child.stdout.take() else { return Box::new(io::empty()) };
        Box::new(stdout)
    }
}

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Fails if any objects are stored elsewhere (they could belong to another student) or are not regular files (git could
/// block on them).
fn check_self_contained(objects: &Folder) -> anyhow::Result<()> {
    for (name, kind) in objects.entries()? {
        let inner = if kind == Kind::Folder { objects.folder(&name)?.entries()? } else { vec![] };
        for (name, kind) in inner.into_iter().chain([(name, kind)]) {
            if kind == Kind::Link || name.ends_with("alternates") {
                bail!("part of its history is stored in another folder");
            } else if kind == Kind::Other {
                bail!("part of its history is neither a file nor a folder");
            }
        }
    }
    Ok(())
}

/// Returns the checked-out commit or, in a bare repository, the tip of the default branch.
fn head(git_dir: &Folder) -> anyhow::Result<String> {
    let head = read_text(git_dir, "HEAD")?;
    let Some(branch) = head.trim().strip_prefix("ref: ") else { return parse_commit_id(&head) };
    let parts: Vec<&str> = branch.trim().split('/').collect();
    let [folders @ .., name] = &parts[..] else { bail!("its branch has no name") };
    if parts.iter().any(|part| ["", ".", ".."].contains(part)) {
        bail!("its branch has an invalid name");
    }
    let mut folder = None;
    for part in folders {
        let next = folder.as_ref().unwrap_or(git_dir).folder(part);
        match next {
            Ok(next) => folder = Some(next),
            Err(_) => return resolve_packed_ref(git_dir, branch),
        }
    }
    read_text(folder.as_ref().unwrap_or(git_dir), name)
        .map_or_else(|_| resolve_packed_ref(git_dir, branch), |text| parse_commit_id(&text))
}

/// Looks up a branch's commit in `packed-refs`.
fn resolve_packed_ref(git_dir: &Folder, branch: &str) -> anyhow::Result<String> {
    let packed_refs = read_text(git_dir, "packed-refs").unwrap_or_default();
    let line =
        packed_refs.lines().find_map(|line| line.split_once(' ').filter(|(_, name)| *name == branch.trim()));
    parse_commit_id(line.context("it contains no commits yet")?.0)
}

fn read_text(folder: &Folder, name: &str) -> anyhow::Result<String> {
    let text = folder.file(name).and_then(|file| io::read_to_string(file.take(MAX_GIT_FILE_BYTES)));
    text.with_context(|| format!("{name} cannot be read"))
}

/// Returns a commit's object ID. Anything that git could interpret as an option is rejected.
fn parse_commit_id(text: &str) -> anyhow::Result<String> {
    let name = text.trim();
    let is_object_id = matches!(name.len(), 40 | 64) && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    ensure!(is_object_id, "its branch does not point to a valid commit ID");
    Ok(name.to_owned())
}
