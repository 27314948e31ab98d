//! Maps submitted files to workspace files.
//!
//! A file is identified by its name and whichever parent folders are present: `my-raft/raft/src/core/election.rs`,
//! `core/election.rs` and a lone `election.rs` are all the same file. The files under a common folder form a tree. If a
//! file occurs several times, the copy in the most complete tree is used, because the others are usually backups.

use super::collect::{Anomaly, Candidate, Collector};
use super::{ExtractedFiles, names, source_text};
use labs::student_files::StudentFiles;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Kit folders whose files can share a name with a student file, for example `tracecheck/src/read.rs`.
const KIT_FOLDERS: [&str; 2] = ["src", "tests"];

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

    /// Ranks the matches within a tree: first by the number of matching path components, then by how many also match in
    /// case.
    fn rank(&self) -> (usize, usize) {
        let same =
            self.candidate.path.iter().rev().zip(self.file.rsplit('/')).filter(|(one, two)| one == two);
        (self.matched_components, same.count())
    }
}

/// Selects the student files from everything that was found, and adds notes about the rest.
pub(super) fn choose(seen: Collector, list: &StudentFiles) -> ExtractedFiles {
    let open = seen.has_own_core().then(|| list.for_open_style());
    let list = open.as_ref().unwrap_or(list);
    let mut taken = ExtractedFiles { notes: seen.notes, ..ExtractedFiles::default() };
    let all = seen.candidates.iter().filter_map(|one| find_match(one, list, &mut taken.notes)).collect();
    let matches = without_kit_files(all);
    let trees = ranked_roots(&matches);
    let mut chosen = Vec::new();
    for file in list.files() {
        let of_file = |root: &&[String]| {
            let in_tree = matches.iter().filter(|one| one.file == file && one.root() == *root);
            // An archive may contain a file twice. The last copy wins, as it would when extracting.
            in_tree.max_by_key(|one| one.rank())
        };
        match trees.iter().find_map(of_file) {
            Some(best) => {
                add_text(best, &mut taken);
                chosen.push(best);
            }
            None => taken.missing.push(file.to_owned()),
        }
    }
    let is_workspace = matches.iter().any(|one| one.is_full_match);
    for one in chosen.iter().filter(|one| is_workspace && !one.is_full_match) {
        taken.notes.push(format!(
            "{} is not in its usual place; {} was used instead.",
            one.file,
            one.display_path()
        ));
    }
    taken.notes.extend(duplicate_notes(&chosen, &matches));
    taken.notes.extend(seen.anomalies.iter().map(|(odd, (count, first))| anomaly_note(*odd, *count, first)));
    taken.ignored = sibling_files(&chosen, &seen.others);
    taken.review_reason = review_reason(&taken, &seen.read_errors, list);
    taken.notes.extend(seen.read_errors);
    taken
}

/// Adds the text of a file, unless it is empty.
fn add_text(one: &Match<'_>, taken: &mut ExtractedFiles) {
    let file = one.file;
    let (text, strange) = source_text::decode(&one.candidate.bytes);
    if text.trim().is_empty() {
        taken.notes.push(format!("{file} is empty; the starter's version was used instead."));
        taken.missing.push(file.to_owned());
        return;
    }
    if let Some(line) = strange {
        taken.notes.push(format!(
            "{file}, line {line}, contains invalid UTF-8. Each invalid character was replaced with \u{fffd}. Save \
             the file as UTF-8."
        ));
    }
    taken.files.insert(file.to_owned(), text.into_bytes());
}

/// Returns the workspace paths of the other Rust files that share a folder with a selected file.
fn sibling_files<'a>(chosen: &[&Match<'a>], others: &BTreeSet<String>) -> Vec<String> {
    let folder = |one: &&Match<'a>| {
        let (_, folder) = one.candidate.path.split_last()?;
        Some((folder.join("/"), one.file.rsplit_once('/')?.0))
    };
    let folders: BTreeMap<String, &'a str> = chosen.iter().filter_map(folder).collect();
    let in_workspace = |other: &String| {
        let (folder, name) = other.rsplit_once('/').unwrap_or(("", other));
        Some(format!("{}/{name}", folders.get(folder)?))
    };
    others.iter().filter_map(in_workspace).collect()
}

/// Finds the workspace file that best matches a candidate.
fn find_match<'a>(
    candidate: &'a Candidate,
    list: &'a StudentFiles,
    notes: &mut Vec<String>,
) -> Option<Match<'a>> {
    let mut way: Vec<String> = candidate.path.iter().map(|part| part.to_lowercase()).collect();
    if let Some(name) = way.last_mut() {
        *name = names::canonical_name(name);
    }
    let like = |file: &'a str| {
        let parts = way.iter().rev().zip(file.rsplit('/')).take_while(|(one, two)| one == two).count();
        Match { file, candidate, matched_components: parts, is_full_match: parts == file.split('/').count() }
    };
    let matches: Vec<Match<'a>> = list.files().into_iter().map(like).collect();
    let best = matches.iter().map(|one| one.matched_components).max().filter(|parts| *parts > 0)?;
    let best: Vec<&Match<'a>> = matches.iter().filter(|one| one.matched_components == best).collect();
    if let [only] = best[..] {
        return Some(*only);
    }
    // The region markers in student files name the lab.
    let text = source_text::decode(&candidate.bytes).0;
    let marked = |lab: &str| text.contains(&format!("// region {lab}:"));
    let owned =
        |file: &str| list.all().any(|part| marked(&part.lab) && part.files.iter().any(|one| one == file));
    let marked: Vec<&&Match<'a>> = best.iter().filter(|one| owned(one.file)).collect();
    if let [only] = marked[..] {
        return Some(**only);
    }
    notes.push(format!(
        "{} was ignored, because it could be {}. Submit it again inside its folder.",
        names::display_name(&candidate.path.join("/")),
        best.iter().map(|one| one.file).collect::<Vec<_>>().join(" or ")
    ));
    None
}

