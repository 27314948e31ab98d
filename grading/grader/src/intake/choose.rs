//! Maps submitted files to workspace files.
//!
//! A file is identified by its name and whichever parent folders are present:
//! `my-raft/raft/src/core/election.rs`, `core/election.rs` and a lone `election.rs` are all the
//! same file. The files under a common folder form a tree. If a file occurs several times, the copy
//! in the most complete tree is used, because the others are usually backups.

use super::collect::{Anomaly, AnomalyCount, Candidate, Collector};
use super::{ExtractedFiles, Flag, lfs, names};
use labs::files::Files;
use labs::graded::source_text;
use labs::student_files::{StudentFiles, project_of_file};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Kit folders whose files can share a name with a student file, for example
/// `tracecheck/src/read.rs`.
const KIT_FOLDERS: [&str; 4] = ["src", "tests", "benches", "examples"];

/// A possible match between a submitted file and a workspace file.
#[derive(Clone, Copy)]
struct Match<'a> {
    /// The path in the workspace.
    file: &'a str,
    candidate: &'a Candidate,
    /// The number of matching path components, counted from the end.
    matched_components: usize,
    /// Whether all components of the workspace path match.
    is_full_match: bool,
}

impl Match<'_> {
    /// Returns the folder that contains the tree.
    fn root(&self) -> &[String] {
        &self.candidate.path[..self.candidate.path.len() - self.matched_components]
    }

    /// Returns the path in the submission, for use in messages.
    fn display_path(&self) -> String {
        names::display_name(&self.candidate.path.join("/"))
    }

    /// Ranks the matches within a tree: first by the number of matching path components, then by
    /// how many also match in case.
    fn rank(&self) -> (usize, usize) {
        let exact_components = self
            .candidate
            .path
            .iter()
            .rev()
            .zip(self.file.rsplit('/'))
            .filter(|(left, right)| left == right);
        (self.matched_components, exact_components.count())
    }
}

/// Selects the student files from everything that was found, and adds notes about the rest.
pub(super) fn choose(mut collector: Collector, student_files: &StudentFiles) -> ExtractedFiles {
    // A core in Python or of the student's own design changes which files are expected.
    let has_python_core = collector.retain_python_cores();
    let expected_files = if has_python_core {
        student_files.for_python_style()
    } else if collector.has_own_core() {
        student_files.for_open_style()
    } else {
        student_files.clone()
    };
    let student_files = &expected_files;
    let mut extracted = ExtractedFiles { notes: collector.notes, ..ExtractedFiles::default() };

    // Match the candidates to workspace files, and rank the trees that they form.
    let all_matches =
        collector.candidates.iter().flat_map(|candidate| find_matches(candidate, student_files));
    let matches =
        without_ambiguous(&without_kit_files(all_matches.collect()), &mut extracted.notes);
    let trees = ranked_roots(&matches);

    // Take each file from the best tree that has it.
    let mut chosen = Vec::new();
    let mut read_errors = collector.read_errors;
    for file in student_files.files() {
        match best_match(file, &trees, &matches) {
            Some(best) if lfs::pointer_hash(&best.candidate.bytes).is_some() => {
                read_errors.push(format!(
                    "{} is a Git LFS pointer, and the file that it stands for cannot be found in \
                     the submission. Run `git lfs fetch --all` in the clone, or submit the archive \
                     that `cargo labs submit` writes.",
                    best.display_path()
                ));
                extracted.missing.push(file.to_owned());
            }
            Some(best) => {
                add_text(best, &mut extracted);
                chosen.push(best);
            }
            None if is_expected(file, &matches, student_files) => {
                extracted.missing.push(file.to_owned());
            }
            None => {}
        }
    }

    // Report what was not used, or not found where it belongs.
    extracted.notes.extend(misplaced_notes(&chosen, &matches));
    for note in duplicate_notes(&chosen, &matches) {
        extracted.flag(note);
    }
    for (anomaly, AnomalyCount { count, first_path }) in &collector.anomalies {
        extracted.notes.push(anomaly_note(*anomaly, *count, first_path));
    }

    extracted.ignored = sibling_files(&chosen, &collector.other_files);
    extracted.review_reason = review_reason(&extracted, &read_errors, student_files);
    if let (Some(sources), Some(root)) = (collector.kit_sources, trees.first()) {
        extracted.sources = sources_below(root, sources, &collector.candidates);
    }
    if extracted.review_reason.is_none()
        && let Some(error) = read_errors.first()
    {
        // Flag a read error even if no file is missing. The unread one may be a newer version.
        extracted.flags.push(Flag::version(error.clone()));
    }
    extracted.notes.extend(read_errors);
    extracted
}

