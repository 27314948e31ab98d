//! The tidy test: rules for the project's own sources that no compiler checks.

use crate::{files, root};
use labs::cargo::{self, Package};
use labs::student_files::StudentFiles;
use starter::course::Course;
use starter::{Handout, Style};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// Maximum number of lines of code in files that use `unsafe`, so that they can be audited in full.
const MAX_UNSAFE_LINES: usize = 331;

/// Returns the kit's text files, with their paths relative to the root.
fn text_files() -> Vec<(String, String)> {
    let files = files();
    assert!(files.len() > 50, "the tidy test found almost no files");
    files
        .into_iter()
        .filter_map(|(name, bytes)| Some((name, String::from_utf8(bytes).ok()?)))
        .collect()
}

fn read_files(suffix: &str) -> Vec<(String, String)> {
    text_files().into_iter().filter(|(name, _)| name.ends_with(suffix)).collect()
}

/// Fails if there are any problems, and lists all of them.
fn assert_no_problems(problems: Vec<String>) {
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

#[test]
fn source_files_have_a_header() {
    let mut problems = Vec::new();
    for (name, text) in read_files(".rs") {
        if !text.trim_start().starts_with("//!") {
            problems.push(format!("{name} does not start with a //! line that describes it"));
        }
    }
    assert_no_problems(problems);
}

#[test]
fn sources_contain_no_leftovers_or_machine_names() {
    // Built from fragments, so that this file does not match its own patterns.
    let banned_words = [
        ["todo", "!("],
        ["unimplemented", "!("],
        ["dbg", "!("],
        ["/ro", "ot/"],
        ["/ho", "me/"],
        ["/wo", "rk/"],
    ];
    let mut problems = Vec::new();
    for (name, text) in text_files() {
        for (number, line) in text.lines().enumerate() {
            for word in banned_words.map(|parts| parts.concat()) {
                if line.contains(&word) {
                    problems.push(format!("{name}:{}: `{word}`", number + 1));
                }
            }
        }
    }
    assert_no_problems(problems);
}

/// Only `raftlab-cargo` may find paths, and it asks Cargo.
#[test]
fn no_code_guesses_where_cargo_puts_files() {
    // Built from fragments, so that this file does not match its own patterns.
    let compiled_in =
        ["MANIFEST_", "BIN_EXE_", "TARGET_"].map(|name| format!("env!(\"CARGO_{name}"));
    let folders = ["deps", "debug", "release\"", "release/"];
    let layout = folders.map(|name| format!("join(\"{name}"));
    // It only compares the path with those in a backtrace.
    let exception = "labrpc/sim/src/location.rs";

    let mut problems = Vec::new();
    for (name, text) in read_files(".rs").into_iter().filter(|(name, _)| name != exception) {
        for pattern in compiled_in.iter().chain(&layout).filter(|pattern| text.contains(*pattern)) {
            problems.push(format!("{name}: `{pattern}`; use raftlab_cargo"));
        }
        // Unlike Cargo, pip guarantees that a wheel's programs are in one folder.
        if name == "tracecheck/support/cargo/src/layout.rs" {
            continue;
        }
        for rest in text.split(concat!("current_", "exe()")).skip(1) {
            let statements: String = rest.split(';').take(2).collect();
            if ["parent", "ancestors", "with_file_name"]
                .iter()
                .any(|word| statements.contains(word))
            {
                problems
                    .push(format!("{name} derives a path from its executable; use raftlab_cargo"));
            }
        }
    }
    assert_no_problems(problems);
}

const BANNED_IN_CORE: [&str; 9] = [
    "tokio",
    "std::fs",
    "std::time",
    "rand::",
    "async ",
    "tracing",
    "std::net",
    "thread",
    "use labrpc",
];

#[test]
fn core_and_simulated_code_are_deterministic() {
    let mut problems = Vec::new();
    let mut ban = |name: &str, text: &str, words: &[&str]| {
        for (number, line) in
            text.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//"))
        {
            for word in words.iter().filter(|word| line.contains(**word)) {
                problems.push(format!("{name}:{}: `{word}` is not allowed", number + 1));
            }
        }
    };
    let sources = read_files(".rs");
    assert!(sources.iter().any(|(name, _)| name == "raft/src/core/election.rs"));
    for (name, text) in &sources {
        if name.starts_with("raft/src/core/") {
            ban(name, text, &BANNED_IN_CORE);
        }
        if name.starts_with("raft/src/") || name.starts_with("labrpc/sim/src/") {
            ban(name, text, &["HashMap", "HashSet", "Instant::now", "SystemTime"]);
        }
        // Only these files of the production server do not run in the simulation.
        let is_real = |path: &str| {
            ["node.rs", "node/thread.rs", "node/trace_files.rs", "offline.rs"].contains(&path)
        };
        if name.strip_prefix("kvserver/node/src/").is_some_and(|path| !is_real(path)) {
            let (code, _) = text.split_once("#[cfg(test)]\nmod ").unwrap_or((text, ""));
            let banned_words = [
                "std::fs",
                "std::thread",
                "time::SystemTime",
                "std::time::Instant",
                "tokio::net",
                "cfg(test)",
            ];
            ban(name, code, &banned_words);
        }
    }
    assert_no_problems(problems);
}

/// A boundary inside a layer: the only crates of the kit that a crate may use outside its tests.
struct Boundary {
    package: &'static str,
    allowed: &'static [&'static str],
    reason: &'static str,
}

