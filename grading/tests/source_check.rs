//! Checks that the source check rejects no legitimate code: the reference, variants and mutants.

use grading::edit::Edit;
use labs::forbidden::find_forbidden;
use labs::student_files::StudentFiles;
use serde::Deserialize;

fn rejections(source: &str, path: &str, text: &str) -> Vec<String> {
    find_forbidden(path, text)
        .iter()
        .map(|violation| format!("{source}: {path}:{violation}"))
        .collect()
}

/// The code that a variant or mutant inserts into the reference. Building each one would take
/// seconds and add nothing, because the surrounding reference code is already checked separately.
#[derive(Deserialize)]
struct EditFile {
    #[serde(rename = "edit", default)]
    edits: Vec<Edit>,
}

#[test]
fn no_solution_or_planted_bug_is_rejected() {
    let files = crate::files();
    let student_files = StudentFiles::load(crate::root()).expect("the list is readable");
    let mut violations = Vec::new();
    let mut snippet_count = 0;
    for path in student_files.files() {
        violations.extend(rejections("reference", path, &String::from_utf8_lossy(&files[path])));
    }
    let is_edit_file =
        |path: &str| path.starts_with("grading/variants/") || path.starts_with("grading/mutants/");
    for (path, bytes) in
        files.iter().filter(|(path, _)| is_edit_file(path) && path.ends_with(".toml"))
    {
        let file: EditFile = toml_edit::de::from_slice(bytes).expect("the file is valid");
        for edit in file.edits {
            assert!(
                edit.new.parse::<proc_macro2::TokenStream>().is_ok(),
                "{path}: a fragment is not valid Rust on its own"
            );
            violations.extend(rejections(path, "raft/src/core/election.rs", &edit.new));
            snippet_count += 1;
        }
    }
    assert!(snippet_count > 200, "only {snippet_count} fragments");
    assert!(violations.is_empty(), "{violations:#?}");
}
