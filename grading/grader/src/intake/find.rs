//! Finds the submissions of a class.
//!
//! A class is a folder or archive as downloaded from a course platform. Its top-level files and
//! folders (*entries*) are grouped by the student that their names identify. Each student's latest
//! upload becomes a `Submission`, which gets a unique ID.

use super::archives::{self, HEADER_BYTES};
use super::class_entries::{self, Entry, is_auxiliary, is_repository};
use super::input::{Input, Origin};
use super::names::{self, Ids};
use super::platforms::{self, Affixes, ParsedName};
use super::{Location, Piece, Platform, Submission, TimeSource, folder, gradescope, repository};
use crate::naming::normalize;
use anyhow::{Context, anyhow, bail};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::Path;
use std::time::SystemTime;

/// The contents of a class folder or archive.
#[derive(Clone)]
pub struct ClassContents {
    /// The submissions, by ID.
    pub submissions: Vec<Submission>,
    /// Notes about entries that were ignored or are not submissions.
    pub notes: Vec<String>,
}

/// Finds the submissions in a class folder or archive.
///
/// # Errors
/// Returns an error if the class cannot be read or contains no submission.
pub fn find(class: &Path) -> anyhow::Result<ClassContents> {
    let display_path = class.display();
    let io_error = |error: io::Error| anyhow!("cannot read {display_path}: {error}");
    let mut notes = Vec::new();
    let is_folder = std::fs::metadata(class).map_err(io_error)?.is_dir();
    let entries = if is_folder {
        class_entries::in_folder(class, &mut notes).map_err(io_error)?
    } else {
        class_entries::in_archive(class, Origin::Instructor)?.with_context(|| {
            format!(
                "{display_path} is neither a folder nor an archive. Specify the folder that \
                 contains the submissions"
            )
        })?
    };
    if is_one_repository(&entries) || class_entries::is_single_submission(&entries) {
        return Ok(ClassContents { submissions: vec![Submission::from_path(class)], notes });
    }

    let mut contents = collect_submissions(class, class_entries::unwrap_class(entries), notes);
    if contents.submissions.is_empty() {
        let first_note = contents.notes.first().map(|note| format!(" {note}")).unwrap_or_default();
        bail!(
            "no submissions found in {display_path}. It must contain a folder, an archive or a \
             repository for each student.{first_note}"
        );
    }
    contents.submissions.sort_by(|left, right| left.id.cmp(&right.id));
    contents.notes.extend(empty_submodules_note(class, &contents.submissions));
    Ok(contents)
}

/// Returns whether these are the entries of one student's repository rather than of a class.
fn is_one_repository(entries: &[Entry]) -> bool {
    let students = entries
        .iter()
        .filter(|entry| !is_auxiliary(entry) && (entry.is_folder || is_archive(entry)));
    class_entries::is_student_repository(entries)
        && students.count() < 2
        && class_entries::unwrap_class(entries.to_vec()).iter().any(|entry| entry.name == ".git")
}

/// Groups the entries of a class by student.
fn collect_submissions(class: &Path, entries: Vec<Entry>, mut notes: Vec<String>) -> ClassContents {
    notes.extend(entries.iter().filter_map(|entry| misplaced_file_note(class, entry)));

    // Gradescope lists the submitters and times in a separate file.
    let metadata = entries.iter().find(|entry| is_metadata(entry));
    let metadata = metadata.and_then(|entry| read_text(entry.pieces.first()?));
    let mut metadata_by_folder = metadata.map(|text| gradescope::read(&text)).unwrap_or_default();

    let mut submissions = Vec::new();
    for entries in group_by_student(entries, &mut notes) {
        let mut submission = latest_submission(class, entries, &mut notes);
        let folder = submission.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if let Some(metadata) = metadata_by_folder.remove(&folder) {
            submission.platform = Platform::Gradescope;
            submission.submitted_at = metadata.submitted_at;
            if !metadata.submitters.is_empty() {
                submission.submitters = metadata.submitters;
            }
        } else if submission.platform.uses_commits()
            && let Some(path) = disk_path(&submission.pieces)
        {
            submission.submitted_at = repository::last_commit_time(path);
            submission.time_source = TimeSource::Commit;
        }
        submissions.push(submission);
    }
    assign_ids(&mut submissions);

    let missing_folders: BTreeSet<String> =
        metadata_by_folder.into_keys().map(|folder| names::display_name(&folder)).collect();
    if !missing_folders.is_empty() {
        notes.push(format!(
            "{} lists folders that do not exist: {}.",
            gradescope::FILE,
            names::list(&missing_folders)
        ));
    }
    ClassContents { submissions, notes }
}

