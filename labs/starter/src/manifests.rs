//! Adapts manifests and aliases, so that they only refer to what the starter contains.

use labs::files::Files;
use labs::student_files::{self, StudentFiles, project_of_file};
use mutator::sharing::parse_manifest;
use std::collections::{BTreeMap, BTreeSet};
use toml_edit::{Array, DocumentMut, Item, Table, TableLike};

const MANIFEST: &str = "Cargo.toml";
const LOCK_FILE: &str = "Cargo.lock";
pub(crate) const CONFIG: &str = ".cargo/config.toml";

/// Removes references to unneeded files, crates and dependencies from the manifests and aliases in
/// `files`. `kit` contains all files, including those that students do not get.
pub(crate) fn trim(files: &mut Files, kit: &Files) -> anyhow::Result<()> {
    let packages: Vec<String> = files
        .keys()
        .filter_map(|path| path.strip_suffix(MANIFEST)?.strip_suffix('/'))
        .map(str::to_owned)
        .collect();

    // Trim each package's manifest, and note which dependencies remain.
    let mut dependencies = BTreeSet::new();
    for package in &packages {
        let path = format!("{package}/{MANIFEST}");
        let mut manifest = parse_manifest(files, &path)?;
        remove_missing_targets(&mut manifest, package, files);
        remove_unused_dev_dependencies(&mut manifest, package, files);
        dependencies.extend(dependencies_of(&manifest));
        files.insert(path, manifest.to_string().into_bytes());
    }

    // Trim the workspace's members and shared dependencies.
    let mut manifest = parse_manifest(files, MANIFEST)?;
    let workspace = manifest["workspace"].or_insert(Item::Table(Table::new()));
    set_default_members(workspace, kit)?;
    let removed_members = remove_missing_members(workspace, &packages);
    if let Some(shared) = workspace.get_mut("dependencies").and_then(Item::as_table_mut) {
        shared.retain(|name, _| dependencies.contains(name));
    }

    // Remove the profile settings and the aliases of what is gone.
    let removed_names = removed_packages(&removed_members, files, kit)?;
    remove_profiles(&mut manifest, &removed_names);
    remove_profiles(&mut manifest, &unused_crates(kit, dependencies)?);
    files.insert(MANIFEST.to_owned(), manifest.to_string().into_bytes());
    trim_config(files, &removed_names)
}

/// Removes the members that are not among `packages`, and returns their directories.
fn remove_missing_members(workspace: &mut Item, packages: &[String]) -> BTreeSet<String> {
    let mut removed = BTreeSet::new();
    if let Some(members) = workspace.get_mut("members").and_then(Item::as_array_mut) {
        for member in members.iter() {
            let directory = member.as_str().unwrap_or_default();
            let is_pattern = directory.ends_with('*');
            if !is_pattern && !packages.iter().any(|package| package == directory) {
                removed.insert(directory.to_owned());
            }
        }
        members.retain(|member| !removed.contains(member.as_str().unwrap_or_default()));
    }
    removed
}

/// Returns the names of the course's packages that the starter lacks.
fn removed_packages(
    removed_members: &BTreeSet<String>,
    files: &Files,
    kit: &Files,
) -> anyhow::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for directory in removed_members {
        let manifest = parse_manifest(kit, &format!("{directory}/{MANIFEST}"))?;
        if let Some(name) = manifest["package"]["name"].as_str() {
            names.insert(name.to_owned());
        }
    }

    // Projects are members through a pattern, so the workspace does not name them.
    for path in kit.keys() {
        if path.ends_with(MANIFEST)
            && !files.contains_key(path)
            && let Some(project) = project_of_file(path)
        {
            names.insert(project.to_owned());
        }
    }
    Ok(names)
}

/// Makes commands without `-p` cover only the packages that students write in: the labs and their
/// own projects. The production store would double the number of crates to build.
fn set_default_members(workspace: &mut Item, kit: &Files) -> anyhow::Result<()> {
    let Some(table) = workspace.as_table_mut() else { return Ok(()) };
    if !table.contains_key("default-members") {
        return Ok(());
    }
    table.remove("default-members");

    let list = StudentFiles::parse(&String::from_utf8_lossy(&kit[student_files::PATH]))?;
    let mut packages = BTreeSet::new();
    for part in list.all().filter(|part| part.project().is_none()) {
        for (package, _) in part.files.iter().filter_map(|file| file.split_once("/src/")) {
            packages.insert(package);
        }
    }
    let projects = format!("{}/*", scenario::PROJECTS_DIR);
    let members = packages.into_iter().chain([projects.as_str()]);
    table.insert("default-members", toml_edit::value(Array::from_iter(members)));
    Ok(())
}

