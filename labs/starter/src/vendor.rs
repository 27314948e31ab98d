//! `cargo labs starter --vendor`: stores the labs' dependencies in a folder of the starter.
//!
//! Cargo vendors crates for every platform, including many that the course does not support. For
//! crates that none of our platforms needs, only the manifest is kept, because cargo always reads
//! it. That saves two thirds of the space.

use crate::manifests::CONFIG;
use anyhow::Context;
use labs::cargo;
use labs::files::{self, Files};
use labs::targets::Workspace;
use labs::upgrade::kit_record;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use toml_edit::DocumentMut;

const ATTRIBUTES: &str = ".gitattributes";

/// The platforms on which students can build.
const PLATFORMS: [&str; 6] = [
    "aarch64-apple-darwin",
    "aarch64-pc-windows-msvc",
    "aarch64-unknown-linux-gnu",
    "x86_64-apple-darwin",
    "x86_64-pc-windows-msvc",
    "x86_64-unknown-linux-gnu",
];

/// Cargo configuration that replaces crates.io with the folder.
const VENDOR_CONFIG: &str = "
# The dependencies of the labs are in vendor/, so builds need no network.
[source.crates-io]
replace-with = \"vendored\"

[source.vendored]
directory = \"vendor\"
";
/// A .gitattributes line that stops git from converting line endings, which would break cargo's
/// checksums.
const KEEP_LINE_ENDINGS: &str = "/vendor/** -text\n";

/// Downloads the dependencies into the starter, and configures cargo to use only the vendored
/// copies.
pub(crate) fn add(starter: &Workspace) -> anyhow::Result<()> {
    let mut vendor = starter.cargo();
    vendor.args(["vendor", "--quiet", "--versioned-dirs", "--respect-source-config", "vendor"]);
    raftlab_cargo::output(&mut vendor).context("cannot copy the dependencies into the starter")?;

    // The folder replaces the course's own sources, such as a mirror.
    let read = |path| std::fs::read_to_string(starter.root.join(path)).unwrap_or_default();
    let mut config: DocumentMut =
        read(CONFIG).parse().with_context(|| format!("cannot read {CONFIG}"))?;
    config.remove("source");
    let settings = Files::from([
        (CONFIG.to_owned(), format!("{config}{VENDOR_CONFIG}").into_bytes()),
        (ATTRIBUTES.to_owned(), (read(ATTRIBUTES) + KEEP_LINE_ENDINGS).into_bytes()),
    ]);
    files::write(&settings, &starter.root)?;

    // Empty the crates that none of our platforms needs.
    let needed = needed_crates(starter)?;
    let entries = std::fs::read_dir(starter.root.join(kit_record::VENDOR_DIR))
        .context("cannot read vendor")?;
    for entry in
        entries.flatten().filter(|entry| !needed.contains(&*entry.file_name().to_string_lossy()))
    {
        let path = entry.path();
        keep_manifest_only(&path).with_context(|| format!("cannot empty {}", path.display()))?;
    }
    Ok(())
}

/// Returns the folders of the crates that at least one of our platforms needs. Each platform is
/// queried separately: for several at once, cargo also lists dependencies that only apply to a
/// combination of them.
fn needed_crates(starter: &Workspace) -> anyhow::Result<BTreeSet<String>> {
    let mut needed = BTreeSet::new();
    for platform in PLATFORMS {
        let metadata = cargo::metadata(starter.cargo(), &["--filter-platform", platform])?;
        needed.extend(
            metadata.packages.iter().map(|package| format!("{}-{}", package.name, package.version)),
        );
    }
    Ok(needed)
}

/// Removes a crate's files except for its manifest and the checksum that the lock file refers to.
fn keep_manifest_only(directory: &Path) -> std::io::Result<()> {
    let manifest = std::fs::read(directory.join("Cargo.toml"))?;
    let checksum_path = directory.join(".cargo-checksum.json");
    let checksums: Value = serde_json::from_slice(&std::fs::read(&checksum_path)?)?;
    std::fs::remove_dir_all(directory)?;
    std::fs::create_dir_all(directory.join("src"))?;
    std::fs::write(directory.join("Cargo.toml"), manifest)?;
    std::fs::write(directory.join("src/lib.rs"), "")?;
    std::fs::write(
        checksum_path,
        json!({ "files": {}, "package": checksums["package"] }).to_string(),
    )
}
