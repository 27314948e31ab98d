//! The entries of a class: its folders and files, on disk or in an archive.
//!
//! A *class* is the folder or archive with all submissions, and an *entry* is a file or folder at
//! its top level, usually one student's work. An entry consists of *pieces*, which say where its
//! bytes are: one path on disk, or one piece for each of its files in an archive. This module also
//! tells a class from a single student's work, since either may be passed to the grader.

use super::archives::{self, ArchiveFormat, HEADER_BYTES};
use super::folder::{Folder, Kind};
use super::input::{Input, Origin};
use super::{Location, Piece, names, platforms, tar_archive, zip_archive};
use anyhow::{Context, anyhow, bail};
use flate2::read::MultiGzDecoder;
use std::collections::BTreeMap;
use std::io::{self, BufReader};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

/// Maximum size of a class delivered as a compressed tar archive, which is unpacked to an anonymous
/// temporary file.
const MAX_CLASS_BYTES: u64 = 8 * 1024 * 1024 * 1024;
/// Entries indicating that a folder is a single student's work rather than a class.
const SUBMISSION_MARKERS: [&str; 9] = [
    "raft",
    "kvserver",
    "kvclient",
    "src",
    "core",
    "cargo.toml",
    "objects",
    "refs",
    super::numbered::SETTINGS_FILE,
];
/// The folder that holds an exam's vendored crates, next to the students' folders.
pub(crate) const CRATES_DIR: &str = "crates";
/// Files and folders in a class's archive that never contain students' work.
const SKIPPED_NAMES: [&str; 3] = ["__MACOSX", "target", ".DS_Store"];
/// Course files that may be stored next to the submissions.
const COURSE_FILES: [&str; 10] = [
    "class.csv",
    "times.csv",
    "rubric.toml",
    "adjustments.toml",
    "scores.csv",
    "result.json",
    "results.json",
    "thumbs.db",
    "desktop.ini",
    CRATES_DIR,
];

/// A folder or file in a class.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) is_folder: bool,
    pub(super) pieces: Vec<Piece>,
}

/// Returns the entries of a folder.
pub(super) fn in_folder(path: &Path, notes: &mut Vec<String>) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for (name, kind) in Folder::open(path)?.entries()? {
        let is_folder = match kind {
            Kind::Folder => true,
            Kind::File => false,
            Kind::Link => {
                notes.push(format!("{} is a link and was ignored.", names::display_name(&name)));
                continue;
            }
            Kind::Other => continue,
        };
        let file = if is_folder { String::new() } else { name.clone() };
        let pieces = vec![Piece { name: file, location: Location::Disk(path.join(&name)) }];
        entries.push(Entry { name, is_folder, pieces });
    }
    Ok(entries)
}

/// Returns the entries of an archive; `None` if the file is not an archive.
///
/// An archive that may come from a student is as untrusted as any submission. Only zip archives are
/// opened in this case, because platforms export no other format.
pub(super) fn in_archive(path: &Path, origin: Origin) -> anyhow::Result<Option<Vec<Entry>>> {
    let display_path = path.display();
    let io_error = |error: &dyn std::fmt::Display| anyhow!("cannot read {display_path}: {error}");
    let input = std::fs::File::open(path).and_then(Input::new).map_err(|error| io_error(&error))?;
    let header = input.read_prefix(HEADER_BYTES).map_err(|error| io_error(&error))?;

    let pieces = match archives::detect_format(&header) {
        None => return Ok(None),
        Some(ArchiveFormat::Unsupported(format)) => {
            bail!(
                "{display_path} is {format}, which is not supported. Extract it and pass the \
                 folder instead"
            );
        }
        Some(ArchiveFormat::Zip) => {
            let archive = Arc::new(input.unzip(origin).map_err(|error| io_error(&error))?);
            let mut pieces = Vec::new();
            for index in 0..archive.len() {
                let name =
                    zip_archive::entry_name(&archive, index).map_err(|error| io_error(&error))?;
                pieces.push(Piece { name, location: Location::Zipped(archive.clone(), index) });
            }
            pieces
        }
        Some(_) if origin == Origin::Student => return Ok(None),
        Some(ArchiveFormat::Tar) => in_tar(&input).map_err(|error| io_error(&error))?,
        Some(ArchiveFormat::Gzip) => {
            let mut decoder = MultiGzDecoder::new(BufReader::new(input));
            let copy =
                Input::copy_of(&mut decoder, MAX_CLASS_BYTES).map_err(|error| io_error(&error))?;
            let copy = copy.with_context(|| {
                format!("{display_path} is too large. Extract it and pass the folder instead")
            })?;
            in_tar(&copy).map_err(|error| io_error(&error))?
        }
    };
    Ok(Some(group_pieces(pieces)))
}

