//! `cargo grade run`, `rerun` and `publish`.

use crate::cli::{PublishArguments, RerunArguments, RunArguments};
use crate::commands::diff;
use crate::commands::dry_run;
use crate::commands::regrade::{self, Regrade};
use crate::commands::staleness;
use crate::delivery::machines;
use crate::grades::gradebook::{self, Gradebook};
use crate::grades::ledger::Ledger;
use crate::grades::record::Student;
use crate::grades::record::is_selected;
use crate::grades::released::Releases;
use crate::grades::run_state::{Changes, Inputs, RunState};
use crate::grades::store::{Store, hash};
use crate::intake::{self, ClassContents, Concern, Flag};
use crate::naming;
use crate::people::{self, ClassList, MatchedClass, Rubric, Times};
use crate::runner::hidden;
use crate::runner::kit::Kit;
use crate::runner::original_tests::OriginalTests;
use crate::runner::prepared::KitArtifacts;
use crate::runner::seeds::{self, SeedsByPart};
use crate::runner::session::{Options, PreparedKit, Work};
use crate::runner::workshop::CourseLimits;
use crate::{commands::show, grades::summary};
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
    fn load(&self, rubric: &Rubric) -> Result<(Option<ClassList>, Option<Times>), CliError> {
        let people = self.people.as_ref().map(|path| ClassList::load(path, rubric)).transpose();
        let times =
            self.times.as_ref().map(|path| Times::load(path, &rubric.time_zone())).transpose();
        Ok((people.map_err(CliError::usage)?, times.map_err(CliError::usage)?))
    }
}

/// Runs `run`.
pub fn main(arguments: &RunArguments) -> Result<ExitCode, CliError> {
    grade(Kit::discover()?, arguments)
}