/// Returns the third-party crates in the course's lock file that these dependencies do not need.
fn unused_crates(kit: &Files, dependencies: BTreeSet<String>) -> anyhow::Result<BTreeSet<String>> {
    if !kit.contains_key(LOCK_FILE) {
        return Ok(BTreeSet::new());
    }
    let lock = parse_manifest(kit, LOCK_FILE)?;

    // Start with all third-party crates, and remove those that can be reached from a dependency.
    let packages = lock.get("package").and_then(Item::as_array_of_tables).into_iter().flatten();
    let mut unused: BTreeMap<&str, Vec<&Table>> = BTreeMap::new();
    for package in packages.filter(|package| package.contains_key("source")) {
        unused.entry(package["name"].as_str().unwrap_or_default()).or_default().push(package);
    }
    let mut needed: Vec<String> = dependencies.into_iter().collect();
    while let Some(next) = needed.pop() {
        for package in unused.remove(next.as_str()).unwrap_or_default() {
            let entries =
                package.get("dependencies").and_then(Item::as_array).into_iter().flatten();
            // An entry is a name, followed by a version if there are several.
            for entry in entries.filter_map(|entry| entry.as_str()) {
                let name = entry.split(' ').next().unwrap_or(entry);
                needed.push(name.to_owned());
            }
        }
    }
    Ok(unused.into_keys().map(str::to_owned).collect())
}

/// Removes the profile settings for these packages, because cargo would warn about them on every
/// command.
fn remove_profiles(manifest: &mut DocumentMut, names: &BTreeSet<String>) {
    let profiles = manifest.get_mut("profile").and_then(Item::as_table_mut);
    for (_, profile) in profiles.into_iter().flat_map(Table::iter_mut) {
        let packages = profile.get_mut("package").and_then(Item::as_table_mut);
        if let Some(packages) = packages {
            packages.retain(|name, _| !names.contains(name));
        }
    }
}

/// Removes tests, examples and benchmarks whose source is not included.
fn remove_missing_targets(manifest: &mut DocumentMut, package: &str, files: &Files) {
    for (kind, folder) in [("test", "tests"), ("example", "examples"), ("bench", "benches")] {
        let Some(targets) = manifest.get_mut(kind).and_then(Item::as_array_of_tables_mut) else {
            continue;
        };
        targets.retain(|target| {
            let get_str = |key: &str| target.get(key).and_then(Item::as_str);
            let name = get_str("name").unwrap_or_default();
            let candidates = match get_str("path") {
                Some(path) => vec![path.to_owned()],
                None => vec![format!("{folder}/{name}.rs"), format!("{folder}/{name}/main.rs")],
            };
            candidates.iter().any(|candidate| files.contains_key(&format!("{package}/{candidate}")))
        });
        if targets.is_empty() {
            manifest.remove(kind);
        }
    }
}

/// Removes dev-dependencies that none of the package's tests use.
fn remove_unused_dev_dependencies(manifest: &mut DocumentMut, package: &str, files: &Files) {
    // Join the package's code. Some packages also have tests in their source folder.
    let folders = ["tests", "src"].map(|folder| format!("{package}/{folder}/"));
    let mut code = String::new();
    for (path, bytes) in files {
        if path.ends_with(".rs") && folders.iter().any(|folder| path.starts_with(folder)) {
            code += &String::from_utf8_lossy(bytes);
        }
    }

    // Trim the common dependencies, and those of each platform.
    retain_dev_dependencies_in(&code, manifest.as_table_mut());
    let platforms = manifest.get_mut("target").and_then(Item::as_table_mut);
    for (_, platform) in platforms.into_iter().flat_map(Table::iter_mut) {
        if let Some(table) = platform.as_table_like_mut() {
            retain_dev_dependencies_in(&code, table);
        }
    }
}

/// Keeps only those of a table's dev-dependencies that `code` refers to.
fn retain_dev_dependencies_in(code: &str, table: &mut dyn TableLike) {
    let Some(dependencies) = table.get_mut("dev-dependencies").and_then(Item::as_table_mut) else {
        return;
    };
    dependencies.retain(|name, _| code.contains(&format!("{}::", name.replace('-', "_"))));
    if dependencies.is_empty() {
        table.remove("dev-dependencies");
    }
}

/// Returns the names of all dependencies of a package.
fn dependencies_of(manifest: &DocumentMut) -> BTreeSet<String> {
    let mut tables = vec![manifest.as_item()];
    if let Some(platforms) = manifest.get("target").and_then(Item::as_table_like) {
        tables.extend(platforms.iter().map(|(_, platform)| platform));
    }

    let mut names = BTreeSet::new();
    for table in tables {
        for kind in ["dependencies", "dev-dependencies", "build-dependencies"] {
            if let Some(list) = table.get(kind).and_then(Item::as_table_like) {
                names.extend(list.iter().map(|(name, _)| name.to_owned()));
            }
        }
    }
    names
}

/// Removes the aliases that run one of these packages, and the setting for the kit's own tests.
fn trim_config(files: &mut Files, names: &BTreeSet<String>) -> anyhow::Result<()> {
    if !files.contains_key(CONFIG) {
        return Ok(());
    }
    let mut config = parse_manifest(files, CONFIG)?;
    if let Some(aliases) = config.get_mut("alias").and_then(Item::as_table_mut) {
        let runs_removed_crate =
            |alias: &str| alias.split_whitespace().any(|word| names.contains(word));
        aliases.retain(|_, alias| !alias.as_str().is_some_and(runs_removed_crate));
    }
    if let Some(variables) = config.get_mut("env").and_then(Item::as_table_mut) {
        variables.remove("RUST_TEST_THREADS");
        if variables.is_empty() {
            config.remove("env");
        }
    }
    files.insert(CONFIG.to_owned(), config.to_string().into_bytes());
    Ok(())
}