const BOUNDARIES: [Boundary; 9] = [
    Boundary {
        package: "tracecheck-judge",
        allowed: &["raftlab-types", "tracecheck-schema"],
        reason: "verdicts depend only on events",
    },
    Boundary {
        package: "tracecheck-report",
        allowed: &["tracecheck-judge", "tracecheck-schema"],
        reason: "lab 2's tests build no reader, viewer or exporter",
    },
    Boundary {
        package: "labrpc",
        allowed: &["raftlab-cargo", "raftlab-tokio", "tracecheck-schema"],
        reason: "real servers contain neither the simulation nor the judge",
    },
    Boundary {
        package: "raft",
        allowed: &["labrpc", "raftlab-types"],
        reason: "Raft is independent of its tests and of its services",
    },
    Boundary { package: "kv-store", allowed: &[], reason: "its state depends only on commands" },
    Boundary { package: "tracecheck-recorder", allowed: &[], reason: "other projects build it" },
    Boundary {
        package: "launch",
        allowed: &["raftlab-cargo"],
        reason: "it must build in a second",
    },
    Boundary { package: "raftlab-cargo", allowed: &[], reason: "`launch` must build in a second" },
    Boundary { package: "raftlab-options", allowed: &[], reason: "help needs no other program" },
];

/// The top-level folders, from the bottom. Their crates and tests use only earlier folders.
const LAYERS: [&str; 7] =
    ["tracecheck", "labrpc", "labs", "raft", "kvclient", "kvserver", "grading"];

/// Returns the kit's packages, without users' projects.
fn packages() -> Vec<Package> {
    let mut command = cargo::command();
    command.current_dir(root());
    let mut packages =
        cargo::metadata(command, &["--no-deps"]).expect("cargo reads the workspace").packages;
    packages
        .retain(|package| !package.manifest_path.starts_with(root().join(scenario::PROJECTS_DIR)));
    packages
}

#[test]
fn crate_dependencies_follow_the_architecture() {
    let packages = packages();
    let members: BTreeSet<&str> = packages.iter().map(|package| package.name.as_str()).collect();
    let mut problems = Vec::new();
    for Boundary { package, allowed, reason } in BOUNDARIES {
        let found = packages.iter().find(|other| other.name == package).expect(package);
        for dependency in &found.dependencies {
            let name = dependency.name.as_str();
            let is_for_tests = dependency.kind.as_deref() == Some("dev");
            if members.contains(name) && !is_for_tests && !allowed.contains(&name) {
                problems.push(format!("{package} must not depend on {name}: {reason}"));
            }
        }
    }
    assert_no_problems(problems);
}

#[test]
fn top_level_folders_form_layers() {
    // A course's own folders are above all others.
    let layer_of = |path: &Path| {
        LAYERS.iter().position(|layer| path.starts_with(root().join(layer))).unwrap_or(LAYERS.len())
    };
    let packages = packages();
    let layers: BTreeMap<&str, usize> = packages
        .iter()
        .map(|package| (package.name.as_str(), layer_of(&package.manifest_path)))
        .collect();
    assert!((0..LAYERS.len()).all(|layer| layers.values().any(|other| *other == layer)));

    let mut problems = Vec::new();
    for Package { name, dependencies, .. } in &packages {
        for dependency in dependencies {
            if layers.get(dependency.name.as_str()) > layers.get(name.as_str()) {
                problems.push(format!("{name} uses {}, from a higher layer", dependency.name));
            }
        }
    }
    assert_no_problems(problems);
}

