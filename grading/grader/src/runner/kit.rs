//! The kit used to grade submissions. It consists of the starter, into which a student's files are
//! copied, and the reference solution, which must pass first.
//!
//! The *starter* is the workspace that students get, with stubs in place of the solution. A
//! *bundle* is a copy of the grader that runs on a course platform; it has a pregenerated starter,
//! and only the released solutions.

use crate::comparison::Solution;
use crate::grades::record::is_selected;
use crate::grades::released::Releases;
use crate::grades::store::Store;
use crate::runner::stand_in::StandIn;
use crate::runner::version;
use anyhow::Context;
use labs::error::CliError;
use labs::files::{self, Files};
use labs::graded::RAFT_DIR;
use labs::student_files::{OWN_CORE, PYTHON_CORE, StudentFiles};
use labs::targets::Workspace;
use scenario::RaftMode;
use scenario::line::Listed;
use starter::course::secret::{self, SecretTest};
use starter::course::{self, Course, Rubric};
use starter::{Handout, paper};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The folder that holds the pregenerated starter in a bundle (`cargo grade bundle`). A bundle has
/// no solution to generate a starter from.
pub const BUNDLED_STARTER_DIR: &str = "starter";

/// The program that is built from a submission to grade labs 2 and 4.
pub const CORES_PATH: &str = "raft/explore/examples/cores.rs";

/// The kit that a test has chosen for all commands of its process. The program never sets it.
pub static PRELOADED: OnceLock<Kit> = OnceLock::new();

/// A course's kit.
#[derive(Clone, Debug)]
pub struct Kit {
    /// The root of the course tree.
    pub root: PathBuf,
    /// The course, if it has a course file. A bundle has none.
    pub course: Option<Course>,
    /// The Raft that the starter's tests require, and that the solution implements.
    pub raft: RaftMode,
    /// The course's secret tests, which are added to the starter for grading.
    pub secret_tests: Vec<SecretTest>,
    /// The starter with all parts of the kit, without solutions.
    pub starter: Files,
    /// The source of the program [`CORES_PATH`], which is added to the starter.
    pub cores: Files,
    /// The files that students write, by part.
    pub student_files: StudentFiles,
    /// The solution's version of these files. A bundle has only the released ones.
    pub reference: Files,
    /// The solution in Python. A bundle has only its released parts, if any.
    pub python_reference: Option<Vec<u8>>,
    /// The solution for the other Raft, in both languages. It only serves to recognize copies.
    pub other_solution: Files,
    /// A hash of everything that affects a run, except student code.
    pub version: String,
    /// `None`, except in the grader's own tests.
    pub stand_in: Option<&'static StandIn>,
}

impl Kit {
    /// Loads the kit of the workspace that contains the current directory.
    ///
    /// # Errors
    /// Returns an error if this is not a course tree or the tree is damaged.
    pub fn discover() -> Result<Kit, CliError> {
        match PRELOADED.get() {
            Some(kit) => Ok(kit.clone()),
            None => Kit::load(&Workspace::current()?.root),
        }
    }

    /// Loads the kit of the course at `root`.
    ///
    /// # Errors
    /// See [`Kit::discover`].
    pub fn load(root: &Path) -> Result<Kit, CliError> {
        Kit::load_for(root, Course::load(root).map_err(CliError::usage)?)
    }

