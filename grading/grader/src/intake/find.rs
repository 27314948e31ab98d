//! Finds the submissions of a class.
//!
//! A class is a folder or archive as downloaded from a course platform. Its top-level files and
//! folders (*entries*) are grouped by the student that their names identify. Each student's latest
//! upload becomes a `Submission`, which gets a unique ID.

use super::class_entries::{
    self, Entry, disk_path, is_archive, is_auxiliary, is_metadata, is_repository,
};
use super::format::Format;
use super::ids::{self, KnownNames};
use super::input::Origin;
use super::names::{self, Ids};
use super::platforms::{self, Affixes, ParsedName};
use super::submission::{Identity, Location, Piece, Platform, Submission, TimeSource};
use super::{archives, folder, gradescope, layout, repository};
use crate::naming::normalize;
use anyhow::{Context, anyhow, bail};
use jiff::tz::TimeZone;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::Path;
use std::time::SystemTime;

/// The contents of a class folder or archive.
#[derive(Clone, Default)]
pub struct ClassContents {
    /// How the names were read.
    pub format: Format,
    /// The submissions, by ID.
    pub submissions: Vec<Submission>,
    /// Notes about entries that were ignored, and about guesses made from their names.
    pub notes: Vec<String>,
}

/// How to read a download.
#[derive(Clone, Default)]
pub struct Reading {
    /// How its names are read.
    pub format: Format,
    /// The IDs that earlier runs have given.
    pub known: KnownNames,
    /// The names of the top-level entries to leave out.
    pub skip: Vec<String>,
}

/// The error for a folder or archive that can be read, but has no submissions.
#[derive(Debug)]
pub struct NoSubmissions(String);

impl std::fmt::Display for NoSubmissions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// Finds the submissions in a class folder or archive.
///
/// # Errors
/// Returns an error if the class cannot be read or contains no submission.
pub fn find(class: &Path) -> anyhow::Result<ClassContents> {
    find_again(class, &KnownNames::default())
}

/// Like [`find`], but the submissions that a grades folder knows keep their IDs.
///
/// # Errors
/// Returns an error if the class cannot be read or contains no submission.
pub fn find_again(class: &Path, known: &KnownNames) -> anyhow::Result<ClassContents> {
    read(class, &Reading { known: known.clone(), ..Reading::default() })
}

/// Finds the submissions in a download.
///
/// # Errors
/// Returns an error if it cannot be read, or has [`NoSubmissions`].
pub fn read(class: &Path, reading: &Reading) -> anyhow::Result<ClassContents> {
    let known = &reading.known;
    let display_path = class.display();
    let io_error = |error: io::Error| anyhow!("cannot read {display_path}: {error}");
    let mut notes = Vec::new();
    let is_folder = std::fs::metadata(class).map_err(io_error)?.is_dir();
    let mut entries = if is_folder {
        class_entries::in_folder(class, &mut notes).map_err(io_error)?
    } else {
        class_entries::in_archive(class, Origin::Instructor)?.with_context(|| {
            format!(
                "{display_path} is neither a folder nor an archive. Specify the folder that \
                 contains the submissions"
            )
        })?
    };
    entries.retain(|entry| !reading.skip.contains(&entry.name));
    let Some(entries) = layout::find_students(entries, &mut notes) else {
        let mut submissions = vec![Submission::from_path(class)];
        ids::assign(&mut submissions, known);
        return Ok(ClassContents { format: Format::Detect, submissions, notes });
    };

    let mut contents = collect_submissions(class, entries, known, notes);
    if contents.submissions.is_empty() {
        let first_note = contents.notes.first().map(|note| format!(" {note}")).unwrap_or_default();
        bail!(NoSubmissions(format!(
            "no submissions found in {display_path}. It must contain a folder, an archive or a \
             repository for each student.{first_note}"
        )));
    }
    contents.submissions.sort_by(|left, right| left.id.cmp(&right.id));
    contents.notes.extend(empty_submodules_note(class, &contents.submissions));
    Ok(contents)
}

impl Submission {
    /// Creates a submission from a folder, an archive or a repository that is not part of a class.
    /// Its name becomes the ID.
    pub fn from_path(path: &Path) -> Submission {
        let file =
            path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let name = names::strip_archive_extension(&file);
        Submission {
            id: Ids::default().assign(&[name]),
            path: path.to_owned(),
            submitters: vec![Identity { identifiers: vec![name.to_owned()] }],
            submitted_at: repository::last_commit_time(path),
            time_source: TimeSource::Commit,
            local_time: None,
            marked_late: false,
            number: 0,
            may_be_forged: false,
            platform: Platform::Plain,
            flags: Vec::new(),
            platform_name: file.clone(),
            pieces: vec![Piece {
                name: if path.is_dir() { String::new() } else { file.clone() },
                location: Location::Disk(path.to_owned()),
                upload: None,
            }],
            commit: None,
            earlier: Vec::new(),
            is_listed: false,
        }
    }
}

