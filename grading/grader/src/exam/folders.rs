//! The folders of an exam: the one that students get, and two next to it that only staff see.

use crate::report::summary::file_name;
use anyhow::Context;
use std::path::{Path, PathBuf};

/// The file in which the student describes the bug.
pub(super) const ANSWER_FILE: &str = "mistake.txt";
/// The start of a bug's description. The part and the exam's other inputs follow on that line.
pub(super) const HEADER_PREFIX: &str = "Made of ";

/// Where an exam's files are. All paths are absolute.
pub(super) struct Folders {
    /// Has one folder per student.
    pub(super) out: PathBuf,
    /// Has the descriptions of the bugs.
    pub(super) solutions: PathBuf,
    /// Has the results of the returned code, which must not replace those of the submissions.
    pub(super) grades: PathBuf,
}

impl Folders {
    pub(super) fn new(out: &Path) -> anyhow::Result<Folders> {
        let invalid = || format!("invalid --out `{}`; expected a folder's name", out.display());
        let out = std::path::absolute(out).with_context(invalid)?;
        // Appending to the whole path would put the solutions of `exam/` inside that folder.
        let name = out.file_name().with_context(invalid)?.to_string_lossy();
        Ok(Folders {
            solutions: out.with_file_name(format!("{name}-solutions")),
            grades: out.with_file_name(format!("{name}-grades")),
            out: out.components().collect(),
        })
    }

    /// Returns the folder that a student gets.
    pub(super) fn student(&self, id: &str) -> PathBuf {
        self.out.join(file_name(id))
    }

    /// Returns the file that describes a student's bug.
    pub(super) fn solution(&self, id: &str) -> PathBuf {
        self.solutions.join(format!("{}.txt", file_name(id)))
    }
}
