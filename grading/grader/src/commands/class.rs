//! `cargo grade run` and `rerun`.
//!
//! `run` grades a downloaded class. It first reads and checks all inputs (`Run::plan`), and only
//! then builds and grades (`Run::execute`). `rerun` grades stored submissions again.

use crate::cli::{RerunArguments, RunArguments};
use crate::commands::course_files;
use crate::commands::diff;
use crate::commands::dry_run;
use crate::commands::regrade::{self, Regrade};
use crate::delivery::machines;
use crate::grades::backdated;
use crate::grades::equal_parts::EqualParts;
use crate::grades::gradebook::{self, Gradebook};
use crate::grades::ledger::Ledger;
use crate::grades::lock::Lock;
use crate::grades::lookup::Lookup;
use crate::grades::record::Student;
use crate::grades::released::Releases;
use crate::grades::run_notes::RunNotes;
use crate::grades::run_state::{Changes, Inputs, RunState};
use crate::grades::store::{Store, hash};
use crate::intake::{self, ClassContents, Concern, Flag, KnownNames, Submission};
use crate::naming;
use crate::people::{self, ClassList, MatchedClass, Rubric, Times};
use crate::report::staleness;
use crate::report::summary;
use crate::runner::kit::Kit;
use crate::runner::original_tests::OriginalTests;
use crate::runner::prepared::KitArtifacts;
use crate::runner::seeds::{self, SeedsByPart};
use crate::runner::session::{Options, PreparedKit, Work};
use crate::runner::workshop::CourseLimits;
use crate::say::FULL_LIST;
use labs::error::CliError;
use scenario::last_result::SEEDS;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Names of a class's optional files.
pub(super) const CLASS_LIST: &str = "class.csv";
pub(super) const RUBRIC: &str = "rubric.toml";
const TIMES: &str = "times.csv";

/// The paths of the class list and the list of times.
struct ListPaths {
    people: Option<PathBuf>,
    times: Option<PathBuf>,
}

impl ListPaths {
    /// Finds the lists: on the command line, or else under their usual names.
    fn find(arguments: &RunArguments) -> Result<ListPaths, CliError> {
        let people = find_optional_file(arguments.people.as_deref(), CLASS_LIST, arguments)?;
        // Unlike the class list, times belong to one download, so they are not looked for in the
        // grades folder.
        let times = naming::find_file(&arguments.class, TIMES).map_err(CliError::usage)?;
        Ok(ListPaths { people, times: arguments.times.clone().or(times) })
    }

    fn load(&self, rubric: &Rubric) -> Result<(Option<ClassList>, Option<Times>), CliError> {
        let people = self.people.as_ref().map(|path| ClassList::load(path, rubric)).transpose();
        let times =
            self.times.as_ref().map(|path| Times::load(path, &rubric.time_zone())).transpose();
        Ok((people.map_err(CliError::usage)?, times.map_err(CliError::usage)?))
    }
}

/// Runs `run`.
pub fn main(arguments: &RunArguments) -> Result<ExitCode, CliError> {
    let kit = Kit::discover()?;
    let store = Store::planned(&arguments.out)?;
    if !arguments.allow_missing {
        course_files::ensure_present(&store, &kit)?;
    } else if let Some(missing) = course_files::describe_missing(&store, &kit)? {
        note!("{missing}");
    }
    grade(kit, arguments)
}

