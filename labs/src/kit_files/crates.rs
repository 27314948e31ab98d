//! Finds what Cargo compiles: the crates that a crate depends on, and the files that a source file
//! refers to.
//!
//! Rejected: `cargo metadata` and the compiler's dependency files. A starter exists only in memory
//! when it is hashed, and one build does not cover all platforms and features.

use crate::files::Files;
use anyhow::Context;
use std::collections::BTreeMap;
use toml_edit::{DocumentMut, Item};

pub(crate) const MANIFEST: &str = "Cargo.toml";

/// A kind of target that Cargo finds by itself.
struct TargetKind {
    /// The manifest's table that lists such targets.
    table: &'static str,
    /// The key in `[package]` that turns the search on or off.
    auto_key: &'static str,
    folder: &'static str,
}

const TARGET_KINDS: [TargetKind; 4] = [
    TargetKind { table: "bin", auto_key: "autobins", folder: "src/bin" },
    TargetKind { table: "test", auto_key: "autotests", folder: "tests" },
    TargetKind { table: "bench", auto_key: "autobenches", folder: "benches" },
    TargetKind { table: "example", auto_key: "autoexamples", folder: "examples" },
];

/// The manifest of a crate or of the workspace.
pub(crate) struct Manifest {
    folder: String,
    document: DocumentMut,
}

impl Manifest {
    /// Parses the manifest in a folder, if there is one.
    pub(crate) fn parse(files: &Files, folder: &str) -> anyhow::Result<Option<Manifest>> {
        let path = join(folder, MANIFEST).unwrap_or_default();
        let Some(bytes) = files.get(&path) else { return Ok(None) };
        let document = String::from_utf8_lossy(bytes)
            .parse()
            .with_context(|| format!("cannot read {path}"))?;
        Ok(Some(Manifest { folder: folder.to_owned(), document }))
    }

    fn get(&self, table: &str, key: &str) -> Option<&Item> {
        self.document.get(table)?.get(key)
    }

    pub(super) fn workspace_list(&self, key: &str) -> impl Iterator<Item = &str> {
        self.get("workspace", key)
            .and_then(Item::as_array)
            .into_iter()
            .flatten()
            .filter_map(|value| value.as_str())
    }

    /// Returns patterns for the manifest, the README and the first source file of each target.
    pub(super) fn root_patterns(&self) -> Vec<String> {
        // Start with the files that have a fixed name or a single setting.
        let declared = [self.get("lib", "path"), self.get("package", "build")];
        let declared = declared.into_iter().filter_map(|path| path?.as_str());
        let defaults = [MANIFEST, "README.md", "build.rs", "src/lib.rs", "src/main.rs"];
        let mut patterns: Vec<String> = declared.chain(defaults).map(str::to_owned).collect();

        // Add the targets that the manifest lists, and those that Cargo searches for.
        for TargetKind { table, auto_key, folder } in TARGET_KINDS {
            let mut names = Vec::new();
            if self.get("package", auto_key).and_then(Item::as_bool).unwrap_or(true) {
                names.push("*");
            }
            let listed = self.document.get(table).and_then(Item::as_array_of_tables);
            for target in listed.into_iter().flatten() {
                if let Some(path) = target.get("path").and_then(Item::as_str) {
                    patterns.push(path.to_owned());
                }
                if let Some(name) = target.get("name").and_then(Item::as_str) {
                    names.push(name);
                }
            }
            for name in names {
                patterns
                    .extend([format!("{folder}/{name}.rs"), format!("{folder}/{name}/main.rs")]);
            }
        }
        patterns.iter().filter_map(|pattern| join(&self.folder, pattern)).collect()
    }

    /// Returns the folders of the workspace's crates that this one uses, on any platform.
    fn dependencies(&self, workspace: &Manifest) -> Vec<String> {
        let platforms = entries(self.document.get("target")).map(|(_, platform)| platform);
        let mut folders = Vec::new();
        for table in platforms.chain([self.document.as_item()]) {
            let lists = ["dependencies", "dev-dependencies", "build-dependencies"]
                .map(|kind| table.get(kind));
            for (name, dependency) in lists.into_iter().flat_map(entries) {
                folders.extend(self.dependency_folder(workspace, name, dependency));
            }
        }
        folders
    }

    /// Returns the folder of a dependency, which is given here or inherited from the workspace.
    fn dependency_folder(&self, workspace: &Manifest, name: &str, item: &Item) -> Option<String> {
        self.folder_of(item).or_else(|| workspace.shared_folder(name))
    }

    /// Returns the folder of a crate in `[workspace.dependencies]`, if it has a path.
    fn shared_folder(&self, name: &str) -> Option<String> {
        self.folder_of(self.get("workspace", "dependencies")?.get(name)?)
    }

    fn folder_of(&self, dependency: &Item) -> Option<String> {
        join(&self.folder, dependency.get("path")?.as_str()?)
    }
}

fn entries(table: Option<&Item>) -> impl Iterator<Item = (&str, &Item)> {
    table.and_then(Item::as_table_like).into_iter().flat_map(|table| table.iter())
}