/// Grades a class with this kit.
pub(crate) fn grade(kit: Kit, arguments: &RunArguments) -> Result<ExitCode, CliError> {
    let mut contents = intake::find(&arguments.class).map_err(CliError::usage)?;
    let class_list_path = find_optional_file(arguments.people.as_deref(), CLASS_LIST, arguments)?;
    // Unlike the class list, times belong to one download, so they are not looked for in the grades
    // folder.
    let times = naming::find_file(&arguments.class, TIMES).map_err(CliError::usage)?;
    let files = ListPaths { people: class_list_path, times: arguments.times.clone().or(times) };
    let store = Store::planned(&arguments.out)?;
    if !arguments.dry_run {
        Store::create(&arguments.out)?;
        machines::import_seeds(&arguments.machines, &store, arguments.is_final)?;
    } else {
        machines::check_seeds(&arguments.machines, &store, arguments.is_final)?;
    }
    // Fail early: otherwise unreadable grades would not be noticed until the end of the run.
    let previous_grades = Gradebook::load(&store)?;
    let graded_students = store.students()?;
    let mut state = RunState::load(&store)?;
    state.solved = last_released_part(arguments, &graded_students)?.max(state.solved);
    if let Some(part) = state.solved.as_ref().filter(|_| state.solved != arguments.solved) {
        note!("solutions have been released up to {part}; continuing with --solved {part}");
    }
    let options = Options {
        parts: arguments.part.clone(),
        jobs: arguments.jobs,
        solved: state.solved.clone(),
        sandbox: arguments.sandbox,
    };
    let (parts, _) = options.check(&kit)?;

    let rubric_path = find_optional_file(arguments.rubric.as_deref(), RUBRIC, arguments)?;
    // If the file has been removed, the rules from the last run still apply.
    let last_rubric: Rubric = store.read_json(gradebook::RUBRIC_FILE)?.unwrap_or_default();
    // Reports errors in the rubric and the lists before the kit is built, which takes minutes.
    let mut tests = KitArtifacts::stored_tests(&kit);
    OriginalTests::from_results(&graded_students).restore(&mut tests);
    let planned_rubric = kit.rubric(&tests, rubric_path.as_deref(), last_rubric.clone())?;
    let (roster, matches) =
        match_submissions(&mut contents, &files, &planned_rubric, &kit, &parts)?;
    // A real run compares every version with the solutions once it is graded.
    let mut released = Releases::load(&store)?;
    released.add(&kit, state.solved.as_deref());
    let released = released.parts().filter(|part| arguments.dry_run && parts.contains(part));
    let hashes = inspect(&mut contents, &kit, &Vec::from_iter(released.cloned()));
    if arguments.dry_run {
        // By this point, every check that could abort a real run has passed.
        dry_run::print(&contents, &matches, &kit.student_files, &planned_rubric, &parts);
        return Ok(ExitCode::SUCCESS);
    }

    // The grades of an earlier kit have no ledger yet.
    Ledger::record(&store, &previous_grades.rows)?;

    // From here on, the grades say that they are incomplete, however this run ends.
    summary::keep_baseline(&store)?;
    state.unfinished.extend(parts.clone());
    state.save(&store)?;
    summary::write(&store)?;

    let mut prepared_kit = PreparedKit::new(kit.clone(), options.clone())?;
    prepared_kit.restrict_tests(&graded_students);
    let tests = &prepared_kit.artifacts.listed_tests;
    let mut rubric = prepared_kit.kit.rubric(tests, rubric_path.as_deref(), last_rubric)?;
    rubric.apart |= arguments.apart;
    prepared_kit.limits = CourseLimits::from_rubric(&rubric);
    let count = rubric.seeds.unwrap_or(SEEDS);
    let seeds = match arguments.is_final {
        true => SeedsByPart::secret(&prepared_kit.kit, &store, count)?,
        false => SeedsByPart::public(&prepared_kit.kit, count),
    };
    if let Some(roster) = roster {
        rubric.semicolons = roster.semicolons;
    }

    let submissions =
        machines::select_submissions(&arguments.machines, &store, contents.submissions.clone())?;
    let ids: Vec<String> = submissions.iter().map(|submission| submission.id.clone()).collect();
    let [rubric_input, people_input] =
        [&rubric_path, &files.people].map(|path| path.as_deref().map(staleness::absolute));
    let lists = [(rubric_path, RUBRIC), (files.people, CLASS_LIST), (files.times, TIMES)];
    let lists = lists.map(|(path, name)| path.unwrap_or_else(|| arguments.class.join(name)));
    let lists = [&lists[..], &[prepared_kit.kit.root.join(starter::course::PATH)]].concat();
    state.inputs = Inputs::record(&arguments.class, hashes, &lists);
    state.inputs.rubric = rubric_input;
    state.inputs.people = people_input;
    state.changes = Changes::default();
    for part in &parts {
        state.plan(
            part,
            prepared_kit.conditions(part, &seeds),
            &prepared_kit.artifacts.tests(),
            &ids,
        );
    }
    state.save(&store)?;
    Gradebook::save_class(&store, &rubric, &matches, &contents.submissions, &parts)?;
    summary::write(&store)?;

    prepared_kit.grade(&store, seeds, &Vec::from_iter(submissions.into_iter().map(Work::New)))?;
    Releases::compare(&store, &kit)?;
    regrade::update_kept(&store, Options { parts: parts.clone(), ..options })?;
    RunState::finish(&store, &parts)?;
    diff::report(&store, &summary::write(&store)?, &summary::take_baseline(&store)?);
    Ok(ExitCode::SUCCESS)
}

/// Sets the submissions' flags, and returns the hashes of their lab files.
fn inspect(
    contents: &mut ClassContents,
    kit: &Kit,
    released: &[String],
) -> BTreeMap<String, String> {
    let mut hashes = BTreeMap::new();
    for submission in &mut contents.submissions {
        let extracted = submission.inspect(&kit.student_files);
        if let Some(note) = &extracted.attempt_note {
            note!("{}: {note}", submission.id);
        }
        for part in released.iter().filter(|part| kit.is_solution(part, &extracted.files)) {
            let message = "The newest code is the released solution.".to_owned();
            submission.flags.push(Flag { message, concern: Concern::Solution(part.clone()) });
        }
        hashes.insert(submission.id.clone(), hash(&extracted.files));
    }
    hashes
}

