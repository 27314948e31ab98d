//! Collects the files of a bundle.
//!
//! A bundle contains two workspaces: the grader's, and the students' starter nested inside it. The
//! grader uses the starter's crates, so no crate is duplicated.

use super::{BundleConfig, CONFIG_FILE};
use crate::delivery::cli::Host;
use crate::runner::kit::{BUNDLED_STARTER_DIR, Kit};
use labs::error::CliError;
use labs::files::Files;
use starter::course::secret;
use std::collections::BTreeSet;
use std::process::Command;
use toml_edit::{Array, DocumentMut, Item, Value};

/// The packages that the grader needs in addition to the starter's.
const PACKAGES: [&str; 2] = ["grading/grader", "labs/starter"];
/// The folders of these packages that a bundle omits.
const OMITTED_DIRS: [&str; 2] = ["/tests/", "/hostile/"];
/// Test-only manifest sections, which a bundle omits.
const TEST_ONLY_SECTIONS: [&str; 2] = ["test", "dev-dependencies"];
/// A file that quotes the solution.
const PLANTED_BUGS: &str = "grading/grader/src/planted_bugs.rs";
/// What replaces it in a bundle.
const NO_PLANTED_BUGS: &str = "//! The list of example submissions, which is empty in a \
    bundle.\n\npub(crate) const PLANTED_BUGS: &[(&str, &str, &str, &str)] = &[];\n";
/// The interview questions with their answers, which a bundle leaves empty. Some platforms publish
/// a bundle.
const INTERVIEW_TASKS: &str = "grading/grader/src/interview/tasks.toml";
/// The script that the platform runs once.
const SETUP_SCRIPT: &str = include_str!("setup.sh");
const RUN_SCRIPT: &str = include_str!("run_autograder");

/// Returns the grader, the starter, and the scripts that build and run them.
///
/// # Errors
/// Returns an error if a course file cannot be read.
pub fn files(kit: &Kit, bundle_config: &BundleConfig) -> Result<Files, CliError> {
    let course_files = labs::kit_files::read(&kit.root)?;
    let mut tree = Files::new();
    for (path, bytes) in &kit.starter {
        tree.insert(format!("{BUNDLED_STARTER_DIR}/{path}"), bytes.clone());
    }

    // Add the grader's sources, and empty the files that give away answers.
    for (path, bytes) in &course_files {
        if is_grader_file(path) {
            tree.insert(path.clone(), bytes.clone());
        }
    }
    tree.insert(PLANTED_BUGS.to_owned(), NO_PLANTED_BUGS.as_bytes().to_vec());
    tree.insert(INTERVIEW_TASKS.to_owned(), b"task = []\n".to_vec());

    // Add the released solutions and the secret tests.
    tree.extend(kit.released_raft(bundle_config.solved.as_deref())?);
    if let Some(last) = &bundle_config.solved {
        let solved =
            Vec::from_iter(kit.student_files.up_to(last)?.iter().map(|part| part.lab.clone()));
        let released = starter::python::with_stubs(&kit.python_solution()?, &solved)?;
        tree.insert(labs::student_files::PYTHON_CORE.to_owned(), released.into_bytes());
    }
    for test in &kit.secret_tests {
        tree.insert(format!("{}/{}", secret::DIR, test.file), test.text.clone().into_bytes());
    }
    tree.extend(manifests(kit, &course_files)?);

    // Add the configuration, and the scripts that the platform runs.
    let config = serde_json::to_string_pretty(bundle_config).map_err(CliError::failed)?;
    tree.insert(CONFIG_FILE.to_owned(), format!("{config}\n").into_bytes());
    tree.insert(
        "setup.sh".to_owned(),
        SETUP_SCRIPT.replace("@RUST@", &compiler_version()?).into_bytes(),
    );
    tree.insert("autograde".to_owned(), include_bytes!("autograde").to_vec());
    if bundle_config.host == Host::Gradescope {
        tree.insert("run_autograder".to_owned(), RUN_SCRIPT.as_bytes().to_vec());
    }
    Ok(tree)
}

/// Returns whether a file of the course is needed to build the grader. The packages' folders also
/// contain files that the code includes, so not only Rust files count.
fn is_grader_file(path: &str) -> bool {
    for package in PACKAGES {
        if let Some(rest) = path.strip_prefix(package)
            && rest.starts_with('/')
        {
            return !OMITTED_DIRS.iter().any(|folder| rest.starts_with(folder));
        }
    }
    path == crate::runner::kit::CORES_PATH || path == "Cargo.lock"
}