/// Returns the best match for a file in the first of these trees that has one.
fn best_match<'a>(
    file: &str,
    trees: &[&[String]],
    matches: &'a [Match<'a>],
) -> Option<&'a Match<'a>> {
    trees.iter().find_map(|root| {
        let in_tree = matches.iter().filter(|found| found.file == file && found.root() == *root);
        // An archive may contain a file twice. The last copy wins, as it would when extracting.
        in_tree.max_by_key(|found| found.rank())
    })
}

/// If the submission is a workspace, returns a note for each file that came from another place.
fn misplaced_notes(chosen: &[&Match<'_>], matches: &[Match<'_>]) -> Vec<String> {
    let is_workspace = matches.iter().any(|found| found.is_full_match);
    if !is_workspace {
        return Vec::new();
    }

    let mut notes = Vec::new();
    for found in chosen.iter().filter(|found| !found.is_full_match) {
        notes.push(format!(
            "{} is not in its usual place; {} was used instead.",
            found.file,
            found.display_path()
        ));
    }
    notes
}

/// Returns whether the absence of this file should be reported. Most starters omit the standalone
/// labs, so a file of such a lab is expected only if the submission has another file of that lab.
fn is_expected(file: &str, matches: &[Match<'_>], student_files: &StudentFiles) -> bool {
    let owner = |file: &str| student_files.all().find(|part| student_files.owns(&part.lab, file));
    let Some(part) = owner(file).filter(|part| part.standalone) else { return true };
    matches.iter().filter_map(|found| owner(found.file)).any(|other| other.shares_lab(part))
}

/// Returns all sources in the tree that is graded, by workspace path.
fn sources_below(root: &[String], mut sources: Files, candidates: &[Candidate]) -> Files {
    sources.extend(
        candidates.iter().map(|candidate| (candidate.path.join("/"), candidate.bytes.clone())),
    );
    let prefix: String = root.iter().map(|folder| format!("{folder}/")).collect();
    sources
        .into_iter()
        .filter_map(|(path, bytes)| Some((path.strip_prefix(&prefix)?.to_owned(), bytes)))
        .collect()
}

/// Adds the text of a file, unless it is empty.
fn add_text(chosen_match: &Match<'_>, extracted: &mut ExtractedFiles) {
    let file = chosen_match.file;
    let (text, invalid_line) = source_text::decode(&chosen_match.candidate.bytes);
    if text.trim().is_empty() {
        extracted.notes.push(format!("{file} is empty; the starter's version was used instead."));
        extracted.missing.push(file.to_owned());
        return;
    }
    if let Some(line) = invalid_line {
        extracted.notes.push(format!(
            "{file}, line {line}, contains invalid UTF-8. Each invalid character was replaced with \
             \u{fffd}. Save the file as UTF-8."
        ));
    }
    extracted.files.insert(file.to_owned(), text.into_bytes());
}

/// Returns the workspace paths of the other Rust files that share a folder with a selected file.
fn sibling_files(chosen: &[&Match<'_>], others: &BTreeSet<String>) -> Vec<String> {
    // Maps folders in the submission to folders in the workspace.
    let mut folders = BTreeMap::new();
    for found in chosen {
        if let Some((_, folder)) = found.candidate.path.split_last()
            && let Some((workspace_folder, _)) = found.file.rsplit_once('/')
        {
            folders.insert(folder.join("/"), workspace_folder);
        }
    }

    let mut siblings = Vec::new();
    for other in others {
        let (folder, name) = other.rsplit_once('/').unwrap_or(("", other));
        if let Some(workspace_folder) = folders.get(folder) {
            siblings.push(format!("{workspace_folder}/{name}"));
        }
    }
    siblings
}

/// Finds the workspace files that best match a candidate.
fn find_matches<'a>(candidate: &'a Candidate, student_files: &'a StudentFiles) -> Vec<Match<'a>> {
    let mut components: Vec<String> =
        candidate.path.iter().map(|part| part.to_lowercase()).collect();
    if let Some(name) = components.last_mut() {
        *name = names::canonical_name(name);
    }

    let mut matches = Vec::new();
    for file in student_files.files() {
        let pairs = components.iter().rev().zip(file.rsplit('/'));
        let matched_components = pairs.take_while(|(left, right)| left == right).count();
        let is_full_match = matched_components == file.split('/').count();
        matches.push(Match { file, candidate, matched_components, is_full_match });
    }

    // A file in `labs/projects/NAME` matches no file of another project, because students' own
    // projects may use the same file names.
    if let Some([.., folder]) =
        components.windows(3).rfind(|names| names[..2] == ["labs", "projects"])
    {
        matches.retain(|found| project_of_file(found.file).is_none_or(|name| name == folder));
    }

    // Keep the longest matches. At least the file name must match.
    let longest = matches.iter().map(|found| found.matched_components).fold(1, usize::max);
    matches.retain(|found| found.matched_components == longest);
    if matches.len() < 2 {
        return matches;
    }

    // Break a tie with the file's region markers, which name its part.
    let (text, _) = source_text::decode(&candidate.bytes);
    let marked_files: Vec<&str> = student_files
        .all()
        .filter(|part| text.contains(&format!("// region {}:", part.lab)))
        .flat_map(|part| part.files.iter().map(String::as_str))
        .collect();
    let marked: Vec<Match<'a>> =
        matches.iter().filter(|found| marked_files.contains(&found.file)).copied().collect();
    if marked.len() == 1 { marked } else { matches }
}

/// Removes the candidates that match several files, and adds a note about each.
fn without_ambiguous<'a>(matches: &[Match<'a>], notes: &mut Vec<String>) -> Vec<Match<'a>> {
    let mut unique = Vec::new();
    for same_candidate in
        matches.chunk_by(|left, right| std::ptr::eq(left.candidate, right.candidate))
    {
        match same_candidate {
            [only] => unique.push(*only),
            _ => notes.push(format!(
                "{} was ignored, because it could be {}. Submit it again inside its folder.",
                same_candidate[0].display_path(),
                same_candidate.iter().map(|found| found.file).collect::<Vec<_>>().join(" or ")
            )),
        }
    }
    unique
}

