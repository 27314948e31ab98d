//! Selects the seeds: public ones while students are working, secret ones for the final grades.
//!
//! Secret seeds are generated once per grades folder, for every part of the course. All
//! submissions, later runs and regrades use the same ones, and the seeds of one part reveal nothing
//! about those of the next. `cargo grade publish` publishes them part by part.

use crate::grades::record::Seeds;
use crate::grades::record::is_selected;
use crate::grades::store::Store;
use crate::runner::kit::Kit;
use labs::error::CliError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

/// The file that stores the secret seeds.
pub const FILE: &str = "secret-seeds.json";
/// The upper limit for seeds, chosen so that programs that parse JSON numbers as floating point can
/// represent every seed exactly.
const MAX_SEED: u64 = 1 << 52;

/// The seeds of each part.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeedsByPart(BTreeMap<String, Seeds>);

/// The secret seeds of one part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SecretSeeds {
    first: u64,
    count: u64,
    /// Whether the grades, and therefore the seeds, have been published.
    published: bool,
}

type Secrets = BTreeMap<String, SecretSeeds>;

impl SeedsByPart {
    /// Returns the seeds that students also run on their own machines.
    pub fn public(kit: &Kit, count: u64) -> SeedsByPart {
        let seeds = Seeds { first: 0, count, secret: false };
        SeedsByPart(kit.part_names().into_iter().map(|part| (part, seeds)).collect())
    }

    /// Returns this grades folder's secret seeds, generating any that are missing.
    ///
    /// # Errors
    /// Returns an error if they cannot be read or written.
    pub fn secret(kit: &Kit, store: &Store, count: u64) -> Result<SeedsByPart, CliError> {
        let mut secrets = read(store)?;
        let previous_count = secrets.len();

        for part in &kit.student_files.parts {
            // `RandomState` takes its keys from the operating system's random number generator.
            let random_first_seed = || RandomState::new().hash_one(&part.lab) % (MAX_SEED - count);
            let generate = || SecretSeeds { first: random_first_seed(), count, published: false };
            // Existing seeds are kept, so that every run in this folder uses the same ones.
            secrets.entry(part.lab.clone()).or_insert_with(generate);
        }

        if secrets.len() > previous_count {
            store.write_json(&store.path.join(FILE), &secrets)?;
        }

        let to_seeds = |(part, secret): (String, SecretSeeds)| {
            (part, Seeds { first: secret.first, count: secret.count, secret: true })
        };
        Ok(SeedsByPart(secrets.into_iter().map(to_seeds).collect()))
    }

    /// Reuses the seeds of earlier runs. If a final run covered only some of the students, its
    /// seeds apply to all.
    pub fn reuse(seeds: impl IntoIterator<Item = (String, Seeds)>) -> SeedsByPart {
        let mut by_part = BTreeMap::new();
        for (part, new) in seeds {
            let existing: &mut Seeds = by_part.entry(part).or_insert(new);
            // Prefer secret seeds, and then more seeds. The first seed only breaks ties.
            if (new.secret, new.count, new.first)
                > (existing.secret, existing.count, existing.first)
            {
                *existing = new;
            }
        }
        SeedsByPart(by_part)
    }

    /// Returns the seeds for this part.
    pub fn for_part(&self, part: &str) -> Seeds {
        self.0.get(part).copied().unwrap_or(Seeds { first: 0, count: 1, secret: false })
    }
}

/// The outcome of [`import`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportOutcome {
    /// The folder now has the shared seeds.
    Imported,
    /// The folder already has different seeds, so nothing was written.
    Conflict,
}

/// Copies the seeds in `shared_path` to this grades folder. Published seeds stay published.
///
/// # Errors
/// Returns an error if one of the files cannot be read or written.
pub fn import(store: &Store, shared_path: &Path) -> Result<ImportOutcome, CliError> {
    let read_error = |reason: String| {
        CliError::usage(format!("cannot read {}: {reason}", shared_path.display()))
    };
    let text =
        tracecheck::text::read(shared_path).map_err(|error| read_error(error.to_string()))?;
    let mut seeds: Secrets =
        serde_json::from_str(&text).map_err(|error| read_error(error.to_string()))?;
    if let Some((part, _)) = seeds.iter().find(|(_, secret)| secret.count == 0) {
        return Err(read_error(format!("the `count` of {part} must be at least 1")));
    }

    for (part, local) in read(store)? {
        if let Some(shared) = seeds.get(&part)
            && (shared.first != local.first || shared.count != local.count)
        {
            return Ok(ImportOutcome::Conflict);
        }
        // Prefer the local entry, which says whether these seeds are published.
        seeds.insert(part, local);
    }
    store.write_json(&store.path.join(FILE), &seeds)?;
    Ok(ImportOutcome::Imported)
}

fn read(store: &Store) -> Result<Secrets, CliError> {
    let path = store.path.join(FILE);
    match std::fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| {
            CliError::usage(format!(
                "{} is corrupt, so the seeds for the final run cannot be read ({error}). Restore \
                 it from a backup, or delete it and regrade the whole class",
                path.display()
            ))
        }),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Secrets::new()),
        Err(error) => Err(CliError::failed(format!("cannot read {}: {error}", path.display()))),
    }
}

/// Returns the parts whose secret seeds are published.
///
/// # Errors
/// Returns an error if the seeds file cannot be read.
pub fn published(store: &Store) -> Result<Vec<String>, CliError> {
    Ok(read(store)?
        .into_iter()
        .filter(|(_, secret)| secret.published)
        .map(|(part, _)| part)
        .collect())
}

/// Returns the parts selected by `prefixes` whose secret seeds a run has used.
pub(crate) fn used(store: &Store, prefixes: &[String]) -> Result<Vec<String>, CliError> {
    let students = store.students()?;
    let mut secrets = read(store)?;
    secrets.retain(|part, secret| {
        let results = students.iter().filter_map(|student| student.parts.get(part));
        let mut seeds = results.map(|result| result.conditions.seeds);
        is_selected(part, prefixes)
            && seeds.any(|seeds| seeds.secret && seeds.first == secret.first)
    });
    Ok(secrets.into_keys().collect())
}

/// Sets the number of secret seeds for these parts. The first final run draws seeds for the whole
/// term, and the course may have changed the number since. Seeds that are in use stay as they are.
///
/// # Errors
/// Returns an error if the seeds file cannot be read or written.
pub fn set_count(store: &Store, parts: &[String], count: u64) -> Result<(), CliError> {
    let used = used(store, parts)?;
    let mut secrets = read(store)?;
    for (part, secret) in secrets.iter_mut().filter(|(part, _)| parts.contains(part)) {
        if !used.contains(part) {
            secret.count = count;
        } else if secret.count != count {
            note!(
                "`seeds = {count}` does not apply to {part}, whose first final run used {}",
                secret.count
            );
        }
    }
    store.write_json(&store.path.join(FILE), &secrets)
}

/// Marks the seeds of the parts selected by `prefixes` as published, and returns those parts.
/// Unused seeds stay secret for a later final run.
///
/// # Errors
/// Returns an error if the seeds file cannot be read or written.
pub fn publish(store: &Store, prefixes: &[String]) -> Result<Vec<String>, CliError> {
    let parts = used(store, prefixes)?;
    let mut secrets = read(store)?;
    for (part, secret) in &mut secrets {
        secret.published |= parts.contains(part);
    }
    if !parts.is_empty() {
        store.write_json(&store.path.join(FILE), &secrets)?;
    }
    Ok(parts)
}
