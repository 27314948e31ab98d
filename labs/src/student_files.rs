//! `labs/student-files.toml`: the files that students own, part by part.
//!
//! In a parsed list, the parts are in course order with one entry each, and every path is relative,
//! inside the workspace, and uses `/` as the separator.

use anyhow::{Context, anyhow, bail};
use serde::{Deserialize, Serialize};
use std::ops::Not;
use std::path::{Component, Path};

/// The path of the list, relative to the workspace root.
pub const PATH: &str = "labs/student-files.toml";
/// The file in which a starter lists the parts that come with their solution, one per line.
pub const SOLVED_PARTS_PATH: &str = "labs/solved-parts.txt";
/// The directory of the Raft core. In the open style, students own only [`OWN_CORE`] there.
pub const CORE_DIR: &str = "raft/src/core/";
/// The file that holds a student-designed core. Submitting it selects the open style.
pub const OWN_CORE: &str = "raft/src/core/own_core.rs";
/// The directory of the Python files.
pub const PYTHON_DIR: &str = "raft/src/python/";
/// The file that holds lab 2 in Python. Submitting it selects the Python style.
pub const PYTHON_CORE: &str = "raft/src/python/raft.py";
/// The start of a line with a [hidden](hide_settings) setting.
const HIDDEN_SETTING: &str = "#setting ";
/// The same for `builds-on`. Kits 0.5.0 and 0.6.0 read [`HIDDEN_SETTING`], and would refuse it.
const HIDDEN_DEPENDENCY: &str = "#dependency ";

/// The list of student files.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct StudentFiles {
    /// The parts, in course order.
    #[serde(rename = "part")]
    pub parts: Vec<Part>,
    /// The parts that a newer starter will add, or that the course leaves out. Their stubs exist,
    /// because the kit calls them, but their scenarios do not, and their files belong to the kit.
    /// Empty in the instructors' repository.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub later: Vec<Part>,
}

/// A part of the course.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Part {
    /// The name, for example `lab2a`.
    pub lab: String,
    /// The earlier parts that it needs directly; `None` in the lists of 0.6.0 and earlier.
    pub builds_on: Option<Vec<String>>,
    /// The paths of the files, relative to the workspace root.
    pub files: Vec<String>,
    /// Whether it is graded only on request. By default, no other lab builds on it.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub optional: bool,
    /// Whether it is outside the sequence of the other labs.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub standalone: bool,
    /// Whether its project's tests can be judged from another process.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub apart: bool,
    /// The part that students test with scripts, if that is all they write.
    pub scripts_for: Option<String>,
    /// Whether its tests use real files and processes.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub real_disk: bool,
}

impl Part {
    /// Returns whether students write only Raft's core in this part.
    pub fn is_core(&self) -> bool {
        self.files.iter().all(|file| file.starts_with(CORE_DIR))
    }

    /// Returns whether students write this part in Python.
    pub fn is_python(&self) -> bool {
        self.files.iter().any(|file| file == PYTHON_CORE)
    }

    /// Returns whether both are parts of one project, or of one numbered lab such as lab 0.
    pub fn shares_lab(&self, other: &Part) -> bool {
        let lab = crate::points::lab(&self.lab);
        let is_same_project = self.project().is_some() && self.project() == other.project();
        is_same_project || (!lab.is_empty() && lab == crate::points::lab(&other.lab))
    }

    /// Returns the package in `labs/projects` that has its files, if there is one.
    pub fn project(&self) -> Option<&str> {
        self.files.iter().find_map(|file| project_of_file(file))
    }
}

/// Returns the package in `labs/projects` that has this file, if there is one.
pub fn project_of_file(file: &str) -> Option<&str> {
    // The rest of the path starts with `/`, so the package is its second piece.
    file.strip_prefix(scenario::PROJECTS_DIR)?.split('/').nth(1)
}

/// Returns the list as a starter has it. The `upgrade` command of 0.4.0 and earlier reads the new
/// starter's list, and refuses settings that it does not know, so they look like comments there.
pub fn hide_settings(list: &str) -> String {
    let mut text = String::new();
    let mut is_in_array = false;
    for line in list.split_inclusive('\n') {
        let key = line.split('=').next().unwrap_or_default().trim();
        if ["optional", "standalone", "apart", "scripts-for", "real-disk"].contains(&key) {
            text += HIDDEN_SETTING;
        } else if key == "builds-on" || is_in_array {
            text += HIDDEN_DEPENDENCY;
            is_in_array = !line.split('#').next().unwrap_or_default().contains(']');
        }
        text += line;
    }
    text
}

impl StudentFiles {
    /// Reads the list from the workspace at `root`.
    pub fn load(root: &Path) -> anyhow::Result<StudentFiles> {
        let path = root.join(PATH);
        let text = tracecheck::text::read(&path).with_context(|| format!("cannot read {PATH}"))?;
        StudentFiles::parse(&text)
    }