/// Grades a class with this kit.
pub(crate) fn grade(kit: Kit, arguments: &RunArguments) -> Result<ExitCode, CliError> {
    let run = Run::plan(kit, arguments)?;
    let notes = run.notes();
    run.print_notes(&notes);
    if arguments.dry_run {
        // By this point, every check that could abort a real run has passed.
        dry_run::print(
            &run.contents,
            &run.matches,
            &run.kit.student_files,
            &run.rubric,
            &run.parts,
            &run.store,
        )?;
    } else {
        run.execute(notes)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// A run whose inputs have been read and checked.
struct Run<'a> {
    arguments: &'a RunArguments,
    kit: Kit,
    store: Store,
    /// `None` in a dry run.
    _lock: Option<Lock>,
    state: RunState,
    options: Options,
    /// The parts to grade.
    parts: Vec<String>,

    /// The grades, the results and the rubric as the last run left them.
    previous_grades: Gradebook,
    graded_students: Vec<Student>,
    last_rubric: Rubric,

    rubric_path: Option<PathBuf>,
    /// The rubric, for the tests that are known without building the kit.
    rubric: Rubric,
    list_paths: ListPaths,
    roster: Option<ClassList>,
    contents: ClassContents,
    matches: MatchedClass,
    /// The hash of each submission's lab files.
    hashes: BTreeMap<String, String>,
}

impl Run<'_> {
    /// Reads all inputs, so that errors are reported before the kit is built, which takes minutes.
    fn plan(kit: Kit, arguments: &RunArguments) -> Result<Run<'_>, CliError> {
        let mut contents = find_submissions(arguments)?;
        let list_paths = ListPaths::find(arguments)?;

        // Open the grades folder, and read what earlier runs have stored.
        let (store, lock) = open_store(arguments)?;
        let previous_grades = Gradebook::load(&store)?;
        let graded_students = store.students()?;
        let mut state = RunState::load(&store)?;

        // Continue with the solutions that have been released, even without --solved.
        state.solved = last_released_part(arguments, &kit, &graded_students)?.max(state.solved);
        if let Some(part) = &state.solved
            && state.solved != arguments.solved
        {
            note!("solutions have been released up to {part}; continuing with --solved {part}");
        }
        let options = Options {
            parts: arguments.part.clone(),
            jobs: arguments.jobs,
            solved: state.solved.clone(),
            sandbox: arguments.sandbox,
        };
        let (parts, _) = options.check(&kit)?;

        // Read the rubric. Without it and a course file, the rules from the last run still apply.
        let rubric_path = find_optional_file(arguments.rubric.as_deref(), RUBRIC, arguments)?;
        let mut last_rubric: Rubric = store.read_json(gradebook::RUBRIC_FILE)?.unwrap_or_default();
        course_files::track_removed_tests(&mut state, &mut last_rubric, &kit);
        let mut tests = KitArtifacts::stored_tests(&kit);
        OriginalTests::from_results(&graded_students).restore(&mut tests);
        let rubric = kit.rubric(&tests, rubric_path.as_deref(), last_rubric.clone())?;
        let (roster, matches) =
            match_submissions(&mut contents, &list_paths, &rubric, &kit, &parts)?;

        // Read the submissions. Only a dry run compares them with the released solutions here. A
        // real run compares every version once it is graded.
        let mut releases = Releases::load(&store)?;
        releases.add(&kit.student_files, state.solved.as_deref());
        let mut compared_parts = Vec::new();
        if arguments.dry_run {
            compared_parts.extend(releases.parts().filter(|part| parts.contains(part)).cloned());
        }
        for submission in &mut contents.submissions {
            backdated::correct_time(submission, &store, &kit.student_files)?;
        }
        let hashes = inspect(&mut contents, &kit, &compared_parts);

        Ok(Run {
            arguments,
            kit,
            store,
            _lock: lock,
            state,
            options,
            parts,
            previous_grades,
            graded_students,
            last_rubric,
            rubric_path,
            rubric,
            list_paths,
            roster,
            contents,
            matches,
            hashes,
        })
    }

    /// Returns the notes on how the inputs were interpreted, those about the whole class first.
    fn notes(&self) -> Vec<String> {
        let mut notes = self.missing_inputs();
        notes.extend(self.rubric.notes.clone());
        if let Some(roster) = &self.roster {
            notes.extend(roster.deadline_notes.iter().chain(&roster.notes).cloned());
        }
        notes.extend(self.matches.notes.iter().chain(&self.contents.notes).cloned());
        notes
    }

    /// Prints the first notes. A dry run writes no page for the others, so it prints all.
    fn print_notes(&self, notes: &[String]) {
        const MAX_NOTES: usize = 20;
        let count = if self.arguments.dry_run { notes.len() } else { MAX_NOTES };
        for note in notes.iter().take(count) {
            note!("{note}");
        }
        if notes.len() > count {
            note!("and {} more; staff.html will show all notes", notes.len() - count);
        }
    }

    /// Stores the notes for `staff.html`, with the details that only a dry run prints.
    fn save_notes(&self, mut notes: Vec<String>) -> Result<(), CliError> {
        if !self.matches.details.is_empty() {
            let details = self.matches.details.join("\n");
            notes.push(format!("The details that --dry-run lists:{FULL_LIST}{details}"));
        }
        let ids = self.contents.submissions.iter().map(|submission| submission.id.clone());
        RunNotes::new(notes, &self.parts, &ids.collect()).save(&self.store)
    }

    /// Grades the submissions, and writes and prints the grades.
    fn execute(mut self, notes: Vec<String>) -> Result<(), CliError> {
        self.mark_unfinished()?;

        // Build the kit, and read the rubric again for the tests that it actually contains.
        let mut prepared_kit = PreparedKit::new(self.kit.clone(), self.options.clone())?;
        prepared_kit.restrict_tests(&self.graded_students);
        let tests = &prepared_kit.artifacts.listed_tests;
        let mut rubric =
            self.kit.rubric(tests, self.rubric_path.as_deref(), self.last_rubric.clone())?;
        rubric.apart |= self.arguments.apart;
        rubric.dropped.extend(self.state.removed_tests.clone());
        if let Some(roster) = &self.roster {
            rubric.semicolons = roster.semicolons;
        }
        prepared_kit.limits = CourseLimits::from_rubric(&rubric);
        let seeds = self.select_seeds(&rubric)?;

        // Record what this machine is about to grade, so that the grades show it as pending.
        let class = self.contents.submissions.clone();
        let submissions =
            machines::select_submissions(&self.arguments.machines, &self.store, class)?;
        self.save_plan(&prepared_kit, &seeds, &submissions)?;
        self.save_notes(notes)?;
        let Run { store, kit, options, parts, contents, matches, .. } = self;
        Gradebook::save_class(&store, &rubric, &matches, &contents.submissions, &parts)?;
        summary::write(&store)?;

        // Grade the submissions, and then the earlier work that still counts instead of them.
        let work: Vec<Work> = submissions.into_iter().map(Work::New).collect();
        prepared_kit.grade(&store, seeds, &work)?;
        kit.compare_with_releases(&store)?;
        if !self.arguments.is_exam {
            EqualParts::add_parts(&store, &parts, &matches)?;
            EqualParts::update(&store, &kit.solution())?;
        }
        regrade::update_kept(&store, &kit, Options { parts: parts.clone(), ..options })?;

        RunState::finish(&store, &parts)?;
        let gradebook = summary::write(&store)?;
        let before = summary::take_baseline(&store)?;
        diff::report(&store, &gradebook, &before);
        Ok(())
    }

    /// Names the files that the last run had and this one lacks.
    fn missing_inputs(&self) -> Vec<String> {
        let mut notes = Vec::new();
        let Inputs { rubric, people, .. } = &self.state.inputs;
        if let Some(path) = rubric
            && self.rubric_path.is_none()
            && self.kit.course.is_some()
        {
            notes.push(format!("no rubric found; the previous run used {}", path.display()));
        }
        if let Some(path) = people
            && self.list_paths.people.is_none()
        {
            notes.push(format!("no class list found; the previous run used {}", path.display()));
        }

        let path = self.store.path.join(seeds::FILE);
        let mut results = self.graded_students.iter().flat_map(|student| student.parts.values());
        if results.any(|result| result.conditions.seeds.secret) && !path.exists() {
            notes.push(format!("{} is missing, so a final run draws new seeds", path.display()));
        }
        notes
    }

    fn select_seeds(&self, rubric: &Rubric) -> Result<SeedsByPart, CliError> {
        let count = rubric.seeds.unwrap_or(SEEDS);
        if !self.arguments.is_final {
            return Ok(SeedsByPart::public(&self.kit, count));
        }

        // Seeds that machines share have their own count.
        let machines = &self.arguments.machines;
        if rubric.seeds.is_some() && machines.seeds.is_none() && machines.shard.is_none() {
            seeds::set_count(&self.store, &self.parts, count)?;
        }
        SeedsByPart::secret(&self.kit, &self.store, count)
    }

    /// Saves the current grades, and marks them as incomplete until the run has finished.
    fn mark_unfinished(&mut self) -> Result<(), CliError> {
        // Record the work that counts so far. The grades of an earlier kit have no ledger yet.
        Ledger::record(&self.store, &self.previous_grades.rows)?;
        summary::keep_baseline(&self.store)?;

        self.state.unfinished.extend(self.parts.clone());
        self.state.save(&self.store)?;
        summary::write(&self.store)?;
        Ok(())
    }

    /// Stores the run's inputs, and the results that it is expected to produce.
    fn save_plan(
        &mut self,
        prepared_kit: &PreparedKit,
        seeds: &SeedsByPart,
        submissions: &[Submission],
    ) -> Result<(), CliError> {
        // A file that does not exist is recorded under its usual name, so that adding it later
        // makes the grades stale.
        let class = &self.arguments.class;
        let mut lists = vec![
            self.list_paths.times.clone().unwrap_or_else(|| class.join(TIMES)),
            self.kit.root.join(starter::course::PATH),
        ];
        for (path, name) in [(&self.rubric_path, RUBRIC), (&self.list_paths.people, CLASS_LIST)] {
            match path {
                Some(path) => lists.push(path.clone()),
                None => lists.extend([class.join(name), self.store.path.join(name)]),
            }
        }
        self.state.inputs = Inputs {
            rubric: self.rubric_path.as_deref().map(staleness::absolute),
            people: self.list_paths.people.as_deref().map(staleness::absolute),
            grades: self.store.path.canonicalize().ok().as_deref().map(staleness::absolute),
            ..Inputs::record(class, self.hashes.clone(), &lists)
        };
        self.state.changes = Changes::default();
        self.state.names.record(&self.contents.submissions);

        let ids: Vec<String> = submissions.iter().map(|submission| submission.id.clone()).collect();
        let tests = prepared_kit.artifacts.tests();
        for part in &self.parts {
            self.state.plan(part, prepared_kit.conditions(part, seeds), &tests, &ids);
        }
        self.state.save(&self.store)
    }
}