    fn load_for(root: &Path, course: Option<Course>) -> Result<Kit, CliError> {
        let bundled = root.join(BUNDLED_STARTER_DIR);
        // An instructor may keep a clone of the starter in the checkout.
        let is_bundle = bundled.is_dir() && !root.join(labs::student_files::PATH).exists();
        let student_files =
            StudentFiles::load(if is_bundle { &bundled } else { root }).map_err(CliError::usage)?;
        let kit_files = paper::kit_files(root, RaftMode::default()).map_err(CliError::usage)?;
        let starter = if is_bundle {
            files::paths_below(&bundled).and_then(|paths| files::read(&bundled, paths))
        } else {
            let raft = course.as_ref().map(|course| course.raft).unwrap_or_default();
            let handout = Handout { raft, ..Handout::default() };
            starter::generate_from(kit_files.clone(), student_files.clone(), &handout)
        };
        let starter = starter.map_err(CliError::usage)?;
        // A bundle has no course file, so only its starter knows.
        let raft = paper::mode_of(&starter);

        let cores = files::read(root, [CORES_PATH.to_owned()])?;
        let (mut reference, other_solution) = if is_bundle {
            (files::read(root, solution_paths(&student_files))?, Files::new())
        } else {
            solutions(&kit_files, &student_files, raft).map_err(CliError::usage)?
        };
        let python_reference = reference.remove(PYTHON_CORE);

        let mut secret_tests = secret::load(root, &student_files).map_err(CliError::usage)?;
        if let Some(course) = &course {
            secret_tests.retain(|test| course.parts.contains(&test.listed.part));
        }

        let version = version::of(root, &kit_files, &starter, &cores, &secret_tests)?;
        let root = root.to_owned();
        Ok(Kit {
            root,
            course,
            raft,
            secret_tests,
            starter,
            cores,
            student_files,
            reference,
            python_reference,
            other_solution,
            version,
            stand_in: None,
        })
    }

    /// Returns the kit as it is without a course file and secret tests.
    ///
    /// # Errors
    /// Returns an error if the kit's files cannot be read.
    pub fn without_course(self) -> Result<Kit, CliError> {
        let is_default = self.raft == RaftMode::default();
        let kit = if is_default { self } else { Kit::load_for(&self.root, None)? };
        Ok(kit.without_rules()?)
    }

    /// Returns the kit for the course's Raft, without its grading rules and secret tests.
    pub(crate) fn without_rules(mut self) -> anyhow::Result<Kit> {
        self.course = None;
        self.remove_secret_tests()?;
        Ok(self)
    }

