//! A class's grades folder: its layout, and how its files are read and written.
//!
//! ```text
//! students/alice.json    all results of one student
//! attempts/alice.json    the results of versions that may count instead, because they were handed in earlier
//! taken/HASH/            the student files of one submission, as they were graded
//! fetches/alice.json     when a repository was fetched, and which commits it had
//! ledger.json            the work that counts for each student and part
//! fingerprints.json      what each version has in each part, to find equal code
//! released.json          when solutions were released, and which versions match them
//! run.json               what the runs set out to grade, and which solutions are released
//! rows.json              who handed in what and when, as the runs read it
//! regrades.json          which versions were graded again after those runs
//! notes.json             how the runs interpreted their inputs
//! *.csv, grades.json, *.html, reports/, staff-reports/    generated from the students' files
//! ```
//!
//! A student's file is written as soon as the submission is graded, so an interrupted run can
//! resume.

use crate::grades::record::{FORMAT_VERSION, Student};
use flate2::read::GzDecoder;
use labrpc::atomic;
use labs::error::CliError;
use labs::files::{self, Files};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

/// The file with the names of the hidden tests that have been published.
pub(crate) const PUBLISHED_TESTS_FILE: &str = "published-tests.json";

/// A class's grades folder.
#[derive(Clone, Debug)]
pub struct Store {
    /// The folder's path.
    pub path: PathBuf,
}

/// A student's results file.
#[derive(Debug, Serialize, Deserialize)]
struct StudentFile {
    format: u32,
    #[serde(flatten)]
    student: Student,
}

fn write_error(path: &Path, error: &std::io::Error) -> CliError {
    CliError::failed(format!("cannot write {}: {error}", path.display()))
}

impl Store {
    /// Opens the store in this folder, creating the folder if necessary.
    ///
    /// # Errors
    /// Returns an error if the folder cannot be created.
    pub fn create(folder: &Path) -> Result<Store, CliError> {
        for folder in ["students", "taken", "reports"].map(|name| folder.join(name)) {
            std::fs::create_dir_all(&folder).map_err(|error| write_error(&folder, &error))?;
        }
        Ok(Store { path: folder.to_owned() })
    }

    /// Returns the store that this folder contains or will contain, without writing anything.
    ///
    /// # Errors
    /// Returns an error if the folder would not be writable.
    pub fn planned(folder: &Path) -> Result<Store, CliError> {
        let absolute = std::path::absolute(folder).map_err(|error| write_error(folder, &error))?;
        let existing_ancestor =
            absolute.ancestors().find(|folder| folder.exists()).unwrap_or(folder);
        // An anonymous temporary file, which is deleted immediately.
        tempfile::tempfile_in(existing_ancestor).map_err(|error| write_error(folder, &error))?;
        Ok(Store { path: folder.to_owned() })
    }

    /// Opens an existing store.
    ///
    /// # Errors
    /// Returns an error if the folder contains no grades.
    pub fn open(folder: &Path) -> Result<Store, CliError> {
        // Tools that copy these folders between machines often omit empty directories.
        if folder.join("students").is_dir() || folder.join("grades.json").is_file() {
            return Ok(Store { path: folder.to_owned() });
        }
        Err(CliError::usage(format!(
            "no grades found in {0}. Grade a class first with `cargo grade run CLASS --out {0}`, \
             or specify the folder with --grades",
            folder.display()
        )))
    }

    /// Opens a grades folder, or the grades in an archive, which is unpacked into `folder`.
    pub(crate) fn open_archived(file: &Path, folder: &Path) -> Result<Store, CliError> {
        if file.is_dir() {
            return Store::open(file);
        }
        let read_error = |error: std::io::Error| {
            CliError::usage(format!(
                "{} is not an archive written by `cargo grade archive`: {error}",
                file.display()
            ))
        };
        tar::Archive::new(GzDecoder::new(File::open(file).map_err(read_error)?))
            .unpack(folder)
            .map_err(read_error)?;
        Store::open(&folder.join("grades"))
            .map_err(|_| read_error(std::io::Error::other("it contains no grades")))
    }

    fn student_file(&self, id: &str) -> PathBuf {
        self.path.join("students").join(format!("{id}.json"))
    }

