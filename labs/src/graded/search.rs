//! Finds the files with which each part is tested, by asking the compiler.
//!
//! A part is built with the files that it needs, and with as many of the student's other files as
//! compile with them, because a function may call a helper there. Stubs replace the rest.
//!
//! - Choice: try the combinations, from the largest to the smallest.
//! - Reason: the compiler often reports an error in another file than the one that causes it.
//! - Rejected: blaming a file for the errors in it, or for signatures that differ from its stub's.

use super::compile::{Build, CompileError};
use crate::error::CliError;
use crate::files::Files;
use crate::student_files::StudentFiles;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of combinations per part. It covers all of them for the kit's own parts.
const MAX_COMBINATIONS: usize = 128;

/// The student's files in one build.
type Paths<'a> = BTreeSet<&'a str>;
/// Builds the kit with these files, and with stubs for the others.
type Compiler<'a, T> = Box<dyn FnMut(&Files) -> Result<Build<T>, CliError> + 'a>;

/// Builds one submission for the parts that share a program of type `T`.
pub struct Search<'a, T> {
    list: &'a StudentFiles,
    files: &'a Files,
    held: &'a BTreeMap<String, String>,
    compiler: Compiler<'a, T>,
    /// The builds that have failed, and the latest one. Each build overwrites the program.
    builds: BTreeMap<Paths<'a>, Build<T>>,
    /// The program of the latest successful build.
    last_program: Option<T>,
}

impl<'a, T: Clone> Search<'a, T> {
    /// Creates a search among `files`, which should not include unchanged stubs. `held` has the
    /// [files that need review](super::split_held), which are never built.
    pub fn new(
        list: &'a StudentFiles,
        files: &'a Files,
        held: &'a BTreeMap<String, String>,
        compiler: impl FnMut(&Files) -> Result<Build<T>, CliError> + 'a,
    ) -> Self {
        let compiler = Box::new(compiler);
        Search { list, files, held, compiler, builds: BTreeMap::new(), last_program: None }
    }

    /// Builds the program for a part. It is valid until the next call.
    ///
    /// # Errors
    /// Returns the compiler's error, or an error if the starter itself does not compile.
    pub fn build_part(&mut self, part: &str) -> Result<Build<T>, CliError> {
        if let Some(reason) = self.list.first_problem(part, self.held) {
            return Ok(Build::Unknown(reason.clone()));
        }
        let build = self.try_combinations(part)?;
        if !matches!(build, Build::Rejected(_)) {
            return Ok(build);
        }

        // Before the student is blamed, rule out a helper in a held file, and a fault of the kit.
        if let Some((_, reason)) = self.held.iter().find(|(path, _)| self.list.is_input(part, path))
        {
            return Ok(Build::Unknown(reason.clone()));
        }
        match self.any_program()? {
            Build::Built(_) => Ok(build),
            unknown => Ok(unknown),
        }
    }

    /// Returns the latest program, or else builds the starter's. It shows which tests there are.
    ///
    /// # Errors
    /// See [`Search::build_part`].
    pub fn any_program(&mut self) -> Result<Build<T>, CliError> {
        if let Some(program) = &self.last_program {
            return Ok(Build::Built(program.clone()));
        }
        match self.build(&Paths::new())? {
            Build::Rejected(errors) => {
                let error = errors.first().map_or("", |error| &error.full);
                Err(CliError::failed(format!("the starter does not compile:\n{error}")))
            }
            build => Ok(build),
        }
    }

    /// Returns the first build that the compiler does not reject, or else the errors to report.
    fn try_combinations(&mut self, part: &str) -> Result<Build<T>, CliError> {
        let all: Paths<'a> = self.files.keys().map(String::as_str).collect();
        let mut inputs = all.clone();
        inputs.retain(|path| self.list.is_input(part, path));
        let required = self.list.required_files(part);
        let mut needed = all.clone();
        needed.retain(|path| required.contains(path));

        // Usually at most one file is broken.
        let (likely, unlikely): (Vec<_>, Vec<_>) = combinations(self.list, &inputs, &needed)
            .into_iter()
            .partition(|paths| paths.len() + 1 >= inputs.len());
        if let Some(build) = self.first_accepted([all].iter().chain(&likely))? {
            return Ok(build);
        }

        // An error that is the same with all of the other files and with none is the part's own.
        let together = self.build(&inputs)?.errors().to_vec();
        let alone = self.build(&needed)?.errors().to_vec();
        if let Some(error) = alone.iter().find(|error| together.contains(error)) {
            return Ok(Build::Rejected(vec![error.clone()]));
        }

        let build = self.first_accepted(unlikely.iter().chain([&needed]))?;
        Ok(build.unwrap_or_else(|| Build::Rejected(describe_both(&alone, &together))))
    }

    /// Builds these combinations until the compiler does not reject one.
    fn first_accepted<'b>(
        &mut self,
        combinations: impl Iterator<Item = &'b Paths<'a>>,
    ) -> Result<Option<Build<T>>, CliError>
    where
        'a: 'b,
    {
        for paths in combinations {
            match self.build(paths)? {
                Build::Rejected(_) => {}
                build => return Ok(Some(build)),
            }
        }
        Ok(None)
    }

    fn build(&mut self, paths: &Paths<'a>) -> Result<Build<T>, CliError> {
        if let Some(build) = self.builds.get(paths) {
            return Ok(build.clone());
        }
        self.builds.retain(|_, build| !matches!(build, Build::Built(_)));

        let mut files = self.files.clone();
        files.retain(|path, _| paths.contains(path.as_str()));
        let build = (self.compiler)(&files)?;
        if let Build::Built(program) = &build {
            self.last_program = Some(program.clone());
        }
        self.builds.insert(paths.clone(), build.clone());
        Ok(build)
    }
}

/// Returns the subsets of `inputs` that contain `needed`, largest first. Among those of one size,
/// the files of later parts are left out first.
fn combinations<'a>(list: &StudentFiles, inputs: &Paths<'a>, needed: &Paths<'a>) -> Vec<Paths<'a>> {
    let mut others: Vec<&str> = inputs.difference(needed).copied().collect();
    others.sort_by_key(|path| list.all().position(|part| list.owns(&part.lab, path)));

    let mut combinations = vec![inputs.clone()];
    let mut next = 0;
    while let Some(larger) = combinations.get(next).cloned() {
        for path in others.iter().rev() {
            let mut smaller = larger.clone();
            smaller.remove(*path);
            if combinations.len() < MAX_COMBINATIONS && !combinations.contains(&smaller) {
                combinations.push(smaller);
            }
        }
        next += 1;
    }
    combinations
}

/// Describes a part that has different errors with and without the student's other files. Either
/// error alone could mislead: a stub lacks the student's helpers, and one error can hide another.
fn describe_both(alone: &[CompileError], together: &[CompileError]) -> Vec<CompileError> {
    let (Some(alone), Some(together)) = (alone.first(), together.first()) else {
        return Vec::new();
    };
    vec![CompileError {
        summary: format!("{}; with stubs for other parts: {}", together.summary, alone.summary),
        full: format!(
            "{}\n\nWith the starter's stubs for the files that this part does not need:\n\n{}",
            together.full, alone.full
        ),
    }]
}
