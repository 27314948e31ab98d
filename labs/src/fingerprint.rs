//! Source fingerprints. [`code`] covers everything that can change the result of a test, and
//! decides whether results and builds are reused. [`kit`] covers only what gives the numbers in a
//! shrunk run's file their meaning.
//!
//! Changes to comments, documentation and formatting do not affect a fingerprint, and neither do
//! `#` comments in scripts and lists. Any other change does.

use crate::files::Files;
use crate::kit_files::crates::{self, MANIFEST, Manifest};
use crate::kit_files::folders_of;
use crate::student_files::{self, StudentFiles, project_of_file};
use anyhow::{Context, anyhow};
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use std::collections::BTreeSet;
use std::fmt::Write;
use xxhash_rust::xxh3::Xxh3;

/// The files outside the crates that affect every build.
const BUILD_SETTINGS: [&str; 5] =
    [MANIFEST, "Cargo.lock", ".cargo/config.toml", "rust-toolchain", "rust-toolchain.toml"];
/// Where a crate has its scenarios.
const TEST_PROGRAMS: [&str; 2] = ["/tests/labs/main.rs", "/tests/labs.rs"];

/// The parts of the kit's crates that are not used in simulated runs.
pub const EXCLUDED_PATHS: [&str; 3] =
    ["labrpc/src/process.rs", "labrpc/src/real", "labrpc/src/tcp"];

/// The folders that contain the scenarios, their harness and the simulation. The numbers in a
/// shrunk run's file are only meaningful for this code.
const KIT_DIRS: [&str; 9] = [
    "kvserver/tests/labs/",
    "labrpc/src/",
    "labrpc/sim/src/",
    "labs/adversary/src/",
    "labs/monitors/src/",
    "labs/scenario/src/",
    "raft/explore/src/",
    "raft/tables/src/",
    "raft/tests/labs/",
];

/// Returns the hash of everything that the test programs are built from: the crates with scenarios,
/// the crates that they depend on, the files that those include, and the build settings. `files`
/// are [the kit's](crate::kit_files).
///
/// # Errors
/// Returns an error if a source file is not valid Rust.
pub fn code(files: &Files) -> anyhow::Result<String> {
    let workspace =
        Manifest::parse(files, "")?.with_context(|| format!("the workspace has no {MANIFEST}"))?;

    // Find the crates with scenarios, and those that they depend on.
    let tested = files
        .keys()
        .filter_map(|path| TEST_PROGRAMS.iter().find_map(|suffix| path.strip_suffix(suffix)));
    let tested = tested.map(str::to_owned).collect();
    let used_crates =
        crates::with_dependencies(&workspace, tested, |folder| Manifest::parse(files, folder))?;

    // Hash their files, apart from documentation, and the files that those include.
    let mut inputs: BTreeSet<String> = BUILD_SETTINGS.map(str::to_owned).into();
    for (path, bytes) in files.iter().filter(|(path, _)| !path.ends_with(".md")) {
        let owner =
            folders_of(path).find(|folder| files.contains_key(&format!("{folder}/{MANIFEST}")));
        if owner.is_some_and(|folder| used_crates.contains_key(folder)) {
            inputs.insert(path.clone());
            inputs.extend(crates::referenced_files(path, bytes));
        }
    }
    hash_files(files, |path| inputs.contains(path))
}

/// Returns the hash of the kit: the code that affects a run and is not written by students.
///
/// # Errors
/// Returns an error if a source file is not valid Rust.
pub fn kit(files: &Files) -> anyhow::Result<String> {
    let is_source =
        |path: &str| [".rs", ".script", ".toml"].iter().any(|suffix| path.ends_with(suffix));
    hash_files(files, |path| {
        is_source(path) && is_in_folders(path, &KIT_DIRS) && !is_in_folders(path, &EXCLUDED_PATHS)
    })
}

fn is_in_folders(path: &str, folders: &[&str]) -> bool {
    folders.iter().any(|folder| path.starts_with(folder))
}

/// The folders that `kvserver`'s scenarios cover in addition to its own.
const KVSERVER_DEPENDENCIES: [&str; 3] = ["kvclient/src/", "raft/src/", "raft/wal/src/"];

/// Returns the folders covered by this package's scenarios.
pub fn tested_dirs(package: &str) -> Vec<String> {
    let mut folders = vec![format!("{package}/src/")];
    if package == "kvserver" {
        folders.extend(KVSERVER_DEPENDENCIES.map(str::to_owned));
    }
    folders
}