/// Groups the entries of a class by student.
fn collect_submissions(
    class: &Path,
    entries: Vec<Entry>,
    known: &KnownNames,
    mut notes: Vec<String>,
) -> ClassContents {
    notes.extend(entries.iter().filter_map(|entry| misplaced_file_note(class, entry)));

    // Gradescope lists the submitters and times in a separate file.
    let metadata = entries.iter().find(|entry| is_metadata(entry));
    let text = metadata.and_then(|entry| read_text(entry.pieces.first()?));
    let mut metadata_by_folder = text.map(|text| gradescope::read(&text)).unwrap_or_default();
    if metadata.is_some() && metadata_by_folder.is_empty() {
        notes.push(format!(
            "Cannot read any submitters or times from {}. Export the submissions again.",
            gradescope::FILE
        ));
    }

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
    ids::assign(&mut submissions, known);
    notes.extend(shortened_names_note(&submissions));

    let missing_folders: BTreeSet<String> =
        metadata_by_folder.into_keys().map(|folder| names::display_name(&folder)).collect();
    if !missing_folders.is_empty() {
        notes.push(format!(
            "{} lists folders that do not exist: {}.",
            gradescope::FILE,
            names::list(&missing_folders)
        ));
    }
    ClassContents { format: Format::Detect, submissions, notes }
}

/// Says that a part of the names was taken for the assignment's name.
fn shortened_names_note(submissions: &[Submission]) -> Option<String> {
    let mut plain = submissions.iter().filter(|submission| submission.platform.uses_commits());
    plain.find_map(|submission| {
        let [short, full] = &submission.submitters.first()?.identifiers[..] else { return None };
        Some(format!(
            "The text that most submissions' names share was left out: for example, {} was read \
             as {}.",
            names::display_name(full),
            names::display_name(short)
        ))
    })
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
    if !class.is_dir() {
        return Some(format!(
            "{name} is in an archive and is ignored; extract it, and pass it with {option}."
        ));
    }
    Some(format!(
        "{name} is in a subfolder of {} and is ignored; move it to the top level of the folder \
         being graded, or pass it with {option}.",
        class.display()
    ))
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

/// Parses the names of the entries that do not belong to the course.
fn parse_names(entries: Vec<Entry>, notes: &mut Vec<String>) -> Vec<ParsedEntry> {
    let mut parsed_entries = Vec::new();
    for entry in entries.into_iter().filter(|entry| !is_auxiliary(entry) && !is_metadata(entry)) {
        let parsed = platforms::parse(&entry.name, entry.is_folder);
        parsed_entries.push(ParsedEntry { parsed, entry });
    }

    let assignments = canvas_lookalikes(&parsed_entries);
    let mut reread = BTreeSet::new();
    for ParsedEntry { parsed, entry } in &mut parsed_entries {
        if parsed.platform == Platform::Canvas && assignments.contains(&parsed.key) {
            *parsed = platforms::parse_without_canvas(&entry.name, entry.is_folder);
            reread.insert(names::display_name(&entry.name));
        }
    }
    if !reread.is_empty() {
        notes.push(format!(
            "{} were read as separate submissions, not as one student's uploads to Canvas.",
            names::list(&reread)
        ));
    }
    parsed_entries
}

/// Returns the keys of the supposed Canvas users that are really assignments, such as `lab_2` in
/// `lab_2_2026_alice`.
fn canvas_lookalikes(entries: &[ParsedEntry]) -> BTreeSet<String> {
    let mut users: BTreeMap<String, Vec<&ParsedEntry>> = BTreeMap::new();
    for named in entries.iter().filter(|named| named.parsed.platform == Platform::Canvas) {
        let uploads = users.entry(named.parsed.key.clone()).or_default();
        if named.entry.is_folder || is_archive(&named.entry) {
            uploads.push(named);
        }
    }
    let user_count = users.len();
    users.retain(|_, uploads| is_unlike_canvas(uploads));

    // Unless these are most of the class, staff have copied or unpacked files of a real download.
    let upload_count: usize = users.values().map(Vec::len).sum();
    if upload_count <= 2 * (user_count - users.len()) {
        return BTreeSet::new();
    }
    users.into_keys().collect()
}

/// Returns whether these folders and archives seem to be those of several students. Canvas gives
/// every file its own number, writes no folders, and rarely has a student with a one-digit number.
fn is_unlike_canvas(uploads: &[&ParsedEntry]) -> bool {
    let mut files = BTreeSet::new();
    let mut numbers = BTreeSet::new();
    let mut has_lab_number = false;
    for ParsedEntry { parsed, .. } in uploads {
        files.insert(names::strip_archive_extension(&parsed.file));
        numbers.insert(parsed.number);
        let user = parsed.submitter.identifiers.get(1);
        has_lab_number |= user.is_some_and(|number| number.trim_start_matches('0').len() <= 1);
    }
    let folder_count = uploads.iter().filter(|upload| upload.entry.is_folder).count();
    files.len() > 1
        && (numbers.len() < files.len() || folder_count >= layout::MIN_CLASS_SIZE || has_lab_number)
}

/// Groups the entries by student.
fn group_by_student(entries: Vec<Entry>, notes: &mut Vec<String>) -> Vec<Vec<ParsedEntry>> {
    let entries = parse_names(entries, notes);
    let affixes = common_affixes(&entries);
    let mut students: BTreeMap<StudentKey, Vec<ParsedEntry>> = BTreeMap::new();
    for ParsedEntry { mut parsed, entry } in entries {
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
        (parsed.local_time, parsed.number, modified_time(entry), entry.name.clone())
    });

    // Take out the last entry and those that were uploaded with it, until none are left.
    let mut uploads = Vec::new();
    while let Some(last) = entries.pop() {
        let is_together = |other: &mut ParsedEntry| is_same_upload(&other.parsed, &last.parsed);
        let mut together = Vec::from_iter(entries.extract_if(.., is_together));
        together.push(last);
        uploads.insert(0, upload(class, together, notes));
    }

    let mut latest = uploads.pop().expect("every student has at least one entry");
    latest.earlier = uploads;
    notes.extend(superseded_note(&latest));
    latest
}