#[test]
fn no_module_is_borrowed_from_another_crate() {
    // A package's library is another crate for its tests.
    let files = files();
    let owner_of = |path: &Path| {
        let is_owner = |folder: &&Path| {
            folder.ends_with("src")
                || files.contains_key(&format!("{}/Cargo.toml", folder.display()))
        };
        path.ancestors().find(is_owner).map(Path::to_owned)
    };

    let mut problems = Vec::new();
    for (name, text) in read_files(".rs") {
        let name = Path::new(&name);
        for relative in text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("#[path = \"")?.strip_suffix("\"]"))
        {
            let levels = relative.matches("../").count();
            let folder = name.ancestors().nth(1 + levels).unwrap_or(Path::new(""));
            if owner_of(&folder.join(relative.trim_start_matches("../"))) != owner_of(name) {
                problems.push(format!("{}: {relative} belongs to another crate", name.display()));
            }
        }
    }
    assert_no_problems(problems);
}

#[test]
fn cargo_test_covers_all_packages_except_the_operator() {
    let manifest =
        String::from_utf8_lossy(&files()["Cargo.toml"]).parse::<toml_edit::DocumentMut>();
    let manifest = manifest.expect("cargo parses it, too");
    let [members, tested] = ["members", "default-members"].map(|key| {
        let folders = manifest["workspace"][key].as_array().expect("the key is a list");
        folders.iter().filter_map(toml_edit::Value::as_str).collect::<BTreeSet<_>>()
    });
    assert_eq!(Vec::from_iter(&members - &tested), ["kvserver/operator"]);
}

/// Most libraries have `test = false` to save build time, which would silently skip their tests.
#[test]
fn every_unit_test_runs() {
    let attributes = ["#[test]", "#[tokio::test", "#[cfg(test)]", "#[cfg(all(test"];
    let is_test_attribute = |line: &str| attributes.iter().any(|it| line.trim().starts_with(it));
    let sources = read_files(".rs");
    let mut problems = Vec::new();
    for (path, text) in read_files("/Cargo.toml") {
        let manifest = text.parse::<toml_edit::DocumentMut>().expect("cargo parses it, too");
        if manifest.get("lib").and_then(|library| library.get("test")?.as_bool()) != Some(false) {
            continue;
        }
        let folder = path.replace("Cargo.toml", "src/");
        for (name, source) in sources.iter().filter(|(name, _)| name.starts_with(&folder)) {
            if source.lines().any(is_test_attribute) {
                problems.push(format!("{name} has unit tests, but {path} sets `test = false`"));
            }
        }
    }
    assert_no_problems(problems);
}

/// A crate that is not listed would be optimised like a project, and slow down the first build.
#[test]
fn every_crate_of_the_kit_has_its_own_profile() {
    let manifest = String::from_utf8_lossy(&files()["Cargo.toml"]).into_owned();
    let mut problems = Vec::new();
    for Package { name, manifest_path, .. } in packages() {
        let is_kit = LAYERS.iter().any(|layer| manifest_path.starts_with(root().join(layer)));
        if is_kit && !manifest.contains(&format!("\n{name} = {{ opt-level = ")) {
            problems
                .push(format!("{name} has no opt-level in [profile.dev.package] of Cargo.toml"));
        }
    }
    assert_no_problems(problems);
}