/// Removes kit files that happen to have the same name as a student file.
fn without_kit_files(mut matches: Vec<Match<'_>>) -> Vec<Match<'_>> {
    let has_folders = matches.iter().any(|found| found.matched_components > 1);
    let is_workspace = matches.iter().any(|found| found.is_full_match);
    matches.retain(|found| {
        // In a workspace, check the whole path and not only the unmatched part. Every package has
        // a `src` folder, so a match of that name means nothing.
        let folders = if is_workspace { &found.candidate.path } else { found.root() };
        let is_in_kit =
            folders.iter().any(|part| KIT_FOLDERS.contains(&part.to_lowercase().as_str()));
        found.is_full_match || !has_folders || !is_in_kit
    });
    matches
}

/// Returns the roots of all trees: the most recently submitted first, then by completeness, then by
/// depth.
fn ranked_roots<'a>(matches: &'a [Match<'a>]) -> Vec<&'a [String]> {
    let mut trees: BTreeMap<&[String], Tree<'_>> = BTreeMap::new();
    for found in matches {
        let tree = trees.entry(found.root()).or_default();
        tree.last_piece = tree.last_piece.max(found.candidate.piece_index);
        tree.files.insert(found.file);
        if found.is_full_match {
            tree.full_matches.insert(found.file);
        }
    }

    let mut roots: Vec<&[String]> = trees.keys().copied().collect();
    roots.sort_by_key(|root| {
        let Tree { last_piece, full_matches, files } = &trees[root];
        let name_length: usize = root.iter().map(String::len).sum();
        (Reverse((*last_piece, full_matches.len(), files.len())), root.len(), name_length)
    });
    roots
}

/// The student files under one folder of a submission.
#[derive(Default)]
struct Tree<'a> {
    /// The index of the last piece (an uploaded file or folder, or an entry of the class archive)
    /// that contributes to the tree.
    last_piece: usize,
    /// The workspace files that it has under their full paths.
    full_matches: BTreeSet<&'a str>,
    /// All workspace files that it has.
    files: BTreeSet<&'a str>,
}

/// A selected file, and the paths of its other versions.
struct Duplicate<'a> {
    used: &'a Match<'a>,
    other_paths: BTreeSet<String>,
}

