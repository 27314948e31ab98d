//! Builds the student's code and all of its mutants into one program.

use labs::error::CliError;
use labs::fingerprint;
use labs::run::{Suite, list_suites};
use labs::student_files::StudentFiles;
use labs::targets::{Binary, Workspace};
use mutants::program::{FORMAT_VERSION, MUTANT_VAR};
use mutants::sources::{GeneratedMutant, Sources};
use mutants::tree::Tree;
use mutants::{compile, sharing};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Changes from earlier parts are added until there are at least this many.
const MIN_CHANGES: usize = 150;

/// A program that contains the student's code and its changes.
#[derive(Debug)]
pub struct MutatedProgram {
    /// The root of the workspace.
    pub root: PathBuf,
    /// The student's source files.
    pub sources: Sources,
    /// The changes, numbered from 1.
    pub changes: Vec<GeneratedMutant>,
    /// The built programs and their tests.
    pub suites: Vec<Suite>,
    /// Identifies the code and the changes from which the program was built.
    pub fingerprint: String,
}

/// A cached build for a part. It is valid as long as the code does not change.
#[derive(Debug, Serialize, Deserialize)]
struct CachedBuild {
    /// The fingerprint of what was built.
    code: String,
    /// The changes that compile, as indexes into the full list.
    kept: Vec<usize>,
    /// The path of each binary, and the directory of its package.
    programs: Vec<(PathBuf, PathBuf)>,
}

impl MutatedProgram {
    /// Builds the program for a part, or reuses the cached build if the code has not changed.
    /// `max_changes` limits the number of changes, because each one adds to the build time.
    ///
    /// # Errors
    /// Returns an error if the part is unknown or the code does not compile.
    pub fn open(
        workspace: &Workspace,
        part: &str,
        max_changes: Option<usize>,
    ) -> Result<MutatedProgram, CliError> {
        let files = labs::kit_files::read(&workspace.root)?;
        let sources = Sources::read(&workspace.root, &files)?;
        let student_files = StudentFiles::load(&workspace.root).map_err(CliError::usage)?;
        mutants::sources::require_rust(&student_files, part)?;

        // Select the changes, from this part and those before it.
        let parts = student_files.up_to(part).unwrap_or_default();
        let candidates =
            sources.generate(|change| parts.iter().any(|part| part.lab == change.lab))?;
        let candidates = select_changes(candidates, part, max_changes.unwrap_or(usize::MAX));
        let Some(package) = candidates.first().map(|change| change.package.clone()) else {
            return Err(unknown_part_error(&student_files, part));
        };

        // Reuse the previous build if it is of the same code.
        let directory = sharing::copy_directory(&workspace.root, "mutants")?;
        let cache_file = directory.join(format!("{part}.json"));
        let code = fingerprint::code(&files)?;
        let code = format!("{code}-{}-{FORMAT_VERSION}", candidates.len());
        let root = workspace.root.clone();
        if let Some((changes, suites)) = load_cached_build(&cache_file, &code, &candidates) {
            return Ok(MutatedProgram { root, sources, changes, suites, fingerprint: code });
        }

        // Otherwise, replace it.
        remove_programs(&cache_file);
        let mut tree = Tree::open(&workspace.root, &files)?;
        tree.build_quickly();
        // The name must be unique, because parts share packages and workspaces share build
        // directories.
        let name = format!("{part}-{code}");
        let (changes, suites) =
            compile::build(&mut tree, &sources, &package, &name, candidates.clone())?;
        drop(tree);
        store_cached_build(&cache_file, &code, &candidates, &changes, &suites);
        Ok(MutatedProgram { root, sources, changes, suites, fingerprint: code })
    }

    /// Whether runs can be converted to scripts. Only the Raft tests support this.
    pub fn has_scripts(&self) -> bool {
        self.changes.first().is_some_and(|change| change.package == "raft")
    }

    /// Returns the program with change `number` enabled. Number 0 is the student's unchanged code.
    pub fn program(&self, binary: &Binary, number: usize) -> Binary {
        binary.with_variable(MUTANT_VAR, &number.to_string())
    }
}