    /// Parses the list.
    pub fn parse(text: &str) -> anyhow::Result<StudentFiles> {
        let text = text.replace(&format!("\n{HIDDEN_SETTING}"), "\n");
        let text = text.replace(&format!("\n{HIDDEN_DEPENDENCY}"), "\n");
        let list: StudentFiles = toml_edit::de::from_str(&text)
            .map_err(|error| anyhow!("{PATH}: {}", error.to_string().trim_end()))?;
        let parts: Vec<&Part> = list.all().collect();
        for (index, part) in parts.iter().enumerate() {
            if parts[..index].iter().any(|earlier| earlier.lab == part.lab) {
                bail!("{PATH}: duplicate part {}: use one table per part", part.lab);
            }
            if (part.standalone || part.apart) && part.project().is_none() {
                bail!(
                    "{PATH}: {} cannot be `standalone` or `apart`: its files are not in {}",
                    part.lab,
                    scenario::PROJECTS_DIR
                );
            }
            for file in &part.files {
                let is_inside = Path::new(file)
                    .components()
                    .all(|component| matches!(component, Component::Normal(_)));
                if !is_inside || file.contains('\\') {
                    bail!(
                        "{PATH}: invalid path `{file}`; expected a path relative to the workspace \
                         root, with `/` as the separator"
                    );
                }
            }
        }
        list.check_dependencies()?;
        Ok(list)
    }

    /// Rules out typos and cycles. A starter may leave out a part that another builds on.
    fn check_dependencies(&self) -> anyhow::Result<()> {
        for (index, part) in self.parts.iter().enumerate() {
            for name in part.builds_on.iter().flatten() {
                if !self.parts[..index].iter().chain(&self.later).any(|other| other.lab == *name) {
                    bail!(
                        "{PATH}: {} cannot build on `{name}`: expected a part that is listed above it",
                        part.lab
                    );
                }
            }
        }
        Ok(())
    }

    /// Returns the list for the open style, with [`OWN_CORE`] instead of the files of the Raft
    /// core.
    pub fn for_open_style(&self) -> StudentFiles {
        let mut list = self.clone();
        for part in list.parts.iter_mut().chain(&mut list.later) {
            if part.files.iter().any(|file| file.starts_with(CORE_DIR)) {
                part.files.retain(|file| !file.starts_with(CORE_DIR));
                part.files.insert(0, OWN_CORE.to_owned());
            }
        }
        list
    }

    /// Returns the list for the Python style, with [`PYTHON_CORE`] as the only file of lab 2.
    pub fn for_python_style(&self) -> StudentFiles {
        let mut list = self.clone();
        for part in list.parts.iter_mut().chain(&mut list.later) {
            if part.is_core() && crate::points::lab(&part.lab) == crate::points::lab("lab2a") {
                part.files = vec![PYTHON_CORE.to_owned()];
            }
        }
        list
    }

    /// Returns every part of the course, including those that have not been handed out yet.
    pub fn all(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().chain(&self.later)
    }

    /// Returns the index of a part in the course.
    ///
    /// # Errors
    /// If there is no such part, returns an error that lists the known parts.
    pub fn position(&self, lab: &str) -> anyhow::Result<usize> {
        self.parts.iter().position(|part| part.lab == lab).with_context(|| {
            let known_labs: Vec<&str> = self.parts.iter().map(|part| part.lab.as_str()).collect();
            format!("unknown part `{lab}`; known parts: {}", known_labs.join(", "))
        })
    }

    /// Returns the part with this name, if it has been handed out.
    pub fn part(&self, lab: &str) -> Option<&Part> {
        self.parts.iter().find(|part| part.lab == lab)
    }

    /// Returns a part and those before it in its sequence. A standalone lab is a sequence of its
    /// own.
    ///
    /// # Errors
    /// See [`position`](Self::position).
    pub fn up_to(&self, lab: &str) -> anyhow::Result<Vec<&Part>> {
        let position = self.position(lab)?;
        let last = &self.parts[position];
        let mut parts = Vec::from_iter(&self.parts[..=position]);
        parts.retain(|part| if last.standalone { part.shares_lab(last) } else { !part.standalone });
        Ok(parts)
    }

    /// Returns whether this file belongs to this part.
    pub fn owns(&self, lab: &str, file: &str) -> bool {
        self.all().any(|part| part.lab == lab && part.files.iter().any(|path| path == file))
    }

    /// Returns the files of all parts that have been handed out.
    pub fn files(&self) -> std::collections::BTreeSet<&str> {
        self.parts.iter().flat_map(|part| &part.files).map(String::as_str).collect()
    }
}