/// Builds a submission from entries that were uploaded together.
fn upload(class: &Path, latest: Vec<ParsedEntry>, notes: &mut Vec<String>) -> Submission {
    let last_entry = latest.last().expect("an upload has at least one entry");
    let last = last_entry.parsed.clone();
    let last_name = last_entry.entry.name.clone();
    if last.platform == Platform::Canvas {
        notes.extend(combined_note(&latest));
    }

    let path = match &latest[..] {
        [ParsedEntry { entry, .. }] => match disk_path(&entry.pieces) {
            Some(path) => path.to_owned(),
            None => class.join(&entry.name),
        },
        _ => class.to_owned(),
    };

    // With a folder, there is no way to tell which file was submitted last, so use no number (0).
    let number = if last.platform == Platform::Canvas
        && latest.iter().any(|ParsedEntry { entry, .. }| entry.is_folder)
    {
        0
    } else {
        last.number
    };

    let mut submission = Submission {
        id: String::new(),
        path,
        submitters: vec![last.submitter],
        submitted_at: None,
        time_source: TimeSource::Platform,
        local_time: last.local_time,
        marked_late: last.late,
        number,
        may_be_forged: last.may_be_forged,
        platform: last.platform,
        flags: Vec::new(),
        platform_name: last_name,
        pieces: latest.into_iter().flat_map(into_pieces).collect(),
        commit: None,
        earlier: Vec::new(),
        is_listed: false,
    };
    submission.set_zone(&TimeZone::system());
    submission
}

/// Returns an entry's pieces. A file gets the name that the student chose, without the platform's
/// additions.
fn into_pieces(ParsedEntry { parsed, mut entry }: ParsedEntry) -> Vec<Piece> {
    for piece in &mut entry.pieces {
        piece.upload = Some(entry.name.clone());
        if !entry.is_folder && !parsed.file.is_empty() {
            piece.name.clone_from(&parsed.file);
        }
    }
    entry.pieces
}

/// Says that several archives or folders were taken for one student's. Canvas's pattern also fits
/// names such as `lab_2_1234567_alice.zip`.
fn combined_note(entries: &[ParsedEntry]) -> Option<String> {
    let mut combined = BTreeSet::new();
    for ParsedEntry { entry, .. } in entries {
        if entry.is_folder || is_archive(entry) {
            combined.insert(names::display_name(&entry.name));
        }
    }
    if combined.len() < 2 {
        return None;
    }
    Some(format!(
        "{} were read as one student's uploads to Canvas. If they are not, rename them.",
        names::list(&combined)
    ))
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
        Platform::Blackboard | Platform::Brightspace => parsed.time_text == last.time_text,
        _ => false,
    }
}

/// Says that the earlier uploads without a time are ignored, and whether their order is a guess.
fn superseded_note(latest: &Submission) -> Option<String> {
    let earlier = Vec::from_iter(latest.earlier.iter().filter(|old| old.submitted_at.is_none()));
    if earlier.is_empty() {
        return None;
    }
    let caveat = if earlier.iter().all(|upload| upload.is_known_earlier(latest)) {
        ""
    } else {
        " That is judged by the files' dates and names, so delete the others if it is wrong."
    };
    let earlier = earlier.iter().map(|upload| names::display_name(&upload.platform_name)).collect();
    Some(format!(
        "{} was used because it is newer than {}.{caveat}",
        names::display_name(&latest.platform_name),
        names::list(&earlier)
    ))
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
fn common_affixes(entries: &[ParsedEntry]) -> Affixes {
    let mut names = Vec::new();
    for ParsedEntry { parsed, entry } in entries {
        let is_student = entry.is_folder || archives::extension_len(&entry.name).is_some();
        if is_student && parsed.platform == Platform::Plain {
            names.push(parsed.submitter.identifiers[0].clone());
        }
    }

    // Two names with a common prefix may be a coincidence, unless they are repositories.
    let has_naming_pattern = names.len() > 2
        || (names.len() == 2 && entries.iter().any(|named| is_repository(&named.entry)));
    if has_naming_pattern {
        Affixes::from_names(&names.iter().map(String::as_str).collect::<Vec<_>>())
    } else {
        Affixes::default()
    }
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