/// Gives every submission a unique ID.
fn assign_ids(submissions: &mut [Submission]) {
    let mut name_counts: BTreeMap<String, usize> = BTreeMap::new();
    for submission in submissions.iter() {
        *name_counts.entry(base_id(submission)).or_default() += 1;
    }

    let mut ids = Ids::default();
    for submission in submissions {
        submission.id = assign_id(submission, &name_counts, &mut ids);
    }
}

/// Returns the name and number by which a platform identifies a person.
fn name_and_number(submission: &Submission) -> Option<(String, &String)> {
    match submission.submitters.first()?.identifiers.as_slice() {
        [name, number] if submission.platform != Platform::Gradescope => {
            Some((names::to_id(name), number))
        }
        _ => None,
    }
}

/// Returns the ID derived from the first of the submitter's identifiers.
fn base_id(submission: &Submission) -> String {
    submission
        .submitters
        .first()
        .and_then(|identity| identity.identifiers.first())
        .map(|word| names::to_id(word))
        .unwrap_or_default()
}

/// Returns an unused ID for a submission. `name_counts` says how many have each [`base_id`].
fn assign_id(
    submission: &Submission,
    name_counts: &BTreeMap<String, usize>,
    ids: &mut Ids,
) -> String {
    let identifiers =
        submission.submitters.iter().take(1).flat_map(|identity| &identity.identifiers);
    let words: Vec<&str> = identifiers.map(String::as_str).collect();
    let base = base_id(submission);
    // If two names map to the same ID (文 and 闻 are both `wen`), both get a suffix: a number or a
    // hash of the name. If only the second one did, a later submission could take over another
    // student's ID, and with it their grades.
    let is_shared = name_counts.get(&base).is_some_and(|count| *count > 1);
    match name_and_number(submission) {
        Some((_, number)) if is_shared => ids.assign(&[&names::with_suffix(&base, number)]),
        Some((name, number)) => ids.assign(&[&name, &names::with_suffix(&name, number)]),
        None if is_shared => {
            let hash = xxhash_rust::xxh3::xxh3_64(normalize(&words.join("/")).as_bytes());
            ids.assign(&[&names::with_suffix(&base, &format!("{:05x}", hash & 0xf_ffff))])
        }
        None => ids.assign(&words),
    }
}

/// Returns whether this is Gradescope's list of submissions.
fn is_metadata(entry: &Entry) -> bool {
    entry.name.eq_ignore_ascii_case(gradescope::FILE)
}

/// Returns a note about a course file that is in the wrong place.
fn misplaced_file_note(class: &Path, entry: &Entry) -> Option<String> {
    let (name, option) = match entry.name.to_ascii_lowercase().as_str() {
        "class.csv" => ("class.csv", "--people"),
        "times.csv" => ("times.csv", "--times"),
        "rubric.toml" => ("rubric.toml", "--rubric"),
        "adjustments.toml" => {
            let name = names::display_name(&entry.name);
            return Some(format!("{name} is ignored here. Move it to the grades folder."));
        }
        _ => return None,
    };
    let is_read = disk_path(&entry.pieces).is_some_and(|path| path.parent() == Some(class));
    if is_read {
        return None;
    }
    Some(format!(
        "{name} is in a subfolder of {} and is ignored; move it to the top level of the folder \
         being graded, or pass it with {option}.",
        class.display()
    ))
}

/// Returns the path of a single file or folder that is not inside an archive.
fn disk_path(pieces: &[Piece]) -> Option<&Path> {
    match pieces {
        [Piece { location: Location::Disk(path), .. }] => Some(path),
        _ => None,
    }
}

