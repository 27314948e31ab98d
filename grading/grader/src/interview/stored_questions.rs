//! Stores generated questions, so that an interrupted command can resume.
//!
//! Generating a student's interview questions builds many modified versions of their code, which is
//! slow. Each student's questions are therefore saved in a file. Its first line is a checksum of
//! the questions and of a *key* that identifies their inputs, so a stale or damaged file is
//! ignored.

use super::question::{Question, QuestionKey};
use crate::grades::gradebook::Row;
use crate::grades::store::{Store, hash};
use crate::report::summary::file_name;
use anyhow::Context;
use labs::error::CliError;
use labs::files::Files;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The folder next to the sheets that holds one question file per student.
const FOLDER: &str = "questions";

/// Returns the cache key for a student's questions: the part, its version, the kit and the seed.
pub(crate) fn cache_key(row: &Row, part: &str, kit: &str, seed: u64) -> String {
    format!("{part} {} {kit} {seed}", row.student.parts[part].files)
}

/// One student's entry in the cache.
struct Entry {
    /// Identifies what the questions must have been generated from.
    key: String,
    /// The stored questions, if they match the key.
    questions: Option<Vec<Question>>,
}

/// The cached questions for a class.
pub struct QuestionCache<'a> {
    store: &'a Store,
    out: &'a Path,
    /// One entry per row.
    entries: Vec<Entry>,
    /// The keys of the questions that have already been used.
    used_keys: BTreeSet<QuestionKey>,
}

impl QuestionCache<'_> {
    /// Loads the stored questions whose cache key matches the one returned by `key_of`.
    pub fn load<'a>(
        store: &'a Store,
        out: &'a Path,
        rows: &[Row],
        key_of: impl Fn(&Row) -> String,
    ) -> QuestionCache<'a> {
        let mut entries = Vec::new();
        let mut used_keys = BTreeSet::new();
        for row in rows {
            let key = key_of(row);
            let questions = load(out, &row.member.id, &key);
            used_keys.extend(questions.iter().flatten().map(Question::key));
            entries.push(Entry { key, questions });
        }
        QuestionCache { store, out, entries, used_keys }
    }

    /// Returns the number of students who already have questions.
    pub fn count(&self) -> usize {
        self.entries.iter().filter(|entry| entry.questions.is_some()).count()
    }

    /// Returns the questions for the student in this row. If there are none yet, calls `generate`,
    /// which returns either new questions or an explanation of why there are none.
    ///
    /// # Errors
    /// Returns an error if the questions cannot be created or written.
    pub fn get_or_create(
        &mut self,
        row: usize,
        id: &str,
        generate: impl FnOnce(
            &mut BTreeSet<QuestionKey>,
        ) -> Result<anyhow::Result<Vec<Question>>, CliError>,
    ) -> Result<anyhow::Result<Vec<Question>>, CliError> {
        let Entry { key, questions } = &self.entries[row];
        if let Some(questions) = questions {
            return Ok(Ok(questions.clone()));
        }

        let result = generate(&mut self.used_keys)?;
        if let Ok(questions) = &result {
            save(self.store, self.out, id, key, questions)?;
        }
        Ok(result)
    }
}

/// Loads a student's questions, if the cache key matches and the file is unmodified.
pub fn load(out: &Path, id: &str, key: &str) -> Option<Vec<Question>> {
    let text = std::fs::read_to_string(cache_path(out, id)).ok()?;
    let (header, questions) = text.split_once('\n')?;
    if header != checksum(key, questions) {
        return None;
    }
    serde_json::from_str(questions).ok()
}

/// Stores a student's questions.
///
/// # Errors
/// Returns an error if they cannot be written.
pub fn save(
    store: &Store,
    out: &Path,
    id: &str,
    key: &str,
    questions: &[Question],
) -> Result<(), CliError> {
    let questions = serde_json::to_string(questions).map_err(CliError::failed)?;
    let folder = out.join(FOLDER);
    std::fs::create_dir_all(&folder)
        .with_context(|| format!("cannot create {}", folder.display()))?;
    store.write(
        &cache_path(out, id),
        format!("{}\n{questions}", checksum(key, &questions)).as_bytes(),
    )
}

/// Returns the checksum that is stored on the first line of a file.
fn checksum(key: &str, questions: &str) -> String {
    hash(&Files::from([(key.to_owned(), questions.as_bytes().to_vec())]))
}

pub fn cache_path(out: &Path, id: &str) -> PathBuf {
    out.join(FOLDER).join(file_name(id))
}
