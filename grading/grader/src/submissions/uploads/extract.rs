//! Reads one version of a submission: its files and folders, or one of its commits.

use super::collect::Collector;
use super::extracted::ExtractedFiles;
use super::flags::{Concern, Flag};
use super::git::RepositoryError;
use super::repository::Repository;
use super::submission::{Piece, Submission};
use super::{archives, choose, lfs, names, unpack};
use labs::files::Files;
use labs::student_files::StudentFiles;
use std::collections::BTreeSet;
use std::convert::Infallible;

/// Extracts the student files from a submission.
pub fn extract(submission: &Submission, student_files: &StudentFiles) -> ExtractedFiles {
    Reader { submission, student_files, with_sources: false }.read()
}

/// Extracts the student files and the [other sources](ExtractedFiles::sources), of which a starter
/// has fifty times as many.
pub fn extract_with_sources(
    submission: &Submission,
    student_files: &StudentFiles,
) -> ExtractedFiles {
    Reader { submission, student_files, with_sources: true }.read()
}

/// Returns a flag if an upload that is not graded may have work that the `graded` files lack.
pub(super) fn check_superseded(
    submission: &Submission,
    graded: &ExtractedFiles,
    student_files: &StudentFiles,
) -> Option<Flag> {
    let mut untimed = None;
    let used = names::display_name(&submission.platform_name);
    for upload in submission.earlier.iter().rev() {
        let earlier = extract(upload, student_files);
        let name = names::display_name(&upload.platform_name);
        if let Some(files) = graded.list_lacking(&earlier) {
            return Some(Flag::version(format!(
                "{used} was graded, but lacks lab files that {name} has: {files}."
            )));
        }
        let differs = earlier.files.iter().any(|(file, bytes)| graded.files[file] != *bytes);
        if differs && !upload.is_known_earlier(submission) {
            return Some(Flag::version(format!(
                "{used} was graded, but {name} has other code, and may be newer."
            )));
        }
        if submission.submitted_at.is_none() {
            // A platform does not mark an upload during an extension as late.
            if differs && submission.is_marked_on_time() && untimed.is_none() {
                untimed = Some(format!(
                    "The time of {used} is unknown. If it is after the course's deadline, {name} \
                     may count instead."
                ));
            }
        } else if upload.submitted_at.is_none() && !upload.marked_late && !earlier.files.is_empty()
        {
            untimed = Some(format!("{name} may have been on time, but its time is unknown."));
        }
    }
    untimed.map(|message| Flag::new(message, Concern::Untimed))
}

/// Extracts the files of one submission.
pub(super) struct Reader<'a> {
    pub(super) submission: &'a Submission,
    pub(super) student_files: &'a StudentFiles,
    /// Whether to fill in [`ExtractedFiles::sources`].
    pub(super) with_sources: bool,
}

impl Reader<'_> {
    /// Reads the last commit of a repository, and the files and folders of anything else.
    fn read(&self) -> ExtractedFiles {
        let mut checkout = self.read_pieces(&self.submission.pieces);
        let Some(opened) = Repository::of(self.submission) else {
            return checkout;
        };
        match opened.and_then(|repository| self.read_commit(&repository, &repository.commit)) {
            Ok(committed) if self.submission.commit.is_some() => committed,
            Ok(committed) => compare_with_checkout(committed, checkout),
            Err(RepositoryError::Failure(cause)) => {
                // Hold it for review. The folder may differ from the commit, and grading it could
                // cost points.
                let reason =
                    format!("Cannot read the repository: {cause}. Fix this, and grade again.");
                checkout.notes.push(reason.clone());
                ExtractedFiles { review_reason: Some(reason), ..checkout }
            }
            Err(RepositoryError::Defect(error)) => {
                checkout.flag(format!(
                    "No commit could be read because {error}. The files in the folder were used \
                     instead."
                ));
                checkout
            }
        }
    }

    pub(super) fn read_commit(
        &self,
        repository: &Repository,
        commit: &str,
    ) -> Result<ExtractedFiles, RepositoryError> {
        self.read_version(|collector| repository.read(commit, collector))
    }

    fn read_pieces(&self, pieces: &[Piece]) -> ExtractedFiles {
        let is_order_known = self.submission.number > 0;
        let Ok(extracted) = self.read_version::<Infallible>(|collector| {
            for (number, piece) in pieces.iter().enumerate() {
                collector.piece_number = if is_order_known { number } else { 0 };
                collector.upload.clone_from(&piece.upload);
                unpack::read_piece(collector, piece);
            }
            Ok(())
        });
        extracted
    }

    /// Selects the student files from those that `fill` passes to a collector.
    fn read_version<E>(
        &self,
        fill: impl Fn(&mut Collector) -> Result<(), E>,
    ) -> Result<ExtractedFiles, E> {
        let mut collector = self.collector();
        fill(&mut collector)?;
        let chosen = collector.attempts.choose();
        let everything = self.choose_files(collector);
        let Some(chosen) = chosen else { return Ok(everything) };

        // Read the attempt that counts again by itself, so that the others neither fill its gaps
        // nor use up its limits.
        let mut collector = self.collector();
        collector.only_attempt = Some(chosen.attempt);
        fill(&mut collector)?;
        let mut extracted = self.choose_files(collector);

        // The numbers may be those of labs, or the student may have sent only what had changed.
        match extracted.list_lacking(&everything) {
            Some(files) => extracted
                .flag(format!("{} It lacks lab files that another has: {files}.", chosen.note)),
            None => extracted.notes.push(chosen.note),
        }
        Ok(extracted)
    }

    fn collector(&self) -> Collector {
        let mut collector = unpack::collector(self.student_files);
        collector.numbers_repeats = self.submission.platform.info().numbers_repeats;
        if self.with_sources {
            collector.kit_sources = Some(Files::new());
        }
        collector
    }

    fn choose_files(&self, mut collector: Collector) -> ExtractedFiles {
        lfs::replace_pointers(&mut collector, self.submission, self.student_files);
        choose::choose(collector, self.student_files)
    }
}

/// Returns the `committed` files, with a flag if the checkout has uncommitted changes.
fn compare_with_checkout(
    mut committed: ExtractedFiles,
    checkout: ExtractedFiles,
) -> ExtractedFiles {
    // A bare repository or a sparse checkout lacks files, which is not a change.
    let mut paths = Vec::new();
    let mut archive_names = BTreeSet::new();
    for (path, bytes) in &checkout.files {
        if committed.files.get(path) == Some(bytes) {
            continue;
        }
        match checkout.origins[path].iter().find(|name| archives::extension_len(name).is_some()) {
            Some(archive) => {
                archive_names.insert(names::display_name(archive));
            }
            None => paths.push(path.as_str()),
        }
    }

    if !archive_names.is_empty() {
        committed.flag(format!(
            "Archives in a repository are not graded, but these have lab files: {}.",
            names::list(&archive_names)
        ));
    }
    if !paths.is_empty() {
        committed.flag(format!(
            "Only the last commit is graded. These files have uncommitted changes: {}.",
            paths.join(", ")
        ));
    }
    committed.sources.extend(checkout.sources);
    committed
}