/// An entry of a class, with the information in its name.
struct ParsedEntry {
    parsed: ParsedName,
    entry: Entry,
}

/// Identifies a student within a class.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct StudentKey {
    /// Separates plain names from those of platforms, because one student's platform ID can equal
    /// another student's folder name.
    uses_commits: bool,
    key: String,
}

/// Groups the entries by student.
fn group_by_student(entries: Vec<Entry>, notes: &mut Vec<String>) -> Vec<Vec<ParsedEntry>> {
    let affixes = common_affixes(&entries);
    let mut students: BTreeMap<StudentKey, Vec<ParsedEntry>> = BTreeMap::new();
    for entry in entries {
        if is_auxiliary(&entry) || is_metadata(&entry) {
            continue;
        }
        let mut parsed = platforms::parse(&entry.name, entry.is_folder);
        if parsed.is_plain() && !entry.is_folder && !is_archive(&entry) {
            let advice = if entry.name.ends_with(".bundle") {
                " Unpack a git bundle with `git clone`."
            } else {
                ""
            };
            notes
                .push(format!("{} is not a submission.{advice}", names::display_name(&entry.name)));
            continue;
        }

        // Identify the student by the name without what all names share: `alice` in `lab2-alice`.
        if let Some(student) = affixes.strip(&parsed.submitter.identifiers[0])
            && parsed.platform == Platform::Plain
        {
            parsed.key = normalize(student);
            if is_repository(&entry) {
                parsed.platform = Platform::GitHub;
            }
            parsed.submitter.identifiers.insert(0, student.to_owned());
        }

        let key =
            StudentKey { uses_commits: parsed.platform.uses_commits(), key: parsed.key.clone() };
        students.entry(key).or_default().push(ParsedEntry { parsed, entry });
    }
    students.into_values().collect()
}

/// Builds a student's submission from the relevant entries: all files that were submitted together,
/// or else the latest one. The result has no ID yet.
fn latest_submission(
    class: &Path,
    mut entries: Vec<ParsedEntry>,
    notes: &mut Vec<String>,
) -> Submission {
    entries.sort_by_cached_key(|ParsedEntry { parsed, entry }| {
        (parsed.submitted_at, parsed.number, modified_time(entry), entry.name.clone())
    });

    // Separate the last entry, and those that were uploaded with it, from the earlier ones.
    let last_entry = entries.last().expect("every student has at least one entry");
    let last = last_entry.parsed.clone();
    let last_name = last_entry.entry.name.clone();
    let (latest, earlier): (Vec<_>, Vec<_>) =
        entries.into_iter().partition(|ParsedEntry { parsed, entry }| {
            is_same_upload(parsed, &last) || entry.name == last_name
        });
    if !earlier.is_empty() {
        notes.push(superseded_note(&last, &last_name, &earlier));
    }

    let path = match &latest[..] {
        [ParsedEntry { entry, .. }] => match disk_path(&entry.pieces) {
            Some(path) => path.to_owned(),
            None => class.join(&entry.name),
        },
        _ => class.to_owned(),
    };

    // With a folder, there is no way to tell which file was submitted last, so use no number (0).
    let number = if latest.iter().any(|ParsedEntry { entry, .. }| entry.is_folder) {
        0
    } else {
        last.number
    };

    // Give each file the name that the student chose, without the platform's additions.
    let mut pieces = Vec::new();
    for ParsedEntry { parsed, entry } in latest {
        for mut piece in entry.pieces {
            if !entry.is_folder && !parsed.file.is_empty() {
                piece.name.clone_from(&parsed.file);
            }
            pieces.push(piece);
        }
    }

    Submission {
        id: String::new(),
        path,
        submitters: vec![last.submitter],
        submitted_at: last.submitted_at,
        time_source: TimeSource::Platform,
        marked_late: last.late,
        number,
        may_be_forged: last.may_be_forged,
        platform: last.platform,
        flags: Vec::new(),
        platform_name: last_name,
        pieces,
    }
}

fn modified_time(entry: &Entry) -> Option<SystemTime> {
    std::fs::metadata(disk_path(&entry.pieces)?).ok()?.modified().ok()
}