/// Returns the manifests of the grader's packages and workspace, without what only tests need.
fn manifests(kit: &Kit, course_files: &Files) -> Result<Files, CliError> {
    let mut manifests = Files::new();
    let mut used_dependencies = BTreeSet::new();
    for package in PACKAGES {
        let path = format!("{package}/Cargo.toml");
        let mut manifest = parse_manifest(course_files, &path)?;
        for section in &TEST_ONLY_SECTIONS {
            manifest.remove(section);
        }
        used_dependencies.extend(dependencies(&manifest));
        manifests.insert(path, manifest.to_string().into_bytes());
    }

    let course_manifest = parse_manifest(course_files, "Cargo.toml")?;
    let workspace = workspace_manifest(kit, course_manifest, &used_dependencies);
    manifests.insert("Cargo.toml".to_owned(), workspace.into_bytes());
    Ok(manifests)
}

fn parse_manifest(files: &Files, path: &str) -> Result<DocumentMut, CliError> {
    let text = files
        .get(path)
        .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        .unwrap_or_default();
    text.parse().map_err(|error| CliError::failed(format!("cannot parse {path}: {error}")))
}

/// Returns the names of all dependencies of a package.
fn dependencies(manifest: &DocumentMut) -> BTreeSet<String> {
    // Dependencies are listed at the top level, and for single targets.
    let mut tables = vec![manifest.as_item()];
    if let Some(targets) = manifest.get("target").and_then(Item::as_table_like) {
        tables.extend(targets.iter().map(|(_, table)| table));
    }

    let mut names = BTreeSet::new();
    for table in tables {
        if let Some(list) = table.get("dependencies").and_then(Item::as_table_like) {
            names.extend(list.iter().map(|(name, _)| name.to_owned()));
        }
    }
    names
}

/// Returns the grader's workspace manifest: the course manifest, trimmed to what these packages
/// need.
fn workspace_manifest(
    kit: &Kit,
    mut manifest: DocumentMut,
    used_dependencies: &BTreeSet<String>,
) -> String {
    let section = &mut manifest["workspace"];
    section["members"] = Item::Value(PACKAGES.into_iter().collect::<Array>().into());
    if let Some(section) = section.as_table_like_mut() {
        section.remove("default-members");
    }
    section["exclude"] = Item::Value([BUNDLED_STARTER_DIR].into_iter().collect::<Array>().into());

    // Keep only the dependencies that are used, and take the kit's crates from the starter.
    if let Some(shared_dependencies) = section.get_mut("dependencies").and_then(Item::as_table_mut)
    {
        shared_dependencies.retain(|name, _| used_dependencies.contains(name));
        for (_, dependency) in shared_dependencies.iter_mut() {
            let Some(path) = dependency.get_mut("path").and_then(Item::as_value_mut) else {
                continue;
            };
            let relative_path = path.as_str().unwrap_or_default().to_owned();
            if !PACKAGES.contains(&relative_path.as_str()) {
                *path = Value::from(format!("{BUNDLED_STARTER_DIR}/{relative_path}"));
            }
        }
    }

    trim_profiles(kit, &mut manifest);
    manifest.to_string()
}

/// Removes the profile settings that would match no package in the grader's workspace, because
/// Cargo warns about them in every build. Those are the settings for students' crates, and most
/// that only repeat the ones for "*", which covers the starter.
fn trim_profiles(kit: &Kit, manifest: &mut DocumentMut) {
    let mut student_packages = BTreeSet::new();
    for file in kit.student_files.files() {
        if let Some((package, _)) = file.split_once('/') {
            student_packages.insert(package);
        }
    }

    let settings = manifest
        .get_mut("profile")
        .and_then(|profiles| profiles.get_mut("dev")?.get_mut("package"));
    if let Some(settings) = settings.and_then(Item::as_table_mut) {
        settings.retain(|package, settings| {
            let is_needed = package == "*"
                || PACKAGES.iter().any(|folder| folder.rsplit('/').next() == Some(package))
                || settings.get("opt-level").and_then(Item::as_integer) != Some(0);
            is_needed && !student_packages.contains(package)
        });
    }
}

/// Returns the version of this machine's compiler, for example `1.95.0`, or `stable` if it is not a
/// release.
fn compiler_version() -> Result<String, CliError> {
    let output = Command::new("rustc")
        .arg("--version")
        .output()
        .map_err(|error| CliError::failed(format!("cannot start `rustc --version`: {error}")))?;
    if !output.status.success() {
        return Err(CliError::failed(format!(
            "`rustc --version` failed with {}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        )));
    }

    let stdout = String::from_utf8_lossy(&output.stdout);
    let version = stdout.split_whitespace().nth(1).unwrap_or_default();
    let is_release =
        !version.is_empty() && version.bytes().all(|byte| byte == b'.' || byte.is_ascii_digit());
    Ok(if is_release { version } else { "stable" }.to_owned())
}
