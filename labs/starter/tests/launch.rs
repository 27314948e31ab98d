//! Tests that cargo finds every program that students can start, wherever it puts them.

use crate::starter::{course_root, course_starter};
use labs::files::Files;
use starter::{Handout, Style};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Answers cargo's questions about the compiler, but compiles nothing, which would take minutes.
const WRAPPER: &str = "#!/bin/sh\ncase \"$*\" in *--print*|*-vV*) exec \"$@\";; esac\n\
                       echo the build has started >&2; exit 1\n";

/// Writes a starter whose builds stop at the [`WRAPPER`].
fn write_starter_without_compiler(root: &Path, handout: &Handout<'_>) {
    let mut files = course_starter(handout).expect("a starter");
    files.insert("wrapper".to_owned(), WRAPPER.into());
    let config = format!("[build]\nrustc-wrapper = {:?}\n", root.join("wrapper"));
    files.insert(".cargo/config.toml".to_owned(), config.into());
    labs::files::write(&files, root).expect("the directory is writable");
    fs::set_permissions(root.join("wrapper"), fs::Permissions::from_mode(0o755)).expect("a file");
}

/// Returns a command that starts a program as an alias does in the starter at `root`.
fn command_in(root: &Path, program: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir(root)
        .env("CARGO_MANIFEST_DIR", root.join("labs/launch"))
        .env("CARGO_TARGET_DIR", root.join("target"))
        .env_remove("RUSTC_WRAPPER");
    command
}

#[test]
fn every_program_is_found() {
    let launch = testkit::built_program("launch");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let root = directory.path();
    write_starter_without_compiler(root, &Handout::default());

    let labs = ["labs run", "labs step", "labs quiz", "labs hunt", "labs chaos"];
    for command in labs.into_iter().chain(["tracecheck", "raftlab-kvserver", "raftlab-kv"]) {
        let output = command_in(root, &launch).args(command.split(' ')).output();
        let output = output.expect("the program starts");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains("the build has started"), "{command}: {stderr}");
    }
}

#[test]
fn commands_for_rust_code_refuse_another_core() {
    let launch = testkit::built_program("launch");
    let quiz = testkit::built_program("quiz");
    let hunt = testkit::built_program("hunt");
    let chaos_refusal = "cannot run chaos: the real servers need a Raft in Rust";
    let python = Handout { style: Style::Python, ..Handout::default() };
    let solved = Handout { solved: Some("lab2d"), ..python };
    let rust = Handout::default();
    for (handout, program, arguments, expected) in [
        (python, &launch, "labs chaos", chaos_refusal),
        (solved, &launch, "labs chaos", "the build has started"),
        (python, &quiz, "lab2a", "this needs Rust source"),
        (python, &hunt, "lab2", "this needs Rust source"),
        (rust, &quiz, "lab2a", "this needs Rust source"),
        (rust, &hunt, "lab2b", "this needs Rust source"),
    ] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let root = directory.path();
        write_starter_without_compiler(root, &handout);
        let mut command = command_in(root, program);
        command.args(arguments.split(' ')).env(scenario::external::COMMAND_VAR, "python3 core.py");
        let output = command.output().expect("the program starts");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains(expected), "{:?}, {arguments}: {stderr}", handout.style);
    }
}

/// A stand-in for `cargo labs` that prints its target directory, and starts another program.
const LABS: &str = r#"fn main() {
    println!("{}", raftlab_cargo::target_dir(raftlab_cargo::workspace_root()).unwrap().display());
    let other = raftlab_cargo::program("tracecheck").unwrap();
    std::process::Command::new(other).status().unwrap();
}"#;

/// Returns a workspace with the real aliases, whose commands compile in a second.
fn small_workspace() -> Files {
    let sources = ["lib.rs", "error.rs", "json.rs", "layout.rs"]
        .map(|file| format!("tracecheck/support/cargo/src/{file}"));
    let paths = [".cargo/config.toml", "labs/launch/src/main.rs"].map(str::to_owned);
    let mut files =
        labs::files::read(course_root(), paths.into_iter().chain(sources)).expect("they exist");

    let dependency = "raftlab-cargo.workspace = true";
    for (folder, name, dependency) in [
        ("labs", "labs", dependency),
        ("labs/launch", "launch", dependency),
        ("tracecheck", "tracecheck", ""),
        ("tracecheck/support/cargo", "raftlab-cargo", ""),
    ] {
        let manifest =
            format!("[package]\nname = '{name}'\nedition = '2024'\n[dependencies]\n{dependency}");
        files.insert(format!("{folder}/Cargo.toml"), manifest.into());
    }
    let workspace = "[workspace]\nresolver = '3'\nmembers = ['labs', 'labs/launch', 'tracecheck']\n\
                     dependencies.raftlab-cargo.path = 'tracecheck/support/cargo'";
    files.insert("Cargo.toml".to_owned(), workspace.into());
    files.insert("labs/src/main.rs".to_owned(), LABS.into());
    files.insert("tracecheck/src/main.rs".to_owned(), r#"fn main() { print!("found") }"#.into());
    files
}

/// Returns a field of `cargo -vV`.
fn cargo_fact(name: &str) -> String {
    let facts = raftlab_cargo::output(raftlab_cargo::command().arg("-vV")).expect("cargo runs");
    let value = facts.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    value.expect("cargo reports it").to_owned()
}

/// Runs `cargo labs` with the layout of Cargo 1.100, and without the user's own settings. Returns
/// the standard output.
fn run_labs(root: &Path, subcommand: &str, cargo_home: &Path) -> String {
    let mut cargo = raftlab_cargo::command();
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("CARGO_BUILD_")) {
        cargo.env_remove(name);
    }
    cargo.env_remove("CARGO_TARGET_DIR").env("CARGO_HOME", cargo_home);
    // Older versions lack the layout, and 1.88 rejects the variable.
    let minor_version = cargo_fact("release").split('.').nth(1).map(str::parse::<u32>);
    if minor_version.expect("a minor version").expect("a number") >= 95 {
        cargo.env("RUSTC_BOOTSTRAP", "1").env("CARGO_UNSTABLE_BUILD_DIR_NEW_LAYOUT", "true");
    }
    raftlab_cargo::output(cargo.args(["labs", subcommand]).current_dir(root))
        .unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn commands_work_with_the_new_layout_and_any_directories() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let home = directory.path().canonicalize().expect("it exists");
    let root = home.join("a course");
    let cargo_home = home.join("cargo");
    labs::files::write(&small_workspace(), &root).expect("the directory is writable");
    let expected = |target: &Path| format!("{}\nfound", target.display());
    // The alias builds the other program for `step`. Otherwise, the command does.
    assert_eq!(run_labs(&root, "step", &cargo_home), expected(&root.join("target")));

    let renamed = home.join("renamed");
    fs::rename(&root, &renamed).expect("the directory is writable");
    assert_eq!(run_labs(&renamed, "run", &cargo_home), expected(&renamed.join("target")));

    let host = cargo_fact("host");
    let config =
        format!("[build]\ntarget-dir = 'programs'\nbuild-dir = 'build'\ntarget = '{host}'\n");
    let files = Files::from([("config.toml".to_owned(), config.into())]);
    labs::files::write(&files, &cargo_home).expect("the directory is writable");
    for subcommand in ["run", "step"] {
        assert_eq!(run_labs(&renamed, subcommand, &cargo_home), expected(&home.join("programs")));
    }
}