    /// Returns the handout that the starter is generated from.
    pub(crate) fn handout(&self) -> Handout<'static> {
        Handout { raft: self.raft, ..Handout::default() }
    }

    /// Fails if a grades folder is for another Raft, whose tests and points differ.
    ///
    /// - Choice: such a folder is never regraded.
    /// - Reason: a run replaces only some results, and keeps the tests of a class's first run.
    /// - Rejected: treating it as any other change of the kit, which would mix the two Rafts.
    pub(crate) fn ensure_same_raft(&self, store: &Store) -> Result<(), CliError> {
        let Some(graded) = store.raft()?.filter(|graded| *graded != self.raft) else {
            return Ok(());
        };
        Err(CliError::usage(format!(
            "cannot use these grades: they are for `raft = \"{graded}\"`, but this checkout has \
             `raft = \"{}\"`, whose tests differ. Restore the setting in {}, or grade the class \
             into a new folder with `cargo grade run CLASS --out FOLDER`",
            self.raft,
            course::PATH
        )))
    }

    /// Fails if a name stands only for parts that the course's Raft cannot have.
    pub(crate) fn check_part(&self, prefix: &str) -> Result<(), CliError> {
        let parts = self.student_files.parts.iter().map(|part| &part.lab);
        let mut named = parts.filter(|part| part.starts_with(prefix));
        let supported = named.clone().find(|part| self.raft.has_part(part));
        let Some(part) = supported.or_else(|| named.next()) else { return Ok(()) };
        paper::check_part(self.raft, part)
            .map_err(|error| CliError::usage(format!("{error}. Choose another part")))
    }

    /// Removes the secret tests, for an autograder that students can read.
    pub(crate) fn remove_secret_tests(&mut self) -> anyhow::Result<()> {
        self.secret_tests.clear();
        let kit_files = paper::kit_files(&self.root, RaftMode::default())?;
        self.version = version::of(&self.root, &kit_files, &self.starter, &self.cores, &[])?;
        Ok(())
    }

    /// Returns the course's parts whose names start with one of these prefixes. Without any,
    /// returns those that are graded by default.
    ///
    /// # Errors
    /// Returns an error if a prefix matches no part of the course.
    pub fn select_parts(&self, prefixes: &[String]) -> Result<Vec<String>, CliError> {
        for prefix in prefixes {
            self.check_part(prefix)?;
        }
        let Some(course) = &self.course else { return self.student_files.select_parts(prefixes) };
        for prefix in prefixes {
            if !course.parts.iter().any(|part| part.starts_with(prefix)) {
                return Err(CliError::usage(format!(
                    "unknown part `{prefix}`; the parts in {} are {}",
                    course::PATH,
                    course.parts.join(", ")
                )));
            }
        }
        Ok(course.parts.iter().filter(|part| is_selected(part, prefixes)).cloned().collect())
    }

    /// Returns the grading rules for these tests: the course's, overridden by the rubric at `path`.
    /// If neither file exists, `fallback` applies.
    ///
    /// # Errors
    /// Returns an error if the rubric is invalid.
    pub fn rubric(
        &self,
        tests: &[Listed],
        path: Option<&Path>,
        fallback: Rubric,
    ) -> Result<Rubric, CliError> {
        let rubric = match (&self.course, path) {
            (Some(course), _) => course.rubric_for(tests, path),
            (None, Some(path)) => Rubric::load(path, tests),
            (None, None) => Ok(fallback),
        };
        let mut rubric = rubric.map_err(CliError::usage)?;
        rubric.parts = self.part_names();
        self.hide_secret_tests(&mut rubric);
        if let Some(path) = path {
            rubric.notes.extend(self.describe_differences(&rubric, tests, path)?);
        }
        Ok(rubric)
    }

    pub(crate) fn hide_secret_tests(&self, rubric: &mut Rubric) {
        for test in &self.secret_tests {
            rubric.secret.insert(test.listed.name.clone());
            rubric.hidden.insert(test.listed.name.clone());
        }
    }

    /// Returns a note if a rubric changes what the starter has told students.
    fn describe_differences(
        &self,
        rubric: &Rubric,
        tests: &[Listed],
        path: &Path,
    ) -> anyhow::Result<Option<String>> {
        let settings = match &self.course {
            Some(course) => rubric.differences(&course.rubric_for(tests, None)?),
            // The default starter says nothing about deadlines.
            None if tests.iter().any(|test| rubric.points_for(test) != f64::from(test.points)) => {
                vec!["points"]
            }
            None => Vec::new(),
        };
        if settings.is_empty() {
            return Ok(None);
        }
        Ok(Some(format!(
            "{} differs from what the starter tells students, in `{}`. The rubric counts. For \
             students to see these rules, move them to {} and create a new starter",
            path.display(),
            settings.join("`, `"),
            course::PATH
        )))
    }

    /// Returns the kit to use for these files: this kit, or its version for a core that is
    /// student-designed or in Python. The reference solution never replaces such a core.
    ///
    /// # Errors
    /// Returns an error if the starter lacks a file that the open style replaces.
    pub fn for_files(&self, files: &Files) -> Result<Kit, CliError> {
        let mut kit = self.clone();
        if files.contains_key(PYTHON_CORE) {
            kit.student_files = starter::python::configure(&mut kit.starter)?;
        } else if files.contains_key(OWN_CORE) {
            kit.student_files = starter::open::convert(&mut kit.starter)?;
        }
        Ok(kit)
    }

    /// Returns the names of the course's parts, in order.
    pub(crate) fn part_names(&self) -> Vec<String> {
        match &self.course {
            Some(course) => course.parts.clone(),
            None => self.student_files.parts.iter().map(|part| part.lab.clone()).collect(),
        }
    }

    /// Returns whether a student's file is only for parts that the course leaves out.
    pub(crate) fn is_outside_course(&self, path: &str) -> bool {
        let list = &self.student_files;
        let needs_it =
            |part: &String| list.owns(part, path) || list.required_files(part).contains(&path);
        list.files().contains(path) && !self.part_names().iter().any(needs_it)
    }

    /// Returns the starter's version of the files that students write.
    pub(crate) fn stubs(&self) -> Files {
        let stubs = self
            .student_files
            .files()
            .into_iter()
            .filter_map(|path| self.starter.get_key_value(path));
        stubs.map(|(path, bytes)| (path.clone(), bytes.clone())).collect()
    }

    /// Returns those of a submission's files that [can change](StudentFiles::is_input) this part's
    /// results.
    pub fn inputs_of(&self, lab: &str, files: &Files) -> Files {
        let mut inputs = files.clone();
        inputs.retain(|path, _| self.student_files.is_input(lab, path));
        inputs
    }

    /// Returns those of a submission's files that are compiled for a part, except unchanged stubs.
    pub fn compiled_files(&self, part: &str, files: &Files) -> Files {
        let list = &self.student_files;
        // The service's labs share one program, which contains Raft too.
        let is_service = !list.needs_only_raft(part) && list.project_of(part).is_none();
        let mut compiled = if is_service { files.clone() } else { self.inputs_of(part, files) };
        compiled.retain(|path, bytes| self.starter.get(path) != Some(bytes));
        compiled
    }

    /// Returns whether a part's solution is released, if `solved` is the last one that is.
    pub fn is_released(&self, lab: &str, solved: Option<&str>) -> bool {
        let released = solved.and_then(|last| self.student_files.up_to(last).ok());
        released.is_some_and(|parts| parts.iter().any(|part| part.lab == lab))
    }

    /// Records which graded versions match a released solution.
    ///
    /// # Errors
    /// Returns an error if the grades folder cannot be read or written.
    pub fn compare_with_releases(&self, store: &Store) -> Result<(), CliError> {
        Releases::compare(store, &self.student_files, |part, files| self.is_solution(part, files))
    }

    /// Returns whether a core in Python replaces the files of this part.
    pub(crate) fn has_python_version(&self, lab: &str) -> bool {
        self.student_files.for_python_style().owns(lab, PYTHON_CORE)
    }

    /// Returns the solution in Python. A bundle has only its released parts.
    pub(crate) fn python_solution(&self) -> anyhow::Result<String> {
        let bytes = self.python_reference.as_ref();
        let bytes = bytes.with_context(|| format!("{PYTHON_CORE} does not exist"))?;
        tracecheck::text::decode(bytes).with_context(|| format!("cannot read {PYTHON_CORE}"))
    }

    /// Returns the solution in both languages, for comparisons.
    pub fn solution(&self) -> Solution {
        let mut files = self.reference.clone();
        if let Ok(text) = self.python_solution() {
            files.insert(PYTHON_CORE.to_owned(), text.into_bytes());
        }
        Solution { list: self.student_files.clone(), files, other: self.other_solution.clone() }
    }

    /// Returns whether these files have [a copy](Solution::is_copied_in) of a part's solution.
    pub fn is_solution(&self, lab: &str, files: &Files) -> bool {
        self.solution().is_copied_in(lab, files)
    }

    /// Fails if the value of `--solved` is an unknown or standalone part, or one that the course's
    /// Raft cannot have.
    pub(crate) fn check_solved(&self, solved: Option<&str>) -> Result<(), CliError> {
        self.released_raft(solved)?;
        solved.map_or(Ok(()), |part| self.check_part(part))
    }

    /// Returns the solution's version of the Raft files of all parts up to `solved`.
    ///
    /// # Errors
    /// Returns an error if the part is unknown or standalone.
    pub fn released_raft(&self, solved: Option<&str>) -> Result<Files, CliError> {
        let Some(last_part) = solved else { return Ok(Files::new()) };
        let parts = self.student_files.up_to(last_part).map_err(CliError::usage)?;
        if parts.iter().any(|part| part.standalone) {
            return Err(CliError::usage(format!(
                "--solved does not apply to {last_part}, on which no other lab builds. To record \
                 that students have its solution, run `cargo grade release {last_part}`"
            )));
        }
        let files =
            parts.iter().flat_map(|part| &part.files).filter(|file| file.starts_with(RAFT_DIR));
        let solution = files.filter_map(|file| self.reference.get_key_value(file));
        Ok(solution.map(|(path, bytes)| (path.clone(), bytes.clone())).collect())
    }
}

fn solution_paths(list: &StudentFiles) -> impl Iterator<Item = String> {
    list.files().into_iter().chain([PYTHON_CORE]).map(str::to_owned)
}

/// Returns a checkout's solution for this Raft, and that for the other one.
fn solutions(
    kit_files: &Files,
    list: &StudentFiles,
    raft: RaftMode,
) -> anyhow::Result<(Files, Files)> {
    let paths = Vec::from_iter(solution_paths(list));
    let solution = |raft| paper::solution(kit_files, &paths, raft);
    // A course that has rewritten its solution may no longer have one for the paper.
    let other = RaftMode::ALL.iter().find(|other| **other != raft);
    Ok((solution(raft)?, other.and_then(|other| solution(*other).ok()).unwrap_or_default()))
}
