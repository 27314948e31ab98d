//! Every piece of advice about a recovery ranks the survivors in the same way, or has only one.

use std::fs;
use std::path::{Path, PathBuf};

const SHARED_TEXT: &str = "{RECOVERY_ADVICE}";
const RULE: &str = "the highest term, and then the highest index";

/// Each file that mentions a recovery, and the text that shows how it chooses a server. The text is
/// empty where there is no choice.
const ADVICE: &[(&str, &str)] = &[
    ("kvclient/cluster/src/last_entry.rs", RULE),
    ("kvclient/kv/src/status.rs", SHARED_TEXT),
    ("kvserver/chaos/src/disaster.rs", "best_survivor("),
    ("kvserver/manual/kubernetes.md", RULE),
    ("kvserver/manual/lost.md", RULE),
    ("kvserver/node/src/api/health.rs", SHARED_TEXT),
    ("kvserver/node/src/membership/bootstrap.rs", SHARED_TEXT),
    ("kvserver/operator/src/report.rs", "best_survivor("),
    ("kvserver/program/src/recover.rs", SHARED_TEXT),
    // One particular directory: a copy, an interrupted recovery, or the only server that is left.
    ("kvserver/node/src/peers/admission.rs", ""),
    ("kvserver/node/src/storage/cluster_files.rs", ""),
    ("kvserver/node/src/storage/origin.rs", ""),
    ("kvserver/program/src/lost_data.rs", ""),
    // The field's definition and syntax.
    ("kvserver/operator/deploy/crd.yaml", ""),
    ("kvserver/operator/src/run.rs", ""),
];

/// Returns the product's source, manifests and manual.
fn product_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).expect("the directory exists") {
        let path = entry.expect("the directory is readable").path();
        if path.is_dir() && !path.ends_with("tests") {
            files.extend(product_files(&path));
        } else if path.extension().is_some_and(|end| end == "rs" || end == "md" || end == "yaml") {
            files.push(path);
        }
    }
    files
}

#[test]
fn all_advice_ranks_survivors_by_term_and_index() {
    let root = testkit::workspace_root();
    for path in ["kvclient", "kvserver"].iter().flat_map(|name| product_files(&root.join(name))) {
        let text = fs::read_to_string(&path).expect("the file contains text");
        let lines = text.lines().filter(|line| !line.trim_start().starts_with("//"));
        let words = lines.flat_map(str::split_whitespace).filter(|word| *word != "\\");
        let text = Vec::from_iter(words).join(" ");

        let name = path.display();
        match ADVICE.iter().find(|(file, _)| path.ends_with(file)) {
            Some((_, ranking)) => assert!(text.contains(ranking), "{name} lacks {ranking}"),
            None => assert!(
                !text.contains("kvserver recover") && !text.contains("recoverFrom"),
                "{name} mentions a recovery, and needs a row in this file"
            ),
        }
    }
}
