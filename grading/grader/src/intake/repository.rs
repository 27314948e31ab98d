//! Reads the files from a git repository's commits.
//!
//! Git reads the student's objects, but nothing else from the repository. It runs in a temporary
//! repository that borrows those objects, so the student's configuration, hooks, filters and
//! attributes have no effect, and git's ownership check does not reject a folder owned by another
//! user. The commit is resolved from plain files.
//!
//! Running git in the student's repository with its dangerous features disabled is not an option,
//! because every version adds new ones. The existing crates that read repositories contain more
//! code than this whole program.

use super::collect::{Anomaly, Collector, FileHandling, MAX_SOURCE_BYTES};
use super::folder::{Folder, Kind};
use super::git_dir::{self, Branches, MAX_GIT_FILE_BYTES, parse_commit_id, read_text};
use super::{SubmissionTime, TimeSource};
use anyhow::{Context, anyhow, bail, ensure};
use jiff::Timestamp;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Time limit for listing a history's changes. An ordinary one takes milliseconds.
const LOG_TIMEOUT: Duration = Duration::from_secs(10);

/// The largest single allocation that git is allowed to make. Larger ones make it fail.
const MAX_ALLOCATION: &str = "256m";

/// A repository with a commit.
pub(super) struct Repository {
    objects: PathBuf,
    pub(super) commit: String,
    pub(super) branches: Branches,
    /// The commits whose parents were not cloned.
    pub(super) shallow: String,
    /// The temporary repository that borrows the objects.
    scratch: tempfile::TempDir,
}

/// A commit that changes lab files.
pub(super) struct Change {
    pub(super) commit: String,
    pub(super) authored: Timestamp,
    pub(super) committed: Timestamp,
    pub(super) is_root: bool,
    pub(super) paths: Vec<String>,
}

/// Returns whether a folder is a repository, with or without a checkout.
pub(super) fn is_repository(path: &Path) -> bool {
    git_dir::find(path).is_some()
}

/// Returns the time of the last commit, if there is one.
pub(super) fn last_commit_time(path: &Path) -> Option<Timestamp> {
    Repository::at(path)?.last_commit_time()
}

/// Collects the files of the last commit. Returns `None` if this is not a repository.
pub(super) fn collect(path: &Path, mut collector: Collector) -> Option<anyhow::Result<Collector>> {
    let repository = git_dir::find(path)?.and_then(|git_path| Repository::open(&git_path));
    Some(
        repository
            .and_then(|repository| repository.read(&repository.commit, &mut collector))
            .map(|()| collector),
    )
}

impl Repository {
    /// Opens the repository in a folder, if there is one with a commit.
    pub(super) fn at(path: &Path) -> Option<Repository> {
        Repository::open(&git_dir::find(path)?.ok()?).ok()
    }

    pub(super) fn open(git_path: &Path) -> anyhow::Result<Repository> {
        let common_path = git_dir::common_directory(git_path);
        let folder = Folder::open(common_path)?;
        let objects = folder.folder("objects")?;
        check_self_contained(&objects)?;
        let branches = git_dir::branches(&folder);
        let commit = git_dir::head(&Folder::open(git_path)?, &branches)?;
        let shallow = read_text(&folder, "shallow").unwrap_or_default();
        let scratch = tempfile::tempdir().context("a temporary folder could not be created")?;
        let format = if commit.len() == 64 { "sha256" } else { "sha1" };
        let write = |name: &str, text: &str| std::fs::write(scratch.path().join(name), text);
        let settings = format!(
            "[core]\nrepositoryformatversion = 1\nbare = true\n[extensions]\nobjectformat = \
             {format}\n"
        );
        std::fs::create_dir(scratch.path().join("refs"))
            .and_then(|()| write("HEAD", "ref: refs/heads/none\n"))
            .and_then(|()| write("config", &settings))
            // Without this list, git stops at the first commit whose parent has not been cloned.
            .and_then(|()| write("shallow", &shallow))
            .context("a temporary folder could not be written to")?;
        let objects = std::path::absolute(common_path.join("objects"))?;
        Ok(Repository { objects, commit, branches, shallow, scratch })
    }