fn find_submissions(arguments: &RunArguments) -> Result<ClassContents, CliError> {
    // Machines divide a class by its IDs, so they must agree whatever each has graded before.
    let known = match arguments.machines.shard {
        Some(_) => KnownNames::default(),
        None => RunState::load(&Store::planned(&arguments.out)?)?.names,
    };
    intake::find_again(&arguments.class, &known).map_err(CliError::usage)
}

/// Creates and locks the grades folder, and imports the shared seeds. A dry run only checks that it
/// could.
fn open_store(arguments: &RunArguments) -> Result<(Store, Option<Lock>), CliError> {
    let store = Store::planned(&arguments.out)?;
    if arguments.dry_run {
        machines::check_seeds(&arguments.machines, &store, arguments.is_final)?;
        return Ok((store, None));
    }

    Store::create(&arguments.out)?;
    let lock = Lock::acquire(&store.path);
    machines::import_seeds(&arguments.machines, &store, arguments.is_final)?;
    Ok((store, Some(lock)))
}

/// Sets the submissions' flags, including one for each `released` part whose solution a submission
/// contains. Returns the hash of each submission's lab files, by ID.
fn inspect(
    contents: &mut ClassContents,
    kit: &Kit,
    released: &[String],
) -> BTreeMap<String, String> {
    let mut hashes = BTreeMap::new();
    for submission in &mut contents.submissions {
        let extracted = submission.inspect(&kit.student_files);
        for note in extracted.staff_notes() {
            contents.notes.push(format!("{}: {note}", submission.id));
        }
        for part in released.iter().filter(|part| kit.is_solution(part, &extracted.files)) {
            let message = "The newest code is the released solution.".to_owned();
            submission.flags.push(Flag::new(message, Concern::Solution(part.clone())));
        }
        hashes.insert(submission.id.clone(), hash(&extracted.files));
    }
    hashes
}

