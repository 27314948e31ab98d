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

/// Each kind of target that Cargo finds by itself: its table, the key that turns the search off,
/// and its folder.
const TARGET_KINDS: [[&str; 3]; 4] = [
    ["bin", "autobins", "src/bin"],
    ["test", "autotests", "tests"],
    ["bench", "autobenches", "benches"],
    ["example", "autoexamples", "examples"],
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
        let declared = [self.get("lib", "path"), self.get("package", "build")];
        let declared = declared.into_iter().filter_map(|path| path?.as_str());
        let defaults = [MANIFEST, "README.md", "build.rs", "src/lib.rs", "src/main.rs"];
        let mut patterns: Vec<String> = declared.chain(defaults).map(str::to_owned).collect();
        for [table, switch, folder] in TARGET_KINDS {
            let is_searched = self.get("package", switch).and_then(Item::as_bool).unwrap_or(true);
            let mut names = Vec::from_iter(is_searched.then_some("*"));
            for target in
                self.document.get(table).and_then(Item::as_array_of_tables).into_iter().flatten()
            {
                patterns.extend(target.get("path").and_then(Item::as_str).map(str::to_owned));
                names.extend(target.get("name").and_then(Item::as_str));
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
                let inherited =
                    || workspace.folder_of(workspace.get("workspace", "dependencies")?.get(name)?);
                folders.extend(self.folder_of(dependency).or_else(inherited));
            }
        }
        folders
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

/// Returns the paths at which a Rust file's modules and included files can be. Most of them do not
/// exist.
///
/// This scans lines, because parsing all of the kit would add seconds to every command. A file
/// whose name a macro computes is not found, and must be listed.
pub(crate) fn referenced_files(path: &str, bytes: &[u8]) -> Vec<String> {
    let Some(stem) = path.strip_suffix(".rs") else { return Vec::new() };
    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let mut module_folders = vec![folder.to_owned(), stem.to_owned()];
    let mut paths = Vec::new();
    let text = String::from_utf8_lossy(bytes);
    let mut lines =
        text.lines().map(str::trim_ascii_start).filter(|line| !line.starts_with("//")).peekable();
    while let Some(line) = lines.next() {
        if let Some((name, is_inline)) = declared_module(line) {
            let modules: Vec<String> =
                module_folders.iter().map(|folder| format!("{folder}/{name}")).collect();
            if is_inline {
                module_folders.extend(modules.into_iter().take(2));
            } else {
                paths.extend(
                    modules
                        .iter()
                        .flat_map(|module| [format!("{module}.rs"), format!("{module}/mod.rs")]),
                );
            }
        }

        let has_path = line.starts_with("#[") && line.contains("path");
        if has_path || (line.contains('!') && line.contains("include")) {
            // Rustfmt moves a long argument to the next line.
            let line = [line, lines.peek().filter(|_| line.ends_with('(')).unwrap_or(&"")].concat();
            for prefix in ["include!", "include_str!", "include_bytes!", "path =", "path="] {
                let literals = line
                    .split(prefix)
                    .skip(1)
                    .filter_map(|rest| rest.trim_start_matches(['(', ' ']).strip_prefix('"'));
                paths.extend(
                    literals.filter_map(|literal| join(folder, literal.split_once('"')?.0)),
                );
            }
        }
    }
    paths
}

/// Returns the name of the module that a line declares, and whether its body follows.
fn declared_module(mut line: &str) -> Option<(&str, bool)> {
    while line.starts_with("#[") {
        line = line.split_once(']')?.1.trim_ascii_start();
    }
    if let Some(rest) = line.strip_prefix("pub") {
        line =
            if rest.starts_with('(') { rest.split_once(')')?.1 } else { rest }.trim_ascii_start();
    }
    let rest = line.strip_prefix("mod ")?;
    let (name, rest) = rest.split_at(rest.find([';', '{'])?);
    Some((name.trim().trim_start_matches("r#"), rest.starts_with('{')))
}

/// Resolves a path relative to a folder of the workspace. Returns `None` if it leaves the
/// workspace.
pub(crate) fn join(folder: &str, relative: &str) -> Option<String> {
    let mut names = Vec::new();
    for name in folder.split('/').chain(relative.split('/')) {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()?),
            _ => names.push(name),
        }
    }
    Some(names.join("/"))
}