/// Returns whether a file was submitted together with the `last` one.
fn is_same_upload(parsed: &ParsedName, last: &ParsedName) -> bool {
    match parsed.platform {
        Platform::Moodle => true,
        // Late and on-time files were not submitted together.
        Platform::Canvas => parsed.late == last.late,
        Platform::Blackboard => parsed.submitted_at == last.submitted_at,
        _ => false,
    }
}

/// Says that the `earlier` entries are ignored, and whether their order is a guess.
fn superseded_note(last: &ParsedName, last_name: &str, earlier: &[ParsedEntry]) -> String {
    let is_order_known = earlier.iter().all(|ParsedEntry { parsed, .. }| {
        parsed.submitted_at.is_some_and(|time| Some(time) < last.submitted_at)
            || parsed.number < last.number
    });
    let caveat = if is_order_known {
        ""
    } else {
        " That is judged by the files' dates and names, so delete the others if it is wrong."
    };
    let earlier =
        earlier.iter().map(|ParsedEntry { entry, .. }| names::display_name(&entry.name)).collect();
    format!(
        "{} was used because it is newer than {}.{caveat}",
        names::display_name(last_name),
        names::list(&earlier)
    )
}

/// Returns a note about the class's submodules that have not been cloned.
fn empty_submodules_note(class: &Path, submissions: &[Submission]) -> Option<String> {
    let mut ids = BTreeSet::new();
    for submission in submissions {
        if submission.path.read_dir().is_ok_and(|mut entries| entries.next().is_none()) {
            ids.insert(submission.id.clone());
        }
    }

    let has_submodules =
        class.canonicalize().ok()?.ancestors().any(|folder| folder.join(".gitmodules").is_file());
    if !has_submodules || ids.is_empty() {
        return None;
    }
    Some(format!(
        "The folders of {} are empty. If they are submodules, run `git submodule update --init \
         --remote`.",
        names::list(&ids)
    ))
}

/// Finds the common prefix and suffix of names that match no platform's pattern.
fn common_affixes(entries: &[Entry]) -> Affixes {
    let mut names = Vec::new();
    for entry in entries {
        let parsed = platforms::parse(&entry.name, entry.is_folder);
        let is_student = entry.is_folder || archives::extension_len(&entry.name).is_some();
        if is_student && !is_auxiliary(entry) && parsed.platform == Platform::Plain {
            names.push(parsed.submitter.identifiers[0].clone());
        }
    }

    // Two names with a common prefix may be a coincidence, unless they are repositories.
    let has_naming_pattern =
        names.len() > 2 || (names.len() == 2 && entries.iter().any(is_repository));
    if has_naming_pattern {
        Affixes::from_names(&names.iter().map(String::as_str).collect::<Vec<_>>())
    } else {
        Affixes::default()
    }
}

/// Returns whether a file is an archive, judging by its name or first bytes.
fn is_archive(entry: &Entry) -> bool {
    if archives::is_document(&entry.name) {
        return false;
    }
    archives::extension_len(&entry.name).is_some()
        || disk_path(&entry.pieces).is_some_and(has_archive_header)
}

fn has_archive_header(path: &Path) -> bool {
    let prefix =
        folder::open(path).and_then(Input::new).and_then(|input| input.read_prefix(HEADER_BYTES));
    prefix.is_ok_and(|prefix| archives::detect_format(&prefix).is_some())
}

/// Returns the text of a small file in a class.
fn read_text(piece: &Piece) -> Option<String> {
    const MAX_TEXT_BYTES: u64 = 256 * 1024 * 1024;
    let mut bytes = Vec::new();
    match &piece.location {
        Location::Disk(path) => {
            folder::open(path).ok()?.take(MAX_TEXT_BYTES).read_to_end(&mut bytes).ok()?
        }
        Location::Zipped(archive, index) => {
            let mut archive = (**archive).clone();
            let file = archive.by_index(*index).ok()?;
            file.take(MAX_TEXT_BYTES).read_to_end(&mut bytes).ok()?
        }
        Location::Stored(input) => {
            input.clone().take(MAX_TEXT_BYTES).read_to_end(&mut bytes).ok()?
        }
    };
    tracecheck::text::decode(&bytes).ok()
}
