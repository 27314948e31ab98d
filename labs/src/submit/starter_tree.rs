//! A student's starter, divided into the graded files and the kit.
//!
//! `labs/kit.toml` has only the hashes of the original files. Their contents come from the git
//! history, and are used only if the hash matches.

use crate::files::{self, Files};
use crate::git::{Git, in_checkout};
use crate::graded;
use crate::progress::list;
use crate::source_text;
use crate::student_files::{self, StudentFiles};
use crate::upgrade::kit_record::{self, KitRecord};
use anyhow::{Context, anyhow};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// A starter as the student has changed it.
#[derive(Debug)]
pub struct StarterTree {
    /// Its root directory.
    pub root: PathBuf,
    /// The list of student files.
    pub list: StudentFiles,
    /// The graded files, as the grader reads them. It uses the stub for an empty or missing one.
    pub graded: Files,
    /// The kit's sources that the student has edited or deleted.
    pub edited: Vec<String>,
    /// The sources that the student has added to the labs' crates.
    pub added: Vec<String>,
    /// The current contents of the starter's files.
    pub(super) current: Files,
    record: KitRecord,
}

impl StarterTree {
    /// Reads the starter at `root`.
    ///
    /// # Errors
    /// Returns an error if it is not a starter, or a file cannot be read.
    pub fn read(root: &Path) -> anyhow::Result<StarterTree> {
        let path = kit_record::PATH;
        let record = tracecheck::text::read(root.join(path)).map_err(|error| {
            anyhow!(
                "cannot read {path}, which lists the starter's original files: {error}. Run this \
                 command in a starter; if this is one, run `git restore {path}`"
            )
        })?;
        let record = KitRecord::parse(&record).map_err(|error| anyhow!("{path} {error}"))?;
        let current = files::read(root, record.files.keys().cloned())?;

        // Use the original list, so that a student cannot get a file graded by adding it.
        let original_list = find_original(root, &record, &current, student_files::PATH);
        let list = match original_list {
            Ok(Some(bytes)) => StudentFiles::parse(&source_text::to_text(&bytes))?,
            // The archive must be written without git too. `with_original_kit` reports its error.
            Ok(None) | Err(_) => StudentFiles::load(root)?,
        };

        // Decode the student's files, and leave out those that are missing or empty.
        let student_paths: BTreeSet<&String> = list.all().flat_map(|part| &part.files).collect();
        let mut graded = Files::new();
        for &path in &student_paths {
            let Some(bytes) = current.get(path) else { continue };
            let text = source_text::to_text(bytes);
            if !text.trim().is_empty() {
                graded.insert(path.clone(), text.into_bytes());
            }
        }

        // Find the student's changes to the kit.
        let mut edited = Vec::new();
        for path in record.files.keys() {
            let is_source = path == student_files::PATH || graded::is_kit_source(path);
            if is_source
                && !student_paths.contains(path)
                && !record.matches(path, current.get(path))
            {
                edited.push(path.clone());
            }
        }
        let added = added_sources(root, &student_paths, &record);
        Ok(StarterTree { root: root.to_owned(), list, graded, edited, added, current, record })
    }

    /// Returns whether a file differs from the one that was handed out.
    pub(super) fn is_changed(&self, path: &str) -> bool {
        self.record.files.contains_key(path) && !self.record.matches(path, self.current.get(path))
    }

    /// Returns a file as it was handed out, or `None` if neither the tree nor git provides it.
    pub(crate) fn original(&self, path: &str) -> Option<Vec<u8>> {
        find_original(&self.root, &self.record, &self.current, path).ok()?
    }

    /// Returns the starter's files with the edits to the kit undone.
    ///
    /// # Errors
    /// Returns an error if an original is not available.
    pub fn with_original_kit(&self) -> anyhow::Result<Files> {
        let mut files = self.current.clone();
        for path in &self.edited {
            let original = find_original(&self.root, &self.record, &self.current, path)
                .with_context(|| {
                    format!("cannot look up the original of {path}, which has changed")
                })?;
            let original = original.with_context(|| {
                format!(
                    "cannot test your code as the grader would: {path} belongs to the kit and has \
                     changed, and git does not have the original. Copy it from your course's \
                     starter, and run this command again"
                )
            })?;
            files.insert(path.clone(), original);
        }
        Ok(files)
    }

    /// Returns a sentence about each kind of work that will not be graded.
    pub fn warnings(&self) -> Vec<String> {
        let is_missing = |path: &&str| !self.graded.contains_key(*path);
        let missing: Vec<String> =
            self.list.files().into_iter().filter(is_missing).map(str::to_owned).collect();
        let kinds = [
            (&self.edited, "Your edits to the kit are not graded"),
            (&self.added, "Files that you add are not graded"),
            (&missing, "The grader uses the stubs for empty or missing files"),
        ];
        let found = kinds.into_iter().filter(|(paths, _)| !paths.is_empty());
        found
            .map(|(paths, text)| format!("{text}: {}.", list(paths.iter().map(String::as_str))))
            .collect()
    }
}

/// Returns the version of a file that has the recorded hash, from the tree or else from git.
fn find_original(
    root: &Path,
    record: &KitRecord,
    current: &Files,
    path: &str,
) -> anyhow::Result<Option<Vec<u8>>> {
    if !record.files.contains_key(path) {
        return Ok(None);
    }
    if record.matches(path, current.get(path)) {
        return Ok(current.get(path).cloned());
    }
    find_in_history(root, path, |bytes| record.matches(path, Some(bytes)))
}

/// Returns the oldest committed version of a file that `is_wanted` accepts.
pub(crate) fn find_in_history(
    root: &Path,
    path: &str,
    is_wanted: impl Fn(&Vec<u8>) -> bool,
) -> anyhow::Result<Option<Vec<u8>>> {
    if !in_checkout(root) {
        return Ok(None);
    }

    let git = Git::at(root);
    let commits = git.run(&["log", "--all", "--full-history", "--format=%H", "--", path])?;
    // Start with the oldest commit, which usually has the original.
    for commit in commits.lines().rev() {
        // The commit may have deleted the file.
        if git.run(&["ls-tree", commit, "--", path])?.is_empty() {
            continue;
        }
        let text = git.run(&["cat-file", "blob", &format!("{commit}:./{path}")])?;
        // Try each likely number of final line breaks, because `Git::run` has removed them.
        let versions = ["\n", "", "\n\n"].map(|end| format!("{text}{end}").into_bytes());
        if let Some(original) = versions.into_iter().find(&is_wanted) {
            return Ok(Some(original));
        }
    }
    Ok(None)
}

/// Returns the Rust and Python modules that these graded files could use, but that the
/// starter did not contain.
fn added_sources(root: &Path, graded: &BTreeSet<&String>, record: &KitRecord) -> Vec<String> {
    let split_paths = graded.iter().filter_map(|path| path.split_once("/src/"));
    let crates: BTreeSet<&str> = split_paths.map(|(folder, _)| folder).collect();
    let mut added = Vec::new();
    for folder in crates {
        let sources = files::paths_below(&root.join(folder).join("src")).unwrap_or_default();
        added.extend(sources.into_iter().map(|path| format!("{folder}/src/{path}")));
        let build_script = format!("{folder}/build.rs");
        if root.join(&build_script).is_file() {
            added.push(build_script);
        }
    }
    let is_python_module = |path: &str| {
        path.starts_with(student_files::PYTHON_DIR)
            && path.ends_with(".py")
            && !path.contains("/test_")
    };
    added.retain(|path| {
        (path.ends_with(".rs") || is_python_module(path)) && !record.files.contains_key(path)
    });
    added.sort();
    added
}