    /// Returns a git command that ignores all configuration except ours.
    fn git(&self, arguments: &[&str]) -> Command {
        let mut git = Command::new("git");
        for (name, _) in
            std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("GIT_"))
        {
            git.env_remove(name);
        }
        git.env("GIT_DIR", self.scratch.path()).env("GIT_OBJECT_DIRECTORY", &self.objects);
        git.env("GIT_CONFIG_NOSYSTEM", "1")
            .env("GIT_CONFIG_GLOBAL", "/dev/null")
            .env("GIT_ATTR_NOSYSTEM", "1");
        // Git must not fetch missing objects from elsewhere or replace objects with others.
        git.env("GIT_NO_LAZY_FETCH", "1")
            .env("GIT_ALLOW_PROTOCOL", "")
            .env("GIT_NO_REPLACE_OBJECTS", "1");
        // A small delta object can expand to a very large one.
        git.env("GIT_ALLOC_LIMIT", MAX_ALLOCATION);
        git.env("LC_ALL", "C").current_dir(self.scratch.path()).arg("--no-pager").args(arguments);
        git.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        git
    }

    fn start(&self, arguments: &[&str]) -> anyhow::Result<KillOnDrop> {
        self.git(arguments).spawn().map(|child| KillOnDrop { child }).map_err(|error| {
            match error.kind() {
                io::ErrorKind::NotFound => anyhow!("git is not installed or not in the PATH"),
                _ => anyhow!("git could not be started: {error}"),
            }
        })
    }

    pub(super) fn last_commit_time(&self) -> Option<Timestamp> {
        Some(self.resolve("HEAD")?.time)
    }

    /// Finds a commit by its branch or by the start of its ID.
    pub(super) fn resolve(&self, name: &str) -> Option<SubmissionTime> {
        let branch =
            self.branches.get(name).or_else(|| self.branches.get(&format!("origin/{name}")));
        let id = if name == "HEAD" { &self.commit } else { branch.map_or(name, String::as_str) };
        let is_id = id.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_id.then(|| self.list_commits(&["--no-walk"], id).pop())?
    }

    /// Returns the commits in a range that change one of these paths, newest first, without merges
    /// and upgrades of the kit. Returns `None` if the history cannot be read.
    pub(super) fn changes(&self, range: &str, pathspecs: &[String]) -> Option<Vec<Change>> {
        let upgrade = format!("--grep={}", labs::upgrade::COMMIT_MESSAGE);
        let mut arguments = vec![
            "log",
            "--max-count=2000",
            "--no-merges",
            "--no-renames",
            "--invert-grep",
            &upgrade,
        ];
        arguments.extend(["--format=%x00%H %at %ct %P", "--name-only", range, "--"]);
        arguments.extend(pathspecs.iter().map(String::as_str));
        let parse_change = |text: &str| {
            let mut lines = text.lines().filter(|line| !line.is_empty());
            let fields: Vec<&str> = lines.next()?.split_whitespace().collect();
            let time = |index: usize| Timestamp::from_second(fields.get(index)?.parse().ok()?).ok();
            Some(Change {
                commit: parse_commit_id(fields.first()?).ok()?,
                authored: time(1)?,
                committed: time(2)?,
                is_root: fields.len() == 3,
                paths: lines.map(str::to_owned).collect(),
            })
        };
        Some(self.output(&arguments)?.split('\0').filter_map(parse_change).collect())
    }

    /// Returns whether the files of all commits are present. A partial clone lacks those of earlier
    /// ones.
    pub(super) fn is_complete(&self) -> bool {
        self.output(&["rev-list", "--objects", "--quiet", &self.commit]).is_some()
    }

    /// Returns the output of a command, unless it fails, takes too long or prints too much.
    fn output(&self, arguments: &[&str]) -> Option<String> {
        let mut git = self.start(arguments).ok()?;
        let stdout = git.child.stdout.take()?;
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            sender.send(io::read_to_string(stdout.take(MAX_GIT_FILE_BYTES)))
        });
        let text = receiver.recv_timeout(LOG_TIMEOUT).ok()?.ok()?;
        ((text.len() as u64) < MAX_GIT_FILE_BYTES && git.child.wait().ok()?.success())
            .then_some(text)
    }

    /// Returns the last commit and its ancestors, newest first.
    pub(super) fn commits(&self, first_parent: bool) -> Vec<SubmissionTime> {
        self.list_commits(
            &["--max-count=10000", "--first-parent"][..1 + usize::from(first_parent)],
            &self.commit,
        )
    }

    fn list_commits(&self, options: &[&str], commit: &str) -> Vec<SubmissionTime> {
        let Ok(mut git) =
            self.start(&[&["rev-list", "--timestamp"], options, &[commit, "--"]].concat())
        else {
            return Vec::new();
        };
        let parse_commit = |line: String| {
            let (seconds, id) = line.split_once(' ')?;
            let time = Timestamp::from_second(seconds.parse().ok()?).ok()?;
            Some(SubmissionTime {
                time,
                source: TimeSource::Commit,
                commit: Some(parse_commit_id(id).ok()?),
            })
        };
        BufReader::new(git.output())
            .lines()
            .map_while(Result::ok)
            .filter_map(parse_commit)
            .collect()
    }

    /// Reads the files of a commit.
    pub(super) fn read(&self, commit: &str, collector: &mut Collector) -> anyhow::Result<()> {
        // With `-t`, git also lists folders, so a commit that contains only nested folders still
        // hits the limit.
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
            let Some((fields, path)) = line.trim_end_matches('\0').split_once('\t') else {
                continue;
            };
            let fields: Vec<&str> = fields.split(' ').collect();
            let [mode, kind, object] = fields[..] else { continue };
            match (mode, kind, collector.classify(path, 0)) {
                (_, "commit", _) => collector.record_anomaly(Anomaly::Submodule, path),
                (_, _, FileHandling::Skip) | (_, "tree", _) => {}
                ("120000", ..) => collector.record_anomaly(Anomaly::Link, path),
                (_, _, handling @ (FileHandling::Source | FileHandling::KitSource)) => {
                    blobs.push((object.to_owned(), path.to_owned(), handling))
                }
                _ => {}
            }
        }
        ensure!(has_entries, "the last commit is damaged or empty");
        blobs.sort_by_key(|(_, _, handling)| *handling != FileHandling::Source);
        self.read_blobs(&blobs, collector)
    }

    /// Reads the contents of files by their object IDs.
    fn read_blobs(
        &self,
        blobs: &[(String, String, FileHandling)],
        collector: &mut Collector,
    ) -> anyhow::Result<()> {
        let mut git = self.start(&["cat-file", "--batch"])?;
        let mut requests = git.child.stdin.take().context("git's standard input is unavailable")?;
        let mut responses = BufReader::new(git.output());
        for (object, path, handling) in blobs {
            // Requesting one object at a time avoids a deadlock in which both sides wait for the
            // other to read.
            writeln!(requests, "{object}").and_then(|()| requests.flush())?;
            let mut header = String::new();
            (&mut responses).take(200).read_line(&mut header)?;
            let Some(size) =
                header.trim().rsplit_once(" blob ").and_then(|(_, size)| size.parse::<u64>().ok())
            else {
                if *handling == FileHandling::Source {
                    collector.reject(
                        path,
                        "is missing from this clone, which is partial or damaged. Clone it again \
                         without --filter.",
                    );
                }
                continue;
            };
            let mut contents = (&mut responses).take(size);
            collector.read(*handling, path, &mut contents, 0);
            if contents.limit() > 0
                && (*handling == FileHandling::KitSource || size <= MAX_SOURCE_BYTES)
            {
                // The collector has reached a limit. Skipping the rest of a file could take
                // arbitrarily long.
                break;
            } else if contents.limit() > 0 {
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

/// Fails if any objects are stored elsewhere (they could belong to another student) or are not
/// regular files (git could block on them).
fn check_self_contained(objects: &Folder) -> anyhow::Result<()> {
    for (name, kind) in objects.entries()? {
        let inner = if kind == Kind::Folder { objects.folder(&name)?.entries()? } else { vec![] };
        for (name, kind) in inner.into_iter().chain([(name, kind)]) {
            if kind == Kind::Link || name.ends_with("alternates") {
                bail!(
                    "part of its history is stored in another folder (clone it without --reference \
                     or --shared)"
                );
            } else if kind == Kind::Other {
                bail!("part of its history is neither a file nor a folder");
            }
        }
    }
    Ok(())
}