/// Matches submissions to students, and notes anything unusual in the class.
fn match_submissions(
    contents: &mut ClassContents,
    list_paths: &ListPaths,
    rubric: &Rubric,
    kit: &Kit,
    parts: &[String],
) -> Result<(Option<ClassList>, MatchedClass), CliError> {
    // Interpret the platform's local times in the course's time zone.
    let zone = rubric.time_zone();
    let mut has_local_times = false;
    for submission in &mut contents.submissions {
        has_local_times |= submission.set_zone(&zone);
    }
    if has_local_times
        && rubric.zone.is_none()
        && !rubric.deadlines.is_empty()
        && !rubric.notes.iter().any(|note| note.contains("time zone"))
    {
        contents.notes.push(format!(
            "the platform's timestamps have no time zone, so they are interpreted in this \
             machine's local time. To set the course's time zone, add a line such as `zone = \
             \"Europe/Berlin\"` to {RUBRIC}"
        ));
    }

    // A mistake in the rubric can explain one in a list, so an error must not hide its notes.
    let (mut roster, times) = list_paths.load(rubric).inspect_err(|_| {
        for note in &rubric.notes {
            note!("{note}");
        }
    })?;
    if let Some(roster) = &mut roster {
        roster.prepare_for(parts).map_err(CliError::usage)?;
    }

    // Take the submission times from the list, or else from a repository inside the submission.
    let mut time_details = Vec::new();
    if let Some(times) = times {
        let owners = people::link(roster.as_ref(), &contents.submissions);
        let notes = times.apply(&mut contents.submissions, &owners);
        contents.notes.extend(notes.shown);
        time_details = notes.details;
    }
    if !rubric.deadlines.is_empty() {
        for submission in &mut contents.submissions {
            contents.notes.extend(submission.find_time_inside(&kit.student_files));
        }
    }

    // Match last, because the times decide which of a team's submissions counts.
    let mut matches = people::link(roster.as_ref(), &contents.submissions);
    matches.details.extend(time_details);
    Ok((roster, matches))
}