/// Returns the dependencies of the selected packages, with their features.
fn cargo_tree(workspace: &Path, edges: &str, selection: &[&str]) -> BTreeSet<String> {
    let tree = cargo::command()
        .args([
            "tree",
            "--offline",
            "--prefix",
            "none",
            "--edges",
            edges,
            "--format",
            "{p} with {f}",
        ])
        .args(selection)
        .current_dir(workspace)
        .output()
        .expect("cargo is installed");
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
    let lines = String::from_utf8_lossy(&tree.stdout).into_owned();
    lines.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

/// Code that makes simulated runs deterministic must not be part of the production servers.
#[test]
fn production_servers_do_not_contain_the_simulation() {
    let is_simulation =
        |line: &String| line.starts_with("labrpc-interpose ") || line.starts_with("labrpc-sim ");
    for package in ["raftlab-kvserver", "raftlab-kv", "raft"] {
        assert_no_problems(
            cargo_tree(root(), "normal", &["--package", package])
                .into_iter()
                .filter(is_simulation)
                .collect(),
        );
    }
    assert!(
        cargo_tree(root(), "normal", &["--package", "scenario"]).iter().any(is_simulation),
        "the names are up to date"
    );
}

/// If the features differed, a dependency and all its dependents would be built once for
/// `cargo test -p raft` and again for `cargo labs`. If this test fails, add the feature to the
/// workspace's dependency list.
#[test]
fn all_commands_share_dependency_builds() {
    assert_shared_builds(root(), &[], &SELECTED_PACKAGES);
}

/// A starter lacks most dev-dependencies, and the features that they enable. The grader builds in
/// one too.
#[test]
fn all_commands_share_dependency_builds_in_every_starter() -> anyhow::Result<()> {
    let list = StudentFiles::load(root())?;
    let course = Course::parse("parts = ['lab1', 'lab2']\nstore = false", &list, Vec::new())?;
    for course in [None, Some(&course)] {
        for style in [Style::Guided, Style::Open, Style::Python] {
            let folder = tempfile::tempdir()?;
            let handout = Handout { course, style, ..Handout::default() };
            labs::files::write(&starter::generate(root(), &handout)?, folder.path())?;

            let mut all = vec!["--workspace"];
            let mut packages = SELECTED_PACKAGES.to_vec();
            packages.retain(|package| course.is_none() || !PROJECTS.contains(package));
            // With Python, these two are built only for the tests of `raft`, which enable it.
            if style == Style::Python {
                all.extend(["--exclude", "raft-labs"]);
                packages.retain(|package| *package != "raft-external");
            }
            assert_shared_builds(folder.path(), &all, &packages);
        }
    }
    Ok(())
}

/// The packages that students and the grader select.
const SELECTED_PACKAGES: [&str; 9] = [
    "raft",
    "raft-explore",
    "raft-external",
    "kvserver",
    "lab0a",
    "lab0b",
    "locks",
    "scenario",
    "labs",
];
/// Those that a course has only if it lists them.
const PROJECTS: [&str; 3] = ["lab0a", "lab0b", "locks"];

/// Fails if a crate's features depend on whether Cargo selects one of the `packages` or `all`.
fn assert_shared_builds(workspace: &Path, all: &[&str], packages: &[&str]) {
    let whole_tree = cargo_tree(workspace, "normal,build,dev", all);
    let mut problems = Vec::new();
    for package in packages {
        let tree = cargo_tree(workspace, "normal,build,dev", &["--package", package]);
        problems
            .extend(tree.difference(&whole_tree).map(|line| format!("{package} builds {line}")));
    }

    // The cargo aliases and lab 5 build programs without the dev-dependencies.
    problems.extend(cargo_tree(workspace, "normal,build", all).difference(&whole_tree).cloned());
    assert_no_problems(problems);
}

#[test]
fn lints_are_inherited_and_unsafe_code_is_confined() {
    let mut problems = Vec::new();
    for (name, text) in read_files("Cargo.toml") {
        let has_own_lints =
            name == "labrpc/interpose/Cargo.toml" && text.contains("unsafe_code = \"deny\"");
        if text.contains("[package]")
            && !text.contains("[lints]\nworkspace = true")
            && !has_own_lints
        {
            problems.push(format!("{name} does not inherit the workspace's lints"));
        }
    }
    let mut lines = 0;
    for (name, text) in
        read_files(".rs").into_iter().filter(|(name, _)| name.starts_with("labrpc/interpose/src/"))
    {
        let is_code = |line: &&str| !line.trim().is_empty() && !line.trim().starts_with("//");
        let allowed = ["linux.rs", "allocator.rs"].iter().any(|file| name.ends_with(file));
        if allowed {
            lines += text.lines().filter(is_code).count();
        }
        let has_unsafe = text
            .lines()
            .filter(is_code)
            .any(|line| line.contains("unsafe ") || line.contains("unsafe("));
        if has_unsafe && !allowed {
            problems.push(format!("{name} has unsafe code; only linux.rs and allocator.rs may"));
        }
    }
    if !(1..=MAX_UNSAFE_LINES).contains(&lines) {
        problems.push(format!(
            "the files with unsafe code have {lines} lines; the maximum is {MAX_UNSAFE_LINES}"
        ));
    }
    let workspace =
        fs::read_to_string(root().join("Cargo.toml")).expect("the workspace has a manifest");
    assert!(workspace.contains("unsafe_code = \"forbid\""));
    assert_no_problems(problems);
}

/// What builds, instructors and starters add.
const CREATED_PATHS: [&str; 5] = [
    "target/",
    starter::course::PATH,
    starter::course::secret::DIR,
    labs::syllabus::PATH,
    labs::upgrade::handed_out::PATH,
];

#[test]
fn documents_refer_to_existing_files_and_aliases() {
    let config = fs::read_to_string(root().join(".cargo/config.toml"))
        .expect("the file with the aliases exists");
    let mut problems = Vec::new();
    // The extension guide creates the things it refers to; `cargo kit book --follow` checks it.
    for (name, text) in
        read_files(".md").into_iter().filter(|(name, _)| !name.ends_with("instructors/extend.md"))
    {
        for (number, line) in text.lines().enumerate() {
            for alias in ["labs", "tracecheck", "grade", "kit", "kvserver", "kv"] {
                if line.contains(&format!("cargo {alias}"))
                    && !config.contains(&format!("{alias} = "))
                {
                    problems.push(format!("{name}:{}: unknown alias {alias}", number + 1));
                }
            }
            for word in line.split('`').skip(1).step_by(2) {
                let is_path = word.contains('/') && !word.contains([' ', '<', '*', '…', ':', '$']);
                if is_path
                    && !CREATED_PATHS.iter().any(|path| word.starts_with(path))
                    && !line.starts_with("New file ")
                    && !root().join(word).exists()
                {
                    problems.push(format!("{name}:{}: {word} does not exist", number + 1));
                }
            }
        }
    }
    assert_no_problems(problems);
}

/// The page that lists the environment variables that users may set.
const VARIABLES_PAGE: &str = "labs/PLATFORMS.md";

/// Returns the names of the kit's environment variables that occur in a text.
fn variables_in(text: &str) -> BTreeSet<String> {
    const PREFIX: &str = "RAFTLAB_";
    let is_in_name = |ch: &char| ch.is_ascii_uppercase() || ch.is_ascii_digit() || *ch == '_';
    let mut variables = BTreeSet::new();
    for rest in text.split(PREFIX).skip(1) {
        let suffix: String = rest.chars().take_while(is_in_name).collect();
        if !suffix.is_empty() {
            variables.insert(format!("{PREFIX}{suffix}"));
        }
    }
    variables
}

/// A variable is internal if a comment with that word names it, or is directly above a use of it.
#[test]
fn environment_variables_are_documented_or_internal() {
    let mut used = BTreeSet::new();
    let mut explained = BTreeSet::new();
    for (_, text) in text_files().into_iter().filter(|(name, _)| !name.ends_with(".md")) {
        let mut is_internal = false;
        for line in text.lines().map(str::trim_start) {
            let is_comment = line.starts_with("//") || line.starts_with("# ");
            if is_comment && line.to_lowercase().contains("internal") {
                is_internal = true;
            }
            used.extend(variables_in(line));
            if is_internal {
                explained.extend(variables_in(line));
            }
            if !is_comment {
                is_internal = false;
            }
        }
    }
    assert!(used.len() > 20, "the tidy test found almost no variables");

    let documented = variables_in(&String::from_utf8_lossy(&files()[VARIABLES_PAGE]));
    explained.extend(documented.iter().cloned());
    let mut problems = Vec::new();
    for name in used.difference(&explained) {
        problems.push(format!("{name}: add it to {VARIABLES_PAGE}, or comment it as internal"));
    }
    for name in documented.difference(&used) {
        problems.push(format!("{VARIABLES_PAGE} lists {name}, which nothing uses"));
    }
    assert_no_problems(problems);
}
