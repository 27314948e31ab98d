//! Builds the wheel of a prebuilt starter with maturin.
//!
//! It uses the dev profile, which optimises the hot crates, and which the grader's tests have too.

use anyhow::{Context, ensure};
use labs::files::{self, Files};
use labs::{fingerprint, requirements, student_files, targets};
use mutator::sharing::parse_manifest;
use raftlab_cargo::{Failure, Layout};
use std::path::Path;
use std::process::Command;
use toml_edit::value;

/// The folder of the package with the three programs. maturin builds only one package.
const PACKAGE_DIR: &str = "labs/wheel";
/// The number of hexadecimal digits of the sources' hash in a version.
const HASH_DIGITS: usize = 12;

/// Adds the wheel's package to a generated starter, and returns its version. That depends only on
/// the programs' sources, so it is the same on every platform, and after an edit of the book.
pub(crate) fn add_package(sources: &mut Files) -> anyhow::Result<String> {
    let mut workspace = parse_manifest(sources, "Cargo.toml")?;
    let members = workspace["workspace"]["members"].as_array_mut();
    members.context("Cargo.toml lists no members")?.push(PACKAGE_DIR);
    workspace["profile"]["dev"]["package"]["raftlab-wheel"]["opt-level"] = value(0);
    sources.insert("Cargo.toml".to_owned(), workspace.to_string().into_bytes());

    // The letter keeps pip from reading the hash as a number, and dropping its leading zeros.
    let hash = fingerprint::hash_files(sources, is_compiled)?;
    let version = format!("{}+h{}", env!("CARGO_PKG_VERSION"), &hash[..HASH_DIGITS]);

    let tracecheck = parse_manifest(sources, "tracecheck/Cargo.toml")?;
    let manifest = include_str!("wheel/Cargo.toml.in")
        .replace("@TEST_PROGRAM@", Layout::TEST_PROGRAM)
        .replace("@TRACECHECK_DEPENDENCIES@", &tracecheck["dependencies"].to_string());
    let project = include_str!("wheel/pyproject.toml.in")
        .replace("@NAME@", requirements::PACKAGE)
        .replace("@VERSION@", &version);
    let main =
        format!("fn main() -> std::process::ExitCode {{ labs::prebuilt::main({version:?}) }}\n");
    for (name, text) in [("Cargo.toml", manifest), ("pyproject.toml", project), ("labs.rs", main)] {
        sources.insert(format!("{PACKAGE_DIR}/{name}"), text.into_bytes());
    }
    Ok(version)
}

fn is_compiled(path: &str) -> bool {
    let read_at_run_time =
        ["labs/book/", Layout::Source.hints_dir(), labs::syllabus::PATH, student_files::PYTHON_DIR];
    !path.ends_with(".md") && !read_at_run_time.iter().any(|prefix| path.starts_with(prefix))
}

/// Builds the wheel for this platform, and returns it under its path in the starter.
pub(crate) fn build(course_root: &Path, sources: &Files) -> anyhow::Result<Files> {
    let copy = targets::directory(course_root).join("wheel");
    files::mirror(sources, &copy)?;
    // With its own target directory, the build cannot reuse a crate that contains the solution.
    let target = copy.join("target");
    // Mirroring has deleted the previous wheel.
    let out = copy.join(Layout::WHEELS_DIR);

    let mut maturin = Command::new("maturin");
    maturin.current_dir(copy.join(PACKAGE_DIR)).args(["build", "--out"]).arg(&out);
    maturin.env("CARGO_TARGET_DIR", &target).env("CARGO_BUILD_BUILD_DIR", &target);
    let status = maturin.status().map_err(|error| {
        anyhow::anyhow!("cannot start maturin: {error}. Install it with `pip install maturin`")
    })?;
    ensure!(status.success(), "cannot build the wheel: {}", Failure::new(&maturin, status, ""));

    let names = files::paths_below(&out)?;
    files::read(&copy, names.iter().map(|name| format!("{}/{name}", Layout::WHEELS_DIR)))
}