/// Deletes the binaries from the previous build.
fn remove_programs(cache_file: &Path) {
    let cache = std::fs::read(cache_file)
        .ok()
        .and_then(|text| serde_json::from_slice::<CachedBuild>(&text).ok());
    for (path, _) in cache.into_iter().flat_map(|cache| cache.programs) {
        // The file may have been deleted already.
        let _ = std::fs::remove_file(path);
    }
}

/// Records a build for [`load_cached_build`]. `changes` are the `candidates` that compile.
fn store_cached_build(
    cache_file: &Path,
    code: &str,
    candidates: &[GeneratedMutant],
    changes: &[GeneratedMutant],
    suites: &[Suite],
) {
    let mut cache = CachedBuild { code: code.to_owned(), kept: Vec::new(), programs: Vec::new() };
    for (index, candidate) in candidates.iter().enumerate() {
        if changes
            .iter()
            .any(|change| change.path == candidate.path && change.mutant == candidate.mutant)
        {
            cache.kept.push(index);
        }
    }
    for Suite { binary, .. } in suites {
        cache.programs.push((binary.path().to_owned(), binary.directory().to_owned()));
    }

    // If the cache entry cannot be written, the next run builds the program again.
    let _ = std::fs::write(cache_file, serde_json::to_vec(&cache).unwrap_or_default());
}

/// Returns the cached build if it is valid for this code.
fn load_cached_build(
    cache_file: &Path,
    code: &str,
    candidates: &[GeneratedMutant],
) -> Option<(Vec<GeneratedMutant>, Vec<Suite>)> {
    let cache: CachedBuild = serde_json::from_slice(&std::fs::read(cache_file).ok()?).ok()?;
    if cache.code != code || cache.programs.iter().any(|(path, _)| !path.is_file()) {
        return None;
    }
    let changes: Option<Vec<GeneratedMutant>> =
        cache.kept.iter().map(|index| candidates.get(*index).cloned()).collect();
    let programs = cache.programs.into_iter().map(|(path, directory)| Binary::at(path, directory));
    Some((changes?, list_suites(programs.collect()).ok()?))
}

/// Selects the changes for a part. If the part has too few, changes from earlier parts are added,
/// because students also wrote those functions and this part's tests depend on them.
///
/// Decision: a function is selected with all of its changes or not at all, because the questions
/// compare them. Functions that students write come before provided ones. Within each group the
/// order is random, so that the questions are not always about the first functions in a file.
pub fn select_changes(
    candidates: Vec<GeneratedMutant>,
    part: &str,
    max_changes: usize,
) -> Vec<GeneratedMutant> {
    let Some(package) =
        candidates.iter().find(|change| change.lab == part).map(|change| change.package.clone())
    else {
        return Vec::new();
    };

    // Group the package's changes by function, and put the preferred functions first.
    let mut functions: BTreeMap<(String, usize), Vec<GeneratedMutant>> = BTreeMap::new();
    for change in candidates.into_iter().filter(|change| change.package == package) {
        functions.entry((change.path.clone(), change.mutant.body)).or_default().push(change);
    }
    let mut functions: Vec<Vec<GeneratedMutant>> = functions.into_values().collect();
    let size = functions.iter().map(Vec::len).sum::<usize>();
    fastrand::Rng::with_seed(size as u64).shuffle(&mut functions);
    functions.sort_by_key(|changes| (changes[0].lab != part, !changes[0].is_student_code));

    // Add whole functions until the limit is reached.
    let mut selected: Vec<GeneratedMutant> = Vec::new();
    for changes in functions {
        let limit = if changes[0].lab == part { max_changes } else { max_changes.min(MIN_CHANGES) };
        if selected.len() < limit {
            selected.extend(changes);
        }
    }
    selected
        .sort_by_key(|change| (change.path.clone(), change.mutant.at.start, change.mutant.at.end));
    selected
}

fn unknown_part_error(student_files: &StudentFiles, part: &str) -> CliError {
    let names: Vec<&str> = student_files
        .parts
        .iter()
        .filter(|part| part.scripts_for.is_none())
        .map(|part| part.lab.as_str())
        .collect();
    CliError::usage(format!(
        "no questions for part `{part}`; available parts: {}",
        names.join(", ")
    ))
}