fn in_tar(input: &Input) -> io::Result<Vec<Piece>> {
    let mut pieces = Vec::new();
    tar_archive::for_each_entry(&mut input.clone(), &mut |name, kind, entry| {
        if kind.is_file() {
            let location = Location::Stored(input.slice(entry.raw_file_position(), entry.size()));
            pieces.push(Piece { name: name.to_owned(), location });
        }
        ControlFlow::Continue(())
    })?;
    Ok(pieces)
}

/// Groups the pieces of an archive by its top-level entries.
fn group_pieces(pieces: Vec<Piece>) -> Vec<Entry> {
    // The key is the entry's name, and whether it is a folder.
    let mut entries: BTreeMap<(String, bool), Vec<Piece>> = BTreeMap::new();
    for piece in pieces {
        let components = names::split_path(&piece.name).components;
        let Some((top, rest)) = components.split_first() else { continue };

        // Skip folder entries, clutter and the class's own history. A `.git` folder further down
        // is a student's.
        let is_clutter = components.iter().any(|part| SKIPPED_NAMES.contains(&part.as_str()));
        if piece.name.ends_with(['/', '\\']) || top == ".git" || is_clutter {
            continue;
        }

        // A piece in a folder is named by its path within that folder.
        let is_folder = !rest.is_empty();
        let name = if is_folder { rest.join("/") } else { top.clone() };
        entries.entry((top.clone(), is_folder)).or_default().push(Piece { name, ..piece });
    }
    entries
        .into_iter()
        .map(|((name, is_folder), pieces)| Entry { name, is_folder, pieces })
        .collect()
}

/// Returns whether these entries are the work of one student, not a class.
pub(super) fn is_single_submission(entries: &[Entry]) -> bool {
    let mut names = entries.iter().map(|entry| entry.name.to_lowercase());
    if names.any(|name| SUBMISSION_MARKERS.contains(&name.as_str())) {
        return true;
    }

    // Loose source files count only if there are at least as many as folders and archives. A stray
    // one next to thirty students does not turn the class into one submission.
    let source_count = entries.iter().filter(|entry| is_loose_source(entry)).count();
    let student_count = entries
        .iter()
        .filter(|entry| entry.is_folder || archives::extension_len(&entry.name).is_some())
        .count();
    source_count > 0 && source_count >= student_count
}

/// Returns whether an entry is a source file whose name no platform has written.
fn is_loose_source(entry: &Entry) -> bool {
    let name = entry.name.to_lowercase();
    !entry.is_folder
        && (name.ends_with(".rs") || name == "raft.py")
        && platforms::parse(&entry.name, entry.is_folder).is_plain()
}

/// Returns whether these entries are one student's repository, although the workspace is not at its
/// top. Instructors keep classes in repositories too, and those have a class's files or a student's
/// repository in them.
pub(super) fn is_student_repository(entries: &[Entry]) -> bool {
    let shows_class = |entry: &Entry| {
        let name = entry.name.to_lowercase();
        ["class.csv", "times.csv", "rubric.toml"].contains(&name.as_str())
            || (!is_auxiliary(entry) && is_repository(entry))
    };
    entries.iter().any(|entry| entry.name == ".git") && !entries.iter().any(shows_class)
}

/// Returns whether an entry is a repository on disk.
pub(super) fn is_repository(entry: &Entry) -> bool {
    match &entry.pieces[..] {
        [Piece { location: Location::Disk(path), .. }] => super::repository::is_repository(path),
        _ => false,
    }
}

/// Returns whether an entry is hidden or belongs to the course, and so is not a submission.
pub(super) fn is_auxiliary(entry: &Entry) -> bool {
    entry.name.starts_with('.') || COURSE_FILES.contains(&entry.name.to_lowercase().as_str())
}

/// Unwraps the class if an export or an archiver has nested it in another folder or archive.
pub(super) fn unwrap_class(entries: Vec<Entry>) -> Vec<Entry> {
    let mut level = entries.clone();
    loop {
        let mut others = level.iter().filter(|entry| !is_auxiliary(entry));
        let (Some(entry), None) = (others.next(), others.next()) else {
            // A single-student class whose submission has several folders is not unwrapped.
            return if is_single_submission(&level) || level.is_empty() { entries } else { level };
        };

        // Descend into the only entry, unless it is one student's work.
        match inner_entries(entry) {
            Some(inner) if !is_single_submission(&inner) && !is_student_repository(&inner) => {
                level = inner
            }
            _ => return entries,
        }
    }
}

/// Returns the entries inside a folder or an archive; `None` if they cannot be listed.
fn inner_entries(entry: &Entry) -> Option<Vec<Entry>> {
    match &entry.pieces[..] {
        [Piece { location: Location::Disk(path), .. }] if entry.is_folder => {
            in_folder(path, &mut Vec::new()).ok()
        }
        [Piece { location: Location::Disk(path), .. }] => in_archive(path, Origin::Student).ok()?,
        pieces if entry.is_folder => Some(group_pieces(pieces.to_vec())),
        _ => None,
    }
}