/// Returns the names of the labs' packages in `files` that have scenarios, in order.
pub fn packages(files: &Files) -> Vec<String> {
    let list_text = files.get(student_files::PATH).map(|bytes| String::from_utf8_lossy(bytes));
    let list = StudentFiles::parse(&list_text.unwrap_or_default());
    let mut packages = Vec::new();
    for folder in files.keys().filter_map(|path| path.strip_suffix("/tests/labs/main.rs")) {
        let project = project_of_file(folder);
        // A project is a lab if the list has a part in it. Any other package is one unless it is
        // an example, which has only a template of its manifest.
        let is_lab = match project {
            Some(name) => list.as_ref().is_ok_and(|list| list.projects().contains(name)),
            None => !files.contains_key(&format!("{folder}/Cargo.toml.in")),
        };
        if is_lab {
            packages.push(project.unwrap_or(folder).to_owned());
        }
    }
    packages
}

/// Returns the hash of the `is_included` files.
pub fn hash_files(files: &Files, is_included: impl Fn(&str) -> bool) -> anyhow::Result<String> {
    let mut hasher = Xxh3::new();
    for (path, bytes) in files.iter().filter(|(path, _)| is_included(path)) {
        let text = String::from_utf8_lossy(bytes);
        let normalized = match path.rsplit_once('.').map(|(_, extension)| extension) {
            Some("rs") => {
                tokens(&text).with_context(|| format!("{path} is not valid Rust"))?.into_bytes()
            }
            Some("script" | "toml") => significant_lines(&text).into_bytes(),
            _ => bytes.clone(),
        };
        // Prefix each part with its length, so that different files cannot give the same input.
        for part in [path.as_bytes(), &normalized] {
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part);
        }
    }
    Ok(format!("{:032x}", hasher.digest128()))
}

/// Returns the tokens of the source, without documentation.
pub fn tokens(source: &str) -> anyhow::Result<String> {
    let stream: TokenStream = source.parse().map_err(|error| anyhow!("{error}"))?;
    let mut out = String::new();
    write_tokens(stream, &mut out);
    Ok(out)
}

fn write_tokens(stream: TokenStream, out: &mut String) {
    let trees: Vec<TokenTree> = stream.into_iter().collect();
    let mut rest = &trees[..];
    while let Some((tree, after)) = rest.split_first() {
        rest = after;
        if let Some(after) = skip_doc_comment(tree, after) {
            rest = after;
            continue;
        }
        match tree {
            TokenTree::Group(group) => {
                let (open, close) = match group.delimiter() {
                    Delimiter::Parenthesis => ("(", ")"),
                    Delimiter::Brace => ("{", "}"),
                    Delimiter::Bracket => ("[", "]"),
                    Delimiter::None => ("", ""),
                };
                out.push_str(open);
                write_tokens(group.stream(), out);
                out.push_str(close);
            }
            other => _ = write!(out, "{other}"),
        }
        out.push('\n');
    }
}

/// Returns the tokens after a doc comment, if one starts here. The compiler represents it as
/// `#[doc = "…"]` or `#![doc = "…"]`.
fn skip_doc_comment<'a>(tree: &TokenTree, after: &'a [TokenTree]) -> Option<&'a [TokenTree]> {
    if !is_punct(tree, '#') {
        return None;
    }
    let after = match after.split_first() {
        Some((inner, after)) if is_punct(inner, '!') => after,
        _ => after,
    };
    let (TokenTree::Group(group), after) = after.split_first()? else { return None };
    let mut contents = group.stream().into_iter();
    let is_doc = matches!(contents.next(), Some(TokenTree::Ident(name)) if name == "doc");
    let has_value = contents.next().is_some_and(|tree| is_punct(&tree, '='));
    if is_doc && has_value && group.delimiter() == Delimiter::Bracket { Some(after) } else { None }
}

fn is_punct(tree: &TokenTree, character: char) -> bool {
    matches!(tree, TokenTree::Punct(punct) if punct.as_char() == character)
}

/// Returns the text without comment lines and blank lines.
pub fn significant_lines(text: &str) -> String {
    let is_significant =
        |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    text.lines().filter(is_significant).map(|line| format!("{}\n", line.trim_end())).collect()
}
