//! Regrades stored submissions under the original conditions: each part with the files that were
//! submitted for it, the same seeds, and the solutions that have been released.

use crate::grades::equal_parts::EqualParts;
use crate::grades::gradebook::{Gradebook, Member, PEOPLE_FILE, RUBRIC_FILE, Row};
use crate::grades::readings::Regraded;
use crate::grades::record::is_selected;
use crate::grades::record::{Seeds, Student};
use crate::grades::run_state::RunState;
use crate::grades::store::Store;
use crate::grades::versions::Version;
use crate::report::summary;
use crate::runner::kit::Kit;
use crate::runner::seeds::SeedsByPart;
use crate::runner::session::{Options, PreparedKit, Work};
use crate::runner::update::{Role, StoredWork, stale_kept_work};
use crate::runner::workshop::CourseLimits;
use jiff::Timestamp;
use labs::error::CliError;
use std::collections::{BTreeMap, BTreeSet};

/// Submissions to regrade, and the conditions under which they were graded.
#[derive(Default)]
pub struct Regrade {
    /// One entry per submission, or several if its parts were submitted at different times.
    pub work: Vec<Work>,
    /// The seeds of each part.
    pub seeds: Vec<(String, Seeds)>,
    /// The last part whose solution had been released to students.
    pub solved: Option<String>,
    /// The previous results.
    previous_results: Vec<Student>,
}

impl Regrade {
    /// Loads the students' stored submissions from this grades folder.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read.
    pub fn load(store: &Store, students: &[Student]) -> Result<Regrade, CliError> {
        let mut regrade = Regrade { previous_results: students.to_vec(), ..Regrade::default() };
        for student in students {
            for (part, result) in &student.parts {
                // Report damage now, because building the kit takes minutes.
                store.load_intact_files(&result.files)?;
                regrade.seeds.push((part.clone(), result.conditions.seeds));
                regrade.solved = regrade.solved.max(result.conditions.solved.clone());
            }
            regrade.work.extend(versions(student, Role::Newest));

            for mut attempt in store.attempts(&student.id)? {
                // Skip the parts with the newest files. Their results apply to this attempt too.
                attempt.results.parts.retain(|part, earlier| {
                    student.parts.get(part).is_some_and(|newest| newest.files != earlier.files)
                });
                regrade.work.extend(versions(&attempt.results, Role::Earlier));
            }
        }
        Ok(regrade)
    }

    /// Regrades the submissions with the current kit and writes the results to `destination`, using
    /// the limits from the rubric stored there.
    ///
    /// # Errors
    /// Returns an error if none of the parts was graded before, or if the kit or the machine is at
    /// fault.
    pub fn grade(self, destination: &Store, options: Options) -> Result<Gradebook, CliError> {
        let kit = Kit::discover()?;
        self.run(destination, &kit, options.clone())?;
        kit.compare_with_releases(destination)?;
        update_kept(destination, &kit, options)?;
        EqualParts::update(destination, &kit.solution())?;
        summary::write(destination)
    }

    fn run(mut self, destination: &Store, kit: &Kit, mut options: Options) -> Result<(), CliError> {
        let is_graded = |part: &str| self.seeds.iter().any(|(graded_part, _)| graded_part == part);

        let mut parts = kit.part_names();
        parts.retain(|part| is_graded(part) && is_selected(part, &options.parts));
        if parts.is_empty() {
            return Err(CliError::usage(
                "none of these parts has been graded yet. Grade them with `cargo grade run CLASS \
                 --part PART`",
            ));
        }

        // Grade as in each part's last run, which may have lacked these submissions. The stored
        // rubric has the `--apart` of the last run of any part.
        let state = RunState::load(destination)?;
        let mut limits =
            CourseLimits::from_rubric(&destination.read_json(RUBRIC_FILE)?.unwrap_or_default());
        limits.apart &= parts.iter().any(|part| state.conditions(part).is_none());
        for part in &parts {
            let Some(conditions) = state.conditions(part) else { continue };
            self.seeds.retain(|(other, _)| other != part);
            self.seeds.push((part.clone(), conditions.seeds));
            if conditions.apart && !limits.is_apart(kit, part, conditions.seeds) {
                limits.apart = true;
            }
        }

        options.parts = parts;
        options.solved = self.solved.max(state.solved);
        let mut prepared_kit = PreparedKit::new(kit.clone(), options)?;
        prepared_kit.restrict_tests(&self.previous_results);
        prepared_kit.limits = limits;
        let seeds = SeedsByPart::reuse(self.seeds);
        let conditions = prepared_kit.all_conditions(&seeds);
        prepared_kit.grade(destination, seeds, &self.work)?;

        let mut files: BTreeMap<String, BTreeMap<_, _>> = BTreeMap::new();
        for work in self.work {
            if let Work::Stored(StoredWork { id, version, parts, role: Role::Newest }) = work {
                files
                    .entry(id)
                    .or_default()
                    .extend(parts.into_iter().map(|part| (part, version.files.clone())));
            }
        }
        Regraded { time: Timestamp::now(), conditions, files }.save(destination)
    }
}

/// Returns the stored results that are these students' own, by submission. Where teams change, the
/// other parts of such a submission are other students' work.
pub(super) fn own_results(store: &Store, rows: &[Row]) -> Result<Vec<Student>, CliError> {
    let members: Vec<Member> = store.read_json(PEOPLE_FILE)?.unwrap_or_default();
    let mut own_parts: BTreeMap<&String, BTreeSet<&String>> = BTreeMap::new();
    for row in rows {
        // If earlier work still counts, the last run may have assigned another submission.
        let assigned = members.iter().filter(|member| member.id == row.member.id);
        for member in assigned.chain([&row.member]) {
            for part in row.student.parts.keys() {
                if let Some(id) = member.submission_for(part) {
                    own_parts.entry(id).or_default().insert(part);
                }
            }
        }
    }

    let mut students = Vec::new();
    for (id, parts) in own_parts {
        if let Some(mut student) = store.student(id)? {
            student.parts.retain(|part, _| parts.contains(part));
            students.push(student);
        }
    }
    Ok(students)
}

/// Regrades the recorded work that still counts instead of a student's newest (see
/// [`keep`](crate::grades::keep)), with the same tests and seeds as the rest of the class. Its
/// files come from the grades folder, because the latest download may no longer contain them.
pub(super) fn update_kept(store: &Store, kit: &Kit, options: Options) -> Result<(), CliError> {
    let mut regrade = Regrade::default();
    let gradebook = Gradebook::load(store)?;
    for (part, kept) in gradebook.rows.iter().flat_map(|row| &row.kept) {
        if kept.is_stale && is_selected(part, &options.parts) {
            regrade.seeds.push((part.clone(), kept.seeds));
        }
    }
    if regrade.seeds.is_empty() {
        return Ok(());
    }

    regrade.work = stale_kept_work(&gradebook).into_iter().map(Work::Stored).collect();
    regrade.previous_results = store.students()?;
    regrade.solved = store.released()?;
    regrade.run(store, kit, options)
}

/// Groups a student's parts by the files that they were graded from.
fn versions(student: &Student, role: Role) -> Vec<Work> {
    let mut versions: BTreeMap<(&String, &Vec<String>), Vec<String>> = BTreeMap::new();
    for (part, result) in &student.parts {
        versions.entry((&result.files, &result.notes)).or_default().push(part.clone());
    }

    let mut work = Vec::new();
    for parts in versions.into_values() {
        let version = Version::of(&student.parts[&parts[0]]);
        work.push(Work::Stored(StoredWork { id: student.id.clone(), version, parts, role }));
    }
    work
}