/// Returns the manifests of these crates and of all that they depend on, by folder.
pub(crate) fn with_dependencies(
    workspace: &Manifest,
    mut folders: Vec<String>,
    load: impl Fn(&str) -> anyhow::Result<Option<Manifest>>,
) -> anyhow::Result<BTreeMap<String, Manifest>> {
    let patches =
        entries(workspace.document.get("patch")).flat_map(|(_, registry)| entries(Some(registry)));
    folders.extend(patches.filter_map(|(_, patch)| workspace.folder_of(patch)));
    let mut manifests = BTreeMap::new();
    while let Some(folder) = folders.pop() {
        if !manifests.contains_key(&folder)
            && let Some(manifest) = load(&folder)?
        {
            folders.extend(manifest.dependencies(workspace));
            manifests.insert(folder, manifest);
        }
    }
    Ok(manifests)
}

/// The folders of the workspace's crates that a library can use, by the name that its code uses.
type Dependencies = BTreeMap<String, String>;

/// Returns the dependencies of each crate's library, by the crate's folder.
///
/// # Errors
/// Returns an error if a manifest is invalid.
pub fn library_dependencies(files: &Files) -> anyhow::Result<BTreeMap<&str, Dependencies>> {
    let mut libraries: BTreeMap<&str, Dependencies> = BTreeMap::new();
    let Some(workspace) = Manifest::parse(files, "")? else { return Ok(libraries) };
    for folder in files.keys().filter_map(|path| path.strip_suffix("/Cargo.toml")) {
        let Some(manifest) = Manifest::parse(files, folder)? else { continue };
        for (name, dependency) in entries(manifest.document.get("dependencies")) {
            if let Some(used) = manifest.dependency_folder(&workspace, name, dependency) {
                libraries.entry(folder).or_default().insert(name.replace('-', "_"), used);
            }
        }
    }
    Ok(libraries)
}

/// Returns the paths at which a Rust file's modules and included files can be. Most of them do not
/// exist.
///
/// This scans lines, because parsing all of the kit would add seconds to every command. A file
/// whose name a macro computes is not found, and must be listed.
pub(crate) fn referenced_files(path: &str, bytes: &[u8]) -> Vec<String> {
    let Some(stem) = path.strip_suffix(".rs") else { return Vec::new() };
    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
    // A module's file is next to this file, or in the folder that is named after it.
    let mut module_folders = vec![folder.to_owned(), stem.to_owned()];
    let mut paths = Vec::new();
    let text = String::from_utf8_lossy(bytes);
    for (number, line) in tracecheck::text::lines_containing(&text, &["mod", "path", "include"]) {
        let line = line.trim_ascii_start();
        if line.starts_with("//") {
            continue;
        }
        match declared_module(line) {
            // The modules inside an inline module are in its folder. Only one level is followed.
            Some(Module::Inline(name)) => {
                module_folders.extend([format!("{folder}/{name}"), format!("{stem}/{name}")]);
            }
            Some(Module::File(name)) => {
                for parent in &module_folders {
                    paths.push(format!("{parent}/{name}.rs"));
                    paths.push(format!("{parent}/{name}/mod.rs"));
                }
            }
            None => {}
        }

        let has_path = line.starts_with("#[") && line.contains("path");
        if has_path || (line.contains('!') && line.contains("include")) {
            // Add the next line if rustfmt has moved a long argument there.
            let mut code = line.to_owned();
            if line.ends_with('(') {
                let mut later_lines = text.lines().skip(number).map(str::trim_ascii_start);
                code.extend(later_lines.find(|line| !line.starts_with("//")));
            }
            paths.extend(quoted_paths(&code).into_iter().filter_map(|path| join(folder, path)));
        }
    }
    paths
}

/// Returns the string literals that follow an `include` macro or `path =`.
fn quoted_paths(code: &str) -> Vec<&str> {
    let mut paths = Vec::new();
    for prefix in ["include!", "include_str!", "include_bytes!", "path =", "path="] {
        for rest in code.split(prefix).skip(1) {
            if let Some(literal) = rest.trim_start_matches(['(', ' ']).strip_prefix('"')
                && let Some((path, _)) = literal.split_once('"')
            {
                paths.push(path);
            }
        }
    }
    paths
}

/// The declaration of a module, with its name.
enum Module<'a> {
    /// `mod name { … }`
    Inline(&'a str),
    /// `mod name;`
    File(&'a str),
}

/// Returns the module that a line declares.
fn declared_module(mut line: &str) -> Option<Module<'_>> {
    // Skip the attributes and the visibility.
    while line.starts_with("#[") {
        let (_, after_attribute) = line.split_once(']')?;
        line = after_attribute.trim_ascii_start();
    }
    if line.starts_with("pub(") {
        let (_, after_visibility) = line.split_once(')')?;
        line = after_visibility.trim_ascii_start();
    } else if let Some(after_visibility) = line.strip_prefix("pub") {
        line = after_visibility.trim_ascii_start();
    }

    let rest = line.strip_prefix("mod ")?;
    let (name, rest) = rest.split_at(rest.find([';', '{'])?);
    let name = name.trim().trim_start_matches("r#");
    Some(if rest.starts_with('{') { Module::Inline(name) } else { Module::File(name) })
}

/// Resolves a path relative to a folder of the workspace. Returns `None` if it leaves the
/// workspace.
pub(crate) fn join(folder: &str, relative: &str) -> Option<String> {
    let mut names = Vec::new();
    for name in folder.split('/').chain(relative.split('/')) {
        match name {
            "" | "." => {}
            ".." => {
                names.pop()?;
            }
            _ => names.push(name),
        }
    }
    Some(names.join("/"))
}
