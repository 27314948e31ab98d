//! The functions that students write, and their possible mutations.

use crate::regions;
use crate::{Body, Mutant, Names};
use labs::error::CliError;
use labs::files::Files;
use labs::student_files::{Part, StudentFiles};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

/// A generated mutant and its location.
#[derive(Clone, Debug)]
pub struct GeneratedMutant {
    /// The path of the file.
    pub path: String,
    /// The name of the function, for example `Machine::execute`.
    pub function: String,
    /// The part in which students write the function.
    pub lab: String,
    /// Whether students write the function. Other functions in the same file come with the starter.
    pub is_student_code: bool,
    /// The package whose scenarios test the function.
    pub package: String,
    /// The name of the block that encloses the change, as it appears in the coverage file.
    pub block: String,
    /// The change itself.
    pub mutant: Mutant,
}

impl GeneratedMutant {
    /// Whether `name` selects this mutant. `name` can be a part, a function, a file, or a file with
    /// a line number.
    pub fn matches(&self, name: &str) -> bool {
        let file = self.path.rsplit('/').next().unwrap_or_default();
        let location = format!("{file}:{}", self.mutant.line);
        self.lab == name
            || self.function == name
            || self.function.ends_with(&format!("::{name}"))
            || location == name
            || file == name
    }

    /// Returns a key that is stable across edits to the surrounding code: the change, its line of
    /// code, and a counter if the same change can be made several times on that line.
    pub fn key(&self, text: &str) -> String {
        let Range { start, end } = self.mutant.at;
        let line_start = text[..start].rfind('\n').map_or(0, |newline| newline + 1);
        let line = text[line_start..].lines().next().unwrap_or_default();

        // Count how often the replaced code occurs earlier in the line.
        let old = text[start..end].lines().next().unwrap_or_default();
        let earlier_matches =
            if old.is_empty() { 0 } else { text[line_start..start].matches(old).count() };
        let occurrence = if earlier_matches == 0 {
            String::new()
        } else {
            format!(" ({})", earlier_matches + 1)
        };
        format!("{}{occurrence} in `{}`", self.mutant.describe(text), line.trim())
    }
}

/// Returns the packages whose scenarios test these mutants.
pub fn packages(mutants: &[GeneratedMutant]) -> BTreeSet<String> {
    mutants.iter().map(|mutant| mutant.package.clone()).collect()
}

/// A source file of the solution.
#[derive(Debug)]
struct Source {
    /// The name of the package that contains the file.
    package: String,
    text: String,
    bodies: Vec<Body>,
    /// For each of the `bodies`, who writes it.
    owners: Vec<Owner>,
}

/// The part to which a function belongs, and whether students write it.
#[derive(Clone, Debug)]
struct Owner {
    lab: String,
    is_student_code: bool,
}

impl Source {
    /// Parses one of a part's files, which must exist in the workspace.
    fn parse(path: &str, part: &Part, workspace: &Files) -> Result<Source, CliError> {
        let text = String::from_utf8_lossy(&workspace[path]).into_owned();
        let bodies = crate::bodies(&text).map_err(|error| parse_error(path, error))?;
        let regions = regions::find_valid(&text);

        let mut owners = Vec::new();
        for body in &bodies {
            // Find the region with the same position in the text, not just with equal code.
            let body_text = &text[body.bytes.clone()];
            let region = regions.iter().find(|region| std::ptr::eq(region.body(&text), body_text));
            owners.push(match region {
                Some(region) => Owner { lab: region.lab.clone(), is_student_code: true },
                // Files without markers contain a student's own design.
                None => Owner { lab: part.lab.clone(), is_student_code: regions.is_empty() },
            });
        }
        Ok(Source { package: package_of(path, workspace), text, bodies, owners })
    }
}

fn parse_error(path: &str, error: syn::Error) -> CliError {
    CliError::usage(format!("{path}:{}: invalid Rust: {error}", error.span().start().line))
}