    /// Reads a student's results; `None` if nothing has been graded yet.
    ///
    /// # Errors
    /// Returns an error if the file is damaged or was written by a newer kit.
    pub fn student(&self, id: &str) -> Result<Option<Student>, CliError> {
        let path = self.student_file(id);
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                return Err(CliError::failed(format!("cannot read {}: {error}", path.display())));
            }
        };
        let read_error = |reason: String| {
            CliError::failed(format!(
                "cannot read the student file {}: {reason}. Delete it, and grade the class again \
                 with `cargo grade run`",
                path.display()
            ))
        };
        let file: StudentFile =
            serde_json::from_slice(&bytes).map_err(|error| read_error(error.to_string()))?;
        if file.format != FORMAT_VERSION {
            return Err(CliError::failed(format!(
                "cannot read {}: its format version is {}, but this kit reads version \
                 {FORMAT_VERSION}. Use the kit that wrote it",
                path.display(),
                file.format
            )));
        }
        Ok(Some(file.student))
    }

    /// Reads the results of all students, sorted by ID.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read.
    pub fn students(&self) -> Result<Vec<Student>, CliError> {
        let folder = self.path.join("students");
        let entries = match std::fs::read_dir(&folder) {
            Ok(entries) => entries,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => {
                return Err(CliError::failed(format!("cannot read {}: {error}", folder.display())));
            }
        };
        let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
        let mut ids: Vec<String> =
            names.filter_map(|name| name.strip_suffix(".json").map(str::to_owned)).collect();
        // macOS adds such files to archives and foreign disks.
        ids.retain(|id| !id.starts_with("._"));
        ids.sort();
        ids.iter().filter_map(|id| self.student(id).transpose()).collect()
    }

    /// Writes a student's results.
    ///
    /// # Errors
    /// Returns an error if they cannot be written.
    pub fn save(&self, student: &Student) -> Result<(), CliError> {
        let file = StudentFile { format: FORMAT_VERSION, student: student.clone() };
        self.write_json(&self.student_file(&student.id), &file)
    }

    /// Reads the student files that are stored under this hash.
    ///
    /// # Errors
    /// Returns an error if they cannot be read.
    pub fn load_files(&self, hash: &str) -> Result<Files, CliError> {
        // A submission without files has an empty folder, which archives omit.
        if hash == self::hash(&Files::new()) {
            return Ok(Files::new());
        }
        let folder = self.path.join("taken").join(hash);
        let paths = files::paths_below(&folder)?;
        files::read(&folder, paths).map_err(CliError::failed)
    }

    /// Like [`Store::load_files`], for grading them again. A lost file would count as a stub.
    pub(crate) fn load_intact_files(&self, hash: &str) -> Result<Files, CliError> {
        let mut files = self.load_files(hash)?;
        files.retain(|path, _| !path.split('/').any(|name| name.starts_with('.')));
        if self::hash(&files) == hash {
            return Ok(files);
        }
        Err(CliError::failed(format!(
            "cannot grade {} again: its files have changed or are missing. Restore the folder from \
             a backup, or from git without converting line endings",
            self.path.join("taken").join(hash).display()
        )))
    }

    /// Stores the student files of a submission for later use. Returns their hash.
    ///
    /// # Errors
    /// Returns an error if they cannot be written.
    pub fn save_files(&self, files: &Files) -> Result<String, CliError> {
        let hash = hash(files);
        let folder = self.path.join("taken").join(&hash);
        std::fs::create_dir_all(&folder).map_err(|error| write_error(&folder, &error))?;
        labs::files::mirror(files, &folder)?;
        Ok(hash)
    }

    /// Adds the student files that another folder stores.
    pub(crate) fn copy_files(&self, source: &Store) -> Result<(), CliError> {
        for entry in std::fs::read_dir(source.path.join("taken")).into_iter().flatten().flatten() {
            if entry.path().is_dir() {
                self.save_files(&source.load_files(&entry.file_name().to_string_lossy())?)?;
            }
        }
        Ok(())
    }

    /// Returns the hidden tests that have been published.
    pub(crate) fn published_tests(&self) -> Result<BTreeSet<String>, CliError> {
        Ok(self.read_json(PUBLISHED_TESTS_FILE)?.unwrap_or_default())
    }

    /// Reads a JSON file from this folder; `None` if it does not exist.
    ///
    /// # Errors
    /// Returns an error if it cannot be read or parsed.
    pub fn read_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, CliError> {
        let path = self.path.join(name);
        let read_error =
            |reason: String| CliError::failed(format!("cannot read {}: {reason}", path.display()));
        match std::fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map(Some)
                .map_err(|error| read_error(error.to_string())),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(read_error(error.to_string())),
        }
    }

    /// Replaces a file atomically.
    ///
    /// # Errors
    /// Returns an error if it cannot be written.
    pub fn write(&self, path: &Path, bytes: &[u8]) -> Result<(), CliError> {
        atomic::write(path, bytes, atomic::Options::default())
            .map_err(|error| write_error(path, &error))
    }

    /// Writes a value as indented JSON.
    ///
    /// # Errors
    /// Returns an error if it cannot be written.
    pub fn write_json(&self, path: &Path, value: &impl Serialize) -> Result<(), CliError> {
        let text = serde_json::to_string_pretty(value).map_err(CliError::failed)?;
        self.write(path, format!("{text}\n").as_bytes())
    }
}

/// Returns the hash of a submission's files.
pub fn hash(files: &Files) -> String {
    let mut buffer = Vec::new();
    for (path, bytes) in files {
        for part in [path.as_bytes(), bytes] {
            buffer.extend((part.len() as u64).to_le_bytes());
            buffer.extend(part);
        }
    }
    format!("{:032x}", xxhash_rust::xxh3::xxh3_128(&buffer))
}
