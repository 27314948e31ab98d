//! Lets a copy of the course reuse the original's build artifacts.
//!
//! Cargo identifies a compiled package by its path in the workspace and its settings, and checks
//! the modification times of the source files. A copy that uses the same build directory can
//! therefore reuse the course's artifacts, as long as its files have the same modification times.
//!
//! Invariants:
//! - A package that differs from the original is built with different settings. Otherwise Cargo
//!   would mistake one for the other.
//! - Copies live outside the build directory. If their sources were inside it, Cargo would record
//!   the copy's paths and miss later changes to the course.

use crate::files::{self, Files};
use anyhow::{Context, anyhow};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use toml_edit::DocumentMut;

const MANIFEST: &str = "Cargo.toml";
/// The kit includes the contents of this file at compile time.
const EMBEDDED_FILE: &str = crate::student_files::PATH;
/// Cargo's default for incremental builds.
const DEFAULT_CODEGEN_UNITS: u64 = 256;

/// Returns the directory for a copy of the course at `root`. Git ignores its contents.
///
/// # Errors
/// Returns an error if the directory cannot be written.
pub fn copy_directory(root: &Path, name: &str) -> anyhow::Result<PathBuf> {
    let copies = root.join(files::COPIES_DIR);
    let directory = copies.join(name);
    let result = std::fs::create_dir_all(&directory)
        .and_then(|()| std::fs::write(copies.join(".gitignore"), "*\n"));
    result.map_err(|error| {
        anyhow!(
            "cannot write {}: {error}; check free disk space and permissions",
            directory.display()
        )
    })?;
    Ok(directory)
}

/// The packages in a copy that differ from the course's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModifiedPackages {
    /// The directories of these packages.
    dirs: BTreeSet<String>,
    names: Vec<String>,
    /// The Cargo arguments that build these packages separately.
    arguments: Vec<String>,
}

impl ModifiedPackages {
    /// Returns the packages that contain one of these files and may therefore differ from the
    /// course's. `debug` is the debug info level, which Cargo uses to distinguish these packages
    /// from those in the course and in other copies.
    ///
    /// # Errors
    /// Returns an error if a manifest cannot be read.
    pub fn containing<'a>(
        files: &Files,
        changed_paths: impl IntoIterator<Item = &'a str>,
        debug: &str,
    ) -> anyhow::Result<ModifiedPackages> {
        let mut packages = ModifiedPackages::default();
        for path in changed_paths {
            if path == EMBEDDED_FILE {
                // In this case, every package of the kit may differ.
                packages.dirs =
                    files.keys().filter_map(|path| parent_dir(path, MANIFEST)).collect();
                break;
            }
            if let Some(folder) = package_of(files, path) {
                packages.dirs.insert(folder);
            }
        }
        packages.names = packages
            .dirs
            .iter()
            .map(|folder| package_name(files, folder))
            .collect::<Result<_, _>>()?;
        Ok(packages.with_setting(&format!("debug={debug}")))
    }

    /// Returns the same packages with an additional profile setting.
    #[must_use]
    pub fn with_setting(mut self, setting: &str) -> ModifiedPackages {
        let arguments = self
            .names
            .iter()
            .map(|name| ["--config".to_owned(), format!("profile.dev.package.{name}.{setting}")]);
        self.arguments.extend(arguments.flatten());
        self
    }

    /// Returns the same packages with a setting that only the copy at this location has.
    #[must_use]
    pub fn distinct_for(self, copy: &Path) -> ModifiedPackages {
        let location = std::path::absolute(copy).unwrap_or_default();
        let hash = xxhash_rust::xxh3::xxh3_64(location.as_os_str().as_encoded_bytes());
        // Derive the limit on codegen units from the hash. Using only 30 of its bits keeps the
        // number within the 32 bits that Cargo accepts.
        let units = DEFAULT_CODEGEN_UNITS + (hash >> (u64::BITS - 30));
        self.with_setting(&format!("codegen-units={units}"))
    }

    /// Returns the same packages with the settings for checking them many times in a row.
    #[must_use]
    pub fn for_repeated_checks(self) -> ModifiedPackages {
        self.with_setting("incremental=true")
    }

    /// Whether the file belongs to one of these packages.
    pub fn contains(&self, files: &Files, path: &str) -> bool {
        package_of(files, path).is_some_and(|folder| self.dirs.contains(&folder))
    }

    /// Returns the Cargo arguments for building the copy.
    pub fn arguments(&self) -> &[String] {
        &self.arguments
    }

    /// Returns the same settings as lines for the top of a Cargo configuration file.
    pub fn to_config(&self) -> String {
        // Every second argument is a setting; the others are `--config`.
        self.arguments.iter().skip(1).step_by(2).map(|setting| format!("{setting}\n")).collect()
    }

    /// Copies file modification times from the course for all unmodified packages.
    ///
    /// # Errors
    /// Returns an error if a modification time cannot be read or set.
    pub fn copy_mtimes(&self, files: &Files, course: &Path, copy: &Path) -> anyhow::Result<()> {
        // Include the workspace's manifest, because Clippy checks every package again if that is
        // newer than its last run.
        let is_input =
            |path: &&String| path.ends_with(".rs") || path.contains("/src/") || *path == MANIFEST;
        for path in files.keys().filter(is_input) {
            if self.contains(files, path) {
                continue;
            }
            let result = std::fs::metadata(course.join(path))
                .and_then(|metadata| metadata.modified())
                .and_then(|time| {
                    File::options().append(true).open(copy.join(path))?.set_modified(time)
                });
            result.with_context(|| format!("cannot set the modification time of {path}"))?;
        }
        Ok(())
    }
}

/// Returns the files in a copy that could make a package differ from the course's. Manifests are
/// excluded, because they are not compiled into a package.
pub fn differing_files<'a>(copy: &'a Files, course: &Files) -> Vec<&'a str> {
    let differs = |(path, bytes): &(&String, &Vec<u8>)| {
        !path.ends_with(MANIFEST) && course.get(*path) != Some(bytes)
    };
    copy.iter().filter(differs).map(|(path, _)| path.as_str()).collect()
}

/// Returns the directory of the package that contains a file.
fn package_of(files: &Files, path: &str) -> Option<String> {
    let mut dir = path;
    while let Some((parent, _)) = dir.rsplit_once('/') {
        dir = parent;
        if files.contains_key(&format!("{dir}/{MANIFEST}")) {
            return Some(dir.to_owned());
        }
    }
    None
}

fn parent_dir(path: &str, file: &str) -> Option<String> {
    path.strip_suffix(file)?.strip_suffix('/').map(str::to_owned)
}

/// Returns a parsed manifest.
///
/// # Errors
/// Returns an error if the manifest is missing or not valid TOML.
pub fn parse_manifest(files: &Files, path: &str) -> anyhow::Result<DocumentMut> {
    let bytes = files.get(path).with_context(|| format!("{path} is missing from the workspace"))?;
    String::from_utf8_lossy(bytes).parse().with_context(|| format!("cannot read {path}"))
}

/// Returns the package name from this directory's manifest.
fn package_name(files: &Files, dir: &str) -> anyhow::Result<String> {
    let path = format!("{dir}/{MANIFEST}");
    let manifest = parse_manifest(files, &path)?;
    let name = manifest
        .get("package")
        .and_then(|package| package.get("name")?.as_str().map(str::to_owned));
    name.with_context(|| format!("{path} does not contain a package name"))
}