/// Reads the types that students' code can use.
fn read_names(workspace: &Files) -> Names {
    const PREFIXES: [&str; 4] =
        ["raft/", "tracecheck/types/src/raft.rs", "kvserver/src/", "kvclient/src/"];

    let mut names = Names::default();
    for (path, bytes) in workspace {
        let is_source = path.ends_with(".rs") && path.contains("/src/");
        if is_source && PREFIXES.iter().any(|prefix| path.starts_with(prefix)) {
            names.read(&String::from_utf8_lossy(bytes));
        }
    }
    names
}

/// The source files of the solution.
#[derive(Debug)]
pub struct Sources {
    files: BTreeMap<String, Source>,
    names: Names,
    list: StudentFiles,
}

impl Sources {
    /// Reads the solution from the files of the workspace at `root`.
    ///
    /// # Errors
    /// Returns an error if a file is not valid Rust, or the list of student files cannot be read.
    pub fn read(root: &Path, workspace: &Files) -> Result<Sources, CliError> {
        let student_files = StudentFiles::load(root).map_err(CliError::usage)?;

        let mut files = BTreeMap::new();
        for part in &student_files.parts {
            if part.scripts_for.is_some() || part.is_python() {
                continue;
            }
            for path in part.files.iter().filter(|path| workspace.contains_key(*path)) {
                let source = Source::parse(path, part, workspace)?;
                files.entry(path.clone()).or_insert(source);
            }
        }
        Ok(Sources { files, names: read_names(workspace), list: student_files })
    }

    /// Returns a part of the course.
    pub fn part(&self, lab: &str) -> Option<&Part> {
        self.list.part(lab)
    }

    /// Returns the text of a file.
    pub fn text(&self, path: &str) -> &str {
        self.files.get(path).map_or("", |source| &source.text)
    }

    /// Returns the package that contains a file.
    pub fn package(&self, path: &str) -> String {
        self.files.get(path).map_or_else(String::new, |source| source.package.clone())
    }

    /// Returns the functions of a file.
    pub fn bodies(&self, path: &str) -> &[Body] {
        self.files.get(path).map_or(&[], |source| &source.bodies)
    }

    /// Returns all mutants for which `is_selected` is true, ordered by file and line.
    pub fn generate(
        &self,
        is_selected: impl Fn(&GeneratedMutant) -> bool,
    ) -> Result<Vec<GeneratedMutant>, CliError> {
        Ok(self.generate_in(|_| true)?.into_iter().filter(is_selected).collect())
    }

    /// Returns all mutants in the files whose paths `is_selected` accepts, ordered by file and
    /// line.
    pub fn generate_in(
        &self,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<Vec<GeneratedMutant>, CliError> {
        let mut mutants = Vec::new();
        for (path, source) in self.files.iter().filter(|(path, _)| is_selected(path)) {
            let result =
                crate::find(&source.text, &self.names).map_err(|error| parse_error(path, error))?;
            let blocks =
                crate::program::blocks(&source.text).map_err(|error| parse_error(path, error))?;

            for mutant in result.mutants {
                let Owner { lab, is_student_code } = source.owners[mutant.body].clone();
                let package = self.part(&lab).map_or("", tested_package).to_owned();
                let function = source.bodies[mutant.body].name.clone();
                let block = crate::program::block_name(path, &blocks, &mutant.at);
                mutants.push(GeneratedMutant {
                    path: path.clone(),
                    block,
                    function,
                    lab,
                    is_student_code,
                    package,
                    mutant,
                });
            }
        }
        Ok(mutants)
    }
}

/// Returns the package that has a part's scenarios.
fn tested_package(part: &Part) -> &str {
    part.project().unwrap_or(if part.is_core() { "raft" } else { "kvserver" })
}

/// Returns the name of the package that contains this file, read from its manifest.
fn package_of(path: &str, files: &Files) -> String {
    let folder = path.split_once("/src/").map_or(path, |(folder, _)| folder);
    let manifest = files.get(&format!("{folder}/Cargo.toml"));
    manifest.and_then(|bytes| package_name(bytes)).unwrap_or_else(|| folder.to_owned())
}

fn package_name(manifest: &[u8]) -> Option<String> {
    let manifest: toml_edit::DocumentMut = String::from_utf8_lossy(manifest).parse().ok()?;
    Some(manifest.get("package")?.get("name")?.as_str()?.to_owned())
}
