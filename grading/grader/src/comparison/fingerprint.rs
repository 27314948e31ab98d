//! Gives equal fingerprints to parts that are equal apart from comments, layout and local names.
//!
//! The *code* of a part is the functions that students write for it, with the functions and
//! constants of the same file that these use, except for the functions of other parts. So neither
//! unused helpers nor later work in a shared file make a difference. In the open style, the whole
//! core is the code of each of its parts.

use super::definition::{Body, Definition};
use super::solution::{Pair, Solution, text};
use super::{python, rust};
use anyhow::anyhow;
use labs::files::Files;
use labs::student_files::{OWN_CORE, PYTHON_CORE};
use serde::{Deserialize, Serialize};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_128;

/// The function through which a student-designed core gets all its inputs.
const OWN_CORE_ENTRY: &str = "step";

/// Identifies the code of a part.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fingerprint {
    /// It equals the reference solution.
    Reference,
    /// The hash of any other code.
    Other(String),
}

/// Fingerprints by part. A part that has stubs or cannot be parsed has none.
type Fingerprints = BTreeMap<String, Fingerprint>;

/// Calculates the fingerprints of many submissions.
#[derive(Debug)]
pub struct Fingerprinter<'a> {
    solution: &'a Solution,
    /// The files of the solution that have been read, by path.
    references: BTreeMap<&'a str, Reference>,
    /// The results for single files, by a hash of their paths and text. Most files are stubs, or
    /// the same as in the student's other versions.
    known: BTreeMap<u128, Fingerprints>,
}

impl<'a> Fingerprinter<'a> {
    /// Prepares to compare submissions with this solution.
    pub fn new(solution: &'a Solution) -> Fingerprinter<'a> {
        Fingerprinter { solution, references: BTreeMap::new(), known: BTreeMap::new() }
    }

    /// Returns the fingerprint of one part of a submission.
    ///
    /// # Errors
    /// Returns an error if the solution's markers are invalid, or no thread can be started.
    pub fn of_part(&mut self, lab: &str, files: &Files) -> anyhow::Result<Option<Fingerprint>> {
        let mut hashes = Vec::new();
        for pair in self.solution.pairs(lab, files) {
            match self.of_file(&pair, &text(files, pair.submitted))?.get(lab) {
                None => return Ok(None),
                Some(Fingerprint::Reference) => hashes.push(None),
                Some(Fingerprint::Other(hash)) => hashes.push(Some(hash.clone())),
            }
        }

        if hashes.is_empty() {
            return Ok(None);
        }
        if hashes.iter().all(Option::is_none) {
            return Ok(Some(Fingerprint::Reference));
        }
        Ok(Some(hash(hashes.iter().map(|hash| hash.as_deref().unwrap_or_default()))))
    }

    fn of_file(&mut self, pair: &Pair<'a>, source: &str) -> anyhow::Result<&Fingerprints> {
        if !self.references.contains_key(pair.solution) {
            self.references.insert(pair.solution, Reference::read(self.solution, pair.solution)?);
        }
        let key = xxh3_128([pair.solution, pair.submitted, source].join("\n").as_bytes());
        Ok(match self.known.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(self.references[pair.solution].compare(pair.submitted, source)?)
            }
        })
    }
}

/// A file of the solution.
#[derive(Debug, Default)]
struct Reference {
    /// The names of the functions that students write, by part.
    tasks: BTreeMap<String, BTreeSet<String>>,
    /// The code of each part.
    code: BTreeMap<String, Vec<String>>,
}

impl Reference {
    fn read(solution: &Solution, path: &str) -> anyhow::Result<Reference> {
        let source = text(&solution.files, path);
        let mut reference = Reference::default();
        let tasks = &mut reference.tasks;
        if path == PYTHON_CORE {
            for region in starter::python::regions(&source)? {
                tasks.entry(region.lab.to_owned()).or_default().insert(region.function.to_owned());
            }
        } else {
            let regions = mutator::regions::find(&source);
            for region in regions.map_err(|error| anyhow!("{path}: {}", error.message))? {
                tasks.entry(region.lab).or_default().insert(region.function);
            }
        }

        let definitions = definitions(path, &source)?;
        for (lab, tasks) in &reference.tasks {
            if are_written(tasks, &definitions) {
                let code = reference.code_of(tasks, &definitions).into_iter().map(str::to_owned);
                reference.code.insert(lab.clone(), code.collect());
            }
        }
        Ok(reference)
    }

    /// Returns the fingerprints of this file's parts in a submitted file.
    fn compare(&self, path: &str, source: &str) -> anyhow::Result<Fingerprints> {
        let definitions = definitions(path, source)?;
        let all_code = BTreeSet::from_iter(definitions.iter().map(|found| found.code.as_str()));
        let is_contained = |code: &Vec<String>| code.iter().all(|code| all_code.contains(&**code));

        let mut fingerprints = Fingerprints::new();
        for (lab, tasks) in &self.tasks {
            let fingerprint = if self.code.get(lab).is_some_and(is_contained) {
                Fingerprint::Reference
            } else if path != OWN_CORE && are_written(tasks, &definitions) {
                hash(self.code_of(tasks, &definitions))
            } else if path == OWN_CORE && are_written(&[OWN_CORE_ENTRY.into()].into(), &definitions)
            {
                hash(all_code.clone())
            } else {
                continue;
            };
            fingerprints.insert(lab.clone(), fingerprint);
        }
        Ok(fingerprints)
    }

    /// Returns the code of the part that has these tasks.
    fn code_of<'a>(&self, tasks: &BTreeSet<String>, all: &'a [Definition]) -> BTreeSet<&'a str> {
        let mut unvisited: BTreeMap<&str, Vec<&'a str>> = BTreeMap::new();
        for Definition { name, code, .. } in all {
            if tasks.contains(name) || self.tasks.values().all(|other| !other.contains(name)) {
                unvisited.entry(name).or_default().push(code);
            }
        }

        let mut used = BTreeSet::new();
        let mut words = Vec::from_iter(tasks.iter().map(String::as_str));
        while let Some(word) = words.pop() {
            for code in unvisited.remove(word).unwrap_or_default() {
                words.extend(code.split(' '));
                used.insert(code);
            }
        }
        used
    }
}

fn definitions(path: &str, source: &str) -> anyhow::Result<Vec<Definition>> {
    if path == PYTHON_CORE { Ok(python::definitions(source)) } else { rust::definitions(source) }
}

/// Returns whether these functions have some code, and none is a stub.
fn are_written(names: &BTreeSet<String>, all: &[Definition]) -> bool {
    let has = |body| all.iter().any(|found| found.body == body && names.contains(&found.name));
    has(Body::Code) && !has(Body::Stub)
}

fn hash<'a>(texts: impl IntoIterator<Item = &'a str>) -> Fingerprint {
    let hash = xxh3_128(Vec::from_iter(texts).join("\n").as_bytes());
    Fingerprint::Other(format!("{hash:032x}"))
}