/// Returns the last part whose solution has been released. An earlier run's `--solved` still
/// applies, because a release cannot be undone.
///
/// # Errors
/// Returns an error if this run would replace final grades with grades based on public seeds.
pub fn last_released_part(
    arguments: &RunArguments,
    kit: &Kit,
    graded_students: &[Student],
) -> Result<Option<String>, CliError> {
    let parts = kit.select_parts(&arguments.part)?;
    let mut solved = arguments.solved.clone();
    for (part, result) in graded_students.iter().flat_map(|student| &student.parts) {
        if result.conditions.seeds.secret && !arguments.is_final && parts.contains(part) {
            return Err(CliError::usage(format!(
                "{} contains final grades for {part}, which this run would replace. Add --final, \
                 grade other parts with --part, or choose a different folder with --out",
                arguments.out.display()
            )));
        }
        solved = solved.max(result.conditions.solved.clone());
    }
    Ok(solved)
}

/// Returns the file given on the command line, or else the file with this name next to the
/// submissions or in the grades folder.
fn find_optional_file(
    explicit_path: Option<&Path>,
    name: &str,
    arguments: &RunArguments,
) -> Result<Option<PathBuf>, CliError> {
    if let Some(explicit_path) = explicit_path {
        return Ok(Some(explicit_path.to_owned()));
    }
    let next_to_submissions = naming::find_file(&arguments.class, name).map_err(CliError::usage)?;
    if next_to_submissions.is_some() {
        Ok(next_to_submissions)
    } else {
        naming::find_file(&arguments.out, name).map_err(CliError::usage)
    }
}

/// Runs `rerun`: regrades the stored submissions of these students with the same seeds.
pub fn rerun(arguments: &RerunArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let current = Gradebook::load(&store)?;
    let lookup = Lookup::new(&store, &current)?;
    let mut rows = Vec::new();
    for name in &arguments.students {
        let positions = lookup.find(name, None)?;
        let named = positions.iter().map(|position| &current.rows[*position]);
        if named.clone().all(|row| row.student.parts.is_empty()) {
            return Err(CliError::usage(format!("{name} has no graded submission")));
        }
        rows.extend(named.cloned());
    }
    let students = regrade::own_results(&store, &rows)?;
    course_files::complete_kit(&store)?;

    let options =
        Options { parts: arguments.part.clone(), sandbox: arguments.sandbox, ..Options::default() };
    let before = summary::load_previous(&store)?;
    let gradebook = Regrade::load(&store, &students)?.grade(&store, options)?;
    diff::report(&store, &gradebook, &before);
    Ok(ExitCode::SUCCESS)
}
