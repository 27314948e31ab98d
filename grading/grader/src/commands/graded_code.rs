//! The code that a part was graded on, for `checkout`, `interview` and `exam`.
//!
//! Each part of a grade can come from another version, such as an earlier commit or a former
//! team's submission. Versions are never mixed: the result would be code that nobody wrote.

use crate::grades::record::{PartResult, Status};
use crate::grades::row::Row;
use crate::grades::run_state::is_pending;
use crate::grades::store::Store;
use crate::runner::kit::Kit;
use anyhow::bail;
use labs::error::CliError;
use labs::files::Files;
use labs::graded::compile::Build;
use labs::graded::search::Search;
use labs::student_files::PYTHON_CORE;
use std::collections::BTreeSet;

/// The version that counts for one part of a student's grade.
#[derive(Debug)]
pub struct GradedCode<'a> {
    /// The student's files, and for a later lab of a student who wrote lab 2 in Python, the
    /// released Raft.
    pub files: Files,
    /// The kit in the style of these files.
    pub(crate) kit: Kit,
    pub(crate) part: &'a str,
    pub(crate) result: &'a PartResult,
}

impl<'a> GradedCode<'a> {
    /// Reads the version that counts for a part.
    ///
    /// # Errors
    /// Returns an error if the part has not been graded, or its files cannot be read.
    pub fn load(
        store: &Store,
        kit: &Kit,
        row: &'a Row,
        part: &'a str,
    ) -> Result<GradedCode<'a>, CliError> {
        let Some(result) = graded_result(row, part) else {
            return Err(not_graded_error(std::slice::from_ref(row), part));
        };
        let mut files = store.load_files(&result.files)?;

        if files.contains_key(PYTHON_CORE) && !kit.has_python_version(part) {
            let python_style = kit.student_files.for_python_style();
            let mut lab2 = kit.released_raft(result.conditions.solved.as_deref())?;
            lab2.retain(|path, _| !python_style.files().contains(path.as_str()));
            files.extend(lab2);
        }
        let kit = kit.for_files(&files)?;
        Ok(GradedCode { files, kit, part, result })
    }

    /// Returns whether the student wrote this part in Python.
    pub(crate) fn is_python(&self) -> bool {
        self.files.contains_key(PYTHON_CORE) && self.kit.has_python_version(self.part)
    }

    /// Returns the other parts' files that stubs replaced when this part was graded, because they
    /// do not compile with it. The results do not record them, so this repeats the grader's search.
    ///
    /// # Errors
    /// Returns the error of `compile`.
    pub fn rejected_files<T>(
        &self,
        mut compile: impl FnMut(&Files) -> Result<Build<T>, CliError>,
    ) -> Result<Vec<String>, CliError> {
        let list = &self.kit.student_files;
        let required = list.required_files(self.part);
        let (mut own, held) = labs::graded::split_held(&self.files);
        own.retain(|path, bytes| self.kit.starter.get(path) != Some(bytes));
        if own.keys().all(|path| required.contains(&path.as_str())) {
            return Ok(Vec::new());
        }

        let mut search = Search::new(list, &own, &held, |files| {
            Ok(match compile(files)? {
                Build::Built(_) => Build::Built(files.clone()),
                Build::Rejected(errors) => Build::Rejected(errors),
                Build::Unknown(reason) => Build::Unknown(reason),
            })
        });
        let Build::Built(accepted) = search.build_part(self.part)? else { return Ok(Vec::new()) };
        Ok(own.keys().filter(|path| !accepted.contains_key(*path)).cloned().collect())
    }

    /// Returns the sets of files to ask about or to plant a bug in, in the order in which to try
    /// them. The first is the whole version. The next lacks the files that the part does not need,
    /// because it earns its points even if those do not compile.
    ///
    /// # Errors
    /// Returns an error if the part is in Python, or held for review. The quiz runs the compiler
    /// outside the sandbox, so it must not get a file that the grader has refused to build.
    pub fn builds(&self) -> anyhow::Result<Vec<Files>> {
        if self.is_python() {
            bail!("the code is in Python, but the quiz works only with Rust");
        }
        let list = &self.kit.student_files;
        let results = &self.result.results;
        let (mut whole, held) = labs::graded::split_held(&self.files);
        if let Some(reason) = list.first_problem(self.part, &held) {
            // Tests run on such a file only after staff have approved the version.
            if !results.iter().any(|test| test.status == Status::Passed || test.seed.is_some()) {
                bail!("{reason}");
            }
            whole.extend(self.kit.inputs_of(self.part, &self.files));
        }

        // Use the released Raft if the part earned points with it.
        if results.iter().any(|test| test.on_reference) {
            let solved = self.result.conditions.solved.as_deref();
            let mut released = self.kit.released_raft(solved)?;
            released.retain(|path, _| !list.owns(self.part, path));
            whole.extend(released);
        }

        let required = list.required_files(self.part);
        let own = list.files();
        let mut needed = whole.clone();
        needed.retain(|path, bytes| {
            let is_stub = self.kit.starter.get(path) == Some(bytes);
            is_stub || required.contains(&path.as_str()) || !own.contains(path.as_str())
        });
        Ok(if needed == whole { vec![whole] } else { vec![whole, needed] })
    }
}

/// Returns the results of a part, unless a run has yet to produce them.
pub(crate) fn graded_result<'a>(row: &'a Row, part: &str) -> Option<&'a PartResult> {
    row.student.parts.get(part).filter(|result| !is_pending(result))
}

/// Reports that none of these students has results for a part.
pub(crate) fn not_graded_error(rows: &[Row], part: &str) -> CliError {
    let mut graded = BTreeSet::new();
    for row in rows {
        let parts = row.student.parts.keys().map(String::as_str);
        graded.extend(parts.filter(|part| graded_result(row, part).is_some()));
    }
    let owner = if let [row] = rows { row.member.id.as_str() } else { "the class" };
    let known = if graded.is_empty() {
        String::new()
    } else {
        format!("; graded parts: {}", Vec::from_iter(graded).join(", "))
    };
    CliError::usage(format!(
        "{owner} has no graded submission for `{part}`{known}. To grade a part, use `cargo grade \
         run`"
    ))
}
