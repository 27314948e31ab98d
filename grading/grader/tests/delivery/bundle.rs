//! Tests for what a bundle must and must not contain.

use grader::delivery::bundle::{BundleConfig, tree};
use grader::runner::kit::Kit;
use labs::files;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Shorter lines of the solution may occur anywhere by coincidence.
const MIN_DISTINCTIVE_LINE_LEN: usize = 45;

fn kit() -> Kit {
    let root =
        Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the grader is in the workspace");
    Kit::load(root).expect("the course tree is complete")
}

/// Returns the additional files that this file pulls into the build, for example through `include_str!`.
fn included_files(path: &str, text: &str) -> Vec<String> {
    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let include = |line: &str| {
        let (_, rest) =
            line.split_once("include_str!(\"").or_else(|| line.split_once("include_bytes!(\""))?;
        let mut way: Vec<&str> = folder.split('/').collect();
        for part in rest.split_once('"')?.0.split('/') {
            if part == ".." {
                way.pop();
            } else {
                way.push(part)
            }
        }
        Some(way.join("/"))
    };
    if !path.ends_with(".rs") {
        return Vec::new();
    }
    text.lines().filter(|line| !line.trim_start().starts_with("//")).filter_map(include).collect()
}

#[test]
fn a_bundle_contains_a_kit_but_no_solution() {
    let kit = kit();
    let tree = tree::files(&kit, &BundleConfig::default()).expect("the course tree is readable");
    let known: BTreeSet<&str> = kit
        .starter
        .values()
        .filter_map(|bytes| std::str::from_utf8(bytes).ok())
        .flat_map(str::lines)
        .map(str::trim)
        .collect();
    let solution =
        kit.reference.values().filter_map(|bytes| std::str::from_utf8(bytes).ok()).flat_map(str::lines);
    let telling: BTreeSet<&str> = solution
        .map(str::trim)
        .filter(|line| line.len() >= MIN_DISTINCTIVE_LINE_LEN && !known.contains(line))
        .collect();
    assert!(telling.len() > 100, "the solution has too few unique lines");
    for (path, bytes) in &tree {
        let text = String::from_utf8_lossy(bytes);
        let told = text.lines().map(str::trim).find(|line| telling.contains(line));
        assert_eq!(told, None, "{path} contains a line of the solution");
        assert!(
            !path.ends_with("secret-seeds.json") && !path.contains("/tests/") || path.starts_with("starter/"),
            "{path}"
        );
    }

    let quoted = String::from_utf8_lossy(&tree["grading/grader/src/planted_bugs.rs"]);
    assert!(!quoted.contains("self."), "the examples quote the solution");

    let place = tempfile::tempdir().expect("the folder is writable");
    files::write(&tree, place.path()).expect("the folder is writable");
    let there = Kit::load(place.path()).expect("a bundle contains a kit");
    assert_eq!((&there.version, &there.starter), (&kit.version, &kit.starter));
    assert!(there.reference.is_empty() && there.cores == kit.cores);
    for (path, bytes) in &tree {
        for named in included_files(path, &String::from_utf8_lossy(bytes)) {
            assert!(place.path().join(&named).is_file(), "{path} names {named}, which is not in the bundle");
        }
    }
    // Both workspaces are complete, and neither includes the other's packages as members.
    for (workspace, package) in [("", "grader"), ("starter", "raft")] {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["metadata", "--no-deps", "--offline", "--format-version", "1"]);
        let output = cargo.current_dir(place.path().join(workspace)).output().expect("cargo is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert!(String::from_utf8_lossy(&output.stdout).contains(&format!("\"name\":\"{package}\"")));
        let about: serde_json::Value = serde_json::from_slice(&output.stdout).expect("the output is JSON");
        let packages = about["packages"].as_array().expect("the metadata lists packages");
        for needed in packages.iter().flat_map(|one| one["dependencies"].as_array()).flatten() {
            let there =
                needed["path"].as_str().is_none_or(|path| Path::new(path).join("Cargo.toml").is_file());
            assert!(there, "{needed} is not in the bundle");
        }
    }
}