/// Matches submissions to students, and prints notes about anything unusual in the class.
fn match_submissions(
    contents: &mut ClassContents,
    list_paths: &ListPaths,
    rubric: &Rubric,
    kit: &Kit,
    parts: &[String],
) -> Result<(Option<ClassList>, MatchedClass), CliError> {
    for note in &rubric.notes {
        note!("{note}");
    }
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
        note!(
            "the platform's timestamps have no time zone, so they are interpreted in this \
             machine's local time. To set the course's time zone, add a line such as `zone = \
             \"Europe/Berlin\"` to {RUBRIC}"
        );
    }
    let (mut roster, times) = list_paths.load(rubric)?;
    if let Some(roster) = &mut roster {
        roster.prepare_for(parts).map_err(CliError::usage)?;
    }
    if let Some(times) = times {
        let owners = people::link(roster.as_ref(), &contents.submissions);
        contents.notes.extend(times.apply(&mut contents.submissions, &owners));
    }
    if !rubric.deadlines.is_empty() {
        for submission in &mut contents.submissions {
            contents.notes.extend(submission.find_time_inside(&kit.student_files));
        }
    }
    // The times decide which of a team's submissions counts.
    let matches = people::link(roster.as_ref(), &contents.submissions);
    let list_notes =
        roster.iter().flat_map(|roster| roster.notes.iter().chain(&roster.deadline_notes));
    for note in contents.notes.iter().chain(list_notes).chain(&matches.notes) {
        note!("{note}");
    }
    Ok((roster, matches))
}

/// Returns the last part whose solution has been released. An earlier run's `--solved` still
/// applies, because a release cannot be undone.
///
/// # Errors
/// Returns an error if this run would replace final grades with grades based on public seeds.
pub fn last_released_part(
    arguments: &RunArguments,
    graded_students: &[Student],
) -> Result<Option<String>, CliError> {
    let mut solved = arguments.solved.clone();
    for (part, result) in graded_students.iter().flat_map(|student| &student.parts) {
        if result.conditions.seeds.secret
            && !arguments.is_final
            && is_selected(part, &arguments.part)
        {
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
    let mut students = BTreeMap::new();
    for name in &arguments.students {
        show::student(&store, name)?;
        for id in show::row(&store, name)?.member.submissions() {
            students.extend(store.student(id)?.map(|student| (id.clone(), student)));
        }
    }
    let students: Vec<Student> = students.into_values().collect();
    let options =
        Options { parts: arguments.part.clone(), sandbox: arguments.sandbox, ..Options::default() };
    let before = summary::load_previous(&store)?;
    diff::report(&store, &Regrade::load(&store, &students)?.grade(&store, options)?, &before);
    Ok(ExitCode::SUCCESS)
}

/// Runs `publish`: reveals a final run's failure reasons and seeds, hidden results and secret tests.
pub fn publish(arguments: &PublishArguments) -> Result<ExitCode, CliError> {
    let store = Store::open(&arguments.grades.grades)?;
    let rubric: Rubric = store.read_json(gradebook::RUBRIC_FILE)?.unwrap_or_default();

    let parts = seeds::publish(&store, &arguments.part)?;
    // Students may still be working on a part without a final run, so it must be named.
    let prefixes = if arguments.part.is_empty() { &parts } else { &arguments.part };
    let tests = hidden::publish(&store, &rubric, prefixes)?;
    if parts.is_empty() && tests.is_empty() {
        return Err(CliError::usage(
            "nothing to publish: only `cargo grade run --final` uses secret seeds, and these parts \
             have none. To publish the hidden tests of another run, name their part with --part",
        ));
    }
    staleness::check(&store, None)?;
    summary::warn(&summary::write(&store)?);

    let reports = store.path.join("reports");
    if !parts.is_empty() {
        say!("The reports in {} now include the seeds of {}.", reports.display(), parts.join(", "));
    }
    if tests.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    say!("The reports in {} now show {}.", reports.display(), Vec::from_iter(tests).join(", "));
    if let Some(path) = hidden::write_secret_tests(&store, &Kit::discover()?)? {
        say!(
            "Send {} to your students. With `cargo labs add-tests FILE`, they can replay failures \
             of the secret tests.",
            path.display()
        );
    }
    Ok(ExitCode::SUCCESS)
}