/// Removes kit files that happen to have the same name as a student file.
fn without_kit_files(matches: Vec<Match<'_>>) -> Vec<Match<'_>> {
    let folders_tell = matches.iter().any(|one| one.matched_components > 1);
    let is_workspace = matches.iter().any(|one| one.is_full_match);
    let is_kits = |one: &Match<'_>| {
        // In a workspace every package has a `src` folder, so that name does not distinguish packages.
        let folders = if is_workspace { &one.candidate.path } else { one.root() };
        let in_kit = folders.iter().any(|part| KIT_FOLDERS.contains(&part.to_lowercase().as_str()));
        !one.is_full_match && folders_tell && in_kit
    };
    matches.into_iter().filter(|one| !is_kits(one)).collect()
}

/// Returns the roots of all trees: the most recently submitted first, then by completeness, then by depth.
fn ranked_roots<'a>(matches: &'a [Match<'a>]) -> Vec<&'a [String]> {
    let mut trees: BTreeMap<&[String], (BTreeSet<&str>, BTreeSet<&str>)> = BTreeMap::new();
    let mut pieces: BTreeMap<&[String], usize> = BTreeMap::new();
    for one in matches {
        let (whole, files) = trees.entry(one.root()).or_default();
        files.insert(one.file);
        let last = pieces.entry(one.root()).or_default();
        *last = one.candidate.piece.max(*last);
        if one.is_full_match {
            whole.insert(one.file);
        }
    }
    let mut roots: Vec<_> = trees.into_iter().collect();
    roots.sort_by_key(|(root, (whole, files))| {
        let length: usize = root.iter().map(String::len).sum();
        (Reverse((pieces[root], whole.len(), files.len())), root.len(), length)
    });
    roots.into_iter().map(|(root, _)| root).collect()
}

/// Returns notes about files with several versions. Files that occur in the same trees share one note.
fn duplicate_notes(chosen: &[&Match<'_>], matches: &[Match<'_>]) -> Vec<String> {
    /// A selected file, and the paths of its other versions.
    type Copies<'a> = (&'a Match<'a>, BTreeSet<String>);
    let mut by_trees: BTreeMap<Vec<&[String]>, Vec<Copies<'_>>> = BTreeMap::new();
    for &one in chosen {
        let is_other =
            |other: &&Match<'_>| other.file == one.file && other.candidate.bytes != one.candidate.bytes;
        let others: Vec<&Match<'_>> = matches.iter().filter(is_other).collect();
        if !others.is_empty() {
            let trees = std::iter::once(one.root()).chain(others.iter().map(|other| other.root()));
            let others = others.iter().map(|other| other.display_path()).collect();
            by_trees.entry(trees.collect()).or_default().push((one, others));
        }
    }
    let sentence = |files: &Vec<Copies<'_>>| {
        let (first, others) = &files[0];
        let taken = first.display_path();
        let others = names::list(others);
        match files.len() {
            1 => {
                format!(
                    "The submission contains several versions of {}: {taken} was used, not {others}.",
                    first.file
                )
            }
            count => format!(
                "The submission contains several versions of {count} files. For example, {taken} was used, \
                 not {others}. The other files were taken from the same folder."
            ),
        }
    };
    by_trees.values().map(sentence).collect()
}

/// Returns a note about all unusual entries of one kind.
fn anomaly_note(odd: Anomaly, count: usize, first: &str) -> String {
    let what = match odd {
        Anomaly::Link => "is a link and was ignored",
        Anomaly::NoFile => "is neither a file nor a folder and was ignored",
        Anomaly::LeadsOut => "points outside the archive and was read as if it were inside",
        Anomaly::Module => "is a git submodule and was ignored",
    };
    match count {
        1 => format!("{first} {what}."),
        2 => format!("{first} {what}. The same applies to one other entry."),
        _ => format!("{first} {what}. The same applies to {} other entries.", count - 1),
    }
}

/// Returns the reason the submission needs review, if any.
fn review_reason(taken: &ExtractedFiles, lost: &[String], list: &StudentFiles) -> Option<String> {
    match (taken.files.is_empty(), lost) {
        (_, [first, ..]) if !taken.missing.is_empty() => Some(first.clone()),
        (true, _) => {
            let example = list.files().first().map(|file| (*file).to_owned()).unwrap_or_default();
            Some(format!("The submission contains none of the lab files, for example {example}."))
        }
        _ => None,
    }
}