/// Returns notes about files with several versions. Files that occur in the same trees share one
/// note.
fn duplicate_notes(chosen: &[&Match<'_>], matches: &[Match<'_>]) -> Vec<String> {
    let mut copies_by_trees: BTreeMap<Vec<&[String]>, Vec<Duplicate<'_>>> = BTreeMap::new();
    for &chosen_match in chosen {
        let is_different_copy = |other: &&Match<'_>| {
            other.file == chosen_match.file && other.candidate.bytes != chosen_match.candidate.bytes
        };
        let others: Vec<&Match<'_>> = matches.iter().filter(is_different_copy).collect();
        if !others.is_empty() {
            let trees =
                std::iter::once(chosen_match.root()).chain(others.iter().map(|other| other.root()));
            let other_paths = others.iter().map(|other| other.display_path()).collect();
            let duplicate = Duplicate { used: chosen_match, other_paths };
            copies_by_trees.entry(trees.collect()).or_default().push(duplicate);
        }
    }

    let mut notes = Vec::new();
    for files in copies_by_trees.values() {
        let Duplicate { used, other_paths } = &files[0];
        let used_path = used.display_path();
        let others = names::list(other_paths);
        notes.push(match files.len() {
            1 => format!(
                "The submission contains several versions of {}: {used_path} was used, not \
                 {others}.",
                used.file
            ),
            count => format!(
                "The submission contains several versions of {count} files. For example, \
                 {used_path} was used, not {others}. The other files were taken from the same \
                 folder."
            ),
        });
    }
    notes
}

/// Returns a note about all unusual entries of one kind.
fn anomaly_note(anomaly: Anomaly, count: usize, first: &str) -> String {
    let description = match anomaly {
        Anomaly::Link => "is a link and was ignored",
        Anomaly::SpecialFile => "is neither a file nor a folder and was ignored",
        Anomaly::OutsideArchive => "points outside the archive and was read as if it were inside",
        Anomaly::Submodule => "is a git submodule and was ignored",
    };
    match count {
        1 => format!("{first} {description}."),
        2 => format!("{first} {description}. The same applies to one other entry."),
        _ => format!("{first} {description}. The same applies to {} other entries.", count - 1),
    }
}

/// Returns the reason the submission needs review, if any.
fn review_reason(
    extracted: &ExtractedFiles,
    read_errors: &[String],
    student_files: &StudentFiles,
) -> Option<String> {
    if !extracted.missing.is_empty()
        && let Some(first) = read_errors.first()
    {
        return Some(first.clone());
    }
    if extracted.files.is_empty() {
        let example = student_files.files().first().copied().unwrap_or_default();
        return Some(format!(
            "The submission contains none of the lab files, for example {example}."
        ));
    }
    None
}
