//! Checks the order of the modules that `src/lib.rs` documents.

use std::collections::{BTreeMap, BTreeSet};

/// Returns each source file's text by its module path, such as `grades::term`.
fn modules() -> BTreeMap<String, String> {
    let folder = testkit::workspace_root().join("grading/grader/src");
    let mut modules = BTreeMap::new();
    for path in labs::files::paths_below(&folder).expect("the sources are readable") {
        let Some(name) = path.strip_suffix(".rs") else { continue };
        let text = std::fs::read_to_string(folder.join(&path)).expect("it is readable");
        modules.insert(name.trim_end_matches("/mod").replace('/', "::"), text);
    }
    modules
}

/// Returns the top-level modules that a file's code names.
fn imported_stages(text: &str) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
        for path in line.split("crate::").skip(1) {
            let count = if path.starts_with('{') { usize::MAX } else { 1 };
            for item in path.trim_start_matches('{').split(", ").take(count) {
                names.extend(item.split(|ch: char| !ch.is_alphanumeric() && ch != '_').next());
            }
        }
    }
    names
}

#[test]
fn no_module_imports_a_later_stage() {
    let mut modules = modules();
    modules.remove("main");
    let library = modules.remove("lib").expect("the crate is a library");
    let list = library.lines().filter(|line| line.starts_with("//! - "));
    let order: Vec<&str> = list.flat_map(|line| line.split('`').skip(1).step_by(2)).collect();

    let mut problems = Vec::new();
    for (name, text) in &modules {
        let position = order.iter().position(|stage| name.split("::").next() == Some(stage));
        let later = &order[position.unwrap_or_else(|| panic!("lib.rs does not list {name}")) + 1..];
        for stage in imported_stages(text).iter().filter(|stage| later.contains(stage)) {
            problems.push(format!("{name} imports {stage}"));
        }
    }
    assert!(modules.len() > 50 && problems.is_empty(), "{problems:?}");
}
