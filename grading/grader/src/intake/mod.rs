//! Finds submissions, and extracts the student files from them.
//!
//! A class is a folder or an archive with one folder, archive or git repository per student, named
//! according to the platform's scheme. [`find`] lists the submissions and [`extract()`] reads one of
//! them. Only the files listed in `labs/student-files.toml` are extracted, from wherever they are
//! in the submission. If a submission contains a student-designed core, the open-style file list
//! applies.
//!
//! Invariants: nothing in a submission is executed, not even by git. Nothing is written to disk
//! under a name that a student chose, except the reflogs of valid branch names in a temporary
//! folder. Links are not followed, and pipes and devices are not opened. The resources per
//! submission are limited:
//!
//! | resource | maximum |
//! |---|---|
//! | source file | 1 MiB |
//! | nested archive, copied to an unnamed temporary file | 256 MiB; 1 GiB in the archive of a class |
//! | data decompressed to skip it, and all nested archives | 4 GiB |
//! | branches, tags and reflogs | 64 MiB |
//! | files and folders | 100,000, in 40 levels |
//! | files with the name of a student file | 500 |
//!
//! This module never assigns points. Submissions that cannot be read are held for review. If
//! a student file is passed over in favour of other work, staff get a [`Flag`].

mod archived_git;
mod archives;
mod choose;
mod class_entries;
mod collect;
mod entry_kinds;
mod extract;
mod extracted;
mod fetches;
mod find;
mod flags;
mod folder;
mod format;
mod git;
mod git_dir;
mod gradescope;
mod history;
mod history_flags;
mod ids;
mod input;
mod layout;
mod lfs;
mod matching;
mod names;
mod numbered;
mod pattern;
mod platforms;
mod refs;
mod repository;
mod submission;
mod tar_archive;
mod timeline;
mod unpack;
mod walk;
mod zip_archive;

pub(crate) use class_entries::CRATES_DIR;
pub use extract::{extract, extract_with_sources};
pub use extracted::ExtractedFiles;
pub use fetches::Fetches;
pub use find::{ClassContents, NoSubmissions, Reading, find, find_again, read};
pub use flags::{Concern, Flag};
pub use format::{Format, Scheme};
pub use git::RepositoryError;
pub use history::History;
pub use ids::KnownNames;
pub(crate) use names::to_id;
pub use submission::{Identity, Platform, Submission, SubmissionTime, TimeSource};
pub use timeline::{Commit, Timeline};
