//! Tests of the suggestions for mistyped names.

use labs::suggest::{nearest, unknown_prefix, unknown_test};

fn names() -> Vec<String> {
    [
        "lab2a_01_first_leader",
        "lab2a_05_old_messages",
        "lab2a_14_deaf_leader",
        "lab2b_01_agreement",
        "lab3a_01_basic",
    ]
    .map(str::to_owned)
    .to_vec()
}

#[test]
fn misspelled_and_partial_names_are_found() {
    let best_match = |query: &str| nearest(query, &names()).first().cloned().unwrap_or_default();
    assert_eq!(best_match("lab2a_14_dead_leader"), "lab2a_14_deaf_leader");
    assert_eq!(best_match("lab2a_5"), "lab2a_05_old_messages");
    assert_eq!(best_match("agreement"), "lab2b_01_agreement");
    assert_eq!(best_match("LAB3A_01"), "lab3a_01_basic");
    assert_eq!(best_match("DEAF"), "lab2a_14_deaf_leader");
    assert_eq!(best_match("quux"), "");
    assert_eq!(best_match(""), "");
}

#[test]
fn unknown_names_get_helpful_messages() {
    let expected = "unknown test `deaf_leader`; did you mean lab2a_14_deaf_leader?";
    assert_eq!(unknown_test("deaf_leader", &names()), expected);
    let expected = "no test starts with `zzz`; known labs: lab2a, lab2b and lab3a";
    assert_eq!(unknown_prefix("zzz", &names()), expected);
    for query in ["lab9x", "lab2", "labs", "lab9x_01"] {
        let message = unknown_prefix(query, &names());
        assert!(message.ends_with("; known labs: lab2a, lab2b and lab3a"), "{message}");
    }
    assert_eq!(unknown_prefix("x", &[]), "no test starts with `x`; there are no tests");
}

#[test]
fn store_scenarios_are_known_before_the_build() {
    let root = testkit::workspace_root().into();
    let workspace = labs::targets::Workspace { root, target_directory: None };
    let is_known = |name: &str| labs::run::check_labs(&workspace, &[name.to_owned()]).is_ok();
    assert!(["store_workload", "store", "lab2a_05"].into_iter().all(is_known));
    assert!(!["stores", "lab9"].into_iter().any(is_known));
}
